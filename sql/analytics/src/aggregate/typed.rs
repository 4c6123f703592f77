//! Vectorized aggregates, whose states are arrays with one slot per group. They process a column at a time. This module
//! has count, sum and avg, min and max of integers, and the first value. [`super`] handles the aggregates without a
//! vectorized form row by row.

use cairn_sql_types::kernel::Aggregate;
use cairn_sql_types::numeric::Numeric;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{Int16Type, Int32Type};
use datafusion::common::Result;
use datafusion::logical_expr::EmitTo;

use super::{Call, Kernel, collect, distinct, extremes, logic, ordered, size_of_datum, statistics};
use crate::columns::{array_of, numbers_of, reach, where_valid};
use crate::decimal::{Decimal, SmallDecimal, array_of_decimals};
use crate::value::{Reader, Writer};

/// The states of one aggregate for all groups.
pub(super) trait Slots: Send {
    /// Grows the state arrays to `groups` groups.
    fn grow(&mut self, groups: usize);
    /// Accumulates the selected rows.
    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError>;
    /// Removes the emitted groups and returns their results.
    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError>;
    /// Removes the emitted groups and returns their partial states, as columns of [`state_types`].
    fn state(&mut self, _emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        Err(no_partial_states())
    }
    /// Merges partial states. A state is NULL only if its group accumulated nothing.
    fn merge(&mut self, _states: &[ArrayRef], _groups: &[usize]) -> Result<(), SqlError> {
        Err(no_partial_states())
    }
    fn bytes(&self) -> usize;
}

/// Returns the error for states that can be neither merged nor spilled.
pub(super) fn no_partial_states() -> SqlError {
    SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory")
        .detail("The groups of an aggregation exceed the query's memory limit.")
}

/// The rows to accumulate and the group of each.
pub(super) struct Rows<'a> {
    /// All inputs of the call.
    pub(super) columns: &'a [ArrayRef],
    groups: &'a [usize],
    /// The selected rows; `None` means all.
    pub(super) counted: Option<BooleanBuffer>,
}

impl<'a> Rows<'a> {
    /// Selects the rows that pass FILTER and, for a strict aggregate, are not NULL.
    pub(super) fn new(call: &Call, columns: &'a [ArrayRef], groups: &'a [usize]) -> Self {
        let strict = match call.kernel {
            Kernel::Library(aggregate) => aggregate.strict && !call.args.is_empty(),
            _ => false,
        };
        let nulls = columns.iter().take(if strict { call.args.len() } else { 0 }).map(|column| column.logical_nulls());
        let valid = nulls.fold(None, |all, nulls| NullBuffer::union(Option::as_ref(&all), nulls.as_ref()));
        let valid = valid.filter(|valid| valid.null_count() > 0).map(NullBuffer::into_inner);
        let passed = call.filtered.then(|| {
            let filter = columns[call.args.len()].as_boolean();
            where_valid(filter.values(), filter)
        });
        let counted = match (valid, passed) {
            (Some(valid), Some(passed)) => Some(&valid & &passed),
            (valid, passed) => valid.or(passed),
        };
        Self { columns, groups, counted }
    }

    /// Keeps the selected rows for which `keep` is true. It receives every row and its group.
    #[inline]
    pub(super) fn filtered(&self, keep: impl Fn(usize, usize) -> bool) -> Self {
        let kept = BooleanBuffer::collect_bool(self.groups.len(), |row| keep(row, self.groups[row]));
        let counted = Some(self.counted.as_ref().map_or_else(|| kept.clone(), |counted| counted & &kept));
        Self { columns: self.columns, groups: self.groups, counted }
    }

    /// Calls `act` with each row and its group.
    #[inline]
    pub(super) fn each(&self, mut act: impl FnMut(usize, usize)) {
        match &self.counted {
            None => self.groups.iter().enumerate().for_each(|(row, group)| act(row, *group)),
            Some(counted) => counted.set_indices().for_each(|row| act(row, self.groups[row])),
        }
    }

