//! Bounds for comparisons across `date`, `timestamp` and `timestamptz`. Indexes and partition bounds can be searched
//! only with a value of the column's own type, so such a comparison implies a wider one in that type.
//!
//! Local times do not have the order of their instants around a change of the zone's offset. A bound therefore uses the
//! least or the greatest nearby offset, and the original condition must still be tested.

use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::datetime::{DAY, SECOND, TIMESTAMP_END, TIMESTAMP_MIN, is_infinite, is_infinite_date};
use cairn_sql_types::kernel::{Body, EvalContext, Function, ScalarFn, Volatility};
use cairn_sql_types::{Datum, SqlError, Type, TypeId, operators};

use crate::tree::{Expr, RelId};

/// The types, each of which converts implicitly to the later ones.
const TYPES: [TypeId; 3] = [TypeId::DATE, TypeId::TIMESTAMP, TypeId::TIMESTAMPTZ];

/// For each type, `bound(value, is_upper, is_strict)`.
static BOUNDS: [Function; 3] = [
    bound_function("date_bound", TypeId::DATE, date_bound),
    bound_function("timestamp_bound", TypeId::TIMESTAMP, timestamp_bound),
    bound_function("timestamptz_bound", TypeId::TIMESTAMPTZ, timestamptz_bound),
];

const fn bound_function(name: &'static str, result: TypeId, kernel: ScalarFn) -> Function {
    Function {
        oid: 0,
        name,
        args: &[TypeId::ANY, TypeId::BOOL, TypeId::BOOL],
        optional: 0,
        variadic: false,
        result,
        strict: true,
        volatility: Volatility::Stable,
        body: Body::Scalar(kernel),
    }
}

/// Returns the bound as a local time. A date beyond the range of `timestamp` stays below infinity.
fn local_bound(context: &EvalContext<'_>, args: &[Datum]) -> Result<i64, SqlError> {
    Ok(match *args {
        [Datum::Date(date), ..] if is_infinite_date(date) => i64::from(date).saturating_mul(DAY),
        [Datum::Date(date), ..] => i64::from(date).saturating_mul(DAY).min(TIMESTAMP_END + 7 * DAY),
        [Datum::Timestamp(local), ..] => local,
        [Datum::Timestamptz(instant), ..] if is_infinite(instant) => instant,
        [Datum::Timestamptz(instant), Datum::Bool(is_upper), ..] => {
            let offset = |at: i64| i64::from(context.settings.time_zone.offset_at(at)) * SECOND;
            let reach = DAY + offset(instant).abs();
            let [before, own, after] =
                [-reach, 0, reach].map(|by| offset(instant.saturating_add(by).min(TIMESTAMP_END)));
            instant.saturating_add(if is_upper { own.max(before).max(after) } else { own.min(before).min(after) })
        }
        _ => return Err(SqlError::internal("a bound is not a date or a timestamp")),
    })
}

fn date_bound(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let rounds_up = matches!(args, [_, Datum::Bool(is_upper), Datum::Bool(is_strict)] if is_upper == is_strict);
    Ok(Datum::Date(match local_bound(context, args)? {
        i64::MIN => i32::MIN,
        i64::MAX => i32::MAX,
        local => local.div_euclid(DAY) as i32 + i32::from(rounds_up && local % DAY != 0),
    }))
}

fn timestamp_bound(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    local_bound(context, args).map(Datum::Timestamp)
}

fn timestamptz_bound(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let local = local_bound(context, args)?;
    let outside = if local < 0 { TIMESTAMP_MIN - 1 } else { TIMESTAMP_END };
    if (TIMESTAMP_END..i64::MAX).contains(&local) {
        return Ok(Datum::Timestamptz(outside));
    }
    Ok(Datum::Timestamptz(context.settings.time_zone.to_utc(local).unwrap_or(outside)))
}

fn rank(expr: &Expr) -> Option<usize> {
    TYPES.iter().position(|ty| *ty == expr.ty().id)
}

/// Removes a cast that converts as the comparison operators do.
fn without_widening(expr: &Expr) -> &Expr {
    match expr {
        Expr::Call { function, args, .. }
            if let ("timestamp" | "timestamptz", [arg]) = (function.name, args.as_slice())
                && rank(arg).is_some()
                && rank(arg) < rank(expr) =>
        {
            arg
        }
        _ => expr,
    }
}

/// An operand that reads the searched relation, and is compared with values of another type.
struct Key<'e> {
    expr: &'e Expr,
    bound: &'static Function,
    /// The bounds that can equal one value, by `is_upper`. Two local times can denote the same instant.
    candidates: &'static [bool],
}

impl<'e> Key<'e> {
    fn of(operand: &'e Expr, value: &Expr, rel: RelId) -> Option<Self> {
        let (other, expr) = (rank(value)?, without_widening(operand));
        let own = rank(expr).filter(|own| *own != other)?;
        let reads = |side: &Expr| side.any(|part| matches!(part, Expr::Column(of, ..) if *of == rel));
        let candidates: &[bool] = if TYPES[other] == TypeId::TIMESTAMPTZ { &[false, true] } else { &[false] };
        (reads(expr) && !reads(value)).then_some(Self { expr, bound: &BOUNDS[own], candidates })
    }

