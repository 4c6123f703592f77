//! The checkpoint within a long sample. A server checkpoints by itself only after minutes or gigabytes, so a sample would
//! otherwise omit that cost, or include it for some servers only.

use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::{Subject, psql};
use crate::error::{BenchError, output};
use crate::run::{Metric, Run};

/// A shorter sample gets no checkpoint, which would take too large a share of it.
const SAMPLE_MIN: Duration = Duration::from_secs(60);

/// Takes a sample that lasts for `length`. If it is long enough, the subject runs `CHECKPOINT` halfway, whose duration
/// becomes the metric `checkpoint s`.
pub(crate) fn within<T>(
    subject: &Subject,
    length: Duration,
    case: &[(String, String)],
    run: &mut Run,
    sample: impl FnOnce(&mut Run) -> Result<T, BenchError>,
) -> Result<T, BenchError> {
    if length < SAMPLE_MIN {
        return sample(run);
    }
    let mut command: Command = psql::command(subject.server.as_ref());
    command.args(["-c", "CHECKPOINT"]);
    let (result, duration) = run_after(length / 2, command, || sample(run));
    let result: T = result?;
    if let Some(duration) = duration? {
        run.add(case, &subject.name, &Metric::lower("checkpoint s"), duration.as_secs_f64());
    }
    Ok(result)
}

/// Runs `command` beside `work`, unless that ends before `delay`. Returns the command's duration too.
fn run_after<T>(
    delay: Duration,
    mut command: Command,
    work: impl FnOnce() -> T,
) -> (T, Result<Option<Duration>, BenchError>) {
    std::thread::scope(|scope| {
        let (working, ended) = mpsc::channel::<()>();
        let timed = scope.spawn(move || {
            if ended.recv_timeout(delay) != Err(RecvTimeoutError::Timeout) {
                return Ok(None);
            }
            let began = Instant::now();
            output(&mut command).map(|_| Some(began.elapsed()))
        });
        let result: T = work();
        drop(working);
        (result, timed.join().expect("the checkpoint's thread"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_runs_during_the_work() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (file, mut command) = (directory.path().join("ran"), Command::new("touch"));
        command.arg(&file);
        let wait = || {
            while !file.exists() {
                std::thread::yield_now();
            }
        };
        assert!(run_after(Duration::ZERO, command, wait).1.expect("it succeeds").is_some());
    }

    #[test]
    fn work_that_ends_early_cancels_the_command() {
        let (result, duration) = run_after(Duration::from_secs(3600), Command::new("false"), || 7);
        assert_eq!((result, duration.expect("it does not run")), (7, None));
    }
}
