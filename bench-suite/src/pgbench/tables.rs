//! Loading of the tables that the scripts use, and their final consistency check.

use super::{Case, Options, Script, invariants, ycsb};
use crate::error::{BenchError, output};
use crate::run::Run;
use crate::server::{Subject, Transport, query};

/// Tables that several scripts share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tables {
    /// pgbench's four tables.
    Pgbench,
    /// YCSB's `usertable`.
    Ycsb,
    /// The tables of [`invariants`].
    Invariants,
}

/// Creates and loads the tables that the scripts need, unless another subject has already loaded the same server.
pub(super) fn load(subject: &Subject, options: &Options) -> Result<(), BenchError> {
    let needs = |tables| !subject.shared && options.scripts.iter().any(|script| script.tables() == tables);
    if needs(Tables::Ycsb) {
        ycsb::load(subject.server.as_ref(), options.scale)?;
    }
    if needs(Tables::Invariants) {
        invariants::load(subject, options.scale)?;
    }
    if needs(Tables::Pgbench) {
        output(subject.program("pgbench", Transport::Tcp).args(["-i", "-q", "-s", &options.scale.to_string()]))?;
    }
    Ok(())
}

/// Returns whether `case` runs on `subject`. Read-only scripts run only at the default isolation level.
pub(super) fn runs(subject: &Subject, case: Case) -> bool {
    !subject.chooses_a_level() || !case.script.only_reads()
}

/// Checks that the balances of the `tpcb-like` tables agree, and records the outcome in a note.
pub(super) fn check(subject: &Subject, options: &Options, run: &mut Run) -> Result<(), BenchError> {
    if subject.shared || !options.scripts.contains(&Script::TpcbLike) {
        return Ok(());
    }
    let sums = query(
        subject.server.as_ref(),
        "select (select sum(abalance) from pgbench_accounts) = (select sum(delta) from pgbench_history) \
         and (select sum(tbalance) from pgbench_tellers) = (select sum(bbalance) from pgbench_branches)",
    )?;
    let verdict = if sums == "t" || sums.is_empty() { "equal" } else { "NOT EQUAL" };
    run.notes.push(format!("{}: the final balances of the four tables are {verdict}", subject.name));
    Ok(())
}
