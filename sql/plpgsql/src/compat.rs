//! Released items of retired mechanisms.

/// Released entry points for writes with triggers on remote tables. They run the Write operator, like any other write.
pub mod remote_writes {
    use std::sync::Arc;
    use std::time::Instant;

    use cairn_sql_catalog::schema::Table;
    use cairn_sql_exec::backend::Backend;
    use cairn_sql_exec::client::Client;
    use cairn_sql_exec::command_name::command_name;
    use cairn_sql_exec::execute::modify::{self, InputRows};
    use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
    use cairn_sql_exec::execute::suspended::PendingRows;
    use cairn_sql_exec::failure::Failure;
    use cairn_sql_exec::plan::prepared::Prepared;
    use cairn_sql_short::CopyPlan;
    use cairn_sql_types::Datum;

    /// Runs a write and sends its result to the client.
    pub async fn write_with_triggers(
        backend: &mut Backend,
        prepared: &Prepared,
        params: &[Datum],
        options: ResultOptions<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        if let Some(statement) = prepared.statement() {
            backend.check_tables_writable(command_name(statement), prepared.tables())?;
        }
        options.describe_to(prepared, client);
        let written = backend.remote.run_remote_write(backend, prepared, params, deadline).await?;
        backend.end_statement(deadline, client).await?;
        let rows = PendingRows { rows: written.rows.into(), ..PendingRows::default() };
        modify::finish_write(backend, prepared, written.count, rows, options, deadline, client).await
    }

    /// Runs a write as a stage of a larger statement. Returns the RETURNING rows.
    pub async fn stage_with_triggers(
        backend: &mut Backend,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        Ok(backend.remote.run_remote_write(backend, prepared, params, deadline).await?.rows)
    }

    /// Inserts COPY rows into `columns` of a remote table. Returns the number of rows that the triggers did not skip.
    pub async fn insert_with_triggers(
        backend: &mut Backend,
        table: &Table,
        columns: &[usize],
        rows: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<usize, Failure> {
        let (table, catalog, settings) = (Arc::new(table.clone()), backend.catalog(), backend.bind_settings());
        let plan =
            backend.with_eval_context(|context| CopyPlan::new(&table, columns, None, &catalog, &settings, context))?;
        let (copy, input) = (Prepared::new("COPY".into(), None, catalog.version), InputRows::from_rows(rows.to_vec()));
        let written = modify::collect_write(backend, plan.insertion(), &copy, &[], Some(input), deadline).await?;
        backend.remote.enforce_cross_shard_constraints(backend, deadline).await?;
        Ok(written.count as usize)
    }
}
