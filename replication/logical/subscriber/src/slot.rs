//! The consumer's side of the streaming replication protocol.

use std::time::{Duration, Instant, SystemTime};

use cairn_client::{Config, Connection, CopyBoth, Error, Result, quote_identifier};

use crate::pgoutput::{Input, Message, malformed};
use crate::{Lsn, sql};

/// The interval of status updates. Each asks for a reply, which shows that the source is alive.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// PostgreSQL's default `wal_receiver_timeout`.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The time for which the sender of a previous connection may still hold the slot.
const RELEASE_TIME: Duration = Duration::from_secs(2);
/// 2000-01-01 in Unix time.
const EPOCH: Duration = Duration::from_secs(946_684_800);

/// Reads the changes of a `pgoutput` slot.
#[derive(Debug)]
pub struct SlotReader {
    stream: CopyBoth,
    confirmed: Lsn,
    last_status: Instant,
    silence: Duration,
    lsn: Lsn,
    sent_at: u64,
}

/// Opens a connection for replication commands.
pub fn connect_replication(config: &Config) -> Result<Connection> {
    let mut config = config.clone();
    config.parameters.push(("replication".to_owned(), "database".to_owned()));
    Connection::connect(&config)
}

impl SlotReader {
    /// Starts at `from`, or at the slot's confirmed position if that is later. `messages` asks for logical messages.
    pub fn start(config: &Config, slot: &str, from: Lsn, publications: &[String], messages: bool) -> Result<Self> {
        // The grammar of replication commands has no backslash escapes.
        let names = sql::list(publications.iter().map(|name| quote_identifier(name))).replace('\'', "''");
        let (slot, messages) = (quote_identifier(slot), if messages { ", messages 'true'" } else { "" });
        let options = format!("proto_version '1', publication_names '{names}'{messages}");
        let last_status = Instant::now();
        let stream = loop {
            let mut connection = connect_replication(config)?;
            connection.set_interrupt(|silence| silence > SILENCE_MAX)?;
            match connection.copy_both(&format!("START_REPLICATION SLOT {slot} LOGICAL {from} ({options})")) {
                Err(error) if error.code() == "55006" && last_status.elapsed() < RELEASE_TIME => {
                    std::thread::sleep(RELEASE_TIME / 40);
                }
                started => break started?,
            }
        };
        let mut reader = Self { stream, confirmed: from, last_status, silence: Duration::ZERO, lsn: from, sent_at: 0 };
        reader.send_status(true)?;
        Ok(reader)
    }

    /// Returns the next message, or `None` if none arrives within `timeout`.
    pub fn next(&mut self, timeout: Duration) -> Result<Option<Message>> {
        if self.last_status.elapsed() >= STATUS_INTERVAL {
            self.send_status(true)?;
        }
        let Some(bytes) = self.stream.receive(timeout)? else {
            self.silence += timeout;
            let timed_out = || Error::new("08006", "the source has sent nothing for a minute");
            return if self.silence > SILENCE_MAX { Err(timed_out()) } else { Ok(None) };
        };
        self.silence = Duration::ZERO;
        let mut input = Input(&bytes);
        match input.byte()? {
            b'w' => {
                (self.lsn, _, self.sent_at) = (input.lsn()?, input.lsn()?, input.number(8)?);
                input.message().map(Some)
            }
            b'k' => {
                let wal_end = input.lsn()?;
                self.sent_at = input.number(8)?;
                if input.byte()? != 0 {
                    self.send_status(false)?;
                }
                Ok(Some(Message::Keepalive { wal_end }))
            }
            _ => Err(malformed("unknown type of frame")),
        }
    }

    /// Returns the position of the last change.
    pub fn lsn(&self) -> Lsn {
        self.lsn
    }

    /// Returns when the source sent the last message.
    pub fn sent_at(&self) -> Option<SystemTime> {
        SystemTime::UNIX_EPOCH.checked_add(EPOCH + Duration::from_micros(self.sent_at)).filter(|_| self.sent_at > 0)
    }

    /// Lets the source discard the transactions before `position`.
    pub fn confirm(&mut self, position: Lsn) -> Result<()> {
        self.confirmed = self.confirmed.max(position);
        self.send_status(false)
    }

    fn send_status(&mut self, wants_reply: bool) -> Result<()> {
        let now = (SystemTime::UNIX_EPOCH + EPOCH).elapsed().unwrap_or_default().as_micros() as u64;
        let (mut message, Lsn(position)) = (vec![b'r'], self.confirmed);
        message.extend([position, position, position, now].into_iter().flat_map(u64::to_be_bytes));
        message.push(wants_reply.into());
        self.last_status = Instant::now();
        self.stream.send(&message)
    }
}
