//! The statements that change a store.

use cairn_sql_access::{Session, Statement};
use cairn_sql_types::{Datum, TypeId};

use super::row::{Row, Stamp, Timestamp, WITHOUT_MARKER, deadline_datum};
use super::timestamps::StoredTimestamps;
use super::{Bound, DEADLINES, EXPIRES, Field, PURGE_AT, Store, TIMESTAMP, TIMESTAMPS, cached, convert, field_list};
use crate::schema::Column;
use crate::sql::{Conditions, Parameters, comma_list};
use crate::{Result, Value, now_millis};

/// The statements whose parameters are the primary key.
pub(super) struct KeyStatements {
    pub(super) get: Statement,
    lock: Statement,
    delete: Statement,
}

/// The form of a write that assigns constants to columns.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct Upsert {
    /// Distinct positions in the store's columns.
    pub(crate) columns: Vec<usize>,
    /// Required in a table with timestamps.
    pub(crate) has_marker: bool,
    /// Requires a marker.
    pub(crate) has_ttl: bool,
}

fn to_datum(value: &Value, column: &Column) -> Result<Datum> {
    convert::to_datum(value, &column.ty, column.sql_type)
}

impl Store {
    pub(super) fn by_key(&self) -> &KeyStatements {
        self.by_key.get_or_init(|| {
            let mut conditions = Conditions::default();
            self.restrict_prefix(&mut conditions, &vec![Datum::Null; self.key.len()]);
            let statement = |start: &str, end: &str| {
                Statement::new(format!("{start}{}{end}", conditions.clause()), &conditions.parameters.types)
            };
            KeyStatements {
                get: statement(&self.select, ""),
                lock: statement(&self.select, " FOR UPDATE"),
                delete: statement(&format!("DELETE FROM {}", self.name), ""),
            }
        })
    }

    /// Returns the values of the identifying fields.
    fn identify(&self, key: &[Value]) -> Result<Vec<Datum>> {
        let mut datums = Vec::with_capacity(self.fields.len());
        datums.resize(self.first_value, Datum::Null);
        for (at, (part, value)) in self.key.iter().zip(key).enumerate() {
            datums[part.value_field] = to_datum(value, &part.column)?;
            if part.has_sort_key {
                datums[at] = part.encode(value)?;
            }
        }
        Ok(datums)
    }

    /// Writes without reading. Returns false, and has no effect, if an existing row would need merging.
    pub(crate) async fn upsert(
        &self,
        session: &mut Session,
        form: Upsert,
        key: &[Value],
        values: impl Iterator<Item = &Value>,
        stamp: Stamp,
    ) -> Result<bool> {
        let mut datums = self.identify(key)?;
        for (column, value) in form.columns.iter().zip(values) {
            datums.push(to_datum(value, &self.columns[*column])?);
        }
        datums.extend(form.has_ttl.then(|| deadline_datum(stamp.deadline)));
        datums.extend(self.has_timestamps.then_some(Datum::Int8(stamp.timestamp)));
        let statement = cached(&self.upserts, form, |form| self.upsert_statement(form));
        Ok(session.run(&statement, &datums).await?.count() > 0)
    }

    fn upsert_statement(&self, form: &Upsert) -> Statement {
        let assigned = form.columns.iter().copied().chain(form.has_ttl.then_some(self.columns.len()));
        let timestamp = self.has_timestamps.then(|| Field::new(TIMESTAMP, TypeId::INT8));
        let assigned: Vec<&Field> = assigned.map(|at| &self.value_fields()[at]).chain(&timestamp).collect();
        let fields = || self.identifying_fields().iter().chain(assigned.iter().copied());
        let mut parameters = Parameters::default();
        let mut values = comma_list(fields().map(|field| parameters.add(field.ty, Datum::Null)));
        let mut names = comma_list(fields().map(|field| &field.name));
        let mut updates: Vec<String> = assigned.iter().map(|field| format!("{0} = excluded.{0}", field.name)).collect();
        let mut condition = String::new();
        if self.has_expiry {
            if form.has_marker {
                updates.push(format!("{DEADLINES} = NULL"));
            } else {
                names += &format!(", {DEADLINES}");
                values += &format!(", '{WITHOUT_MARKER}'");
            }
            if form.has_marker && form.columns.len() == self.columns.len() {
                updates.push(format!("{PURGE_AT} = NULL"));
                updates.extend((!form.has_ttl).then(|| format!("{EXPIRES} = NULL")));
                if self.has_timestamps {
                    updates.push(format!("{TIMESTAMPS} = NULL"));
                    condition = format!(" WHERE COALESCE(stored.{TIMESTAMP}, 0) < excluded.{TIMESTAMP}");
                }
            } else if form.has_ttl || self.has_timestamps {
                updates.clear();
            } else {
                condition = format!(" WHERE stored.{EXPIRES} IS NULL AND stored.{PURGE_AT} IS NULL");
            }
        }
        let action =
            if updates.is_empty() { "NOTHING".to_owned() } else { format!("UPDATE SET {}", comma_list(updates)) };
        let (table, key) = (&self.name, field_list(self.key_fields()));
        let sql = format!(
            "INSERT INTO {table} AS stored ({names}) VALUES ({values}) ON CONFLICT ({key}) DO {action}{condition}"
        );
        Statement::new(sql, &parameters.types)
    }

    /// Locks a key, and returns its row if one is stored. All its cells may have expired.
    pub(crate) async fn lock(&self, session: &mut Session, key: &[Datum]) -> Result<Option<Row>> {
        session.run(&self.by_key().lock, key).await?.first().map(|datums| self.decode(datums, now_millis())).transpose()
    }

