//! Planning of a scan of a partitioned table.
//!
//! The join is planned with the estimates of one representative partition. The access path of each partition is chosen
//! only when an execution first reaches it, so that planning and memory do not grow with the number of partitions, and
//! each partition can use indexes of its own.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, ExprSort, RelId};
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::partition::{ColumnMap, Strategy};
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::Planner;
use super::access::{Access, AccessPlanner, Method, OPEN_RANGE, Restrictions};
use super::conjunct::{Conjunct, Conjuncts, is_movable, relations};
use super::cost::Cost;
use super::input::{Input, Source, in_test_order};
use super::terms::{TermFinder, Test};
use crate::catalog_context;
use crate::shape::TableShape;
use crate::statistics::TableStatistics;

/// The relation whose columns are the values of [`PartitionScan::subqueries`]. It is above those of a bound statement.
pub(crate) const SUBQUERY_VALUES: RelId = RelId((3 << 30) - 1);

/// The decisions for a scan of a partitioned table.
pub(crate) struct PartitionScan {
    pub(crate) rel: RelId,
    pub(crate) table: Arc<Table>,
    /// The conjuncts that each partition's scan enforces, as they were written.
    pub(crate) pushed: Conjuncts,
    /// The same conjuncts without subqueries, each with whether it must be tested or only serves to find rows.
    pub(crate) conditions: Vec<(Expr, bool)>,
    /// The positions of the conditions that the sample of the representative partition shows to be the best bounds.
    pub(crate) preferred: Vec<usize>,
    /// The subqueries that were taken from them. They are evaluated once, before the first partition is read.
    pub(crate) subqueries: Vec<Expr>,
    /// The order of the returned rows, by columns of the table.
    pub(crate) order: Vec<ExprSort>,
    /// The representative partition, its access path and the conjuncts that bound it.
    pub(crate) sample: (Arc<Table>, Access, Conjuncts),
}

/// The access path of one partition.
pub(crate) struct BranchPath {
    pub(crate) method: Method,
    /// The positions of the conditions that the method enforces.
    pub(crate) enforced: Vec<usize>,
    /// Whether the method returns the rows in the requested order.
    pub(crate) is_sorted: bool,
}

/// Chooses the access path of one partition. See [`PartitionScan::preferred`].
pub(crate) fn branch_path(
    shape: &TableShape,
    rel: RelId,
    conjuncts: &[&Expr],
    preferred: &[usize],
    order: &[ExprSort],
) -> BranchPath {
    let is_preferred = |path: &Access| path.is_single() || preferred.iter().all(|at| path.used.contains(at));
    let mut best = default_path(shape, rel, conjuncts, order);
    if !is_preferred(&best.0) {
        let always = Expr::Const(Datum::Bool(true), Type::plain(TypeId::BOOL));
        let only: Vec<&Expr> =
            (0..conjuncts.len()).map(|at| if preferred.contains(&at) { conjuncts[at] } else { &always }).collect();
        let (mut path, is_sorted) = default_path(shape, rel, &only, order);
        path.enforced.retain(|at| preferred.contains(at));
        if is_preferred(&path) {
            best = (path, is_sorted);
        }
    }
    BranchPath { method: best.0.method, enforced: best.0.enforced, is_sorted: best.1 }
}

/// Returns the best path without statistics, and whether it provides the order.
fn default_path(shape: &TableShape, rel: RelId, conjuncts: &[&Expr], order: &[ExprSort]) -> (Access, bool) {
    let statistics = TableStatistics::default();
    let (planner, given) = (AccessPlanner::new(shape, rel, &statistics), Restrictions { conjuncts, set_sizes: &[] });
    // A choice among sorted scans needs registers of its own, which the running plan does not have.
    let is_usable =
        |path: &Access| path.sorted == order.len() && (order.is_empty() || !matches!(path.method, Method::Choice(_)));
    match planner.paths(given, order).into_iter().find(is_usable) {
        Some(path) => (path, true),
        None => (planner.paths(given, &[]).swap_remove(0), false),
    }
}

