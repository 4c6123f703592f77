//! A validated table with resolved types.

use std::cell::Cell;

use cairn_cql_protocol::parser::{parse_type, quote};
use cairn_cql_protocol::response::Metadata;
use cairn_sql_types::TypeId;

use super::definition::{ColumnDefinition, TableDefinition, check_names};
use super::{Keyspace, Kind, options};
use crate::storage::tombstones::TombstoneStore;
use crate::storage::{Store, convert};
use crate::{Error, Result, Type, invalid};

/// Which language has created a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Cql,
    /// It has no hidden columns, and so no TTL.
    Sql,
    /// Its rows are computed.
    System,
}

pub(crate) struct Table {
    pub(crate) keyspace: String,
    pub(crate) name: String,
    /// The name of the owning role, once the table is stored.
    pub(crate) owner: String,
    pub(crate) origin: Origin,
    pub(crate) definition: TableDefinition,
    /// In the order of `SELECT *`: the key, then the static and the regular columns by name.
    pub(crate) columns: Vec<Column>,
    pub(crate) partition_len: usize,
    pub(crate) key_len: usize,
    /// Whether the clustering order is the reverse of the stored order.
    pub(crate) is_descending: bool,
    pub(crate) has_counters: bool,
    /// Whether the stored table has an index in [`Store::token_order`].
    pub(crate) has_token_index: bool,
    pub(crate) default_ttl: i64,
    pub(crate) rows: Store,
    pub(crate) statics: Option<Store>,
    /// Present if the table has write timestamps.
    pub(crate) tombstones: Option<TombstoneStore>,
    pub(super) has_warned_of_timestamps: Cell<bool>,
}

#[derive(Clone)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) ty: Type,
    pub(crate) kind: Kind,
    /// Whether it is a collection or user type that is not frozen.
    pub(crate) is_multi_cell: bool,
    pub(crate) is_descending: bool,
    pub(crate) sql_type: TypeId,
}

impl Column {
    fn new(keyspace: &Keyspace, definition: &ColumnDefinition, sql_type: Option<TypeId>) -> Result<Self> {
        let (declared, name, kind) = (parse_type(&definition.ty)?, definition.name.clone(), definition.kind);
        let (ty, is_multi_cell) = (keyspace.resolve(&declared)?, declared.is_multi_cell());
        if kind.is_key() && is_multi_cell {
            invalid!("Invalid non-frozen type {ty} for PRIMARY KEY column '{name}'");
        } else if kind.is_key() && ty.contains(&|ty| matches!(ty, Type::Counter | Type::Duration)) {
            invalid!("{ty} type is not supported for PRIMARY KEY column '{name}'");
        }
        let sql_type = sql_type.unwrap_or_else(|| convert::sql_type(&ty));
        Ok(Self { name, ty, kind, is_multi_cell, is_descending: definition.descending, sql_type })
    }

    pub(crate) fn type_name(&self) -> String {
        if self.is_multi_cell { self.ty.to_string() } else { self.ty.frozen_name() }
    }
}

