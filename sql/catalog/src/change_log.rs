//! The entries of the [change log](cairn_txn::change_log), as `docs/formats/change-log.md` specifies them.
//!
//! A transaction describes each table before it first changes it, so a reader needs no catalog of the past.

use std::sync::Arc;

use cairn_sql_types::{SqlError, TypeId};
use cairn_txn::change_log::ChangeCapture;
use cairn_txn::{Shard, Txn, TxnError};
use serde::{Deserialize, Serialize};

use crate::Catalog;
use crate::publication::{Action, Publishing, has_full_identity};
use crate::schema::{Column, Oid, Table};

/// The start of the prefixes of the messages that only the server may emit.
pub const RESERVED_PREFIX: &str = "cairn.";
/// In a verdict: the old row satisfies the row filter.
pub const OLD_MATCHES: u8 = 1;
/// In a verdict: the new row satisfies the row filter.
pub const NEW_MATCHES: u8 = 2;
/// In a verdict: the row filter has raised an error.
pub const FILTER_FAILED: u8 = 4;
/// In the options of a truncation: CASCADE.
pub const CASCADE: u8 = 1;
/// In the options of a truncation: RESTART IDENTITY.
pub const RESTART_IDENTITY: u8 = 2;

/// Consumers know the types below this OID.
const FIRST_DESCRIBED_TYPE: u32 = 10_000;

/// A byte string that is serialized with one copy.
#[derive(Clone, Copy, Debug, Deserialize)]
pub struct Bytes<'a>(pub &'a [u8]);

impl Serialize for Bytes<'_> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// One entry. The order of variants and fields in this module is part of the stored format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Entry<'a> {
    /// The first entry of a transaction on each shard.
    Begin(#[serde(borrow)] Begin<'a>),
    /// Describes a table for the following entries.
    Table {
        /// The table's OID.
        oid: u32,
        /// An encoded [`TableDescription`].
        description: Bytes<'a>,
    },
    /// An insert, update or delete.
    Row(RowChange<'a>),
    /// TRUNCATE
    Truncate {
        /// The OIDs of the tables.
        tables: Vec<u32>,
        /// [`CASCADE`] and [`RESTART_IDENTITY`].
        options: u8,
    },
    /// A logical decoding message.
    Message(Message<'a>),
    /// Places the following entries among those that the transaction has on other shards.
    Order(u64),
}

/// The properties of a whole transaction.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Begin<'a> {
    /// The OID of the database.
    pub database: u32,
    /// The replication origin, or an empty name.
    pub origin: &'a str,
    /// If not, it consists of one message.
    pub is_transactional: bool,
}

/// The change of one row.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RowChange<'a> {
    /// The table's OID.
    pub table: u32,
    /// The kind of change.
    pub action: Action,
    /// One byte for each row filter of the table's description.
    #[serde(borrow)]
    pub verdicts: Bytes<'a>,
    /// The replica identity of the old row, with NULL in other columns. An update has it if it is full or has changed.
    pub old: Option<Bytes<'a>>,
    /// The new row.
    pub new: Option<Bytes<'a>>,
}

impl RowChange<'_> {
    /// Replaces the contents of `out` with what [`Entry::encode`] gives for this change, without `serde`.
    #[doc(hidden)]
    #[inline]
    pub fn encode_entry(&self, out: &mut Vec<u8>) {
        const ROW_VARIANT: u8 = 2;
        out.clear();
        out.extend_from_slice(&[0, 0, 0, 0, ROW_VARIANT]);
        push_varint(out, self.table as usize);
        out.push(self.action as u8);
        push_bytes(out, self.verdicts);
        for row in [self.old, self.new] {
            out.push(u8::from(row.is_some()));
            if let Some(row) = row {
                push_bytes(out, row);
            }
        }
        let length = (out.len() - 4) as u32;
        out[..4].copy_from_slice(&length.to_le_bytes());
        debug_assert!(*out == Entry::Row(*self).encode(Vec::new()));
    }
}

#[inline]
fn push_varint(out: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
fn push_bytes(out: &mut Vec<u8>, Bytes(bytes): Bytes<'_>) {
    push_varint(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// A message for the consumers of a database.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Message<'a> {
    /// If not, it is alone in its transaction, and is sent without BEGIN and COMMIT.
    pub is_transactional: bool,
    /// Identifies the kind of message.
    pub prefix: &'a str,
    /// The content.
    pub content: Bytes<'a>,
}

/// What a reader must know about a changed table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableDescription {
    /// The type of each position in the stored rows.
    pub stored_types: Vec<u32>,
    /// The table itself.
    pub relation: RelationDescription,
    /// The publications that included it at the time of the change.
    pub publications: Vec<Membership>,
}

/// A table or its ancestor, as consumers see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RelationDescription {
    /// The OID.
    pub oid: u32,
    /// The name of the schema.
    pub schema: String,
    /// The name.
    pub name: String,
    /// `relreplident`
    pub identity: u8,
    /// The columns that are not dropped.
    pub columns: Vec<ColumnDescription>,
}

