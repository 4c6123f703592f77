//! Shard pruning: derives from a statement's conditions which replica sets must run it.
//!
//! ```text
//!   ... WHERE k = 7                 one replica set runs the statement
//!   ... WHERE k IN (7, 8)           the owners of these two buckets run it
//!   UPDATE, DELETE of one table     every replica set runs it on its own rows
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_binder::elsewhere::{Among, Mention};
use cairn_sql_binder::tree::{Expr, Statement};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Column, Table};
use cairn_sql_catalog::spread::BUCKETS;
use cairn_sql_short::eval_constant;
use cairn_sql_types::comparison::{KeyValue, comparable};
use cairn_sql_types::{Datum, SqlError};

use super::news::Rows;
use super::relocate::check_free;
use super::seat::Seat;
use super::spread::{as_key, bucket_of, columns, set_at};
use crate::prepared::Prepared;
use crate::session::Session;

/// Maximum number of keys to route individually. More keys would reach nearly all replica sets anyway.
const KEYS_MAX: usize = 1_000;

/// The location of the rows that a statement may need from a table.
pub(super) struct Route {
    /// The replica sets. Never empty.
    pub(super) sets: Vec<Arc<str>>,
    /// Number of buckets that can contain the rows.
    pub(super) buckets: usize,
}

impl Session {
    /// Returns a conservative set of the rows that a statement accesses.
    pub(super) fn rows_of(&self, statement: &mut Statement, params: &[Datum]) -> Rows {
        let mut rows = Rows::default();
        let changes = match &*statement {
            Statement::Query(_) => None,
            Statement::Insert(insert) => {
                rows.add(insert.table.oid, None);
                Some((insert.table.clone(), false))
            }
            Statement::Update(update) => {
                let moves = update.assignments.iter().any(|(column, _)| update.table.primary_key().contains(column));
                Some((update.table.clone(), moves))
            }
            Statement::Delete(delete) => Some((delete.table.clone(), false)),
            _ => return Rows::any(),
        };
        if let Some((table, moves)) = changes {
            // Foreign keys read or change other tables.
            if self.has_references_there(&table) {
                return Rows::any();
            }
            if moves {
                rows.add(table.oid, None);
            }
        }
        for mention in statement.mentions() {
            match self.keys_named(&mention, mention.table.primary_key(), params) {
                Some(keys) => keys.iter().for_each(|key| rows.add(mention.table.oid, Some(key))),
                None => rows.add(mention.table.oid, None),
            }
        }
        rows
    }

    /// Returns whether a table's replica sets locally enforce a foreign key from or to it.
    pub(super) fn has_references_there(&self, table: &Table) -> bool {
        let catalog = self.catalog();
        let is_there = |(other, key): &(Oid, Oid)| {
            let other = catalog.table(*other);
            other.is_none_or(|other| other.foreign_keys.iter().any(|own| own.oid == *key && !own.apart))
        };
        table.foreign_keys.iter().any(|key| !key.apart) || table.referenced_by.iter().any(is_there)
    }

    /// Returns the encoded keys that `columns` can have in qualifying rows, or `None` if they are unrestricted or too
    /// many.
    pub(super) fn keys_named(&self, mention: &Mention, columns: &[usize], params: &[Datum]) -> Option<Vec<Vec<u8>>> {
        let mut keys = vec![Vec::new()];
        for column in columns {
            let values = self.values_named(mention.among(*column)?, &mention.table.columns[*column], params)?;
            if keys.len() * values.len() > KEYS_MAX {
                return None;
            }
            let parts = values.iter().map(|value| as_key(&mention.table, &[*column], [value]).ok());
            let parts: Vec<Vec<u8>> = parts.collect::<Option<_>>()?;
            keys = keys.iter().flat_map(|key| parts.iter().map(move |part| [&key[..], part].concat())).collect();
        }
        (!columns.is_empty()).then_some(keys)
    }

