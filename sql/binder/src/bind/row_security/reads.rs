//! Policies on the tables in FROM.
//!
//! A table is normally replaced by a security barrier with the same columns. The policy goes into the WHERE clause
//! instead if the query needs the table itself: to lock its rows, to read its row id, or to look up one row.

use std::sync::Arc;

use cairn_sql_catalog::policy::PolicyCommand;
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::row::UPDATES_COLUMN;
use cairn_sql_types::{Datum, SqlError};

use super::{SecuredTable, cell_expiry, guard_condition, restrict};
use crate::bind::Binder;
use crate::key_query::ROW_ID_TYPE;
use crate::partition::PARTITION_OID_COLUMN;
use crate::tree::{
    Body, Expr, FromItem, JoinKind, Locking, OutputColumn, Query, ROW_ID_COLUMN, RelId, Subquery, Target,
};

/// Where a SELECT is, as far as that matters for policies.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum SelectPlace {
    /// An enclosing query may push conditions into it.
    #[default]
    Nested,
    /// It is the whole statement.
    Top,
    /// It is the query of a view that is being written. The write applies the policies.
    WrittenView,
}

/// An item of FROM to which policies apply.
pub(super) struct SecuredRead {
    rel: RelId,
    table: SecuredTable,
    /// Whether the policies for SELECT are still to be applied.
    is_pending: bool,
    /// Whether the policies for UPDATE, which a locking clause requires, have been applied.
    is_locked: bool,
}

/// Records a table in FROM if policies apply to it.
pub(crate) fn record_table(binder: &mut Binder<'_>, table: &Arc<Table>, item: &FromItem) -> Result<(), SqlError> {
    if let Some((table, rel)) = SecuredTable::of(binder, table)?.zip(item.relation()) {
        binder.row_security.reads.push(SecuredRead { rel, table, is_pending: true, is_locked: false });
    }
    Ok(())
}

/// Returns the column by which a query on the nullable side of an outer join reads the row id of a table under
/// policies, or `None` if this relation is not such a table.
pub(crate) fn row_id_of_barrier(binder: &Binder<'_>, rel: RelId) -> Option<Expr> {
    let table = &binder.row_security.reads.iter().find(|read| read.rel == rel)?.table.table;
    has_hidden_key(table).then(|| Expr::Column(rel, table.columns.len(), ROW_ID_TYPE))
}

/// Returns whether the table's rows are identified by hidden columns, which a barrier does not expose.
fn has_hidden_key(table: &Table) -> bool {
    table.key == TableKey::RowId || table.is_append_relation()
}

/// Applies the policies of the tables in a SELECT, whose locking clauses have been bound.
pub(crate) fn secure_select(binder: &mut Binder<'_>, query: &mut Query, place: SelectPlace) -> Result<(), SqlError> {
    if binder.row_security.reads.is_empty() || place == SelectPlace::WrittenView {
        return Ok(());
    }
    let Body::Select(select) = &mut query.body else { return Ok(()) };
    let is_lookup = place == SelectPlace::Top
        && select.from.len() == 1
        && select.from[0].relation().is_some()
        && select.grouping.is_none()
        && select.filter.as_ref().is_none_or(|filter| filter.is_leakproof(None));
    let has_filter = secure_items(binder, &mut select.from, &mut select.filter, &mut query.locking, is_lookup)?;
    if has_filter && !is_lookup {
        query.set_security_barrier();
    }
    if query.locking.is_empty() { Ok(()) } else { secure_locks(binder, query) }
}

/// Applies the policies of the tables in the FROM or USING clause of a write.
pub(crate) fn secure_from(
    binder: &mut Binder<'_>,
    from: &mut [FromItem],
    filter: &mut Option<Expr>,
) -> Result<(), SqlError> {
    secure_items(binder, from, filter, &mut Vec::new(), false).map(drop)
}

/// Returns whether a policy has been added to `filter`.
fn secure_items(
    binder: &mut Binder<'_>,
    from: &mut [FromItem],
    filter: &mut Option<Expr>,
    locking: &mut [Locking],
    is_lookup: bool,
) -> Result<bool, SqlError> {
    if binder.row_security.reads.is_empty() {
        return Ok(false);
    }
    for read in binder.row_security.reads.iter().filter(|read| read.is_pending) {
        from.iter_mut().for_each(|item| cell_expiry::add_join_conditions(&read.table.table, read.rel, item));
    }
    let mut items = Vec::new();
    from.iter_mut().for_each(|item| collect_items(item, false, &mut items));
    // A lateral item would see the rows before WHERE removes them.
    let lateral = items.iter().flat_map(|(item, _)| match &**item {
        FromItem::Function { calls, .. } => calls.iter().flat_map(Expr::columns).collect(),
        other => other.outer_columns().to_vec(),
    });
    let lateral: Vec<RelId> = lateral.map(|(rel, ..)| rel).collect();
    let mut filtered = Vec::new();
    for (item, is_nullable) in items {
        let is_item = |read: &SecuredRead| read.is_pending && Some(read.rel) == item.relation();
        let Some(at) = binder.row_security.reads.iter().position(is_item) else { continue };
        let read = &mut binder.row_security.reads[at];
        let (rel, table) = (read.rel, read.table.clone());
        let is_locked = locking.iter().any(|clause| clause.relations.contains(&rel));
        (read.is_pending, read.is_locked) = (false, is_locked);
        let commands = &[PolicyCommand::Select, PolicyCommand::Update][..1 + usize::from(is_locked)];
        let is_hidden = |column| matches!(column, ROW_ID_COLUMN | PARTITION_OID_COLUMN | UPDATES_COLUMN);
        let reads_row_id = binder.level().uses.iter().any(|(own, column, _)| *own == rel && is_hidden(*column));
        if table.only_expires() && !is_nullable {
            *filter = Some(table.restrict(filter.take(), table.filter(binder, rel, commands)?, rel));
            continue;
        }
        if (is_lookup || is_locked || reads_row_id) && !is_nullable && !lateral.contains(&rel) {
            filtered.push((rel, table.filter(binder, rel, commands)?));
            continue;
        }
        if reads_row_id {
            return Err(unsupported_row_id());
        }
        let inner = binder.new_rel();
        let visible = table.filter(binder, inner, commands)?;
        replace_by_barrier(item, &table.table, inner, visible, locking)?;
        binder.row_security.reads.push(SecuredRead { rel: inner, table, is_pending: false, is_locked });
    }
    let has_filter = !filtered.is_empty();
    for (rel, visible) in filtered {
        add_filter(from, filter, rel, visible);
    }
    Ok(has_filter)
}

