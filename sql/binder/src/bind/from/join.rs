//! Joins: ON, USING and NATURAL, and the merged columns of the last two.

use std::sync::Arc;

use cairn_sql_types::{SqlError, SqlState, Type};

use super::nullable_rows::set_nullable;
use super::{bind_table_ref, check_duplicate_names, make_scope_item, with_siblings};
use crate::bind::expr::coerce::{LocatedExpr, coerce_in_context, common_modifier};
use crate::bind::expr::operator::make_operator;
use crate::bind::expr::result_domain::common_domain;
use crate::bind::expr::{all_of, bind_condition};
use crate::bind::masks::unmasked;
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::bind::{Binder, Clause};
use crate::tree::{Expr, FromItem, JoinKind, RelId};
use cairn_sql_parser::ast::{self, Alias, JoinCondition, Name};

pub(super) fn bind_join(
    binder: &mut Binder<'_>,
    join: &ast::Join,
    alias: Option<&Alias>,
    visible: &[ScopeItem],
) -> Result<(FromItem, Vec<ScopeItem>), SqlError> {
    let enclosing = binder.level().in_join_with_aliases;
    binder.level().in_join_with_aliases |= alias.is_some_and(|alias| !alias.columns.is_empty());
    let left = bind_table_ref(binder, &join.left, visible)?;
    complete_join(binder, join, alias, visible, left, enclosing)
}

/// Binds all of a join but its left side. A chain of joins recurses on the left, without this function's large frame.
#[inline(never)]
fn complete_join(
    binder: &mut Binder<'_>,
    join: &ast::Join,
    alias: Option<&Alias>,
    visible: &[ScopeItem],
    (left, left_scope): (FromItem, Vec<ScopeItem>),
    enclosing: bool,
) -> Result<(FromItem, Vec<ScopeItem>), SqlError> {
    // The right side may refer to the left side laterally, except in a RIGHT or FULL join.
    let reachable = !matches!(join.kind, ast::JoinKind::Right | ast::JoinKind::Full);
    let mut siblings = visible.to_vec();
    if reachable {
        siblings.extend(left_scope.iter().cloned());
    }
    let (right, right_scope) = bind_table_ref(binder, &join.right, &siblings)?;
    binder.level().in_join_with_aliases = enclosing;
    check_duplicate_names(&left_scope, &right_scope)?;
    let kind = match join.kind {
        ast::JoinKind::Inner => JoinKind::Inner,
        ast::JoinKind::Left => JoinKind::Left,
        ast::JoinKind::Right => JoinKind::Right,
        ast::JoinKind::Full => JoinKind::Full,
        ast::JoinKind::Cross => JoinKind::Cross,
    };
    let mut scope: Vec<ScopeItem> = left_scope.iter().chain(&right_scope).cloned().collect();
    let (on, merged) = match &join.condition {
        JoinCondition::None => (None, None),
        JoinCondition::On(condition) => {
            let on = with_siblings(binder, &scope, true, |binder| {
                binder.in_clause(Clause::JoinOn, |binder| bind_condition(binder, condition, "JOIN/ON"))
            })?;
            (Some(on), None)
        }
        JoinCondition::Using(names, using_alias) => {
            let (on, merged) = bind_using(binder, names, kind, &left_scope, &right_scope)?;
            if let Some(alias) = using_alias {
                // The alias of USING exposes the merged columns and hides nothing.
                let item = ScopeItem {
                    name: Some(Arc::from(&*alias.text)),
                    qualified: true,
                    unqualified: false,
                    ..joined_item(merged.clone())
                };
                check_duplicate_names(&scope, std::slice::from_ref(&item))?;
                scope.push(item);
            }
            (Some(on), Some(merged))
        }
        JoinCondition::Natural => {
            let names = common_names(&left_scope, &right_scope, join.left.pos);
            match names.is_empty() {
                true => (None, Some(Vec::new())),
                false => {
                    let (on, merged) = bind_using(binder, &names, kind, &left_scope, &right_scope)?;
                    (Some(on), Some(merged))
                }
            }
        }
    };
    if matches!(kind, JoinKind::Right | JoinKind::Full) {
        set_nullable(&mut scope[..left_scope.len()]);
    }
    if matches!(kind, JoinKind::Left | JoinKind::Full) {
        set_nullable(&mut scope[left_scope.len()..][..right_scope.len()]);
    }
    if let Some(merged) = merged {
        let columns = joined_columns(merged, &left_scope, &right_scope);
        scope.iter_mut().for_each(|item| item.unqualified = false);
        scope.push(joined_item(columns));
    }
    if let Some(alias) = alias {
        let whole = aliased_join(binder, &scope, alias)?;
        for item in &mut scope {
            (item.qualified, item.unqualified) = (false, false);
        }
        scope.push(whole);
    }
    let item = FromItem::Join { kind, left: Box::new(left), right: Box::new(right), on };
    Ok((item, scope))
}

/// Returns the scope item of `(a JOIN b) AS x`, which hides `a` and `b`.
fn aliased_join(binder: &Binder<'_>, scope: &[ScopeItem], alias: &Alias) -> Result<ScopeItem, SqlError> {
    let columns = scope.iter().filter(|item| item.unqualified).flat_map(|item| item.columns.clone()).collect();
    let name: Arc<str> = Arc::from(&*alias.name.text);
    let mut item = make_scope_item(binder, RelId(u32::MAX), &name, None, columns, Some(alias))?;
    item.rel = None;
    Ok(item)
}

