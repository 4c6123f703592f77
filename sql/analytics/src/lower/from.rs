//! Planning of FROM: scans, outer joins and LATERAL.
//!
//! Inner joins are flattened into units and conditions, which `order` then joins. An outer join is one unit. A LATERAL
//! item is joined once the relations that it refers to are available.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr as Tree, FromItem, JoinKind, Query, ROW_ID_COLUMN, RelId, Subquery};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::{SqlError, Type, TypeId};
use datafusion::common::{Column, JoinType};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder};
use rustc_hash::FxHashSet;

use super::build::{conjunction, has_subquery, join_plans, one_row, rels};
use super::condition::{conjuncts, implied};
use super::order::{Unit, Waiting};
use super::outer::{Late, is_anti_join, make_inner, postpone, take_guards, with_guards};
use super::scope::{Name, Plan, Slot, is_volatile};
use super::{Domain, Lowerer};
use crate::context::Run;
use crate::error;
use crate::leaf::Leaf;
use crate::leaf::source::Source;

/// Assumed rows of a relation without an estimate.
const UNKNOWN_ROWS: usize = 10_000;
/// Assumed rows of a domain.
const DOMAIN_ROWS: usize = 1000;

impl Lowerer {
    /// Joins all items and applies the conditions without subqueries. Returns the conditions with subqueries that
    /// remain.
    pub(super) fn from(
        &mut self,
        items: &[FromItem],
        conditions: Vec<Tree>,
        domain: Option<&Domain>,
    ) -> Result<(Plan, Vec<Tree>), SqlError> {
        let mut flat = Vec::new();
        let mut all = conditions;
        items.iter().for_each(|item| flatten(item, &self.run, &mut flat, &mut all));
        make_inner(&mut flat, &mut all, &self.run);
        let outer = postpone(&mut flat, &mut all, &self.run);
        let (mut late, mut open): (Vec<Tree>, Vec<Tree>) =
            all.into_iter().partition(|condition| has_subquery(condition) || is_volatile(condition));
        let implied: Vec<Tree> = open.iter().flat_map(|condition| implied(condition, &self.run)).collect();
        open.extend(implied);
        let mut units = Vec::new();
        let mut waiting = Vec::new();
        if let Some(domain) = domain.filter(|domain| !domain.columns.is_empty()) {
            let (plan, _) = self.domain_plan(domain)?;
            let rels = domain.columns.iter().map(|((rel, _), _)| *rel).collect();
            units.push(Unit::new(plan, rels, DOMAIN_ROWS));
        }
        for item in flat {
            let mut own = FxHashSet::default();
            defined(item, &mut own);
            let needs: FxHashSet<RelId> = used(item).into_iter().filter(|rel| !own.contains(rel)).collect();
            match needs.is_empty() {
                true => {
                    let guards = self.take_guards(item, [&mut open, &mut late]);
                    units.push(self.unit(item, own, &open, guards)?);
                }
                false => waiting.push(Waiting { item, needs, rels: own }),
            }
        }
        for unit in &mut units {
            self.apply(unit, &mut open)?;
        }
        let mut late = self.early_semijoins(&mut units, late)?;
        let mut unit = self.in_order(units, waiting, &mut open, &mut late)?;
        for Late { right, on } in outer {
            unit.plan = self.outer_join_to(unit.plan, JoinKind::Left, right, Some(on), &open)?;
            defined(right, &mut unit.rels);
            self.apply(&mut unit, &mut open)?;
        }
        // The remaining conditions refer to no column of these items; otherwise a unit would have applied them.
        self.filters(&mut unit.plan, &open)?;
        let (volatile, late): (Vec<Tree>, Vec<Tree>) = late.into_iter().partition(|condition| !has_subquery(condition));
        self.filters(&mut unit.plan, &volatile)?;
        Ok((unit.plan, late))
    }

    /// Takes the [guards](take_guards) of an item from both lists of conditions.
    pub(super) fn take_guards(&self, item: &FromItem, lists: [&mut Vec<Tree>; 2]) -> Vec<Tree> {
        lists.map(|conditions| take_guards(item, conditions, &|id| self.inlined_cte(id))).concat()
    }

