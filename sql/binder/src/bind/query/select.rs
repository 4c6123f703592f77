//! SELECT. The clauses are bound in the same order as in PostgreSQL, so that the same error is reported first.

use std::sync::Arc;

use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::{SqlError, SqlState};

use super::collated_groups::{group_by_keys, list_distinct_columns};
use super::collated_order::{add_sort_keys, sort_in_outer_query};
use super::group::{bind_group_by, rewrite_grouped_exprs};
use super::locking::bind_locking;
use super::order::{bind_order_by, check_groupable, sort_target};
use super::target::bind_targets;
use super::{QueryMode, bind_limit};
use crate::bind::expr::bind_condition;
use crate::bind::expr::collation::column_type;
use crate::bind::expr::window::check_window_names;
use crate::bind::from::bind_from;
use crate::bind::from::nullable_rows::add_presence_columns;
use crate::bind::{Binder, Clause, error_at};
use crate::tree::{Body, Distinct, Expr, Grouping, OutputColumn, Query, Select, SortKey, Target};
use cairn_sql_parser::ast;
use cairn_sql_parser::lexer::token::Pos;

/// A select-list entry while its SELECT is being bound.
#[derive(Clone, Debug)]
pub(crate) struct TargetEntry {
    pub(crate) expr: Expr,
    pub(crate) name: Arc<str>,
    pub(crate) source: Option<(Oid, i16)>,
    pub(crate) hidden: bool,
    pub(crate) pos: Pos,
}

pub(super) fn bind_select(
    binder: &mut Binder<'_>,
    syntax: &ast::Query,
    select: &ast::Select,
    mode: QueryMode,
) -> Result<Query, SqlError> {
    if let Some((into, _)) = &select.into {
        return Err(error_at(SqlState::SYNTAX_ERROR, "SELECT ... INTO is not allowed here", into.pos()));
    }
    let place = std::mem::take(&mut binder.row_security.next_select);
    binder.level().in_from = true;
    let from = bind_from(binder, &select.from)?;
    binder.level().in_from = false;
    binder.level().window_names = select.windows.clone();
    check_window_names(binder)?;
    binder.level().follows_group_by = !select.group_by.is_empty();
    let mut targets = binder.in_clause(Clause::Targets, |binder| bind_targets(binder, &select.targets, mode))?;
    binder.level().follows_group_by = false;
    let filter = match &select.filter {
        Some(filter) => Some(binder.in_clause(Clause::Where, |binder| bind_condition(binder, filter, "WHERE"))?),
        None => None,
    };
    binder.level().follows_group_by = !select.group_by.is_empty();
    let having = match &select.having {
        Some(having) => Some(binder.in_clause(Clause::Having, |binder| bind_condition(binder, having, "HAVING"))?),
        None => None,
    };
    let mut order_by = bind_order_by(binder, &syntax.order_by, &mut targets)?;
    let (keys, sets) = bind_group_by(binder, &select.group_by, select.group_distinct, &targets)?;
    let (keys, key_targets) = keys.into_parts();
    let has_bytewise_key = syntax.order_by.iter().any(|sort| sort.bytewise_key().is_some());
    let mut distinct = bind_distinct(binder, &select.distinct, &order_by, has_bytewise_key, &mut targets)?;
    list_distinct_columns(binder, &mut distinct, &targets)?;
    let has_sort_keys = add_sort_keys(binder, &mut order_by, &mut distinct, &mut targets)?;
    let columns = output_columns(&targets);
    let mut bound = Select { from, filter, grouping: None, having, windows: Vec::new(), targets: Vec::new(), distinct };
    let grouped = !select.group_by.is_empty() || bound.having.is_some() || !binder.level().aggregates.is_empty();
    binder.routines.matches_expressions |= grouped || bound.distinct != Distinct::No;
    if grouped {
        let aggregates = std::mem::take(&mut binder.level().aggregates);
        bound.grouping = Some(Grouping { keys, sets, aggregates, rel: binder.level().aggregate_rel });
    }
    bound.windows = std::mem::take(&mut binder.level().windows);
    bound.targets = targets.into_iter().map(|target| Target { expr: target.expr, hidden: target.hidden }).collect();
    rewrite_grouped_exprs(binder, &mut bound, &key_targets)?;
    group_by_keys(binder, &mut bound)?;
    add_presence_columns(binder, &mut bound.from);
    let mut query = Query::of(Body::Select(Box::new(bound)), columns);
    query.order_by = order_by;
    bind_limit(binder, syntax, &mut query)?;
    bind_locking(binder, syntax, &mut query)?;
    crate::bind::row_security::reads::secure_select(binder, &mut query, place)?;
    if has_sort_keys { Ok(query) } else { sort_in_outer_query(binder, query) }
}

fn bind_distinct(
    binder: &mut Binder<'_>,
    syntax: &ast::Distinct,
    order_by: &[SortKey],
    has_bytewise_key: bool,
    targets: &mut Vec<TargetEntry>,
) -> Result<Distinct, SqlError> {
    match syntax {
        ast::Distinct::No => Ok(Distinct::No),
        ast::Distinct::All => {
            if let Some(hidden) = order_by.iter().find(|key| targets[key.target].hidden) {
                if has_bytewise_key {
                    return Err(SqlError::unsupported(
                        "SELECT DISTINCT with ORDER BY ... USING a pattern operator on this key",
                    ));
                }
                let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
                return Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, targets[hidden.target].pos));
            }
            for target in targets.iter() {
                check_groupable(binder, &target.expr, target.pos)?;
            }
            Ok(Distinct::All)
        }
        ast::Distinct::On(exprs) => {
            let mut keys: Vec<usize> = Vec::with_capacity(exprs.len());
            let mut places = Vec::with_capacity(exprs.len());
            for expr in exprs {
                let key =
                    binder.in_clause(Clause::DistinctOn, |binder| sort_target(binder, expr, targets, "DISTINCT ON"))?;
                check_groupable(binder, &targets[key].expr.clone(), expr.pos)?;
                if !keys.contains(&key) {
                    keys.push(key);
                    places.push(expr.pos);
                }
            }
            check_distinct_order(&keys, &places, order_by, targets)?;
            Ok(Distinct::On(keys))
        }
    }
}

/// Requires that the leading ORDER BY keys are the DISTINCT ON keys, in any order.
fn check_distinct_order(
    keys: &[usize],
    places: &[Pos],
    order_by: &[SortKey],
    targets: &[TargetEntry],
) -> Result<(), SqlError> {
    let mut skipped = false;
    let mut matched = 0;
    for (index, key) in order_by.iter().enumerate() {
        let listed = keys.contains(&key.target);
        if listed && skipped {
            let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
            return Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, targets[key.target].pos));
        }
        if listed {
            matched = index + 1;
        }
        skipped |= !listed;
    }
    if skipped && matched < keys.len() {
        let missing = keys.iter().position(|key| !order_by.iter().any(|sort| sort.target == *key));
        let pos = missing.map_or(0, |key| places[key]);
        let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
        return Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, pos));
    }
    Ok(())
}

/// Returns the output columns for the entries that are not hidden.
pub(crate) fn output_columns(targets: &[TargetEntry]) -> Vec<OutputColumn> {
    let visible = targets.iter().filter(|target| !target.hidden);
    visible
        .map(|target| OutputColumn { name: target.name.clone(), ty: column_type(&target.expr), source: target.source })
        .collect()
}
