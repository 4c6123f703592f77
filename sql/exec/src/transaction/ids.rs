//! Transaction IDs and `pg_current_snapshot()`.
//!
//! Rows store no IDs, so only a transaction that asks for one gets one. IDs ascend in the order of assignment, and follow
//! the clock so that they also ascend across restarts. A snapshot shows an ID as completed only if the transaction has
//! aborted or its rows are visible. A reader of an outbox table relies on that to skip no row.

use std::collections::{BTreeMap, VecDeque};

use cairn_base::LogIndex;
use cairn_sql_binder::tree::Expr;
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use cairn_txn::{Commit, Timestamp};

use crate::core::Core;
use crate::core::reader::retry_on_primary_error;
use crate::plan::prepared::Prepared;
use crate::transaction::state::Modes;

/// The number of completed transactions whose outcome is retained.
const COMPLETED_MAX: usize = 1 << 16;

/// An ID is at least the clock's microseconds, shifted by this many bits.
const CLOCK_SHIFT: u32 = 12;

/// The transactions of a core that have asked for an ID or a snapshot.
#[derive(Default)]
pub(crate) struct TransactionIds {
    /// By the process ID of the session, or the pseudo process ID of a prepared transaction.
    running: BTreeMap<i32, Running>,
    /// In the order of completion.
    completed: VecDeque<Completed>,
    /// Every lower ID is from before the start of this core.
    first: i64,
    next: i64,
}

#[derive(Default)]
struct Running {
    id: Option<i64>,
    /// The snapshot's text. Under READ COMMITTED it belongs to the statement with this start and snapshot timestamp.
    snapshot: Option<((i64, Timestamp), String)>,
    /// It was prepared before the start of this core, and may have an unknown ID.
    is_recovered: bool,
}

struct Completed {
    id: i64,
    /// The first snapshot that shows it as completed. These never decrease.
    at: Timestamp,
    /// The `xmax` of that snapshot.
    xmax: i64,
    /// The log index that makes its commit durable, unless it has aborted.
    commit: Option<LogIndex>,
}

impl TransactionIds {
    /// Records that a transaction has committed or aborted.
    #[inline]
    pub(crate) fn finish(&mut self, process: i32, commit: Option<&Commit>) {
        if !self.running.is_empty() {
            self.complete(process, commit);
        }
    }

    #[cold]
    fn complete(&mut self, process: i32, commit: Option<&Commit>) {
        let Some(Running { id, is_recovered, .. }) = self.running.remove(&process) else { return };
        let Some(id) = id.or(is_recovered.then_some(0)) else { return };
        let (at, xmax) = self.completed.back().map_or((Timestamp::ZERO, 0), |last| (last.at, last.xmax));
        let at = commit.map_or(at, |commit| commit.at.max(at));
        let commit = commit.map(|commit| commit.wait.unwrap_or(LogIndex::ZERO));
        if self.completed.len() == COMPLETED_MAX {
            self.completed.pop_front();
        }
        self.completed.push_back(Completed { id, at, xmax: xmax.max(id + 1), commit });
    }

    /// Returns the ID of a session's transaction as an `xid`, if it has one.
    pub(crate) fn assigned(&self, process: i32) -> Option<u32> {
        self.running.get(&process)?.id.map(|id| id as u32)
    }

    /// Passes a session's ID on to its prepared transaction.
    pub(super) fn prepare(&mut self, process: i32, prepared: i32) {
        if let Some(own) = self.running.remove(&process) {
            self.running.insert(prepared, own);
        }
    }

    pub(super) fn recover(&mut self, prepared: i32) {
        self.running.insert(prepared, Running { is_recovered: true, ..Running::default() });
    }

