//! The apply loop. It groups whole source transactions into local ones, and confirms each committed position.
//!
//! If a group fails, its transactions are read again and committed one by one. The worker therefore stops exactly
//! before the transaction that conflicts, and can name it. With a dead-letter table, it sets the failing rows aside instead.

use std::collections::HashSet;
use std::time::{Duration, Instant, SystemTime};

use cairn_client::{Connection, Error, Result, quote_literal};

use crate::dead_letter::{self, is_about_row};
use crate::options::{Options, Origins};
use crate::pgoutput::{Message, malformed};
use crate::worker::is_transient;
use crate::writer::Writer;
use crate::{Lsn, Progress, SlotReader, Worker, origin, replay, source};

/// How long a group of transactions grows while the source keeps sending.
const GROUP_TIME: Duration = Duration::from_millis(100);
const IDLE_WAIT: Duration = Duration::from_millis(50);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const OUT_OF_MEMORY: &str = "53200";
const PROGRAM_LIMIT_EXCEEDED: &str = "54000";

/// Where the stream stops, so that tables can be copied.
#[derive(Clone, Copy)]
pub(crate) struct Goal {
    /// The position of the snapshot.
    pub(crate) snapshot: Lsn,
    /// The position at which the tables were locked. DDL between the two makes the snapshot useless.
    pub(crate) locked: Lsn,
}

/// The source transaction that is being received.
#[derive(Clone, Copy)]
struct Transaction {
    final_lsn: Lsn,
    is_skipped: bool,
    /// Whether the local transaction must end with it.
    ends_group: bool,
}

pub(crate) struct Applier<'a> {
    worker: &'a Worker,
    options: &'a Options,
    progress: &'a mut Progress,
    source: &'a mut Connection,
    reader: SlotReader,
    writer: Writer<'a>,
    current: Option<Transaction>,
    /// The commit position of the newest transaction in the open group.
    newest: Option<Lsn>,
    /// The position after the last complete transaction.
    received: Lsn,
    committed: Lsn,
    last_commit: Instant,
    /// Transactions up to this one are committed singly.
    single_until: Lsn,
    checked_origins: HashSet<String>,
    /// The source's system identifier and slot.
    qualified_slot: &'a str,
    /// The origin of the current transaction on the source, until its first change.
    next_origin: Option<String>,
    /// The origin on the source that the local session's origin extends.
    session_origin: String,
}

