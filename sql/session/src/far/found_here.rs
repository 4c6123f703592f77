//! Coordinator-driven writes, for statements that cannot be pushed down. The coordinator finds the target rows with a
//! query, and then changes them by key on their replica sets.
//!
//! ```text
//!   UPDATE remote SET v = local.v FROM local WHERE local.id = remote.id RETURNING remote.v + local.w
//!     coordinator:  queries remote.id, local.v, local.w
//!     replica sets: update the rows by key, and return their new versions
//!     coordinator:  evaluates RETURNING
//! ```
//!
//! Under READ COMMITTED, other transactions can change the rows between these steps. The coordinator therefore locks
//! the rows and repeats the query before it writes.

use std::collections::BTreeSet;
use std::time::Instant;

use cairn_sql_binder::KeyQuery;
use cairn_sql_binder::tree::{BoundCheck, Expr, LockStrength, LockWait, Query, RelId, Statement, Target};
use cairn_sql_catalog::schema::Table;
use cairn_sql_short::{apart, eval_constant};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use super::keyed::{Change, Key};
use super::locking::{TRIES, changed_each_time};
use super::relocate::check_free;
use super::row_by_row::changes_referenced_key;
use super::spread::columns;
use super::{moves_rows, refused};
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::session::Session;

/// The result of a write.
#[derive(Default)]
pub(crate) struct Written {
    /// Number of affected rows.
    pub(crate) count: u64,
    /// The rows of RETURNING.
    pub(crate) rows: Vec<Vec<Datum>>,
}

/// The RETURNING list and the checks that the coordinator evaluates on written rows.
pub(super) struct Returning<'s> {
    pub(super) table: &'s Table,
    pub(super) rel: RelId,
    pub(super) targets: &'s [Target],
    /// Replica sets enforce table constraints, but only the coordinator knows the check options of views.
    pub(super) checks: &'s [BoundCheck],
}

/// Column values of the relations that a written row was joined with.
pub(super) type Others<'a> = Vec<((RelId, usize), &'a Datum)>;

impl Returning<'_> {
    /// Returns whether the coordinator needs the written rows.
    pub(super) fn is_wanted(&self) -> bool {
        !self.targets.is_empty() || self.checks.iter().any(|check| check.view)
    }
}

/// Evaluates an expression, taking its column values from `column`.
pub(super) fn value_of(
    expr: &Expr,
    column: &dyn Fn(RelId, usize) -> Option<Datum>,
    params: &[Datum],
    context: &EvalContext<'_>,
) -> Result<Datum, SqlError> {
    fn with_values(expr: Expr, column: &dyn Fn(RelId, usize) -> Option<Datum>) -> Result<Expr, SqlError> {
        match expr {
            Expr::Column(rel, at, ty) if let Some(value) = column(rel, at) => Ok(Expr::Const(value, ty)),
            _ if expr.needs_query() || matches!(expr, Expr::Column(..)) => {
                Err(refused("evaluating this expression for each changed row of a remote table"))
            }
            other => other.map_children(&mut |child| with_values(child, column)),
        }
    }
    eval_constant(&with_values(expr.clone(), column)?, expr.ty(), params, context)
}