    /// Plans an item that does not refer to other items. It applies none of `open`, but may copy them. `guards`
    /// filter the preserved side of an outer join.
    fn unit(
        &mut self,
        item: &FromItem,
        rels: FxHashSet<RelId>,
        open: &[Tree],
        guards: Vec<Tree>,
    ) -> Result<Unit, SqlError> {
        let (plan, rows) = match item {
            FromItem::Table { rel, table, .. } if table.is_append_relation() => {
                let is_mine = |condition: &&Tree| super::build::rels(condition).into_iter().eq([*rel]);
                self.partitions(table, *rel, &open.iter().filter(is_mine).cloned().collect::<Vec<_>>())?
            }
            FromItem::Table { rel, table, .. } => {
                let source = Source::Table(table.clone());
                let all = self.run.rows_of(&source, &[])?;
                let is_mine =
                    |condition: &&Tree| super::build::rels(condition).into_iter().eq([*rel]) && !has_row_id(condition);
                let mine: Vec<Tree> = open.iter().filter(is_mine).cloned().collect();
                let rows = if mine.is_empty() { all } else { self.run.rows_of(&source, &mine)? };
                let unit = Unit::new(self.table(table, *rel)?, rels, rows);
                return Ok(unit.with_keys(table, *rel, all));
            }
            FromItem::System { rel, relation } => {
                let columns = relation.columns.iter().map(|(_, ty)| Type::plain(*ty)).collect::<Vec<_>>();
                let source = Source::System(relation);
                let rows = self.run.rows_of(&source, &[])?;
                (self.leaf(source, *rel, &columns)?, rows)
            }
            FromItem::Sequence { rel, sequence } => {
                let columns = [TypeId::INT8, TypeId::INT8, TypeId::BOOL].map(Type::plain);
                (self.leaf(Source::Sequence(sequence.clone()), *rel, &columns)?, 1)
            }
            FromItem::File { rel, file } => {
                let columns = file.columns().iter().map(|(_, ty)| *ty).collect::<Vec<_>>();
                let source = Source::File(file.clone());
                let rows = self.run.rows_of(&source, &[])?;
                (self.leaf(source, *rel, &columns)?, rows)
            }
            FromItem::Subquery { rel, subquery, .. } => {
                let guarded = with_guards(&subquery.query, *rel, open, &|id| self.inlined_cte(id));
                (self.derived(*rel, guarded.as_ref().unwrap_or(&subquery.query))?, UNKNOWN_ROWS)
            }
            FromItem::Cte { rel, cte, .. } => {
                let inlined = |id| self.inlined_cte(id);
                match inlined(*cte).and_then(|own| with_guards(&own.query, *rel, open, &inlined)) {
                    Some(guarded) => (self.derived(*rel, &guarded)?, UNKNOWN_ROWS),
                    None => (self.cte(*rel, *cte)?, UNKNOWN_ROWS),
                }
            }
            FromItem::Function { rel, calls, columns, ordinality, .. } => {
                (self.function(one_row(), *rel, calls, columns, *ordinality)?, 100)
            }
            FromItem::Join { kind: JoinKind::Right, left, right, on }
                if !guards.is_empty() || is_anti_join(left, on.as_ref(), open) =>
            {
                let preserved = self.filtered_side(right, guards)?;
                (self.outer_join_to(preserved, JoinKind::Left, left, on.as_ref(), open)?, UNKNOWN_ROWS)
            }
            FromItem::Join { kind, left, right, on } => {
                let left = self.filtered_side(left, guards)?;
                (self.outer_join_to(left, *kind, right, on.as_ref(), open)?, UNKNOWN_ROWS)
            }
        };
        Ok(Unit::new(plan, rels, rows))
    }

