//! `cairn dump`, `cairn restore` of a script, and `cairn status` of one server.

use std::io::BufWriter;
use std::path::{Path, PathBuf};

use cairn_client::Config;
use cairn_dump::{Contents, Scope, TextLines, script_of_directory};
use cairn_node::{BakedFile, BoxError, Registration};
use cairn_shell::progress_bar;
use clap::Args;

use super::target::{IfMissing, Login, Target};
use crate::embedded::bake::{DumpSource, copy};
use crate::{Options, process};

#[derive(Args)]
pub(super) struct Dump {
    /// A URL, a data directory or a baked file. By default PGHOST and PGPORT, or 127.0.0.1:4327.
    target: Option<PathBuf>,
    /// The file to create or replace. By default, or with -, standard output.
    #[arg(short = 'o', long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Write one file per table, with its rows in key order, for version control.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["output", "all"])]
    directory: Option<PathBuf>,
    /// Dump no rows.
    #[arg(long, conflicts_with = "data_only")]
    schema_only: bool,
    /// Dump only rows, sequence values and large objects.
    #[arg(long)]
    data_only: bool,
    /// Dump all databases, with their properties and default settings.
    #[arg(long)]
    all: bool,
    /// Dump the state at a timestamp (UTC by default), an interval such as '-10 min', or a cairn_tx() value.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "all")]
    as_of: Option<String>,
    #[command(flatten)]
    login: Login,
}

impl Dump {
    pub(super) fn run(&self, engines: &[Registration]) -> Result<(), BoxError> {
        let contents = match (self.schema_only, self.data_only) {
            (true, _) => Contents::SchemaOnly,
            (_, true) => Contents::DataOnly,
            _ => Contents::Everything,
        };
        let scope = if self.all { Scope::AllDatabases } else { Scope::Database };
        Target::open(self.target.as_deref(), IfMissing::Fail, engines)?.run(&self.login, |config| {
            with_progress("dumping", |progress| {
                let dump = cairn_dump::Dump { config, contents, scope, as_of: self.as_of.as_deref(), progress };
                match (&self.directory, self.output.as_deref().filter(|path| path.as_os_str() != "-")) {
                    (Some(directory), _) => dump.to_directory(directory),
                    (None, Some(file)) => dump.to_file(file),
                    (None, None) => dump.to_writer(&mut BufWriter::with_capacity(256 << 10, std::io::stdout().lock())),
                }
            })
        })
    }
}

/// Calls `work` with a progress bar.
pub(crate) fn with_progress<T>(what: &'static str, work: impl FnOnce(cairn_dump::Progress<'_>) -> T) -> T {
    let bar = progress_bar(what);
    work(&|done, total| {
        bar(done, total);
        Ok(())
    })
}

/// Returns whether the arguments of `cairn restore` name a WAL archive and a new data directory.
pub(super) fn is_archive(source: &Path, target: &Path) -> bool {
    let is_script = match source.exists() {
        true => !source.is_dir() || script_of_directory(source).is_some(),
        false => source.as_os_str() == "-" || source.extension().is_some_and(|extension| extension == "sql"),
    };
    !is_script && !target.to_str().is_some_and(Config::is_url)
}

/// Restores a script or a baked file. It is opened first, so that a mistyped name creates no data directory.
pub(super) fn restore(
    source: &Path,
    target: Option<&Path>,
    login: &Login,
    engines: &[Registration],
) -> Result<(), BoxError> {
    if BakedFile::has_magic(source) {
        let baked = Options::new().engines(engines).open(source)?;
        return Target::open(target, IfMissing::Create, engines)?
            .run(login, |config| copy(DumpSource::new(&baked.client_config()), config, &progress_bar("restoring")));
    }
    let lines = match script_of_directory(source) {
        Some(script) => TextLines::open(&script)?,
        None if source.as_os_str() == "-" => TextLines::new("stdin", std::io::stdin()),
        None if source.is_dir() => {
            let name = source.display();
            return Err(format!("\"{name}\" has no dump.sql. An archive is restored into a new directory").into());
        }
        None => TextLines::open(source)?,
    };
    Target::open(target, IfMissing::Create, engines)?.run(login, |config| {
        with_progress("restoring", |progress| cairn_dump::restore(config, lines, progress, &process::print_error))
    })
}

/// Prints whether a server has changes that no dump contains.
pub(super) fn status(target: &Path, engines: &[Registration]) -> Result<(), BoxError> {
    Target::open(Some(target), IfMissing::Fail, engines)?.run(&Login::default(), |config| {
        match cairn_dump::dirty_bytes(config)? {
            0 => process::print("Dirty state: NO"),
            bytes => process::print(&format!("Dirty state: YES ({bytes} bytes)")),
        }
        Ok(())
    })
}
