//! Semi-join reduction: fetches the remote rows that a query on the coordinator needs.
//!
//! ```text
//!   SELECT ... FROM post JOIN person ON person.id = author WHERE post.id = 7
//!   post      WHERE id = 7            the most restricted table is fetched first
//!   person    WHERE id IN (31)        later tables are filtered by the join keys found so far
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_binder::elsewhere::{Mention, Place, TableRows, Writer};
use cairn_sql_binder::tree::{ROW_ID_COLUMN, RelId, Statement};
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::key::{encode_key, is_indexable};
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::answer::Value;
use super::fetched::{Fetched, Pile};
use super::keyed::row_id;
use super::spread::{columns, parameters, set_of};
use crate::failure::Failure;
use crate::session::Session;

/// Maximum number of join keys in an IN list.
const VALUES_MAX: usize = 500;

/// A remote query with its result.
type Answered = (Question, Arc<Fetched>);

/// A remote query: its replica sets, text and parameters.
type Question = (Vec<Arc<str>>, String, Vec<Value>);

/// The state of fetching one statement's remote tables.
struct Fetch {
    /// Filtered local tables, which can supply join keys.
    near: Vec<Mention>,
    /// Constant rows of the statement, which can supply join keys.
    given: BTreeMap<RelId, Vec<Vec<Datum>>>,
    found: BTreeMap<RelId, Arc<Fetched>>,
    answered: Vec<Answered>,
}

impl Fetch {
    /// Ranks a table for fetching. Lower ranks are fetched first.
    fn rank(&self, mention: &Mention) -> usize {
        let says = |(_, (rel, _)): &(usize, Place)| {
            self.found.contains_key(rel)
                || self.given.contains_key(rel)
                || self.near.iter().any(|near| near.rel == *rel)
        };
        match () {
            () if (0..mention.table.columns.len()).any(|column| mention.among(column).is_some()) => 0,
            () if mention.equal.iter().any(says) => 1,
            () => 2 + usize::from(mention.conditions.is_empty()),
        }
    }
}

