//! Commits batches together with their offsets.
//!
//! After a data error, the two halves of the batch commit separately, down to the message that causes it. Unlike
//! savepoints, this also finds the cause of an error that a deferred constraint raises at commit.

use cairn_client::{Connection, Error, Result};
use cairn_subscriber::{Progress, Worker};

use super::dead_letters::{DeadLetter, DeadLetters};
use super::decoder::headers_text;
use super::is_data_error;
use super::position::Position;
use super::reader::Entry;
use super::row::Row;
use super::statements::write_rows;
use super::table::Table;
use crate::client::Message;
use crate::options::{SourceOptions, skip_hint};

/// A message with its partition, and why it is not stored.
type Rejected<'a> = (i32, &'a Message, &'a Error);

pub(super) struct Writer<'a> {
    worker: &'a Worker,
    table: &'a Table,
    dead_letters: Option<DeadLetters<'a>>,
    connection: Connection,
    progress: Progress,
    position: Position,
}

impl<'a> Writer<'a> {
    /// Commits the position, so that `start` is evaluated only once.
    pub(super) fn start(
        worker: &'a Worker,
        options: &'a SourceOptions,
        table: &'a Table,
        mut connection: Connection,
        progress: Progress,
        position: Position,
    ) -> Result<Self> {
        let dead_letters = match &options.dead_letter {
            Some(name) => Some(DeadLetters::open(&mut connection, name, &worker.definition().name)?),
            None => None,
        };
        let mut writer = Self { worker, table, dead_letters, connection, progress, position };
        writer.commit(&[], &[], &[])?;
        Ok(writer)
    }

    pub(super) fn position(&self) -> &Position {
        &self.position
    }

    pub(super) fn has_table_changed(&mut self) -> Result<bool> {
        self.table.has_changed(&mut self.connection)
    }

    pub(super) fn store(&mut self, entries: &[Entry]) -> Result<()> {
        let (mut rows, mut rejected) = (Vec::<&Row>::new(), Vec::new());
        for (index, entry) in entries.iter().enumerate() {
            let Some(decoded) = &entry.decoded else { continue };
            match &decoded.rows {
                Ok(more) => rows.extend(more),
                Err(error) if self.dead_letters.is_some() => rejected.push((entry.partition, &decoded.message, error)),
                Err(error) => {
                    return self.store(&entries[..index]).and(Err(stop_at((entry.partition, &decoded.message, error))));
                }
            }
        }
        let error = match self.commit(entries, &rows, &rejected) {
            Err(error) if is_data_error(&error) && (!rows.is_empty() || rejected.len() > 1) => error,
            outcome => return outcome,
        };
        let [Entry { partition, decoded: Some(decoded), .. }] = entries else {
            let (first, second) = entries.split_at(entries.len() / 2);
            return self.store(first).and_then(|()| self.store(second));
        };
        let rejected = (*partition, &decoded.message, &error);
        if self.dead_letters.is_some() { self.commit(entries, &[], &[rejected]) } else { Err(stop_at(rejected)) }
    }

    fn commit(&mut self, entries: &[Entry], rows: &[&Row], rejected: &[Rejected<'_>]) -> Result<()> {
        let mut position = self.position.clone();
        for run in entries.chunk_by(|a, b| (a.partition, a.epoch) == (b.partition, b.epoch) && a.end <= b.end) {
            let (first, last) = (&run[0], &run[run.len() - 1]);
            // After a rewind, the run starts before the stored offset.
            let start = position.offsets.insert(first.partition, last.end).unwrap_or(first.end).min(first.end);
            position.epochs.entry(first.partition).or_default().record(first.epoch, start);
        }
        self.transact(rows, rejected, &position).inspect_err(|_| self.connection.rollback())?;
        self.position = position;
        self.worker.report(|status| {
            status.applied += rows.len() as u64;
            status.rejected += rejected.len() as u64;
        });
        Ok(())
    }

    fn transact(&mut self, rows: &[&Row], rejected: &[Rejected<'_>], position: &Position) -> Result<()> {
        self.connection.execute("BEGIN")?;
        write_rows(&mut self.connection, self.table, rows)?;
        // The write may have waited for ALTER TABLE. Its lock now keeps the columns as they are.
        if !(rows.is_empty() && rejected.is_empty()) && self.has_table_changed()? {
            return Err(Error::new(
                "40001",
                format!("table {} was altered while messages were stored", self.table.name),
            ));
        }
        if let Some(dead_letters) = self.dead_letters.as_ref().filter(|_| !rejected.is_empty()) {
            let letters = rejected.iter().map(|&(partition, message, error)| DeadLetter {
                partition,
                offset: Some(message.offset),
                key: message.key.as_deref(),
                value: message.value.as_deref(),
                headers: headers_text(message),
                error,
            });
            dead_letters.write(&mut self.connection, &position.topic, letters)?;
        }
        self.progress.commit(&mut self.connection, &position.text())
    }
}

fn stop_at((partition, message, cause): Rejected<'_>) -> Error {
    let skip = skip_hint(partition, message.offset + 1);
    Error::new(cause.code(), format!("could not store offset {} of partition {partition}: {cause}", message.offset))
        .with_hint(format!("Set the subscription's dead_letter to a table for such messages. {skip}"))
}
