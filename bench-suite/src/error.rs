//! The suite's error type, and running external programs.

use std::io;
use std::path::Path;
use std::process::Command;

/// A failure to take a measurement or to read a result.
#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    /// An operating system error.
    #[error("could not {context}: {source}")]
    Io {
        /// The failed action, as a verb and an object.
        context: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// An external program failed.
    #[error("{program} failed: {output}")]
    Program {
        /// The program's name.
        program: String,
        /// The program's output.
        output: String,
    },
    /// Expected content is missing from a text.
    #[error("could not find {what} in: {text}")]
    Parse {
        /// The expected content.
        what: String,
        /// The text that was searched.
        text: String,
    },
    /// A result file is malformed.
    #[error("could not parse result file {file}: {source}")]
    Result {
        /// The file's path.
        file: String,
        /// The parse error.
        #[source]
        source: serde_json::Error,
    },
    /// A required program or feature is not installed.
    #[error("{0} is not installed")]
    Missing(String),
}

impl BenchError {
    /// Returns a function that wraps an I/O error: `map_err(BenchError::io("open", path))`.
    pub fn io(verb: &str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let context = format!("{verb} {}", path.display());
        move |source| Self::Io { context, source }
    }

    /// Creates a parse error, truncating `text`.
    pub fn parse(what: &str, text: &str) -> Self {
        Self::Parse { what: what.to_owned(), text: text.chars().take(400).collect() }
    }
}

/// Runs a program to completion and returns its standard output.
///
/// # Errors
/// If the program cannot be started or exits with a nonzero status.
pub fn output(command: &mut Command) -> Result<String, BenchError> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|source| match source.kind() {
        io::ErrorKind::NotFound => BenchError::Missing(program.clone()),
        _ => BenchError::Io { context: format!("run {program}"), source },
    })?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    match output.status.success() {
        true => Ok(text),
        false => Err(BenchError::Program { program, output: text + &String::from_utf8_lossy(&output.stderr) }),
    }
}
