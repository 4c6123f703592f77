//! WITH items where they are read.
//!
//! An item that is read once is planned in its place, as if it stood there. One that is read more often, or is MATERIALIZED,
//! is planned once and its rows are [kept](crate::kept). An item may use columns from outside of the query with the WITH: then
//! it is computed for all tuples of them at once, and whoever reads it joins it by them.

use std::sync::Arc;

use cairn_sql_binder::tree::{Body, Cte, CteId, RelId, SetKind};
use cairn_sql_types::{SqlError, Type};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::{Column, JoinType};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use rustc_hash::FxHashSet;

use super::build::{aggregate, conjunction, join_plans, project};
use super::from::relation;
use super::scope::{Name, Plan, Slot};
use super::{Domain, Lowerer};
use crate::error;
use crate::kept::{Kept, KeptTable, work_tables};
use crate::value::{arrow_type, is_canonical};

/// Columns of outer queries, in the order of a domain.
type OuterColumns = Vec<(RelId, usize)>;

/// A WITH item in sight.
pub(super) struct Item {
    cte: Arc<Cte>,
    /// What the query with the WITH uses from outside.
    domain: Option<Domain>,
    /// Planned before.
    kept: Option<KeptItem>,
}

#[derive(Clone)]
struct KeptItem {
    rows: Arc<Kept>,
    columns: Vec<Slot>,
    domain: Vec<Slot>,
    outer: OuterColumns,
}

/// A recursive item whose own rows are being planned.
pub(super) struct Working {
    id: CteId,
    name: String,
    types: Vec<Type>,
    /// Types of the outer columns, which stand behind the item's own.
    outer_types: Vec<Type>,
    outer: OuterColumns,
}

/// An item's rows.
struct Rows {
    plan: LogicalPlan,
    columns: Vec<Slot>,
    domain: Vec<Slot>,
    outer: OuterColumns,
    volatile: bool,
}

impl Lowerer {
    /// Brings items into sight; whoever does cuts `ctes` back.
    pub(super) fn bring_items(&mut self, items: &[Cte], domain: Option<&Domain>) {
        let item = |cte: &Cte| Item { cte: Arc::new(cte.clone()), domain: domain.cloned(), kept: None };
        self.ctes.extend(items.iter().map(item));
    }

    /// Is an item in sight computed for each value of this relation's column?
    pub(super) fn has_item_by(&self, rel: RelId) -> bool {
        let dependent = self.ctes.iter().filter(|item| !item.cte.outer.is_empty());
        dependent.flat_map(|item| outer_columns(item.domain.as_ref())).any(|(own, _)| own == rel)
    }

    /// An item that uses nothing from outside, as a relation.
    pub(super) fn cte(&mut self, rel: RelId, id: CteId) -> Result<Plan, SqlError> {
        let rows = self.item_rows(id)?;
        Ok(relation(rows.plan, rel, &rows.columns, rows.volatile))
    }

    /// Every row with the item's rows for its outer columns.
    pub(super) fn cte_beside(
        &mut self,
        plan: Plan,
        rel: RelId,
        id: CteId,
        kind: JoinType,
        on: &[cairn_sql_binder::tree::Expr],
    ) -> Result<Plan, SqlError> {
        let rows = self.item_rows(id)?;
        let right = relation(rows.plan, rel, &rows.columns, rows.volatile);
        let outer = rows.outer.iter().map(|(rel, column)| Ok(plan.slot(&Name::Column(*rel, *column))?.column.clone()));
        let keys =
            (outer.collect::<Result<_, SqlError>>()?, rows.domain.iter().map(|slot| slot.column.clone()).collect());
        let mut both = plan.clone();
        both.scope.extend(right.scope.iter().map(|(name, slot)| (name.clone(), slot.clone())));
        let on = on.iter().map(|condition| both.condition(condition, &self.run)).collect::<Result<Vec<_>, _>>()?;
        let joined = join_plans(plan.plan.clone(), right.plan.clone(), kind, keys, conjunction(on), true)?;
        self.joined(plan, right, kind, joined)
    }

