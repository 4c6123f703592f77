//! `cairn bake`.

use std::path::PathBuf;

use cairn_node::{BoxError, Registration};
use clap::Args;

use super::target::{IfMissing, Login, Target};
use crate::embedded::bake::bake;
use crate::embedded::new_file::NewFile;
use crate::process;

#[derive(Args)]
pub(super) struct Bake {
    /// A URL, a data directory or a baked file. By default PGHOST and PGPORT, or 127.0.0.1:4327.
    target: Option<PathBuf>,
    /// The file to create. It must not exist.
    #[arg(short = 'o', long, value_name = "FILE")]
    output: PathBuf,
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
        target.run(&self.login, |config| bake(config, engines, file.writer(), cairn_shell::progress_bar))?;
        let bytes = file.publish()?;
        process::print(&format!("baked \"{}\": {bytes} bytes", self.output.display()));
        Ok(())
    }
}