impl Session {
    /// Fetches the rows that a statement may need from the remote tables that satisfy `wanted`.
    pub(super) async fn fetch_tables(
        &mut self,
        statement: &mut Statement,
        wanted: impl Fn(&Mention) -> bool,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<TableRows, Failure> {
        let given = statement.take_in_constants();
        let read = statement.columns_read();
        let is_far = |mention: &Mention| !mention.table.clusters.is_empty();
        let (mut left, mut near): (Vec<Mention>, Vec<Mention>) = statement.mentions().into_iter().partition(is_far);
        // The copies of a duplicated subquery share their relation ids.
        let mut seen = BTreeSet::new();
        left.retain(|mention| wanted(mention) && seen.insert(mention.rel));
        near.retain(|mention| !mention.conditions.is_empty() && !mention.table.is_temporary());
        // Fetch the same columns for all references to a table, so that they can share one result.
        let mut columns: BTreeMap<_, BTreeSet<usize>> = BTreeMap::new();
        let mut clusters = BTreeSet::new();
        for mention in &left {
            columns.entry(mention.table.oid).or_default().extend(read.get(&mention.rel).into_iter().flatten());
            clusters.extend(self.route_of(mention, params)?.sets);
        }
        if !clusters.is_empty() {
            self.see_one_moment(&Vec::from_iter(clusters), deadline).await?;
        }
        let mut fetch = Fetch { near, given, found: BTreeMap::new(), answered: Vec::new() };
        while let Some(next) = (0..left.len()).min_by_key(|at| fetch.rank(&left[*at])) {
            let mention = left.remove(next);
            let columns = columns_there(&mention.table, &columns[&mention.table.oid]);
            let rows = self.fetch_table(&mention, &columns, &mut fetch, params, deadline).await?;
            fetch.found.insert(mention.rel, rows);
        }
        Ok(fetch.found.into_iter().map(|(rel, rows)| (rel, rows as _)).collect())
    }

    async fn fetch_table(
        &mut self,
        mention: &Mention,
        read: &[usize],
        fetch: &mut Fetch,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Arc<Fetched>, Failure> {
        let table = &mention.table;
        let mut filters: Vec<String> = self.filter_of(mention, params)?.into_iter().collect();
        let (mut sets, mut values) = (self.route_of(mention, params)?.sets, Vec::new());
        if let Some((column, matching)) = self.matching(mention, fetch, params, deadline).await? {
            if matching.is_empty() {
                return Ok(Arc::new(Fetched::new(table, read, Pile::default())));
            }
            if columns(table) == [column] {
                let places =
                    matching.chunks(1).map(|value| set_of(table, value)).collect::<Result<BTreeSet<_>, _>>()?;
                sets.retain(|set| places.iter().any(|place| table.clusters[*place] == *set));
            }
            let ty = table.columns[column].ty.id;
            values = self.binary(matching.iter().map(|value| (ty, value)))?;
            let list = parameters(1, values.len(), 0);
            filters.push(format!("{} IN {list}", quote_ident(&table.columns[column].name)));
        }
        let column = |at: &usize| match table.columns.get(*at) {
            Some(column) => (quote_ident(&column.name), column.ty.id),
            None => ("ctid".to_owned(), TypeId::TID),
        };
        let (names, types): (Vec<String>, Vec<TypeId>) = read.iter().map(column).unzip();
        let filter = if filters.is_empty() { String::new() } else { format!(" WHERE {}", filters.join(" AND ")) };
        let question = (sets, format!("SELECT {} FROM {}{filter}", names.join(", "), self.full_name(table)), values);
        if let Some((_, rows)) = fetch.answered.iter().find(|(asked, _)| *asked == question) {
            return Ok(rows.clone());
        }
        let (sets, text, values) = &question;
        let mut pile = Pile::default();
        let keep = async |session: &mut Self, at: usize, mut rows: Vec<Vec<Datum>>| {
            let set = table.clusters.iter().position(|own| *own == sets[at]).unwrap_or_default();
            for address in rows.iter_mut().filter_map(|row| row.last_mut()).filter(|_| read.contains(&ROW_ID_COLUMN)) {
                *address = Datum::Int8(row_id(set, address)?);
            }
            pile.add(rows, session, deadline).await
        };
        self.each_answer(sets, (text, values), &types, deadline, keep).await?;
        let rows = Arc::new(Fetched::new(table, read, pile));
        fetch.answered.push((question, rows.clone()));
        Ok(rows)
    }

    fn filter_of(&self, mention: &Mention, params: &[Datum]) -> Result<Option<String>, SqlError> {
        let (catalog, settings) = (self.catalog(), self.bind_settings());
        self.with_eval(|eval| Ok(Writer { catalog: &catalog, settings: &settings, eval, params }.conditions(mention)))
    }

    /// Returns the join column with the fewest known values, and those values, if there are at most [`VALUES_MAX`].
    async fn matching(
        &mut self,
        mention: &Mention,
        fetch: &Fetch,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<(usize, Vec<Datum>)>, Failure> {
        let mut fewest: Option<(usize, Vec<Datum>)> = None;
        for (column, (rel, other)) in mention.equal.iter().filter(|(own, (_, other))| *own.max(other) != ROW_ID_COLUMN)
        {
            let ty = mention.table.columns[*column].ty.id;
            if !is_indexable(ty) {
                continue;
            }
            let values = match fetch.found.get(rel).map(|rows| rows.values(*other)) {
                Some(Some(values)) => distinct(values, ty)?,
                Some(None) => None,
                None if let Some(rows) = fetch.given.get(rel) => distinct(rows.iter().map(|row| &row[*other]), ty)?,
                None => match fetch.near.iter().find(|near| near.rel == *rel) {
                    Some(near) => self.values_here(near, *other, params, deadline).await?,
                    None => None,
                },
            };
            if let Some(values) = values
                && fewest.as_ref().is_none_or(|(_, known)| values.len() < known.len())
            {
                fewest = Some((*column, values));
            }
        }
        Ok(fewest)
    }

    /// Returns the distinct values of a column in the qualifying rows of a local table, if there are at most
    /// [`VALUES_MAX`] rows.
    async fn values_here(
        &mut self,
        near: &Mention,
        column: usize,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<Vec<Datum>>, Failure> {
        let Some(filter) = self.filter_of(near, params)? else { return Ok(None) };
        let (name, table) = (quote_ident(&near.table.columns[column].name), self.full_name(&near.table));
        let text = format!("SELECT {name} FROM {table} WHERE {filter} LIMIT {}", VALUES_MAX + 1);
        if self.prepare_one(&text, &[]).is_err() {
            // A user who may read a view can lack the privilege on its tables.
            return Ok(None);
        }
        let rows = self.run_own(&text, &[], &[], deadline).await?;
        let ty = near.table.columns[column].ty.id;
        Ok(if rows.len() > VALUES_MAX { None } else { distinct(rows.iter().flatten(), ty)? })
    }
}

/// Returns the columns to fetch from a table, with the hidden row id last.
fn columns_there(table: &Table, read: &BTreeSet<usize>) -> Vec<usize> {
    let live = table.live_columns().map(|(at, _)| at);
    live.chain([ROW_ID_COLUMN]).filter(|column| read.contains(column)).collect()
}

/// Returns the distinct non-null values, if there are at most [`VALUES_MAX`].
fn distinct<'a>(values: impl Iterator<Item = &'a Datum>, ty: TypeId) -> Result<Option<Vec<Datum>>, SqlError> {
    let mut known: BTreeMap<Vec<u8>, Datum> = BTreeMap::new();
    for value in values.filter(|value| !value.is_null()) {
        let mut key = Vec::new();
        encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
        known.entry(key).or_insert_with(|| value.clone());
        if known.len() > VALUES_MAX {
            return Ok(None);
        }
    }
    Ok(Some(known.into_values().collect()))
}
