//! Turns row changes into events in Debezium's JSON envelope, without its schema part.

use std::collections::HashMap;
use std::rc::Rc;

use bytes::Bytes;
use cairn_client::{Connection, Error, Result, Type};
use cairn_subscriber::Lsn;
use cairn_subscriber::pgoutput::{Message, Relation, Value};
use chrono::Utc;
use serde::Serialize;

use super::table::{Column, Row, Table, key_of_relation, to_json};
use crate::client::Producer;

/// 2000-01-01, from which `pgoutput` counts, in Unix milliseconds.
const EPOCH_MS: i64 = 946_684_800_000;

#[derive(Serialize)]
struct Envelope<'a> {
    before: Option<Row<'a>>,
    after: Option<Row<'a>>,
    source: Source<'a>,
    op: char,
    ts_ms: i64,
}

/// The origin of an event. `lsn` and `ordinal` increase, and are the same if a change is sent again.
#[derive(Clone, Copy, Default, Serialize)]
struct Source<'a> {
    connector: &'a str,
    name: &'a str,
    ts_ms: i64,
    snapshot: &'a str,
    db: &'a str,
    schema: &'a str,
    table: &'a str,
    #[serde(rename = "txId")]
    xid: Option<u32>,
    /// The position of the commit or the snapshot.
    lsn: u64,
    /// The number of the event at that position.
    ordinal: u64,
}

pub(super) struct Emitter<'a> {
    producer: Producer<'a>,
    tombstones: bool,
    /// The schema and name of the dead-letter table. Sending its rows would add to it without end.
    excluded: Option<[String; 2]>,
    source: Source<'a>,
    tables: HashMap<u32, Rc<Table>>,
    /// The built-in base types of domains.
    base_types: HashMap<u32, String>,
    unflushed: u64,
}

impl<'a> Emitter<'a> {
    pub(super) fn new(
        producer: Producer<'a>,
        prefix: &'a str,
        database: &'a str,
        tombstones: bool,
        excluded: Option<[String; 2]>,
    ) -> Self {
        let source = Source { connector: "cairn", name: prefix, db: database, ..Source::default() };
        Self {
            producer,
            tombstones,
            excluded,
            source,
            tables: HashMap::new(),
            base_types: HashMap::new(),
            unflushed: 0,
        }
    }

    pub(super) fn prefix(&self) -> &'a str {
        self.source.name
    }

    pub(super) fn begin_snapshot(&mut self, Lsn(lsn): Lsn) {
        let ts_ms = Utc::now().timestamp_millis();
        self.source = Source { ts_ms, snapshot: "true", xid: None, lsn, ordinal: 0, ..self.source };
    }

    pub(super) fn existing_row(&mut self, table: &Table, row: &[Value]) -> Result<()> {
        self.put(table, 'r', None, row)
    }

    pub(super) fn begin_transaction(&mut self, Lsn(lsn): Lsn, time: i64, xid: u32) {
        let ts_ms = EPOCH_MS + time / 1000;
        self.source = Source { ts_ms, snapshot: "false", xid: Some(xid), lsn, ordinal: 0, ..self.source };
    }

    /// Handles a message inside a transaction.
    pub(super) fn accept(&mut self, message: Message, connection: &mut Connection) -> Result<()> {
        match message {
            Message::Type { oid, schema, name } if schema.is_empty() => _ = self.base_types.insert(oid, name),
            Message::Relation(relation) => self.describe(relation, connection)?,
            Message::Insert { relation, new } => self.put(&*self.table(relation)?, 'c', None, &new)?,
            Message::Delete { relation, old } => self.delete(&*self.table(relation)?, &old)?,
            Message::Update { relation, old, new } => {
                let table = self.table(relation)?;
                match old {
                    // The two keys may belong to different partitions.
                    Some(old) if table.key(&old) != table.key(&new) => {
                        self.delete(&table, &old)?;
                        self.put(&table, 'c', None, &new)?;
                    }
                    old => self.put(&table, 'u', old.as_deref(), &new)?,
                }
            }
            Message::Truncate { relations, .. } => {
                for relation in relations {
                    let table = self.table(relation)?;
                    if self.is_excluded(&table) {
                        continue;
                    }
                    let event = self.event(&table, 't', None, None);
                    // A compacted topic refuses a message without a key.
                    self.producer.broadcast(&table.topic, &Bytes::from_static(b"{}"), &event)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Waits for the brokers. Returns the number of events since the last call, and of those that were set aside.
    pub(super) fn flush(&mut self) -> Result<(u64, u64)> {
        self.producer.flush().map(|set_aside| (std::mem::take(&mut self.unflushed), set_aside))
    }

    fn is_excluded(&self, table: &Table) -> bool {
        self.excluded.as_ref().is_some_and(|[schema, name]| *schema == table.schema && *name == table.name)
    }

    fn describe(&mut self, relation: Relation, connection: &mut Connection) -> Result<()> {
        let key = key_of_relation(connection, &relation)?;
        let Relation { oid, schema, name, columns, .. } = relation;
        let columns = columns.iter().map(|column| match Type::from_oid(column.type_oid) {
            Some(built_in) => Column::new(&column.name, built_in.name()),
            None => Column::new(&column.name, self.base_types.get(&column.type_oid).map_or("", String::as_str)),
        });
        let table = Table::new(self.prefix(), schema, name, columns.collect(), &key);
        self.tables.insert(oid, Rc::new(table));
        Ok(())
    }

    fn table(&self, oid: u32) -> Result<Rc<Table>> {
        self.tables.get(&oid).cloned().ok_or_else(|| Error::new("08P01", format!("relation {oid} was not described")))
    }

    fn put(&mut self, table: &Table, op: char, old: Option<&[Value]>, new: &[Value]) -> Result<()> {
        if self.is_excluded(table) {
            return Ok(());
        }
        let event = self.event(table, op, old, Some(new));
        self.producer.send(&table.topic, table.key(new), Some(event))
    }

    fn delete(&mut self, table: &Table, old: &[Value]) -> Result<()> {
        if self.is_excluded(table) {
            return Ok(());
        }
        let (key, event) = (table.key(old), self.event(table, 'd', Some(old), None));
        self.producer.send(&table.topic, key.clone(), Some(event))?;
        if self.tombstones && key.is_some() { self.producer.send(&table.topic, key, None) } else { Ok(()) }
    }

    fn event(&mut self, table: &Table, op: char, old: Option<&[Value]>, new: Option<&[Value]>) -> Bytes {
        self.unflushed += 1;
        self.source.ordinal += 1;
        let mut source: Source<'_> = self.source;
        (source.schema, source.table) = (table.schema.as_str(), table.name.as_str());
        let (before, after) = (old.map(|row| table.row(row)), new.map(|row| table.row(row)));
        to_json(&Envelope { before, after, source, op, ts_ms: Utc::now().timestamp_millis() })
    }
}