    /// Joins an item that refers to columns of `current`. `guards` filter the preserved side of an outer join.
    pub(super) fn dependent(&mut self, current: Plan, item: &FromItem, guards: Vec<Tree>) -> Result<Plan, SqlError> {
        match item {
            FromItem::Subquery { rel, subquery, .. } => self.lateral(current, *rel, subquery, JoinType::Inner, &[]),
            FromItem::Function { rel, calls, columns, ordinality, .. } => {
                self.function(current, *rel, calls, columns, *ordinality)
            }
            FromItem::Cte { rel, cte, .. } => self.join_correlated_cte(current, *rel, *cte, JoinType::Inner, &[]),
            FromItem::Join { kind: JoinKind::Left, left: preserved, right: nullable, on }
            | FromItem::Join { kind: JoinKind::Right, left: nullable, right: preserved, on } => {
                let preserved = self.dependent_side(current, preserved, guards)?;
                self.outer_join_to(preserved, JoinKind::Left, nullable, on.as_ref(), &[])
            }
            FromItem::Join { .. } => Err(SqlError::unsupported("a FULL JOIN that uses columns of an outer query")),
            _ => Err(SqlError::internal("unexpected lateral reference in FROM item")),
        }
    }

    /// Plans an outer join whose left side is already planned. The caller applies `above` to its rows.
    fn outer_join_to(
        &mut self,
        mut left_plan: Plan,
        kind: JoinKind,
        right: &FromItem,
        on: Option<&Tree>,
        above: &[Tree],
    ) -> Result<Plan, SqlError> {
        let kind = match kind {
            JoinKind::Left => JoinType::Left,
            JoinKind::Right => JoinType::Right,
            JoinKind::Full => JoinType::Full,
            JoinKind::Inner | JoinKind::Cross => {
                return Err(SqlError::internal("unexpected inner join in outer join planning"));
            }
        };
        let mut conditions = Vec::new();
        if let Some(on) = on {
            conjuncts(on, &self.run, &mut conditions);
        }
        let mut own = FxHashSet::default();
        defined(right, &mut own);
        let depends = used(right).into_iter().any(|rel| !own.contains(&rel));
        if depends {
            if conditions.iter().any(has_subquery) {
                return Err(SqlError::unsupported("a subquery in the condition of this outer join"));
            }
            return match (kind, right) {
                (JoinType::Left, FromItem::Subquery { rel, subquery, .. }) => {
                    self.lateral(left_plan, *rel, subquery, kind, &conditions)
                }
                (JoinType::Left, FromItem::Function { rel, calls, columns, ordinality, .. }) => {
                    self.left_join_function(left_plan, *rel, calls, columns, *ordinality, &conditions)
                }
                (JoinType::Left, FromItem::Cte { rel, cte, .. }) => {
                    self.join_correlated_cte(left_plan, *rel, *cte, kind, &conditions)
                }
                _ => Err(SqlError::unsupported("this outer join with outer references in its inner side")),
            };
        }
        let mut right_plan = self.filtered_side(right, Vec::new())?;
        if conditions.iter().any(has_subquery) {
            let (on, difficult) = self.on_without_subqueries(&mut left_plan, &mut right_plan, conditions)?;
            if !difficult.is_empty() {
                return self.join_by_pairs(left_plan, right_plan, kind, &on, difficult);
            }
            conditions = on;
        }
        // Conditions on the nullable side alone can filter it before the join.
        if kind == JoinType::Left {
            let (mine, others): (Vec<Tree>, Vec<Tree>) = conditions.into_iter().partition(|condition| {
                let rels = rels(condition);
                rels.is_subset(&own) && !is_volatile(condition)
            });
            self.filters(&mut right_plan, &mine)?;
            conditions = others;
            if is_anti_join(right, on, above) {
                return self.unmatched_rows(left_plan, right_plan, &conditions);
            }
        }
        self.join(left_plan, right_plan, kind, &conditions)
    }

    /// Plans one side of an outer join, and applies conditions to it.
    fn filtered_side(&mut self, item: &FromItem, conditions: Vec<Tree>) -> Result<Plan, SqlError> {
        let (mut plan, late) = self.from(std::slice::from_ref(item), conditions, None)?;
        late.into_iter().try_for_each(|condition| self.condition(&mut plan, condition))?;
        Ok(plan)
    }

