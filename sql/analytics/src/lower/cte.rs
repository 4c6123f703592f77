//! Planning of common table expressions.
//!
//! A CTE with one reference is inlined. One with several references, or declared MATERIALIZED, is planned once and
//! [materialized](crate::materialize). A CTE that refers to columns of an outer query is computed for all tuples of its
//! domain at once, and its readers join on those columns.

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
use crate::materialize::{Materialized, MaterializedTable, work_tables};
use crate::value::{arrow_type, is_canonical};

/// Columns of outer queries, in the order of a domain.
type OuterColumns = Vec<(RelId, usize)>;

/// A CTE in scope.
pub(super) struct Item {
    cte: Arc<Cte>,
    /// The domain of the query that defines the CTE.
    domain: Option<Domain>,
    /// The materialization, once it has been planned.
    materialized: Option<MaterializedItem>,
    /// [`super::Lowered::is_ordered`], once it has been planned.
    is_ordered: bool,
}

#[derive(Clone)]
struct MaterializedItem {
    rows: Arc<Materialized>,
    columns: Vec<Slot>,
    domain: Vec<Slot>,
    outer: OuterColumns,
}

/// A recursive CTE whose recursive term is being planned.
pub(super) struct Working {
    id: CteId,
    name: String,
    types: Vec<Type>,
    /// The types of the outer columns, which follow the CTE's own.
    outer_types: Vec<Type>,
    outer: OuterColumns,
}

/// The plan and columns of one CTE reference.
struct Rows {
    plan: LogicalPlan,
    columns: Vec<Slot>,
    domain: Vec<Slot>,
    outer: OuterColumns,
    volatile: bool,
}

impl Lowerer {
    /// Brings CTEs into scope. The caller truncates `ctes` afterwards.
    pub(super) fn push_ctes(&mut self, items: &[Cte], domain: Option<&Domain>) {
        let item = |cte: &Cte| Item {
            cte: Arc::new(cte.clone()),
            domain: domain.cloned(),
            materialized: None,
            is_ordered: false,
        };
        self.ctes.extend(items.iter().map(item));
    }

    /// Returns whether a correlated CTE in scope has this relation in its domain.
    pub(super) fn has_item_by(&self, rel: RelId) -> bool {
        let dependent = self.ctes.iter().filter(|item| !item.cte.outer.is_empty());
        dependent.flat_map(|item| outer_columns(item.domain.as_ref())).any(|(own, _)| own == rel)
    }

    /// Returns an uncorrelated CTE if each reference may compute its own rows.
    pub(super) fn inlined_cte(&self, id: CteId) -> Option<Arc<Cte>> {
        let cte = &self.ctes.iter().rfind(|item| item.cte.id == id && item.materialized.is_none())?.cte;
        let is_inlined = !cte.materialized.unwrap_or(cte.references > 1) && !cte.recursive && cte.outer.is_empty();
        let is_repeatable =
            || self.working.is_empty() && !cte.query.any_expr(&mut |expr| super::scope::is_volatile(expr));
        (is_inlined && is_repeatable()).then(|| cte.clone())
    }

    /// Plans a reference to an uncorrelated CTE.
    pub(super) fn cte(&mut self, rel: RelId, id: CteId) -> Result<Plan, SqlError> {
        let rows = self.item_rows(id)?;
        self.cte_relation(&rows, rel, id)
    }

    fn cte_relation(&mut self, rows: &Rows, rel: RelId, id: CteId) -> Result<Plan, SqlError> {
        let mut plan = relation(rows.plan.clone(), rel, &rows.columns, rows.volatile);
        if self.ctes.iter().any(|item| item.cte.id == id && item.is_ordered) {
            self.record_positions(&mut plan, Name::Position(rel))?;
        }
        Ok(plan)
    }