impl Table {
    /// `sql_types` has the types of the columns that SQL has created.
    pub(crate) fn new(
        keyspace: &Keyspace,
        name: &str,
        origin: Origin,
        definition: TableDefinition,
        sql_types: &[(&str, TypeId)],
    ) -> Result<Self> {
        check_names(definition.columns.iter().map(|column| &column.name))?;
        let sql_type = |name: &str| sql_types.iter().find(|own| own.0 == name).map(|own| own.1);
        let columns = definition.columns.iter().map(|column| Column::new(keyspace, column, sql_type(&column.name)));
        let mut columns = columns.collect::<Result<Vec<_>>>()?;
        columns.sort_by_cached_key(|column| (column.kind, (!column.kind.is_key()).then(|| column.name.clone())));
        let [partition_len, key_len, static_end] = [Kind::PartitionKey, Kind::Clustering, Kind::Static]
            .map(|kind| columns.partition_point(|own| own.kind <= kind));
        let counters = columns.iter().filter(|column| column.ty == Type::Counter).count();
        let default_ttl = options::default_ttl(&definition.options)?;
        if partition_len == 0 {
            invalid!("Table {name} has no partition key");
        } else if static_end > key_len && key_len == partition_len {
            invalid!("Static columns are only allowed if the table has at least one clustering column");
        } else if counters > 0 && counters < columns.len() - key_len {
            invalid!("Cannot mix counter and non counter columns in the same table");
        } else if counters > 0 && default_ttl > 0 {
            invalid!("Cannot set default_time_to_live on a table with counters");
        }
        let is_descending = key_len > partition_len && columns[partition_len].is_descending;
        let store = |kind: Kind| Store::new(&keyspace.name, name, origin, definition.has_timestamps, &columns, kind);
        let (rows, gc_grace) = (store(Kind::Regular), options::gc_grace(&definition.options)?);
        let tombstones = || TombstoneStore::new(&keyspace.name, name, &rows, partition_len, gc_grace);
        Ok(Self {
            keyspace: keyspace.name.clone(),
            name: name.to_owned(),
            owner: String::new(),
            tombstones: definition.has_timestamps.then(tombstones),
            has_warned_of_timestamps: Cell::new(false),
            rows,
            statics: (static_end > key_len).then(|| store(Kind::Static)),
            has_counters: counters > 0,
            has_token_index: false,
            origin,
            definition,
            columns,
            partition_len,
            key_len,
            is_descending,
            default_ttl,
        })
    }

    pub(crate) fn position(&self, column: &str) -> Result<usize> {
        let found = self.columns.iter().position(|own| own.name == column);
        found.ok_or_else(|| {
            Error::Invalid(format!("Undefined column name {column} in table {}.{}", self.keyspace, self.name))
        })
    }

    pub(crate) fn stores(&self) -> impl Iterator<Item = &Store> {
        std::iter::once(&self.rows).chain(&self.statics)
    }

    /// Returns the quoted names of its SQL tables.
    pub(crate) fn sql_tables(&self) -> impl Iterator<Item = &String> {
        self.stores().map(|store| &store.name).chain(self.tombstones.iter().map(|own| &own.name))
    }

    /// Returns the statement that would give this table write timestamps.
    fn conversion(&self) -> Option<String> {
        (self.origin == Origin::Cql && !self.has_counters && self.tombstones.is_none()).then(|| {
            format!("ALTER TABLE {}.{} WITH write_timestamps = true", quote(&self.keyspace), quote(&self.name))
        })
    }

    /// Fails unless the table has write timestamps.
    pub(crate) fn require_timestamps(&self, feature: &str) -> Result<()> {
        let table = match self.conversion() {
            Some(statement) => format!("a table without write timestamps (add them with {statement})"),
            None if self.has_counters => "a counter table".to_owned(),
            None if self.tombstones.is_some() => return Ok(()),
            None => "a table that CQL has not created".to_owned(),
        };
        Err(Error::unsupported(format!("{feature} on {table}")))
    }

    /// Returns a warning if the table ignores the drivers' timestamps, but only once: drivers log each one.
    pub(crate) fn timestamp_warning(&self) -> Option<String> {
        let statement = if self.has_warned_of_timestamps.replace(true) { None } else { self.conversion() };
        statement.map(|statement| format!("This table ignores client timestamps until you run {statement}"))
    }

    /// Returns the store of a column.
    pub(crate) fn store_of(&self, column: &Column) -> &Store {
        self.statics.as_ref().filter(|_| column.kind == Kind::Static).unwrap_or(&self.rows)
    }

    pub(crate) fn metadata(&self, columns: Vec<(String, Type)>) -> Metadata {
        Metadata { keyspace: self.keyspace.clone(), table: self.name.clone(), columns }
    }
}
