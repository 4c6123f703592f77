//! The nodes of a vectorized expression, and their evaluation.

use std::sync::Arc;

use cairn_sql_types::compare::compare;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use datafusion::arrow::array::{
    Array, AsArray, BooleanArray, BooleanBufferBuilder, Datum as Operand, Scalar, StringViewArray,
};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::arrow::compute::kernels::cmp;
use datafusion::arrow::compute::{and_kleene, filter, like, not, or_kleene};

use super::column::{Column, choose, texts, truth};
use super::elements::ArrayOperands;
use super::forms::Form;
use super::members::Members;
use super::numbers::{Numbers, Test};
use super::operation::Operation;
use super::quotient::RoundedQuotient;
use super::rows::{ByRow, call_kernel, each_row};
use super::{Batch, Repeats, arrow, via_text, where_valid};
use crate::eval::RowExpr;

/// One node of a vectorized expression.
#[derive(Debug)]
pub(super) enum Step {
    Input(usize),
    Literal(Datum),
    /// A non-volatile expression without columns, evaluated once per batch.
    Constant(RowExpr),
    Call(Box<Call>),
    RoundedQuotient(Box<RoundedQuotient>),
    And(Vec<Step>),
    Or(Vec<Step>),
    Not(Box<Step>),
    /// IS NULL, or IS NOT NULL if the flag is set.
    IsNull(Box<Step>, bool),
    /// IS \[NOT\] TRUE or FALSE.
    IsBool {
        arg: Box<Step>,
        value: bool,
        negated: bool,
    },
    /// `x IN (constants)`, as one comparison per constant. The call has only its first argument.
    Among(Box<Call>, Vec<Datum>),
    /// IS DISTINCT FROM, with the equality of its operands.
    Distinct(Box<Call>),
    /// A cast to or from text, with the source and target types.
    ViaText(Box<Step>, TypeId, Type),
    /// `array[index]`, with the element type.
    Subscript(Box<ArrayOperands>, TypeId),
    /// `value = ANY (array)`, for an array that differs between rows.
    Any(Box<ArrayOperands>),
    /// `x IN (constants)` as a hash lookup, with the type of `x`.
    Member(Members, Box<Step>, TypeId),
    Case {
        branches: Vec<(Step, Step)>,
        otherwise: Box<Step>,
        ty: TypeId,
    },
    Coalesce(Vec<Step>, TypeId),
    /// GREATEST or LEAST.
    Extreme {
        greatest: bool,
        args: Vec<Step>,
        ty: TypeId,
    },
    /// A costly expression of one column, evaluated once per distinct value of a batch.
    PerValue {
        input: usize,
        step: Box<Step>,
        ty: TypeId,
    },
    /// Any other expression.
    Rows(Box<ByRow>),
}

/// A call of a strict kernel. A batch is offered to the operation, then to the form, and finally to the kernel.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) operation: Option<Operation>,
    pub(super) form: Option<Form>,
    pub(super) function: &'static Function,
    pub(super) args: Vec<Step>,
    pub(super) types: Box<[TypeId]>,
    pub(super) ty: TypeId,
}

impl Step {
    /// Returns whether a row costs more than looking for its [repetitions](Repeats).
    pub(super) fn is_costly(&self) -> bool {
        match self {
            Step::Input(_) | Step::Literal(_) | Step::Constant(_) => false,
            Step::Call(call) | Step::Among(call, _) | Step::Distinct(call) => {
                call.operation.is_none() && call.form.is_none_or(|form| form.is_costly)
                    || call.args.iter().any(Step::is_costly)
            }
            Step::RoundedQuotient(quotient) => quotient.division.args.iter().any(Step::is_costly),
            Step::And(args) | Step::Or(args) | Step::Coalesce(args, _) | Step::Extreme { args, .. } => {
                args.iter().any(Step::is_costly)
            }
            Step::Not(arg) | Step::IsNull(arg, _) | Step::IsBool { arg, .. } | Step::Member(_, arg, _) => {
                arg.is_costly()
            }
            Step::Case { branches, otherwise, .. } => {
                otherwise.is_costly()
                    || branches.iter().any(|(condition, result)| condition.is_costly() || result.is_costly())
            }
            Step::Subscript(operands, _) | Step::Any(operands) => operands.is_costly(),
            Step::ViaText(..) | Step::PerValue { .. } | Step::Rows(_) => true,
        }
    }

