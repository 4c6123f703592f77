//! The prefilter of a table scan, which tests simple conditions on stored rows before they are copied or decoded.
//!
//! It rejects only rows that the Filter operator above the scan would reject, and that operator still tests the rest. A
//! condition, a value or a row that the prefilter does not understand therefore passes.

use std::cmp::Ordering;
use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_types::comparison::{Comparison, comparable};
use cairn_sql_types::kernel::Function;
use cairn_sql_types::row::{Parts, RowLayout, Stored};
use cairn_sql_types::{Datum, TypeId, operators};

/// The longest list of strings or UUIDs that is searched.
const LIST_VALUES_MAX: usize = 64;

/// The conditions above the scans of a table, in the order of their tests.
pub(crate) struct PrefilterPlan {
    pub(crate) rel: RelId,
    pub(crate) conditions: Vec<Expr>,
}

/// A condition with the values of one execution.
pub(super) enum Prefilter {
    All(Vec<Prefilter>),
    Any(Vec<Prefilter>),
    /// A column, and whether it must be NULL or must not be.
    Null(usize, bool),
    /// A column that is stored as a signed integer.
    Number(usize, Accepted, i64),
    /// The same, with its sorted values.
    Numbers(usize, Vec<i64>),
    Uuid(usize, Accepted, [u8; 16]),
    Text(usize, Accepted, Arc<str>),
    /// A string column that must contain this text.
    Substring(usize, String),
}

/// Whether a column may be less than, equal to and greater than a value.
#[derive(Clone, Copy)]
pub(super) struct Accepted([bool; 3]);

impl Accepted {
    const EQUAL: Self = Self([false, true, false]);

    fn of(function: &'static Function) -> Option<Self> {
        let is_unequal = || operators::by_name("<>").iter().any(|operator| operator.function.oid == function.oid);
        Some(Self(match Comparison::of(function) {
            Some(Comparison::Less) => [true, false, false],
            Some(Comparison::LessEqual) => [true, true, false],
            Some(Comparison::Equal) => [false, true, false],
            Some(Comparison::GreaterEqual) => [false, true, true],
            Some(Comparison::Greater) => [false, false, true],
            None if is_unequal() => [true, false, true],
            None => return None,
        }))
    }

    fn commuted(self) -> Self {
        let [less, equal, greater] = self.0;
        Self([greater, equal, less])
    }

    #[inline(always)]
    fn has(self, order: Ordering) -> bool {
        self.0[(order as i8 + 1) as usize]
    }
}

impl PrefilterPlan {
    /// Returns the prefilter for these parameter values.
    pub(super) fn bind(&self, layout: &RowLayout, params: &[Datum]) -> Option<Prefilter> {
        Binding { rel: self.rel, layout, params }.all(&self.conditions)
    }
}

struct Binding<'a> {
    rel: RelId,
    layout: &'a RowLayout,
    params: &'a [Datum],
}

