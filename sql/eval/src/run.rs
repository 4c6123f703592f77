//! Evaluation of [`Code`], with SQL's three-valued logic.
//!
//! Every hot function here is generic or `#[inline]`. The release build has no LTO, so the evaluator must be compiled
//! into the executor's crate for its helpers to be inlined.

use std::sync::Arc;

use cairn_sql_types::compare::try_compare;
use cairn_sql_types::functions::array;
use cairn_sql_types::kernel::ScalarFn;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId, footprint, guard, io, large};
use smallvec::SmallVec;

use crate::code::{Callee, Code, Subscript};
use crate::extraction::{self, EXTRACTION};
use crate::frame::{Frame, RowSource, SubqueryResult};

type Evaluated = Result<Datum, SqlError>;

/// The arguments of a call. Up to four are stored without allocation.
type Args = SmallVec<[Datum; 4]>;

/// ANY or ALL over more elements is limited as one call.
const UNGUARDED_TESTS_MAX: usize = 64;

impl Code {
    /// Evaluates the expression. Most nodes are leaves, which need no stack frame.
    pub fn eval<R: RowSource>(&self, frame: &Frame<'_, R>) -> Evaluated {
        match self {
            Code::Const(value) => Ok(copy(value)),
            Code::Param(index) => param(frame, *index),
            Code::Column { source, column } | Code::TextColumn { source, column } => {
                frame.sources[usize::from(*source)].column(usize::from(*column))
            }
            Code::Binary { kernel, strict, args } => binary(*kernel, *strict, args, frame),
            other => other.eval_common(frame),
        }
    }

    #[inline(never)]
    fn eval_common<R: RowSource>(&self, frame: &Frame<'_, R>) -> Evaluated {
        match self {
            Code::RowId(source) => frame.sources[usize::from(*source)].row_id(),
            Code::PartitionOid(source) => {
                Ok(frame.sources[usize::from(*source)].partition_row().map_or(Datum::Null, |(oid, _)| Datum::Oid(oid)))
            }
            Code::PartitionRowKey(source) => {
                let row = frame.sources[usize::from(*source)].partition_row();
                Ok(row.map_or(Datum::Null, |(_, key)| Datum::Bytea(key.into())))
            }
            Code::GroupValue(index) => frame.group.get(*index).cloned().ok_or_else(|| out_of_scope("group value")),
            Code::Call { callee: Callee::Host(function), args, .. }
                if std::ptr::eq(*function, &raw const EXTRACTION) =>
            {
                extraction::eval(args, frame)
            }
            Code::Call { callee, strict, args } => call(callee, *strict, args, frame),
            Code::And(args) => Ok(to_datum(and(args, frame)?)),
            Code::Or(args) => Ok(to_datum(or(args, frame)?)),
            Code::Not(arg) => Ok(to_datum(truth(&arg.eval(frame)?).map(|value| !value))),
            Code::IsNull { arg, negated } => match arg.eval(frame) {
                Ok(value) => Ok(Datum::Bool(is_null(&value, *negated))),
                Err(_) if is_long_column(arg, frame) => Ok(Datum::Bool(*negated)),
                Err(error) => Err(error),
            },
            Code::IsBool { arg, value, negated } => Ok(Datum::Bool((truth(&arg.eval(frame)?) == *value) != *negated)),
            Code::Distinct { equal, args, negated } => {
                Ok(Datum::Bool(not_distinct(equal, &[args[0].eval(frame)?, args[1].eval(frame)?], frame)? == *negated))
            }
            Code::Case { branches, otherwise } => {
                for (condition, result) in branches {
                    if condition.test(frame)? {
                        return result.eval(frame);
                    }
                }
                otherwise.eval(frame)
            }
            Code::Coalesce(args) => coalesce(args, frame),
            Code::Length { arg, ty, explicit } => {
                let value = arg.eval(frame)?;
                let may_grow = matches!(value, Datum::Array(_)) || ty.id == TypeId::BIT;
                let coerce = || cairn_sql_types::casts::coerce_length(value, *ty, *explicit);
                if may_grow { guard::run(|| frame.context.host.limits(), coerce) } else { coerce() }
            }
            Code::InList { arg, list, equal, negated } => in_list(arg, list, equal, *negated, frame),
            other => other.eval_rare(frame),
        }
    }

