//! Recognition of the statements that touch one row by its key, and run without operators.

use std::sync::Arc;

use cairn_sql_binder::tree::{Body, BoundCheck, Expr, FromItem, Insert, InsertSource, Query, RelId, Statement, Target};
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Event;
use cairn_txn::LockMode;

use super::access::{Access, AccessPlanner, Method, Restrictions};
use super::cost::Cost;
use super::references::{Check, compile_checks, lock_for};
use super::{Kind, Planner, WriteSchema, is_volatile};
use crate::build::{column_read_set, row_locks};
use crate::eval::{Code, compile};
use crate::exec::lock::RowLock;
use crate::explain::{Explain, Names};
use crate::shape::{IndexRef, TableShape};
use crate::statistics::TableStatistics;

/// The lookup of one row by a unique key. In the other expressions of its statement, the row is source 0.
pub(crate) struct Lookup {
    pub(crate) shape: Arc<TableShape>,
    pub(crate) index: IndexRef,
    pub(crate) key: Box<[Code]>,
    pub(crate) filter: Box<[Code]>,
}

/// The plan of a query that reads one row.
pub(crate) struct SingleRead {
    pub(crate) lookup: Lookup,
    pub(crate) targets: Box<[Code]>,
    pub(crate) limit: Option<Code>,
    pub(crate) lock: Option<RowLock>,
    /// The columns that enter the read set; `None` means the whole row.
    pub(crate) columns: Option<Arc<dyn cairn_txn::ColumnReadSet>>,
}

/// The plan of a write of one row that fires no trigger and no referential action.
pub(crate) struct SingleWrite {
    pub(crate) schema: WriteSchema,
    pub(crate) change: SingleChange,
    /// The inserted or assigned values.
    pub(crate) values: Vec<(usize, Code)>,
    pub(crate) checks: Vec<Check>,
    pub(crate) returning: Box<[Code]>,
}

/// The kind of a [`SingleWrite`].
pub(crate) enum SingleChange {
    Insert,
    Update(Lookup, LockMode),
    Delete(Lookup),
}

/// Compiles expressions that need no suspension.
fn simple<'e>(exprs: impl IntoIterator<Item = &'e Expr>, rel: RelId) -> Option<Box<[Code]>> {
    exprs.into_iter().map(|expr| compile(expr, Some(rel)).ok().filter(|_| !expr.any(suspends))).collect()
}

fn suspends(node: &Expr) -> bool {
    node.needs_query()
        || matches!(node, Expr::Call { function, .. } if matches!(function.name, "set_config" | "set_limit"))
}

/// The parts that INSERT, UPDATE and DELETE have in common.
struct Written<'s> {
    table: &'s Arc<Table>,
    rel: RelId,
    event: Event,
    values: Vec<(usize, &'s Expr)>,
    checks: &'s [BoundCheck],
    returning: &'s [Target],
}

