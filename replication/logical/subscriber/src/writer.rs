//! Writes row changes in their original order: as a pipeline of prepared statements, and long runs of inserts as COPY.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::rc::Rc;

use cairn_client::{Connection, Error, Event, Pipeline, Result, Statement, TransactionStatus};

use crate::dead_letter::{DeadLetters, is_about_row};
use crate::options::Options;
use crate::pgoutput::{Message, Relation, Tuple, Value, malformed};
use crate::table::{Change, Operation, Shape, Table};
use crate::{Worker, sql};

/// The replies to this many changes fit into a socket's buffer, so the server never waits for the worker.
const PENDING_CHANGES_MAX: usize = 2000;
const PENDING_BYTES_MAX: usize = 4 << 20;
const COPY_ROWS_MIN: usize = 50;
const STATEMENTS_MAX: usize = 2000;

/// A table, with a number that changes with its description.
type Numbered = (u64, Rc<Table>);
type Pending = (Numbered, Change);

pub(crate) struct Writer<'a> {
    connection: &'a mut Connection,
    subscription: u32,
    options: &'a Options,
    dead_letters: Option<DeadLetters<'a>>,
    /// Whether a change that fails goes to the dead letters. This costs a savepoint for each batch.
    sets_rows_aside: bool,
    /// By the source's OID, like `tables`.
    relations: HashMap<u32, Relation>,
    tables: HashMap<u32, Option<Numbered>>,
    tables_opened: u64,
    statements: HashMap<(u64, Shape), Option<Statement>>,
    pending: Vec<Pending>,
    pending_bytes: usize,
    applied: u64,
    rejected: u64,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(connection: &'a mut Connection, worker: &'a Worker, options: &'a Options) -> Self {
        Self {
            connection,
            subscription: worker.definition().oid,
            options,
            dead_letters: DeadLetters::of(worker, options),
            sets_rows_aside: false,
            relations: HashMap::new(),
            tables: HashMap::new(),
            tables_opened: 0,
            statements: HashMap::new(),
            pending: Vec::new(),
            pending_bytes: 0,
            applied: 0,
            rejected: 0,
        }
    }

    pub(crate) fn describe(&mut self, relation: Relation) {
        if self.relations.get(&relation.oid) != Some(&relation) {
            self.tables.remove(&relation.oid);
            self.relations.insert(relation.oid, relation);
        }
    }

    /// Chooses whether the changes that fail from now on go to the dead-letter table, if there is one.
    pub(crate) fn set_rows_aside(&mut self, is_on: bool) {
        self.sets_rows_aside = is_on;
    }

    /// Makes later changes read the local schema again.
    pub(crate) fn forget_tables(&mut self) {
        self.tables.clear();
        self.statements.clear();
    }

    /// Returns and resets the numbers of changes that were applied, and that found no row or were set aside.
    pub(crate) fn take_counts(&mut self) -> (u64, u64) {
        (std::mem::take(&mut self.applied), std::mem::take(&mut self.rejected))
    }

    /// Queues an insert, update or delete, or runs a truncation.
    pub(crate) fn write(&mut self, message: Message) -> Result<()> {
        let (relation, operation, old, new) = match message {
            Message::Insert { relation, new } => (relation, Operation::Insert, None, new),
            Message::Update { relation, old, new } => (relation, Operation::Update, old, new),
            Message::Delete { relation, old } => (relation, Operation::Delete, Some(old), Tuple::new()),
            Message::Truncate { relations, restart_identity, .. } => {
                return self.truncate(&relations, restart_identity);
            }
            _ => return Err(malformed("it is not a change")),
        };
        let Some(table) = self.table(relation)?.filter(|(_, table)| table.is_ready) else { return Ok(()) };
        let size = |value: &Value| size_of::<Value>() + value.text().map_or(0, str::len);
        self.pending_bytes += old.iter().flatten().chain(&new).map(size).sum::<usize>();
        let mut change = Change { operation, old, new };
        table.1.drop_generated(&mut change);
        table.1.check(&change)?;
        self.pending.push((table, change));
        if self.pending.len() >= PENDING_CHANGES_MAX || self.pending_bytes >= PENDING_BYTES_MAX {
            self.flush()?;
        }
        Ok(())
    }

    fn table(&mut self, oid: u32) -> Result<Option<Numbered>> {
        if let Some(known) = self.tables.get(&oid) {
            return Ok(known.clone());
        }
        let remote = self.relations.get(&oid).ok_or_else(|| malformed("a change names an unknown relation"))?;
        let table = Table::open(self.connection, self.subscription, remote, self.options)?;
        self.tables_opened += 1;
        let table = table.map(|table| (self.tables_opened, Rc::new(table)));
        self.tables.insert(oid, table.clone());
        Ok(table)
    }

    /// As in PostgreSQL, the truncation never cascades to tables that the source has not named.
    fn truncate(&mut self, relations: &[u32], restart_identity: bool) -> Result<()> {
        let tables = relations.iter().filter_map(|oid| self.table(*oid).transpose()).collect::<Result<Vec<_>>>()?;
        if tables.iter().any(|(_, table)| table.is_ready) {
            let targets = sql::list(tables.iter().map(|(_, table)| &table.target));
            let identity = if restart_identity { "RESTART" } else { "CONTINUE" };
            self.flush()?.execute(&format!("TRUNCATE {targets} {identity} IDENTITY"))?;
        }
        Ok(())
    }

    /// Writes the queued changes. Returns the connection, which is then in a transaction.
    pub(crate) fn flush(&mut self) -> Result<&mut Connection> {
        if self.connection.transaction_status() == TransactionStatus::Idle {
            self.connection.execute("BEGIN")?;
        }
        // The source checked the key after each statement, but here each row is a statement.
        if self.pending.iter().any(|((_, table), _)| table.has_deferrable_key) {
            self.connection.execute("SET CONSTRAINTS ALL DEFERRED")?;
        }
        let pending = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        match self.dead_letters.filter(|_| self.sets_rows_aside && !pending.is_empty()) {
            Some(dead_letters) => self.send_or_set_aside(&pending, dead_letters)?,
            None => self.send(&pending)?,
        }
        Ok(self.connection)
    }

    /// Halves the changes until each that fails stands alone.
    fn send_or_set_aside(&mut self, changes: &[Pending], dead_letters: DeadLetters<'_>) -> Result<()> {
        let counts = (self.applied, self.rejected);
        self.connection.execute("SAVEPOINT changes")?;
        let error = match self.send(changes) {
            Err(error) if is_about_row(&error) => error,
            sent => return sent.and_then(|()| self.connection.execute("RELEASE changes").map(drop)),
        };
        self.connection.execute("ROLLBACK TO changes; RELEASE changes")?;
        (self.applied, self.rejected) = counts;
        if let [((_, table), change)] = changes {
            self.rejected += 1;
            return dead_letters.store_change(self.connection, table, change, &error);
        }
        changes.chunks(changes.len().div_ceil(2)).try_for_each(|half| self.send_or_set_aside(half, dead_letters))
    }

    fn send(&mut self, pending: &[Pending]) -> Result<()> {
        let (mut sent, mut at) = (0, 0);
        let kind = |((number, _), change): &Pending| (*number, change.operation);
        for run in pending.chunk_by(|a, b| kind(a) == kind(b)) {
            let ((_, table), first) = &run[0];
            if first.operation == Operation::Insert
                && run.len() >= COPY_ROWS_MIN
                && let Some(statement) = table.copy_statement()
            {
                self.execute(&pending[sent..at])?;
                self.applied += self.connection.copy_in(&statement, copy_text(run).as_slice())?;
                sent = at + run.len();
            }
            at += run.len();
        }
        self.execute(&pending[sent..])
    }

    fn execute(&mut self, changes: &[Pending]) -> Result<()> {
        if self.statements.len() > STATEMENTS_MAX {
            self.statements.clear();
        }
        let (mut pipeline, mut sent) = (Pipeline::default(), Vec::with_capacity(changes.len()));
        for ((number, table), change) in changes {
            let (shape, params) = table.bind(change);
            let statement = match self.statements.entry((*number, shape)) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => {
                    let prepared = table.statement(&unknown.key().1).map(|text| self.connection.prepare(&text));
                    unknown.insert(prepared.transpose().map_err(|error| error.with_context(table.describe(change)))?)
                }
            };
            if let Some(statement) = statement {
                pipeline.push(statement, &params)?;
                sent.push((table, change));
            }
        }
        if sent.is_empty() {
            return Ok(());
        }
        let (mut response, mut done, mut missing) = (pipeline.send(self.connection)?, 0, Vec::new());
        loop {
            match (response.next_event(), sent.get(done)) {
                (Ok(None), _) => break,
                (Ok(Some(Event::Complete(tag))), Some((table, change))) if tag.rows() > Some(1) => {
                    let error = Error::new("21000", "a change matches more than one row");
                    let hint = "If the publisher's key has a generated column, set REPLICA IDENTITY FULL there and \
                        copy the table again. Otherwise give the local table the publisher's key.";
                    return Err(error.with_context(table.describe(change)).with_hint(hint));
                }
                (Ok(Some(Event::Complete(tag))), change) => {
                    missing.extend(change.copied().filter(|_| tag.rows() == Some(0)));
                    done += 1;
                }
                (Ok(_), _) => {}
                (Err(error), Some((table, change))) => return Err(error.with_context(table.describe(change))),
                (Err(error), None) => return Err(error),
            }
        }
        drop(response);
        self.applied += (done - missing.len()) as u64;
        self.rejected += missing.len() as u64;
        // The row may have been set aside earlier, and this change has its newer values.
        if let Some(dead_letters) = self.dead_letters {
            for (table, change) in missing {
                dead_letters.store_change(self.connection, table, change, &Error::new("02000", "no row matches"))?;
            }
        }
        Ok(())
    }
}

/// Formats inserted rows as the input of COPY.
fn copy_text(inserts: &[Pending]) -> Vec<u8> {
    let mut text = Vec::new();
    for (_, change) in inserts {
        for (at, value) in change.new.iter().enumerate() {
            if *value == Value::Null {
                text.extend(b"\\N");
            }
            for byte in value.text().unwrap_or_default().bytes() {
                match byte {
                    b'\\' => text.extend(b"\\\\"),
                    b'\n' => text.extend(b"\\n"),
                    b'\r' => text.extend(b"\\r"),
                    b'\t' => text.extend(b"\\t"),
                    _ => text.push(byte),
                }
            }
            text.push(if at + 1 < change.new.len() { b'\t' } else { b'\n' });
        }
    }
    text
}
