//! Subscriptions that send the changes of local publications to topics, at least once and in order for each key.
//!
//! The stored position is empty at first, [`COPYING`] while the existing rows are sent, and then an LSN.

mod emitter;
mod epoch;
mod snapshot;
mod supervisor;
mod table;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use cairn_client::{Config, Connection, Error, Result, quote_identifier};
use cairn_subscriber::pgoutput::Message;
use cairn_subscriber::{Definition, Lsn, Progress, SlotReader, Worker, connect_replication, published_tables, sql};

use self::emitter::Emitter;
use self::snapshot::Snapshot;
use self::supervisor::SinkSupervisor;
use crate::client::{Address, Cluster, PRODUCER_REFUSED, Producer};
use crate::options::SinkOptions;
use crate::source::DeadLetters;

const COPYING: &str = "copying";
/// How long changes collect before they are sent.
const LINGER: Duration = Duration::from_millis(50);

pub(crate) fn create(
    connection: &mut Connection,
    definition: &Definition,
    address: &Address,
    options: &SinkOptions,
) -> Result<()> {
    published_tables(connection, &definition.publications)?;
    if let Some(name) = &options.dead_letter {
        DeadLetters::check(connection, name)?;
    }
    Cluster::connect(address, Arc::new(|| false))?;
    create_slot(connection, options).map(drop)
}

pub(crate) fn remove(local: &Config, options: &SinkOptions) -> Result<()> {
    if find_slot(&mut Connection::connect(local)?, options)?.is_some() {
        connect_replication(local)?
            .execute(&format!("DROP_REPLICATION_SLOT {} WAIT", quote_identifier(&options.slot)))?;
    }
    Ok(())
}

pub(crate) fn run(worker: &Worker, address: &Address, options: &SinkOptions) -> Result<()> {
    let mut connection = worker.connect()?;
    let progress = Progress::claim(worker, &mut connection)?;
    let start: Lsn = match find_slot(&mut connection, options)? {
        Some([confirmed, status]) if status != "lost" => confirmed.parse()?,
        // The subscription was created with `connect = false`.
        None if progress.position().is_empty() => create_slot(&mut connection, options)?,
        _ => {
            return Err(Error::new(
                "55000",
                format!("replication slot \"{}\" was dropped or invalidated", options.slot),
            )
            .with_hint("Drop the subscription and create it again, which sends all rows again."));
        }
    };
    let mut cluster = Cluster::connect(address, Arc::new(|| worker.should_stop()))?;
    let identity = epoch::claim(worker, &progress, &mut connection, &mut cluster)?;
    let supervisor = SinkSupervisor::start(worker, options, &mut connection)?;
    let producer = Producer::new(cluster, identity, options.producer, Box::new(supervisor));
    let names = "SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE c.oid = $1::text::regclass";
    let excluded = match &options.dead_letter {
        Some(name) => sql::rows(&mut connection, names, &[name])?.pop(),
        None => None,
    };
    let database = worker.local_config().database.as_deref().unwrap_or_default();
    let emitter = Emitter::new(producer, &address.topic, database, options.tombstones, excluded);
    let mut sink = Sink { worker, slot: &options.slot, connection, progress, emitter };
    match sink.send(start, options.copy_data) {
        Err(error) if error.code() == PRODUCER_REFUSED => {
            epoch::discard(worker, &sink.progress, &mut sink.connection).and(Err(error))
        }
        outcome => outcome,
    }
}

fn create_slot(connection: &mut Connection, options: &SinkOptions) -> Result<Lsn> {
    let create = "SELECT lsn FROM pg_create_logical_replication_slot($1, 'pgoutput')";
    sql::value(connection, create, &[&options.slot])?.parse()
}

fn find_slot(connection: &mut Connection, options: &SinkOptions) -> Result<Option<[String; 2]>> {
    let query = "SELECT confirmed_flush_lsn, wal_status FROM pg_replication_slots
        WHERE slot_name = $1 AND database = current_database()";
    Ok(sql::rows(connection, query, &[&options.slot])?.pop())
}

