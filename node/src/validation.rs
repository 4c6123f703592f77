//! Selection of the commit validator. The incorrect ones exist to test that the serializability checkers find
//! anomalies.

use std::rc::Rc;

use cairn_config::Validation;
use cairn_txn::{BackwardValidator, BlindValidator, RowsOnlyValidator, Validator};

/// Returns the configured validator, and logs a warning if it is an incorrect one.
pub(crate) fn validator(validation: Validation) -> Rc<dyn Validator> {
    if validation != Validation::Full {
        tracing::warn!(?validation, "validation is BROKEN ON PURPOSE: transactions are not serializable");
    }
    match validation {
        Validation::Full => Rc::new(BackwardValidator),
        Validation::RowsOnly => Rc::new(RowsOnlyValidator),
        Validation::None => Rc::new(BlindValidator),
    }
}