/// Returns the error for a row id that a security barrier hides.
pub(crate) fn unsupported_row_id() -> SqlError {
    SqlError::unsupported("a system column of this table in this join under row-level security or row expiry")
}

/// Collects the items that are not joins, each with whether it is on the nullable side of an outer join.
fn collect_items<'f>(item: &'f mut FromItem, is_nullable: bool, found: &mut Vec<(&'f mut FromItem, bool)>) {
    match item {
        FromItem::Join { kind, left, right, .. } => {
            collect_items(left, is_nullable || matches!(kind, JoinKind::Right | JoinKind::Full), found);
            collect_items(right, is_nullable || matches!(kind, JoinKind::Left | JoinKind::Full), found);
        }
        other => found.push((other, is_nullable)),
    }
}

/// Adds a policy to WHERE, and guards WHERE and the join conditions with it.
fn add_filter(from: &mut [FromItem], filter: &mut Option<Expr>, rel: RelId, visible: Expr) {
    fn guard_joins(item: &mut FromItem, rel: RelId, visible: &Expr) {
        if let FromItem::Join { left, right, on, .. } = item {
            guard_joins(left, rel, visible);
            guard_joins(right, rel, visible);
            *on = on.as_ref().map(|on| guard_condition(on, visible, rel));
        }
    }
    from.iter_mut().for_each(|item| guard_joins(item, rel, &visible));
    *filter = Some(restrict(filter.take(), visible, rel));
}

/// Replaces a table by a security barrier that reads it as `inner`, and moves its locking clauses there. The barrier
/// has the table's columns, followed by its row id if it has no primary key.
fn replace_by_barrier(
    item: &mut FromItem,
    table: &Table,
    inner: RelId,
    visible: Expr,
    locking: &mut [Locking],
) -> Result<(), SqlError> {
    let mut scan = item.clone();
    let is_keyless =
        matches!(scan, FromItem::Table { .. }) && table.key == TableKey::RowId && !table.is_append_relation();
    let (FromItem::Table { rel, alias, .. } | FromItem::Subquery { rel, alias, .. }) = &mut scan else {
        return Err(SqlError::internal("policies apply to an item that is not a table"));
    };
    let (rel, alias) = (std::mem::replace(rel, inner), alias.clone());
    let columns = table.columns.iter().enumerate().map(|(at, column)| match column.dropped {
        true => (column.name.clone(), Expr::Const(Datum::Null, column.ty)),
        false => (column.name.clone(), Expr::Column(inner, at, column.value())),
    });
    let row_id = match is_keyless {
        true => Expr::Column(inner, ROW_ID_COLUMN, ROW_ID_TYPE),
        false => Expr::Const(Datum::Int8(0), ROW_ID_TYPE),
    };
    let (columns, targets) = columns
        .chain(has_hidden_key(table).then(|| ("ctid".into(), row_id)))
        .map(|(name, expr)| (OutputColumn { name, ty: expr.ty(), source: None }, Target { expr, hidden: false }))
        .unzip();
    let mut query = Query::select(vec![scan], Some(visible), targets, columns);
    query.set_security_barrier();
    for clause in locking.iter_mut().filter(|clause| clause.relations.contains(&rel)) {
        clause.relations.retain(|own| *own != rel);
        query.locking.push(Locking { relations: vec![inner], ..*clause });
    }
    let subquery = Box::new(Subquery { query, outer: Vec::new() });
    *item = FromItem::Subquery { rel, subquery, lateral: false, alias };
    Ok(())
}

/// Applies the policies for UPDATE to the tables in subqueries and views that an enclosing query has locked.
fn secure_locks(binder: &mut Binder<'_>, query: &mut Query) -> Result<(), SqlError> {
    binder.stack.check()?;
    let Body::Select(select) = &mut query.body else { return Ok(()) };
    for rel in query.locking.iter().flat_map(|clause| &clause.relations) {
        let mut reads = binder.row_security.reads.iter_mut();
        let Some(read) = reads.find(|read| read.rel == *rel && !read.is_locked) else { continue };
        read.is_locked = true;
        let visible = read.table.clone().filter(binder, *rel, &[PolicyCommand::Update])?;
        select.filter = Some(Expr::And(select.filter.take().into_iter().chain([visible]).collect()));
    }
    let mut items = Vec::new();
    select.from.iter_mut().for_each(|item| collect_items(item, false, &mut items));
    items.into_iter().try_for_each(|(item, _)| match item {
        FromItem::Subquery { subquery, .. } => secure_locks(binder, &mut subquery.query),
        _ => Ok(()),
    })
}