    fn item_rows(&mut self, id: CteId) -> Result<Rows, SqlError> {
        if let Some(working) = self.working.iter().rposition(|working| working.id == id) {
            return self.work_table(working);
        }
        let place = self.ctes.iter().rposition(|item| item.cte.id == id);
        let place = place.ok_or_else(|| SqlError::internal("a WITH item that is not in sight"))?;
        if let Some(kept) = self.ctes[place].kept.clone() {
            // Also one that is named once: NULLIF, BETWEEN and the like repeat a subquery.
            kept.rows.share();
            return self.read_kept(&kept);
        }
        let cte = self.ctes[place].cte.clone();
        let domain = match (&self.ctes[place].domain, cte.outer.is_empty()) {
            (_, true) => None,
            (Some(domain), false) => Some(narrowed(domain, &cte, &self.row_numbers)?),
            (None, false) => return Err(SqlError::internal("a WITH item whose outer columns are not in sight")),
        };
        let rows = match cte.recursive {
            true => self.recursion(&cte, domain.as_ref())?,
            false => {
                let lowered = self.query(&cte.query, domain.as_ref())?;
                let mut lowered = self.sorted(lowered)?;
                lowered.columns.truncate(cte.query.columns.len());
                Rows {
                    plan: lowered.plan,
                    columns: lowered.columns,
                    domain: lowered.domain,
                    outer: outer_columns(domain.as_ref()),
                    volatile: lowered.volatile,
                }
            }
        };
        // Every step of a recursion reads anew.
        let several = cte.references > 1 || !self.working.is_empty();
        let wanted = cte.materialized.unwrap_or(cte.references > 1);
        let is_unrepeatable = rows.volatile || !work_tables(&rows.plan).is_empty();
        if !(wanted || several && is_unrepeatable) {
            return Ok(rows);
        }
        let slots: Vec<Slot> = rows.columns.iter().chain(&rows.domain).cloned().collect();
        let (plan, mut columns) = self.renamed(rows.plan, &slots)?;
        let domain = columns.split_off(rows.columns.len());
        let kept = Arc::new(Kept::new(plan, Some(cte.name.clone()), !several));
        let kept = KeptItem { rows: kept, columns, domain, outer: rows.outer };
        self.ctes[place].kept = Some(kept.clone());
        self.read_kept(&kept)
    }

