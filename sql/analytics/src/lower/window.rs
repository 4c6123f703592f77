//! Planning of window calls. Their arguments become columns, and [`crate::window`] computes the results.

use std::sync::Arc;

use cairn_sql_binder::tree::{Expr as Tree, ExprSort, FrameBound, WindowCall};
use cairn_sql_eval::window::{Function, Window, WindowFrame};
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::cast;

use super::build::sort;
use super::query::NUMBER;
use super::scope::{Name, Plan, Slot};
use super::{Domain, Lowerer};
use crate::run::MemoryMode;
use crate::transform::Role;
use crate::value::{arrow_type, is_canonical};
use crate::window::{Call, Order, Windows};

/// Returns an SQL type with this Arrow representation, for columns that are only passed through.
pub(super) fn raw_type(ty: &DataType) -> TypeId {
    match ty {
        DataType::Boolean => TypeId::BOOL,
        DataType::Int16 => TypeId::INT2,
        DataType::Int32 => TypeId::INT4,
        DataType::Int64 => TypeId::INT8,
        DataType::UInt32 => TypeId::OID,
        DataType::Utf8View => TypeId::TEXT,
        DataType::BinaryView => TypeId::NUMERIC,
        _ => TypeId::BYTEA,
    }
}

/// Returns the expressions that a window call evaluates for each row.
pub(super) fn operands(call: &WindowCall) -> impl Iterator<Item = &Tree> {
    let sorts = call.order_by.iter().map(|sort| &sort.expr);
    call.args.iter().chain(&call.partition_by).chain(&call.filter).chain(sorts)
}

/// A call whose arguments are columns.
struct Prepared {
    window: Window,
    args: Vec<Slot>,
    filter: Option<Slot>,
    partition: Vec<Slot>,
    order: Vec<(Slot, bool, bool)>,
    ty: Type,
}

impl Lowerer {
    /// Appends the results of window calls to a plan.
    pub(super) fn windows(
        &mut self,
        plan: &mut Plan,
        calls: &[WindowCall],
        positions: &[Slot],
        domain: Option<&Domain>,
    ) -> Result<(), SqlError> {
        let columns = domain.iter().flat_map(|domain| &domain.columns);
        let outer = columns.map(|((rel, column), _)| plan.slot(&Name::Column(*rel, *column)).cloned());
        let outer = outer.collect::<Result<Vec<_>, _>>()?;
        let outer = self.bytewise_domain(plan, &outer)?;
        let calls = calls.iter().map(|call| self.prepare_window(plan, call, &outer)).collect::<Result<Vec<_>, _>>()?;
        let order = self.restoring_order(plan, positions)?;
        plan.plan = sort(plan.plan.clone(), &order)?;
        let slots = self.window_columns(plan, calls)?;
        for (number, slot) in slots.into_iter().enumerate() {
            plan.scope.insert(Name::Window(number), slot);
        }
        Ok(())
    }

    /// Returns the domain columns in a form that partitions bytewise. `1.0` and `1.00` are equal, but are different
    /// domain tuples.
    fn bytewise_domain(&mut self, plan: &mut Plan, domain: &[Slot]) -> Result<Vec<Slot>, SqlError> {
        let as_bytes = |slot: &Slot| {
            let ty = match slot.ty.id {
                ty if is_canonical(ty) => return Ok(slot.clone()),
                TypeId::NUMERIC => TypeId::BYTEA,
                ty => raw_type(&arrow_type(ty)),
            };
            let column = self.with_column(plan, cast(slot.expr(), arrow_type(ty)))?;
            Ok(Slot { column, ty: Type::plain(ty), nullable: slot.nullable })
        };
        domain.iter().map(as_bytes).collect()
    }

    /// Adds the row number, or the rank, within each partition and domain tuple.
    pub(super) fn numbered(
        &mut self,
        plan: &mut Plan,
        domain: &[Slot],
        mut partition: Vec<Slot>,
        order: Vec<(Slot, bool, bool)>,
        rank: bool,
    ) -> Result<Slot, SqlError> {
        partition.extend(self.bytewise_domain(plan, domain)?);
        let function = if rank { Function::Rank } else { Function::RowNumber };
        let call = Prepared {
            window: Window { function, types: Vec::new(), frame: WindowFrame::DEFAULT },
            args: Vec::new(),
            filter: None,
            partition,
            order,
            ty: NUMBER,
        };
        let slots = self.window_columns(plan, vec![call])?;
        slots.into_iter().next().ok_or_else(|| SqlError::internal("window call has no result column"))
    }