    /// Returns whether the condition is true, as opposed to false or NULL.
    #[inline]
    pub fn test<R: RowSource>(&self, frame: &Frame<'_, R>) -> Result<bool, SqlError> {
        Ok(matches!(self.eval(frame)?, Datum::Bool(true)))
    }

    /// Evaluates the less common nodes. Separating them keeps the stack frame of the others small.
    #[inline(never)]
    fn eval_rare<R: RowSource>(&self, frame: &Frame<'_, R>) -> Evaluated {
        match self {
            Code::ViaText { arg, from, to } => match arg.eval(frame)? {
                Datum::Null => Ok(Datum::Null),
                value if R::OFFLOADS_LARGE_CALLS && value.is_large() => {
                    offload(large::Callee::ViaText(*from, *to), &[value], frame)
                }
                value => {
                    let convert = || io::input(frame.context, *to, &io::output_string(frame.context, from.id, &value));
                    match guard::attempt(convert) {
                        Err(error) if large::is_offloaded(&error) => {
                            offload(large::Callee::ViaText(*from, *to), &[value], frame)
                        }
                        done => done,
                    }
                }
            },
            Code::ArrayCast { arg, element, to } => match arg.eval(frame)? {
                Datum::Array(array) => {
                    guard::run(|| frame.context.host.limits(), || array_cast(&array, element, *to, frame))
                }
                other => Ok(other),
            },
            Code::Element => frame.element.cloned().ok_or_else(|| out_of_scope("array element")),
            Code::Quantified { array, test, all } => match array.eval(frame)? {
                Datum::Array(array) => {
                    let tests = array.elements.iter().map(|element| {
                        test.eval(&Frame { element: Some(element), ..*frame }).map(|value| truth(&value))
                    });
                    match array.elements.len() > UNGUARDED_TESTS_MAX {
                        true => guard::run(
                            || frame.context.host.limits(),
                            || quantified(tests.inspect(|_| guard::work(100)), *all),
                        ),
                        false => quantified(tests, *all),
                    }
                }
                _ => Ok(Datum::Null),
            },
            Code::NullIf { value, test } => match test.test(frame)? {
                true => Ok(Datum::Null),
                false => value.eval(frame),
            },
            Code::MinMax { greatest, args, ty } => {
                let mut best = Datum::Null;
                for arg in args {
                    let value = arg.eval(frame)?;
                    let wins = |order: std::cmp::Ordering| if *greatest { order.is_lt() } else { order.is_gt() };
                    if !value.is_null()
                        && (best.is_null() || wins(try_compare(frame.context, [*ty; 2], &best, &value)?))
                    {
                        best = value;
                    }
                }
                Ok(best)
            }
            Code::Array { elements, element, nested } => {
                let values = eval_all(elements, frame)?.into_vec();
                guard::run(|| frame.context.host.limits(), || array::build(values, *element, *nested))
            }
            Code::Subscript { array, subscripts } => {
                let parts = subscripts.iter().map(Subscript::part);
                array::subscript(&array.eval(frame)?, parts, |code: &Code| code.eval(frame))
            }
            Code::Row(args, types) => Ok(Datum::record(types.clone(), row_fields(args, frame)?)),
            Code::SubValue(sub) => match frame.sub(*sub)? {
                SubqueryResult::Value(value) => Ok(value.clone()),
                _ => Err(SqlError::internal("missing result of scalar subquery")),
            },
            Code::SubExists { sub, negated } => match frame.sub(*sub)? {
                SubqueryResult::Exists(exists) => Ok(Datum::Bool(exists != negated)),
                _ => Err(SqlError::internal("missing result of EXISTS subquery")),
            },
            Code::SubTest { sub, width, operands, test, all } => {
                let operands = eval_all(operands, frame)?;
                let of = |row: &[Datum]| test.eval(&Frame { sub_row: row, ..*frame }).map(|value| truth(&value));
                let tests = frame.sub_rows(*sub)?.iter().map(|row| match operands.is_empty() {
                    true => of(row),
                    false => of(&[&row[..*width], &operands[..]].concat()),
                });
                quantified(tests, *all)
            }
            Code::HashedIn(hashed) => hashed.eval(frame),
            Code::Once { value, body } => {
                guard::check_stack()?;
                body.eval(&Frame { sub_row: &[value.eval(frame)?], ..*frame })
            }
            Code::SubColumn(column) => frame.sub_row.get(*column).cloned().ok_or_else(|| out_of_scope("operand")),
            _ => Err(SqlError::internal("unexpected expression type")),
        }
    }
}