/// A column, as consumers see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ColumnDescription {
    /// The name.
    pub name: String,
    /// The position in the stored rows.
    pub position: usize,
    /// The OID of the declared type.
    pub ty: u32,
    /// `atttypmod`
    pub modifier: i32,
    /// Whether it is part of the replica identity.
    pub is_key: bool,
    /// Whether it is a generated column.
    pub is_generated: bool,
    /// Whether the rows have its text instead of its value.
    pub is_text: bool,
    /// Present unless the type is built in.
    pub type_names: Option<TypeNames>,
}

/// The names of a type that is not built in.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TypeNames {
    /// The SQL name of the declared type.
    pub declared: String,
    /// The schema of the base type.
    pub schema: String,
    /// `typname` of the base type.
    pub base: String,
}

/// The place of a table in one publication.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Membership {
    /// The name of the publication.
    pub publication: String,
    /// Its OID.
    pub oid: u32,
    /// The published actions.
    pub actions: Vec<Action>,
    /// The number of levels by which `root` is above the table.
    pub level: usize,
    /// The ancestor under whose name the changes appear.
    pub root: Option<RelationDescription>,
    /// The column list, as positions in the stored rows.
    pub columns: Option<Vec<usize>>,
    /// The number of the row filter's verdict.
    pub filter: Option<usize>,
}

/// Returns the error for a change log that cannot be decoded.
pub fn corrupt(cause: impl std::fmt::Display) -> SqlError {
    SqlError::new(cairn_sql_types::SqlState::of(b"XX001"), format!("the change log is corrupt: {cause}"))
}

impl<'a> Entry<'a> {
    /// Encodes the entry after its length, reusing the memory of `buffer`.
    pub fn encode(&self, mut buffer: Vec<u8>) -> Vec<u8> {
        buffer.clear();
        buffer.extend_from_slice(&[0; 4]);
        let mut buffer = postcard::to_io(self, buffer).expect("a vector accepts any entry");
        let length = (buffer.len() - 4) as u32;
        buffer[..4].copy_from_slice(&length.to_le_bytes());
        buffer
    }

    /// Returns the encoded length of the first entry, or `None` if it is incomplete.
    pub fn length(bytes: &[u8]) -> Option<usize> {
        Some(4 + u32::from_le_bytes(*bytes.first_chunk()?) as usize).filter(|length| *length <= bytes.len())
    }

    /// Decodes a complete entry.
    pub fn decode(bytes: &'a [u8]) -> Result<Self, SqlError> {
        postcard::from_bytes(&bytes[4..]).map_err(corrupt)
    }
}

/// Returns whether the change log stores a type's values as text, because printing them needs the catalog.
pub fn is_stored_as_text(ty: TypeId) -> bool {
    let element = ty.element().unwrap_or(ty);
    ty.is_user_defined() || element.is_oid_alias() || element == TypeId::ACLITEM
}

impl TableDescription {
    /// Describes a table. Its row filters are numbered in the order of [`Catalog::publishing`].
    pub fn of(catalog: &Catalog, table: &Arc<Table>) -> Self {
        let mut filters = 0..;
        let membership = |Publishing { publication, shown, level, entry }: Publishing<'_>| {
            let position = |at: &usize| Some(table.column(&shown.columns.get(*at)?.name)?.0);
            Membership {
                publication: publication.name.clone(),
                oid: publication.oid,
                actions: publication.actions.clone(),
                level,
                root: (level > 0).then(|| describe_relation(catalog, shown, table)),
                columns: entry
                    .and_then(|own| own.columns.as_ref())
                    .map(|list| list.iter().filter_map(position).collect()),
                filter: entry.filter(|own| own.filter.is_some()).and_then(|_| filters.next()),
            }
        };
        let stored = |column: &Column| if is_stored_as_text(column.ty.id) { TypeId::TEXT.0 } else { column.ty.id.0 };
        Self {
            stored_types: table.columns.iter().map(stored).collect(),
            relation: describe_relation(catalog, table, table),
            publications: catalog.publishing(table).map(membership).collect(),
        }
    }

    /// Encodes the description as an [`Entry::Table`].
    pub fn to_entry(&self) -> Vec<u8> {
        let description = postcard::to_stdvec(self).expect("a vector accepts any description");
        Entry::Table { oid: self.relation.oid, description: Bytes(&description) }.encode(Vec::new())
    }

    /// Decodes the description in an [`Entry::Table`].
    pub fn decode(bytes: &[u8]) -> Result<Self, SqlError> {
        postcard::from_bytes(bytes).map_err(corrupt)
    }
}