    /// Returns the values that a condition allows in a column. Returns `None` if one cannot be evaluated, and leaves
    /// the error to the execution.
    fn values_named(&self, among: Among<'_>, column: &Column, params: &[Datum]) -> Option<Vec<Datum>> {
        let value = |value: &Expr| self.with_eval(|context| eval_constant(value, value.ty(), params, context)).ok();
        let is_alike = |ty| comparable(column.ty.id, ty);
        let values = match among {
            Among::Values(values) if values.iter().all(|value| is_alike(value.ty().id)) => {
                values.iter().map(value).collect::<Option<_>>()?
            }
            Among::Array(array) if array.ty().id.element().is_some_and(is_alike) => match value(array)? {
                Datum::Array(array) => array.elements.clone(),
                _ => Vec::new(),
            },
            _ => return None,
        };
        let exact =
            |value| if let KeyValue::Exact(value) = KeyValue::of(value, column.ty.id) { Some(value) } else { None };
        Some(values.into_iter().filter_map(exact).collect())
    }

    /// Returns the route for one table reference.
    pub(super) fn route_of(&self, mention: &Mention, params: &[Datum]) -> Result<Route, SqlError> {
        let table = &mention.table;
        let Some(keys) = table.spread.as_ref().and_then(|_| self.keys_named(mention, columns(table), params)) else {
            return Ok(Route { sets: table.clusters.clone(), buckets: BUCKETS.into() });
        };
        let mut sets = keys.iter().map(|key| set_at(table, key)).collect::<Result<BTreeSet<usize>, _>>()?;
        if sets.is_empty() {
            // No row qualifies, so any replica set can produce the result.
            sets.insert(0);
        }
        let buckets: BTreeSet<u16> = keys.iter().map(|key| bucket_of(key)).collect();
        Ok(Route { sets: sets.into_iter().map(|set| table.clusters[set].clone()).collect(), buckets: buckets.len() })
    }

    /// Returns the route of a statement within `seat`, and its number of table references, not counting global tables.
    pub(super) fn route_within(
        &self,
        seat: &Seat,
        statement: &mut Statement,
        params: &[Datum],
    ) -> Result<(Route, usize), SqlError> {
        let mut mentions = statement.mentions();
        // Every replica set has the global tables.
        mentions.retain(|mention| mention.table.copies.is_empty());
        let routes = mentions.iter().map(|mention| self.route_of(mention, params)).collect::<Result<Vec<_>, _>>()?;
        let is_asked = |set: &&Arc<str>| routes.is_empty() || routes.iter().any(|route| route.sets.contains(set));
        let sets = seat.sets.iter().filter(is_asked).cloned().collect();
        let buckets = routes.iter().map(|route| route.buckets).max().unwrap_or(BUCKETS.into());
        Ok((Route { sets, buckets }, mentions.len()))
    }

    /// Returns the replica sets that can each run the unchanged statement independently, or `None` if it needs the
    /// coordinator.
    pub(super) fn sets_for(
        &self,
        seat: &Seat,
        prepared: &Prepared,
        statement: &mut Statement,
        params: &[Datum],
    ) -> Result<Option<Vec<Arc<str>>>, SqlError> {
        match &*statement {
            // The coordinator evaluates defaults, because it owns the sequences.
            Statement::Insert(insert)
                if !insert.defaults.is_empty() || insert.table.columns.iter().any(Column::draws) =>
            {
                return Ok(None);
            }
            statement if self.updates_referenced_keys(statement, params) => return Ok(None),
            _ if seat.sets.len() == 1 => return Ok(Some(seat.sets.clone())),
            _ if prepared.is_staged() => return Ok(None),
            Statement::Insert(_) | Statement::Merge(_) => return Ok(None),
            Statement::Update(update)
                if update.assignments.iter().any(|(at, _)| columns(&update.table).contains(at)) =>
            {
                check_free(&update.table, self)?;
            }
            _ => {}
        }
        let (route, mentions) = self.route_within(seat, statement, params)?;
        // A write that involves only one table can run independently on each replica set.
        let is_apart = mentions == 1 && !matches!(statement, Statement::Query(_));
        Ok((route.sets.len() == 1 || is_apart).then_some(route.sets))
    }
}
