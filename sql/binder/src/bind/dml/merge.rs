//! MERGE.

use std::sync::Arc;

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_types::{SqlError, SqlState};

use super::insert::{bind_insert_source, insert_columns, remaining_defaults};
use super::resolve_target_table;
use super::target_access::TargetAccess;
use super::update::bind_assignments;
use crate::bind::access::check_columns;
use crate::bind::defaults::bind_checks;
use crate::bind::expr::bind_condition;
use crate::bind::from::nullable_rows::add_presence_columns;
use crate::bind::from::{bind_from, check_duplicate_names, table_scope};
use crate::bind::namespace::resolve_relation;
use crate::bind::query::cte::bind_with;
use crate::bind::rewrite::late_calls::{extract_inputs, is_order_sensitive};
use crate::bind::row_security::cell_expiry::{assign_deadlines, mask_scope};
use crate::bind::row_security::reads::{secure_from, unsupported_row_id};
use crate::bind::scope::ScopeItem;
use crate::bind::{Binder, Clause};
use crate::merge::{Merge, MergeAction, MergeClause, Values};
use crate::tree::{Expr, InsertSource};
use cairn_sql_parser::ast::{self, Alias};

pub(crate) fn bind_merge(binder: &mut Binder<'_>, syntax: &ast::Merge) -> Result<Merge, SqlError> {
    binder.flags.read_only = false;
    Ok(binder.in_new_level(|binder| bind_merge_in_level(binder, syntax))?.0)
}

fn bind_merge_in_level(binder: &mut Binder<'_>, syntax: &ast::Merge) -> Result<Merge, SqlError> {
    if syntax.with.as_ref().is_some_and(|with| with.recursive) {
        let message = "WITH RECURSIVE is not supported for MERGE statement";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    let with = bind_with(binder, syntax.with.as_ref())?;
    check_reachable(&syntax.clauses)?;
    let refused = match resolve_relation(binder, &syntax.table)? {
        Relation::View(view) => Some((&view.name, "views")),
        Relation::Table(table) if table.materialized().is_some() => Some((&table.name, "materialized views")),
        _ => None,
    };
    if let Some((name, kind)) = refused {
        let message = format!("cannot execute MERGE on relation \"{name}\"");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .detail(format!("This operation is not supported for {kind}.")));
    }
    let table = resolve_target_table(binder, &syntax.table, "merge into")?;
    if syntax.table.only && table.is_partitioned() {
        return Err(SqlError::unsupported("MERGE INTO ONLY a partitioned table"));
    }
    for clause in &syntax.clauses {
        let wanted = match clause.action {
            ast::MergeAction::Insert(_) => Privileges::INSERT,
            ast::MergeAction::Update(_) => Privileges::UPDATE,
            ast::MergeAction::Delete => Privileges::DELETE,
            ast::MergeAction::Nothing => Privileges::SELECT,
        };
        check_columns(binder, &Relation::Table(table.clone()), wanted, &[])?;
    }
    let access = TargetAccess::of_table(binder, &table)?;
    let rel = binder.new_rel();
    let alias = syntax.alias.as_ref().map(|name| Alias { name: name.clone(), columns: Vec::new() });
    let target = mask_scope(binder, &table, table_scope(binder, &table, rel, alias.as_ref())?);
    let mut from = bind_from(binder, std::slice::from_ref(&syntax.source))?;
    let mut source = from.pop().ok_or_else(|| SqlError::internal("MERGE has no source"))?;
    if check_duplicate_names(std::slice::from_ref(&target), &binder.level().items).is_err() {
        let name = target.name.as_deref().unwrap_or_default();
        let message = format!("name \"{name}\" specified more than once");
        return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message)
            .detail("The name is used both as MERGE target table and data source."));
    }
    let sources = std::mem::take(&mut binder.level().items);
    set_clause_scope(binder, &target, &sources, true);
    let on = binder.in_clause(Clause::JoinOn, |binder| bind_condition(binder, &syntax.on, "JOIN/ON"))?;
    let mut clauses = Vec::with_capacity(syntax.clauses.len());
    for clause in &syntax.clauses {
        set_clause_scope(binder, &target, &sources, clause.matched);
        let mut clause = bind_merge_clause(binder, clause, &table)?;
        if let MergeAction::Update(values) | MergeAction::Insert { values, .. } = &clause.action {
            let wanted = if clause.matched { Privileges::UPDATE } else { Privileges::INSERT };
            access.check_written(binder, wanted, values.columns.iter().map(|(column, _)| *column))?;
            let assigned = clause.matched.then(|| values.columns.iter().map(|(column, _)| *column).collect());
            binder.check_write_calls(&table, assigned)?;
        }
        if let MergeAction::Update(values) = &mut clause.action {
            let assigned = values.columns.len();
            assign_deadlines(binder, &table, rel, &mut values.columns);
            for (_, value) in &mut values.columns[assigned..] {
                let input = Expr::Column(values.rel, values.inputs.len(), value.ty());
                values.inputs.push(std::mem::replace(value, input));
            }
        }
        clauses.push(clause);
    }
    let checks = bind_checks(binder, &table, rel)?;
    let alias = target.name.clone().unwrap_or_else(|| table.name.clone());
    add_presence_columns(binder, std::slice::from_mut(&mut source));
    let mut source_filter = None;
    secure_from(binder, std::slice::from_mut(&mut source), &mut source_filter)?;
    if source_filter.is_some() {
        return Err(unsupported_row_id());
    }
    let mut merge = Merge { table, rel, alias, with, source, on, clauses, checks };
    if let Some(policies) = access.check_read(binder, &[rel], &[])? {
        policies.secure_merge(binder, &mut merge)?;
    }
    Ok(merge)
}

