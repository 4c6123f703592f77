//! Binding of [past queries](crate::time_travel) and of their points in time.

use std::sync::Arc;

use cairn_sql_parser::{ParsedStatement, ast};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::expr::bind_expr;
use super::expr::coerce::{coerce_implicit, coerce_to_bigint};
use super::params::Params;
use super::query::{QueryMode, bind_subquery};
use super::{Binder, Clause, error_at, type_name};
use crate::settings::{Bound, Flags};
use crate::time_travel::{History, PointInTime, TimeTravel};
use crate::tree::{CteId, Expr, FromItem, Query, Statement, Subquery, Target, Utility};

/// The binder's state for past queries.
#[derive(Default)]
pub(super) struct PastQueries<'a> {
    history: Option<&'a dyn History>,
    /// The text of the top-level statement, and the statement's offset in it.
    statement: Option<(Arc<str>, u32)>,
    /// Whether a past query has no rows yet.
    is_pending: bool,
}

impl<'a> Binder<'a> {
    /// Allows AS OF SYSTEM TIME and BEFORE in `statement`.
    #[must_use]
    pub fn with_history(mut self, history: &'a dyn History, statement: &ParsedStatement) -> Self {
        self.past.history = Some(history);
        self.past.statement = Some((statement.source.clone(), statement.range.start as u32));
        self
    }
}

/// Replaces a bound statement whose past queries have not run, because it would treat them as empty.
pub(super) fn defer_if_pending(binder: &mut Binder<'_>, statement: &ParsedStatement, bound: Bound) -> Bound {
    if !std::mem::take(&mut binder.past.is_pending) {
        return bound;
    }
    Bound {
        statement: Statement::Utility(Box::new(Utility::TimeTravel(TimeTravel::Statement(statement.clone())))),
        tables: Vec::new(),
        flags: Flags { volatile: true, session: true, ..Flags::default() },
        notices: Vec::new(),
        ..bound
    }
}

fn unsupported(what: &str, clause: &ast::AsOf) -> SqlError {
    let name = if clause.is_transaction { "BEFORE" } else { "AS OF SYSTEM TIME" };
    SqlError::unsupported(format!("{name} {what}")).at(clause.pos + 1)
}

/// Binds the value of a clause. It cannot refer to columns.
pub(super) fn bind_time(binder: &mut Binder<'_>, clause: &ast::AsOf) -> Result<PointInTime, SqlError> {
    let outer = std::mem::take(&mut binder.flags);
    let value = binder.isolated(|binder| binder.in_clause(Clause::AsOf, |binder| bind_expr(binder, &clause.value)))?;
    let flags = std::mem::replace(&mut binder.flags, outer);
    binder.flags.session = true;
    if flags.acts || flags.procedures || flags.large_objects {
        return Err(unsupported("with a function that has side effects or runs statements", clause));
    }
    if clause.is_transaction {
        return coerce_to_bigint(binder, value, "BEFORE").map(PointInTime::Before);
    }
    let wanted = match value.ty() {
        TypeId::UNKNOWN | TypeId::TEXT | TypeId::VARCHAR => TypeId::TEXT,
        TypeId::TIMESTAMPTZ | TypeId::TIMESTAMP | TypeId::DATE => TypeId::TIMESTAMPTZ,
        TypeId::INTERVAL => TypeId::INTERVAL,
        other => {
            let found = type_name(other);
            let message = format!("argument of AS OF SYSTEM TIME must be a timestamp or an interval, not type {found}");
            let error = error_at(SqlState::DATATYPE_MISMATCH, message, clause.value.pos);
            return Err(error.hint("Use BEFORE with a value of cairn_tx()."));
        }
    };
    coerce_implicit(binder, value, wanted).map(PointInTime::SystemTime)
}

/// Binds a SELECT that has a time travel clause, and returns a query over its rows.
pub(super) fn bind_past_query(
    binder: &mut Binder<'_>,
    syntax: &ast::Query,
    clause: &ast::AsOf,
) -> Result<Subquery, SqlError> {
    let start = binder.past.statement.as_ref().filter(|(text, _)| Arc::ptr_eq(text, &binder.source));
    let is_stored = binder.view_edits.is_some() || !binder.folding;
    let (Some(history), Some(&(_, start)), false) = (binder.past.history, start, is_stored) else {
        return Err(unsupported("in this context", clause).detail(
            "The clause is not allowed in views, routines, other past queries, and statements that are very long or \
             read files.",
        ));
    };
    let (number, time) = (clause.pos - start, bind_time(binder, clause)?);
    let catalog = history.catalog(number, &time)?;
    let mut plain = syntax.clone();
    if let ast::Body::Select(select) = &mut plain.body {
        select.as_of = None;
    }
    // The enclosing queries stay in scope, so that a name of theirs is refused and not mistaken for a table.
    let mut past = Binder::new(&catalog, binder.settings, binder.context, Vec::new());
    past.params = std::mem::replace(&mut binder.params, Params::new(Vec::new()));
    (past.levels, past.source) = (std::mem::take(&mut binder.levels), binder.source.clone());
    (past.next_rel, past.next_cte, past.stack) = (binder.next_rel, binder.next_cte, binder.stack);
    past.routines.reads_past = true;
    let bound = bind_subquery(&mut past, &plain, QueryMode::default());
    (binder.params, binder.levels) = (past.params, past.levels);
    let Subquery { query, outer } = bound?;
    let (columns, mut statement) = (query.columns.clone(), Statement::Query(Box::new(query)));
    if !outer.is_empty() || (0..binder.next_cte).any(|item| statement.reads_of(CteId(item)) > 0) {
        return Err(unsupported("with a reference to a column or WITH item of an enclosing query", clause));
    }
    if past.flags.locking || past.flags.acts {
        return Err(unsupported("with row locks, writes or functions that have side effects", clause));
    }
    if columns.is_empty() {
        return Err(unsupported("with an empty select list", clause));
    }
    if let Some(file) = history.large_result(number) {
        let rel = binder.new_rel();
        let values = columns.iter().enumerate().map(|(at, column)| Expr::Column(rel, at, column.ty));
        let targets = values.map(|expr| Target { expr, hidden: false }).collect();
        let query = Query::select(vec![FromItem::File { rel, file }], None, targets, columns);
        return Ok(Subquery { query, outer: Vec::new() });
    }
    let (tables, flags, notices) = (past.tables, past.flags, Vec::new());
    let bound = Bound { statement, params: Vec::new(), columns: Some(columns.clone()), tables, flags, notices };
    let rows = history.rows(number, bound);
    binder.past.is_pending |= rows.is_none();
    Ok(Subquery { query: Query::of_rows(columns, rows.unwrap_or_default()), outer: Vec::new() })
}
