//! Vectorized arithmetic and comparisons on 64-bit numbers.

use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer, ScalarBuffer};

use crate::decimal::SCALE_MAX;

/// Numbers in units of 10^-`scale`. The scale is 0 for all types except numeric.
#[derive(Clone, Debug)]
pub(super) struct Numbers {
    pub(super) values: Values,
    pub(super) nulls: Option<NullBuffer>,
    pub(super) scale: u8,
}

#[derive(Clone, Debug)]
pub(super) enum Values {
    /// One value for all rows.
    One(i64),
    Many(ScalarBuffer<i64>),
}

impl Values {
    #[inline]
    pub(super) fn get(&self, row: usize) -> i64 {
        match self {
            Values::One(value) => *value,
            Values::Many(values) => values[row],
        }
    }

    /// Returns an upper bound of the absolute values.
    pub(super) fn reach(&self) -> u64 {
        match self {
            Values::One(value) => value.unsigned_abs(),
            Values::Many(values) => reach(values),
        }
    }

    fn map(&self, compute: impl Fn(i64) -> i64) -> Self {
        match self {
            Values::One(value) => Values::One(compute(*value)),
            Values::Many(values) => Values::Many(values.iter().map(|value| compute(*value)).collect()),
        }
    }

    fn zip(&self, other: &Self, compute: impl Fn(i64, i64) -> i64) -> Self {
        match (self, other) {
            (Values::One(a), _) => other.map(|b| compute(*a, b)),
            (_, Values::One(b)) => self.map(|a| compute(a, *b)),
            (Values::Many(a), Values::Many(b)) => {
                Values::Many(a.iter().zip(b.iter()).map(|(a, b)| compute(*a, *b)).collect())
            }
        }
    }

    fn test(&self, other: &Self, rows: usize, holds: impl Fn(i64, i64) -> bool) -> BooleanBuffer {
        match (self, other) {
            (Values::One(a), Values::One(b)) if holds(*a, *b) => BooleanBuffer::new_set(rows),
            (Values::One(_), Values::One(_)) => BooleanBuffer::new_unset(rows),
            (Values::One(a), Values::Many(b)) => BooleanBuffer::collect_bool(rows, |row| holds(*a, b[row])),
            (Values::Many(a), Values::One(b)) => BooleanBuffer::collect_bool(rows, |row| holds(a[row], *b)),
            (Values::Many(a), Values::Many(b)) => BooleanBuffer::collect_bool(rows, |row| holds(a[row], b[row])),
        }
    }
}

/// Returns an upper bound of the absolute values, which is at most twice the greatest. Unlike a maximum of 64-bit
/// integers, it is vectorized without AVX2.
pub(crate) fn reach(values: &[i64]) -> u64 {
    values.iter().fold(0, |bits, value| bits | (value ^ (value >> 63))).cast_unsigned() + 1
}

/// An arithmetic operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
}

/// A comparison operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Test {
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
}

impl Test {
    /// Returns the comparison with this operator name.
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "=" => Self::Equal,
            "<>" => Self::NotEqual,
            "<" => Self::Less,
            "<=" => Self::LessEqual,
            ">" => Self::Greater,
            ">=" => Self::GreaterEqual,
            _ => return None,
        })
    }
}

impl Numbers {
    /// Returns the greater or lesser of two numbers, ignoring NULLs. Returns `None` if the scales differ.
    pub(super) fn extreme(&self, other: &Self, greatest: bool, rows: usize) -> Option<Self> {
        let test = if greatest { Test::Greater } else { Test::Less };
        let (mut wins, _) = other.test(self, test, rows).filter(|_| self.scale == other.scale)?;
        if let Some(valid) = &self.nulls {
            wins = &wins | &!valid.inner();
        }
        if let Some(valid) = &other.nulls {
            wins = &wins & valid.inner();
        }
        Some(Self::choose(&wins, other, self))
    }

