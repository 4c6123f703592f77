//! Compiled assignments. An assignment that extends an array or replaces one of its elements works in place.

use std::sync::Arc;

use cairn_sql_binder::plpgsql::{BoundAssignment, Dependencies, Input, Shape, VariableId};
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_types::functions::{array, record};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Array, Datum, SqlError, TypeId, large};

use super::integer::IntegerCode;
use crate::run::eval_all;
use crate::{Code, Frame, Scope, Unsupported, compile};

/// An expression that reads a longer string is evaluated on the worker pool.
const INLINE_BYTES_MAX: usize = 256 << 10;

/// Longer arrays are extended by the kernels, which enforce the limit on an array's size.
const IN_PLACE_ELEMENTS_MAX: usize = 100_000_000;

/// The number of elements that can be appended in place to an array of any length.
const IN_PLACE_EXTENSION_MAX: usize = 4096;

/// An assignment, compiled for the current shapes of the variables.
#[derive(Debug)]
pub struct Assignment {
    code: Code,
    in_place: Option<InPlace>,
    /// A faster form of the code, and its type.
    integer: Option<(IntegerCode, TypeId)>,
    /// The record variable and its field, if the value is nothing else, as after SELECT INTO.
    field: Option<(VariableId, usize)>,
    /// The variables that the code reads.
    reads: Vec<VariableId>,
    pub(super) target: Input,
    pub(super) shape: Option<Arc<Shape>>,
    pub(super) dependencies: Dependencies,
    /// Whether a query must supply the value first.
    pub(super) has_query: bool,
}

/// A change of the target array, with its operands.
#[derive(Debug)]
enum InPlace {
    /// `a := a || element`
    Append(Code),
    /// `a := a || array`
    Extend(Code),
    /// `a[subscripts] := element`
    Element(Vec<Code>, Code),
}

struct NoRelations;

impl Scope for NoRelations {
    fn column(&self, _: RelId, _: usize, _: TypeId) -> Result<Code, Unsupported> {
        Err(Unsupported("a column"))
    }
}

fn compile_over_variables(expr: &Expr) -> Result<Code, SqlError> {
    let refuse = |reason: Unsupported| SqlError::unsupported(format_args!("{} in a PL/pgSQL expression", reason.0));
    compile(expr, &mut NoRelations).map_err(refuse)
}

fn field_of_variable(expr: &Expr) -> Option<(VariableId, usize)> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [Expr::Param(variable, _), Expr::Const(Datum::Int4(at), _)] = args.as_slice() else { return None };
    (function.name == record::FIELD.name).then_some((*variable, usize::try_from(*at).ok()?))
}

fn frame<'a>(context: &'a EvalContext<'a>, values: &'a [Datum]) -> Frame<'a, &'a [Datum]> {
    Frame::new(context, values, None)
}

impl Assignment {
    /// Compiles an assignment.
    pub fn new(bound: &BoundAssignment) -> Result<Self, SqlError> {
        let mut reads = Vec::new();
        bound.value.walk(&mut |part| {
            if let Expr::Param(variable, _) = part {
                reads.push(*variable);
            }
        });
        let is_plain = bound.target.field.is_none() && bound.shape.is_none() && bound.query.is_none();
        Ok(Self {
            integer: IntegerCode::of(&bound.value).filter(|_| is_plain).map(|code| (code, bound.value.ty().id)),
            code: compile_over_variables(&bound.value)?,
            in_place: InPlace::of(bound)?,
            field: field_of_variable(&bound.value),
            reads,
            target: bound.target,
            shape: bound.shape.clone(),
            dependencies: bound.dependencies.clone(),
            has_query: bound.query.is_some(),
        })
    }

    /// Computes the new value from these values of the variables.
    #[inline]
    pub fn evaluate(&self, context: &EvalContext<'_>, values: &[Datum]) -> Result<Datum, SqlError> {
        if let Some((variable, at)) = self.field
            && let Datum::Record(record) = &values[variable]
            && let Some(value) = record.get(at)
        {
            return Ok(value.clone());
        }
        self.code.eval(&frame(context, values))
    }

    /// Runs the assignment if it is simple integer arithmetic, and returns whether it has.
    #[inline]
    pub(super) fn assign_integer(&self, values: &mut [Datum]) -> bool {
        self.integer.as_ref().is_some_and(|(code, ty)| code.assign(*ty, values, self.target.variable))
    }