    fn read_kept(&mut self, item: &KeptItem) -> Result<Rows, SqlError> {
        let table = format!("r{}", self.fresh());
        let provider = Arc::new(KeptTable(item.rows.clone()));
        let plan = LogicalPlanBuilder::scan(table.as_str(), provider_as_source(provider), None);
        let plan = plan.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)?;
        let named = |slot: &Slot| Slot { column: Column::new(Some(table.as_str()), &slot.column.name), ..slot.clone() };
        let slots: Vec<Slot> = item.columns.iter().chain(&item.domain).map(named).collect();
        let (plan, mut columns) = self.renamed(plan, &slots)?;
        let domain = columns.split_off(item.columns.len());
        Ok(Rows { plan, columns, domain, outer: item.outer.clone(), volatile: false })
    }

    /// Has a plan's rows computed only once, however often the plan is used. Its columns keep their names.
    pub(super) fn keep(&mut self, plan: &mut Plan) -> Result<(), SqlError> {
        let columns = plan.plan.schema().columns();
        let exprs = columns.iter().map(|column| Expr::Column(column.clone()).alias(&column.name)).collect();
        let is_volatile = plan.volatile;
        let rows = Kept::new(project(plan.plan.clone(), exprs)?, None, false);
        let rows = Arc::new(if is_volatile { rows } else { rows.of_columns_read() });
        let table = format!("r{}", self.fresh());
        let scan = LogicalPlanBuilder::scan(table.as_str(), provider_as_source(Arc::new(KeptTable(rows))), None);
        let scan = scan.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)?;
        let exprs = columns.into_iter().map(|column| {
            let kept = Expr::Column(Column::new(Some(table.as_str()), &column.name));
            kept.alias_qualified(column.relation, column.name)
        });
        plan.plan = project(scan, exprs.collect())?;
        plan.volatile = false;
        plan.base = None;
        Ok(())
    }

    /// The rows of the last step of a recursion.
    fn work_table(&mut self, place: usize) -> Result<Rows, SqlError> {
        let Working { name, types, outer_types, outer, .. } = &self.working[place];
        let (name, width, outer) = (name.clone(), types.len(), outer.clone());
        let types: Vec<Type> = types.iter().chain(outer_types).copied().collect();
        let field = |(number, ty): (usize, &Type)| Field::new(format!("w{number}"), arrow_type(ty.id), true);
        let schema = Schema::new(types.iter().enumerate().map(field).collect::<Vec<_>>());
        let table = Arc::new(CteWorkTable::new(&name, Arc::new(schema)));
        let plan = LogicalPlanBuilder::scan(name.as_str(), provider_as_source(table), None);
        let plan = plan.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)?;
        let slot = |(number, ty): (usize, &Type)| {
            let column = Column::new(Some(name.as_str()), format!("w{number}"));
            Slot { column, ty: *ty, nullable: true }
        };
        let slots: Vec<Slot> = types.iter().enumerate().map(slot).collect();
        let (plan, mut columns) = self.renamed(plan, &slots)?;
        let domain = columns.split_off(width);
        Ok(Rows { plan, columns, domain, outer, volatile: false })
    }

    /// A recursive item: the first term, then the step over the rows before, until there are none.
    fn recursion(&mut self, cte: &Cte, domain: Option<&Domain>) -> Result<Rows, SqlError> {
        let Body::SetOperation { kind: SetKind::Union, all, left, right } = &cte.query.body else {
            return Err(SqlError::internal("a recursive query that is no UNION"));
        };
        if cte.query.limit.is_some() || cte.query.offset.is_some() || !cte.query.order_by.is_empty() {
            return Err(SqlError::unsupported("ORDER BY, LIMIT or OFFSET in a recursive query"));
        }
        let types: Vec<Type> = cte.query.columns.iter().map(|column| column.ty).collect();
        let outer_types: Vec<Type> =
            domain.iter().flat_map(|domain| &domain.columns).map(|(_, slot)| slot.ty).collect();
        let has_equal_bytes = |ty: &Type| is_canonical(ty.id) || ty.id.element().is_some_and(is_canonical);
        if !all && !types.iter().all(has_equal_bytes) {
            return Err(SqlError::unsupported("a recursive query with UNION over columns of these types"));
        }
        let depth = self.ctes.len();
        self.bring_items(&cte.query.with, domain);
        let name = format!("w{}", self.fresh());
        let outer = outer_columns(domain);
        let mut volatile = false;
        let mut term = |this: &mut Self, query| {
            let lowered = this.query(query, domain)?;
            volatile |= lowered.volatile;
            let slots = lowered.columns.iter().take(types.len()).chain(&lowered.domain).enumerate();
            let exprs = slots.map(|(number, slot)| slot.expr().alias(format!("w{number}"))).collect();
            project(lowered.plan, exprs)
        };
        let first = term(self, left)?;
        self.working.push(Working {
            id: cte.id,
            name: name.clone(),
            types: types.clone(),
            outer_types: outer_types.clone(),
            outer: outer.clone(),
        });
        let step = term(self, right);
        self.working.pop();
        self.ctes.truncate(depth);
        let step = step?;
        if work_tables(&step).iter().any(|read| *read != name) {
            return Err(SqlError::unsupported("a recursive query that uses the last step of another one"));
        }
        let plan = LogicalPlanBuilder::from(first).to_recursive_query(name, step, !all);
        let plan = plan.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)?;
        let columns = plan.schema().columns().into_iter().zip(types.iter().chain(&outer_types));
        let slots: Vec<Slot> = columns.map(|(column, ty)| Slot { column, ty: *ty, nullable: true }).collect();
        let (plan, mut columns) = self.renamed(plan, &slots)?;
        let domain = columns.split_off(types.len());
        Ok(Rows { plan, columns, domain, outer, volatile })
    }
}

fn outer_columns(domain: Option<&Domain>) -> OuterColumns {
    domain.iter().flat_map(|domain| &domain.columns).map(|(column, _)| *column).collect()
}

/// The tuples of those outer columns that an item uses, and of the numbers of rows.
fn narrowed(domain: &Domain, cte: &Cte, numbers: &[RelId]) -> Result<Domain, SqlError> {
    let uses = |(rel, column): &(RelId, usize)| {
        numbers.contains(rel) || cte.outer.iter().any(|(r, c, _)| r == rel && c == column)
    };
    let columns: Vec<_> = domain.columns.iter().filter(|(column, _)| uses(column)).cloned().collect();
    if columns.len() == domain.columns.len() {
        return Ok(domain.clone());
    }
    let mut seen = FxHashSet::default();
    let keys = columns.iter().map(|(_, slot)| slot.expr()).filter(|key| seen.insert(key.clone())).collect();
    Ok(Domain { plan: aggregate(domain.plan.clone(), keys, Vec::new())?, columns })
}
