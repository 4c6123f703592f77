//! The nodes of a vectorized expression, and their evaluation.

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, SqlError, TypeId};
use datafusion::arrow::array::{
    Array, AsArray, BooleanArray, BooleanBufferBuilder, Datum as Operand, Scalar, StringViewArray,
};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};
use datafusion::arrow::compute::kernels::cmp;
use datafusion::arrow::compute::{and_kleene, filter, like, not, or_kleene};

use super::column::{Column, choose, texts, truth};
use super::memo::Memo;
use super::numbers::{Numbers, Test};
use super::operation::Operation;
use super::{Batch, arrow, where_valid};
use crate::eval::RowExpr;
use crate::lower::is_volatile;
use crate::value::{Reader, Writer};

/// Deeper subexpressions use the row evaluator, which needs less stack per level.
const DEPTH_MAX: usize = 64;

/// Longer IN lists and ORs use the row evaluator, which hashes them.
const LIST_MAX: usize = 7;

/// One node of a vectorized expression.
#[derive(Debug)]
pub(super) enum Step {
    Input(usize),
    Literal(Datum),
    /// A non-volatile expression without columns, evaluated once per batch.
    Constant(RowExpr),
    /// A call with a vectorized implementation.
    Call {
        operation: Operation,
        function: &'static Function,
        args: Box<[Step]>,
        types: Box<[TypeId]>,
        ty: TypeId,
    },
    And(Vec<Step>),
    Or(Vec<Step>),
    Not(Box<Step>),
    /// IS NULL, or IS NOT NULL if the flag is set.
    IsNull(Box<Step>, bool),
    /// `x [NOT] IN (constants)`, as one comparison per constant.
    Among {
        arg: Box<Step>,
        list: Vec<Datum>,
        operation: Operation,
        equal: &'static Function,
        types: [TypeId; 2],
        negated: bool,
    },
    Case {
        branches: Vec<(Step, Step)>,
        otherwise: Box<Step>,
        ty: TypeId,
    },
    /// Any other expression.
    Rows(Box<ByRow>),
}

/// An expression that the row evaluator computes.
#[derive(Debug)]
pub(super) struct ByRow {
    expr: RowExpr,
    ty: TypeId,
    columns: Vec<usize>,
    is_volatile: bool,
}

impl Step {
    /// Compiles an expression at this nesting depth.
    pub(super) fn of(tree: &Tree, depth: usize) -> Self {
        let of = |part: &Tree| Step::of(part, depth + 1);
        let all = |parts: &[Tree]| parts.iter().map(of).collect();
        if depth > DEPTH_MAX {
            return Self::by_row(tree);
        }
        match tree {
            Tree::Column(_, input, _) => Step::Input(*input),
            Tree::Const(value, _) => Step::Literal(value.clone()),
            Tree::Relabel(arg, _) => of(arg),
            _ if tree.columns().is_empty() => {
                match is_volatile(tree) || tree.any(|part| matches!(part, Tree::Element(_))) {
                    true => Self::by_row(tree),
                    false => Step::Constant(RowExpr::new(tree)),
                }
            }
            Tree::And(parts) => Step::And(all(parts)),
            // The row evaluator hashes long ORs of equalities.
            Tree::Or(parts) if parts.len() <= LIST_MAX => Step::Or(all(parts)),
            Tree::Not(arg) => Step::Not(Box::new(of(arg))),
            Tree::IsNull { arg, negated }
                if !matches!(arg.ty().id, TypeId::RECORD) && arg.ty().id.user_kind().is_none() =>
            {
                Step::IsNull(Box::new(of(arg)), *negated)
            }
            Tree::Case { branches, otherwise, ty } => Step::Case {
                branches: branches.iter().map(|(condition, result)| (of(condition), of(result))).collect(),
                otherwise: Box::new(of(otherwise)),
                ty: ty.id,
            },
            Tree::Call { function, args, ty } => match Operation::of(function) {
                Some(operation) => Step::Call {
                    operation,
                    function,
                    args: args.iter().map(of).collect(),
                    types: args.iter().map(|arg| arg.ty().id).collect(),
                    ty: ty.id,
                },
                None => Self::by_row(tree),
            },
            Tree::InList { arg, list, equal, negated } => {
                Self::among(arg, list, equal, *negated, depth).unwrap_or_else(|| Self::by_row(tree))
            }
            _ => Self::by_row(tree),
        }
    }

    fn among(arg: &Tree, list: &[Tree], equal: &'static Function, negated: bool, depth: usize) -> Option<Self> {
        let operation = Operation::of(equal)?;
        let constant = |value: &Tree| match value {
            Tree::Const(value, _) => Some(value.clone()),
            _ => None,
        };
        let values = list.iter().map(constant).collect::<Option<Vec<_>>>().filter(|values| values.len() <= LIST_MAX)?;
        let types = [arg.ty().id, list.first()?.ty().id];
        Some(Step::Among { arg: Box::new(Step::of(arg, depth + 1)), list: values, operation, equal, types, negated })
    }

