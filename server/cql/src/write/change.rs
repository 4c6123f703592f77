//! The changes of one cell.

use crate::expr::{Scope, Term};
use crate::schema::Column;
use crate::storage::row::null_if_empty;
use crate::{Result, Type, Value, invalid};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Set,
    /// Unlike assigning null to a collection, it also removes the elements that have the same timestamp.
    Delete,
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
            Operation::Set | Operation::Delete => value = null_if_empty(value, column),
            _ if column.ty == Type::Counter && value.is_null() => invalid!("Invalid null value for counter increment"),
            _ => {}
        }
        Ok(Some(Change { column: self.column, operation: self.operation, key, value }))
    }
}
