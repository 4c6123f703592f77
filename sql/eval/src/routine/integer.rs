//! Integer arithmetic and comparisons over variables, computed without building datums. Counters and loop conditions
//! spend most of their time on that otherwise. NULL, overflow and division by zero are left to the general evaluator.

use cairn_sql_binder::plpgsql::VariableId;
use cairn_sql_binder::tree::Expr;
use cairn_sql_types::{Datum, TypeId};

/// An expression over `integer` and `bigint` values. A comparison yields 0 or 1.
#[derive(Debug)]
pub(super) enum IntegerCode {
    Const(i64),
    Variable(VariableId),
    /// An operator, and whether its result must fit into 32 bits.
    Binary(fn(i64, i64) -> Option<i64>, bool, Box<[IntegerCode; 2]>),
}

impl IntegerCode {
    /// Returns `None` if the expression has another form.
    pub(super) fn of(expr: &Expr) -> Option<Self> {
        let is_integer = |expr: &Expr| matches!(expr.ty().id, TypeId::INT4 | TypeId::INT8);
        let Expr::Call { function, args, ty } = expr else {
            return match expr {
                Expr::Const(value, _) if is_integer(expr) => value_of(value).map(Self::Const),
                Expr::Param(variable, _) if is_integer(expr) => Some(Self::Variable(*variable)),
                _ => None,
            };
        };
        let name = function.name.strip_prefix("int").filter(|_| args.iter().all(is_integer))?;
        let [left, right] = args.as_slice() else {
            let is_widening = ty.id == TypeId::INT8 && matches!(name, "8" | "48");
            return Self::of(args.first().filter(|_| is_widening)?);
        };
        let operator: fn(i64, i64) -> Option<i64> = match name.trim_start_matches(['4', '8']) {
            "pl" => i64::checked_add,
            "mi" => i64::checked_sub,
            "mul" => i64::checked_mul,
            "div" => i64::checked_div,
            "mod" => i64::checked_rem,
            "eq" => |a, b| Some((a == b).into()),
            "ne" => |a, b| Some((a != b).into()),
            "lt" => |a, b| Some((a < b).into()),
            "le" => |a, b| Some((a <= b).into()),
            "gt" => |a, b| Some((a > b).into()),
            "ge" => |a, b| Some((a >= b).into()),
            _ => return None,
        };
        Some(Self::Binary(operator, ty.id == TypeId::INT4, Box::new([Self::of(left)?, Self::of(right)?])))
    }

    /// Replaces the value of `target` if that has the expression's type `ty`. Returns `false`, with nothing changed, if
    /// the general evaluator must run.
    #[inline]
    pub(super) fn assign(&self, ty: TypeId, values: &mut [Datum], target: VariableId) -> bool {
        match (self.evaluate(values), ty, &mut values[target]) {
            (Some(value), TypeId::INT8, Datum::Int8(slot)) => *slot = value,
            (Some(value), TypeId::INT4, Datum::Int4(slot)) => *slot = value as i32,
            (Some(value), TypeId::BOOL, Datum::Bool(slot)) => *slot = value != 0,
            _ => return false,
        }
        true
    }

    fn evaluate(&self, values: &[Datum]) -> Option<i64> {
        match self {
            Self::Const(value) => Some(*value),
            Self::Variable(variable) => value_of(&values[*variable]),
            Self::Binary(operator, is_narrow, args) => operator(args[0].evaluate(values)?, args[1].evaluate(values)?)
                .filter(|value| !is_narrow || i32::try_from(*value).is_ok()),
        }
    }
}

fn value_of(datum: &Datum) -> Option<i64> {
    match datum {
        Datum::Int4(value) => Some(i64::from(*value)),
        Datum::Int8(value) => Some(*value),
        _ => None,
    }
}
