//! Instruction and allocation counts per operation, which do not depend on machine load.
//!
//! ```text
//!   bench-suite engines --using memtx,vinyl
//!      |  after the timed rounds, once per subject:
//!      +--> valgrind --tool=callgrind  bench-suite engines --using memtx,vinyl --counted vinyl
//!                 |                        runs one small round and prints its sections as JSON
//!                 +--> out.1, out.2, ...   one instruction count per section
//! ```
//!
//! - `NAME instructions` covers the whole process. It includes a store's background threads and, for every subject, a
//!   few dozen instructions of the workload's own loop.
//! - `NAME allocations` counts the worker thread's calls to Rust's allocator. Allocations in C or C++ are not seen.
//!
//! callgrind slows programs down about fifty times, so counted rounds are small and the case records their size.
//! Without valgrind only allocations are counted, and the result has a note.

use std::path::Path;
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};

pub use crate::compat::counts::*;
use crate::error::{BenchError, output};
use crate::hook::Hook;
use crate::meter::{COUNTED, Meter, Section};
use crate::progress::Progress;
use crate::run::{Metric, Run, Subject};

const INSTRUCTIONS: &str = "instructions";
const ALLOCATIONS: &str = "allocations";

/// Returns whether this module produces the metric.
pub(crate) fn is_count(metric: &str) -> bool {
    [INSTRUCTIONS, ALLOCATIONS].iter().any(|what| metric.ends_with(what))
}

/// The counts of one case, as reported by a child process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Counted {
    case: Vec<(String, String)>,
    sections: Vec<Section>,
}

impl Counted {
    /// Takes the counts of `case` from a counting meter.
    pub fn of(case: &[(String, String)], meter: Meter) -> Self {
        let sections = match meter {
            Meter::Counting(sections) => sections,
            Meter::Timing(_) => Vec::new(),
        };
        Self { case: case.to_vec(), sections }
    }
}

/// Prints the counts for the parent process to read.
pub fn print(counted: &[Counted]) {
    println!("{}", serde_json::to_string(counted).expect("counts are plain data"));
}

/// Returns the entry that `--counted` names.
pub(crate) fn named<'e, E>(
    entries: &'e [E],
    subject: impl Fn(&E) -> &Subject,
    counted: Option<&str>,
) -> Result<&'e E, BenchError> {
    let found = entries.iter().find(|entry| counted == Some(subject(entry).name.as_str()));
    found.ok_or_else(|| BenchError::Missing("the subject named by --counted".to_owned()))
}

/// Runs this program again for each subject of `run`, with `--counted SUBJECT` appended, and adds the counts to `run`.
/// Does nothing if `rows` is 0. callgrind writes its files into `directory`. A failure only adds a note, so that the
/// timed results are kept.
///
/// # Errors
/// If the hook fails.
pub(crate) fn measure(rows: u64, hook: &Hook, run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    if rows == 0 {
        return Ok(());
    }
    hook.around(|| {
        if let Err(error) = children(run, directory) {
            run.notes.push(format!("could not count instructions and allocations: {error}"));
        }
        Ok(())
    })
}

fn children(run: &mut Run, directory: &Path) -> Result<(), BenchError> {
    let valgrind = Command::new("valgrind").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    let valgrind = valgrind.is_ok_and(|status| status.success());
    if !valgrind {
        run.notes.push("instructions are not counted: valgrind is not installed".to_owned());
    }
    let subjects: Vec<String> = run.subjects.iter().map(|subject| subject.name.clone()).collect();
    let progress = Progress::new(subjects.len());
    for subject in &subjects {
        progress.begin(&format!("instructions and allocations, {subject}"));
        let files_directory =
            tempfile::tempdir_in(directory).map_err(BenchError::io("create a directory in", directory))?;
        let files = files_directory.path().join("out");
        let counted = child(subject, valgrind.then_some(&files))?;
        let mut file = 0;
        for Counted { case, sections } in &counted {
            for section in sections {
                file += 1;
                let operations = section.operations as f64;
                if valgrind {
                    let instructions = total(&files.with_extension(file.to_string()))?;
                    run.add(case, subject, &metric(section, INSTRUCTIONS), instructions / operations);
                }
                run.add(case, subject, &metric(section, ALLOCATIONS), section.allocations as f64 / operations);
            }
        }
        progress.end();
    }
    progress.finish();
    Ok(())
}

fn metric(section: &Section, what: &str) -> Metric {
    Metric::lower(&format!("{} {what}", section.name))
}

/// Runs this program for one subject, under callgrind if `files` gives an output path.
fn child(subject: &str, files: Option<&std::path::PathBuf>) -> Result<Vec<Counted>, BenchError> {
    let own = std::env::current_exe()
        .map_err(|source| BenchError::Io { context: "find this program's file".to_owned(), source })?;
    let mut command = match files {
        None => Command::new(&own),
        Some(files) => {
            let mut command = Command::new("valgrind");
            command.args(["--tool=callgrind", "-q"]).arg(format!("--callgrind-out-file={}", files.display()));
            command.args([format!("--zero-before={COUNTED}"), format!("--dump-after={COUNTED}")]).arg(&own);
            command
        }
    };
    let text = output(command.args(std::env::args_os().skip(1)).args(["--counted", subject]))?;
    serde_json::from_str(&text).map_err(|_| BenchError::parse("counts", &text))
}

/// Returns the total instruction count of a callgrind output file.
pub(crate) fn total(file: &Path) -> Result<f64, BenchError> {
    let text = std::fs::read_to_string(file).map_err(BenchError::io("read", file))?;
    let line = text.lines().find_map(|line| line.strip_prefix("totals: "));
    line.and_then(|count| count.trim().parse().ok()).ok_or_else(|| BenchError::parse("totals", &text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_read() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("out.1");
        std::fs::write(&file, "version: 1\nevents: Ir\n\nfn=(1)\n+3 5\n\ntotals: 4711\n").expect("written");
        assert_eq!(total(&file).expect("the value is present"), 4711.0);
        std::fs::write(&file, "version: 1\n").expect("written");
        assert!(total(&file).is_err());
    }
}