    /// Like [`Self::each`], but stops at the first error.
    #[inline]
    pub(super) fn try_each(&self, mut act: impl FnMut(usize, usize) -> Result<(), SqlError>) -> Result<(), SqlError> {
        match &self.counted {
            None => self.groups.iter().enumerate().try_for_each(|(row, group)| act(row, *group)),
            Some(counted) => counted.set_indices().try_for_each(|row| act(row, self.groups[row])),
        }
    }
}

/// Returns the types of the columns that hold a call's partial state.
pub(super) fn state_types(call: &Call) -> Vec<TypeId> {
    match call.kernel {
        _ if call.distinct => vec![TypeId::BYTEA],
        Kernel::Library(aggregate) if matches!(aggregate.name, "sum" | "avg") => vec![TypeId::NUMERIC, TypeId::INT8],
        _ => vec![call.ty],
    }
}

/// Selects the partial states that are not NULL.
pub(super) fn stated<'a>(state: &ArrayRef, groups: &'a [usize]) -> Rows<'a> {
    Rows { columns: &[], groups, counted: state.nulls().map(|nulls| nulls.inner().clone()) }
}

/// Creates the states for a call, or returns `None` if it is not vectorized.
pub(super) fn slots(call: &Call) -> Option<Box<dyn Slots>> {
    match (call.distinct, call.order.is_empty()) {
        (false, false) => Some(ordered::slots(call)),
        (false, true) => mergeable_slots(call).or_else(|| statistics::slots(call)).or_else(|| collect::slots(call)),
        (true, _) => mergeable_slots(call),
    }
}

/// Creates the states for a call if they can be merged, in any order.
pub(super) fn mergeable_slots(call: &Call) -> Option<Box<dyn Slots>> {
    if !call.order.is_empty() {
        return None;
    }
    if call.distinct {
        return distinct::slots(call);
    }
    match call.kernel {
        Kernel::Count => Some(Box::new(Counts::default())),
        Kernel::First => Some(Box::new(Firsts { ty: call.ty, values: Vec::new(), open: 0, bytes: 0 })),
        Kernel::Library(aggregate) => of_library(aggregate, call),
        Kernel::Collect(_) => None,
    }
}

fn of_library(aggregate: &Aggregate, call: &Call) -> Option<Box<dyn Slots>> {
    let input = call.args.first().copied();
    match (aggregate.name, input) {
        ("count", _) => Some(Box::new(Counts::default())),
        ("bool_and" | "every" | "bool_or", _) => Some(logic::slots(aggregate.name == "bool_or")),
        ("sum" | "avg", Some(TypeId::INT2 | TypeId::INT4 | TypeId::INT8 | TypeId::NUMERIC)) => {
            let input = input.expect("matched above");
            Some(Box::new(Sums { input, result: call.ty, mean: aggregate.name == "avg", slots: Vec::new() }))
        }
        (
            "min" | "max",
            Some(
                ty @ (TypeId::INT2
                | TypeId::INT4
                | TypeId::INT8
                | TypeId::DATE
                | TypeId::TIME
                | TypeId::TIMESTAMP
                | TypeId::TIMESTAMPTZ),
            ),
        ) if call.ty == ty => Some(Box::new(Extremes { ty, greatest: aggregate.name == "max", slots: Vec::new() })),
        ("min" | "max", Some(ty)) => extremes::slots(ty, aggregate.name == "max"),
        _ => None,
    }
}

/// Returns the values of an int8 column.
fn integers(column: &ArrayRef) -> Result<ScalarBuffer<i64>, SqlError> {
    let numbers = numbers_of(column, TypeId::INT8).map(|(values, _)| values);
    numbers.ok_or_else(|| SqlError::internal("aggregate state is not a bigint column"))
}

#[derive(Default)]
struct Counts(Vec<i64>);

impl Slots for Counts {
    fn grow(&mut self, groups: usize) {
        self.0.resize(groups, 0);
    }

