//! Hash join keys: converts both sides of an equality to a common type.

use cairn_sql_binder::guards_of;
use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::datetime::arith::date_to_timestamp;
use cairn_sql_types::kernel::{Body, EvalContext, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, Type, TypeId, casts};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::{Cast, Expr};

use super::Lowerer;
use super::build::key;
use super::lazy_branches::only_where;
use super::scope::{Plan, is_volatile};
use super::subquery::BOOL;
use crate::sortable;

/// The common key type of a join equality.
#[derive(Clone, Copy)]
enum Common {
    /// No conversion is needed.
    Same,
    /// Integers of different width.
    Int8,
    /// A `real` and a `double precision`.
    Float8,
    /// Two of `date`, `timestamp` and `timestamptz`. `zoned` is set if one is `timestamptz`.
    Datetime { zoned: bool },
}

fn common_key(a: Type, b: Type) -> Option<Common> {
    let is_integer = |ty: Type| matches!(ty.id, TypeId::INT2 | TypeId::INT4 | TypeId::INT8);
    let is_text = |ty: Type| matches!(ty.id, TypeId::TEXT | TypeId::VARCHAR | TypeId::NAME);
    let is_float = |ty: Type| matches!(ty.id, TypeId::FLOAT4 | TypeId::FLOAT8);
    let is_datetime = |ty: Type| matches!(ty.id, TypeId::DATE | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ);
    match () {
        () if sortable::check(a.id).is_err() || sortable::check(b.id).is_err() => None,
        () if a.id == b.id || is_text(a) && is_text(b) => Some(Common::Same),
        () if is_integer(a) && is_integer(b) => Some(Common::Int8),
        () if is_float(a) && is_float(b) => Some(Common::Float8),
        () if is_datetime(a) && is_datetime(b) => {
            Some(Common::Datetime { zoned: [a.id, b.id].contains(&TypeId::TIMESTAMPTZ) })
        }
        () => None,
    }
}

impl Lowerer {
    /// Adds key columns for a condition `a = b` whose operands come from different sides. Returns `None` for other
    /// conditions. A key that can fail is NULL for the rows that fail the `guards` of their side.
    pub(super) fn equal_sides(
        &mut self,
        left: &mut Plan,
        right: &mut Plan,
        condition: &Tree,
        guards: &[&Tree],
    ) -> Result<Option<(Column, Column)>, SqlError> {
        let Tree::Call { function, args, .. } = condition else { return Ok(None) };
        let (Some(Comparison::Equal), [a, b]) = (Comparison::of(function), args.as_slice()) else { return Ok(None) };
        let Some(common) = common_key(a.ty(), b.ty()) else { return Ok(None) };
        if is_volatile(condition) {
            return Ok(None);
        }
        let (a, b) = match () {
            () if left.has(a) && right.has(b) => (a, b),
            () if left.has(b) && right.has(a) => (b, a),
            () => return Ok(None),
        };
        let (a, b) = (guarded(a, left, guards), guarded(b, right, guards));
        Ok(Some((self.common(left, &a, common)?, self.common(right, &b, common)?)))
    }

    fn common(&mut self, plan: &mut Plan, expr: &Tree, common: Common) -> Result<Column, SqlError> {
        let value = match common {
            Common::Same => key(plan.scalar(expr, &self.run)?, expr.ty().id)?,
            Common::Int8 if expr.ty().id == TypeId::INT8 => plan.scalar(expr, &self.run)?,
            Common::Int8 => Expr::Cast(Cast::new(Box::new(plan.scalar(expr, &self.run)?), DataType::Int64)),
            Common::Datetime { zoned } => {
                let args = vec![expr.clone(), Tree::Const(Datum::Bool(zoned), BOOL)];
                plan.scalar(&Tree::Call { function: &DATETIME_KEY, args, ty: Type::plain(TypeId::INT8) }, &self.run)?
            }
            Common::Float8 => {
                let ty = TypeId::FLOAT8;
                let function = casts::find(expr.ty().id, ty).and_then(|cast| cast.function);
                let cast =
                    function.map(|function| Tree::Call { function, args: vec![expr.clone()], ty: Type::plain(ty) });
                key(plan.scalar(cast.as_ref().unwrap_or(expr), &self.run)?, ty)?
            }
        };
        self.with_column(plan, value)
    }
}

/// Returns the conditions that guard the one at `at`. An inner join needs none, because they have filtered its inputs.
pub(super) fn guards_in(kind: JoinType, on: &[Tree], at: usize) -> Vec<&Tree> {
    if !matches!(kind, JoinType::Left | JoinType::Right) || !on[at].can_fail() {
        return Vec::new();
    }
    guards_of(&Vec::from_iter(on), at).into_iter().map(|guard| &on[guard]).collect()
}

/// Makes a key that can fail NULL for the rows that fail the guards of its side.
pub(super) fn guarded(key: &Tree, side: &Plan, guards: &[&Tree]) -> Tree {
    let own: Vec<Tree> = guards.iter().copied().filter(|guard| side.has(guard)).cloned().collect();
    if own.is_empty() || !key.can_fail() { key.clone() } else { only_where(Tree::And(own), key.clone()) }
}

/// [`datetime_key`] as a function that plans can call.
pub(crate) static DATETIME_KEY: Function = Function {
    oid: 0,
    name: "datetime_key",
    args: &[TypeId::ANYELEMENT, TypeId::BOOL],
    optional: 0,
    variadic: false,
    result: TypeId::INT8,
    strict: true,
    volatility: Volatility::Stable,
    body: Body::Scalar(datetime_key),
};

/// Converts a date or timestamp to microseconds. Returns NULL if the cast would fail, because such a value equals no
/// value of the other type.
fn datetime_key(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let (local, zoned) = match args {
        [Datum::Date(date), Datum::Bool(zoned)] => (date_to_timestamp(*date).ok(), *zoned),
        [Datum::Timestamp(local), Datum::Bool(zoned)] => (Some(*local), *zoned),
        [Datum::Timestamptz(instant), _] => return Ok(Datum::Int8(*instant)),
        _ => return Err(SqlError::internal("join key is not a date or timestamp")),
    };
    let micros = if zoned { local.and_then(|local| context.settings.time_zone.to_utc(local).ok()) } else { local };
    Ok(micros.map_or(Datum::Null, Datum::Int8))
}
