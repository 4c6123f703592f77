//! `cairn move` and `cairn copy`.

use std::path::PathBuf;

use cairn_move::{Console, Endpoint, Kind, Link, describe_error};
use cairn_node::BoxError;
use clap::Args;

use crate::process;

const CONSOLE: Console = Console { print: process::print, progress_bar: cairn_shell::progress_bar };

#[derive(Args)]
pub(super) struct Move {
    /// The PostgreSQL database, as a superuser or as its owner with REPLICATION. Cairn's server connects to this URL too. The default port is 5432.
    #[arg(long, value_name = "URL")]
    from: String,
    /// The Cairn database, as a superuser. If --from is a superuser too, PostgreSQL connects to this URL after the switch.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Only list what prevents the move. Changes nothing.
    #[arg(long, groups = ["phase", "switch_or_check"])]
    check: bool,
    /// Make PostgreSQL read-only and Cairn writable, replicate in reverse, and compare checksums.
    #[arg(long, groups = ["phase", "switch_or_check"])]
    switch: bool,
    /// After a switch, make PostgreSQL the writable side again.
    #[arg(long, group = "phase")]
    switch_back: bool,
    /// After a switch, end the replication. PostgreSQL stays read-only.
    #[arg(long, group = "phase")]
    finish: bool,
    /// Before a switch, end the replication.
    #[arg(long, group = "phase")]
    abort: bool,
    /// With --switch or --check: do not replicate in reverse.
    #[arg(long, requires = "switch_or_check")]
    no_way_back: bool,
    /// The pg_dump program, which must be at least as new as the source.
    #[arg(long, value_name = "PATH", default_value = "pg_dump")]
    pg_dump: PathBuf,
}

impl Move {
    pub(super) fn run(&self) -> Result<(), BoxError> {
        self.run_phase().map_err(|error| describe_error(&error).into())
    }

    fn run_phase(&self) -> cairn_client::Result<()> {
        let (from, to) = (Endpoint::postgres(&self.from)?, Endpoint::cairn(&self.to)?);
        let mut link = Link::open(Kind::Move, &from, &to, CONSOLE)?;
        match self {
            Self { check: true, .. } => link.check_move_with(&self.pg_dump, !self.no_way_back),
            Self { switch: true, .. } => link.switch(!self.no_way_back),
            Self { switch_back: true, .. } => link.reversed(|back| back.switch(true)),
            Self { finish: true, .. } => link.finish(),
            Self { abort: true, .. } => link.abort(),
            _ => link.start_move(&self.pg_dump),
        }
    }
}

#[derive(Args)]
pub(super) struct LiveCopy {
    /// The writable database, as a superuser. The copy's server connects to this URL too.
    #[arg(long, value_name = "URL")]
    from: String,
    /// The copy, as a superuser. It starts as an empty database.
    #[arg(long, value_name = "URL")]
    to: String,
    /// Pause the copy and allow writes to it.
    #[arg(long, group = "phase")]
    trial: bool,
    /// Discard what the trial has changed, and follow the source again.
    #[arg(long, group = "phase")]
    resume: bool,
    /// Make the copy writable and the source its copy. Exchange the two URLs in later commands.
    #[arg(long, group = "phase")]
    switch: bool,
    /// End the replication, and make the copy writable.
    #[arg(long, group = "phase")]
    abort: bool,
    /// Switch without contacting the source. Commits that the copy has not received are lost.
    #[arg(long, requires = "switch")]
    force: bool,
    /// Switch without replicating in reverse.
    #[arg(long, requires = "switch")]
    no_way_back: bool,
}

impl LiveCopy {
    pub(super) fn run(&self) -> Result<(), BoxError> {
        self.run_phase().map_err(|error| describe_error(&error).into())
    }

    fn run_phase(&self) -> cairn_client::Result<()> {
        let (from, to) = (Endpoint::cairn(&self.from)?, Endpoint::cairn(&self.to)?);
        let link = || Link::open(Kind::Copy, &from, &to, CONSOLE);
        match self {
            Self { switch: true, force: true, .. } => cairn_move::promote(&to, CONSOLE),
            Self { trial: true, .. } => link()?.begin_trial(),
            Self { resume: true, .. } => link()?.end_trial(),
            Self { switch: true, .. } => link()?.switch(!self.no_way_back),
            Self { abort: true, .. } => link()?.abort(),
            _ => link()?.start_copy(),
        }
    }
}