    /// Returns whether the evaluation may take long because of its inputs.
    #[inline]
    pub(super) fn reads_large_value(&self, values: &[Datum]) -> bool {
        let is_large = |variable: &VariableId| match &values[*variable] {
            Datum::Text(text) => text.len() > INLINE_BYTES_MAX,
            Datum::Bytea(bytes) => bytes.len() > INLINE_BYTES_MAX,
            _ => false,
        };
        self.reads.iter().any(is_large) && !matches!(self.code, Code::Param(_))
    }

    /// Changes the target array in place. Returns `false`, with nothing changed, if the kernel must handle the case.
    #[inline]
    pub(super) fn update_in_place(&self, context: &EvalContext<'_>, values: &mut [Datum]) -> Result<bool, SqlError> {
        match &self.in_place {
            Some(change) => change.apply(context, values, self.target.variable),
            None => Ok(false),
        }
    }
}

impl InPlace {
    fn of(bound: &BoundAssignment) -> Result<Option<Self>, SqlError> {
        let (Expr::Call { function, args, .. }, None, None) = (&bound.value, bound.target.field, &bound.shape) else {
            return Ok(None);
        };
        let operands = match args.as_slice() {
            [Expr::Param(variable, _), operands @ ..] if *variable == bound.target.variable => operands,
            _ => return Ok(None),
        };
        Ok(Some(match (function.name, operands) {
            ("array_append", [element]) => Self::Append(compile_over_variables(element)?),
            ("array_cat", [other]) => Self::Extend(compile_over_variables(other)?),
            (name, [Expr::Array { elements, .. }, element]) if name == array::SET_ELEMENT.name => {
                let subscripts = elements.iter().map(compile_over_variables).collect::<Result<_, _>>()?;
                Self::Element(subscripts, compile_over_variables(element)?)
            }
            _ => return Ok(None),
        }))
    }

    fn apply(&self, context: &EvalContext<'_>, values: &mut [Datum], target: VariableId) -> Result<bool, SqlError> {
        let (Self::Append(operand) | Self::Extend(operand) | Self::Element(_, operand)) = self;
        let codes = if let Self::Element(subscripts, _) = self { subscripts.as_slice() } else { &[] };
        let subscripts = eval_all(codes, &frame(context, values))?;
        let operand = operand.eval(&frame(context, values))?;
        let Datum::Array(array) = &mut values[target] else { return Ok(false) };
        match (self, operand) {
            (Self::Append(_), element) => append(array, &[element]),
            (Self::Extend(_), Datum::Array(other)) if other.dimensions.len() == 1 => append(array, &other.elements),
            (Self::Extend(_), _) => Ok(false),
            (Self::Element(..), element) => match position(array, &subscripts) {
                Some(at) if at == array.elements.len() => append(array, &[element]),
                Some(at) => {
                    Arc::make_mut(array).elements[at] = element;
                    Ok(true)
                }
                None => Ok(false),
            },
        }
    }
}

/// Returns the position of an element. In a one-dimensional array, it may be just past the end.
fn position(array: &Array, subscripts: &[Datum]) -> Option<usize> {
    if subscripts.len() != array.dimensions.len() {
        return None;
    }
    let past_end = i64::from(subscripts.len() == 1);
    subscripts.iter().zip(&array.dimensions).try_fold(0, |at, (subscript, (length, lower))| {
        let Datum::Int4(subscript) = subscript else { return None };
        let offset = i64::from(*subscript) - i64::from(*lower);
        (0..i64::from(*length) + past_end).contains(&offset).then(|| at * *length as usize + offset as usize)
    })
}

/// Appends to a one-dimensional array. Returns `false` for any other array, and close to the limits.
fn append(array: &mut Arc<Array>, elements: &[Datum]) -> Result<bool, SqlError> {
    let [(_, lower)] = array.dimensions[..] else { return Ok(false) };
    let length = array.elements.len() + elements.len();
    if length > IN_PLACE_ELEMENTS_MAX || lower.checked_add(length as i32).is_none() {
        return Ok(false);
    }
    // A large extension copies as much as the kernel does, whose memory is limited.
    if elements.len() > IN_PLACE_EXTENSION_MAX.max(length / 16) {
        return Ok(false);
    }
    let array = Arc::make_mut(array);
    if length > array.elements.capacity() {
        large::check_memory(length * size_of::<Datum>())?;
    }
    array.elements.extend_from_slice(elements);
    array.dimensions[0].0 = length as i32;
    Ok(true)
}
