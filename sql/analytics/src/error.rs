//! Error conversion. A [`SqlError`] passes through DataFusion unchanged, and DataFusion's own errors get a SQLSTATE.

use std::sync::Arc;

use cairn_sql_catalog::spaces::dropped_space_error;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::EngineError;
use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;

/// Wraps a [`SqlError`] as a DataFusion error.
pub(crate) fn wrap(error: SqlError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Converts a DataFusion error to the error that the client receives.
pub(crate) fn unwrap(error: DataFusionError) -> SqlError {
    match &error {
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => from_ref(inner),
        other => from_ref(other),
    }
}

fn from_ref(error: &DataFusionError) -> SqlError {
    match error {
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => from_ref(inner),
        DataFusionError::Shared(inner) => from_ref(&Arc::clone(inner)),
        DataFusionError::Collection(errors) => match errors.first() {
            Some(first) => from_ref(first),
            None => SqlError::internal("unknown error in analytical query"),
        },
        DataFusionError::External(inner) => from_any(&**inner),
        DataFusionError::ArrowError(inner, _) => match &**inner {
            ArrowError::ExternalError(inner) => from_any(&**inner),
            ArrowError::IoError(_, error) => spilling(error),
            other => SqlError::internal(other.to_string()),
        },
        DataFusionError::IoError(error) => spilling(error),
        DataFusionError::ResourcesExhausted(message) => {
            SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").detail(message.clone())
        }
        DataFusionError::NotImplemented(message) => SqlError::unsupported_message(message.clone()),
        other => SqlError::internal(other.to_string()),
    }
}

/// Converts an I/O error on a spill file.
pub(crate) fn spilling(error: &std::io::Error) -> SqlError {
    use std::io::ErrorKind;
    let state = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::FileTooLarge => SqlState::DISK_FULL,
        _ => SqlState::IO_ERROR,
    };
    SqlError::new(state, format!("could not use a temporary file: {error}"))
}

fn from_any(error: &(dyn std::error::Error + Send + Sync + 'static)) -> SqlError {
    if let Some(error) = error.downcast_ref::<SqlError>() {
        return error.clone();
    }
    match error.downcast_ref::<DataFusionError>() {
        Some(error) => from_ref(error),
        None => SqlError::internal(error.to_string()),
    }
}

/// Converts an engine's read error, with the SQLSTATE that the transaction layer would assign.
pub(crate) fn engine(error: EngineError) -> SqlError {
    if let EngineError::NoSuchSpace(space) = error {
        return dropped_space_error(space);
    }
    let error = cairn_txn::TxnError::from(error);
    let state = SqlState(error.sqlstate().as_bytes().try_into().unwrap_or(*b"XX000"));
    SqlError::new(state, error.to_string())
}
