//! Set-returning functions, in FROM and in select lists.

use std::cell::RefCell;
use std::sync::Arc;

use cairn_sql_binder::tree::{Expr as Tree, RelId};
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::{Extension, LogicalPlan, lit};

use super::build::join_plans;
use super::scope::{Name, Plan, Slot};
use super::{Lowerer, window};
use crate::error;
use crate::project_set::{Member, ProjectSet, SetCall};
use crate::transform::{Role, RowColumn, RowTransform, Transform};

impl Lowerer {
    /// Adds a row transform to a plan and returns the slots of its output columns. The input columns that `transform`
    /// requests get `role`.
    pub(super) fn transformed(
        &mut self,
        plan: &mut Plan,
        (types, role): (&[Type], Role),
        transform: impl FnOnce(&dyn Fn(&Slot) -> Result<usize, SqlError>) -> Result<Arc<dyn RowTransform>, SqlError>,
    ) -> Result<Vec<Slot>, SqlError> {
        let schema = plan.plan.schema().clone();
        let index = |slot: &Slot| schema.index_of_column(&slot.column).map_err(error::unwrap);
        let passed = |(column, field): (Column, &FieldRef)| RowColumn {
            column,
            ty: window::raw_type(field.data_type()),
            role: Role::Passed,
        };
        let mut places: Vec<RowColumn> = schema.columns().into_iter().zip(schema.fields()).map(passed).collect();
        for slot in plan.scope.values() {
            places[index(slot)?].ty = slot.ty.id;
        }
        let places = RefCell::new(places);
        let transform = transform(&|slot| {
            let at = index(slot)?;
            places.borrow_mut()[at] = RowColumn { column: slot.column.clone(), ty: slot.ty.id, role };
            Ok(at)
        })?;
        let slots: Vec<Slot> =
            types.iter().map(|ty| Slot { column: self.fresh_column(), ty: *ty, nullable: true }).collect();
        let made = slots.iter().map(|slot| RowColumn { column: slot.column.clone(), ty: slot.ty.id, role: Role::Made });
        let places = places.into_inner().into_iter().chain(made).collect();
        let node = Transform::new(plan.plan.clone(), transform, places).map_err(error::unwrap)?;
        plan.plan = LogicalPlan::Extension(Extension { node: Arc::new(node) });
        Ok(slots)
    }

    /// Plans functions in FROM, evaluated for every row of `plan`.
    pub(super) fn function(
        &mut self,
        plan: Plan,
        rel: RelId,
        calls: &[Tree],
        columns: &[Type],
        ordinality: bool,
    ) -> Result<Plan, SqlError> {
        self.function_rows(plan, rel, calls, columns, ordinality, false)
    }

    /// Plans `LEFT JOIN LATERAL function(...) ON ...`. An input row without a matching function row is null-extended.
    pub(super) fn left_join_function(
        &mut self,
        plan: Plan,
        rel: RelId,
        calls: &[Tree],
        columns: &[Type],
        ordinality: bool,
        on: &[Tree],
    ) -> Result<Plan, SqlError> {
        let is_true = |condition: &Tree| matches!(condition, Tree::Const(Datum::Bool(true), _));
        if on.iter().all(is_true) {
            return self.function_rows(plan, rel, calls, columns, ordinality, true);
        }
        let mut plan = plan;
        let number = self.counted(&mut plan)?;
        let mut right = self.function_rows(plan.clone(), rel, calls, columns, ordinality, false)?;
        self.filters(&mut right, on)?;
        let slots = (0..columns.len()).map(|column| right.slot(&Name::Column(rel, column)).cloned());
        let slots = slots.chain([Ok(number.clone())]).collect::<Result<Vec<_>, _>>()?;
        let (rows, mut slots) = self.renamed(right.plan, &slots)?;
        let key = slots.pop().ok_or_else(|| SqlError::internal("row number column is missing"))?;
        let right = super::from::relation(rows, rel, &slots, right.volatile);
        let keys = (vec![number.column], vec![key.column]);
        let joined = join_plans(plan.plan.clone(), right.plan.clone(), JoinType::Left, keys, None, false)?;
        self.joined(plan, right, JoinType::Left, joined)
    }