struct Sink<'a> {
    worker: &'a Worker,
    slot: &'a str,
    connection: Connection,
    progress: Progress,
    emitter: Emitter<'a>,
}

impl Sink<'_> {
    /// Continues from the stored position, and returns only with an error.
    fn send(&mut self, confirmed: Lsn, copies: bool) -> Result<()> {
        let start = match self.progress.position() {
            "" | COPYING if copies => self.copy(confirmed)?,
            "" | COPYING => confirmed,
            stored => confirmed.max(stored.parse()?),
        };
        self.store(&start.to_string())?;
        self.follow(start, None)
    }

    /// Sends the existing rows, and returns the position of their snapshot.
    fn copy(&mut self, confirmed: Lsn) -> Result<Lsn> {
        self.worker.report(|status| status.is_copying = true);
        let snapshot = Snapshot::take(self.worker)?;
        let lsn = snapshot.lsn;
        // An interrupted copy may have sent rows that have been deleted since.
        if self.progress.position() == COPYING {
            self.follow(confirmed, Some(lsn))?;
        }
        self.store(COPYING)?;
        snapshot.send(self.worker, &mut self.emitter)?;
        self.flush()?;
        self.worker.report(|status| status.is_copying = false);
        Ok(lsn)
    }

    /// Sends the transactions that commit from `start` on, and before `end`.
    fn follow(&mut self, start: Lsn, end: Option<Lsn>) -> Result<()> {
        let publications = &self.worker.definition().publications;
        // The worker sends no status update while it waits for the brokers.
        let mut config = self.worker.local_config().clone();
        config.parameters.push(("wal_sender_timeout".to_owned(), "0".to_owned()));
        let mut reader = SlotReader::start(&config, self.slot, start, publications, false)?;
        let is_end = |lsn: Lsn| end.is_some_and(|end| lsn >= end);
        let (mut queued, mut confirmed, mut flushed, mut in_transaction) = (start, None, Instant::now(), false);
        while !is_end(queued) {
            if self.worker.should_stop() {
                return Err(Error::new("57014", "the subscription's worker has stopped"));
            }
            match reader.next(LINGER)? {
                Some(Message::Begin { final_lsn, .. }) if is_end(final_lsn) => break,
                Some(Message::Begin { final_lsn, time, xid }) => {
                    self.emitter.begin_transaction(final_lsn, time, xid);
                    in_transaction = true;
                }
                Some(Message::Commit { end_lsn }) => (queued, in_transaction) = (end_lsn, false),
                Some(Message::Keepalive { wal_end }) if !in_transaction => {
                    (queued, confirmed) = (queued.max(wal_end), None);
                }
                Some(message) => self.emitter.accept(message, &mut self.connection)?,
                None => {}
            }
            if confirmed != Some(queued) && !in_transaction && flushed.elapsed() >= LINGER {
                if self.flush()? && end.is_none() {
                    self.store(&queued.to_string())?;
                }
                reader.confirm(queued)?;
                self.report_lag(queued, queued > start);
                (confirmed, flushed) = (Some(queued), Instant::now());
            }
        }
        Ok(())
    }

    /// Waits until the brokers have all events. Returns whether there were new ones.
    fn flush(&mut self) -> Result<bool> {
        let (events, set_aside) = self.emitter.flush()?;
        self.worker.report(|status| status.applied += events.saturating_sub(set_aside));
        Ok(events > 0)
    }

    fn store(&mut self, position: &str) -> Result<()> {
        self.connection.execute("BEGIN")?;
        self.progress.commit(&mut self.connection, position)
    }

    /// The end of the stream is unknown while a shard is down.
    fn report_lag(&mut self, position: Lsn, has_advanced: bool) {
        let end =
            sql::value(&mut self.connection, "SELECT pg_current_wal_lsn()", &[]).and_then(|text| text.parse::<Lsn>());
        let lag = end.ok().map(|end| end.0.saturating_sub(position.0));
        self.worker.report(|status| {
            (status.lag, status.received_at) = (lag, Some(SystemTime::now()));
            status.error.take_if(|_| has_advanced || lag == Some(0));
        });
    }
}