    fn update(&mut self, _: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        match (self.0.as_mut_slice(), &rows.counted) {
            ([only], None) => *only += rows.groups.len() as i64,
            ([only], Some(counted)) => *only += counted.count_set_bits() as i64,
            (counts, _) => rows.each(|_, group| counts[group] += 1),
        }
        Ok(())
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        Ok(array_of(emit.take_needed(&mut self.0).into(), None, 0, TypeId::INT8))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        self.finish(emit).map(|counts| vec![counts])
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize]) -> Result<(), SqlError> {
        let counts = integers(&states[0])?;
        stated(&states[0], groups).each(|row, group| self.0[group] += counts[row]);
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<i64>()
    }
}

/// The states of `sum` and `avg`. Totals are exact, at the greatest scale seen.
struct Sums {
    input: TypeId,
    result: TypeId,
    mean: bool,
    slots: Vec<Sum>,
}

/// One total. It is kept small, because there may be millions of groups.
#[derive(Clone, Default)]
struct Sum {
    /// The total in units of 10^-`scale`.
    units: i64,
    /// The part that did not fit into `units`.
    rest: Option<Box<Numeric>>,
    count: i64,
    scale: u8,
}

impl Sum {
    #[inline]
    fn add(&mut self, units: i64, scale: u8) -> Result<(), SqlError> {
        if self.scale < scale && self.units == 0 {
            self.scale = scale;
        }
        if self.scale == scale
            && let Some(total) = self.units.checked_add(units)
        {
            self.units = total;
            return Ok(());
        }
        self.add_scaled(SmallDecimal { units, scale })
    }

    #[cold]
    fn add_scaled(&mut self, value: SmallDecimal) -> Result<(), SqlError> {
        let scale = self.scale.max(value.scale);
        let at = |units: i64, from: u8| units.checked_mul(10_i64.checked_pow(u32::from(scale - from))?);
        let total = at(self.units, self.scale).zip(at(value.units, value.scale));
        match total.and_then(|(total, value)| total.checked_add(value)) {
            Some(total) => {
                (self.units, self.scale) = (total, scale);
                Ok(())
            }
            None => self.add_long(value.numeric()),
        }
    }

    #[cold]
    fn add_long(&mut self, value: Numeric) -> Result<(), SqlError> {
        let rest = self.rest.get_or_insert_with(|| Box::new(Numeric::ZERO));
        **rest = std::mem::replace(&mut **rest, Numeric::ZERO).checked_add(value)?;
        Ok(())
    }

    fn total(self) -> Result<Numeric, SqlError> {
        let total = Numeric::new(self.units.into(), self.scale.into())?;
        match self.rest {
            Some(rest) => total.checked_add(*rest),
            None => Ok(total),
        }
    }

    /// Returns the total in units, if it has this scale and fits into 64 bits.
    fn short(&self, scale: u8) -> Option<i64> {
        (self.scale == scale && self.rest.is_none()).then_some(self.units)
    }
}

/// With at most this many groups, a batch is first summed into a local integer array.
const FEW: usize = 32;

/// Returns whether the sum of every subset of these values fits into 64 bits.
fn is_short(values: &[i64]) -> bool {
    reach(values).checked_mul(values.len() as u64).is_some_and(|reach| reach <= i64::MAX.unsigned_abs())
}

/// Returns the sum of a `smallint` or `integer` column without NULLs.
fn narrow_total(column: &ArrayRef) -> Option<i64> {
    match column.as_primitive_opt::<Int16Type>() {
        Some(small) => Some(small.values().iter().map(|value| i64::from(*value)).sum()),
        None => Some(column.as_primitive_opt::<Int32Type>()?.values().iter().map(|value| i64::from(*value)).sum()),
    }
}