    /// Joins a correlated CTE to `plan` on its outer columns.
    pub(super) fn join_correlated_cte(
        &mut self,
        plan: Plan,
        rel: RelId,
        id: CteId,
        kind: JoinType,
        on: &[cairn_sql_binder::tree::Expr],
    ) -> Result<Plan, SqlError> {
        let rows = self.item_rows(id)?;
        let right = self.cte_relation(&rows, rel, id)?;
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
        let place = place.ok_or_else(|| SqlError::internal("WITH query is not in scope"))?;
        if let Some(materialized) = self.ctes[place].materialized.clone() {
            // Even a CTE with one reference can get here, because NULLIF, BETWEEN and similar constructs duplicate
            // subqueries.
            materialized.rows.share();
            return self.read_materialized(&materialized);
        }
        let cte = self.ctes[place].cte.clone();
        let domain = match (&self.ctes[place].domain, cte.outer.is_empty()) {
            (_, true) => None,
            (Some(domain), false) => Some(narrowed(domain, &cte, &self.row_numbers)?),
            (None, false) => return Err(SqlError::internal("outer columns of WITH query are not in scope")),
        };
        let rows = match cte.recursive {
            true => {
                // An uncorrelated recursion may be endless under LIMIT, so nothing may sort it.
                self.ctes[place].is_ordered = domain.is_some();
                self.recursion(&cte, domain.as_ref())?
            }
            false => {
                let lowered = self.query(&cte.query, domain.as_ref())?;
                let mut lowered = self.sorted(lowered)?;
                self.ctes[place].is_ordered = lowered.is_ordered;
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
        // Each iteration of a recursive query reads the CTE again.
        let several = cte.references > 1 || !self.working.is_empty();
        let wanted = cte.materialized.unwrap_or(cte.references > 1);
        let is_unrepeatable = rows.volatile || !work_tables(&rows.plan).is_empty();
        if !(wanted || several && is_unrepeatable) {
            return Ok(rows);
        }
        let slots: Vec<Slot> = rows.columns.iter().chain(&rows.domain).cloned().collect();
        let (plan, mut columns) = self.renamed(rows.plan, &slots)?;
        let domain = columns.split_off(rows.columns.len());
        let materialized = Arc::new(Materialized::new(plan, Some(cte.name.clone()), !several));
        let materialized = MaterializedItem { rows: materialized, columns, domain, outer: rows.outer };
        self.ctes[place].materialized = Some(materialized.clone());
        self.read_materialized(&materialized)
    }

    fn read_materialized(&mut self, item: &MaterializedItem) -> Result<Rows, SqlError> {
        let table = format!("r{}", self.fresh());
        let provider = Arc::new(MaterializedTable(item.rows.clone()));
        let plan = LogicalPlanBuilder::scan(table.as_str(), provider_as_source(provider), None);
        let plan = plan.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)?;
        let named = |slot: &Slot| Slot { column: Column::new(Some(table.as_str()), &slot.column.name), ..slot.clone() };
        let slots: Vec<Slot> = item.columns.iter().chain(&item.domain).map(named).collect();
        let (plan, mut columns) = self.renamed(plan, &slots)?;
        let domain = columns.split_off(item.columns.len());
        Ok(Rows { plan, columns, domain, outer: item.outer.clone(), volatile: false })
    }

    /// Materializes a plan, so that it is computed once however often it is used. Column names are preserved.
    pub(super) fn materialize(&mut self, plan: &mut Plan) -> Result<(), SqlError> {
        let columns = plan.plan.schema().columns();
        let exprs = columns.iter().map(|column| Expr::Column(column.clone()).alias(&column.name)).collect();
        let is_volatile = plan.volatile;
        let rows = Materialized::new(project(plan.plan.clone(), exprs)?, None, false);
        let rows = Arc::new(if is_volatile { rows } else { rows.of_columns_read() });
        let table = format!("r{}", self.fresh());
        let scan =
            LogicalPlanBuilder::scan(table.as_str(), provider_as_source(Arc::new(MaterializedTable(rows))), None);
        let scan = scan.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)?;
        let exprs = columns.into_iter().map(|column| {
            let materialized = Expr::Column(Column::new(Some(table.as_str()), &column.name));
            materialized.alias_qualified(column.relation, column.name)
        });
        plan.plan = project(scan, exprs.collect())?;
        plan.volatile = false;
        plan.base = None;
        Ok(())
    }

    /// Plans a scan of a recursive query's work table.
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

    /// Plans a recursive CTE: the non-recursive term, then the recursive term until it returns no rows.
    fn recursion(&mut self, cte: &Cte, domain: Option<&Domain>) -> Result<Rows, SqlError> {
        let Body::SetOperation { kind: SetKind::Union, all, left, right } = &cte.query.body else {
            return Err(SqlError::internal("recursive query is not a UNION"));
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
        self.push_ctes(&cte.query.with, domain);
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
            return Err(SqlError::unsupported(
                "a recursive query that reads the working table of another recursive query",
            ));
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

/// Restricts a domain to the outer columns that the CTE uses, and to row numbers.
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
