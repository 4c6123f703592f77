//! Maps the most frequent kernels to branch-free loops over all rows. Other kernels have [forms](super::forms).

use std::sync::OnceLock;

use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{TypeId, operators};
use rustc_hash::FxHashMap;

use super::numbers::{Arithmetic, Test};

/// A vectorized operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operation {
    /// Arithmetic on integers or numerics, with the limit of the result type.
    Compute(Arithmetic, u64),
    /// A comparison of numbers.
    Compare(Test),
    /// A comparison between a date and a timestamp, in either order.
    CompareDatetimes(Test),
    /// A comparison of strings. The flag is set for `char(n)`.
    CompareTexts(Test, bool),
    /// `LIKE` if true, otherwise `NOT LIKE`.
    Like(bool),
    /// A cast from an integer to a wider integer or to numeric.
    Widen,
}

impl Operation {
    /// Returns the vectorized operation for a function, if there is one.
    pub(super) fn of(function: &'static Function) -> Option<Self> {
        static KNOWN: OnceLock<FxHashMap<u32, Operation>> = OnceLock::new();
        let known = KNOWN.get_or_init(|| {
            let operators = operators::all().filter(|operator| matches!(operator.function.body, Body::Scalar(_)));
            operators
                .filter_map(|operator| Some((operator.function.oid, named(operator.name, operator.function.args)?)))
                .collect()
        });
        known.get(&function.oid).copied().or_else(|| widens(function).then_some(Self::Widen))
    }
}

pub(super) fn is_integer(ty: TypeId) -> bool {
    matches!(ty, TypeId::INT2 | TypeId::INT4 | TypeId::INT8)
}

fn widens(function: &Function) -> bool {
    let to = match function.name {
        "int8" => TypeId::INT8,
        "int4" => TypeId::INT4,
        "numeric" => TypeId::NUMERIC,
        _ => return false,
    };
    match function.args {
        [TypeId::INT2] => function.result == to,
        [TypeId::INT4] => function.result == to && to != TypeId::INT4,
        [TypeId::INT8] => function.result == to && to == TypeId::NUMERIC,
        _ => false,
    }
}

fn named(name: &str, args: &[TypeId]) -> Option<Operation> {
    let [left, right] = args else { return None };
    let arithmetic = match name {
        "+" => Some(Arithmetic::Add),
        "-" => Some(Arithmetic::Subtract),
        "*" => Some(Arithmetic::Multiply),
        _ => None,
    };
    if let Some(what) = arithmetic {
        let limit = match (*left, *right) {
            (TypeId::NUMERIC, TypeId::NUMERIC) => i64::MAX.unsigned_abs(),
            (left, right) if is_integer(left) && is_integer(right) => match (left, right) {
                (TypeId::INT8, _) | (_, TypeId::INT8) => i64::MAX.unsigned_abs(),
                (TypeId::INT4, _) | (_, TypeId::INT4) => i32::MAX.unsigned_abs().into(),
                _ => i16::MAX.unsigned_abs().into(),
            },
            _ => return None,
        };
        return Some(Operation::Compute(what, limit));
    }
    let is_text = |ty| matches!(ty, TypeId::TEXT | TypeId::VARCHAR | TypeId::NAME);
    if matches!(name, "~~" | "!~~") && *right == TypeId::TEXT && (is_text(*left) || *left == TypeId::BPCHAR) {
        return Some(Operation::Like(name == "~~"));
    }
    let test = Test::named(name)?;
    Some(match (*left, *right) {
        (left, right) if is_integer(left) && is_integer(right) => Operation::Compare(test),
        (
            TypeId::NUMERIC
            | TypeId::DATE
            | TypeId::TIME
            | TypeId::TIMESTAMP
            | TypeId::TIMESTAMPTZ
            | TypeId::OID
            | TypeId::ANYENUM,
            _,
        ) if left == right => Operation::Compare(test),
        (TypeId::DATE, TypeId::TIMESTAMP) | (TypeId::TIMESTAMP, TypeId::DATE) => Operation::CompareDatetimes(test),
        (left, right) if is_text(left) && is_text(right) => Operation::CompareTexts(test, false),
        (TypeId::BPCHAR, TypeId::BPCHAR) => Operation::CompareTexts(test, true),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(name: &str, left: TypeId, right: TypeId) -> Option<Operation> {
        Operation::of(operators::exact(name, Some(left), right).expect("the operator exists").function)
    }

    #[test]
    fn operators_map_to_vectorized_operations() {
        let add = |limit| Some(Operation::Compute(Arithmetic::Add, limit));
        assert_eq!(operation("+", TypeId::INT4, TypeId::INT2), add(0x7FFF_FFFF));
        assert_eq!(operation("+", TypeId::INT2, TypeId::INT2), add(0x7FFF));
        assert_eq!(operation("+", TypeId::INT4, TypeId::INT8), add(0x7FFF_FFFF_FFFF_FFFF));
        assert_eq!(operation("<", TypeId::DATE, TypeId::TIMESTAMP), Some(Operation::CompareDatetimes(Test::Less)));
        assert_eq!(
            operation(">=", TypeId::TEXT, TypeId::TEXT),
            Some(Operation::CompareTexts(Test::GreaterEqual, false))
        );
        assert_eq!(
            operation("<>", TypeId::BPCHAR, TypeId::BPCHAR),
            Some(Operation::CompareTexts(Test::NotEqual, true))
        );
        assert_eq!(operation("!~~", TypeId::TEXT, TypeId::TEXT), Some(Operation::Like(false)));
        // These operators need more than integer arithmetic.
        assert_eq!(operation("-", TypeId::DATE, TypeId::DATE), None);
        assert_eq!(operation("<", TypeId::DATE, TypeId::TIMESTAMPTZ), None);
    }
}
