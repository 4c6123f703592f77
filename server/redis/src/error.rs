//! The reasons why a command returns no ordinary reply.

use std::time::Duration;

use bytes::Bytes;

use crate::reply::Reply;

pub(crate) type Result<T> = std::result::Result<T, Error>;

#[derive(Debug)]
pub(crate) enum Error {
    /// One of Redis's errors, beginning with its code. The transaction continues.
    Command(String),
    /// A blocking command has found nothing. The transaction continues.
    Blocked(Box<Blocked>),
    /// A statement has failed, which aborts the transaction.
    Sql { state: String, message: String },
    /// A limit was exceeded, which aborts the transaction.
    Aborted(String),
    /// The transaction must be repeated after the schema of this database is created.
    MissingDatabase(u8),
    /// The transaction must be rolled back and repeated at once.
    Restart,
    /// The connection to the client or to the database has ended.
    Io(std::io::Error),
}

/// What a blocking command waits for.
#[derive(Debug)]
pub(crate) struct Blocked {
    pub(crate) keys: Vec<Bytes>,
    /// `None` waits indefinitely.
    pub(crate) timeout: Option<Duration>,
    /// For a stream read, the IDs that replace the last arguments, so that `$` keeps its first meaning.
    pub(crate) stream_ids: Vec<Bytes>,
    /// The reply inside `MULTI` and scripts, which never wait.
    pub(crate) immediate: Reply,
}

impl Error {
    /// Returns an error with the general code `ERR`.
    pub(crate) fn general(message: impl std::fmt::Display) -> Self {
        Self::Command(format!("ERR {message}"))
    }

    /// Returns the result of a blocking pop whose keys are all empty.
    pub(crate) fn blocked(keys: &[Bytes], timeout: Option<Duration>, immediate: Reply) -> Self {
        Self::Blocked(Box::new(Blocked { keys: keys.to_vec(), timeout, stream_ids: Vec::new(), immediate }))
    }

    /// Returns the SQLSTATE of a failed statement, and otherwise an empty string.
    pub(crate) fn state(&self) -> &str {
        if let Self::Sql { state, .. } = self { state } else { "" }
    }

    /// Returns what the client is told. Fails if the connection must close instead.
    pub(crate) fn into_reply(self) -> Result<Reply> {
        let text = match self {
            Self::Command(text) | Self::Aborted(text) => text,
            Self::Blocked(blocked) => return Ok(blocked.immediate),
            Self::Sql { state, message } if state == "42501" => format!("NOPERM {message}"),
            Self::Sql { state, message } => format!("ERR {message} (SQLSTATE {state})"),
            Self::MissingDatabase(_) | Self::Restart | Self::Io(_) => return Err(self),
        };
        Ok(Reply::Error(text))
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::Io(error)
    }
}

/// Fails with the general code `ERR`.
pub(crate) fn fail<T>(message: impl std::fmt::Display) -> Result<T> {
    Err(Error::general(message))
}

/// Fails with the general code `ERR` unless the condition holds.
pub(crate) fn ensure(condition: bool, message: &str) -> Result<()> {
    if condition { Ok(()) } else { fail(message) }
}

pub(crate) const SYNTAX: &str = "syntax error";

pub(crate) fn wrong_type<T>() -> Result<T> {
    Err(Error::Command("WRONGTYPE Operation against a key holding the wrong kind of value".to_owned()))
}

pub(crate) fn wrong_arity<T>(command: &str) -> Result<T> {
    fail(format_args!("wrong number of arguments for '{command}' command"))
}

pub(crate) fn unsupported<T>(feature: impl std::fmt::Display) -> Result<T> {
    fail(format_args!("{feature} is not supported (SQLSTATE 0A000)"))
}
