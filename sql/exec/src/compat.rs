//! The former interface for running writes and split queries, on top of [`Run`](crate::execute::driver::Run).

/// Former items of [`crate::execute::modify`].
pub(crate) mod in_modify {
    use std::time::Instant;

    use cairn_sql_short::{Done, ExecContext, RowSink, ShortPlan, Stop};
    use cairn_sql_types::Datum;

    use crate::backend::Backend;
    use crate::execute::driver::{Run, UNITS_PER_SLICE};
    use crate::execute::modify::{InputRows, find_input_rows};
    use crate::failure::Failure;
    use crate::plan::prepared::Prepared;

    /// Options for [`execute_write`].
    #[derive(Clone, Copy, Debug, Default)]
    pub struct WriteOptions {
        /// Whether the write restarts after a wait instead of resuming, and never pauses.
        pub uninterrupted: bool,
        /// Whether the write escalates if it needs too much memory.
        pub can_escalate: bool,
    }

    /// Runs one time slice of a write.
    #[deprecated(note = "use `Run::collect`")]
    pub fn execute_write(
        plan: &ShortPlan,
        exec: &mut ExecContext<'_>,
        rows: &[Vec<Datum>],
        write_options: WriteOptions,
        sink: &mut dyn RowSink,
    ) -> Result<Done, Stop> {
        exec.limits.rows_per_turn = (!write_options.uninterrupted).then_some(UNITS_PER_SLICE);
        exec.limits.parts_escalate = write_options.can_escalate;
        plan.execute_with_rows(exec, rows, sink)
    }

    /// Finds the rows of a write and runs it to its end.
    #[deprecated(note = "use `Run::drive`")]
    pub async fn retry_write<T>(
        backend: &mut Backend,
        plan: &ShortPlan,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
        attempt: impl FnMut(&mut Backend, &[Vec<Datum>]) -> Result<T, Stop>,
    ) -> Result<Option<T>, Failure> {
        let found = match plan.row_query() {
            Some(query) => find_input_rows(backend, query, prepared, params, deadline).await?,
            None => InputRows::default(),
        };
        Run { plan, prepared, params, deadline, can_escalate: false }.drive(backend, found, attempt).await
    }

    /// Runs a write with these rows to its end.
    #[deprecated(note = "use `Run::drive`")]
    pub async fn retry_write_with_rows<T>(
        backend: &mut Backend,
        found: InputRows,
        plan: &ShortPlan,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
        attempt: impl FnMut(&mut Backend, &[Vec<Datum>]) -> Result<T, Stop>,
    ) -> Result<Option<T>, Failure> {
        Run { plan, prepared, params, deadline, can_escalate: false }.drive(backend, found, attempt).await
    }
}

/// Former execution of large queries with row locks or calls that need the core.
pub mod row_calls {
    use std::time::Instant;

    use cairn_sql_types::Datum;

    use crate::backend::Backend;
    use crate::execute::select::collect_query;
    use crate::execute::suspended::PendingRows;
    use crate::failure::Failure;
    use crate::plan::prepared::Prepared;

    /// Returns the rows of a query, or `None` for another statement.
    #[deprecated(note = "use `select::collect_query`")]
    pub async fn run_split_query(
        backend: &mut Backend,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<PendingRows>, Failure> {
        match prepared.query() {
            Some(_) => collect_query(backend, prepared, params, deadline).await.map(Some),
            None => Ok(None),
        }
    }
}