impl Applier<'_> {
    /// Applies changes up to `goal`, or until an error. Stopping the worker is an error.
    pub(crate) fn run(
        worker: &Worker,
        options: &Options,
        progress: &mut Progress,
        source: &mut Connection,
        local: &mut Connection,
        goal: Option<Goal>,
    ) -> Result<()> {
        let (definition, slot, mut single_until) = (worker.definition(), options.slot()?, Lsn(0));
        let qualified_slot = format!("{}/{slot}", origin::system_identifier(&options.source, worker)?);
        loop {
            set_origin(local, &origin::extend(definition.oid, "", &qualified_slot))?;
            let committed = if progress.position().is_empty() { Lsn(0) } else { progress.position().parse()? };
            let start = source::check_slot(source, definition, slot, committed)?;
            let mut applier = Applier {
                reader: SlotReader::start(&options.source, slot, start, &definition.publications, options.replays_ddl)?,
                writer: Writer::new(local, worker, options),
                worker,
                options,
                progress: &mut *progress,
                source: &mut *source,
                current: None,
                newest: None,
                received: start,
                committed,
                last_commit: Instant::now(),
                single_until,
                checked_origins: HashSet::new(),
                qualified_slot: &qualified_slot,
                next_origin: None,
                session_origin: String::new(),
            };
            let Err(error) = applier.follow(goal) else { return Ok(()) };
            match applier.newest.filter(|_| !is_transient(&error)) {
                Some(lsn) if lsn > single_until => single_until = lsn,
                Some(lsn) => {
                    let remedy = remedy(&error);
                    let mut hint =
                        format!("{remedy} To omit the transaction, run {}.", source::skip_command(definition, lsn));
                    if options.dead_letter.is_none() && is_about_row(&error) {
                        hint = format!("{hint} {}", dead_letter::advice(definition));
                    }
                    return Err(error.with_hint(hint));
                }
                None => return Err(error),
            }
            drop(applier);
            local.rollback();
        }
    }

    fn follow(&mut self, goal: Option<Goal>) -> Result<()> {
        let mut next_report = Instant::now();
        loop {
            if Instant::now() >= next_report {
                self.report()?;
                next_report = Instant::now() + REPORT_INTERVAL;
            }
            let can_commit = self.current.is_none() && self.newest.is_some();
            let message = self.next_message(if can_commit { Duration::ZERO } else { IDLE_WAIT })?;
            let reached = message.as_ref().and_then(position_before).filter(|_| self.current.is_none());
            if let Some((goal, reached)) = goal.zip(reached).filter(|(goal, reached)| *reached >= goal.snapshot) {
                self.received = self.received.max(goal.snapshot);
                self.commit()?;
                return self.check_no_ddl(reached, goal.locked);
            }
            let is_idle = message.is_none();
            if let Some(message) = message {
                self.handle(message)?;
            }
            if self.current.is_none()
                && self.received > self.committed
                && (is_idle || self.last_commit.elapsed() >= GROUP_TIME)
            {
                self.commit()?;
            }
        }
    }

    fn next_message(&mut self, timeout: Duration) -> Result<Option<Message>> {
        match self.worker.should_stop() {
            true => Err(Error::new("57P01", "the worker was stopped")),
            false => self.reader.next(timeout),
        }
    }

    fn handle(&mut self, message: Message) -> Result<()> {
        let definition = self.worker.definition();
        match (message, &mut self.current) {
            (Message::Keepalive { wal_end }, None) => self.received = self.received.max(wal_end),
            (
                Message::Keepalive { .. } | Message::Type { .. } | Message::Logical { is_transactional: false, .. },
                _,
            ) => {}
            (Message::Relation(relation), _) => self.writer.describe(relation),
            (Message::Begin { final_lsn, .. }, None) => {
                let is_skipped = final_lsn == definition.skip || final_lsn < self.received;
                self.current = Some(Transaction { final_lsn, is_skipped, ends_group: final_lsn <= self.single_until });
                self.writer.set_rows_aside(final_lsn <= self.single_until);
                (self.newest, self.next_origin) = (Some(final_lsn), Some(String::new()));
            }
            (Message::Begin { .. }, Some(_)) | (_, None) => return Err(malformed("it is out of order")),
            (Message::Commit { end_lsn }, Some(transaction)) => {
                if transaction.final_lsn == definition.skip {
                    tracing::info!(subscription = %definition.name, lsn = %definition.skip, "skipped a transaction");
                }
                let ends_group = transaction.ends_group;
                (self.current, self.received) = (None, self.received.max(end_lsn));
                if ends_group {
                    self.commit()?;
                }
            }
            (_, Some(Transaction { is_skipped: true, .. })) => {}
            (Message::Origin { name }, Some(transaction)) => {
                transaction.is_skipped = self.options.origins == Origins::None;
                if self.options.origins == Origins::Checked && self.checked_origins.insert(name.clone()) {
                    origin::check(self.worker, self.source, self.writer.flush()?, &name)?;
                }
                self.next_origin = Some(name);
            }
            (Message::Logical { .. }, _) if !self.options.replays_ddl => {}
            (Message::Logical { prefix, content, .. }, Some(transaction)) => match prefix.as_str() {
                replay::DDL => {
                    transaction.ends_group = true;
                    self.adopt_origin()?;
                    replay::parse::<replay::Ddl>(&content)?.run(self.writer.flush()?, &definition.name)?;
                    self.writer.forget_tables();
                }
                replay::SEQUENCE => replay::set_sequence(self.writer.flush()?, &replay::parse(&content)?)?,
                _ => {}
            },
            (change, Some(_)) => {
                self.adopt_origin()?;
                self.writer.write(change)?;
            }
        }
        Ok(())
    }

    /// Must precede each change. A local transaction has one origin, so another origin starts a new group, unless this
    /// database publishes nothing.
    fn adopt_origin(&mut self) -> Result<()> {
        let Some(remote) = self.next_origin.take().filter(|next| *next != self.session_origin) else { return Ok(()) };
        if self.received > self.committed && self.writer.flush()?.execute("SELECT 1 FROM pg_publication LIMIT 1")? > 0 {
            let newest = self.newest;
            self.commit()?;
            self.newest = newest;
        }
        set_origin(self.writer.flush()?, &origin::extend(self.worker.definition().oid, &remote, self.qualified_slot))?;
        self.session_origin = remote;
        Ok(())
    }

    fn commit(&mut self) -> Result<()> {
        self.progress.commit(self.writer.flush()?, &self.received.to_string())?;
        let ((applied, rejected), has_transactions) = (self.writer.take_counts(), self.newest.take().is_some());
        (self.committed, self.last_commit) = (self.received, Instant::now());
        self.worker.report(|status| {
            status.applied += applied;
            status.rejected += rejected;
            status.error.take_if(|_| has_transactions);
        });
        self.reader.confirm(self.committed)
    }

    fn report(&mut self) -> Result<()> {
        let (end, sent_at) = (source::current_lsn(self.source)?, self.reader.sent_at());
        self.worker.report(|status| {
            status.lag = Some(end.0.saturating_sub(self.received.0));
            if sent_at.is_some() && sent_at != status.sent_at {
                (status.sent_at, status.received_at) = (sent_at, Some(SystemTime::now()));
                status.error.take_if(|_| self.newest.is_none());
            }
        });
        Ok(())
    }

    /// Reads on to `end` without applying anything, and fails if the schema changes on the way.
    fn check_no_ddl(&mut self, mut reached: Lsn, end: Lsn) -> Result<()> {
        while reached < end {
            match self.next_message(IDLE_WAIT)? {
                Some(Message::Logical { prefix, .. }) if prefix == replay::DDL => {
                    return Err(Error::new("40001", "the publisher's schema changed while a snapshot was taken"));
                }
                message => reached = message.as_ref().and_then(position_before).unwrap_or(reached),
            }
        }
        Ok(())
    }
}

/// Returns what the user can do about a transaction that cannot be applied.
fn remedy(error: &Error) -> &str {
    // The server may suggest splitting the transaction, which the source has already committed.
    if error.code() == PROGRAM_LIMIT_EXCEEDED {
        return "Raise instance.transaction.memory if the transaction's writes exceed it. Beyond 1G, drop the \
            subscription, empty its tables and create it again. If one value is too large, correct the local table.";
    }
    if error.code() == OUT_OF_MEMORY {
        return "Raise instance.memtx.memory, or store the table in vinyl.";
    }
    error.diagnostic().hint.as_deref().unwrap_or("Correct the local table.")
}

fn set_origin(local: &mut Connection, origin: &str) -> Result<()> {
    local.execute(&format!("SET cairn.replication_origin = {}", quote_literal(origin))).map(drop)
}

/// Returns the position before which all commits have been sent, if the message shows one.
fn position_before(message: &Message) -> Option<Lsn> {
    match message {
        Message::Begin { final_lsn: lsn, .. } | Message::Keepalive { wal_end: lsn } => Some(*lsn),
        _ => None,
    }
}
