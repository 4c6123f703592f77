//! Subscriptions that fill a table from a topic.

mod avro;
mod avro_schema;
mod connect;
mod dead_letters;
mod debezium;
mod decoder;
mod json_fields;
mod position;
mod reader;
mod registry;
mod row;
mod statements;
mod table;
mod time;
mod writer;

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant, SystemTime};

use cairn_client::{Connection, Error, Result};
use cairn_subscriber::{Progress, Worker, describe_error};

pub(crate) use self::dead_letters::{DeadLetter, DeadLetters};
use self::decoder::Decoder;
use self::position::Position;
use self::reader::{Batch, Reader};
use self::table::Table;
use self::writer::Writer;
use crate::client::{Address, Cluster, Consumer};
use crate::options::SourceOptions;

/// The memory that the documents of one message may take, and also its rows.
const DECODED_BYTES_MAX: usize = 64 << 20;
/// The SQLSTATE of a message whose Avro schema cannot be parsed. It is not a data error.
const UNUSABLE_SCHEMA: &str = "55K01";
/// Lets a steady trickle of messages collect into batches.
const COMMIT_INTERVAL: Duration = Duration::from_millis(10);
/// How often the offsets are copied to `consumer_group`.
const GROUP_INTERVAL: Duration = Duration::from_secs(1);

/// Checks the table and the topic of a new subscription.
pub(crate) fn check(connection: &mut Connection, address: &Address, options: &SourceOptions) -> Result<()> {
    let table = Table::describe(connection, &options.table).map_err(|error| match error.code() {
        "42P01" => error.with_hint("Create the table, and commit it, before the subscription."),
        _ => error,
    })?;
    Decoder::new(options, &table, address)?;
    if let Some(name) = &options.dead_letter {
        DeadLetters::check(connection, name)?;
    }
    let mut cluster = Cluster::connect(address, Arc::new(|| false))?;
    let topic = cluster.topic(&address.topic, false)?;
    if options.skip_to.is_empty() { Ok(()) } else { Position::resume("", &mut cluster, &topic, options).map(drop) }
}

pub(crate) fn run(worker: &Worker, address: &Address, options: &SourceOptions) -> Result<()> {
    while !worker.should_stop() {
        run_until_table_changes(worker, address, options)?;
    }
    Ok(())
}

fn run_until_table_changes(worker: &Worker, address: &Address, options: &SourceOptions) -> Result<()> {
    let mut connection = worker.connect()?;
    let progress = Progress::claim(worker, &mut connection)?;
    let table = Table::describe(&mut connection, &options.table)?;
    let decoder = Decoder::new(options, &table, address)?;
    let is_done = AtomicBool::new(false);
    let mut cluster = Cluster::connect(address, Arc::new(|| worker.should_stop() || is_done.load(Ordering::Relaxed)))?;
    let topic = cluster.topic(&address.topic, false)?;
    let position = Position::resume(progress.position(), &mut cluster, &topic, options)?;
    let consumer = Consumer::new(cluster, topic, position.offsets.clone(), position.epochs.clone());
    let mut writer = Writer::start(worker, options, &table, connection, progress, position)?;

    let (sender, batches) = sync_channel(0);
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("kafka-reader".to_owned());
        let reader = thread.spawn_scoped(scope, move || Reader::run(consumer, decoder, sender));
        let reader = reader.map_err(|cause| Error::new("53000", format!("could not start a thread: {cause}")))?;
        let outcome = store_batches(worker, address, options, &mut writer, batches);
        is_done.store(true, Ordering::Relaxed);
        reader.join().map_err(|_| Error::new("XX000", "the Kafka reader has panicked")).and(outcome)
    })
}

fn store_batches(
    worker: &Worker,
    address: &Address,
    options: &SourceOptions,
    writer: &mut Writer<'_>,
    batches: Receiver<Result<Batch>>,
) -> Result<()> {
    let mut group = match &options.consumer_group {
        Some(name) => Some((name, Cluster::connect(address, Arc::new(|| worker.should_stop()))?)),
        None => None,
    };
    let (mut group_updated, mut group_error) = (Instant::now(), None);
    for batch in batches.into_iter().take_while(|_| !worker.should_stop()) {
        let (Batch { entries, ends }, start) = (batch?, Instant::now());
        if !entries.is_empty() {
            // Messages that were produced after ALTER TABLE must be decoded for the new columns.
            if writer.has_table_changed()? {
                break;
            }
            writer.store(&entries)?;
        }
        // A lag monitor's offsets are no reason to stop reading.
        if let Some((name, cluster)) = group.as_mut().filter(|_| group_updated.elapsed() >= GROUP_INTERVAL) {
            group_error = cluster.commit_offsets(name, &address.topic, &writer.position().offsets).err();
            group_updated = Instant::now();
        }
        let lag = writer.position().lag(&ends);
        worker.report(|status| {
            status.lag = lag.or(status.lag);
            if lag == Some(0) || (lag.is_some() && !entries.is_empty()) {
                (status.error, status.received_at) =
                    (group_error.as_ref().map(describe_error), Some(SystemTime::now()));
            }
        });
        worker.sleep(COMMIT_INTERVAL.saturating_sub(start.elapsed()));
    }
    Ok(())
}

/// Returns whether the content of a message causes the error: a bad value, a violated constraint, an exceeded limit or
/// an exception of a trigger.
fn is_data_error(error: &Error) -> bool {
    /// The classes that describe the connection, the schema or the server. A trigger can raise a class of its own.
    const OTHER_CLASSES: &str = "20 21 24 25 26 27 28 2B 2D 2F 34 38 39 3B 3D 3F 40 42 53 55 57 58 72 F0 HV XX";
    match error.code() {
        // An exhausted sequence would fail every message.
        "2200H" => false,
        // The input functions of `tsvector`, `jsonpath` and `ltree` report a syntax error.
        "42601" => error.is_from_server(),
        code => !code.starts_with('0') && !OTHER_CLASSES.split(' ').any(|class| code.starts_with(class)),
    }
}

fn malformed(problem: impl Display) -> Error {
    Error::new("22000", format!("malformed message: {problem}"))
}

fn too_large() -> Error {
    Error::new("54000", format!("the decoded message exceeds {} MiB", DECODED_BYTES_MAX >> 20))
}

fn bytea_text(bytes: &[u8]) -> String {
    format!("\\x{}", hex::encode(bytes))
}
