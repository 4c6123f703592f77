//! Whole-row references to the nullable side of an outer join. An unmatched row is NULL, but its columns look like a
//! row of NULLs. The binder therefore tests a key column, or adds a presence column:
//!
//! ```text
//! a LEFT JOIN b ... count(b)             CASE WHEN b.key IS NULL THEN NULL ELSE ROW(b.x, b.y) END      a table
//! a LEFT JOIN (SELECT x) b ... count(b)  CASE WHEN b.mark ...      (SELECT x, true AS mark) b          other items
//! ```

use std::sync::Arc;

use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use crate::bind::Binder;
use crate::bind::expr::system_columns::row_key_exprs;
use crate::bind::scope::{FoundColumn, ScopeColumn, ScopeItem, find_item, record_column_use};
use crate::tree::{Body, Distinct, Expr, FromItem, OutputColumn, Query, RelId, Subquery, Target};
use cairn_sql_parser::ast::Name;
use cairn_sql_parser::lexer::token::Pos;

const BOOL: Type = Type::plain(TypeId::BOOL);

/// Marks items as being on the nullable side of an outer join.
pub(super) fn set_nullable(items: &mut [ScopeItem]) {
    items.iter_mut().for_each(|item| item.nullable = true);
}

/// Wraps `row`, the whole-row value of the FROM item named `parts`, so that it is NULL when the item has no
/// matching row.
pub(crate) fn null_if_unmatched(
    binder: &mut Binder<'_>,
    parts: &[Name],
    row: Expr,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let (level, item) = find_item(binder, parts, pos)?;
    if !item.nullable {
        return Ok(row);
    }
    if let Some((_, mark)) = binder.levels[level].version_marks.iter().find(|own| item.name.as_deref() == Some(&*own.0))
    {
        let mark = mark.clone();
        return Ok(null_without_mark(binder, level, mark, row, pos));
    }
    let Some(rel) = item.rel else {
        return Err(
            SqlError::unsupported("a whole-row reference to a join on the nullable side of an outer join").at(pos + 1)
        );
    };
    let mark = match key_mark(binder, item.table, rel) {
        Some(key) => key,
        None => {
            let columns = item.row.as_deref().unwrap_or(&item.columns).iter().flat_map(|column| column.expr.columns());
            let width = columns.map(|(_, column, _)| column + 1).max().unwrap_or(0);
            binder.presence_rels.insert(rel);
            Expr::Column(rel, width, BOOL)
        }
    };
    Ok(null_without_mark(binder, level, mark, row, pos))
}

/// Returns a key column of a user table, which is NULL only in an unmatched row.
pub(crate) fn key_mark(binder: &Binder<'_>, table: Option<Oid>, rel: RelId) -> Option<Expr> {
    let table = table.and_then(|oid| super::scanned_table(binder, oid, rel));
    let key = table.and_then(|table| row_key_exprs(&table, rel).into_iter().next());
    crate::bind::row_security::reads::row_id_of_barrier(binder, rel).or(key)
}

/// Builds `CASE WHEN mark IS NULL THEN NULL ELSE row END`, where `mark` is a column of this query level.
pub(crate) fn null_without_mark(binder: &mut Binder<'_>, level: usize, mark: Expr, row: Expr, pos: Pos) -> Expr {
    let found = FoundColumn { level, column: ScopeColumn { name: Arc::from("mark"), expr: mark, source: None } };
    record_column_use(binder, &found, pos);
    let ty = row.ty();
    let missing = Expr::IsNull { arg: Box::new(found.column.expr), negated: false };
    Expr::Case { branches: vec![(missing, Expr::Const(Datum::Null, ty))], otherwise: Box::new(row), ty }
}