    fn snapshot(&self, own: Option<i64>, at: Timestamp) -> Result<String, SqlError> {
        let visible = self.completed.partition_point(|one| one.at <= at);
        if visible == 0 && self.completed.len() == COMPLETED_MAX {
            return Err(SqlError::new(SqlState::of(b"72000"), "snapshot too old"));
        }
        let xmax = visible.checked_sub(1).map_or(0, |last| self.completed[last].xmax).max(self.first);
        let running = self.running.values().filter_map(|one| one.id.or(one.is_recovered.then_some(0)));
        let later = self.completed.range(visible..).map(|one| one.id);
        let mut pending: Vec<i64> = running.chain(later).filter(|id| *id < xmax).collect();
        pending.sort_unstable();
        let xmin = pending.first().copied().unwrap_or(xmax);
        if xmin == 0 {
            let message = "the ID of a transaction that was prepared before the last restart is unknown";
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("Commit or roll back the transactions in pg_prepared_xacts."));
        }
        let others: Vec<String> = pending.iter().filter(|id| Some(**id) != own).map(i64::to_string).collect();
        Ok(format!("{xmin}:{xmax}:{}", others.join(",")))
    }

    fn status(&self, id: i64, durable: LogIndex) -> Result<Datum, SqlError> {
        if id >= self.next {
            let message = format!("transaction ID {id} is in the future");
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        Ok(Datum::text(match self.completed.iter().rfind(|one| one.id == id).map(|one| one.commit) {
            // PostgreSQL reserves these for bootstrap and frozen rows.
            _ if matches!(id, 1 | 2) => "committed",
            Some(None) => "aborted",
            Some(Some(index)) if index <= durable => "committed",
            None if self.running.values().all(|one| one.id != Some(id)) => return Ok(Datum::Null),
            _ => "in progress",
        }))
    }
}

/// Returns whether this core sees the outcome of every transaction. If not, an ID is derived from the start time.
pub(crate) fn tracks_ids(core: &Core) -> bool {
    !core.has_remote_tiers() && !core.site().forces_read_only()
}

/// Evaluates a function of this module for the statement that the session `process` began at `statement_start`.
pub(crate) fn call(
    core: &Core,
    (process, statement_start): (i32, i64),
    modes: Modes,
    name: &str,
    args: &[Datum],
) -> Result<Datum, SqlError> {
    if !core.site().owns_shard() {
        return Err(retry_on_primary_error());
    }
    let misplaced = || SqlError::unsupported(format!("calling {name}() in this context"));
    let (at, has_writes) = modes.progress.ok_or_else(misplaced)?;
    let ids = &mut *core.transaction_ids.borrow_mut();
    ids.next = ids.next.max(core.now() << CLOCK_SHIFT).max(1);
    if ids.first == 0 {
        ids.first = ids.next;
    }
    let own = ids.running.entry(process).or_default();
    match (name, args) {
        (_, [Datum::Int8(id)]) => ids.status(*id, core.waits.durable_index()),
        (_, [Datum::Packed(_, id)]) => {
            ids.status(id.iter().fold(0, |id, byte| id << 8 | i64::from(*byte)), core.waits.durable_index())
        }
        ("pg_current_snapshot" | "txid_current_snapshot", _) => {
            // A transaction in the past has none to export.
            modes.snapshot.ok_or_else(misplaced)?;
            let is_fixed = matches!(modes.isolation, IsolationLevel::RepeatableRead | IsolationLevel::Serializable);
            let (id, statement) = (own.id, (statement_start, at));
            if let Some((_, text)) = own.snapshot.as_ref().filter(|(of, _)| is_fixed || *of == statement) {
                return Ok(Datum::text(text.as_str()));
            }
            let text = ids.snapshot(id, at)?;
            ids.running.entry(process).or_default().snapshot = Some((statement, text.clone()));
            Ok(Datum::text(text))
        }
        _ if name.ends_with("_if_assigned") && own.id.is_none() && !has_writes => Ok(Datum::Null),
        _ => {
            let id = *own.id.get_or_insert(ids.next);
            ids.next = ids.next.max(id + 1);
            Ok(if name.starts_with("txid_") {
                Datum::Int8(id)
            } else {
                Datum::Packed(TypeId::XID8, id.to_be_bytes().into())
            })
        }
    }
}

/// The results that a statement can use on the analytics pool, by function. `None` means that IDs are not tracked.
pub(crate) type PoolResults = Option<Vec<(&'static str, Result<Datum, SqlError>)>>;

/// Evaluates the functions without arguments that a statement may call on the analytics pool.
pub(crate) fn results_for_pool(core: &Core, statement: (i32, i64), modes: Modes, prepared: &Prepared) -> PoolResults {
    const NAMES: [&str; 6] = [
        "pg_current_xact_id_if_assigned",
        "txid_current_if_assigned",
        "pg_current_snapshot",
        "txid_current_snapshot",
        "pg_current_xact_id",
        "txid_current",
    ];
    let may_call = |name: &&str| {
        let mut is_call = |expr: &Expr| matches!(expr, Expr::Call { function, .. } if function.name == *name);
        prepared.calls_on_core() && prepared.query().is_none_or(|query| query.any_expr(&mut is_call))
    };
    let results = NAMES.into_iter().filter(may_call).map(|name| (name, call(core, statement, modes, name, &[])));
    tracks_ids(core).then(|| results.collect())
}