#[cold]
#[inline]
fn out_of_scope(what: &str) -> SqlError {
    SqlError::internal(format!("{what} referenced outside its scope"))
}

/// Clones a value. An integer needs no call.
#[inline(always)]
fn copy(value: &Datum) -> Datum {
    match value {
        Datum::Int4(value) => Datum::Int4(*value),
        Datum::Int8(value) => Datum::Int8(*value),
        value => value.clone(),
    }
}

#[inline]
fn param<R: RowSource>(frame: &Frame<'_, R>, index: usize) -> Evaluated {
    frame.params.get(index).map(copy).ok_or_else(|| no_parameter(index))
}

#[cold]
#[inline(never)]
fn no_parameter(index: usize) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_PARAMETER, format!("there is no parameter ${}", index + 1))
}

#[inline(never)]
fn binary<R: RowSource>(kernel: ScalarFn, strict: bool, args: &[Code; 2], frame: &Frame<'_, R>) -> Evaluated {
    let values = [args[0].eval(frame)?, args[1].eval(frame)?];
    if strict && (values[0].is_null() || values[1].is_null()) {
        return Ok(Datum::Null);
    }
    if R::OFFLOADS_LARGE_CALLS && (values[0].is_large() || values[1].is_large()) {
        return offload(large::Callee::Scalar(kernel), &values, frame);
    }
    match guard::attempt(|| kernel(frame.context, &values)) {
        Err(error) if large::is_offloaded(&error) => offload(large::Callee::Scalar(kernel), &values, frame),
        done => done,
    }
}

/// Passes a call that may take long to the host, which either computes it or offloads it to another thread.
#[cold]
fn offload<R: RowSource>(callee: large::Callee, args: &[Datum], frame: &Frame<'_, R>) -> Evaluated {
    frame.context.host.compute(frame.context, large::Call { callee, args: args.to_vec() })
}

fn call<R: RowSource>(callee: &Callee, strict: bool, args: &[Code], frame: &Frame<'_, R>) -> Evaluated {
    let values = eval_all(args, frame)?;
    if strict && values.iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    invoke(callee, &values, frame)
}

fn invoke<R: RowSource>(callee: &Callee, values: &[Datum], frame: &Frame<'_, R>) -> Evaluated {
    let takes_long = R::OFFLOADS_LARGE_CALLS && values.iter().any(Datum::is_large);
    let done = match callee {
        Callee::Host(function) => {
            return frame
                .call_once(callee, || guard::catch(|| frame.context.host.call(function, frame.context, values)));
        }
        Callee::Volatile(name, kernel) => {
            return frame
                .call_once(callee, || guard::catch(|| frame.context.host.draw(name, *kernel, frame.context, values)));
        }
        Callee::Routine => return frame.call_once(callee, || crate::routine::call_pure(frame.context, values)),
        _ if takes_long => Err(large::offloaded()),
        Callee::Scalar(kernel) => guard::attempt(|| kernel(frame.context, values)),
        Callee::Typed(kernel, types) => guard::attempt(|| kernel(frame.context, types, values)),
    };
    match (done, callee) {
        (Err(error), Callee::Scalar(kernel)) if large::is_offloaded(&error) => {
            offload(large::Callee::Scalar(*kernel), values, frame)
        }
        (Err(error), Callee::Typed(kernel, types)) if large::is_offloaded(&error) => {
            offload(large::Callee::Typed(*kernel, Arc::from(&types[..])), values, frame)
        }
        (done, _) => done,
    }
}

pub(crate) fn eval_all<R: RowSource>(codes: &[Code], frame: &Frame<'_, R>) -> Result<Args, SqlError> {
    let mut values = Args::with_capacity(codes.len());
    for code in codes {
        values.push(code.eval(frame)?);
    }
    Ok(values)
}

fn row_fields<R: RowSource>(args: &[Code], frame: &Frame<'_, R>) -> Result<Vec<Datum>, SqlError> {
    let fields = eval_all(args, frame)?.into_vec();
    footprint::check_nesting(&fields)?;
    Ok(fields)
}