    /// Evaluates the node. Results for rows that are not `live` are arbitrary.
    pub(super) fn eval(&self, batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> Result<Column, SqlError> {
        match self {
            Step::Input(column) => match batch.columns.get(*column) {
                Some(array) => Ok(Column::Array(array.clone())),
                None => Err(SqlError::internal("expression refers to a missing input column")),
            },
            Step::Literal(value) => Ok(Column::Same(value.clone())),
            Step::Constant(expr) => match live.map_or(batch.rows > 0, BooleanBuffer::has_true) {
                true => expr.eval(&batch.run.eval(), &[]).map(Column::Same),
                false => Ok(Column::Same(Datum::Null)),
            },
            Step::Call(call) => call.apply(&all(&call.args, batch, live)?, batch, live),
            Step::RoundedQuotient(quotient) => quotient.apply(&all(&quotient.division.args, batch, live)?, batch, live),
            Step::Case { branches, otherwise, ty } => case(branches, otherwise, *ty, batch, live),
            Step::Coalesce(args, ty) => coalesce(args, *ty, batch, live),
            Step::Extreme { greatest, args, ty } => extreme(*greatest, &all(args, batch, live)?, *ty, batch, live),
            Step::PerValue { input, step, ty } => {
                let repeats = batch.columns.get(*input).and_then(|column| Repeats::find(column, live));
                let Some(repeats) = repeats else { return step.eval(batch, live) };
                let mut columns = batch.columns.to_vec();
                columns[*input] = repeats.values.clone();
                step.eval(&Batch { columns: &columns, rows: repeats.values.len(), ..*batch }, None)?
                    .expanded(&repeats, *ty)
            }
            Step::ViaText(arg, from, to) => via_text::cast(arg.eval(batch, live)?, *from, *to, batch, live),
            Step::Subscript(operands, ty) => operands.subscript(*ty, batch, live),
            Step::Any(operands) => operands.any(batch, live).map(|found| Column::Array(Arc::new(found))),
            Step::Rows(step) => step.eval(batch, live),
            Step::And(_)
            | Step::Or(_)
            | Step::Not(_)
            | Step::IsNull(..)
            | Step::IsBool { .. }
            | Step::Among(..)
            | Step::Distinct(_)
            | Step::Member(..) => self.truth(batch, live).map(|truth| Column::Array(Arc::new(truth))),
        }
    }

    /// Like [`Self::eval`], for a condition.
    pub(super) fn truth(&self, batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> Result<BooleanArray, SqlError> {
        match self {
            Step::And(parts) => connective(parts, false, batch, live),
            Step::Or(parts) => connective(parts, true, batch, live),
            Step::Not(arg) => arrow(not(&arg.truth(batch, live)?)),
            Step::IsNull(arg, negated) => {
                let valid = match arg.eval(batch, live)?.nulls(batch.rows) {
                    Some(nulls) => nulls.into_inner(),
                    None => BooleanBuffer::new_set(batch.rows),
                };
                Ok(BooleanArray::new(if *negated { valid } else { !&valid }, None))
            }
            Step::IsBool { arg, value, negated } => {
                let truth = arg.truth(batch, live)?;
                let is = where_valid(&if *value { truth.values().clone() } else { !truth.values() }, &truth);
                Ok(BooleanArray::new(if *negated { !&is } else { is }, None))
            }
            Step::Among(equal, list) => {
                let arg = equal.args[0].eval(batch, live)?;
                let none = BooleanArray::new(BooleanBuffer::new_unset(batch.rows), None);
                list.iter().try_fold(none, |found, value| {
                    let same = equal.apply(&[arg.share(), Column::Same(value.clone())], batch, live)?;
                    arrow(or_kleene(&found, &truth(same, batch.rows)?))
                })
            }
            Step::Distinct(equal) => {
                let args = all(&equal.args, batch, live)?;
                let same = truth(equal.apply(&args, batch, live)?, batch.rows)?;
                let valid = |arg: &Column| {
                    arg.nulls(batch.rows).map_or_else(|| BooleanBuffer::new_set(batch.rows), NullBuffer::into_inner)
                };
                let has_value = &valid(&args[0]) | &valid(&args[1]);
                Ok(BooleanArray::new(&has_value & &!&where_valid(same.values(), &same), None))
            }
            Step::Member(members, arg, ty) => members.test(&arg.eval(batch, live)?.into_array(*ty, batch.rows)?),
            other => truth(other.eval(batch, live)?, batch.rows),
        }
    }
}

fn all(steps: &[Step], batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> Result<Vec<Column>, SqlError> {
    steps.iter().map(|step| step.eval(batch, live)).collect()
}

/// Evaluates AND (`decisive` is false) or OR (true). Each operand is evaluated for the rows that are still undecided.
fn connective(
    parts: &[Step],
    decisive: bool,
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
) -> Result<BooleanArray, SqlError> {
    let mut live = live.cloned().unwrap_or_else(|| BooleanBuffer::new_set(batch.rows));
    let mut result: Option<BooleanArray> = None;
    for part in parts {
        let truth = part.truth(batch, Some(&live))?;
        let decided = if decisive { truth.values().clone() } else { !truth.values() };
        let decided = where_valid(&decided, &truth);
        live = &live & &!&decided;
        result = Some(match result {
            None => truth,
            Some(before) if decisive => arrow(or_kleene(&before, &truth))?,
            Some(before) => arrow(and_kleene(&before, &truth))?,
        });
        if !live.has_true() {
            break;
        }
    }
    result.ok_or_else(|| SqlError::internal("AND or OR has no operands"))
}

fn case(
    branches: &[(Step, Step)],
    otherwise: &Step,
    ty: TypeId,
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
) -> Result<Column, SqlError> {
    let mut live = live.cloned().unwrap_or_else(|| BooleanBuffer::new_set(batch.rows));
    let mut results = Vec::with_capacity(branches.len());
    for (condition, result) in branches {
        let truth = condition.truth(batch, Some(&live))?;
        let taken = &live & &where_valid(truth.values(), &truth);
        live = &live & &!&taken;
        let value = result.eval(batch, Some(&taken))?;
        results.push((BooleanArray::new(taken, None), value));
    }
    let last = otherwise.eval(batch, Some(&live))?;
    results.into_iter().rev().try_fold(last, |rest, (mask, value)| choose(&mask, value, rest, ty))
}

/// Evaluates each argument for the rows in which all earlier ones are NULL.
fn coalesce(args: &[Step], ty: TypeId, batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> Result<Column, SqlError> {
    let mut live = live.cloned().unwrap_or_else(|| BooleanBuffer::new_set(batch.rows));
    let mut earlier = Vec::new();
    let mut last = Column::Same(Datum::Null);
    for arg in args {
        let value = arg.eval(batch, Some(&live))?;
        let Some(valid) = value.nulls(batch.rows).map(NullBuffer::into_inner) else {
            last = value;
            break;
        };
        live = &live & &!&valid;
        earlier.push((BooleanArray::new(valid, None), value));
    }
    earlier.into_iter().rev().try_fold(last, |rest, (mask, value)| choose(&mask, value, rest, ty))
}

/// Evaluates GREATEST or LEAST, which ignore NULLs. Of equal values, the first wins.
fn extreme(
    greatest: bool,
    args: &[Column],
    ty: TypeId,
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
) -> Result<Column, SqlError> {
    let mut numbers = args.iter().map(|arg| arg.numbers(ty));
    let first = numbers.next().flatten();
    let best = first.and_then(|first| numbers.try_fold(first, |best, next| best.extreme(&next?, greatest, batch.rows)));
    if let Some(best) = best {
        return Ok(Column::Numbers(best));
    }
    let wins = if greatest { std::cmp::Ordering::Greater } else { std::cmp::Ordering::Less };
    each_row(if greatest { "GREATEST" } else { "LEAST" }, ty, batch, live, |row| {
        args.iter().try_fold(Datum::Null, |best, arg| {
            let value = arg.get(row, ty)?;
            Ok(if !value.is_null() && (best.is_null() || compare(ty, &value, &best) == wins) { value } else { best })
        })
    })
}

impl Call {
    pub(super) fn apply(
        &self,
        args: &[Column],
        batch: &Batch<'_>,
        live: Option<&BooleanBuffer>,
    ) -> Result<Column, SqlError> {
        if args.iter().any(Column::is_null) {
            return Ok(Column::Same(Datum::Null));
        }
        let types = (&*self.types, self.ty);
        let done = self.operate(args, batch.rows)?.or_else(|| self.form?.apply(args, types, batch, live));
        done.map_or_else(|| call_kernel(self.function, args, types, batch, live), Ok)
    }

    /// Applies the operation to all rows. Returns `None` if there is none, or it might be inexact.
    fn operate(&self, args: &[Column], rows: usize) -> Result<Option<Column>, SqlError> {
        let (Some(operation), types) = (self.operation, &self.types) else { return Ok(None) };
        let number = |at: usize| args[at].numbers(types[at]);
        let tested = |test: Test, a: Option<Numbers>, b: Option<Numbers>| Some(boolean(a?.test(&b?, test, rows)?));
        Ok(match operation {
            Operation::Compute(what, limit) => {
                number(0).zip(number(1)).and_then(|(a, b)| a.compute(&b, what, limit)).map(Column::Numbers)
            }
            Operation::Compare(test) => tested(test, number(0), number(1)),
            Operation::CompareDatetimes(test) => {
                let datetime_at =
                    |at: usize| if types[at] == TypeId::DATE { number(at)?.midnights() } else { number(at) };
                tested(test, datetime_at(0), datetime_at(1))
            }
            Operation::CompareTexts(test, padded) => Some(compare_texts(test, &args[0], &args[1], padded, rows)?),
            Operation::Like(wanted) => alike(&args[0], &args[1], wanted)?,
            Operation::Widen => number(0).map(Column::Numbers),
        })
    }
}

fn boolean((values, nulls): (BooleanBuffer, Option<NullBuffer>)) -> Column {
    Column::Array(Arc::new(BooleanArray::new(values, nulls)))
}

fn compare_texts(test: Test, left: &Column, right: &Column, padded: bool, rows: usize) -> Result<Column, SqlError> {
    let compare = match test {
        Test::Equal => cmp::eq,
        Test::NotEqual => cmp::neq,
        Test::Less => cmp::lt,
        Test::LessEqual => cmp::lt_eq,
        Test::Greater => cmp::gt,
        Test::GreaterEqual => cmp::gt_eq,
    };
    let (left, right) = (texts(left, padded)?, texts(right, padded)?);
    let result = arrow(compare(&*operand(&left), &*operand(&right)))?;
    // Comparing two scalars yields a single value.
    match result.len() == rows {
        true => Ok(Column::Array(Arc::new(result))),
        false => Ok(Column::Same(Datum::Bool(result.value(0)))),
    }
}

fn operand((array, single): &(StringViewArray, bool)) -> Box<dyn Operand> {
    if *single { Box::new(Scalar::new(array.clone())) } else { Box::new(array.clone()) }
}

/// Evaluates LIKE with a constant pattern. Returns `None` for other patterns and for those with escapes.
fn alike(text: &Column, pattern: &Column, wanted: bool) -> Result<Option<Column>, SqlError> {
    match (text, pattern) {
        (Column::Array(_), Column::Same(Datum::Text(pattern))) if !pattern.contains('\\') => {
            let text = texts(text, false)?.0;
            let passed = match longest_part(pattern) {
                Some(part) => alike_with(&text, pattern, part)?,
                None => matching(&text, pattern)?,
            };
            let passed = if wanted { passed } else { arrow(not(&passed))? };
            Ok(Some(Column::Array(Arc::new(passed))))
        }
        _ => Ok(None),
    }
}

fn matching(text: &StringViewArray, pattern: &str) -> Result<BooleanArray, SqlError> {
    arrow(like(text, &Scalar::new(StringViewArray::from_iter_values([pattern]))))
}

/// Returns the longest literal of a pattern such as `%one%other%`, which is much faster to search for than the whole
/// pattern. Returns `None` unless the pattern has several literals.
fn longest_part(pattern: &str) -> Option<&str> {
    let parts = || pattern.split(['%', '_']).filter(|part| !part.is_empty());
    parts().max_by_key(|part| part.len()).filter(|_| parts().count() > 1)
}

/// Matches the pattern only against the rows that contain `part`.
fn alike_with(text: &StringViewArray, pattern: &str, part: &str) -> Result<BooleanArray, SqlError> {
    let has_part = matching(text, &format!("%{part}%"))?;
    let places = where_valid(has_part.values(), &has_part);
    let few = arrow(filter(text, &BooleanArray::new(places.clone(), None)))?;
    let few = matching(few.as_string_view(), pattern)?;
    let mut passed = BooleanBufferBuilder::new(text.len());
    passed.append_n(text.len(), false);
    places
        .set_indices()
        .zip(few.values())
        .filter(|(_, is_alike)| *is_alike)
        .for_each(|(row, _)| passed.set_bit(row, true));
    Ok(BooleanArray::new(passed.finish(), has_part.nulls().cloned()))
}