    fn function_rows(
        &mut self,
        mut plan: Plan,
        rel: RelId,
        calls: &[Tree],
        columns: &[Type],
        ordinality: bool,
        keep: bool,
    ) -> Result<Plan, SqlError> {
        let is_lateral = calls.iter().any(|call| !call.columns().is_empty());
        let calls: Vec<Tree> =
            calls.iter().map(|call| if is_lateral { call.for_rescans() } else { call.clone() }).collect();
        let slots = match calls.as_slice() {
            [plain] if !matches!(plain, Tree::SetCall { .. }) => {
                // A scalar function gives one row with one column.
                let plain = self.without_subqueries(&mut plan, plain.clone())?;
                let mut slots = vec![self.column_of(&mut plan, &plain)?];
                if ordinality {
                    let column = self.with_column(&mut plan, lit(1_i64))?;
                    slots.push(Slot { column, ty: Type::plain(TypeId::INT8), nullable: false });
                }
                slots
            }
            calls => {
                let mut args = Vec::with_capacity(calls.len());
                for call in calls {
                    args.push(match call {
                        Tree::SetCall { args, .. } => {
                            plan.volatile |= super::scope::is_volatile(call);
                            args.iter().map(|arg| self.taken_argument(&mut plan, arg)).collect::<Result<Vec<_>, _>>()?
                        }
                        plain => vec![self.taken_argument(&mut plan, plain)?],
                    });
                }
                let run = self.run.clone();
                self.transformed(&mut plan, (columns, Role::Taken), |place| {
                    let member = |(call, args): (&Tree, &Vec<Slot>)| {
                        let places = args.iter().map(place).collect::<Result<Vec<_>, _>>()?;
                        Ok(match call {
                            Tree::SetCall { function, .. } => Member::Set(SetCall {
                                function,
                                args: places,
                                width: call.function_width(),
                                record: false,
                            }),
                            _ => Member::Value(places[0]),
                        })
                    };
                    let members = calls.iter().zip(&args).map(member).collect::<Result<_, SqlError>>()?;
                    Ok(Arc::new(ProjectSet { members, ordinality, keep, run }))
                })?
            }
        };
        for (number, slot) in slots.into_iter().enumerate() {
            plan.scope.insert(Name::Column(rel, number), slot);
        }
        if calls.iter().any(Tree::returns_set) {
            self.record_positions(&mut plan, Name::Position(rel))?;
        }
        Ok(plan)
    }

    pub(super) fn set_argument(&mut self, plan: &mut Plan, arg: &Tree) -> Result<Slot, SqlError> {
        let mut arg = self.without_subqueries(plan, arg.clone())?;
        if arg.returns_set() {
            // Expand the inner set first, then this one for each of its rows.
            arg = self.set_calls(plan, vec![arg])?.remove(0);
        }
        self.column_of(plan, &arg)
    }

    /// Like [`Self::set_argument`], but copies the value to a new column, which the call consumes.
    fn taken_argument(&mut self, plan: &mut Plan, arg: &Tree) -> Result<Slot, SqlError> {
        let (slot, own) = (self.set_argument(plan, arg)?, self.fresh());
        let column = self.with_column(plan, slot.expr().alias(own))?;
        Ok(Slot { column, ..slot })
    }

    /// Expands the set-returning calls of a select list and returns the rewritten targets. Calls of the same nesting
    /// level run in lockstep, innermost first: `generate_series(generate_series(1, 2), generate_series(2, 3))` gives 1,
    /// 2, then 2, 3.
    pub(super) fn set_calls(&mut self, plan: &mut Plan, mut targets: Vec<Tree>) -> Result<Vec<Tree>, SqlError> {
        while targets.iter().any(Tree::returns_set) {
            targets = self.innermost_set_calls(plan, targets)?;
        }
        Ok(targets)
    }

    fn innermost_set_calls(&mut self, plan: &mut Plan, targets: Vec<Tree>) -> Result<Vec<Tree>, SqlError> {
        let rel = self.fresh_rel();
        let mut calls: Vec<(&'static Function, Vec<Slot>, Type)> = Vec::new();
        let mut rewritten = Vec::with_capacity(targets.len());
        for target in targets {
            rewritten.push(self.take_set_calls(plan, target, rel, &mut calls)?);
        }
        let types: Vec<Type> = calls.iter().map(|(.., ty)| *ty).collect();
        let run = self.run.clone();
        let slots = self.transformed(plan, (&types, Role::Taken), |place| {
            let call = |(function, args, _): &(&'static Function, Vec<Slot>, Type)| {
                let Body::Set(_, columns) = function.body else {
                    return Err(SqlError::internal("function does not return a set"));
                };
                let args = args.iter().map(place).collect::<Result<_, _>>()?;
                Ok(Member::Set(SetCall { function, args, width: 1, record: columns.len() > 1 }))
            };
            let members = calls.iter().map(call).collect::<Result<_, _>>()?;
            Ok(Arc::new(ProjectSet { members, ordinality: false, keep: false, run }))
        })?;
        for (number, slot) in slots.into_iter().enumerate() {
            plan.scope.insert(Name::Column(rel, number), slot);
        }
        Ok(rewritten)
    }

    fn take_set_calls(
        &mut self,
        plan: &mut Plan,
        expr: Tree,
        rel: RelId,
        calls: &mut Vec<(&'static Function, Vec<Slot>, Type)>,
    ) -> Result<Tree, SqlError> {
        match expr {
            Tree::SetCall { function, args, ty } if !args.iter().any(Tree::returns_set) => {
                let args = args.iter().map(|arg| self.taken_argument(plan, arg)).collect::<Result<Vec<_>, _>>()?;
                calls.push((function, args, ty));
                Ok(Tree::Column(rel, calls.len() - 1, ty))
            }
            other => other.map_children(&mut |child| self.take_set_calls(plan, child, rel, calls)),
        }
    }
}
