//! Splitting of a write to a table with triggers into a query and a write. Triggers run between the two, and may change
//! each row.
//!
//! ```text
//! UPDATE t SET b = u.x FROM u WHERE t.a = u.a RETURNING b        (t has the columns a and b)
//!   rows    SELECT t.a, t.a, u.x, t.a, t.b FROM t, u WHERE t.a = u.a     key, new row, old row
//!   write   UPDATE t SET a = .., b = .. RETURNING b, a, b                RETURNING, then the stored row
//! ```

use std::sync::Arc;

use cairn_sql_catalog::schema::{Column, Distribution, IndexColumn, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::io::send_built_in;
use cairn_sql_types::{Datum, Type};

use crate::bind::equality;
use crate::core_calls::{SplitCalls, needs_core};
use crate::key_query::KeyQuery;
use crate::stages::SYNTHETIC_ID_BASE;
use crate::tree::{
    Body, ConflictAction, Delete, Expr, FromItem, Insert, InsertSource, LockStrength, LockWait, Locking, OnConflict,
    OutputColumn, Query, RelId, Statement, Subquery, Target, Update,
};

/// The relation for an INSERT's source rows.
const SOURCE: RelId = RelId(SYNTHETIC_ID_BASE - 2);

/// A write and the query that computes its rows.
#[derive(Clone, Debug)]
pub struct Triggered {
    /// The trigger event.
    pub event: Event,
    /// Its table.
    pub table: Arc<Table>,
    /// Returns the key, the new row, other columns that RETURNING needs, and the old row.
    pub rows: Query,
    /// The number of key columns.
    pub key: usize,
    /// The columns of the new row, excluding generated ones. Empty for DELETE.
    pub new: Vec<usize>,
    /// The columns of the old row. Empty for INSERT.
    pub old: Vec<usize>,
    /// The columns that the statement assigns.
    pub assigned: Vec<usize>,
    /// Writes rows that have the columns of `rows` without the old row. Returns the RETURNING list followed by the
    /// stored row.
    pub write: Statement,
    /// The number of columns in RETURNING.
    pub returned: usize,
}

/// The rows of a write, in a form that postpones the routine calls of each row until the earlier rows are written.
#[derive(Clone, Debug)]
pub enum RowCalls {
    /// A query that replaces [`Triggered::rows`], and the calls to evaluate over each of its rows.
    Query(Box<SplitCalls>),
    /// One query for each row of VALUES.
    Values(Vec<Query>),
}

impl Triggered {
    /// Separates the calls from the rows of `statement`. Returns `None` if a subquery or a set prevents that.
    pub fn row_calls(&self, statement: &Statement) -> Option<RowCalls> {
        let Statement::Insert(insert) = statement else {
            return Some(RowCalls::Query(Box::new(self.rows.split_select_list()?)));
        };
        let (columns, whole) =
            (&self.rows.columns, |row: &[Expr]| insert.whole_row(&self.new, |at, _| row[at].clone()));
        match &insert.source {
            InsertSource::Query(query) => {
                let split = query.split_select_list().unwrap_or_else(|| SplitCalls::of_columns(query));
                Some(RowCalls::Query(Box::new(split.project(columns.clone(), whole))))
            }
            // A subquery must not see the earlier rows.
            InsertSource::Values(rows) if rows.iter().flatten().any(|value| value.any(Expr::is_subquery)) => None,
            InsertSource::Values(rows) => {
                let query = |row: &Vec<Expr>| Query::of(Body::Values(vec![whole(row)]), columns.clone());
                Some(RowCalls::Values(rows.iter().map(query).collect()))
            }
        }
    }

    /// Builds the query for the current version of one of the rows of an UPDATE or DELETE: its key, then the old row.
    pub fn current_row(&self, key: &[Datum]) -> Option<Query> {
        let (rel, alias) = match &self.write {
            Statement::Update(update) => (update.rel, update.alias.clone()),
            Statement::Delete(delete) => (delete.rel, delete.alias.clone()),
            _ => return None,
        };
        let (table, (with, using, filter, returning, returning_columns)) = (self.table.clone(), Default::default());
        let mut query =
            Delete { table, rel, alias, with, using, filter, returning, returning_columns }.triggered().rows;
        let Body::Select(select) = &mut query.body else { return None };
        let is_equal = |(target, value): (&Target, &Datum)| {
            equality(target.expr.clone(), Expr::Const(value.clone(), target.expr.ty())).ok()
        };
        let mut all = select.targets.iter().zip(key).map(is_equal).collect::<Option<Vec<_>>>()?;
        select.filter = if all.len() == 1 { all.pop() } else { Some(Expr::And(all)) };
        query.locking.clear();
        Some(query)
    }

    /// Returns [`Self::write`] without the distribution columns that are unchanged in all rows, and removes those from
    /// `given`. The update is then not treated as one that may move rows to another replica set.
    pub fn write_of_changes(&self, given: &mut [Vec<Datum>], old: &[Vec<Datum>]) -> Statement {
        self.write_without(&self.remove_unchanged_keys(given, old))
    }

    /// Returns [`Self::write`] without the assignments at these positions, which must descend.
    #[doc(hidden)]
    pub fn write_without(&self, removed: &[usize]) -> Statement {
        let mut write = self.write.clone();
        if let Statement::Update(update) = &mut write {
            removed.iter().for_each(|at| drop(update.assignments.remove(*at)));
        }
        write
    }

    /// Removes the distribution columns that are unchanged in all rows, and returns the positions of their assignments.
    #[doc(hidden)]
    pub fn remove_unchanged_keys(&self, given: &mut [Vec<Datum>], old: &[Vec<Datum>]) -> Vec<usize> {
        let mut removed = Vec::new();
        let (Event::Update, Distribution::By(by)) = (self.event, &self.table.distribution) else { return removed };
        let may_stay =
            |column: &usize| self.table.spread.is_some() && by.contains(column) && !self.assigned.contains(column);
        for (at, column) in self.new.iter().enumerate().rev().filter(|(_, column)| may_stay(column)) {
            let Some(was) = self.old.iter().position(|old| old == column) else { continue };
            // Compare bytes, because equal values may have different representations.
            let bytes = |value: &Datum| {
                let mut bytes = Vec::new();
                send_built_in(self.table.columns[*column].ty.id, value, &mut bytes);
                (value.is_null(), bytes)
            };
            if given.iter().zip(old).all(|(new, old)| bytes(&new[self.key + at]) == bytes(&old[was])) {
                removed.push(at);
                given.iter_mut().for_each(|row| drop(row.remove(self.key + at)));
            }
        }
        removed
    }
}

impl Statement {
    /// Splits an INSERT, UPDATE or DELETE. Returns `None` for other statements.
    pub fn triggered(&self) -> Option<Triggered> {
        match self {
            Statement::Insert(insert) => Some(insert.triggered()),
            Statement::Update(update) => Some(update.triggered()),
            Statement::Delete(delete) => Some(delete.triggered()),
            _ => None,
        }
    }

    /// Returns the target table and trigger event of an INSERT, UPDATE or DELETE.
    pub fn writes(&self) -> Option<(&Arc<Table>, Event)> {
        match self {
            Statement::Insert(insert) => Some((&insert.table, Event::Insert)),
            Statement::Update(update) => Some((&update.table, Event::Update)),
            Statement::Delete(delete) => Some((&delete.table, Event::Delete)),
            _ => None,
        }
    }
}

impl Insert {
    /// Returns a value for each of `columns`: `given(position in the source, column type)`, or else the column's
    /// default.
    fn whole_row(&self, columns: &[usize], given: impl Fn(usize, Type) -> Expr) -> Vec<Expr> {
        let value = |column: &usize| {
            let ty = self.table.columns[*column].ty;
            let default = self.defaults.iter().find(|(own, _)| own == column);
            match (self.columns.iter().position(|own| own == column), default) {
                (Some(at), _) => given(at, ty),
                (None, Some((_, default))) => default.clone(),
                (None, None) => Expr::Const(Datum::Null, ty),
            }
        };
        columns.iter().map(value).collect()
    }

    fn triggered(&self) -> Triggered {
        let new = writable(&self.table);
        let source = match &self.source {
            InsertSource::Values(rows) => Query::of_values(rows.clone()),
            InsertSource::Query(query) => (**query).clone(),
        };
        let values =
            self.whole_row(&new, |at, ty| Expr::Column(SOURCE, at, source.columns.get(at).map_or(ty, |own| own.ty)));
        let columns = outputs(&values);
        let rows = match &self.source {
            // VALUES in a subquery would go to the analytics executor, which cannot call `nextval`.
            InsertSource::Values(rows) if uses_sequences_directly(rows) => {
                let whole = rows.iter().map(|row| self.whole_row(&new, |at, _| row[at].clone()));
                Query::of(Body::Values(whole.collect()), columns.clone())
            }
            _ => Query::around(Subquery { query: source, outer: Vec::new() }, SOURCE, targets(values), columns.clone()),
        };
        let mut write = self.clone();
        let returned = with_row(&self.table, self.rel, &mut write.returning, &mut write.returning_columns);
        write.source = InsertSource::Query(Box::new(Query::without_rows(columns)));
        write.columns.clone_from(&new);
        write.defaults.clear();
        let write = Statement::Insert(Box::new(write));
        let (event, table) = (Event::Insert, self.table.clone());
        Triggered { event, table, rows, key: 0, new, old: Vec::new(), assigned: Vec::new(), write, returned }
    }
}

/// Returns whether the VALUES call sequence functions, as DEFAULT does for a serial or identity column, and contain no
/// query.
fn uses_sequences_directly(rows: &[Vec<Expr>]) -> bool {
    let any = |test: fn(&Expr) -> bool| rows.iter().flatten().any(|value| value.any(test));
    any(needs_core) && !any(Expr::needs_query)
}

impl Update {
    fn triggered(&self) -> Triggered {
        let new = writable(&self.table);
        let mut write = self.clone();
        let value = |column: &usize| {
            let assigned = self.assignments.iter().find(|(own, _)| own == column);
            let same = || Expr::Column(self.rel, *column, self.table.columns[*column].ty);
            (*column, assigned.map_or_else(same, |(_, value)| value.clone()))
        };
        write.assignments = new.iter().map(value).collect();
        let returned = with_row(&self.table, self.rel, &mut write.returning, &mut write.returning_columns);
        let KeyQuery { query, key_columns, .. } = write.key_query();
        let (rows, old) = with_old(query, &self.table, self.rel);
        let (event, table) = (Event::Update, self.table.clone());
        let assigned = self.assignments.iter().map(|(column, _)| *column).collect();
        let write = Statement::Update(Box::new(write));
        Triggered { event, table, rows, key: key_columns, new, old, assigned, write, returned }
    }
}

impl Delete {
    fn triggered(&self) -> Triggered {
        let mut write = self.clone();
        let returned = with_row(&self.table, self.rel, &mut write.returning, &mut write.returning_columns);
        let KeyQuery { query, key_columns, .. } = write.key_query();
        let (rows, old) = with_old(query, &self.table, self.rel);
        let (event, table) = (Event::Delete, self.table.clone());
        let write = Statement::Delete(Box::new(write));
        let (new, assigned) = (Vec::new(), Vec::new());
        Triggered { event, table, rows, key: key_columns, new, old, assigned, write, returned }
    }
}

/// ON CONFLICT DO UPDATE for one row at a time: an INSERT, followed by an UPDATE if the row conflicts.
#[derive(Clone, Debug)]
pub struct Upsert {
    /// The INSERT, with ON CONFLICT DO NOTHING.
    pub insert: Insert,
    excluded: RelId,
    update: Update,
    arbiter_columns: Vec<usize>,
    may_keep: bool,
}

impl Insert {
    /// Splits ON CONFLICT DO UPDATE. Returns `None` for any other conflict action, or if the arbiter is a partial or
    /// expression index.
    pub fn upsert(&self) -> Option<Upsert> {
        let on_conflict = self.on_conflict.as_ref()?;
        let ConflictAction::Update { excluded, assignments, filter } = &on_conflict.action else { return None };
        let arbiter = on_conflict.arbiter?;
        let columns = match self.table.index(arbiter) {
            None => self.table.primary_key().to_vec(),
            Some(index) if index.predicate.is_some() => return None,
            Some(index) => index.columns.iter().map(IndexColumn::column).collect::<Option<_>>()?,
        };
        let same = |column: usize| {
            let ty = self.table.columns[column].ty;
            equality(Expr::Column(self.rel, column, ty), Expr::Column(*excluded, column, ty)).ok()
        };
        let may_keep = filter.is_some();
        let mut all = columns.iter().copied().map(same).collect::<Option<Vec<_>>>()?;
        all.extend(filter.clone());
        let filter = if all.len() == 1 { all.pop() } else { Some(Expr::And(all)) };
        let mut insert = self.clone();
        insert.on_conflict = Some(OnConflict { action: ConflictAction::Nothing, ..on_conflict.clone() });
        let returned = |excluded_as: fn(Type) -> Expr| {
            let target = |target: &Target| {
                let expr = with_xmax(target.expr.clone(), *excluded, excluded_as);
                Target { expr, hidden: target.hidden }
            };
            self.returning.iter().map(target).collect::<Vec<_>>()
        };
        insert.returning = returned(|ty| Expr::Const(Datum::Oid(0), ty));
        let update = Update {
            table: self.table.clone(),
            rel: self.rel,
            alias: self.table.name.clone(),
            with: Vec::new(),
            from: Vec::new(),
            filter,
            assignments: assignments.clone(),
            checks: self.checks.clone(),
            returning: returned(|ty| Expr::Const(Datum::Oid(1), ty)),
            returning_columns: self.returning_columns.clone(),
        };
        Some(Upsert { insert, excluded: *excluded, update, arbiter_columns: columns, may_keep })
    }
}

impl Upsert {
    /// Returns the columns on which rows conflict.
    pub fn arbiter_columns(&self) -> &[usize] {
        &self.arbiter_columns
    }

    /// Returns whether DO UPDATE has a WHERE clause, and so may leave the conflicting row unchanged.
    pub fn may_keep(&self) -> bool {
        self.may_keep
    }

    /// Builds the UPDATE for a proposed row that conflicted. `row` has a value for each column of the table.
    pub fn update(&self, row: Vec<Datum>) -> Update {
        let column = |column: &Column| OutputColumn { name: column.name.clone(), ty: column.ty, source: None };
        let query = Query::of_rows(self.update.table.columns.iter().map(column).collect(), vec![row]);
        let subquery = Box::new(Subquery { query, outer: Vec::new() });
        let from = FromItem::Subquery { rel: self.excluded, subquery, lateral: false, alias: "excluded".into() };
        Update { from: vec![from], ..self.update.clone() }
    }
}

/// Replaces `xmax` in a RETURNING expression with `value`. It is the only column of `excluded` that RETURNING can
/// reference.
fn with_xmax(expr: Expr, excluded: RelId, value: fn(Type) -> Expr) -> Expr {
    match expr {
        Expr::Column(rel, _, ty) if rel == excluded => value(ty),
        other => other.clone().map_children(&mut |child| Ok(with_xmax(child, excluded, value))).unwrap_or(other),
    }
}

/// Returns the columns that are neither dropped nor generated.
fn writable(table: &Table) -> Vec<usize> {
    table.live_columns().filter(|(_, column)| !column.generated).map(|(at, _)| at).collect()
}

/// Appends the table's columns to RETURNING, and returns the previous number of columns.
fn with_row(table: &Table, rel: RelId, returning: &mut Vec<Target>, columns: &mut Vec<OutputColumn>) -> usize {
    let returned = columns.len();
    let output = |column: &Column| OutputColumn { name: column.name.clone(), ty: column.ty, source: None };
    columns.extend(table.live_columns().map(|(_, column)| output(column)));
    returning.extend(targets(table.live_columns().map(|(at, column)| Expr::Column(rel, at, column.ty)).collect()));
    returned
}

/// Appends the old row to the query and locks it, so that no other transaction changes it while triggers run.
fn with_old(mut query: Query, table: &Table, rel: RelId) -> (Query, Vec<usize>) {
    let old: Vec<(usize, Type)> = table.live_columns().map(|(at, column)| (at, column.ty)).collect();
    let values: Vec<Expr> = old.iter().map(|(at, ty)| Expr::Column(rel, *at, *ty)).collect();
    query.columns.extend(outputs(&values));
    if let Body::Select(select) = &mut query.body {
        select.targets.extend(targets(values));
    }
    query.locking = vec![Locking { strength: LockStrength::Update, relations: vec![rel], wait: LockWait::Wait }];
    (query, old.into_iter().map(|(at, _)| at).collect())
}

fn targets(values: Vec<Expr>) -> Vec<Target> {
    values.into_iter().map(|expr| Target { expr, hidden: false }).collect()
}

fn outputs(values: &[Expr]) -> Vec<OutputColumn> {
    let output = |(at, value): (usize, &Expr)| OutputColumn {
        name: format!("column{}", at + 1).into(),
        ty: value.ty(),
        source: None,
    };
    values.iter().enumerate().map(output).collect()
}
