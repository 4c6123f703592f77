//! Planning of window calls. Their arguments become columns, and [`crate::window`] computes the results.

use std::sync::Arc;

use cairn_sql_binder::tree::{
    Expr as Tree, ExprSort, FrameBound, FrameExclusion, FrameUnits, WindowCall, WindowFunction,
};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::cast;

use super::build::sort;
use super::query::NUMBER;
use super::scope::{Name, Plan, Slot};
use super::{Domain, Lowerer};
use crate::run::MemoryMode;
use crate::transform::Role;
use crate::value::{arrow_type, is_canonical};
use crate::window::{Bound, Call, Distance, Exclude, Function, Offset, Order, Units, Windows};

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
    function: Function,
    args: Vec<Slot>,
    filter: Option<Slot>,
    partition: Vec<Slot>,
    order: Vec<(Slot, bool, bool)>,
    units: Units,
    start: Bound,
    end: Bound,
    exclude: Exclude,
    ty: Type,
}

impl Lowerer {
    /// Appends the results of window calls to a plan.
    pub(super) fn windows(
        &mut self,
        plan: &mut Plan,
        calls: &[WindowCall],
        domain: Option<&Domain>,
    ) -> Result<(), SqlError> {
        let columns = domain.iter().flat_map(|domain| &domain.columns);
        let outer = columns.map(|((rel, column), _)| plan.slot(&Name::Column(*rel, *column)).cloned());
        let outer = outer.collect::<Result<Vec<_>, _>>()?;
        let outer = self.bytewise_domain(plan, &outer)?;
        let calls = calls.iter().map(|call| self.prepare_window(plan, call, &outer)).collect::<Result<Vec<_>, _>>()?;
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
        let call = Prepared {
            function: if rank { Function::Rank } else { Function::RowNumber },
            args: Vec::new(),
            filter: None,
            partition,
            order,
            units: Units::Range,
            start: Bound::Unbounded,
            end: Bound::Current,
            exclude: Exclude::Nothing,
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
            let order: Vec<_> = partition.chain(first.order.iter().cloned()).collect();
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
                    function: call.function,
                    args: call.args.iter().map(place).collect::<Result<_, SqlError>>()?,
                    types: call.args.iter().map(|slot| slot.ty.id).collect(),
                    filter: call.filter.as_ref().map(place).transpose()?,
                    partition: partition.collect::<Result<_, SqlError>>()?,
                    order: order.collect::<Result<_, SqlError>>()?,
                    units: call.units,
                    start: call.start,
                    end: call.end,
                    exclude: call.exclude,
                })
            };
            let calls = calls.into_iter().map(call).collect::<Result<_, SqlError>>()?;
            Ok(Arc::new(Windows { calls, run, sorted }))
        })
    }

    fn prepare_window(&mut self, plan: &mut Plan, call: &WindowCall, outer: &[Slot]) -> Result<Prepared, SqlError> {
        let function = match call.function {
            WindowFunction::Aggregate(aggregate) => Function::Aggregate(aggregate),
            WindowFunction::Pure(function) => Function::named(function.name)
                .ok_or_else(|| SqlError::unsupported(format_args!("window function {}", function.name)))?,
        };
        let args = call.args.iter().map(|arg| self.set_argument(plan, arg)).collect::<Result<Vec<_>, _>>()?;
        let filter = call.filter.as_ref().map(|filter| self.set_argument(plan, filter)).transpose()?;
        let mut partition = outer.to_vec();
        for expr in &call.partition_by {
            partition.push(self.set_argument(plan, expr)?);
        }
        let mut sort = |this: &mut Self, sort: &ExprSort| {
            Ok((this.set_argument(plan, &sort.expr)?, sort.descending, sort.nulls_first))
        };
        let order = call.order_by.iter().map(|key| sort(self, key)).collect::<Result<Vec<_>, SqlError>>()?;
        let units = match call.frame.units {
            FrameUnits::Rows => Units::Rows,
            FrameUnits::Range => Units::Range,
            FrameUnits::Groups => Units::Groups,
        };
        let start = self.bound(&call.frame.start, units, &order, "starting")?;
        let end = self.bound(&call.frame.end, units, &order, "ending")?;
        let exclude = match call.frame.exclude {
            FrameExclusion::Nothing => Exclude::Nothing,
            FrameExclusion::CurrentRow => Exclude::CurrentRow,
            FrameExclusion::Group => Exclude::Group,
            FrameExclusion::Ties => Exclude::Ties,
        };
        Ok(Prepared { function, args, filter, partition, order, units, start, end, exclude, ty: call.ty })
    }

    fn bound(
        &mut self,
        bound: &FrameBound,
        units: Units,
        order: &[(Slot, bool, bool)],
        which: &str,
    ) -> Result<Bound, SqlError> {
        let (expr, following) = match bound {
            FrameBound::UnboundedPreceding | FrameBound::UnboundedFollowing => return Ok(Bound::Unbounded),
            FrameBound::CurrentRow => return Ok(Bound::Current),
            FrameBound::Preceding(expr) => (expr, false),
            FrameBound::Following(expr) => (expr, true),
        };
        if super::build::has_subquery(expr) || !expr.columns().is_empty() {
            return Err(SqlError::unsupported("a non-constant frame offset"));
        }
        if self.run.view.is_none() {
            // When only planning, parameters have no values.
            return Ok(Bound::Current);
        }
        let value = self.run.value_of(expr, &[])?;
        let negative = || SqlError::new(SqlState::of(b"22013"), format!("frame {which} offset must not be negative"));
        let offset = match (units, value) {
            (_, Datum::Null) => {
                let message = format!("frame {which} offset must not be null");
                return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
            }
            (Units::Rows | Units::Groups, Datum::Int8(count)) if count < 0 => return Err(negative()),
            (Units::Rows | Units::Groups, Datum::Int8(count)) => {
                Offset::Count(usize::try_from(count).unwrap_or(usize::MAX))
            }
            (Units::Range, value) => {
                let [(slot, descending, _)] = order else {
                    return Err(SqlError::unsupported("RANGE with an offset and several sort keys"));
                };
                let distance = Distance::new(slot.ty.id, value, following == *descending);
                Offset::Value(distance.ok_or_else(|| SqlError::unsupported("RANGE with an offset over this type"))?)
            }
            (_, other) => return Err(SqlError::internal(format!("unexpected frame offset {other:?}"))),
        };
        Ok(if following { Bound::Following(offset) } else { Bound::Preceding(offset) })
    }
}
