//! The changes of one cell.

use crate::expr::{Scope, Term};
use crate::schema::Column;
use crate::storage::row::{Cell, Deadline, Element, null_if_empty};
use crate::{Result, Type, Value, invalid};

/// The changes of one statement apply in this order, so a removal wins over an addition.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Set,
    SetElement,
    Add,
    Prepend,
    Remove,
}

/// A change whose operands are terms or values. Assigning null deletes.
pub(super) struct Change<T> {
    pub(super) column: usize,
    pub(super) operation: Operation,
    /// The index, key or field position of [`Operation::SetElement`].
    pub(super) key: T,
    pub(super) value: T,
}

impl Change<Term> {
    /// Returns `None` if the value, or the index of a deleted element, is unset.
    pub(super) fn evaluate(&self, column: &Column, scope: &Scope<'_>) -> Result<Option<Change<Value>>> {
        let (key, mut value) = (self.key.evaluate(scope)?, self.value.evaluate(scope)?);
        match self.operation {
            _ if key.is_unset() && value.is_null() && matches!(column.ty, Type::List(_)) => return Ok(None),
            Operation::SetElement if !key.is_present() => {
                invalid!("Invalid null or unset key or index for {}", column.name)
            }
            _ if value.is_unset() => return Ok(None),
            Operation::Set => value = null_if_empty(value, column),
            _ if column.ty == Type::Counter && value.is_null() => invalid!("Invalid null value for counter increment"),
            _ => {}
        }
        Ok(Some(Change { column: self.column, operation: self.operation, key, value }))
    }
}

/// Applies one statement's changes of a cell. What they write expires at `deadline`.
pub(super) fn apply(cell: Cell, column: &Column, changes: &[Change<Value>], deadline: Deadline) -> Result<Cell> {
    let mut elements = cell.into_elements(column);
    // A removal from a list concerns only its old elements.
    let mut old = 0..elements.len();
    for Change { operation, key, value, .. } in changes {
        let written = || Cell::new(value.clone(), deadline).into_elements(column);
        match (operation, &column.ty) {
            (Operation::Set, _) => elements = written(),
            (_, Type::Counter) => {
                let (count, step) =
                    (elements.pop().and_then(|own| own.value.as_int()).unwrap_or(0), value.as_int().unwrap_or(0));
                let count =
                    if *operation == Operation::Add { count.wrapping_add(step) } else { count.wrapping_sub(step) };
                elements.push(Element { key: Value::Null, value: Value::Int(count), deadline });
            }
            (Operation::SetElement, Type::List(_)) => {
                let index = key.as_int().unwrap_or(-1);
                let Some(element) = usize::try_from(index).ok().and_then(|at| elements.get_mut(at)) else {
                    invalid!("List index {index} out of bound, list has size {}", old.len())
                };
                (element.value, element.deadline) = (value.clone(), deadline);
            }
            (Operation::SetElement, _) => elements.push(Element { key: key.clone(), value: value.clone(), deadline }),
            (Operation::Add, _) => elements.extend(written()),
            (Operation::Prepend, _) => {
                old = old.start + value.items().len()..old.end + value.items().len();
                elements.splice(..0, written());
            }
            (Operation::Remove, Type::List(_)) => {
                let mut removed: Vec<&Value> = value.items().iter().collect();
                removed.sort();
                for element in elements[old.clone()].iter_mut().filter(|own| removed.binary_search(&&own.value).is_ok())
                {
                    element.value = Value::Null;
                }
            }
            (Operation::Remove, _) => elements.retain(|own| value.items().binary_search(&own.key).is_err()),
        }
    }
    Ok(Cell::from_elements(elements, column))
}