fn schema_name(catalog: &Catalog, schema: Oid) -> String {
    catalog.schema_by_oid(schema).map(|schema| schema.name.to_string()).unwrap_or_default()
}

/// Describes `shown`, with the positions that its columns have in `stored`.
fn describe_relation(catalog: &Catalog, shown: &Table, stored: &Table) -> RelationDescription {
    let (is_full, key) = (has_full_identity(catalog, shown), shown.replica_identity_index().unwrap_or_default().1);
    let column = |(at, column): (usize, &Column)| {
        let declared = column.declared();
        Some(ColumnDescription {
            name: column.name.to_string(),
            position: if shown.oid == stored.oid { at } else { stored.column(&column.name)?.0 },
            ty: declared.id.0,
            modifier: declared.modifier,
            is_key: is_full || key.contains(&at),
            is_generated: column.generated,
            is_text: is_stored_as_text(column.ty.id),
            type_names: (declared.id.0 >= FIRST_DESCRIBED_TYPE).then(|| type_names(catalog, column)),
        })
    };
    RelationDescription {
        oid: shown.oid.0,
        schema: schema_name(catalog, shown.schema),
        name: shown.name.to_string(),
        identity: if is_full { b'f' } else { shown.replica_identity.letter().as_bytes()[0] },
        columns: shown.live_columns().filter_map(column).collect(),
    }
}

fn type_names(catalog: &Catalog, column: &Column) -> TypeNames {
    let declared = column.declared().id;
    let base = if declared.is_domain() && declared.element().is_none() { column.ty.id } else { declared };
    let element = base.element().unwrap_or(base);
    let name = match catalog.user_type(element) {
        Some(known) => format!("{}{}", if element == base { "" } else { "_" }, known.name),
        None => base.internal_name().unwrap_or_default(),
    };
    let schema = if base.0 < FIRST_DESCRIBED_TYPE { Oid::PG_CATALOG } else { catalog.type_schema(element) };
    let declared = catalog.type_name(declared, &[Oid::PUBLIC]).unwrap_or_else(|| name.clone());
    TypeNames { declared, schema: schema_name(catalog, schema), base: name }
}

/// Appends what must precede a change: [`Entry::Begin`] before the first, and [`Entry::Order`] if it is needed.
pub fn begin_change<'a>(shard: &Shard, txn: &mut Txn, begin: impl FnOnce() -> Begin<'a>) -> Result<(), TxnError> {
    if !ChangeCapture::has_changes(txn) {
        ChangeCapture::append(shard, txn, &Entry::Begin(begin()).encode(Vec::with_capacity(64)))?;
    }
    match ChangeCapture::next_order(shard) {
        Some(order) => ChangeCapture::append(shard, txn, &Entry::Order(order).encode(Vec::with_capacity(16))),
        None => Ok(()),
    }
}

impl Message<'_> {
    /// Appends the message to a transaction's changes, if the database has a replication slot.
    pub fn emit(self, shard: &Shard, txn: &mut Txn, database: Oid, origin: &str) -> Result<(), TxnError> {
        if ChangeCapture::of(shard).scope_for_write(txn, database.0).is_none() {
            return Ok(());
        }
        begin_change(shard, txn, || Begin { database: database.0, origin, is_transactional: self.is_transactional })?;
        ChangeCapture::append(shard, txn, &Entry::Message(self).encode(Vec::new()))
    }
}

/// Emits a transactional [`Message`] of the system, also while the engine is busy or full. A sequence reservation
/// cannot wait, and DROP TABLE must be able to free space.
pub fn emit_message(
    shard: &Shard,
    txn: &mut Txn,
    database: Oid,
    origin: &str,
    prefix: &str,
    content: &[u8],
) -> Result<(), TxnError> {
    /// An upper bound for the fixed parts of the message and of the entries before it.
    const FRAMING_BYTES: usize = 128;
    ChangeCapture::reserve(txn, FRAMING_BYTES + origin.len() + prefix.len() + content.len());
    Message { is_transactional: true, prefix, content: Bytes(content) }.emit(shard, txn, database, origin)
}
