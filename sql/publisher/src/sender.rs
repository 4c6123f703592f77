//! START_REPLICATION: streams a slot's changes and receives the consumer's feedback, like PostgreSQL's walsender.
//!
//! The sender decodes the next step only when the previous one has been sent, so a slow consumer costs no memory. A slot
//! advances only by feedback, and never beyond what has been sent.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_sql_catalog::replication_slot::Point;
use cairn_sql_catalog::system::replication_slots::SenderStatus;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::CopyInput;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::slots::{self, AcquiredSlot};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_protocol::backend as messages;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::change_log::FRAME_BYTES;
use cairn_txn::{LogIndex, Timestamp};
use futures::FutureExt;

use crate::collector::collect_changes;
use crate::decoder::{Decoded, Decoder, Limits};
use crate::output::{Options, show_lsn};
use crate::reader::{self, POLL_INTERVAL};
use crate::slot;

const TIMEOUT_SETTING: &str = "wal_sender_timeout";
/// The longest time between two checks of the slot and the timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval at which an idle sender asks the shards for changes.
const COLLECT_INTERVAL: Duration = Duration::from_millis(50);

/// The number of unconfirmed restart points above which every second one is forgotten.
const POINTS_MAX: usize = 4_096;
/// Some consumers add a message's length to its position. Feedback that is further ahead gets a warning.
const AHEAD_BYTES_MAX: u64 = 16 << 20;
const MESSAGE_BYTES_MAX: usize = 1 << 30;

/// A connection in CopyBoth mode. Its futures can be dropped without losing data.
pub trait CopyBoth {
    /// Returns the protocol messages that have not been sent completely.
    fn output(&mut self) -> &mut Vec<u8>;
    /// Sends them.
    fn send(&mut self) -> BoxFuture<'_, io::Result<()>>;
    /// Receives the consumer's next message.
    fn receive(&mut self) -> BoxFuture<'_, io::Result<CopyInput>>;
}

/// An acquired slot that is ready to be streamed.
pub struct Sender {
    slot: AcquiredSlot,
    decoder: Box<Decoder>,
    from: u64,
}

impl Sender {
    pub(crate) fn new(backend: &Backend, name: &str, from: u64, options: &Options) -> Result<Self, SqlError> {
        let (slot, end) = (slot::acquire(&backend.core, backend.process, name)?, slots::end_of_log(&backend.core));
        let decoder = Decoder::new(backend, &slot, options, Limits { from, below: u64::MAX, messages: usize::MAX })?;
        // Such a start would skip transactions that have not even committed. None commits within its frame.
        if from > end + FRAME_BYTES {
            let message = format!("requested starting point {} is ahead of the end of the change log", show_lsn(from));
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .detail(format!("The log ends at {}. The position may belong to another server.", show_lsn(end)))
                .hint("Start at 0/0 to continue from the slot's confirmed position."));
        }
        let from = backend.core.slots().with(&slot, |slot| slot.data.confirmed.max(from.min(end)))?;
        Ok(Self { slot, decoder, from })
    }

    /// Streams until the consumer sends CopyDone.
    #[inline(never)]
    pub fn stream<'a>(
        self,
        backend: &'a Backend,
        consumer: &'a mut dyn CopyBoth,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            let Self { slot, decoder, from } = self;
            let timeout = slots::as_number(TIMEOUT_SETTING, &backend.settings.get(TIMEOUT_SETTING)?);
            let mut stream = Stream {
                backend,
                slot: &slot,
                consumer,
                publications: decoder.publications.clone(),
                status: SenderStatus { sent: from, ..SenderStatus::default() },
                points: VecDeque::new(),
                timeout: if timeout > 0 { Duration::from_millis(timeout as u64) } else { Duration::MAX },
                last_reply: backend.core.instant(),
                is_reply_requested: false,
                owes_keepalive: false,
                has_warned: false,
            };
            let ended = backend.interruptible(None, stream.run(decoder)).await;
            let saved = slots::save(&backend.core);
            ended??;
            Ok(saved.map(drop)?)
        })
    }
}

