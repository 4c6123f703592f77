//! `cairn bake` and the shell's `\bake`.

use std::path::PathBuf;

use cairn_node::{BoxError, Registration};
use cairn_shell::{BakeFile, progress_bar};
use clap::Args;

use super::target::{IfMissing, Login, Target};
use crate::embedded::bake::{DumpSource, bake};
use crate::embedded::new_file::NewFile;
use crate::process;

#[derive(Args)]
pub(super) struct Bake {
    /// A URL, a data directory or a baked file. By default PGHOST and PGPORT, or 127.0.0.1:4327.
    target: Option<PathBuf>,
    /// The file to create. It must not exist.
    #[arg(short = 'o', long, value_name = "FILE")]
    output: PathBuf,
    /// Bake the state at a timestamp (UTC by default), an interval such as '-10 min', or a cairn_tx() value.
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    as_of: Option<String>,
    #[command(flatten)]
    login: Login,
}

impl Bake {
    pub(super) fn run(&self, engines: &[Registration]) -> Result<(), BoxError> {
        if self.output.as_os_str() == "-" {
            return Err("a baked file cannot be written to standard output; give --output a file name".into());
        }
        let mut file = NewFile::create(&self.output)?;
        let target = Target::open(self.target.as_deref(), IfMissing::Fail, engines)?;
        target.run(&self.login, |config| {
            let source = DumpSource { as_of: self.as_of.as_deref(), ..DumpSource::new(config) };
            bake(source, engines, file.writer(), progress_bar)
        })?;
        let bytes = file.publish()?;
        process::print(&format!("baked \"{}\": {bytes} bytes", self.output.display()));
        Ok(())
    }
}

/// Returns the implementation of `\bake`.
pub(super) fn shell_command(engines: &[Registration]) -> BakeFile {
    let engines = engines.to_vec();
    Box::new(move |config, path, check_cancel| {
        let mut file = NewFile::create(path)?;
        bake(DumpSource { config, as_of: None, check_cancel }, &engines, file.writer(), progress_bar)?;
        check_cancel()?;
        file.publish()
    })
}