/// Builds the array of totals, if all fit into 64 bits and share a scale. Empty groups are NULL.
fn short_totals(slots: &[Sum], ty: TypeId) -> Option<ArrayRef> {
    let scale = slots.iter().find(|slot| slot.count > 0)?.scale;
    let short = |slot: &Sum| if slot.count > 0 { slot.short(scale) } else { Some(0) };
    let totals = slots.iter().map(short).collect::<Option<Vec<i64>>>()?;
    let valid = BooleanBuffer::collect_bool(slots.len(), |group| slots[group].count > 0);
    Some(array_of(totals.into(), Some(NullBuffer::new(valid)), scale, ty))
}

/// Builds the array of means, if all totals fit into 64 bits. Empty groups are NULL.
fn short_means(slots: &[Sum]) -> Option<ArrayRef> {
    let mean = |slot: &Sum| {
        let total = Decimal { units: slot.short(slot.scale)?.into(), scale: slot.scale };
        total.divided_by(Decimal { units: slot.count.max(1).into(), scale: 0 })
    };
    let valid = BooleanBuffer::collect_bool(slots.len(), |group| slots[group].count > 0);
    array_of_decimals(&slots.iter().map(mean).collect::<Option<Vec<_>>>()?, Some(NullBuffer::new(valid)))
}

impl Sums {
    /// Adds a column of type `ty`. `count` returns how many input values each row represents.
    fn add(
        &mut self,
        column: &ArrayRef,
        ty: TypeId,
        rows: &Rows<'_>,
        count: impl Fn(usize) -> i64,
    ) -> Result<(), SqlError> {
        let slots = &mut self.slots;
        if let ([only], None) = (slots.as_mut_slice(), &rows.counted)
            && let Some(total) = narrow_total(column)
        {
            only.count += column.len() as i64;
            return only.add(total, 0);
        }
        if let Some((values, scale)) = numbers_of(column, ty) {
            if slots.len() <= FEW && is_short(&values) {
                let mut totals = [(0, 0); FEW];
                rows.each(|row, group| {
                    let (total, counted) = &mut totals[group % FEW];
                    *total += values[row];
                    *counted += count(row);
                });
                let totals = slots.iter_mut().zip(totals).filter(|(_, (_, counted))| *counted > 0);
                return totals.into_iter().try_for_each(|(slot, (total, counted))| {
                    slot.count += counted;
                    slot.add(total, scale)
                });
            }
            return rows.try_each(|row, group| {
                let slot = &mut slots[group];
                slot.count += count(row);
                slot.add(values[row], scale)
            });
        }
        let reader = Reader::new(column, ty)?;
        rows.try_each(|row, group| {
            let slot = &mut slots[group];
            slot.count += count(row);
            match reader.get(row)? {
                Datum::Numeric(value) => match SmallDecimal::of_numeric(&value) {
                    Some(short) => slot.add(short.units, short.scale),
                    None => slot.add_long(value),
                },
                _ => Err(SqlError::internal("input of sum is not numeric")),
            }
        })
    }
}

impl Slots for Sums {
    fn grow(&mut self, groups: usize) {
        self.slots.resize(groups, Sum::default());
    }

    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        self.add(column, self.input, rows, |_| 1)
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        let (mean, result) = (self.mean, self.result);
        let slots = emit.take_needed(&mut self.slots);
        if let Some(results) = if mean { short_means(&slots) } else { short_totals(&slots, result) } {
            return Ok(results);
        }
        written(result, slots, |slot| match slot.count {
            0 => Ok(Datum::Null),
            count if mean => slot.total()?.checked_div(Numeric::from(count)).map(Datum::Numeric),
            _ if result == TypeId::INT8 => match slot.total()? {
                Numeric::Finite { coefficient, scale: 0 } => i64::try_from(coefficient).map(Datum::Int8),
                _ => return Err(out_of_range()),
            }
            .map_err(|_| out_of_range()),
            _ => slot.total().map(Datum::Numeric),
        })
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        let slots = emit.take_needed(&mut self.slots);
        let counts = slots.iter().map(|slot| slot.count).collect();
        let totals = match short_totals(&slots, TypeId::NUMERIC) {
            Some(totals) => totals,
            None => written(TypeId::NUMERIC, slots, |slot| match slot.count {
                0 => Ok(Datum::Null),
                _ => slot.total().map(Datum::Numeric),
            })?,
        };
        Ok(vec![totals, array_of(counts, None, 0, TypeId::INT8)])
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize]) -> Result<(), SqlError> {
        let counts = integers(&states[1])?;
        self.add(&states[0], TypeId::NUMERIC, &stated(&states[0], groups), |row| counts[row])
    }

    fn bytes(&self) -> usize {
        self.slots.capacity() * size_of::<Sum>()
    }
}