struct Stream<'a> {
    backend: &'a Backend,
    slot: &'a AcquiredSlot,
    consumer: &'a mut dyn CopyBoth,
    publications: Vec<String>,
    status: SenderStatus,
    /// The points from which the slot can restart once they are confirmed.
    points: VecDeque<Point>,
    timeout: Duration,
    last_reply: Instant,
    is_reply_requested: bool,
    owes_keepalive: bool,
    has_warned: bool,
}

/// What ends a wait of the sender.
enum Event {
    Input(CopyInput),
    Step(Decoded, Timestamp),
    Timer,
}

impl Stream<'_> {
    async fn run(&mut self, decoder: Box<Decoder>) -> Result<(), Failure> {
        let (backend, slot) = (self.backend, self.slot);
        let core = &backend.core;
        messages::copy_response(self.consumer.output(), b'W', 0, false);
        let mut step = std::pin::pin!(next_step(core, slot, decoder, None, false));
        loop {
            self.check()?;
            let event = match self.consumer.receive().now_or_never() {
                Some(input) => Event::Input(input?),
                None if core.timeout(CHECK_INTERVAL, self.consumer.send()).await.ok().transpose()?.is_none() => {
                    Event::Timer
                }
                None if self.owes_keepalive => Event::Timer,
                None => tokio::select! {
                    biased;
                    input = self.consumer.receive() => Event::Input(input?),
                    done = &mut step => done?,
                    () = core.sleep(CHECK_INTERVAL) => Event::Timer,
                },
            };
            match event {
                Event::Timer => {}
                Event::Input(CopyInput::Data(message)) => self.take_feedback(&message)?,
                Event::Input(CopyInput::Fail(reason)) => {
                    return Err(SqlError::new(SqlState::QUERY_CANCELED, reason).into());
                }
                Event::Input(CopyInput::Done) => break,
                Event::Step(decoded, upto) => {
                    self.queue(&decoded)?;
                    step.set(next_step(
                        core,
                        slot,
                        decoded.decoder,
                        (!decoded.is_done).then_some(upto),
                        decoded.is_done,
                    ));
                }
            }
        }
        let out = self.consumer.output();
        messages::bare(out, messages::COPY_DONE);
        messages::command_complete(out, "COPY", Some(0));
        messages::command_complete(out, "START_REPLICATION", None);
        Ok(())
    }

    /// Publishes the sender's status, checks that it can continue, and queues a keepalive if one is due.
    fn check(&mut self) -> Result<(), SqlError> {
        let (core, catalog) = (&self.backend.core, self.backend.database.catalog());
        self.backend.check_interrupts(None)?;
        if core.has_failed() {
            return Err(cairn_sql_exec::cancel::Termination::LeaderChange.error());
        }
        core.slots().with(self.slot, |slot| slot.sender = Some(self.status))?;
        self.publications
            .iter()
            .try_for_each(|name| cairn_sql_catalog::publication::named(&catalog, name).map(drop))?;
        let silence = core.instant() - self.last_reply;
        if silence > self.timeout {
            let mut error =
                SqlError::new(SqlState::of(b"08006"), "terminating walsender process due to replication timeout")
                    .hint("The consumer must send a status update within wal_sender_timeout.");
            error.fields_mut().fatal = true;
            return Err(error);
        }
        let asks = silence > self.timeout / 2 && !std::mem::replace(&mut self.is_reply_requested, true);
        // Answers to a consumer that does not read must not accumulate.
        if asks || self.owes_keepalive && self.consumer.output().is_empty() {
            let keepalive = [&b"k"[..], &self.status.sent.to_be_bytes(), &core.now().to_be_bytes(), &[u8::from(asks)]];
            messages::copy_data(self.consumer.output(), &keepalive.concat());
            self.owes_keepalive = false;
        }
        Ok(())
    }

    /// Queues the messages of a step as XLogData.
    fn queue(&mut self, decoded: &Decoded) -> Result<(), SqlError> {
        let (out, now, point) =
            (self.consumer.output(), self.backend.core.now().to_be_bytes(), decoded.decoder.point());
        for (message, data) in decoded.batch.iter() {
            if data.len() > MESSAGE_BYTES_MAX {
                let text = format!("the change at {} is larger than 1 GiB", show_lsn(message.lsn));
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text));
            }
            let lsn = if message.is_preamble { [0; 8] } else { message.lsn.to_be_bytes() };
            let body = [&b"w"[..], &lsn, &lsn, &now, data];
            out.push(b'd');
            out.extend((4 + body.iter().map(|field| field.len() as u32).sum::<u32>()).to_be_bytes());
            body.into_iter().for_each(|field| out.extend_from_slice(field));
        }
        if self.points.len() >= POINTS_MAX {
            self.points = self.points.iter().copied().step_by(2).collect();
        }
        self.points.push_back(point);
        self.status.sent = self.status.sent.max(point.lsn);
        self.status.has_caught_up |= decoded.is_done;
        // A keepalive lets the consumer confirm the transactions that had nothing for it.
        self.owes_keepalive |= decoded.is_done || decoded.batch.messages.is_empty();
        Ok(())
    }

    fn take_feedback(&mut self, message: &[u8]) -> Result<(), SqlError> {
        let (reported, wants_reply) = match message.split_first().map(|(kind, body)| (*kind, body.as_chunks::<8>())) {
            Some((b'r', ([written, flushed, applied, _time], [wants_reply, ..]))) => {
                ([*written, *flushed, *applied].map(u64::from_be_bytes), *wants_reply != 0)
            }
            // Hot standby feedback has no meaning for a logical slot.
            Some((b'h', _)) => return Ok(()),
            _ => return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid standby message")),
        };
        let (core, sent) = (&self.backend.core, self.status.sent);
        (self.status.reported, self.status.reply_time) = (reported, Some(core.now()));
        (self.last_reply, self.is_reply_requested) = (core.instant(), false);
        self.owes_keepalive |= wants_reply;
        if reported[1] > slots::end_of_log(core) + AHEAD_BYTES_MAX {
            if !std::mem::replace(&mut self.has_warned, true) {
                let text = format!(
                    "ignoring the confirmed position {}, which is ahead of the change log",
                    show_lsn(reported[1])
                );
                tracing::warn!(slot = self.slot.name.as_str(), "{text}");
                let warning =
                    SqlError::new(SqlState::WARNING, text).hint("Confirm only positions that this server has sent.");
                messages::notice(self.consumer.output(), "WARNING", &warning);
            }
            return Ok(());
        }
        let (confirmed, mut restart) = (reported[1].min(sent), Point::default());
        while let Some(point) = self.points.pop_front_if(|point| point.lsn <= confirmed) {
            restart = point;
        }
        core.slots().confirm(self.slot, restart, confirmed)
    }
}

/// Decodes the next step, up to `upto` or else up to the newest commit. If `waits` is set, first waits for new changes.
async fn next_step(
    core: &Rc<Core>,
    slot: &AcquiredSlot,
    decoder: Box<Decoder>,
    upto: Option<Timestamp>,
    waits: bool,
) -> Result<Event, SqlError> {
    if waits {
        // The pauses let one step take many commits.
        core.sleep(POLL_INTERVAL).await;
        let has_changes = || slots::current_lsn(core) > decoder.point().lsn || core.has_failed();
        while !has_changes() {
            let pause = if core.slots().sources.exist() {
                // The stream waits for a shard that has failed. The maintenance task logs the error.
                collect_changes(core).await.map_or(CHECK_INTERVAL, |()| COLLECT_INTERVAL)
            } else {
                core.waits.durable(LogIndex(core.waits.durable_index().0 + 1)).await;
                POLL_INTERVAL
            };
            if !has_changes() {
                core.sleep(pause).await;
            }
        }
    }
    let upto = match upto {
        Some(upto) => upto,
        None => reader::complete_end(core).await?,
    };
    Ok(Event::Step(decoder.step(core, slot, upto).await?, upto))
}