    fn window_columns(&mut self, plan: &mut Plan, calls: Vec<Prepared>) -> Result<Vec<Slot>, SqlError> {
        let types: Vec<Type> = calls.iter().map(|call| call.ty).collect();
        let run = self.run.clone();
        let sorted = self.tables == MemoryMode::TooLarge;
        if let (true, Some(first)) = (sorted, calls.first()) {
            let partition = first.partition.iter().map(|slot| (slot.clone(), false, false));
            // The last key makes the sort stable.
            let position = (self.positions(plan)?, false, false);
            let mut order: Vec<_> = partition.chain(first.order.iter().cloned()).collect();
            if !order.is_empty() {
                order.push(position);
            }
            plan.plan = sort(plan.plan.clone(), &order)?;
        }
        self.transformed(plan, (&types, Role::Read), |place| {
            let call = |call: Prepared| {
                let order = call.order.iter().map(|(slot, descending, nulls_first)| {
                    let (place, ty) = (place(slot)?, slot.ty.id);
                    Ok(Order { place, ty, descending: *descending, nulls_first: *nulls_first })
                });
                let partition = call.partition.iter().map(|slot| {
                    Ok(Order { place: place(slot)?, ty: slot.ty.id, descending: false, nulls_first: false })
                });
                Ok(Call {
                    window: call.window,
                    args: call.args.iter().map(place).collect::<Result<_, SqlError>>()?,
                    filter: call.filter.as_ref().map(place).transpose()?,
                    partition: partition.collect::<Result<_, SqlError>>()?,
                    order: order.collect::<Result<_, SqlError>>()?,
                })
            };
            let calls = calls.into_iter().map(call).collect::<Result<_, SqlError>>()?;
            Ok(Arc::new(Windows { calls, run, sorted }))
        })
    }

    fn prepare_window(&mut self, plan: &mut Plan, call: &WindowCall, outer: &[Slot]) -> Result<Prepared, SqlError> {
        let condition = call.filter.as_ref().map(|filter| self.filter_clause(plan, filter)).transpose()?;
        let args = call.args.iter().map(|arg| self.filtered_argument(plan, condition.as_ref(), arg));
        let args = args.collect::<Result<Vec<_>, _>>()?;
        let filter = condition.as_ref().map(|filter| self.column_of(plan, filter)).transpose()?;
        let mut partition = outer.to_vec();
        for expr in &call.partition_by {
            partition.push(self.set_argument(plan, expr)?);
        }
        let mut sort = |this: &mut Self, sort: &ExprSort| {
            Ok((this.set_argument(plan, &sort.expr)?, sort.descending, sort.nulls_first))
        };
        let order = call.order_by.iter().map(|key| sort(self, key)).collect::<Result<Vec<_>, SqlError>>()?;
        let (start, end) = (self.frame_offset(&call.frame.start)?, self.frame_offset(&call.frame.end)?);
        let frame = match self.run.view {
            // When only planning, parameters have no values.
            None => WindowFrame::DEFAULT,
            Some(_) => WindowFrame::new(call, start.as_ref(), end.as_ref())?,
        };
        Ok(Prepared { window: Window::new(call, frame)?, args, filter, partition, order, ty: call.ty })
    }

    /// Evaluates the offset of a frame bound, unless the query is only being planned.
    fn frame_offset(&self, bound: &FrameBound) -> Result<Option<Datum>, SqlError> {
        let (FrameBound::Preceding(expr) | FrameBound::Following(expr)) = bound else { return Ok(None) };
        if super::build::has_subquery(expr) || !expr.columns().is_empty() {
            return Err(SqlError::unsupported("a non-constant frame offset"));
        }
        self.run.view.as_ref().map(|_| self.run.value_of(expr, &[])).transpose()
    }
}
