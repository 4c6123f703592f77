//! Setup and output shared by all benchmark commands: the working directory, the result file and the summary table.

use std::path::{Path, PathBuf};

use clap::Args;
use tempfile::TempDir;

use crate::counts::{self, Counted};
use crate::error::BenchError;
use crate::hook::Hook;
use crate::machine::{self, Machine};
use crate::report;
use crate::run::Run;

/// Options of every benchmark command.
#[derive(Clone, Debug, Args)]
pub struct Common {
    /// Directory for the result file.
    #[arg(long, default_value = "bench-suite/results")]
    results: PathBuf,
    /// Directory for the subjects' data. The default is the system's temporary directory.
    #[arg(long)]
    directory: Option<PathBuf>,
    /// A program that is called with `begin` and `end` around each case.
    #[arg(long)]
    hook: Option<String>,
    /// Maximum number of times a sample is repeated because of CPU steal by the hypervisor.
    #[arg(long, default_value_t = 3)]
    again: usize,
    /// Metrics to print, or `all`.
    #[arg(long, value_delimiter = ',')]
    metrics: Vec<String>,
}

/// Runs `work` with a new run and a temporary directory, then saves and prints the result.
///
/// # Errors
/// If `work` fails or the result cannot be written.
pub fn measured(
    suite: &str,
    seed: u64,
    options: &str,
    common: &Common,
    work: impl FnOnce(&mut Run, &Hook, &Path) -> Result<(), BenchError>,
) -> Result<(), BenchError> {
    let directory = temporary_directory(common.directory.as_deref())?;
    let mut run = Run::begin(suite, seed, options, Machine::describe(directory.path()));
    run.disturbed.again_max = common.again;
    work(&mut run, &Hook::new(common.hook.clone()), directory.path())?;
    run.machine.load_after = machine::load();
    run.notes.extend(run.disturbed.note());
    let file = run.save(&common.results)?;
    print!("{}", report::table(&run, &common.metrics));
    println!("written: {}", file.display());
    Ok(())
}

/// Runs `work` in a temporary directory and prints its counts for the parent process; see [`counts`].
///
/// # Errors
/// If `work` fails.
pub fn counted(
    common: &Common,
    work: impl FnOnce(&Path) -> Result<Vec<Counted>, BenchError>,
) -> Result<(), BenchError> {
    let directory = temporary_directory(common.directory.as_deref())?;
    counts::print(&work(directory.path())?);
    Ok(())
}

/// Creates a temporary directory that servers running as another user can enter.
pub(crate) fn temporary_directory(parent: Option<&Path>) -> Result<TempDir, BenchError> {
    let parent = parent.map_or_else(std::env::temp_dir, Path::to_owned);
    tempfile::Builder::new()
        .prefix("cairn-bench-")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .tempdir_in(&parent)
        .map_err(BenchError::io("create a directory in", &parent))
}