/// Replaces the subqueries and routine calls that do not read `rel` with columns of [`SUBQUERY_VALUES`].
fn without_subqueries(expr: Expr, rel: RelId, taken: &mut Vec<Expr>) -> Result<Expr, SqlError> {
    fn over_elements(test: Expr) -> Result<Expr, SqlError> {
        match test {
            Expr::SubColumn(_, ty) => Ok(Expr::Element(ty)),
            other => other.map_children(&mut over_elements),
        }
    }
    let reads_element = |part: &Expr| matches!(part, Expr::Element(_) | Expr::Operand(_) | Expr::SubColumn(..));
    match expr {
        Expr::QuantifiedSubquery { subquery, test, all: false }
            if let [column] = &subquery.query.columns[..]
                && let Some(ty) = column.ty.id.array().filter(|_| !column.ty.id.nests())
                && subquery.outer.iter().all(|(own, ..)| *own != rel)
                && !test.any(|part| matches!(part, Expr::Element(_))) =>
        {
            let array = without_subqueries(Expr::ArraySubquery(subquery, Type::plain(ty)), rel, taken)?;
            Ok(Expr::Quantified { array: Box::new(array), test: Box::new(over_elements(*test)?), all: false })
        }
        value if value.needs_query() && !relations(&value).contains(&rel) && !value.any(reads_element) => {
            let column = Expr::Column(SUBQUERY_VALUES, taken.len(), value.ty());
            taken.push(value);
            Ok(column)
        }
        other => other.map_children(&mut |child| without_subqueries(child, rel, taken)),
    }
}

