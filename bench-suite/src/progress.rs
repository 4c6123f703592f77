//! Progress display for long runs.

use std::cell::RefCell;
use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressStyle};

/// Shows progress on standard error: a bar on a terminal, otherwise one line whenever the description changes.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    last: RefCell<String>,
}

impl Progress {
    /// Creates a display for `steps` steps.
    pub fn new(steps: usize) -> Self {
        let style = ProgressStyle::with_template("{bar:30} {pos}/{len}  {elapsed} of {duration}  {msg}")
            .expect("the template is valid");
        Self { bar: ProgressBar::new(steps as u64).with_style(style), last: RefCell::default() }
    }

    /// Sets the description of the current step.
    pub fn begin(&self, what: &str) {
        let last = self.last.replace(what.to_owned());
        if std::io::stderr().is_terminal() {
            self.bar.set_message(what.to_owned());
        } else if last != what {
            eprintln!("{}/{} {what}", self.bar.position(), self.bar.length().unwrap_or(0));
        }
    }

    /// Completes one step.
    pub fn end(&self) {
        self.bar.inc(1);
    }

    /// Removes the bar.
    pub fn finish(self) {
        self.bar.finish_and_clear();
    }
}
