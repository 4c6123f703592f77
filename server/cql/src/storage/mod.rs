//! The SQL tables behind a CQL table: one for its rows, one for its static columns, and one for its tombstones.
//!
//! A store's rows are in clustering order or in its exact reverse. Where SQL would order a key column differently, the
//! primary key has a hidden sort key in its place.

pub(crate) mod convert;
pub(crate) mod distinct_keys;
mod read;
pub(crate) mod row;
mod timestamps;
pub(crate) mod tombstones;
mod write;

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::cmp::Ordering;
use std::ops::Range;

use cairn_sql_access::{Rows, Session, Statement, quote_identifier};
use cairn_sql_types::compare::compare;
use cairn_sql_types::functions::cql::{DEADLINES, TIMESTAMPS, TOKEN};
pub(crate) use cairn_sql_types::functions::cql::{EXPIRES, PURGE_AT, TIMESTAMP};
use cairn_sql_types::{Datum, TypeId};
use rustc_hash::FxHashMap;

pub(crate) use read::Bound;
use row::Row;
pub(crate) use write::Upsert;

use crate::schema::{Column, Kind, Origin};
use crate::sql::{Parameters, comma_list, qualified};
use crate::{Result, Value};

pub(crate) const STATIC_SUFFIX: &str = "$static";
const CACHED_STATEMENTS_MAX: usize = 256;

/// Returns a column's name in SQL, which reserves the names of its system columns.
pub(crate) fn sql_name(name: &str) -> Cow<'_, str> {
    let is_reserved = matches!(name, "cmax" | "cmin" | "ctid" | "tableoid" | "xmax" | "xmin");
    if is_reserved { format!("cql${name}").into() } else { name.into() }
}

/// A column of the SQL table.
#[derive(Clone)]
pub(crate) struct Field {
    /// Quoted.
    pub(crate) name: String,
    pub(crate) ty: TypeId,
}

impl Field {
    fn new(name: &str, ty: TypeId) -> Self {
        Self { name: quote_identifier(name), ty }
    }

    pub(crate) fn of(column: &Column) -> Self {
        Self::new(&sql_name(&column.name), column.sql_type)
    }
}

pub(crate) fn field_list(fields: &[Field]) -> String {
    comma_list(fields.iter().map(|field| &field.name))
}

struct KeyPart {
    column: Column,
    has_sort_key: bool,
    /// Whether the sort key's bytes are inverted.
    is_inverted: bool,
    /// The field with the column's value.
    value_field: usize,
}

pub(crate) struct Store {
    /// Qualified and quoted.
    pub(crate) name: String,
    /// The primary key, the columns that have a sort key in it, `columns`, and any expiry and timestamp columns.
    pub(crate) fields: Vec<Field>,
    /// The static or the regular columns.
    pub(crate) columns: Vec<Column>,
    /// The positions of `columns` in the CQL table.
    pub(crate) positions: Range<usize>,
    key: Vec<KeyPart>,
    first_value: usize,
    has_expiry: bool,
    has_timestamps: bool,
    /// `SELECT` of all fields, without `WHERE`.
    select: String,
    by_key: OnceCell<write::KeyStatements>,
    statements: RefCell<FxHashMap<String, Statement>>,
    upserts: RefCell<FxHashMap<Upsert, Statement>>,
}

impl Store {
    /// Describes the store of the static or the regular columns among `all`, which are sorted by kind.
    pub(crate) fn new(
        keyspace: &str,
        table: &str,
        origin: Origin,
        has_timestamps: bool,
        all: &[Column],
        kind: Kind,
    ) -> Self {
        let (suffix, last_key) =
            if kind == Kind::Static { (STATIC_SUFFIX, Kind::PartitionKey) } else { ("", Kind::Clustering) };
        let key_columns = &all[..all.partition_point(|column| column.kind <= last_key)];
        let is_descending =
            all.iter().find(|column| column.kind == Kind::Clustering).is_some_and(|own| own.is_descending);
        let mut fields: Vec<Field> = key_columns.iter().map(Field::of).collect();
        let mut key = Vec::new();
        for (at, column) in key_columns.iter().enumerate() {
            let is_clustering = column.kind == Kind::Clustering;
            let is_inverted = is_clustering && column.is_descending != is_descending;
            let is_comparable =
                if is_clustering { convert::preserves_order(&column.ty) } else { column.ty.is_native() };
            let has_sort_key = origin == Origin::Cql && (is_inverted || !is_comparable);
            let value_field = if has_sort_key { fields.len() } else { at };
            if has_sort_key {
                fields.push(Field::new(&format!("cql$key{}", at + 1), TypeId::BYTEA));
                fields.swap(at, value_field);
            }
            key.push(KeyPart { column: column.clone(), has_sort_key, is_inverted, value_field });
        }
        let positions =
            all.partition_point(|column| column.kind < kind)..all.partition_point(|column| column.kind <= kind);
        let (columns, first_value, has_expiry) = (all[positions.clone()].to_vec(), fields.len(), origin == Origin::Cql);
        fields.extend(columns.iter().map(Field::of));
        if has_expiry {
            let expiry = [(EXPIRES, TypeId::TIMESTAMPTZ), (DEADLINES, TypeId::TEXT), (PURGE_AT, TypeId::TIMESTAMPTZ)];
            fields.extend(expiry.map(|(name, ty)| Field::new(name, ty)));
        }
        if has_timestamps {
            fields.extend([Field::new(TIMESTAMP, TypeId::INT8), Field::new(TIMESTAMPS, TypeId::TEXT)]);
        }
        let name = qualified(keyspace, &format!("{table}{suffix}"));
        let select = format!("SELECT {} FROM {name}", field_list(&fields));
        let (by_key, statements, upserts) = Default::default();
        Self {
            name,
            fields,
            columns,
            positions,
            key,
            first_value,
            has_expiry,
            has_timestamps,
            select,
            by_key,
            statements,
            upserts,
        }
    }

