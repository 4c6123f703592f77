//! Typed expressions and their evaluation.

pub(crate) mod aggregate;
mod bind;
mod functions;
mod numbers;

use std::sync::Arc;

use cairn_sql_types::guard;

pub(crate) use bind::{Binder, Inputs, label};

use crate::storage::row::Cell;
use crate::{Result, Type, Value, invalid};

/// The maximum size of a computed value, and of a result that is not split into pages.
const RESULT_BYTES_MAX: usize = 128 << 20;
/// The cost of evaluating a term, in the units of [`guard::work`].
const ITEM_WORK: usize = 64;

type Function = Arc<dyn Fn(&[Value]) -> Result<Value> + Send + Sync>;

#[derive(Clone)]
pub(crate) enum Term {
    Constant(Value),
    Marker(usize),
    /// One of [`Inputs::computed`], by its position among the arguments.
    Computed(usize),
    Column(usize),
    Ttl(usize),
    WriteTime(usize),
    Aggregate(usize),
    /// See [`Value::compose`].
    Compose(Type, Vec<Term>),
    Call(Function, Vec<Term>),
}

/// The inputs of an evaluation.
#[derive(Clone, Copy, Default)]
pub(crate) struct Scope<'a> {
    pub(crate) arguments: &'a [Value],
    /// The table's columns. Missing ones are null.
    pub(crate) row: &'a [Cell],
    pub(crate) aggregates: &'a [Value],
    /// The time of the request, in milliseconds since 1970.
    pub(crate) now: i64,
}

impl Term {
    pub(crate) const NULL: Self = Self::Constant(Value::Null);

    /// Calls a function, unless an operand is null.
    fn strict(operands: Vec<Term>, function: impl Fn(&[Value]) -> Result<Value> + Send + Sync + 'static) -> Self {
        let call =
            move |values: &[Value]| if values.iter().any(Value::is_null) { Ok(Value::Null) } else { function(values) };
        Self::Call(Arc::new(call), operands)
    }

    fn map(self, function: impl Fn(&Value) -> Result<Value> + Send + Sync + 'static) -> Self {
        Self::strict(vec![self], move |values| function(&values[0]))
    }

    pub(crate) fn evaluate(&self, scope: &Scope<'_>) -> Result<Value> {
        Ok(match self {
            Self::Constant(value) => value.clone(),
            Self::Marker(at) | Self::Computed(at) => scope.arguments[*at].clone(),
            Self::Column(at) => scope.row.get(*at).map(|cell| cell.value.clone()).unwrap_or_default(),
            Self::Ttl(at) => scope.row.get(*at).map(|cell| cell.ttl(scope.now)).unwrap_or_default(),
            Self::WriteTime(at) => scope.row.get(*at).map(Cell::write_time).unwrap_or_default(),
            Self::Aggregate(at) => scope.aggregates[*at].clone(),
            Self::Compose(ty, items) => Value::compose(ty, evaluate_operands(items, scope)?)?,
            Self::Call(function, operands) => {
                let operands = evaluate_operands(operands, scope)?;
                if operands.iter().any(Value::is_unset) {
                    invalid!("Invalid unset value for the argument of a function");
                }
                function(&operands)?
            }
        })
    }
}

/// Evaluates several terms. Their total size is limited, because each may repeat a large column.
pub(crate) fn evaluate_all(terms: &[Term], scope: &Scope<'_>) -> Result<Vec<Value>> {
    let (mut values, mut bytes) = (Vec::with_capacity(terms.len()), 0);
    for term in terms {
        let value = term.evaluate(scope)?;
        bytes += footprint(&value);
        check_size(bytes)?;
        guard::work(ITEM_WORK);
        values.push(value);
    }
    Ok(values)
}

/// Evaluates the operands of a function, and passes a checkpoint for a result of their size.
fn evaluate_operands(terms: &[Term], scope: &Scope<'_>) -> Result<Vec<Value>> {
    evaluate_all(terms, scope).inspect(|values| guard::reserve(values.iter().map(footprint).sum()))
}

pub(crate) fn footprint(value: &Value) -> usize {
    let contents: usize = match value {
        Value::Text(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Items(items) => items.iter().map(footprint).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| footprint(key) + footprint(value)).sum(),
        _ => 0,
    };
    size_of::<Value>() + contents
}

pub(crate) fn check_size(bytes: usize) -> Result<()> {
    if bytes > RESULT_BYTES_MAX {
        invalid!("The result or an operand exceeds {} MiB: select less, or use paging", RESULT_BYTES_MAX >> 20);
    }
    Ok(())
}
