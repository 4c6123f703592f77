//! tokio-postgres connections to a subject.

use tokio::runtime::{Builder, Runtime};
use tokio_postgres::{Client, Config, Error, NoTls};

use super::Subject;
use crate::error::BenchError;

/// Creates a single-threaded runtime for the connections.
///
/// # Errors
/// If the runtime cannot be created.
pub fn runtime() -> Result<Runtime, BenchError> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|source| BenchError::Io { context: "start a runtime".to_owned(), source })
}

/// Connects, on the current runtime, with the session options of the subject.
///
/// # Errors
/// If the server refuses the connection.
pub async fn connect(subject: &Subject) -> Result<Client, Error> {
    let mut config = Config::new();
    config.host("127.0.0.1").port(subject.server.port()).user("postgres").dbname("postgres");
    let (client, connection) = config.options(subject.session_options()).connect(NoTls).await?;
    // A connection error is also returned to the pending statement.
    tokio::spawn(async move { drop(connection.await) });
    Ok(client)
}

/// Converts a driver error into an error that names the subject.
pub fn failed(subject: &Subject, error: &Error) -> BenchError {
    let output = error.as_db_error().map_or_else(|| error.to_string(), ToString::to_string);
    BenchError::Program { program: subject.name.clone(), output }
}
