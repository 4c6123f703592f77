//! Type name lists for error messages.

use crate::ty::TypeId;

/// `integer, text`
pub(super) fn type_names(types: &[TypeId]) -> String {
    types.iter().map(|ty| ty.sql_name()).collect::<Vec<_>>().join(", ")
}
