//! The interface of output plugins, and what they share.

use cairn_sql_catalog::change_log::{Bytes, ColumnDescription, Message, RowChange, TableDescription, corrupt};
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::reader::Transaction;

/// The options of a command or a plugin.
pub(crate) type Options = Vec<(String, Option<String>)>;

/// Formats the changes of committed transactions.
pub(crate) trait OutputPlugin: Send {
    /// Returns whether to send a transaction with this origin, which is empty for a local one.
    fn accepts(&self, origin: &str) -> bool;
    /// Reports that a table has a new description.
    fn invalidate(&mut self, _table: u32) {}
    fn row(&mut self, at: &mut Place<'_>, table: &DecodedTable, change: RowChange<'_>) -> Result<(), SqlError>;
    fn truncate(&mut self, at: &mut Place<'_>, tables: &[&DecodedTable], options: u8) -> Result<(), SqlError>;
    fn message(&mut self, at: &mut Place<'_>, message: Message<'_>) -> Result<(), SqlError>;
    /// Ends a transaction. One without output is omitted.
    fn commit(&mut self, at: &mut Place<'_>);
}

/// The entry that a plugin is formatting, and the destination.
pub(crate) struct Place<'a> {
    pub(crate) txn: &'a Transaction,
    pub(crate) origin: &'a str,
    pub(crate) lsn: u64,
    pub(crate) out: &'a mut Batch,
}

impl Place<'_> {
    /// Ends the message of the entry itself.
    pub(crate) fn finish(&mut self) {
        self.finish_at(self.lsn, false);
    }

    pub(crate) fn finish_at(&mut self, lsn: u64, is_preamble: bool) {
        self.out.messages.push(OutputMessage { lsn, xid: self.txn.xid(), is_preamble, end: self.out.bytes.len() });
    }
}

/// The messages of one step.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) messages: Vec<OutputMessage>,
}

pub(crate) struct OutputMessage {
    pub(crate) lsn: u64,
    pub(crate) xid: u32,
    /// Whether another message with the same position follows. A consumer must not confirm this one.
    pub(crate) is_preamble: bool,
    end: usize,
}

impl Batch {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&OutputMessage, &[u8])> {
        let mut start = 0;
        self.messages.iter().map(move |own| (own, &self.bytes[std::mem::replace(&mut start, own.end)..own.end]))
    }
}

/// The reading session's formats.
pub(crate) struct Style {
    pub(crate) settings: EvalSettings,
    pub(crate) encoding: Encoding,
}

impl Style {
    pub(crate) fn context(&self) -> EvalContext<'_> {
        EvalContext { settings: &self.settings, host: &NoCatalogHost }
    }
}

/// A table's description, ready for reading its rows.
pub(crate) struct DecodedTable {
    pub(crate) encoded: Vec<u8>,
    pub(crate) description: TableDescription,
    layout: RowLayout,
}

impl DecodedTable {
    pub(crate) fn new(encoded: &[u8]) -> Result<Self, SqlError> {
        let description = TableDescription::decode(encoded)?;
        let types: Vec<Type> = description.stored_types.iter().map(|ty| Type::plain(TypeId(*ty))).collect();
        Ok(Self { encoded: encoded.to_vec(), layout: RowLayout::new(&types), description })
    }

    /// Calls `each` with the stored type and the value of each of these columns.
    pub(crate) fn for_each_value(
        &self,
        row: Bytes<'_>,
        columns: &[ColumnDescription],
        mut each: impl FnMut(&ColumnDescription, TypeId, &Datum) -> Result<(), SqlError>,
    ) -> Result<(), SqlError> {
        let parts = self.layout.parts(row.0)?;
        columns.iter().try_for_each(|column| {
            let ty = self.description.stored_types.get(column.position).ok_or_else(|| corrupt("invalid column"))?;
            each(column, TypeId(*ty), &self.layout.value(&parts, column.position)?)
        })
    }
}

pub(crate) fn invalid_option(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Parses a Boolean option, which is on if it has no value.
pub(crate) fn boolean(name: &str, value: Option<&str>) -> Result<bool, SqlError> {
    value.map_or(Ok(true), |value| {
        cairn_sql_exec::settings::value::parse_boolean(name, value)
            .map_err(|_| invalid_option(format!("could not parse value \"{value}\" for parameter \"{name}\"")))
    })
}

/// Formats a position like `pg_lsn`.
pub(crate) fn show_lsn(lsn: u64) -> String {
    format!("{:X}/{:X}", lsn >> 32, lsn as u32)
}