/// The states of `min` and `max`, for types represented as integers.
struct Extremes {
    ty: TypeId,
    greatest: bool,
    slots: Vec<Option<i64>>,
}

impl Slots for Extremes {
    fn grow(&mut self, groups: usize) {
        self.slots.resize(groups, None);
    }

    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        let (values, _) = numbers_of(column, self.ty)
            .ok_or_else(|| SqlError::internal("input of min or max is not an integer column"))?;
        let (slots, greatest) = (&mut self.slots, self.greatest);
        rows.each(|row, group| {
            let (slot, value) = (&mut slots[group], values[row]);
            let best = slot.map_or(value, |best| if greatest { best.max(value) } else { best.min(value) });
            *slot = Some(best);
        });
        Ok(())
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        let slots = emit.take_needed(&mut self.slots);
        let valid = BooleanBuffer::collect_bool(slots.len(), |group| slots[group].is_some());
        let values = slots.into_iter().map(Option::unwrap_or_default).collect();
        Ok(array_of(values, Some(NullBuffer::new(valid)), 0, self.ty))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        self.finish(emit).map(|extremes| vec![extremes])
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize]) -> Result<(), SqlError> {
        self.update(&states[0], &stated(&states[0], groups))
    }

    fn bytes(&self) -> usize {
        self.slots.capacity() * size_of::<Option<i64>>()
    }
}

/// The first value of each group, even if NULL.
struct Firsts {
    ty: TypeId,
    values: Vec<Option<Datum>>,
    /// The number of groups that have no value yet.
    open: usize,
    bytes: usize,
}

impl Slots for Firsts {
    fn grow(&mut self, groups: usize) {
        self.open += groups - self.values.len();
        self.values.resize(groups, None);
    }

    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        if self.open == 0 {
            return Ok(());
        }
        let reader = Reader::new(column, self.ty)?;
        let (values, bytes, open) = (&mut self.values, &mut self.bytes, &mut self.open);
        let mut done = Ok(());
        rows.each(|row, group| {
            let slot = &mut values[group];
            if slot.is_some() {
                return;
            }
            match reader.get(row) {
                Ok(value) => {
                    *bytes += size_of_datum(&value);
                    *open -= 1;
                    *slot = Some(value);
                }
                Err(error) => done = Err(error),
            }
        });
        done
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        let values = emit.take_needed(&mut self.values);
        self.open -= values.iter().filter(|value| value.is_none()).count();
        written(self.ty, values, |value| Ok(value.unwrap_or(Datum::Null)))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        self.finish(emit).map(|firsts| vec![firsts])
    }

    /// Skips NULL states. This is correct, because a group key is NULL in all rows of its group or in none, and a
    /// scalar subquery has one row.
    fn merge(&mut self, states: &[ArrayRef], groups: &[usize]) -> Result<(), SqlError> {
        self.update(&states[0], &stated(&states[0], groups))
    }

    fn bytes(&self) -> usize {
        self.bytes + self.values.len() * 8
    }
}

fn out_of_range() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range")
}

/// Builds an array from the result of each slot.
pub(super) fn written<T>(
    ty: TypeId,
    slots: Vec<T>,
    finish: impl Fn(T) -> Result<Datum, SqlError>,
) -> Result<ArrayRef, SqlError> {
    let mut out = Writer::new(ty, slots.len());
    slots.into_iter().try_for_each(|slot| out.push(&finish(slot)?))?;
    Ok(out.finish())
}
