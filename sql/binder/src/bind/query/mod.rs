//! Queries: WITH, the body (SELECT, VALUES or a set operation), ORDER BY, LIMIT and locking.
//!
//! Each query is bound in its own level of the scope. A bound [`Subquery`] lists the columns of enclosing queries that
//! it uses.

mod collated_groups;
pub(crate) mod collated_order;
pub(super) mod cte;
pub(super) mod direct_args;
pub(super) mod group;
mod locking;
pub(super) mod order;
mod search_cycle;
pub(super) mod select;
pub(super) mod setop;
pub(super) mod target;
mod values;

use cairn_sql_types::{SqlError, SqlState};

use self::cte::{bind_with, count_references};
use self::select::bind_select;
use self::setop::bind_set_operation;
use self::values::bind_values;
use super::expr::bind_expr;
use super::expr::coerce::coerce_to_bigint;
use super::{Binder, Clause, error_at};
use crate::tree::{Body, Expr, FromItem, OutputColumn, Query, RelId, Subquery, Target};
use cairn_sql_parser::ast::{self, ExprKind, LockWait};

/// Options for binding a query.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueryMode {
    /// Untyped literals in the select list stay `unknown`, because an INSERT or a set operation determines their type.
    pub(crate) keep_unknown: bool,
}

/// Binds a query that has no enclosing query.
pub(super) fn bind_query(binder: &mut Binder<'_>, syntax: &ast::Query) -> Result<Query, SqlError> {
    Ok(bind_subquery(binder, syntax, QueryMode::default())?.query)
}

/// Binds a query in a new level. The result includes its outer references.
pub(super) fn bind_subquery(
    binder: &mut Binder<'_>,
    syntax: &ast::Query,
    mode: QueryMode,
) -> Result<Subquery, SqlError> {
    if binder.clause == Clause::Default {
        // Point at the opening parenthesis.
        let pos = syntax.pos.saturating_sub(1);
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in DEFAULT expression", pos));
    }
    if let ast::Body::Select(select) = &syntax.body
        && let Some(as_of) = &select.as_of
    {
        return super::time_travel::bind_past_query(binder, syntax, as_of);
    }
    let clause = std::mem::replace(&mut binder.clause, Clause::Targets);
    if let Some(level) = binder.levels.last_mut() {
        level.clause = Some(clause);
    }
    let bound = binder.in_new_level(|binder| bind_query_in_level(binder, syntax, mode));
    binder.clause = clause;
    let (query, outer) = bound?;
    Ok(Subquery { query, outer })
}

fn bind_query_in_level(binder: &mut Binder<'_>, syntax: &ast::Query, mode: QueryMode) -> Result<Query, SqlError> {
    let mut with = bind_with(binder, syntax.with.as_ref())?;
    let mut query = match &syntax.body {
        ast::Body::Select(select) => bind_select(binder, syntax, select, mode)?,
        ast::Body::Values(rows) => bind_values(binder, syntax, rows, mode)?,
        ast::Body::SetOperation { kind, all, left, right } => {
            bind_set_operation(binder, syntax, *kind, *all, left, right, mode)?
        }
    };
    if !matches!(query.body, Body::Select(_)) && !query.order_by.is_empty() {
        query = collated_order::sort_in_outer_query(binder, query)?;
    }
    count_references(binder, &mut with);
    query.with = with;
    if !syntax.locking.is_empty() {
        binder.flags.locking = true;
        binder.flags.read_only = false;
    }
    Ok(query)
}

/// Binds LIMIT, OFFSET and WITH TIES.
fn bind_limit(binder: &mut Binder<'_>, syntax: &ast::Query, query: &mut Query) -> Result<(), SqlError> {
    if let Some(offset) = &syntax.offset {
        query.offset = Some(binder.in_clause(Clause::Offset, |binder| bind_limit_value(binder, offset, "OFFSET"))?);
    }
    if let Some(limit) = &syntax.limit {
        query.limit = Some(binder.in_clause(Clause::Limit, |binder| bind_limit_value(binder, limit, "LIMIT"))?);
    }
    query.with_ties = syntax.with_ties;
    if syntax.with_ties && syntax.order_by.is_empty() {
        let message = "WITH TIES cannot be specified without ORDER BY clause";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    if syntax.with_ties && syntax.locking.iter().any(|locking| locking.wait == LockWait::SkipLocked) {
        let message = "SKIP LOCKED and WITH TIES options cannot be used together";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    if syntax.with_ties && syntax.limit.as_ref().is_some_and(|limit| matches!(limit.kind, ExprKind::Null)) {
        let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
        return Err(SqlError::new(SqlState::of(b"2201W"), message));
    }
    Ok(())
}

fn bind_limit_value(binder: &mut Binder<'_>, syntax: &ast::Expr, what: &str) -> Result<Expr, SqlError> {
    let before = binder.level().uses.len();
    let placed = bind_expr(binder, syntax)?;
    let value = coerce_to_bigint(binder, placed, what)?;
    if binder.level().uses.len() > before {
        let message = format!("argument of {what} must not contain variables");
        return Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, syntax.pos));
    }
    Ok(value)
}

impl Query {
    /// Builds a query from a body, without other clauses.
    pub fn of(body: Body, columns: Vec<OutputColumn>) -> Self {
        Query {
            with: Vec::new(),
            body,
            order_by: Vec::new(),
            limit: None,
            with_ties: false,
            offset: None,
            locking: Vec::new(),
            columns,
        }
    }
}

impl Query {
    /// Builds `SELECT column FROM (subquery) rel`.
    pub(crate) fn project(subquery: Subquery, rel: RelId, position: usize, column: OutputColumn) -> Self {
        let expr = Expr::Column(rel, position, column.ty);
        let mut query = Self::computed(subquery, rel, expr, column.name.clone());
        query.columns = vec![column];
        query
    }

    /// Builds `SELECT expr FROM (subquery) rel`.
    pub(crate) fn computed(subquery: Subquery, rel: RelId, expr: Expr, name: std::sync::Arc<str>) -> Self {
        let column = OutputColumn { name, ty: expr.ty(), source: None };
        Self::around(subquery, rel, vec![Target { expr, hidden: false }], vec![column])
    }

    /// Builds `SELECT targets FROM from WHERE filter`.
    pub(crate) fn select(
        from: Vec<FromItem>,
        filter: Option<Expr>,
        targets: Vec<Target>,
        columns: Vec<OutputColumn>,
    ) -> Self {
        let select = crate::tree::Select {
            from,
            filter,
            grouping: None,
            having: None,
            windows: Vec::new(),
            targets,
            distinct: crate::tree::Distinct::No,
        };
        Self::of(Body::Select(Box::new(select)), columns)
    }

    /// Builds `SELECT targets FROM (subquery) rel`.
    pub(crate) fn around(subquery: Subquery, rel: RelId, targets: Vec<Target>, columns: Vec<OutputColumn>) -> Self {
        let lateral = !subquery.outer.is_empty();
        let from = vec![FromItem::Subquery { rel, subquery: Box::new(subquery), lateral, alias: "*SELECT*".into() }];
        Self::select(from, None, targets, columns)
    }
}
