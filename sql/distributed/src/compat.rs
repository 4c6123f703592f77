//! Released items of retired mechanisms.

/// The single-shard fast path of reader cores. Coordinators run these statements now.
pub mod fast_path {
    use std::rc::Rc;

    use cairn_sql_exec::backend::Backend;
    use cairn_sql_exec::client::Client;
    use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
    use cairn_sql_exec::failure::Failure;
    use cairn_sql_exec::plan::prepared::Prepared;
    use cairn_sql_types::Datum;

    /// The outcome of a statement on the single-shard fast path.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub enum FastPathOutcome {
        /// The result is final, even if it is an error. The statement must not be run again.
        Answered,
        /// The statement had no effect, because of a temporary conflict such as a lock or a closed gate.
        Hindered,
        /// The statement had no effect, and must run on the primary core.
        #[default]
        Refused,
    }

    /// Returns [`FastPathOutcome::Refused`].
    #[deprecated(note = "reader cores no longer run statements on shards")]
    pub fn fast_path_outcome(_: &Backend) -> FastPathOutcome {
        FastPathOutcome::Refused
    }

    /// Does nothing, because a session has no connections between transactions.
    #[deprecated(note = "remote sessions are pooled per core")]
    pub fn close_shard_connections(_: &mut Backend) {}

    /// Refuses the statement, which the primary core then runs.
    #[deprecated(note = "use `execute::run_distributed`")]
    pub async fn run_fast_path(
        _: &mut Backend,
        _: Rc<Prepared>,
        _: &[Datum],
        _: ResultOptions<'_>,
        _: &mut impl Client,
    ) -> Result<Completed, Failure> {
        Err(Failure::RetryOnPrimary)
    }
}

/// The opening of the gate that once paused all per-core shards. It now stays closed, and nothing waits for it.
pub mod fast_path_gate {
    use std::time::Duration;

    use cairn_sql_exec::core::Core;

    /// How long a transaction waited for the gate.
    #[deprecated(note = "transactions no longer use the gate")]
    pub const GATE_WAIT: Duration = Duration::from_millis(100);

    /// Refuses every request to open the gate. Never returns.
    #[deprecated(note = "use `Core::serve_coordinators` of `cairn-sql-session`")]
    pub async fn open_gate_on_demand(core: &Core) {
        loop {
            core.fast_path_gate.wait_for_demand().await;
            core.fast_path_gate.refuse();
        }
    }

    /// Returns `false`.
    #[deprecated(note = "transactions no longer use the gate")]
    pub fn will_open_soon(_: &Core) -> bool {
        false
    }
}

/// A method of `Remote` that the server no longer calls.
pub(crate) mod selected_rows {
    use std::sync::Arc;
    use std::time::Instant;

    use cairn_sql_binder::remote::writes::over_rows;
    use cairn_sql_binder::tree::Statement;
    use cairn_sql_exec::backend::Backend;
    use cairn_sql_exec::execute::modify::WriteResult;
    use cairn_sql_exec::execute::stages::statement_fragment;
    use cairn_sql_exec::failure::Failure;
    use cairn_sql_exec::plan::prepared::Prepared;
    use cairn_sql_types::Datum;

    use crate::dml::by_coordinator::run_remote_write;

    /// Runs a write over known input rows, in the form that its key query returns. The caller fires its target's triggers.
    pub(crate) async fn write_selected_rows(
        backend: &mut Backend,
        write: &Prepared,
        rows: Vec<Vec<Datum>>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<WriteResult, Failure> {
        let Some(mut statement) = write.statement().cloned().filter(|_| !rows.is_empty()) else {
            return Ok(WriteResult::default());
        };
        over_rows(&mut statement, rows)?;
        match &mut statement {
            Statement::Insert(insert) => Arc::make_mut(&mut insert.table).triggers.clear(),
            Statement::Update(update) => Arc::make_mut(&mut update.table).triggers.clear(),
            Statement::Delete(delete) => Arc::make_mut(&mut delete.table).triggers.clear(),
            _ => {}
        }
        run_remote_write(backend, &statement_fragment(write, statement)?, params, deadline).await
    }
}