/// Returns the truth value of a condition; `None` is unknown.
#[inline]
fn truth(value: &Datum) -> Option<bool> {
    match value {
        Datum::Bool(value) => Some(*value),
        _ => None,
    }
}

#[inline]
fn to_datum(value: Option<bool>) -> Datum {
    value.map_or(Datum::Null, Datum::Bool)
}

fn and<R: RowSource>(args: &[Code], frame: &Frame<'_, R>) -> Result<Option<bool>, SqlError> {
    let mut result = Some(true);
    for arg in args {
        match truth(&arg.eval(frame)?) {
            Some(false) => return Ok(Some(false)),
            None => result = None,
            Some(true) => {}
        }
    }
    Ok(result)
}

fn or<R: RowSource>(args: &[Code], frame: &Frame<'_, R>) -> Result<Option<bool>, SqlError> {
    let mut result = Some(false);
    for arg in args {
        match truth(&arg.eval(frame)?) {
            Some(true) => return Ok(Some(true)),
            None => result = None,
            Some(false) => {}
        }
    }
    Ok(result)
}

/// Implements `IS [NOT] NULL`. A record IS NULL if all fields are NULL, and IS NOT NULL if none is, so both tests
/// can be false.
#[inline]
fn is_null(value: &Datum, negated: bool) -> bool {
    match value {
        Datum::Record(fields) => fields.iter().all(|field| field.is_null() != negated),
        value => value.is_null() != negated,
    }
}

/// Returns whether the code is a column with a long value. It cannot be read before the executor has fetched it.
#[cold]
fn is_long_column<R: RowSource>(code: &Code, frame: &Frame<'_, R>) -> bool {
    let (Code::Column { source, column } | Code::TextColumn { source, column }) = *code else { return false };
    frame.sources[usize::from(source)].has_long_value(usize::from(column))
}

fn not_distinct<R: RowSource>(equal: &Callee, pair: &[Datum; 2], frame: &Frame<'_, R>) -> Result<bool, SqlError> {
    match (pair[0].is_null(), pair[1].is_null()) {
        (true, true) => Ok(true),
        (false, false) => Ok(matches!(invoke(equal, pair, frame)?, Datum::Bool(true))),
        _ => Ok(false),
    }
}

fn coalesce<R: RowSource>(args: &[Code], frame: &Frame<'_, R>) -> Evaluated {
    for arg in args {
        let value = arg.eval(frame)?;
        if !value.is_null() {
            return Ok(value);
        }
    }
    Ok(Datum::Null)
}

fn in_list<R: RowSource>(arg: &Code, list: &[Code], equal: &Callee, negated: bool, frame: &Frame<'_, R>) -> Evaluated {
    let mut pair = [arg.eval(frame)?, Datum::Null];
    if pair[0].is_null() {
        return Ok(Datum::Null);
    }
    let mut unknown = false;
    for candidate in list {
        pair[1] = candidate.eval(frame)?;
        match pair[1].is_null() {
            true => unknown = true,
            false if matches!(invoke(equal, &pair, frame)?, Datum::Bool(true)) => return Ok(Datum::Bool(!negated)),
            false => {}
        }
    }
    Ok(if unknown { Datum::Null } else { Datum::Bool(negated) })
}

/// Combines the tests with OR for ANY, and with AND for ALL.
fn quantified(tests: impl Iterator<Item = Result<Option<bool>, SqlError>>, all: bool) -> Evaluated {
    let mut result = Some(all);
    for test in tests {
        match test? {
            None => result = None,
            Some(value) if value != all => return Ok(Datum::Bool(value)),
            Some(_) => {}
        }
    }
    Ok(to_datum(result))
}

fn array_cast<R: RowSource>(array: &Array, element: &Code, to: TypeId, frame: &Frame<'_, R>) -> Evaluated {
    let cast = |value: &Datum| element.eval(&Frame { element: Some(value), ..*frame });
    let elements = array.elements.iter().inspect(|_| guard::work(100)).map(cast).collect::<Result<Vec<_>, _>>()?;
    let element = to.element().ok_or_else(|| SqlError::internal("target of array cast is not an array type"))?;
    Ok(Datum::Array(Arc::new(Array { element, dimensions: array.dimensions.clone(), elements })))
}