    /// Like [`Self::filtered_side`], but joins the side to `base`, whose columns both sides may refer to.
    fn dependent_side(&mut self, base: Plan, item: &FromItem, mut conditions: Vec<Tree>) -> Result<Plan, SqlError> {
        let mut flat = Vec::new();
        flatten(item, &self.run, &mut flat, &mut conditions);
        let (mut late, mut conditions): (Vec<Tree>, Vec<Tree>) =
            conditions.into_iter().partition(|condition| has_subquery(condition) || is_volatile(condition));
        let mut rels = FxHashSet::default();
        rels.extend(base.scope.keys().filter_map(|name| match name {
            Name::Column(rel, _) => Some(*rel),
            _ => None,
        }));
        let mut units = vec![Unit::new(base, rels, DOMAIN_ROWS)];
        let mut waiting = Vec::new();
        for item in flat {
            let mut own = FxHashSet::default();
            defined(item, &mut own);
            let needs: FxHashSet<RelId> = used(item).into_iter().filter(|rel| !own.contains(rel)).collect();
            match needs.is_empty() {
                true => {
                    let guards = self.take_guards(item, [&mut conditions, &mut late]);
                    units.push(self.unit(item, own, &conditions, guards)?);
                }
                false => waiting.push(Waiting { item, needs, rels: own }),
            }
        }
        for unit in &mut units {
            self.apply(unit, &mut conditions)?;
        }
        let mut unit = self.in_order(units, waiting, &mut conditions, &mut late)?;
        self.filters(&mut unit.plan, &conditions)?;
        late.into_iter().try_for_each(|condition| self.condition(&mut unit.plan, condition))?;
        Ok(unit.plan)
    }

    pub(super) fn table(&mut self, table: &Arc<Table>, rel: RelId) -> Result<Plan, SqlError> {
        let mut columns: Vec<Type> = table.columns.iter().map(|column| column.ty).collect();
        if table.key == TableKey::RowId {
            columns.push(Type::plain(crate::leaf::source::ROW_ID));
        }
        columns.extend(self.reads_updates.then_some(Type::plain(TypeId::INT8)));
        let mut plan = self.leaf(Source::Table(table.clone()), rel, &columns)?;
        if self.reads_updates
            && let Some(slot) = plan.scope.remove(&Name::Column(rel, columns.len() - 1))
        {
            plan.scope.insert(Name::Column(rel, cairn_sql_types::row::UPDATES_COLUMN), slot);
        }
        for (number, column) in table.columns.iter().enumerate() {
            if let Some(slot) = plan.scope.get_mut(&Name::Column(rel, number)) {
                slot.nullable = !column.not_null;
            }
        }
        if table.key == TableKey::RowId
            && let Some(slot) = plan.scope.remove(&Name::Column(rel, table.columns.len()))
        {
            plan.scope.insert(Name::Column(rel, ROW_ID_COLUMN), slot);
        }
        Ok(plan)
    }

    /// Plans a scan with columns of these types.
    pub(super) fn leaf(&mut self, source: Source, rel: RelId, columns: &[Type]) -> Result<Plan, SqlError> {
        let table = format!("r{}", self.fresh());
        let named: Vec<(String, TypeId)> = columns.iter().map(|ty| (self.fresh(), ty.id)).collect();
        let scope = named.iter().zip(columns).enumerate().map(|(number, ((name, _), ty))| {
            let column = Column::new(Some(table.as_str()), name);
            (Name::Column(rel, number), Slot { column, ty: *ty, nullable: true })
        });
        let scope = scope.collect();
        let leaf = Arc::new(Leaf::new(source, named, &self.run));
        let plan = LogicalPlanBuilder::scan(table.as_str(), provider_as_source(leaf), None);
        let plan = plan.and_then(LogicalPlanBuilder::build).map_err(error::unwrap)?;
        Ok(Plan { plan, scope, volatile: false, base: None })
    }

    /// Plans an uncorrelated subquery in FROM.
    fn derived(&mut self, rel: RelId, query: &Query) -> Result<Plan, SqlError> {
        let lowered = self.query(query, None)?;
        self.ordered_relation(lowered, rel, query.columns.len())
    }

