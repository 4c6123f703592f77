//! Revalidation of plans that concurrent DDL has invalidated.
//!
//! PostgreSQL locks a table before it reads the definition. Cairn binds a statement first, often much earlier, and
//! rebinds it once it holds the locks. If the parameter or result types have changed, a client's prepared statement
//! fails, as in PostgreSQL. Any other statement is parsed and run again from its text.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_types::large::is_offloaded;
use cairn_sql_types::{SqlError, TypeId};

use crate::backend::Backend;
use crate::execute::statements;
use crate::failure::Failure;
use crate::plan::prepared::Prepared;
use crate::plan::{pool_bind, prepare};

/// pgjdbc prepares a statement again when an error names this routine.
const REVALIDATE: &str = "RevalidateCachedQuery";

/// Rebinds a statement against the current catalog. Fails with 0A000 if its result columns or the types of its
/// parameterized literals have changed.
pub async fn rebind(backend: &mut Backend, prepared: &Prepared) -> Result<Rc<Prepared>, SqlError> {
    let again = match prepare::prepare_again(backend, prepared) {
        Err(error) if is_offloaded(&error) => {
            pool_bind::prepare_on_pool(backend, &prepared.text, &params_of(prepared)).await?
        }
        // The error would refer to the parameterized text, which the client did not write.
        Err(_) if prepared.parameterized.is_some() => return Err(result_type_changed_error()),
        again => again?,
    };
    let has_other_literals = prepared.parameterized.is_some() && again.params() != prepared.params();
    if has_other_literals || !same_columns(again.columns(), prepared.columns()) {
        return Err(result_type_changed_error());
    }
    Ok(again)
}

/// Returns whether the statement failed, before any effect, only because DDL invalidated its plan. It can then be
/// retried.
pub async fn is_invalidated_by_ddl(backend: &mut Backend, prepared: &Prepared, failure: &Failure) -> bool {
    let is_invalidated = matches!(failure, Failure::Sql(error) if is_result_type_changed(error))
            && !is_plan_current(backend, prepared)
            // Otherwise the error came from a nested statement.
            && rebind(backend, prepared).await.is_err_and(|error| is_result_type_changed(&error));
    if is_invalidated {
        statements::leave_snapshot_open(backend);
    }
    is_invalidated
}

/// Returns the type OIDs of a statement's parameters.
pub fn params_of(prepared: &Prepared) -> Vec<TypeId> {
    prepared.params().iter().map(|ty| ty.id).collect()
}

/// Returns whether two results have the same column names and types.
pub fn same_columns(one: Option<&[OutputColumn]>, other: Option<&[OutputColumn]>) -> bool {
    one.map(types_of) == other.map(types_of)
}

fn types_of(columns: &[OutputColumn]) -> Vec<(Arc<str>, TypeId)> {
    columns.iter().map(|column| (column.name.clone(), column.ty.id)).collect()
}

fn result_type_changed_error() -> SqlError {
    let mut error = SqlError::unsupported_message("cached plan must not change result type");
    error.fields_mut().routine = Some(REVALIDATE);
    error
}

/// Returns whether an error reports a statement whose parameter or result types DDL has changed.
#[doc(hidden)]
pub fn is_result_type_changed(error: &SqlError) -> bool {
    error.fields().routine == Some(REVALIDATE)
}

/// Returns whether the statement can run without being rebound.
#[inline]
pub fn is_plan_current(backend: &Backend, prepared: &Prepared) -> bool {
    prepared.catalog_version == backend.catalog_version() || prepared.is_fragment || prepared.bound.is_none()
}

/// Returns the statement, rebound if the catalog has changed.
pub async fn rebind_if_stale(backend: &mut Backend, prepared: Rc<Prepared>) -> Result<Rc<Prepared>, SqlError> {
    if is_plan_current(backend, &prepared) { Ok(prepared) } else { rebind(backend, &prepared).await }
}