    /// Applies an arithmetic operator. Returns `None` if a result might exceed `limit` in absolute value.
    pub(super) fn compute(&self, other: &Self, what: Arithmetic, limit: u64) -> Option<Self> {
        let nulls = NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref());
        if what == Arithmetic::Multiply {
            let reach = self.values.reach().checked_mul(other.values.reach())?;
            let scale = self.scale.checked_add(other.scale).filter(|scale| *scale <= SCALE_MAX)?;
            return (reach <= limit).then(|| Self {
                values: self.values.zip(&other.values, |a, b| a * b),
                nulls,
                scale,
            });
        }
        let scale = self.scale.max(other.scale);
        let (a, b) = (self.at_scale(scale)?, other.at_scale(scale)?);
        let reach = a.reach().checked_add(b.reach())?;
        let values = || match what {
            Arithmetic::Add => a.zip(&b, |a, b| a + b),
            _ => a.zip(&b, |a, b| a - b),
        };
        (reach <= limit).then(|| Self { values: values(), nulls, scale })
    }

    /// Compares all rows, and returns the results and the null mask. Returns `None` if rescaling might overflow.
    pub(super) fn test(&self, other: &Self, test: Test, rows: usize) -> Option<(BooleanBuffer, Option<NullBuffer>)> {
        let nulls = NullBuffer::union(self.nulls.as_ref(), other.nulls.as_ref());
        let scale = self.scale.max(other.scale);
        let (a, b) = (self.at_scale(scale)?, other.at_scale(scale)?);
        let passed = match test {
            Test::Equal => a.test(&b, rows, |a, b| a == b),
            Test::NotEqual => a.test(&b, rows, |a, b| a != b),
            Test::Less => a.test(&b, rows, |a, b| a < b),
            Test::LessEqual => a.test(&b, rows, |a, b| a <= b),
            Test::Greater => a.test(&b, rows, |a, b| a > b),
            Test::GreaterEqual => a.test(&b, rows, |a, b| a >= b),
        };
        Some((passed, nulls))
    }

    /// Rescales the values to a greater scale. Returns `None` if that might overflow.
    pub(super) fn at_scale(&self, scale: u8) -> Option<Values> {
        let factor = 10_i64.checked_pow(u32::from(scale - self.scale))?;
        if factor == 1 {
            return Some(self.values.clone());
        }
        let reach = self.values.reach().checked_mul(factor.unsigned_abs())?;
        (reach <= i64::MAX.unsigned_abs()).then(|| self.values.map(|value| value * factor))
    }

    /// Converts dates to timestamps. Returns `None` if a date is infinite or out of range.
    pub(super) fn midnights(&self) -> Option<Self> {
        const MICROS: i64 = 86_400_000_000;
        // Infinite dates are the extreme 32-bit values. Dates within this bound are valid timestamps.
        let finite = self.values.reach() < 100_000_000;
        finite.then(|| Self { values: self.values.map(|day| day * MICROS), nulls: self.nulls.clone(), scale: 0 })
    }

    /// Selects `yes` where the mask is set and `no` in the other rows. Both must have the same scale.
    pub(super) fn choose(mask: &BooleanBuffer, yes: &Self, no: &Self) -> Self {
        let pick = |(row, set): (usize, bool)| if set { yes.values.get(row) } else { no.values.get(row) };
        let values = mask.iter().enumerate().map(pick).collect();
        let valid = |numbers: &Self| numbers.nulls.as_ref().map(|nulls| nulls.inner().clone());
        let nulls = match (valid(yes), valid(no)) {
            (None, None) => None,
            (yes, no) => {
                let all = || BooleanBuffer::new_set(mask.len());
                let (yes, no) = (yes.unwrap_or_else(all), no.unwrap_or_else(all));
                Some(NullBuffer::new(&(mask & &yes) | &(&!mask & &no)))
            }
        };
        Self { values: Values::Many(values), nulls, scale: yes.scale }
    }
}