impl Session {
    /// Runs a write on a remote table. Its data-modifying CTEs must already have run.
    pub(crate) async fn write_far(
        &mut self,
        write: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Written, Failure> {
        let (table, found) = match write.statement() {
            Some(Statement::Update(update)) => (&update.table, update.key_query()),
            Some(Statement::Delete(delete)) => (&delete.table, delete.key_query()),
            Some(Statement::Merge(merge)) => return self.merge_far(merge, write, params, deadline).await,
            Some(Statement::Insert(insert)) => return self.insert_computed(insert, write, params, deadline).await,
            _ => return Err(SqlError::internal("statement is not a write").into()),
        };
        let mut rows = self.rows_to_change(table, &found.query, write, params, deadline, |_| true).await?;
        // If a target row has several join matches, the first one is used.
        let keys = rows.iter().map(|row| Key(table).bytes(row)).collect::<Result<Vec<_>, _>>()?;
        let (mut keys, mut seen) = (keys.into_iter(), BTreeSet::new());
        rows.retain(|_| keys.next().is_some_and(|key| seen.insert(key)));
        self.write_found(write, rows, params, deadline).await
    }

    /// Runs a write whose input rows are already known, in the form that its key query returns.
    pub(crate) async fn write_found(
        &mut self,
        write: &Prepared,
        rows: Vec<Vec<Datum>>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Written, Failure> {
        let (returning, found) = match write.statement() {
            Some(Statement::Update(it)) => (
                Returning { table: &it.table, rel: it.rel, targets: &it.returning, checks: &it.checks },
                it.key_query(),
            ),
            Some(Statement::Delete(it)) => {
                (Returning { table: &it.table, rel: it.rel, targets: &it.returning, checks: &[] }, it.key_query())
            }
            Some(Statement::Insert(insert)) => return self.insert_found(insert, write, rows, params, deadline).await,
            _ => return Err(SqlError::internal("statement is not an INSERT, UPDATE or DELETE").into()),
        };
        let KeyQuery { key_columns, assigned, others, .. } = &found;
        let change = if assigned.is_empty() { Change::Delete } else { Change::Update(assigned) };
        self.expect_moves(write.statement())?;
        let changed = self.change_rows_far(returning.table, change, &rows, returning.is_wanted(), deadline).await?;
        let others = |number: usize| {
            others
                .iter()
                .map(|(rel, column, _)| (*rel, *column))
                .zip(&rows[number][key_columns + assigned.len()..])
                .collect()
        };
        let changed: Vec<_> = changed.iter().map(|(number, row)| (&row[..], others(*number))).collect();
        self.written(&returning, &changed, params, deadline).await
    }

    /// Changes rows by key. Rejects distribution key changes that would break shard-local foreign keys, and updates
    /// referenced primary keys one at a time.
    pub(super) async fn change_rows_far(
        &mut self,
        table: &Table,
        change: Change<'_>,
        rows: &[Vec<Datum>],
        returns: bool,
        deadline: Option<Instant>,
    ) -> Result<Vec<(usize, Vec<Datum>)>, Failure> {
        if let Change::Update(assigned) = change
            && table.clusters.len() > 1
            && assigned.iter().any(|column| columns(table).contains(column))
        {
            check_free(table, self)?;
        }
        if let Change::Update(assigned) = change
            && (rows.len() > 1 || table.clusters.is_empty())
            && changes_referenced_key(table, assigned.iter().copied(), &self.catalog())
        {
            return Box::pin(self.update_keys_in_order(table, assigned, rows, returns, deadline)).await;
        }
        self.change_by_key(table, change, rows, returns, deadline).await
    }

    /// Enables row-change capture for a write that may change distribution keys. Only one table per statement may do
    /// so.
    pub(super) fn expect_moves(&mut self, write: Option<&Statement>) -> Result<(), SqlError> {
        match (self.far.relocates, write.and_then(moves_rows)) {
            (Some(one), Some(other)) if one != other => {
                return Err(refused("changing the DISTRIBUTED BY columns of several tables in one statement"));
            }
            (known, new) => self.far.relocates = known.or(new),
        }
        Ok(())
    }

    /// Evaluates RETURNING and view check options (44000) for written rows. Each row has all table columns, and the
    /// values that it was joined with.
    pub(super) async fn written(
        &mut self,
        returning: &Returning<'_>,
        changed: &[(&[Datum], Others<'_>)],
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Written, Failure> {
        let (catalog, mut rows) = (self.catalog(), Vec::new());
        for (row, others) in changed.iter().filter(|_| returning.is_wanted()) {
            let column = |rel: RelId, at: usize| match rel == returning.rel {
                true => row.get(at).cloned(),
                false => others.iter().find(|(place, _)| *place == (rel, at)).map(|(_, value)| (*value).clone()),
            };
            let returned = |context: &EvalContext<'_>| {
                for check in returning.checks.iter().filter(|check| check.view) {
                    if !matches!(value_of(&check.expr, &column, params, context)?, Datum::Bool(true)) {
                        return Err(apart::outside_view(returning.table, &check.name, row, &catalog, context));
                    }
                }
                returning.targets.iter().map(|target| value_of(&target.expr, &column, params, context)).collect()
            };
            let values: Vec<Datum> = self.evaluate_row(params, deadline, returned).await?;
            if !values.is_empty() {
                rows.push(values);
            }
        }
        Ok(Written { count: changed.len() as u64, rows })
    }

    /// Runs a query whose rows begin with keys of `table`. Under READ COMMITTED it locks the rows that satisfy
    /// `changes`, and repeats the query until all of them were locked beforehand.
    pub(super) async fn rows_to_change(
        &mut self,
        table: &Table,
        query: &Query,
        write: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
        changes: impl Fn(&[Datum]) -> bool,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let mut locked = BTreeSet::new();
        for _ in 0..TRIES {
            let rows = self.rows_wherever(query.clone(), write, params, deadline).await?;
            let mut new: Vec<&[Datum]> = Vec::new();
            for row in rows.iter().filter(|row| self.sees_each_commit() && changes(row)) {
                if locked.insert(Key(table).bytes(row)?) {
                    new.push(row);
                }
            }
            if new.is_empty() {
                return Ok(rows);
            }
            self.lock_by_key(table, &new, (LockStrength::NoKeyUpdate, LockWait::Wait), deadline).await?;
        }
        Err(changed_each_time().into())
    }
}