/// Adds the presence column to each item for which [`null_if_unmatched`] requested one.
pub(crate) fn add_presence_columns(binder: &mut Binder<'_>, from: &mut [FromItem]) {
    for item in from {
        if binder.presence_rels.is_empty() {
            return;
        }
        match item {
            FromItem::Join { left, right, .. } => {
                add_presence_columns(binder, std::slice::from_mut(left));
                add_presence_columns(binder, std::slice::from_mut(right));
            }
            FromItem::Subquery { rel, subquery, .. } => {
                if binder.presence_rels.remove(rel) {
                    add_presence_column(&mut subquery.query);
                }
            }
            FromItem::Table { .. } => {}
            FromItem::System { rel, relation } => {
                let types = relation.columns.iter().map(|(_, ty)| Type::plain(*ty)).collect();
                let rel = *rel;
                wrap_with_presence_column(binder, item, rel, types, Vec::new());
            }
            FromItem::Sequence { rel, .. } => {
                let types = [TypeId::INT8, TypeId::INT8, TypeId::BOOL].map(Type::plain).to_vec();
                let rel = *rel;
                wrap_with_presence_column(binder, item, rel, types, Vec::new());
            }
            FromItem::File { rel, file } => {
                let (rel, types) = (*rel, file.columns().iter().map(|(_, ty)| *ty).collect());
                wrap_with_presence_column(binder, item, rel, types, Vec::new());
            }
            FromItem::Cte { rel, columns, outer, .. } => {
                let (rel, types, outer) = (*rel, columns.clone(), outer.clone());
                wrap_with_presence_column(binder, item, rel, types, outer);
            }
            FromItem::Function { rel, columns, calls, .. } => {
                let mut outer = Vec::new();
                for column in calls.iter().flat_map(Expr::columns) {
                    if !outer.contains(&column) {
                        outer.push(column);
                    }
                }
                let (rel, types) = (*rel, columns.clone());
                wrap_with_presence_column(binder, item, rel, types, outer);
            }
        }
    }
}

/// Replaces `item` with `(SELECT columns, true FROM item)` if it needs a presence column.
fn wrap_with_presence_column(
    binder: &mut Binder<'_>,
    item: &mut FromItem,
    rel: RelId,
    types: Vec<Type>,
    outer: Vec<(RelId, usize, Type)>,
) {
    if !binder.presence_rels.remove(&rel) {
        return;
    }
    let within = binder.new_rel();
    let mut inner = item.clone();
    match &mut inner {
        FromItem::System { rel, .. }
        | FromItem::Sequence { rel, .. }
        | FromItem::File { rel, .. }
        | FromItem::Cte { rel, .. } => *rel = within,
        FromItem::Function { rel, lateral, .. } => (*rel, *lateral) = (within, false),
        FromItem::Table { .. } | FromItem::Subquery { .. } | FromItem::Join { .. } => {}
    }
    let exprs = types.into_iter().enumerate().map(|(at, ty)| Expr::Column(within, at, ty));
    let targets: Vec<Target> = exprs.map(|expr| Target { expr, hidden: false }).collect();
    let column = |target: &Target| OutputColumn { name: Arc::from("?column?"), ty: target.expr.ty(), source: None };
    let columns = targets.iter().map(column).collect();
    let mut query = Query::select(vec![inner], None, targets, columns);
    add_presence_column(&mut query);
    let lateral = !outer.is_empty();
    *item = FromItem::Subquery {
        rel,
        subquery: Box::new(Subquery { query, outer }),
        lateral,
        alias: Arc::from("*SELECT*"),
    };
}

/// Appends a column that is true in every row. A constant does not affect DISTINCT or set operations.
fn add_presence_column(query: &mut Query) {
    let at = query.columns.len();
    let shift = |target: &mut usize| *target += usize::from(*target >= at);
    match &mut query.body {
        Body::Select(select) => {
            select.targets.insert(at, Target { expr: Expr::Const(Datum::Bool(true), BOOL), hidden: false });
            if let Distinct::On(keys) = &mut select.distinct {
                keys.iter_mut().for_each(shift);
            }
        }
        Body::SetOperation { left, right, .. } => {
            add_presence_column(left);
            add_presence_column(right);
        }
        Body::Values(rows) => rows.iter_mut().for_each(|row| row.push(Expr::Const(Datum::Bool(true), BOOL))),
    }
    query.order_by.iter_mut().for_each(|key| shift(&mut key.target));
    query.columns.push(OutputColumn { name: Arc::from("?column?"), ty: BOOL, source: None });
}