    /// Returns the fields to write after these columns have changed, with their values. With expiry that is all of them,
    /// because expired cells must go together with their deadlines.
    fn written(&self, row: &Row, changed: &[usize]) -> Result<Vec<(&Field, Datum)>> {
        let (fields, hidden_fields) = self.value_fields().split_at(self.columns.len());
        let mut written = Vec::new();
        for at in (0..fields.len()).filter(|at| self.has_expiry || changed.contains(at)) {
            written.push((&fields[at], to_datum(&row.cells[at].value, &self.columns[at])?));
        }
        let timestamps = self.has_timestamps.then(|| StoredTimestamps::encode(row, &self.columns)).transpose()?;
        let hidden = row.expiry(&self.columns).into_iter().chain(timestamps.into_iter().flatten());
        written.extend(hidden_fields.iter().zip(hidden));
        Ok(written)
    }

    /// Stores a row whose key [`Self::lock`] has not found.
    pub(crate) async fn insert(
        &self,
        session: &mut Session,
        key: &[Value],
        row: &Row,
        changed: &[usize],
    ) -> Result<()> {
        let (mut parameters, mut names, mut values) = (Parameters::default(), Vec::new(), Vec::new());
        for (field, datum) in self.fields.iter().zip(self.identify(key)?).chain(self.written(row, changed)?) {
            names.push(field.name.as_str());
            values.push(parameters.add(field.ty, datum));
        }
        let sql = format!("INSERT INTO {} ({}) VALUES ({})", self.name, names.join(", "), values.join(", "));
        self.run(session, sql, &parameters).await.map(drop)
    }

    /// Replaces a locked row, or deletes it if nothing is left of it.
    pub(crate) async fn update(
        &self,
        session: &mut Session,
        key: &[Datum],
        row: &Row,
        changed: &[usize],
    ) -> Result<()> {
        if !row.exists() {
            return self.delete(session, key, &[], None).await;
        }
        let mut conditions = Conditions::default();
        for (field, datum) in self.written(row, changed)? {
            conditions.compare(&field.name, "=", field.ty, datum);
        }
        let assignments = std::mem::take(&mut conditions.terms).join(", ");
        if assignments.is_empty() {
            return Ok(());
        }
        self.restrict_prefix(&mut conditions, key);
        let sql = format!("UPDATE {} SET {assignments}{}", self.name, conditions.clause());
        self.run(session, sql, &conditions.parameters).await.map(drop)
    }

    /// Selects the rows with a key prefix and within bounds on the following columns.
    fn range(&self, prefix: &[Datum], bounds: &[Bound]) -> Result<Conditions> {
        let mut conditions = Conditions::default();
        self.restrict_prefix(&mut conditions, prefix);
        for bound in bounds {
            conditions.terms.push(self.bound_condition(&mut conditions.parameters, prefix.len(), bound)?);
        }
        Ok(conditions)
    }

    /// Deletes the rows of a range, but none that has a timestamp above `latest`.
    pub(crate) async fn delete(
        &self,
        session: &mut Session,
        prefix: &[Datum],
        bounds: &[Bound],
        latest: Option<Timestamp>,
    ) -> Result<()> {
        if prefix.len() == self.key.len() && latest.is_none() {
            session.run(&self.by_key().delete, prefix).await?;
            return Ok(());
        }
        let mut conditions = self.range(prefix, bounds)?;
        if let Some(latest) = latest {
            conditions.compare(&format!("COALESCE({TIMESTAMP}, 0)"), "<=", TypeId::INT8, Datum::Int8(latest));
        }
        let sql = format!("DELETE FROM {}{}", self.name, conditions.clause());
        self.run(session, sql, &conditions.parameters).await.map(drop)
    }

    /// Returns the key and the greatest timestamp of each row of a range that has one above `timestamp`.
    pub(crate) async fn newer_rows(
        &self,
        session: &mut Session,
        prefix: &[Datum],
        bounds: &[Bound],
        timestamp: Timestamp,
    ) -> Result<Vec<(Vec<Value>, Timestamp)>> {
        let mut conditions = self.range(prefix, bounds)?;
        conditions.compare(TIMESTAMP, ">", TypeId::INT8, Datum::Int8(timestamp));
        let fields = field_list(self.identifying_fields());
        let sql = format!("SELECT {fields}, {TIMESTAMP} FROM {}{}", self.name, conditions.clause());
        let rows = self.run(session, sql, &conditions.parameters).await?;
        let decode = |datums: &[Datum]| -> Result<_> {
            let latest = if let Some(Datum::Int8(latest)) = datums.last() { *latest } else { timestamp };
            Ok((self.decode_key(datums)?, latest))
        };
        rows.iter().map(decode).collect()
    }

    /// Changes each row of a range that has several timestamps.
    pub(crate) async fn update_mixed_rows(
        &self,
        session: &mut Session,
        prefix: &[Datum],
        bounds: &[Bound],
        change: impl Fn(&mut Row),
    ) -> Result<()> {
        const BATCH_ROWS: usize = 128;
        let mut range = self.range(prefix, bounds)?;
        range.terms.push(format!("{TIMESTAMPS} IS NOT NULL"));
        let mut rest = range.clone();
        loop {
            let rows = self.scan(session, rest, false, BATCH_ROWS).await?;
            for datums in rows.iter() {
                let mut row = self.decode(datums, now_millis())?;
                change(&mut row);
                self.update(session, &datums[..self.key.len()], &row, &[]).await?;
            }
            let Some(last) = rows.get(BATCH_ROWS - 1) else { return Ok(()) };
            rest = range.clone();
            self.restrict_after(&mut rest, prefix.len(), &last[..self.key.len()], false);
            tokio::task::yield_now().await;
        }
    }
}
