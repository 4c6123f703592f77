//! COPY between a table or query and the client.

pub(crate) mod batch;
mod computed;
pub(crate) mod file;
mod input;
pub(crate) mod nested;
pub(crate) mod out;
pub(crate) mod parquet;
mod parse;
pub(crate) mod spaces;

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::{Expr, RelId, Statement};
use cairn_sql_binder::utility::{Copy, CopyFormat, CopySource, Utility};
use cairn_sql_catalog::schema::{Column, Table};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::execute::statements::Completed;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::locks;
use cairn_sql_exec::transaction::partition_locks::lock_before_distributed_snapshot;
use cairn_sql_short::CopyPlan;
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, io};

use crate::copy::file::FileClient;
use crate::copy::nested::Insertion;
use crate::copy::spaces::BulkLoad;

/// The number of rows inserted before the session yields the core.
pub(crate) const BATCH_ROWS: usize = 250;

/// The maximum length of data quoted in an error, in bytes. PostgreSQL's `MAX_COPY_DATA_DISPLAY`.
const EXCERPT_BYTES_MAX: usize = 100;

/// Executes COPY and returns its command tag.
pub async fn run_copy(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    backend.ensure_transaction(None)?;
    backend.begin_statement()?;
    // Use the statement as rebound after locking, because indexes may have changed during the wait.
    let prepared = locks::lock_statement_tables(backend, prepared.clone(), deadline).await?;
    lock_before_distributed_snapshot(backend, &prepared, params, deadline).await?;
    backend.remote.begin_distributed_read(backend, &prepared, false, deadline).await?;
    if backend.core.has_remote_tiers() {
        backend.remote.prepare_write_capture(backend, &prepared);
    }
    let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for COPY") };
    let Utility::Copy(copy) = &**utility else { unreachable!("called for COPY") };
    computed::check(&backend.settings, copy)?;
    if let CopySource::Table(table, _) = &copy.source
        && copy.from
        && !table.is_temporary()
    {
        backend.check_writable("COPY FROM")?;
    }
    if let CopySource::Table(table, _) = &copy.source
        && !copy.from
        && table.materialized().is_some()
    {
        let message = format!("cannot copy from materialized view \"{}\"", table.name);
        let hint = "Try the COPY (SELECT ...) TO variant.";
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).hint(hint).into());
    }
    if let CopySource::Table(table, _) = &copy.source
        && !copy.from
        && table.is_partitioned()
    {
        let message = format!("cannot copy from partitioned table \"{}\"", table.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .hint("Try the COPY (SELECT ...) TO variant.")
            .into());
    }
    let tag = match &copy.file {
        Some(path) if copy.from && copy.format.parquet => {
            parquet::copy_in_parquet(backend, copy, &prepared, path, deadline, client).await?
        }
        Some(path) => {
            let mut end = FileClient::open(backend, path, copy.from, client).await?;
            let done = copy_with_client(backend, copy, &prepared, params, deadline, &mut end).await;
            end.finish(done).await?
        }
        None => {
            match backend.remote.push_down_copy(backend, copy, &prepared, deadline, ClientRef::new(client)).await? {
                Some(tag) => tag,
                None => copy_with_client(backend, copy, &prepared, params, deadline, client).await?,
            }
        }
    };
    Box::pin(batch::check_forward_references(backend, deadline)).await?;
    Box::pin(computed::mark_populated(backend, copy, deadline, client)).await?;
    backend.end_statement(deadline, client).await?;
    Ok(Completed::Tag(tag))
}

/// Copies from or to `client`, which may be a server file.
async fn copy_with_client(
    backend: &mut Backend,
    copy: &Copy,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Tag, Failure> {
    // Without ENCODING, the data is in the client encoding.
    let encoding = Some(backend.encoding()).filter(|encoding| !encoding.is_plain());
    let format = CopyFormat { encoding: copy.format.encoding.or(encoding), ..copy.format.clone() };
    match &copy.source {
        CopySource::Table(table, columns) if copy.from => {
            let mut target = copy_target(backend, prepared, table, columns, copy.filter.as_ref())?;
            let tag = input::copy_in(backend, &mut target, &format, deadline, client).await?;
            spaces::record_new_spaces(backend, &target, deadline, client).await?;
            Ok(tag)
        }
        source => out::copy_out(backend, source, &format, prepared, params, deadline, client).await,
    }
}

/// The destination of COPY FROM.
pub(crate) struct CopyTarget {
    table: Arc<Table>,
    types: Vec<Type>,
    plan: CopyPlan,
    columns: Vec<usize>,
    filter: Option<(RelId, Expr)>,
    bulk_load: BulkLoad,
    /// The COPY statement.
    prepared: Rc<Prepared>,
    insertion: Insertion,
    /// The number of rows that triggers have skipped.
    skipped: u64,
    /// Postpones the checks of references to rows of later batches.
    _batches: Option<Rc<Oid>>,
}

impl CopyTarget {
    fn column(&self, at: usize) -> &Column {
        &self.table.columns[self.plan.columns()[at]]
    }

    fn name(&self, at: usize) -> &str {
        &self.column(at).name
    }

    /// Formats an input position as in PostgreSQL's error context.
    fn line_context(&self, line: u64) -> String {
        format!("COPY {}, line {line}", self.table.name)
    }
}

pub(crate) fn copy_target(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    table: &Arc<Table>,
    columns: &[usize],
    filter: Option<&(RelId, Expr)>,
) -> Result<CopyTarget, SqlError> {
    let plan = copy_plan(backend, table, columns, filter, &backend.catalog())?;
    let (prepared, insertion) =
        (prepared.clone(), Insertion::choose(&backend.catalog(), &backend.settings, table, &plan));
    let has_batches = !matches!(insertion, Insertion::AtEnd { .. }) && table.clusters.is_empty();
    let batches = has_batches.then(|| backend.run_on_core(|exec, _| exec.scratch.begin_batches(table.oid), &[]));
    let types = columns.iter().map(|column| table.columns[*column].ty).collect();
    let (table, columns, filter) = (table.clone(), columns.to_vec(), filter.cloned());
    Ok(CopyTarget {
        table,
        types,
        plan,
        columns,
        filter,
        bulk_load: BulkLoad::default(),
        prepared,
        insertion,
        skipped: 0,
        _batches: batches,
    })
}

pub(crate) fn copy_plan(
    backend: &mut Backend,
    table: &Arc<Table>,
    columns: &[usize],
    filter: Option<&(RelId, Expr)>,
    catalog: &Catalog,
) -> Result<CopyPlan, SqlError> {
    let (settings, table) = (backend.bind_settings(), &computed::with_plain_columns(table, columns));
    backend.with_eval_context(|context| CopyPlan::new(table, columns, filter, catalog, &settings, context))
}

/// Parses a field as a value of its column's type, and applies the type modifier.
pub(crate) fn parse_field(context: &EvalContext<'_>, ty: Type, text: &str) -> Result<Datum, SqlError> {
    io::input(context, ty, text).and_then(|value| coerce_length(value, ty, false))
}

/// Truncates a value or line for an error message.
pub(crate) fn excerpt(text: &str) -> Cow<'_, str> {
    match text.len() <= EXCERPT_BYTES_MAX {
        true => Cow::Borrowed(text),
        false => Cow::Owned(format!("{}...", &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)])),
    }
}
