//! The `--hook` command, which runs before and after each case, for example to pause other work or drop caches.

use std::process::Command;

use crate::error::{BenchError, output};

/// `COMMAND begin` runs before each case, `COMMAND end` after it.
#[derive(Clone, Debug, Default)]
pub struct Hook(Option<String>);

impl Hook {
    /// Creates a hook that runs `command`, or does nothing for `None`.
    pub fn new(command: Option<String>) -> Self {
        Self(command)
    }

    /// Runs `work` between the two calls. The second call is made even if `work` fails.
    ///
    /// # Errors
    /// If `work` or the hook fails.
    pub fn around<T>(&self, work: impl FnOnce() -> Result<T, BenchError>) -> Result<T, BenchError> {
        self.call("begin")?;
        let result = work();
        self.call("end")?;
        result
    }

    fn call(&self, argument: &str) -> Result<(), BenchError> {
        match &self.0 {
            None => Ok(()),
            Some(command) => output(Command::new(command).arg(argument)).map(|_| ()),
        }
    }
}