/// Binds USING. Returns the join condition and the merged columns.
fn bind_using(
    binder: &mut Binder<'_>,
    names: &[Name],
    kind: JoinKind,
    left: &[ScopeItem],
    right: &[ScopeItem],
) -> Result<(Expr, Vec<ScopeColumn>), SqlError> {
    let mut tests = Vec::with_capacity(names.len());
    let mut merged: Vec<ScopeColumn> = Vec::with_capacity(names.len());
    for name in names {
        if merged.iter().any(|column| *column.name == *name.text) {
            let message = format!("column name \"{}\" appears more than once in USING clause", name.text);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let left = side_column(left, name, "left")?;
        let right = side_column(right, name, "right")?;
        crate::bind::references::record_implied(binder, left.source.into_iter().chain(right.source));
        let used = [&left, &right].into_iter().flat_map(|side| side.expr.columns());
        binder.level().uses.extend(used.map(|(rel, column, _)| (rel, column, name.pos)));
        let placed = |expr: &Expr| LocatedExpr { expr: expr.clone(), pos: name.pos };
        tests.push(make_operator(binder, "=", placed(&left.expr), placed(&right.expr), name.pos)?);
        merged.push(merged_column(binder, name, kind, left, right)?);
    }
    Ok((all_of(tests), merged))
}

/// Builds a merged column: the right column in a RIGHT join, COALESCE of both in a FULL join, and otherwise the
/// left column.
fn merged_column(
    binder: &mut Binder<'_>,
    name: &Name,
    kind: JoinKind,
    left: ScopeColumn,
    right: ScopeColumn,
) -> Result<ScopeColumn, SqlError> {
    let types = [left.expr.ty().id, right.expr.ty().id];
    let id =
        cairn_sql_types::resolve::common_type("JOIN/USING", &types).map_err(|(_, error)| error.at(name.pos + 1))?;
    let modifier = common_modifier([&left.expr, &right.expr].into_iter(), id);
    let ty = Type::new(id, modifier).of_domain(common_domain([left.expr.ty(), right.expr.ty()]));
    let place = |expr: Expr| LocatedExpr { expr, pos: name.pos };
    let (expr, source) = match kind {
        JoinKind::Right => (coerce_in_context(binder, "JOIN/USING", place(right.expr.clone()), id)?, right.source),
        JoinKind::Full => {
            let left = coerce_in_context(binder, "JOIN/USING", place(left.expr.clone()), id)?;
            let right = coerce_in_context(binder, "JOIN/USING", place(right.expr.clone()), id)?;
            (Expr::Coalesce(vec![left, right], ty), None)
        }
        _ => (coerce_in_context(binder, "JOIN/USING", place(left.expr.clone()), id)?, left.source),
    };
    let expr = if expr.ty() == ty { expr } else { Expr::Relabel(Box::new(expr), ty) };
    let source = source.filter(|_| matches!(unmasked(&expr), Expr::Column(..)));
    Ok(ScopeColumn { name: left.name, expr, source })
}

/// Resolves a USING column on one side of a join.
fn side_column(side: &[ScopeItem], name: &Name, which: &str) -> Result<ScopeColumn, SqlError> {
    let columns = side.iter().filter(|item| item.unqualified).flat_map(|item| &item.columns);
    let mut found = columns.filter(|column| *column.name == *name.text);
    match (found.next(), found.next()) {
        (Some(column), None) => Ok(column.clone()),
        (Some(_), Some(_)) => {
            let message = format!("common column name \"{}\" appears more than once in {which} table", name.text);
            Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message))
        }
        (None, _) => {
            let message = format!("column \"{}\" specified in USING clause does not exist in {which} table", name.text);
            Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message))
        }
    }
}

/// Returns the column names common to both sides, in the left side's order.
fn common_names(left: &[ScopeItem], right: &[ScopeItem], pos: u32) -> Vec<Name> {
    let names = |side: &[ScopeItem]| -> Vec<Arc<str>> {
        let visible = side.iter().filter(|item| item.unqualified);
        visible.flat_map(|item| &item.columns).map(|column| column.name.clone()).collect()
    };
    let right = names(right);
    let mut common: Vec<Name> = Vec::new();
    for name in names(left) {
        if right.contains(&name) && !common.iter().any(|known| *known.text == *name) {
            common.push(Name { text: name.as_ref().into(), pos });
        }
    }
    common
}

/// Returns a join's columns: the merged ones, then the remaining left ones, then the remaining right ones.
fn joined_columns(merged: Vec<ScopeColumn>, left: &[ScopeItem], right: &[ScopeItem]) -> Vec<ScopeColumn> {
    let is_merged = |column: &ScopeColumn| merged.iter().any(|known| known.name == column.name);
    let sides = left.iter().chain(right).filter(|item| item.unqualified).flat_map(|item| &item.columns);
    let rest: Vec<ScopeColumn> = sides.filter(|column| !is_merged(column)).cloned().collect();
    merged.into_iter().chain(rest).collect()
}

/// Returns the unnamed scope item that exposes a join's columns.
fn joined_item(columns: Vec<ScopeColumn>) -> ScopeItem {
    ScopeItem {
        name: None,
        schema: None,
        original: None,
        columns,
        qualified: false,
        unqualified: true,
        rel: None,
        table: None,
        row: None,
        scalar_function: false,
        nullable: false,
    }
}
