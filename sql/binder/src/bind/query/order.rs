//! ORDER BY and DISTINCT ON keys, which refer to the select list by output name, position or expression.

use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::select::TargetEntry;
use crate::bind::expr::collation::{check_one_collation, with_collation};
use crate::bind::expr::locale::linguistic_collation;
use crate::bind::expr::{bind_value, leftmost_pos};
use crate::bind::{Binder, Clause, error_at, type_name};
use crate::tree::{Expr, OutputColumn, SortKey};
use cairn_sql_parser::ast::{self, ExprKind, SortBy};
use cairn_sql_parser::lexer::token::Pos;

pub(super) fn bind_order_by(
    binder: &mut Binder<'_>,
    syntax: &[SortBy],
    targets: &mut Vec<TargetEntry>,
) -> Result<Vec<SortKey>, SqlError> {
    let mut keys: Vec<SortKey> = Vec::with_capacity(syntax.len());
    for sort in syntax {
        let key = sort.bytewise_key().unwrap_or(&sort.expr);
        let mut target = binder.in_clause(Clause::OrderBy, |binder| sort_target(binder, key, targets, "ORDER BY"))?;
        if overrides_collation(binder, sort, &targets[target].expr) {
            let entry = targets[target].clone();
            if entry.expr.any(super::collated_order::is_volatile) {
                return Err(SqlError::unsupported("ORDER BY ... USING a pattern operator on a volatile collated key"));
            }
            target = targets.len();
            let expr = with_collation(entry.expr.clone(), Collated::Explicit(cairn_sql_catalog::collation::C));
            targets.push(TargetEntry { expr, hidden: true, source: None, ..entry });
        }
        check_sortable(binder, &targets[target].expr.clone(), sort.expr.pos)?;
        if !keys.iter().any(|key| key.target == target) {
            keys.push(SortKey { target, descending: sort.descending, nulls_first: sort.nulls_first });
        }
    }
    Ok(keys)
}

/// Returns whether an item sorts bytewise although its key has a linguistic collation.
fn overrides_collation(binder: &Binder<'_>, sort: &SortBy, key: &Expr) -> bool {
    sort.bytewise_key().is_some() && linguistic_collation(binder, std::slice::from_ref(key)).is_some()
}

/// Returns the select-list entry for a key. Adds a hidden entry if none matches.
pub(super) fn sort_target(
    binder: &mut Binder<'_>,
    syntax: &ast::Expr,
    targets: &mut Vec<TargetEntry>,
    clause: &str,
) -> Result<usize, SqlError> {
    if let Some(index) = named_target(syntax, targets, clause)? {
        return Ok(index);
    }
    if let Some(index) = position_target(syntax, targets, clause)? {
        return Ok(index);
    }
    expression_target(binder, syntax, targets)
}

/// Returns the select-list entry that a key refers to by output name.
pub(super) fn named_target(
    syntax: &ast::Expr,
    targets: &[TargetEntry],
    clause: &str,
) -> Result<Option<usize>, SqlError> {
    let ExprKind::Column(parts) = &syntax.kind else { return Ok(None) };
    let [name] = parts.as_slice() else { return Ok(None) };
    let mut found: Option<usize> = None;
    for (index, target) in targets.iter().enumerate().filter(|(_, target)| !target.hidden) {
        if *target.name != *name.text {
            continue;
        }
        match found {
            Some(other) if !crate::walk::alike(&targets[other].expr, &target.expr) => {
                let message = format!("{clause} \"{}\" is ambiguous", name.text);
                return Err(error_at(SqlState::AMBIGUOUS_COLUMN, message, syntax.pos));
            }
            Some(_) => {}
            None => found = Some(index),
        }
    }
    Ok(found)
}

/// Binds a key over the input columns. Returns an equal select-list entry, or adds a hidden one.
fn expression_target(
    binder: &mut Binder<'_>,
    syntax: &ast::Expr,
    targets: &mut Vec<TargetEntry>,
) -> Result<usize, SqlError> {
    let expr = bind_value(binder, syntax)?;
    let collation = |expr: &Expr| linguistic_collation(binder, std::slice::from_ref(expr));
    let is_same =
        |target: &TargetEntry| crate::walk::alike(&target.expr, &expr) && collation(&target.expr) == collation(&expr);
    if let Some(index) = targets.iter().position(is_same) {
        return Ok(index);
    }
    targets.push(TargetEntry { expr, name: "?column?".into(), source: None, hidden: true, pos: leftmost_pos(syntax) });
    Ok(targets.len() - 1)
}

/// Binds the ORDER BY of a set operation or VALUES, which allows only output names and positions.
pub(super) fn bind_output_order_by(
    binder: &mut Binder<'_>,
    syntax: &[SortBy],
    columns: &[OutputColumn],
) -> Result<Vec<SortKey>, SqlError> {
    let mut keys: Vec<SortKey> = Vec::with_capacity(syntax.len());
    for sort in syntax {
        let target = output_position(sort.bytewise_key().unwrap_or(&sort.expr), columns)?;
        if overrides_collation(binder, sort, &Expr::SubColumn(target, columns[target].ty)) {
            return Err(SqlError::unsupported(
                "ORDER BY ... USING a pattern operator on a collated set operation or VALUES",
            ));
        }
        check_sortable(binder, &Expr::SubColumn(target, columns[target].ty), sort.expr.pos)?;
        if !keys.iter().any(|key| key.target == target) {
            keys.push(SortKey { target, descending: sort.descending, nulls_first: sort.nulls_first });
        }
    }
    Ok(keys)
}

