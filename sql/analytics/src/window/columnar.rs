//! Window functions on columns. Each returns `None` for what it does not handle, including arguments that raise an
//! error.
//!
//! Functions that return one of their input values compute only its row number. Counts and sums are differences of
//! prefix sums, and `min` and `max` keep a monotonic queue, so no frame is scanned. Only sums of floats, which depend
//! on the order of addition, scan each frame that has a new start.

use std::collections::VecDeque;
use std::sync::Arc;

use cairn_sql_eval::window::{Function, Peers, Position, ntile};
use cairn_sql_types::kernel::Aggregate;
use cairn_sql_types::{SqlError, TypeId};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int32Array, Int64Array, UInt32Array};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::arrow::datatypes::Int32Type;

use super::Input;
use crate::columns::{array_of, float_bits, numbers_of};
use crate::decimal::{Decimal, array_of_decimals};
use crate::sort::whole_column;
use crate::sortable::ordinals;
use crate::transform::Output;

/// Neither the sum nor the variance of smaller floats can overflow.
const FLOAT_MAX: f64 = 1e100;

type Computed = Result<Option<Output>, SqlError>;

/// The first position of a frame and the position after it.
type Frame = (u32, u32);

impl Input<'_> {
    pub(super) fn by_columns(&self) -> Computed {
        let share = |part: usize, whole: usize| (part as f64 / whole.max(1) as f64).to_bits().cast_signed();
        match self.call.window.function {
            Function::RowNumber => self.numbered(|at, _| at.row as i64 + 1),
            Function::Rank => self.numbered(|at, peers| peers.start(at.group) as i64 + 1),
            Function::DenseRank => self.numbered(|at, _| at.group as i64 + 1),
            Function::PercentRank => self.numbered(|at, peers| share(peers.start(at.group), peers.rows() - 1)),
            Function::CumeDist => self.numbered(|at, peers| share(peers.start(at.group + 1), peers.rows())),
            Function::Ntile => self.buckets(),
            Function::Lag => self.shifted(-1),
            Function::Lead => self.shifted(1),
            _ if self.call.window.frame.excludes() => Ok(None),
            Function::FirstValue => self.in_frame(|_, (start, _)| start),
            Function::LastValue => self.in_frame(|_, (_, end)| end.wrapping_sub(1)),
            Function::NthValue => match self.positive(1) {
                Some(nth) => self.in_frame(|row, (start, _)| start + (nth[row] as u32 - 1)),
                None => Ok(None),
            },
            Function::Aggregate(aggregate) => self.aggregate(aggregate),
        }
    }

    fn arg(&self, at: usize) -> Option<&ArrayRef> {
        self.call.args.get(at).map(|place| &self.columns[*place])
    }

    /// Returns an integer argument without NULLs.
    fn integers(&self, at: usize) -> Option<&[i32]> {
        let array = self.arg(at)?.as_primitive_opt::<Int32Type>()?;
        (array.null_count() == 0).then(|| &array.values()[..])
    }

    fn positive(&self, at: usize) -> Option<&[i32]> {
        self.integers(at).filter(|values| values.iter().all(|value| *value > 0))
    }

    /// Computes a value for each position, from the first position of its partition and its place in it.
    fn each<T>(&self, value: impl Fn(usize, Position, &Peers) -> T) -> Result<Vec<T>, SqlError> {
        let mut values = Vec::with_capacity(self.sorted.rows.len());
        self.sorted.partitions(|first, peers| {
            peers.positions().for_each(|at| values.push(value(first, at, peers)));
            Ok(())
        })?;
        Ok(values)
    }

    fn numbered(&self, number: impl Fn(Position, &Peers) -> i64) -> Computed {
        Ok(Some(Output::of(Arc::new(Int64Array::from(self.each(|_, at, peers| number(at, peers))?)))))
    }

    fn buckets(&self) -> Computed {
        let Some(counts) = self.positive(0) else { return Ok(None) };
        let count = |first: usize| counts[self.sorted.rows[first] as usize] as usize;
        let buckets = self.each(|first, at, peers| ntile(at.row, peers.rows(), count(first)))?;
        Ok(Some(Output::of(Arc::new(Int32Array::from(buckets)))))
    }

    /// Computes `lag` and `lead`. The default values are appended to the argument's column.
    fn shifted(&self, sign: i64) -> Computed {
        let (rows, offsets) = (&self.sorted.rows, self.integers(1));
        let values = match (self.arg(0), self.arg(2)) {
            _ if self.arg(1).is_some() && offsets.is_none() => return Ok(None),
            (Some(values), None) => values.clone(),
            (Some(values), Some(defaults)) if values.data_type() == defaults.data_type() => {
                let Ok(both) = whole_column(&[values.clone(), defaults.clone()]) else { return Ok(None) };
                both
            }
            _ => return Ok(None),
        };
        let has_defaults = self.arg(2).is_some();
        let picks = self.each(|first, at, peers| {
            let here = rows[first + at.row];
            let there = at.row as i64 + sign * offsets.map_or(1, |offsets| offsets[here as usize].into());
            match (0..peers.rows() as i64).contains(&there) {
                true => Some(rows[first + there as usize]),
                false => has_defaults.then(|| rows.len() as u32 + here),
            }
        })?;
        Ok(Some(Output::Rows(values, picks.into())))
    }

    fn frames(&self) -> Result<Vec<Frame>, SqlError> {
        let (mut frames, context) = (Vec::with_capacity(self.sorted.rows.len()), self.run.eval());
        self.sorted.partitions(|first, peers| {
            let key = self.frame_key(first, peers)?;
            peers.positions().try_for_each(|at| {
                let (start, end) = self.call.window.frame.rows(at, peers, &key, &context)?;
                frames.push(((first + start) as u32, (first + end) as u32));
                Ok(())
            })
        })?;
        self.run.between_batches()?;
        Ok(frames)
    }

    /// Returns the argument at the position that `pick` computes from the input row and its frame, if that is inside.
    fn in_frame(&self, pick: impl Fn(usize, Frame) -> u32) -> Computed {
        let (Some(values), rows) = (self.arg(0), &self.sorted.rows) else { return Ok(None) };
        let picks = self.frames()?.into_iter().zip(rows).map(|((start, end), row)| {
            let position = pick(*row as usize, (start, end));
            (start..end).contains(&position).then(|| rows[position as usize])
        });
        Ok(Some(Output::Rows(values.clone(), picks.collect())))
    }

    fn aggregate(&self, aggregate: &Aggregate) -> Computed {
        let typed = self.arg(0).zip(self.call.window.types.first().copied());
        let is_exact = |ty| matches!(ty, TypeId::INT2 | TypeId::INT4 | TypeId::INT8 | TypeId::NUMERIC);
        match (aggregate.name, typed) {
            ("count", _) => {
                let counts = frame_counts(&self.counted(), &self.frames()?);
                Ok(Some(Output::of(array_of(counts.into(), None, 0, TypeId::INT8))))
            }
            ("sum" | "avg", Some((values, ty))) if is_exact(ty) => match numbers_of(values, ty) {
                Some((values, scale)) => Ok(self.totals(aggregate, &values, scale, &self.frames()?).map(Output::of)),
                None => Ok(None),
            },
            ("sum" | "avg", Some((values, TypeId::FLOAT8))) => self.float_totals(values, aggregate.name == "avg"),
            ("min" | "max", Some((values, ty))) => {
                let Some((codes, _)) = ordinals(values, ty) else { return Ok(None) };
                let flip = if aggregate.name == "max" { -1 } else { 0 };
                let picks = self.least(|row| codes[row as usize] ^ flip, &self.frames()?);
                Ok(picks.map(|picks| Output::Rows(values.clone(), picks)))
            }
            _ => Ok(None),
        }
    }

    /// Returns the positions whose row passes FILTER and has an argument that is not NULL.
    fn counted(&self) -> BooleanBuffer {
        let nulls = self.arg(0).and_then(|values| values.nulls());
        let filter = self.call.filter.map(|place| self.columns[place].as_boolean());
        BooleanBuffer::collect_bool(self.sorted.rows.len(), |at| {
            let row = self.sorted.rows[at] as usize;
            nulls.is_none_or(|nulls| nulls.is_valid(row))
                && filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row))
        })
    }

    /// Computes `sum` or `avg`.
    fn totals(&self, aggregate: &Aggregate, values: &[i64], scale: u8, frames: &[Frame]) -> Option<ArrayRef> {
        let counted = self.counted();
        let addends = self.sorted.rows.iter().zip(&counted);
        let before =
            prefix_sums(addends.map(|(row, counts)| if counts { values[*row as usize].into() } else { 0_i128 }));
        let total = |(start, end): &Frame| before[*end as usize] - before[*start as usize];
        let counts = frame_counts(&counted, frames);
        let nulls = nonempty(&counts);
        if aggregate.name == "sum" {
            let totals = frames.iter().map(|frame| i64::try_from(total(frame)).ok()).collect::<Option<Vec<_>>>()?;
            return Some(array_of(totals.into(), nulls, scale, aggregate.result));
        }
        let mut means: Vec<Decimal> = Vec::with_capacity(frames.len());
        for (at, (frame, count)) in frames.iter().zip(counts).enumerate() {
            let (total, count) =
                (Decimal { units: total(frame), scale }, Decimal { units: count.max(1).into(), scale: 0 });
            means.push(if at > 0 && frames[at - 1] == *frame { means[at - 1] } else { total.divided_by(count)? });
        }
        array_of_decimals(&means, nulls)
    }

    /// Computes `sum` or `avg` of floats that are too small for any overflow.
    fn float_totals(&self, values: &ArrayRef, is_mean: bool) -> Computed {
        let Some(bits) = float_bits(values) else { return Ok(None) };
        let counted = self.counted();
        // Adding -0 changes no sum.
        let addend = |(row, counts): (&u32, bool)| {
            if counts { f64::from_bits(bits[*row as usize].cast_unsigned()) } else { -0.0 }
        };
        let addends: Vec<f64> = self.sorted.rows.iter().zip(&counted).map(addend).collect();
        if !addends.iter().all(|value| value.abs() < FLOAT_MAX) {
            return Ok(None);
        }
        let frames = self.frames()?;
        let counts = frame_counts(&counted, &frames);
        let zero = if is_mean { 0.0 } else { -0.0 };
        let (mut results, mut summed, mut total) = (Vec::with_capacity(frames.len()), (0, 0), zero);
        for ((start, end), count) in frames.into_iter().zip(&counts) {
            if start != summed.0 || end < summed.1 {
                self.run.check_cancel()?;
                (summed, total) = ((start, start), zero);
            }
            total = addends[summed.1 as usize..end as usize].iter().fold(total, |total, value| total + value);
            summed.1 = end;
            results.push(f64::to_bits(if is_mean { total / *count as f64 } else { total }).cast_signed());
        }
        Ok(Some(Output::of(Arc::new(Int64Array::new(results.into(), nonempty(&counts))))))
    }

    /// Returns the first row with the least code in each frame, or `None` if a frame moves backward.
    fn least(&self, code: impl Fn(u32) -> i64, frames: &[Frame]) -> Option<UInt32Array> {
        if !frames.is_sorted_by(|a, b| a.0 <= b.0 && a.1 <= b.1) {
            return None;
        }
        let (counted, rows) = (self.counted(), &self.sorted.rows);
        // The positions that no later position of the frame beats, with their codes in ascending order.
        let (mut queue, mut next) = (VecDeque::<(u32, i64)>::new(), 0);
        let picks = frames.iter().map(|(start, end)| {
            for position in (next..*end).filter(|position| counted.value(*position as usize)) {
                let code = code(rows[position as usize]);
                while queue.back().is_some_and(|(_, before)| *before > code) {
                    queue.pop_back();
                }
                queue.push_back((position, code));
            }
            next = *end;
            while queue.front().is_some_and(|(position, _)| position < start) {
                queue.pop_front();
            }
            queue.front().map(|(position, _)| rows[*position as usize])
        });
        Some(picks.collect())
    }
}

/// Returns the sum before each position, followed by the total.
fn prefix_sums<T: Copy + Default + std::ops::AddAssign>(values: impl Iterator<Item = T>) -> Vec<T> {
    let mut total = T::default();
    let mut sums = vec![total];
    sums.extend(values.map(|value| {
        total += value;
        total
    }));
    sums
}

/// Returns the number of counted positions in each frame.
fn frame_counts(counted: &BooleanBuffer, frames: &[Frame]) -> Vec<i64> {
    let before = prefix_sums(counted.iter().map(u32::from));
    frames.iter().map(|(start, end)| (before[*end as usize] - before[*start as usize]).into()).collect()
}

/// Returns the null mask of an aggregate that is NULL for an empty frame.
fn nonempty(counts: &[i64]) -> Option<NullBuffer> {
    Some(NullBuffer::new(BooleanBuffer::collect_bool(counts.len(), |at| counts[at] > 0)))
}