    /// Projects these columns under fresh names.
    pub(super) fn renamed(&mut self, plan: LogicalPlan, slots: &[Slot]) -> Result<(LogicalPlan, Vec<Slot>), SqlError> {
        let fresh: Vec<Slot> = slots.iter().map(|slot| Slot { column: self.fresh_column(), ..slot.clone() }).collect();
        let exprs = slots.iter().zip(&fresh).map(|(old, new)| old.expr().alias(&new.column.name));
        Ok((super::build::project(plan, exprs.collect())?, fresh))
    }

    /// Joins a LATERAL subquery to `plan`.
    fn lateral(
        &mut self,
        mut plan: Plan,
        rel: RelId,
        subquery: &Subquery,
        kind: JoinType,
        on: &[Tree],
    ) -> Result<Plan, SqlError> {
        let domain = self.domain(&mut plan, subquery, None)?;
        let lowered = self.query(&subquery.query, Some(&domain))?;
        let keys = (
            domain.columns.iter().map(|(_, slot)| slot.column.clone()).collect(),
            lowered.domain.iter().map(|slot| slot.column.clone()).collect(),
        );
        if lowered.is_ordered {
            self.record_positions(&mut plan, Name::OuterPosition(rel))?;
        }
        let right = self.ordered_relation(lowered, rel, subquery.query.columns.len())?;
        let mut both = plan.clone();
        both.scope.extend(right.scope.iter().map(|(name, slot)| (name.clone(), slot.clone())));
        let on = on.iter().map(|condition| both.condition(condition, &self.run)).collect::<Result<Vec<_>, _>>()?;
        let joined = join_plans(plan.plan.clone(), right.plan.clone(), kind, keys, conjunction(on), true)?;
        self.joined(plan, right, kind, joined)
    }
}

/// Wraps a plan so that `slots` are the columns of `rel`.
pub(super) fn relation(plan: LogicalPlan, rel: RelId, slots: &[Slot], volatile: bool) -> Plan {
    let named = |(number, slot): (usize, &Slot)| (Name::Column(rel, number), slot.clone());
    Plan { plan, scope: slots.iter().enumerate().map(named).collect(), volatile, base: None }
}

fn has_row_id(expr: &Tree) -> bool {
    expr.any(|part| matches!(part, Tree::RowId(_) | Tree::Column(_, ROW_ID_COLUMN, _)))
}

/// Flattens inner joins into their operands and conditions.
pub(super) fn flatten<'a>(item: &'a FromItem, run: &Run, items: &mut Vec<&'a FromItem>, conditions: &mut Vec<Tree>) {
    match item {
        FromItem::Join { kind: JoinKind::Inner | JoinKind::Cross, left, right, on } => {
            flatten(left, run, items, conditions);
            flatten(right, run, items, conditions);
            if let Some(on) = on {
                conjuncts(on, run, conditions);
            }
        }
        other => items.push(other),
    }
}

/// Collects the relations that an item defines.
pub(super) fn defined(item: &FromItem, out: &mut FxHashSet<RelId>) {
    match item {
        FromItem::Table { rel, .. }
        | FromItem::System { rel, .. }
        | FromItem::Sequence { rel, .. }
        | FromItem::File { rel, .. }
        | FromItem::Subquery { rel, .. }
        | FromItem::Cte { rel, .. }
        | FromItem::Function { rel, .. } => {
            out.insert(*rel);
        }
        FromItem::Join { left, right, .. } => {
            defined(left, out);
            defined(right, out);
        }
    }
}

/// Returns the relations whose columns an item refers to, which may include its own.
pub(super) fn used(item: &FromItem) -> FxHashSet<RelId> {
    match item {
        FromItem::Subquery { subquery, .. } => subquery.outer.iter().map(|(rel, ..)| *rel).collect(),
        FromItem::Function { calls, .. } => calls.iter().flat_map(rels).collect(),
        FromItem::Cte { outer, .. } => outer.iter().map(|(rel, ..)| *rel).collect(),
        FromItem::Join { left, right, on, .. } => {
            let mut all = used(left);
            all.extend(used(right));
            all.extend(on.iter().flat_map(rels));
            all
        }
        _ => FxHashSet::default(),
    }
}