impl Planner<'_> {
    /// Returns the cheapest plan for a partitioned table, followed by alternatives that provide more of the order.
    pub(super) fn partition_inputs(
        &self,
        rel: RelId,
        table: &Arc<Table>,
        conjuncts: &[Rc<Conjunct>],
        order: &[ExprSort],
    ) -> Vec<Rc<Input>> {
        let is_stored = |own: RelId, column: usize| own == rel && column < table.columns.len();
        let is_hidden = |(own, column, _): &(RelId, usize, Type)| *own == rel && !is_stored(*own, *column);
        let (hidden, plain): (Conjuncts, Conjuncts) =
            conjuncts.iter().cloned().partition(|conjunct| conjunct.expr.columns().iter().any(is_hidden));
        let is_column = |key: &&ExprSort| matches!(key.expr, Expr::Column(own, column, _) if is_stored(own, column));
        let order = &order[..order.iter().take_while(is_column).count()];
        let keys = table.partition_key().into_iter().flat_map(|key| key.columns.iter());
        let keys: Vec<usize> = keys.filter_map(|key| key.column()).collect();
        let (sample, visited, unsampled) = match self.prune_by_constants((table, rel), &keys, &plain) {
            Some((sample, visited)) => (sample, visited, &[][..]),
            None => (self.representative(table), self.partitions_visited(rel, table, &plain), &keys[..]),
        };
        let is_sampled = self.statistics(&sample).sample.is_some();
        let range_key = table.partition_key().filter(|key| key.strategy == Strategy::Range);
        let follows_bounds = range_key.zip(order.first()).is_some_and(
            |(key, first)| matches!(first.expr, Expr::Column(_, column, _) if key.columns[0].column() == Some(column)),
        );
        let input = |of_sample: Rc<Input>| {
            let Input { source: Source::Table(_, _, access, used), cost, analytics_surcharge, sorted, .. } =
                Rc::into_inner(of_sample)?
            else {
                return None;
            };
            let (mut pushed, mut conditions, mut subqueries, mut rest) =
                (Vec::new(), Vec::new(), Vec::new(), hidden.clone());
            for conjunct in &plain {
                let (is_used, before) = (used.iter().any(|own| Rc::ptr_eq(own, conjunct)), subqueries.len());
                let expr = match is_used {
                    true => without_subqueries(conjunct.expr.clone(), rel, &mut subqueries).ok(),
                    false => Some(conjunct.expr.clone()),
                };
                if let Some(expr) = expr.filter(is_movable) {
                    conditions.push((expr, !conjunct.is_implied));
                    pushed.push(conjunct.clone());
                } else {
                    subqueries.truncate(before);
                    rest.push(conjunct.clone());
                }
            }
            let bounds_scan = |at: &usize| is_sampled && used.iter().any(|own| Rc::ptr_eq(own, &pushed[*at]));
            let preferred = (0..pushed.len()).filter(bounds_scan).collect();
            let startup = if sorted > 0 && !follows_bounds { cost.startup * visited } else { cost.startup };
            // A unique key of the parent finds one row, however many partitions are searched.
            let rows = if access.is_single() { cost.rows } else { cost.rows * visited };
            let cost = Cost { rows, startup, total: cost.total * visited, once: cost.once };
            let (table, order, sample) = (table.clone(), order[..sorted].to_vec(), (sample.clone(), access, used));
            let scan = PartitionScan { rel, table, pushed, conditions, preferred, subqueries, order, sample };
            Some(Rc::new(Input {
                source: Source::Partitions(Box::new(scan)),
                filter: in_test_order(&rest),
                enforced: Vec::new(),
                cost,
                analytics_surcharge: analytics_surcharge * visited,
                sorted,
            }))
        };
        self.table_inputs(rel, &sample, &plain, order, None, unsampled).into_iter().filter_map(input).collect()
    }

    /// Returns a representative of the partitions that remain and their number, if all conditions on the key columns
    /// compare them with constants. The representative's sample then applies to those columns too.
    fn prune_by_constants(
        &self,
        (table, rel): (&Arc<Table>, RelId),
        keys: &[usize],
        conjuncts: &[Rc<Conjunct>],
    ) -> Option<(Arc<Table>, f64)> {
        let reads_key = |expr: &&Expr| expr.columns().iter().any(|(own, at, _)| *own == rel && keys.contains(at));
        let on_key: Vec<&Expr> = conjuncts.iter().map(|conjunct| &conjunct.expr).filter(reads_key).collect();
        if on_key.is_empty() {
            return None;
        }
        let pruning = catalog_context::with(self.catalog, |context| {
            let (settings, is_known) = (BindSettings::default(), |value: &Expr| matches!(value, Expr::Const(..)));
            Binder::new(self.catalog, &settings, context, Vec::new()).pruning((table, rel), &on_key, &is_known)
        });
        let value = |operand: &Expr| if let Expr::Const(value, _) = operand { Some(value.clone()) } else { None };
        let operands: Option<Vec<Datum>> = pruning.operands.iter().map(value).collect();
        let operands = operands.filter(|_| pruning.used.len() == on_key.len())?;
        let remaining = self.catalog.prune(table, &pruning.restrictions, &operands).ok()?;
        // The first partition may match only in part, and the later ones may still be empty.
        let candidates = [0, 1, remaining.len() / 2].into_iter().filter_map(|at| remaining.get(at).copied());
        let usable = candidates.filter(|own| ColumnMap::new(table, own).is_identity());
        Some((usable.max_by_key(|own| self.statistics(own).row_count())?.clone(), remaining.len() as f64))
    }

    /// Returns the largest of the first, a middle and the last partition. It must have the parent's column positions;
    /// otherwise the parent stands in for it.
    fn representative(&self, table: &Arc<Table>) -> Arc<Table> {
        if table.partitioning.includes_children {
            let members = self.catalog.prune(table, &[], &[]).unwrap_or_default().into_iter();
            let usable = members.filter(|own| ColumnMap::new(table, own).is_identity()).take(3);
            return usable.max_by_key(|own| self.statistics(own).row_count()).unwrap_or(table).clone();
        }
        let leaf = |halves: usize| {
            let mut own = table;
            while own.is_partitioned() {
                let partitions = self.catalog.partitions(own);
                own = *partitions.get(partitions.len().saturating_sub(1) * halves / 2)?;
            }
            ColumnMap::new(table, own).is_identity().then_some(own)
        };
        (0..3).filter_map(leaf).max_by_key(|own| self.statistics(own).row_count()).unwrap_or(table).clone()
    }

    /// Estimates the number of partitions that remain after pruning by the table's own key.
    fn partitions_visited(&self, rel: RelId, table: &Arc<Table>, conjuncts: &[Rc<Conjunct>]) -> f64 {
        if table.partitioning.includes_children {
            return 1.0 + cairn_sql_catalog::inheritance::descendants(self.catalog, table.oid).len() as f64;
        }
        let exprs: Vec<&Expr> = conjuncts.iter().map(|conjunct| &conjunct.expr).collect();
        let terms = TermFinder::new(&self.shape(table), rel).terms(&exprs);
        let first = table.partition_key().and_then(|key| key.columns.first()?.column());
        let all = self.catalog.partitions(table).len() as f64;
        let remaining = |test: &Test<'_>| match test {
            Test::Equal(_) | Test::IsNull => 1.0,
            Test::OneOf(values) => values.len() as f64,
            Test::NotNull | Test::Like(_) => all,
            _ => all * OPEN_RANGE,
        };
        let on_key = terms.iter().filter(|term| Some(term.column) == first);
        on_key.map(|term| remaining(&term.test)).fold(all, f64::min).max(1.0)
    }
}