/// Raises 42883 for a type without an ordering operator, and checks the collation.
pub(crate) fn check_sortable(binder: &Binder<'_>, expr: &Expr, pos: Pos) -> Result<(), SqlError> {
    check_type_sortable(expr.ty().id, pos)?;
    check_one_collation(binder, expr, "string comparison", pos)
}

/// Raises 42883 for a type without an equality operator, and checks the collation.
pub(crate) fn check_groupable(binder: &Binder<'_>, expr: &Expr, pos: Pos) -> Result<(), SqlError> {
    check_type_groupable(expr.ty().id, pos)?;
    check_one_collation(binder, expr, "string hashing", pos)
}

/// Returns the select-list entry that a key refers to by position, as in `ORDER BY 2`.
pub(super) fn position_target(
    syntax: &ast::Expr,
    targets: &[TargetEntry],
    clause: &str,
) -> Result<Option<usize>, SqlError> {
    match &syntax.kind {
        ExprKind::Integer(digits) => {
            let visible = targets.iter().filter(|target| !target.hidden).count();
            let index = digits.parse::<usize>().ok().filter(|number| (1..=visible).contains(number));
            index.map(|number| Some(number - 1)).ok_or_else(|| {
                let message = format!("{clause} position {digits} is not in select list");
                error_at(SqlState::INVALID_COLUMN_REFERENCE, message, syntax.pos)
            })
        }
        ExprKind::Null | ExprKind::Text(_) | ExprKind::Decimal(_) => {
            Err(error_at(SqlState::SYNTAX_ERROR, format!("non-integer constant in {clause}"), syntax.pos))
        }
        _ => Ok(None),
    }
}

fn output_position(syntax: &ast::Expr, columns: &[OutputColumn]) -> Result<usize, SqlError> {
    let refuse = |message: String| Err(error_at(SqlState::INVALID_COLUMN_REFERENCE, message, syntax.pos));
    match &syntax.kind {
        ExprKind::Integer(digits) => match digits.parse::<usize>().ok().filter(|n| (1..=columns.len()).contains(n)) {
            Some(number) => Ok(number - 1),
            None => refuse(format!("ORDER BY position {digits} is not in select list")),
        },
        ExprKind::Column(parts) if parts.len() == 1 => {
            let mut found = columns.iter().enumerate().filter(|(_, column)| *column.name == *parts[0].text);
            match (found.next(), found.next()) {
                (Some((index, _)), None) => Ok(index),
                (Some(_), Some(_)) => {
                    let message = format!("ORDER BY \"{}\" is ambiguous", parts[0].text);
                    Err(error_at(SqlState::AMBIGUOUS_COLUMN, message, syntax.pos))
                }
                (None, _) => Err(error_at(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{}\" does not exist", parts[0].text),
                    syntax.pos,
                )),
            }
        }
        ExprKind::Null | ExprKind::Text(_) | ExprKind::Decimal(_) => {
            Err(error_at(SqlState::SYNTAX_ERROR, "non-integer constant in ORDER BY", syntax.pos))
        }
        _ => Err(error_at(
            SqlState::FEATURE_NOT_SUPPORTED,
            "invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
            leftmost_pos(syntax),
        )
        .detail("Only result column names can be used, not expressions or functions.")
        .hint("Add the expression/function to every SELECT, or move the UNION into a FROM clause.")),
    }
}

fn has_no_operators(ty: TypeId) -> bool {
    let ty = ty.element().unwrap_or(ty);
    let is_shape =
        cairn_sql_types::packed::is_packed(ty) && !cairn_sql_types::packed::has_order(ty) && ty != TypeId::TSQUERY;
    is_shape
        || matches!(
            ty,
            TypeId::JSON
                | TypeId::XML
                | TypeId::JSONPATH
                | TypeId::TXID_SNAPSHOT
                | TypeId::PG_SNAPSHOT
                | TypeId::REFCURSOR
        )
}

fn check_type_sortable(ty: TypeId, pos: Pos) -> Result<(), SqlError> {
    if !has_no_operators(ty) {
        return Ok(());
    }
    let message = format!("could not identify an ordering operator for type {}", type_name(ty));
    Err(error_at(SqlState::UNDEFINED_FUNCTION, message, pos)
        .hint("Use an explicit ordering operator or modify the query."))
}

pub(super) fn check_type_groupable(ty: TypeId, pos: Pos) -> Result<(), SqlError> {
    if !has_no_operators(ty) {
        return Ok(());
    }
    let message = format!("could not identify an equality operator for type {}", type_name(ty));
    Err(error_at(SqlState::UNDEFINED_FUNCTION, message, pos))
}