impl Planner<'_> {
    /// Returns the fast path for a statement, if it qualifies.
    pub(super) fn single_row(&self, statement: &Statement, names: &mut Names) -> Option<(Kind, Explain)> {
        let (written, change, input) = match statement {
            Statement::Query(query) => return self.single_read(query, names),
            Statement::Insert(insert) if insert.on_conflict.is_none() => {
                let Insert { table, rel, checks, returning, .. } = &**insert;
                let InsertSource::Values(rows) = &insert.source else { return None };
                let [row] = rows.as_slice() else { return None };
                let values = super::inserted_values(insert, row);
                let written = Written { table, rel: *rel, event: Event::Insert, values, checks, returning };
                (written, SingleChange::Insert, Explain::new("Result").estimated(Cost::of_rows(1.0)))
            }
            Statement::Update(update) if update.from.is_empty() && update.with.is_empty() => {
                let (table, rel, checks, returning) = (&update.table, update.rel, &update.checks, &update.returning);
                let (lookup, scan) = self.lookup((table, rel, &update.alias), update.filter.as_ref(), true, names)?;
                let values: Vec<_> = update.assignments.iter().map(|(column, value)| (*column, value)).collect();
                let lock = lock_for(&lookup.shape, &values.iter().map(|(column, _)| *column).collect::<Vec<_>>());
                (
                    Written { table, rel, event: Event::Update, values, checks, returning },
                    SingleChange::Update(lookup, lock),
                    scan,
                )
            }
            Statement::Delete(delete) if delete.using.is_empty() && delete.with.is_empty() => {
                let (table, rel, returning) = (&delete.table, delete.rel, &delete.returning);
                let (lookup, scan) = self.lookup((table, rel, &delete.alias), delete.filter.as_ref(), true, names)?;
                let written = Written { table, rel, event: Event::Delete, values: Vec::new(), checks: &[], returning };
                (written, SingleChange::Delete(lookup), scan)
            }
            _ => return None,
        };
        let explain = Explain::write(Some(written.event), written.table).over(input);
        Some((Kind::SingleWrite(Box::new(self.single_write(written, change)?)), explain))
    }

    fn single_write(&self, written: Written<'_>, change: SingleChange) -> Option<SingleWrite> {
        let Written { table, rel, event, values, checks, returning } = written;
        if table.is_partitioned() || !table.clusters.is_empty() {
            return None;
        }
        let schema = self.write_schema(table, event != Event::Insert).ok()?;
        let is_changed = |column: &usize| {
            event == Event::Delete || table.columns[*column].generated || values.iter().any(|(own, _)| own == column)
        };
        let target = &schema.tables[0];
        let assigned: Vec<usize> = values.iter().map(|(column, _)| *column).collect();
        let is_watched = event != Event::Update
            || table.triggers.iter().any(|own| own.events.has(event) && own.watches(table, &assigned));
        if target.fires_triggers && table.calls_triggers(event) && is_watched
            || target.children.iter().any(|child| child.key.target_columns.iter().any(is_changed))
            || self.bind_generated(table).ok()?.iter().any(|(.., value)| value.any(suspends))
            || checks.iter().any(|check| check.expr.any(Expr::needs_query) || check.policy_event().is_some())
        {
            return None;
        }
        let codes = simple(values.iter().map(|(_, value)| *value), rel)?;
        Some(SingleWrite {
            values: values.iter().map(|(column, _)| *column).zip(codes).collect(),
            checks: compile_checks(checks, rel).ok()?,
            returning: simple(returning.iter().map(|target| &target.expr), rel)?,
            schema,
            change,
        })
    }

    fn single_read(&self, query: &Query, names: &mut Names) -> Option<(Kind, Explain)> {
        let Body::Select(select) = &query.body else { return None };
        let [FromItem::Table { rel, table, alias }] = select.from.as_slice() else { return None };
        let is_plain =
            query.with.is_empty() && query.offset.is_none() && select.grouping.is_none() && select.windows.is_empty();
        if !is_plain
            || select
                .targets
                .iter()
                .any(|target| target.hidden && (is_volatile(&target.expr) || target.expr.returns_set()))
        {
            return None;
        }
        let lock =
            row_locks(&query.locking).pop().map(|(_, strength, wait)| RowLock { table: table.clone(), strength, wait });
        let (lookup, mut explain) = self.lookup((table, *rel, alias), select.filter.as_ref(), lock.is_some(), names)?;
        let visible = || select.targets.iter().filter(|target| !target.hidden).map(|target| &target.expr);
        let read = visible().chain(&select.filter).flat_map(Expr::columns).map(|(_, column, _)| column);
        let columns = column_read_set(&lookup.shape, read).filter(|_| lock.is_none());
        let (targets, limit) = (simple(visible(), *rel)?, simple(&query.limit, *rel)?.into_vec().pop());
        for (_, title) in [(lock.is_some(), "LockRows"), (limit.is_some(), "Limit")].into_iter().filter(|node| node.0) {
            explain = Explain::new(title).over(explain);
        }
        Some((Kind::SingleRead(Box::new(SingleRead { lookup, targets, limit, lock, columns })), explain))
    }

    /// Plans the lookup of one row. A row that is locked before it is read needs its primary key.
    fn lookup(
        &self,
        (table, rel, alias): (&Arc<Table>, RelId, &Arc<str>),
        filter: Option<&Expr>,
        locks: bool,
        names: &mut Names,
    ) -> Option<(Lookup, Explain)> {
        if table.is_partitioned() {
            return None;
        }
        let (shape, mut conjuncts) =
            (self.shape(table), filter.filter(|filter| !filter.any(Expr::needs_query))?.conjuncts());
        conjuncts.sort_by_cached_key(|conjunct| conjunct.condition_cost());
        let given = Restrictions { conjuncts: &conjuncts, set_sizes: &[] };
        let access = AccessPlanner::new(&shape, rel, &TableStatistics::default()).paths(given, &[]).swap_remove(0);
        let Access { method: Method::Index(scan), used, .. } = &access else { return None };
        if !access.is_single() || locks && scan.index != IndexRef::Primary {
            return None;
        }
        let rest = || (0..conjuncts.len()).filter(|at| !used.contains(at)).map(|at| conjuncts[at]);
        names.add_table(rel, alias, table);
        let explain = Explain::scan(&shape, alias, scan)
            .estimated(access.cost)
            .with("Index Cond", used.iter().map(|at| conjuncts[*at]))
            .with("Filter", rest());
        Some((
            Lookup { index: scan.index, key: simple(&scan.operands, rel)?, filter: simple(rest(), rel)?, shape },
            explain,
        ))
    }
}