/// Sets the scope of a WHEN clause: the source's columns, and the target's if the clause is for matched rows.
fn set_clause_scope(binder: &mut Binder<'_>, target: &ScopeItem, sources: &[ScopeItem], matched: bool) {
    let level = binder.level();
    let (seen, hidden) = if matched { (Some(target), None) } else { (None, Some(target)) };
    level.items = seen.into_iter().chain(sources).cloned().collect();
    level.hidden = hidden.into_iter().cloned().collect();
}

fn bind_merge_clause(
    binder: &mut Binder<'_>,
    syntax: &ast::MergeClause,
    table: &Arc<Table>,
) -> Result<MergeClause, SqlError> {
    let condition = match &syntax.condition {
        Some(condition) => {
            Some(binder.in_clause(Clause::MergeWhen, |binder| bind_condition(binder, condition, "WHEN"))?)
        }
        None => None,
    };
    let action = match &syntax.action {
        ast::MergeAction::Nothing => MergeAction::Nothing,
        ast::MergeAction::Delete => MergeAction::Delete,
        ast::MergeAction::Update(assignments) => {
            let values = bind_assignments(binder, assignments, table)?;
            MergeAction::Update(merge_values(binder, values)?)
        }
        ast::MergeAction::Insert(insert) => bind_merge_insert(binder, insert, table)?,
    };
    Ok(MergeClause { matched: syntax.matched, condition, action })
}

/// Splits the values of an action into inputs that the query computes, and order-sensitive calls that the core
/// evaluates when it writes the row.
fn merge_values(binder: &mut Binder<'_>, values: Vec<(usize, Expr)>) -> Result<Values, SqlError> {
    let rel = binder.new_rel();
    let (mut inputs, mut columns) = (Vec::with_capacity(values.len()), Vec::with_capacity(values.len()));
    for (column, value) in values {
        let late = is_order_sensitive(&value) && !value.any(Expr::is_subquery);
        let value = match late {
            true => extract_inputs(value, rel, 0, &mut inputs)?,
            false => {
                let ty = value.ty();
                inputs.push(value);
                Expr::Column(rel, inputs.len() - 1, ty)
            }
        };
        columns.push((column, value));
    }
    Ok(Values { inputs, rel, columns })
}

fn bind_merge_insert(
    binder: &mut Binder<'_>,
    syntax: &ast::Insert,
    table: &Arc<Table>,
) -> Result<MergeAction, SqlError> {
    let listed = insert_columns(table, &syntax.columns)?;
    let (columns, source) = match &syntax.source {
        None => (Vec::new(), InsertSource::Values(Vec::new())),
        Some(query) => bind_insert_source(binder, syntax, query, table, listed, Vec::new(), &mut Vec::new())?,
    };
    let InsertSource::Values(mut rows) = source else {
        return Err(SqlError::internal("source of INSERT in MERGE is not a VALUES list"));
    };
    let defaults = remaining_defaults(binder, table, table, &columns)?;
    let values = columns.into_iter().zip(rows.pop().unwrap_or_default()).collect();
    let values = merge_values(binder, values)?;
    Ok(MergeAction::Insert { values, defaults })
}

/// Raises 42601 for a WHEN clause that follows an unconditional clause of the same kind.
fn check_reachable(clauses: &[ast::MergeClause]) -> Result<(), SqlError> {
    let unconditional = |at: usize, matched: bool| {
        clauses[..at].iter().any(|earlier| earlier.matched == matched && earlier.condition.is_none())
    };
    match clauses.iter().enumerate().any(|(at, clause)| unconditional(at, clause.matched)) {
        true => {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        }
        false => Ok(()),
    }
}
