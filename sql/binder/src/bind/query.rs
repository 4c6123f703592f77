//! Queries: WITH, the body (SELECT, VALUES or a set operation), ORDER BY, LIMIT and locking.
//!
//! Each query is bound in its own level of the scope. A bound [`Subquery`] lists the columns of enclosing queries that
//! it uses.

use cairn_sql_types::{SqlError, SqlState};

use super::{Binder, Place, at};
use crate::syntax::ast::{Body as SyntaxBody, ExprKind, LockWait, Query as Syntax};
use crate::tree::{Body, Expr, Query, Subquery};

/// Options for binding a query.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueryMode {
    /// Untyped literals in the select list stay `unknown`, because an INSERT or a set operation determines their type.
    pub(crate) keep_unknown: bool,
}

impl Binder<'_> {
    /// Binds a query that has no enclosing query.
    pub(crate) fn query(&mut self, syntax: &Syntax) -> Result<Query, SqlError> {
        Ok(self.subquery(syntax, QueryMode::default())?.query)
    }

    /// Binds a query in a new level. The result includes its outer references.
    pub(crate) fn subquery(&mut self, syntax: &Syntax, mode: QueryMode) -> Result<Subquery, SqlError> {
        if self.place == Place::Default {
            // Point at the opening parenthesis.
            let pos = syntax.pos.saturating_sub(1);
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, "cannot use subquery in DEFAULT expression", pos));
        }
        let place = std::mem::replace(&mut self.place, Place::Targets);
        if let Some(level) = self.levels.last_mut() {
            level.place = Some(place);
        }
        let bound = self.in_new_level(|this| this.query_here(syntax, mode));
        self.place = place;
        let (query, outer) = bound?;
        // Calls are not postponed in a correlated subquery.
        let query = if outer.is_empty() { self.with_late_calls(query)? } else { query };
        Ok(Subquery { query, outer })
    }

    fn query_here(&mut self, syntax: &Syntax, mode: QueryMode) -> Result<Query, SqlError> {
        let mut with = self.with(syntax.with.as_ref())?;
        let mut query = match &syntax.body {
            SyntaxBody::Select(select) => self.select(syntax, select, mode)?,
            SyntaxBody::Values(rows) => self.values_query(syntax, rows, mode)?,
            SyntaxBody::SetOperation { kind, all, left, right } => {
                self.set_operation(syntax, *kind, *all, left, right, mode)?
            }
        };
        self.count_references(&mut with);
        query.with = with;
        if !syntax.locking.is_empty() {
            self.flags.locking = true;
            self.flags.read_only = false;
        }
        Ok(query)
    }

    /// Binds LIMIT, OFFSET and WITH TIES.
    pub(crate) fn limits(&mut self, syntax: &Syntax, query: &mut Query) -> Result<(), SqlError> {
        if let Some(offset) = &syntax.offset {
            query.offset = Some(self.in_place(Place::Offset, |this| this.limit_value(offset, "OFFSET"))?);
        }
        if let Some(limit) = &syntax.limit {
            query.limit = Some(self.in_place(Place::Limit, |this| this.limit_value(limit, "LIMIT"))?);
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

    fn limit_value(&mut self, syntax: &crate::syntax::ast::Expr, what: &str) -> Result<Expr, SqlError> {
        let before = self.level().uses.len();
        let placed = self.expr(syntax)?;
        let value = self.bigint(placed, what)?;
        if self.level().uses.len() > before {
            let message = format!("argument of {what} must not contain variables");
            return Err(at(SqlState::INVALID_COLUMN_REFERENCE, message, syntax.pos));
        }
        Ok(value)
    }
}

impl Query {
    /// Builds a query from a body, without other clauses.
    pub fn of(body: Body, columns: Vec<crate::tree::OutputColumn>) -> Self {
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
    pub(crate) fn project(
        subquery: Subquery,
        rel: crate::tree::RelId,
        position: usize,
        column: crate::tree::OutputColumn,
    ) -> Self {
        let expr = Expr::Column(rel, position, column.ty);
        let mut query = Self::computed(subquery, rel, expr, column.name.clone());
        query.columns = vec![column];
        query
    }

    /// Builds `SELECT expr FROM (subquery) rel`.
    pub(crate) fn computed(subquery: Subquery, rel: crate::tree::RelId, expr: Expr, name: std::sync::Arc<str>) -> Self {
        let column = crate::tree::OutputColumn { name, ty: expr.ty(), source: None };
        Self::around(subquery, rel, vec![crate::tree::Target { expr, hidden: false }], vec![column])
    }

    /// Builds `SELECT targets FROM from WHERE filter`.
    pub(crate) fn select(
        from: Vec<crate::tree::FromItem>,
        filter: Option<Expr>,
        targets: Vec<crate::tree::Target>,
        columns: Vec<crate::tree::OutputColumn>,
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
    pub(crate) fn around(
        subquery: Subquery,
        rel: crate::tree::RelId,
        targets: Vec<crate::tree::Target>,
        columns: Vec<crate::tree::OutputColumn>,
    ) -> Self {
        let lateral = !subquery.outer.is_empty();
        let from = vec![crate::tree::FromItem::Subquery {
            rel,
            subquery: Box::new(subquery),
            lateral,
            alias: "*SELECT*".into(),
        }];
        Self::select(from, None, targets, columns)
    }
}
