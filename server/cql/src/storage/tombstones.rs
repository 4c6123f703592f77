//! Tombstones, which reject the writes that arrive after a newer deletion. Only writes read them.
//!
//! They have a table of their own, so SQL sees only live rows, and its expiry removes them after `gc_grace_seconds`. One
//! record has all tombstones of a row. Each range deletion has a record too, and those are ordered by timestamp, so a
//! write that is not late reads none of them.

use std::cell::OnceCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use cairn_sql_access::{Session, Statement};
use cairn_sql_types::{Datum, TypeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::row::{Deadline, NEVER, Stamp, Timestamp};
use super::{Bound, EXPIRES, Field, Store, convert, field_list, sort_key_text};
use crate::sql::{Conditions, Parameters, comma_list, qualified, text};
use crate::{Error, Result, Value, digest, now_millis};

pub(crate) const SUFFIX: &str = "$tombstones";
const TARGET: &str = "cql$target";
const RECORD: &str = "cql$record";
/// The first byte of a target.
const ROW_TAG: u8 = 1;
const RANGE_TAG: u8 = 2;

/// What a tombstone within a row covers.
#[derive(Clone, Copy)]
pub(crate) enum Place<'a> {
    Row,
    Marker,
    Cell(&'a str),
    /// With the element's key.
    Element(&'a str, &'a Value),
}

impl Place<'_> {
    fn name(self) -> Result<String> {
        Ok(match self {
            Self::Row => "row".to_owned(),
            Self::Marker => "marker".to_owned(),
            Self::Cell(column) => format!("cell:{column}"),
            Self::Element(column, key) => format!("element:{}:{column}", sort_key_text(std::slice::from_ref(key))?),
        })
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Tombstone {
    timestamp: Timestamp,
    /// False if it stands for a value with a TTL, which must reject older writes after it has expired and is gone.
    #[serde(rename = "deletion")]
    is_deletion: bool,
    until: Deadline,
}

impl Tombstone {
    fn rank(&self) -> (Timestamp, bool) {
        (self.timestamp, self.is_deletion)
    }

    fn rejects(&self, write: Stamp) -> bool {
        write.timestamp < self.timestamp
            || write.timestamp == self.timestamp && (self.is_deletion || write.deadline == NEVER)
    }
}

/// The tombstones that concern one row. Without a [`TombstoneStore`], they last for one request.
#[derive(Default)]
pub(crate) struct RowTombstones {
    /// By the name of their [`Place`].
    places: BTreeMap<String, Tombstone>,
    /// The timestamp of the latest deletion of a range or partition with this row.
    range: Option<Timestamp>,
    /// The end of new tombstones.
    until: Deadline,
    is_changed: bool,
}

impl RowTombstones {
    pub(crate) fn latest_timestamp(&self) -> Option<Timestamp> {
        self.places.values().map(|own| own.timestamp).chain(self.range).max()
    }

    /// Like [`Self::latest_timestamp`], but only of those that concern a place or a part of it.
    pub(crate) fn latest_at(&self, place: Place<'_>) -> Result<Option<Timestamp>> {
        let names = [Place::Row.name()?, place.name()?];
        let is_part = |name: &str| matches!(place, Place::Cell(column) if name.splitn(3, ':').nth(2) == Some(column));
        let related = self.places.iter().filter(|(name, _)| names.contains(name) || is_part(name));
        Ok(related.map(|(_, own)| own.timestamp).chain(self.range).max())
    }

    /// Returns whether a tombstone of this place, or of one that contains it, rejects a write.
    pub(crate) fn reject(&self, place: Place<'_>, write: Stamp) -> Result<bool> {
        if self.range >= Some(write.timestamp) {
            return Ok(true);
        } else if self.places.is_empty() {
            return Ok(false);
        }
        let cell = if let Place::Element(column, _) = place { Some(Place::Cell(column)) } else { None };
        for place in [Place::Row, place].into_iter().chain(cell) {
            if self.places.get(&place.name()?).is_some_and(|own| own.rejects(write)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(crate) fn add_deletion(&mut self, place: Place<'_>, timestamp: Timestamp) -> Result<()> {
        if matches!(place, Place::Row) {
            self.places.retain(|_, own| own.timestamp > timestamp || own.until > self.until);
        }
        self.add(place, Tombstone { timestamp, is_deletion: true, until: self.until })
    }

    /// Records a written value if it expires before its tombstone would.
    pub(crate) fn add_expiry(&mut self, place: Place<'_>, write: Stamp) -> Result<()> {
        if write.deadline >= self.until {
            return Ok(());
        }
        self.add(place, Tombstone { timestamp: write.timestamp, is_deletion: false, until: self.until })
    }

    fn add(&mut self, place: Place<'_>, new: Tombstone) -> Result<()> {
        let own = self.places.entry(place.name()?).or_insert(new);
        *own = Tombstone { until: own.until.max(new.until), ..std::cmp::max_by_key(*own, new, Tombstone::rank) };
        self.is_changed = true;
        Ok(())
    }
}

/// The deletion of the rows with a clustering prefix, within bounds on the following columns. All keys are sort keys.
#[derive(Serialize, Deserialize)]
struct RangeTombstone {
    timestamp: Timestamp,
    prefix: String,
    bounds: Vec<RangeBound>,
}

#[derive(Serialize, Deserialize)]
struct RangeBound {
    key: String,
    lower: bool,
    inclusive: bool,
}

impl RangeTombstone {
    /// The clustering key of the static cells is empty. Only the deletion of the whole partition covers them.
    fn covers(&self, clustering: &str) -> bool {
        let Some(rest) = clustering.strip_prefix(&self.prefix) else { return false };
        let is_within = |bound: &RangeBound| match rest[..rest.len().min(bound.key.len())].cmp(&bound.key) {
            Ordering::Equal => bound.inclusive,
            order => !rest.is_empty() && order.is_gt() == bound.lower,
        };
        self.bounds.iter().all(is_within)
    }
}

/// A row or a prefix of rows, as the tombstone table identifies it.
pub(crate) struct Address {
    partition: Vec<Datum>,
    clustering: String,
}

impl Address {
    fn row_target(&self) -> Datum {
        Datum::Bytea([ROW_TAG].into_iter().chain(digest(&[self.clustering.as_bytes()]).to_be_bytes()).collect())
    }

    fn parameters(&self, others: impl IntoIterator<Item = Datum>) -> Vec<Datum> {
        self.partition.iter().cloned().chain(others).collect()
    }
}

fn range_target(timestamp: Timestamp, hash: u128) -> Datum {
    let bytes = [RANGE_TAG].into_iter().chain((timestamp ^ i64::MIN).to_be_bytes()).chain(hash.to_be_bytes());
    Datum::Bytea(bytes.collect())
}

fn parse<T: DeserializeOwned>(record: &Datum) -> Result<T> {
    serde_json::from_str(text(record)).map_err(|error| Error::Invalid(format!("Invalid stored tombstone: {error}")))
}

fn print(record: &impl Serialize) -> String {
    serde_json::to_string(record).expect("the keys are strings")
}

pub(crate) struct TombstoneStore {
    /// Qualified and quoted.
    pub(crate) name: String,
    /// The partition key, the target, the record and its expiry.
    pub(crate) fields: Vec<Field>,
    partition_len: usize,
    has_ranges: bool,
    /// In milliseconds.
    gc_grace: i64,
    read: OnceCell<Statement>,
    write: OnceCell<Statement>,
}

impl TombstoneStore {
    pub(crate) fn new(keyspace: &str, table: &str, rows: &Store, partition_len: usize, gc_grace: i64) -> Self {
        let own = [(TARGET, TypeId::BYTEA), (RECORD, TypeId::TEXT), (EXPIRES, TypeId::TIMESTAMPTZ)];
        Self {
            name: qualified(keyspace, &format!("{table}{SUFFIX}")),
            fields: [&rows.fields[..partition_len], &own.map(|(name, ty)| Field::new(name, ty))].concat(),
            partition_len,
            has_ranges: rows.key.len() > partition_len,
            gc_grace,
            read: OnceCell::new(),
            write: OnceCell::new(),
        }
    }

    pub(crate) fn key_fields(&self) -> &[Field] {
        &self.fields[..=self.partition_len]
    }

    /// Returns the address of a key or key prefix of `store`.
    pub(crate) fn address(&self, store: &Store, key: &[Value]) -> Result<Address> {
        let (partition, clustering) = key.split_at(self.partition_len);
        Ok(Address { partition: store.encode_key(0, partition)?, clustering: sort_key_text(clustering)? })
    }

    fn read_statement(&self) -> Statement {
        let mut partition = Conditions::default();
        for field in &self.fields[..self.partition_len] {
            partition.compare(&field.name, "=", field.ty, Datum::Null);
        }
        let select = format!("SELECT {TARGET}, {RECORD} FROM {}{} AND {TARGET}", self.name, partition.clause());
        let mut sql = format!("{select} = {}", partition.parameters.add(TypeId::BYTEA, Datum::Null));
        if self.has_ranges {
            sql += &format!(" UNION ALL {select} >= {}", partition.parameters.add(TypeId::BYTEA, Datum::Null));
        }
        Statement::new(sql, &partition.parameters.types)
    }

    fn write_statement(&self) -> Statement {
        let mut parameters = Parameters::default();
        let values = comma_list(self.fields.iter().map(|field| parameters.add(field.ty, Datum::Null)));
        let (table, names, key) = (&self.name, field_list(&self.fields), field_list(self.key_fields()));
        let sql = format!(
            "INSERT INTO {table} ({names}) VALUES ({values}) ON CONFLICT ({key}) \
             DO UPDATE SET {RECORD} = excluded.{RECORD}, {EXPIRES} = excluded.{EXPIRES}"
        );
        Statement::new(sql, &parameters.types)
    }

    /// Reads the tombstones that may reject a row's writes, of which the oldest has the timestamp `oldest`.
    pub(crate) async fn read(&self, session: &mut Session, row: &Address, oldest: Timestamp) -> Result<RowTombstones> {
        let targets = [row.row_target()].into_iter().chain(self.has_ranges.then(|| range_target(oldest, 0)));
        let records = session.run(self.read.get_or_init(|| self.read_statement()), &row.parameters(targets)).await?;
        let now = now_millis();
        let mut found = RowTombstones { until: now + self.gc_grace, ..RowTombstones::default() };
        for record in records.iter() {
            if matches!(&record[0], Datum::Bytea(target) if target.first() == Some(&ROW_TAG)) {
                found.places = parse(&record[1])?;
                found.places.retain(|_, own| own.until > now);
            } else {
                let range: RangeTombstone = parse(&record[1])?;
                found.range = found.range.max(range.covers(&row.clustering).then_some(range.timestamp));
            }
        }
        Ok(found)
    }

    /// Stores the tombstones of a row, which the same transaction has read.
    pub(crate) async fn write_row(&self, session: &mut Session, row: &Address, own: &RowTombstones) -> Result<()> {
        match own.places.values().map(|tombstone| tombstone.until).max() {
            Some(until) if own.is_changed => {
                self.write(session, row, row.row_target(), print(&own.places), until).await
            }
            _ => Ok(()),
        }
    }

    pub(crate) async fn write_range(
        &self,
        session: &mut Session,
        prefix: &Address,
        bounds: &[Bound],
        timestamp: Timestamp,
    ) -> Result<()> {
        let mut range = RangeTombstone { timestamp, prefix: prefix.clustering.clone(), bounds: Vec::new() };
        for Bound { values, is_lower, is_inclusive } in bounds {
            range.bounds.push(RangeBound { key: sort_key_text(values)?, lower: *is_lower, inclusive: *is_inclusive });
        }
        let record = print(&range);
        let target = range_target(timestamp, digest(&[record.as_bytes()]));
        self.write(session, prefix, target, record, now_millis() + self.gc_grace).await
    }

    async fn write(
        &self,
        session: &mut Session,
        at: &Address,
        target: Datum,
        record: String,
        until: Deadline,
    ) -> Result<()> {
        if self.gc_grace > 0 {
            let parameters = at.parameters([target, Datum::text(record), convert::timestamp(until)]);
            session.queue(self.write.get_or_init(|| self.write_statement()), &parameters).await?;
        }
        Ok(())
    }
}
