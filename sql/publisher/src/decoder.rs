//! Logical decoding for one slot: selects the transactions of its database, tracks the descriptions of tables, and calls
//! its output plugin.

use cairn_sql_catalog::change_log::{Begin, Entry, corrupt};
use cairn_sql_catalog::replication_slot::{Plugin, Point};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::slots::AcquiredSlot;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Timestamp;
use rustc_hash::FxHashMap;

use crate::output::{Batch, DecodedTable, Options, OutputPlugin, Place, Style};
use crate::pgoutput::PgOutput;
use crate::reader::{Choice, Reader, Transaction, Visitor, off_core};
use crate::test_decoding::TestDecoding;

/// The number of descriptions above which a new transaction discards them. Dropped tables would accumulate.
const TABLES_MAX: usize = 10_000;

/// The part of the log to decode. Transactions are never divided.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// The least commit position.
    pub(crate) from: u64,
    /// The position below which transactions must commit.
    pub(crate) below: u64,
    /// The number of messages after which no transaction begins.
    pub(crate) messages: usize,
}

pub(crate) struct Decoder {
    reader: Reader,
    state: State,
    /// Whether the plugin's output is not text.
    pub(crate) is_binary: bool,
    /// The publications that the plugin sends.
    pub(crate) publications: Vec<String>,
}

struct State {
    plugin: Box<dyn OutputPlugin>,
    database: u32,
    limits: Limits,
    tables: FxHashMap<u32, DecodedTable>,
    /// The origin of the current transaction, or `None` if it is not sent.
    origin: Option<String>,
    out: Batch,
    decoded: (u64, u64),
}

/// The result of a step.
pub(crate) struct Decoded {
    pub(crate) decoder: Box<Decoder>,
    pub(crate) batch: Batch,
    pub(crate) is_done: bool,
}

impl Decoder {
    pub(crate) fn new(
        backend: &Backend,
        slot: &AcquiredSlot,
        options: &Options,
        mut limits: Limits,
    ) -> Result<Box<Self>, SqlError> {
        let data = backend.core.slots().with(slot, |slot| slot.data.clone())?;
        if data.database != backend.database.oid.0 {
            let message = format!("replication slot \"{}\" was not created in this database", data.name);
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let style = Style { settings: backend.settings.decoded().eval.clone(), encoding: backend.encoding() };
        let (is_binary, publications, plugin): (_, _, Box<dyn OutputPlugin>) = match data.plugin {
            Plugin::Pgoutput => {
                let plugin = PgOutput::new(&backend.database.catalog(), options, style)?;
                (true, plugin.publications.iter().map(|own| own.name.clone()).collect(), Box::new(plugin))
            }
            Plugin::TestDecoding => {
                let plugin = TestDecoding::new(options, style)?;
                (plugin.is_binary, Vec::new(), Box::new(plugin))
            }
        };
        limits.from = limits.from.max(data.confirmed);
        let (tables, out) = Default::default();
        let state = State { plugin, database: data.database, limits, tables, origin: None, out, decoded: (0, 0) };
        Ok(Box::new(Self { reader: Reader::new(&backend.core, data.restart)?, state, is_binary, publications }))
    }

    /// Returns the position after the last complete transaction.
    pub(crate) fn position(&self) -> u64 {
        self.reader.position
    }

    /// Returns the newest point from which reading can restart.
    pub(crate) fn point(&self) -> Point {
        self.reader.point
    }

    /// Decodes some of the commits up to `upto` on another thread.
    pub(crate) async fn step(
        mut self: Box<Self>,
        core: &Core,
        slot: &AcquiredSlot,
        upto: Timestamp,
    ) -> Result<Decoded, SqlError> {
        let stepped = off_core(core, move || Ok((self.reader.step(upto, &mut self.state)?, self))).await;
        // If the slot has been invalidated meanwhile, the reader may have missed rows.
        core.slots().with(slot, |slot| {
            let (is_done, mut decoder) = stepped?;
            let (batch, decoded) = (std::mem::take(&mut decoder.state.out), std::mem::take(&mut decoder.state.decoded));
            decoder.state.limits.messages = decoder.state.limits.messages.saturating_sub(batch.messages.len());
            slot.decoded = (slot.decoded.0 + decoded.0, slot.decoded.1 + decoded.1);
            Ok(Decoded { decoder, batch, is_done })
        })?
    }
}

impl Visitor for State {
    fn choose(&mut self, txn: &Transaction) -> Choice {
        if self.tables.len() > TABLES_MAX {
            self.tables.drain().for_each(|(oid, _)| self.plugin.invalidate(oid));
        }
        match txn.commit_lsn() {
            lsn if lsn < self.limits.from => Choice::Skip,
            lsn if lsn >= self.limits.below || self.out.messages.len() >= self.limits.messages => Choice::Stop,
            _ => Choice::Read,
        }
    }

    fn entry(&mut self, txn: &Transaction, lsn: u64, entry: Entry<'_>) -> Result<(), SqlError> {
        if let Entry::Begin(Begin { database, origin, .. }) = entry {
            self.origin = (database == self.database && self.plugin.accepts(origin)).then(|| origin.to_owned());
        }
        let Some(origin) = &self.origin else { return Ok(()) };
        let at = &mut Place { txn, origin, lsn, out: &mut self.out };
        let table = |oid: &u32| self.tables.get(oid).ok_or_else(|| corrupt("a table has no description"));
        match entry {
            Entry::Begin(_) | Entry::Order(_) => Ok(()),
            Entry::Table { oid, description } => {
                if self.tables.get(&oid).is_none_or(|known| known.encoded != description.0) {
                    self.tables.insert(oid, DecodedTable::new(description.0)?);
                    self.plugin.invalidate(oid);
                }
                Ok(())
            }
            Entry::Row(change) => self.plugin.row(at, table(&change.table)?, change),
            Entry::Truncate { tables, options } => {
                self.plugin.truncate(at, &tables.iter().map(table).collect::<Result<Vec<_>, _>>()?, options)
            }
            Entry::Message(message) => {
                // No commit follows such a message, so confirming it must pass its transaction.
                at.lsn = if message.is_transactional { lsn } else { txn.end.lsn };
                self.plugin.message(at, message)
            }
        }
    }

    fn commit(&mut self, txn: &Transaction) -> Result<(), SqlError> {
        if let Some(origin) = &self.origin.take() {
            self.plugin.commit(&mut Place { txn, origin, lsn: txn.end.lsn, out: &mut self.out });
            self.decoded = (self.decoded.0 + 1, self.decoded.1 + txn.end.lsn - txn.start);
        }
        Ok(())
    }
}