    pub(crate) fn key_fields(&self) -> &[Field] {
        &self.fields[..self.key.len()]
    }

    /// Returns the key of the token index: the token, and the partition key. `None` if SQL cannot compute the token.
    pub(crate) fn token_order(&self) -> Option<(String, String)> {
        let length = self.key.partition_point(|part| part.column.kind == Kind::PartitionKey);
        let has_token =
            self.key[..length].iter().all(|part| convert::has_sql_token(&part.column.ty, part.column.sql_type));
        let key = field_list(&self.fields[..length]);
        has_token.then(|| (format!("pg_catalog.{TOKEN}({key})"), key))
    }

    /// Returns the fields that are never null.
    pub(crate) fn identifying_fields(&self) -> &[Field] {
        &self.fields[..self.first_value]
    }

    /// Returns the fields that follow the identifying ones.
    pub(crate) fn value_fields(&self) -> &[Field] {
        &self.fields[self.first_value..]
    }

    /// Converts the values of consecutive key columns, starting at `first`, for comparison with the primary key.
    pub(crate) fn encode_key(&self, first: usize, values: &[Value]) -> Result<Vec<Datum>> {
        self.key[first..].iter().zip(values).map(|(part, value)| part.encode(value)).collect()
    }

    /// Compares the common prefix of two encoded keys.
    pub(crate) fn compare_keys(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let mut orders = self.fields.iter().zip(a.iter().zip(b)).map(|(field, (a, b))| compare(field.ty, a, b));
        orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
    }

    /// Returns the key values of a stored row.
    pub(crate) fn decode_key(&self, datums: &[Datum]) -> Result<Vec<Value>> {
        self.key.iter().map(|part| convert::to_value(&datums[part.value_field], &part.column.ty)).collect()
    }

    pub(crate) fn decode(&self, datums: &[Datum], now: i64) -> Result<Row> {
        Row::decode(&datums[self.first_value..], &self.columns, now)
    }

    /// Runs a statement on this store. Its handle is cached, so that a session prepares it once.
    pub(crate) async fn run(&self, session: &mut Session, sql: String, parameters: &Parameters) -> Result<Rows> {
        let statement = cached(&self.statements, sql, |sql| Statement::new(sql.as_str(), &parameters.types));
        Ok(session.run(&statement, &parameters.values).await?)
    }
}

fn cached<K: Eq + std::hash::Hash>(
    cache: &RefCell<FxHashMap<K, Statement>>,
    key: K,
    build: impl FnOnce(&K) -> Statement,
) -> Statement {
    let mut cache = cache.borrow_mut();
    if cache.len() > CACHED_STATEMENTS_MAX {
        cache.clear();
    }
    cache.entry(key).or_insert_with_key(build).clone()
}

/// Returns the concatenated sort keys of some values in hexadecimal digits, which have the same order.
fn sort_key_text(values: &[Value]) -> Result<String> {
    let mut bytes = Vec::new();
    values.iter().try_for_each(|value| value.put_sort_key(&mut bytes))?;
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xF]);
    Ok(digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect())
}

impl KeyPart {
    fn encode(&self, value: &Value) -> Result<Datum> {
        if !self.has_sort_key {
            return convert::to_operand(value, &self.column.ty, self.column.sql_type);
        }
        let mut bytes = Vec::new();
        value.put_sort_key(&mut bytes)?;
        Ok(Datum::Bytea(bytes.into_iter().map(|byte| if self.is_inverted { !byte } else { byte }).collect()))
    }
}