    fn bound(&self, value: &Expr, is_upper: bool, is_strict: bool) -> Expr {
        let flag = |flag: bool| Expr::Const(Datum::Bool(flag), Type::plain(TypeId::BOOL));
        let args = vec![value.clone(), flag(is_upper), flag(is_strict)];
        Expr::Call { function: self.bound, args, ty: Type::plain(self.bound.result) }
    }

    fn operator(&self, name: &str) -> Option<&'static Function> {
        Some(operators::exact(name, Some(self.bound.result), self.bound.result)?.function)
    }

    fn call(&self, operator: &str, value: Expr) -> Option<Expr> {
        let args = vec![self.expr.clone(), value];
        Some(Expr::Call { function: self.operator(operator)?, args, ty: Type::plain(TypeId::BOOL) })
    }

    fn compare(&self, comparison: Comparison, value: &Expr) -> Option<Expr> {
        match comparison {
            Comparison::Less => self.call("<", self.bound(value, true, true)),
            Comparison::LessEqual => self.call("<=", self.bound(value, true, false)),
            Comparison::Equal if self.candidates.len() == 1 => self.call("=", self.bound(value, false, false)),
            Comparison::Equal => self.in_list(std::slice::from_ref(value)),
            Comparison::GreaterEqual => self.call(">=", self.bound(value, false, false)),
            Comparison::Greater => self.call(">", self.bound(value, false, true)),
        }
    }

    fn in_list(&self, values: &[Expr]) -> Option<Expr> {
        let mut list = Vec::new();
        for value in values {
            list.extend(self.candidates.iter().map(|is_upper| self.bound(value, *is_upper, false)));
        }
        Some(Expr::InList { arg: Box::new(self.expr.clone()), list, equal: self.operator("=")?, negated: false })
    }

    fn in_array(&self, array: &Expr, element: &Expr) -> Option<Expr> {
        let (mut arms, ty) = (Vec::new(), Type::plain(self.bound.result.array()?));
        for is_upper in self.candidates {
            let (arg, element) = (Box::new(array.clone()), Box::new(self.bound(element, *is_upper, false)));
            let test = Box::new(self.call("=", Expr::Element(Type::plain(self.bound.result)))?);
            arms.push(Expr::Quantified { array: Box::new(Expr::ArrayCast { arg, element, ty }), test, all: false });
        }
        if arms.len() == 1 { arms.pop() } else { Some(Expr::Or(arms)) }
    }
}

/// Matches a comparison of a key with a value, in either order.
fn key_comparison(expr: &Expr, rel: RelId) -> Option<(Key<'_>, Comparison, &Expr)> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [left, right] = args.as_slice() else { return None };
    match Key::of(left, right, rel) {
        Some(key) => Some((key, Comparison::of(function)?, right)),
        None => Some((Key::of(right, left, rel)?, Comparison::of(function)?.commuted(), left)),
    }
}

/// Bounds `a` in `a > x OR (a = x AND ...)`, the form of a row comparison, so that one ordered scan serves both arms.
fn row_bound(arms: &[Expr], rel: RelId) -> Option<Expr> {
    let [beyond, Expr::And(tie)] = arms else { return None };
    let ((key, direction, value), (tied, equal, same)) =
        (key_comparison(beyond, rel)?, key_comparison(tie.first()?, rel)?);
    match direction {
        _ if equal != Comparison::Equal || !key.expr.is_same(tied.expr) || !value.is_same(same) => None,
        Comparison::Less => key.compare(Comparison::LessEqual, value),
        Comparison::Greater => key.compare(Comparison::GreaterEqual, value),
        _ => None,
    }
}

/// Returns the operands of AND or OR with their bounds in their place, if any has one.
fn with_bounds(args: &[Expr], rel: RelId) -> Option<Vec<Expr>> {
    let bounds: Vec<Option<Expr>> = args.iter().map(|arg| arg.datetime_bounds(rel)).collect();
    let has_any = bounds.iter().any(Option::is_some);
    has_any.then(|| bounds.into_iter().zip(args).map(|(bound, arg)| bound.unwrap_or_else(|| arg.clone())).collect())
}

impl Expr {
    /// Returns a condition that this one implies, and that compares the dates and timestamps of `rel` in their own
    /// types. Returns `None` if this one already does. It copies operands, which must not be volatile.
    #[doc(hidden)]
    pub fn datetime_bounds(&self, rel: RelId) -> Option<Expr> {
        match self {
            Expr::Call { .. } => key_comparison(self, rel).and_then(|(key, how, value)| key.compare(how, value)),
            Expr::InList { arg, list, equal, negated: false } if Comparison::of(equal) == Some(Comparison::Equal) => {
                let key = Key::of(arg, list.first()?, rel)?;
                key.in_list(list).filter(|_| list.iter().all(|value| rank(value) == rank(&list[0])))
            }
            Expr::Quantified { array, test, all: false } => match key_comparison(test, rel)? {
                (key, Comparison::Equal, element @ Expr::Element(_)) => key.in_array(array, element),
                _ => None,
            },
            Expr::And(args) => with_bounds(args, rel).map(Expr::And),
            Expr::Or(arms) => row_bound(arms, rel).or_else(|| with_bounds(arms, rel).map(Expr::Or)),
            _ => None,
        }
    }
}
