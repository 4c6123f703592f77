//! COPY between a table or query and the client.

pub(crate) mod batch;
pub(crate) mod binary;
mod computed;
pub(crate) mod file;
pub(crate) mod nested;
pub(crate) mod out;
pub(crate) mod parquet;
pub(crate) mod spaces;

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::{Expr, RelId, Statement};
use cairn_sql_binder::utility::{Copy, CopyFormat, CopySource, Utility};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Column, Table};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, CopyInput, Format};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::execute::statements::Completed;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::locks;
use cairn_sql_protocol::copy::{Field, LineReader};
use cairn_sql_short::CopyPlan;
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::io::input;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type};

use crate::copy::batch::Batch;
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
    backend.remote.begin_distributed_read(backend, &prepared, false, deadline).await?;
    if backend.core.has_remote_tiers() {
        backend.remote.prepare_write_capture(backend, &prepared);
    }
    let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for COPY") };
    let Utility::Copy(copy) = &**utility else { unreachable!("called for COPY") };
    computed::check(backend, copy)?;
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
            let tag = copy_in(backend, &mut target, &format, deadline, client).await?;
            spaces::record_new_spaces(backend, &target, deadline, client).await?;
            Ok(tag)
        }
        source => out::copy_out(backend, source, &format, prepared, params, deadline, client).await,
    }
}

async fn copy_in(
    backend: &mut Backend,
    target: &mut CopyTarget,
    format: &CopyFormat,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Tag, Failure> {
    if format.binary {
        return binary::copy_in_binary(backend, target, deadline, client).await;
    }
    client.copy_in(target.types.len(), Format::Text);
    let mut reader = LineReader::new(format.clone());
    let mut copied = 0u64;
    let mut header = format.header;
    loop {
        let input = backend.interruptible(deadline, client.copy_input()).await??;
        let last = match input {
            CopyInput::Data(bytes) => {
                reader.push(&bytes);
                false
            }
            CopyInput::Done => true,
            CopyInput::Fail(reason) => {
                return Err(SqlError::new(SqlState::QUERY_CANCELED, reason).into());
            }
        };
        // After an error the client keeps sending until it receives the error. The connection discards that data.
        copied += copy_lines(backend, &mut reader, last, &mut header, target, format, deadline).await?;
        if last {
            return batch::finish_copy(backend, target, copied, deadline).await;
        }
    }
}

async fn copy_lines(
    backend: &mut Backend,
    reader: &mut LineReader,
    last: bool,
    header: &mut bool,
    target: &mut CopyTarget,
    format: &CopyFormat,
    deadline: Option<Instant>,
) -> Result<u64, Failure> {
    let mut copied = 0;
    loop {
        let mut batch = Batch::default();
        let mut more = true;
        while more && batch.rows.len() < BATCH_ROWS {
            let row = match reader.next(last) {
                Ok(Some(fields)) if std::mem::take(header) => {
                    check_header(&fields, target, format).map_err(|error| with_line_context(error, target, reader))?;
                    continue;
                }
                Ok(Some(fields)) => parse_copy_row(backend, &fields, target, reader).map(Some),
                Ok(None) => Ok(None),
                Err(error) => Err(error.context(|| target.line_context(reader.line()))),
            };
            let row = match row {
                Ok(row) => row,
                Err(error) => {
                    // Insert the preceding rows first, because an error in one of them takes precedence.
                    batch::insert_batch(backend, target, &batch, |place| Some(reader.text(place.clone())), deadline)
                        .await?;
                    return Err(error.into());
                }
            };
            more = row.is_some();
            if let Some(mut row) = row
                && backend.with_eval_context(|context| target.plan.wants(context, &mut row))?
            {
                batch.rows.push(row);
                batch.lines.push((reader.line(), reader.place()));
            }
        }
        copied += batch.rows.len() as u64;
        batch::insert_batch(backend, target, &batch, |place| Some(reader.text(place.clone())), deadline).await?;
        backend.yield_and_check(deadline).await?;
        if !more {
            return Ok(copied);
        }
    }
}

fn parse_copy_row(
    backend: &mut Backend,
    fields: &[Field],
    target: &CopyTarget,
    reader: &LineReader,
) -> Result<Vec<Datum>, SqlError> {
    let types = &target.types;
    let bad = |message: String| {
        Err(with_line_context(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message), target, reader))
    };
    // An empty line is a row of a table without columns.
    if types.is_empty() && matches!(fields, [field] if field.as_deref().is_none_or(str::is_empty)) {
        return Ok(Vec::new());
    }
    if fields.len() > types.len() {
        return bad("extra data after last expected column".to_owned());
    }
    if fields.len() < types.len() {
        return bad(format!("missing data for column \"{}\"", target.name(fields.len())));
    }
    backend.with_eval_context(|context| {
        let value = |(at, (field, ty)): (usize, (&Field, &Type))| {
            let value = field.as_ref().map_or(Ok(Datum::Null), |text| parse_field(context, *ty, text));
            let allowed = match target.column(at).domain {
                Some(domain) => value.and_then(|value| context.host.check_domain(domain, value, context)),
                None => value,
            };
            allowed.map_err(|error| {
                let place = target.line_context(reader.line());
                let shown = || field.as_ref().map_or("null input".into(), |text| format!("\"{}\"", excerpt(text)));
                error.within(|| format!("{place}, column {}: {}", target.name(at), shown()))
            })
        };
        fields.iter().zip(types).enumerate().map(value).collect()
    })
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
    let (prepared, insertion) = (prepared.clone(), Insertion::choose(backend, table, &plan)?);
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

/// Adds the last input line to an error as context.
fn with_line_context(error: SqlError, target: &CopyTarget, reader: &LineReader) -> SqlError {
    error.context(|| format!("{}: \"{}\"", target.line_context(reader.line()), excerpt(&reader.text(reader.place()))))
}

/// Parses a field as a value of its column's type, and applies the type modifier.
pub(crate) fn parse_field(context: &EvalContext<'_>, ty: Type, text: &str) -> Result<Datum, SqlError> {
    input(context, ty, text).and_then(|value| coerce_length(value, ty, false))
}

/// Truncates a value or line for an error message.
pub(crate) fn excerpt(text: &str) -> Cow<'_, str> {
    match text.len() <= EXCERPT_BYTES_MAX {
        true => Cow::Borrowed(text),
        false => Cow::Owned(format!("{}...", &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)])),
    }
}

/// HEADER MATCH: the first line must name the columns.
fn check_header(fields: &[Field], target: &CopyTarget, format: &CopyFormat) -> Result<(), SqlError> {
    if !format.header_match {
        return Ok(());
    }
    let expected: Vec<&str> = (0..target.types.len()).map(|at| target.name(at)).collect();
    if fields.len() != expected.len() {
        let message =
            format!("wrong number of fields in header line: got {}, expected {}", fields.len(), expected.len());
        return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message));
    }
    for (index, (field, name)) in fields.iter().zip(expected).enumerate() {
        if field.as_deref() != Some(name) {
            let got = field.as_deref().unwrap_or("");
            let message =
                format!("column name mismatch in header line field {}: got \"{got}\", expected \"{name}\"", index + 1);
            return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message));
        }
    }
    Ok(())
}