impl Binding<'_> {
    fn all(&self, conditions: &[Expr]) -> Option<Prefilter> {
        let mut tests = Vec::new();
        for condition in conditions {
            match self.condition(condition) {
                Some(test) => tests.push(test),
                // A later condition must not hide its error.
                None if condition.can_fail() => break,
                None => {}
            }
        }
        if tests.len() > 1 { Some(Prefilter::All(tests)) } else { tests.pop() }
    }

    fn condition(&self, condition: &Expr) -> Option<Prefilter> {
        match condition {
            Expr::And(conditions) => self.all(conditions),
            Expr::Or(arms) if arms.len() <= LIST_VALUES_MAX => {
                arms.iter().map(|arm| self.condition(arm)).collect::<Option<_>>().map(Prefilter::Any)
            }
            Expr::IsNull { arg, negated } if !arg.ty().id.is_record() => {
                Some(Prefilter::Null(self.column(arg)?, !negated))
            }
            Expr::Column(..) => Some(Prefilter::Number(self.column(condition)?, Accepted::EQUAL, 1)),
            Expr::Not(arg) => Some(Prefilter::Number(self.column(arg)?, Accepted::EQUAL, 0)),
            Expr::Call { function, args, .. } => match args.as_slice() {
                [subject, pattern] if function.name == "textlike" => self.substring(subject, pattern),
                [left, right] => {
                    let accepted = Accepted::of(function)?;
                    self.comparison(left, accepted, right).or_else(|| self.comparison(right, accepted.commuted(), left))
                }
                _ => None,
            },
            Expr::InList { arg, list, equal, negated: false } if Comparison::of(equal) == Some(Comparison::Equal) => {
                self.list(arg, list)
            }
            _ => None,
        }
    }

    fn comparison(&self, column: &Expr, accepted: Accepted, value: &Expr) -> Option<Prefilter> {
        let ty = column.ty().id;
        let column = self.column(column).filter(|_| comparable(ty, value.ty().id))?;
        let number = match self.value(value)? {
            Datum::Text(text) if comparable(ty, TypeId::TEXT) => {
                return Some(Prefilter::Text(column, accepted, text.clone()));
            }
            Datum::Uuid(uuid) => return Some(Prefilter::Uuid(column, accepted, *uuid)),
            Datum::Bool(value) => i64::from(*value),
            Datum::Int2(value) => i64::from(*value),
            Datum::Int4(value) | Datum::Date(value) => i64::from(*value),
            Datum::Int8(value) | Datum::Timestamp(value) | Datum::Timestamptz(value) | Datum::Enum(_, value) => *value,
            _ => return None,
        };
        let is_number = matches!(ty, TypeId::BOOL | TypeId::DATE | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ)
            || comparable(ty, TypeId::INT8)
            || ty.is_enum();
        is_number.then_some(Prefilter::Number(column, accepted, number))
    }

    fn list(&self, column: &Expr, values: &[Expr]) -> Option<Prefilter> {
        let tests = values.iter().map(|value| self.comparison(column, Accepted::EQUAL, value));
        let tests: Vec<Prefilter> = tests.collect::<Option<_>>()?;
        let number = |test: &Prefilter| if let Prefilter::Number(.., number) = test { Some(*number) } else { None };
        let Some(mut numbers) = tests.iter().map(number).collect::<Option<Vec<_>>>() else {
            return (tests.len() <= LIST_VALUES_MAX).then_some(Prefilter::Any(tests));
        };
        numbers.sort_unstable();
        Some(Prefilter::Numbers(self.column(column)?, numbers))
    }

    /// Matches LIKE by the longest part of its pattern that has no wildcard.
    fn substring(&self, subject: &Expr, pattern: &Expr) -> Option<Prefilter> {
        let column = self.column(subject).filter(|_| comparable(subject.ty().id, TypeId::TEXT))?;
        let Datum::Text(pattern) = self.value(pattern)? else { return None };
        let longest = pattern.split(['%', '_']).max_by_key(|part| part.len()).filter(|_| !pattern.contains('\\'))?;
        Some(Prefilter::Substring(column, longest.to_owned()))
    }

    fn column(&self, expr: &Expr) -> Option<usize> {
        match expr {
            Expr::Column(rel, column, _) if *rel == self.rel && *column < self.layout.len() => Some(*column),
            Expr::Relabel(arg, ty) if comparable(arg.ty().id, ty.id) => self.column(arg),
            _ => None,
        }
    }

    fn value<'v>(&'v self, expr: &'v Expr) -> Option<&'v Datum> {
        match expr {
            Expr::Const(value, _) => Some(value),
            Expr::Param(index, _) => self.params.get(*index),
            Expr::Relabel(arg, ty) if comparable(arg.ty().id, ty.id) => self.value(arg),
            _ => None,
        }
    }
}

impl Prefilter {
    /// Returns `false` if the row certainly fails the conditions.
    #[inline]
    pub(super) fn may_pass(&self, layout: &RowLayout, row: &[u8]) -> bool {
        layout.parts(row).ok().is_none_or(|parts| self.test(layout, &parts, row))
    }

    fn test(&self, layout: &RowLayout, parts: &Parts<'_>, row: &[u8]) -> bool {
        match self {
            Self::All(tests) => tests.iter().all(|test| test.test(layout, parts, row)),
            Self::Any(tests) => tests.iter().any(|test| test.test(layout, parts, row)),
            Self::Null(column, wanted) => layout.is_null(row, *column).ok().is_none_or(|found| found == *wanted),
            Self::Number(column, accepted, value) => {
                test_fixed(layout, parts, *column, |bytes| Some(accepted.has(number(bytes)?.cmp(value))))
            }
            Self::Numbers(column, values) => {
                test_fixed(layout, parts, *column, |bytes| Some(values.binary_search(&number(bytes)?).is_ok()))
            }
            Self::Uuid(column, accepted, value) => test_fixed(layout, parts, *column, |bytes| {
                Some(accepted.has(u128::from_be_bytes(bytes.try_into().ok()?).cmp(&u128::from_be_bytes(*value))))
            }),
            Self::Text(column, accepted, value) => {
                test_text(layout, row, *column, |text| accepted.has(text.cmp(&**value)))
            }
            Self::Substring(column, part) => test_text(layout, row, *column, |text| text.contains(part.as_str())),
        }
    }
}

#[inline(always)]
fn test_fixed(layout: &RowLayout, parts: &Parts<'_>, column: usize, test: impl Fn(&[u8]) -> Option<bool>) -> bool {
    match layout.stored(parts, column) {
        Ok(Stored::Bytes(bytes)) => test(bytes).unwrap_or(true),
        Ok(Stored::Null) => false,
        _ => true,
    }
}

#[inline(always)]
fn test_text(layout: &RowLayout, row: &[u8], column: usize, test: impl Fn(&str) -> bool) -> bool {
    // A call on a long string may have to run on another thread, which only the Filter operator can arrange.
    const ROW_BYTES_MAX: usize = 8 << 10;
    row.len() > ROW_BYTES_MAX || layout.text(row, column).ok().is_none_or(|text| text.is_some_and(test))
}

#[inline(always)]
fn number(bytes: &[u8]) -> Option<i64> {
    Some(match *bytes {
        [a] => i64::from(a),
        [a, b] => i64::from(i16::from_le_bytes([a, b])),
        [a, b, c, d] => i64::from(i32::from_le_bytes([a, b, c, d])),
        _ => i64::from_le_bytes(bytes.try_into().ok()?),
    })
}