    fn by_row(tree: &Tree) -> Self {
        let mut columns: Vec<usize> = tree.columns().into_iter().map(|(_, column, _)| column).collect();
        columns.sort_unstable();
        columns.dedup();
        Step::Rows(Box::new(ByRow {
            expr: RowExpr::new(tree),
            ty: tree.ty().id,
            columns,
            is_volatile: is_volatile(tree),
        }))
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
            Step::Call { operation, function, args, types, ty } => {
                let args = args.iter().map(|arg| arg.eval(batch, live)).collect::<Result<Vec<_>, _>>()?;
                call(*operation, function, &args, types, *ty, batch, live)
            }
            Step::Case { branches, otherwise, ty } => case(branches, otherwise, *ty, batch, live),
            Step::Rows(step) => step.eval(batch, live),
            Step::And(_) | Step::Or(_) | Step::Not(_) | Step::IsNull(..) | Step::Among { .. } => {
                self.truth(batch, live).map(|truth| Column::Array(std::sync::Arc::new(truth)))
            }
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
            Step::Among { arg, list, operation, equal, types, negated } => {
                let arg = [arg.eval(batch, live)?];
                let mut found: Option<BooleanArray> = None;
                for value in list {
                    let [arg] = &arg;
                    let pair = [arg.share(), Column::Same(value.clone())];
                    let same = truth(call(*operation, equal, &pair, types, TypeId::BOOL, batch, live)?, batch.rows)?;
                    found = Some(match found {
                        Some(before) => arrow(or_kleene(&before, &same))?,
                        None => same,
                    });
                }
                let found = found.unwrap_or_else(|| BooleanArray::from(vec![false; batch.rows]));
                if *negated { arrow(not(&found)) } else { Ok(found) }
            }
            other => truth(other.eval(batch, live)?, batch.rows),
        }
    }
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

/// Evaluates a call with its vectorized kernel, or with the scalar kernel if the former might be inexact.
fn call(
    operation: Operation,
    function: &'static Function,
    args: &[Column],
    types: &[TypeId],
    ty: TypeId,
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
) -> Result<Column, SqlError> {
    if args.iter().any(Column::is_null) {
        return Ok(Column::Same(Datum::Null));
    }
    let number = |at: usize| args[at].numbers(types[at]);
    let tested = |test: Test, a: Option<Numbers>, b: Option<Numbers>| Some(boolean(a?.test(&b?, test, batch.rows)?));
    let done = match operation {
        Operation::Compute(what, limit) => {
            number(0).zip(number(1)).and_then(|(a, b)| a.compute(&b, what, limit)).map(Column::Numbers)
        }
        Operation::Compare(test) => tested(test, number(0), number(1)),
        Operation::CompareDatetimes(test) => {
            let datetime_at = |at: usize| if types[at] == TypeId::DATE { number(at)?.midnights() } else { number(at) };
            tested(test, datetime_at(0), datetime_at(1))
        }
        Operation::CompareTexts(test, padded) => Some(compare_texts(test, &args[0], &args[1], padded, batch.rows)?),
        Operation::Like(wanted) => alike(&args[0], &args[1], wanted)?,
        Operation::Widen => number(0).map(Column::Numbers),
    };
    match done {
        Some(column) => Ok(column),
        None => by_value(function, args, types, ty, batch, live),
    }
}

fn boolean((values, nulls): (BooleanBuffer, Option<NullBuffer>)) -> Column {
    Column::Array(std::sync::Arc::new(BooleanArray::new(values, nulls)))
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
        true => Ok(Column::Array(std::sync::Arc::new(result))),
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
            Ok(Some(Column::Array(std::sync::Arc::new(passed))))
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

/// Calls the scalar kernel for each live row.
fn by_value(
    function: &'static Function,
    args: &[Column],
    types: &[TypeId],
    ty: TypeId,
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
) -> Result<Column, SqlError> {
    let Body::Scalar(kernel) = function.body else {
        return Err(SqlError::internal(format!("function {} has no scalar kernel", function.name)));
    };
    let context = batch.run.eval();
    let mut out = Writer::new(ty, batch.rows);
    let mut values = vec![Datum::Null; args.len()];
    for row in 0..batch.rows {
        batch.run.check_cancel()?;
        if live.is_some_and(|live| !live.value(row)) {
            out.push(&Datum::Null)?;
            continue;
        }
        for ((value, arg), ty) in values.iter_mut().zip(args).zip(types) {
            *value = arg.get(row, *ty)?;
        }
        match values.iter().any(Datum::is_null) {
            true => out.push(&Datum::Null)?,
            false => out.push(&kernel(&context, &values)?)?,
        }
    }
    Ok(Column::Array(out.finish()))
}

impl ByRow {
    fn eval(&self, batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> Result<Column, SqlError> {
        let reader = |column: &usize| Ok((*column, Reader::new(&batch.columns[*column], batch.types[*column])?));
        let readers = self.columns.iter().map(reader).collect::<Result<Vec<_>, SqlError>>()?;
        let context = batch.run.eval();
        let mut out = Writer::new(self.ty, batch.rows);
        let mut values = vec![Datum::Null; batch.columns.len()];
        let mut repeated = match self.columns.as_slice() {
            [only] if !self.is_volatile => Memo::new(&batch.columns[*only], batch.types[*only]),
            _ => None,
        };
        for row in 0..batch.rows {
            // A single row can be expensive, and nested-loop joins have no other cancellation check.
            batch.run.check_cancel()?;
            if live.is_some_and(|live| !live.value(row)) {
                out.push(&Datum::Null)?;
                continue;
            }
            let known = repeated.as_mut().and_then(|repeated| repeated.place(row));
            if let Some(Some(value)) = &known {
                out.push(value)?;
                continue;
            }
            for (column, reader) in &readers {
                values[*column] = reader.get(row)?;
            }
            let value = self.expr.eval(&context, &values)?;
            out.push(&value)?;
            if let Some(place) = known {
                *place = Some(value);
            }
        }
        Ok(Column::Array(out.finish()))
    }
}
