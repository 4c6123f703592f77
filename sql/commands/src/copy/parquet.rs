//! COPY in Parquet format. The worker pool encodes and decodes the files, so the core handles only datums.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_analytics::Rows;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_binder::utility::{Copy, CopySource};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::auth::parameters;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Format};
use cairn_sql_exec::execute::select::SEND_BATCH_ROWS;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::tag::Tag;
use cairn_sql_files::{ParquetColumns, ParquetReader, ParquetWriter};
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::io::output_string;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::copy::batch::{self, Batch};
use crate::copy::{self, BATCH_ROWS, CopyTarget, excerpt, parse_field, spaces};

/// The maximum size of one CopyData message.
const PIECE_BYTES: usize = 256 << 10;

/// Writes a query's rows as a Parquet file. Returns the row count.
pub(crate) async fn copy_out_parquet(
    backend: &mut Backend,
    rows: &mut Rows,
    columns: &[OutputColumn],
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<u64, Failure> {
    let forms = ParquetColumns::new(columns.iter().map(|column| (column.name.clone(), column.ty)))?;
    let mut writer = ParquetWriter::new(&forms)?;
    let analytics = backend.core.analytics.clone();
    client.copy_out(columns.len(), Format::Binary);
    let mut copied = 0u64;
    while let Some(rows) = backend.interruptible(deadline, rows.next()).await? {
        backend.check_interrupts(deadline)?;
        let mut rows = rows?;
        copied += rows.len() as u64;
        for rows in rows.chunks_mut(SEND_BATCH_ROWS) {
            backend.with_eval_context(|context| {
                rows.iter_mut().for_each(|row| forms.prepare(row, context));
                Ok(())
            })?;
            backend.yield_and_check(deadline).await?;
        }
        let written = analytics.compute(move || {
            let written = writer.write(&rows);
            (writer, written)
        });
        let bytes;
        (writer, bytes) = backend.interruptible(deadline, written).await??;
        send_copy_chunks(backend, &bytes?, deadline, client).await?;
    }
    let end = backend.interruptible(deadline, analytics.compute(move || writer.finish())).await???;
    send_copy_chunks(backend, &end, deadline, client).await?;
    client.copy_out_done();
    Ok(copied)
}

async fn send_copy_chunks(
    backend: &Backend,
    bytes: &[u8],
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    for piece in bytes.chunks(PIECE_BYTES) {
        client.copy_out_data(piece);
        backend.flush_if_full(deadline, client).await?;
    }
    Ok(())
}

/// Reads a Parquet file of the server into a table. Columns are matched by name.
pub(crate) async fn copy_in_parquet(
    backend: &mut Backend,
    copy: &Copy,
    prepared: &Rc<Prepared>,
    path: &str,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Tag, Failure> {
    parameters::check_file_access(backend)?;
    let CopySource::Table(table, columns) = &copy.source else {
        return Err(SqlError::internal("COPY FROM has no target table").into());
    };
    let analytics = backend.core.analytics.clone();
    let name = path.to_owned();
    let opened = analytics.compute(move || ParquetReader::open(&name));
    let mut reader = backend.interruptible(deadline, opened).await???;
    let matched = match_columns(table, columns, copy.names_columns, &reader, path)?;
    let (places, columns): (Vec<usize>, Vec<usize>) = matched.into_iter().unzip();
    let types: Vec<Type> = places.iter().map(|place| reader.columns()[*place].1).collect();
    reader.want(&places)?;
    let mut target = copy::copy_target(backend, prepared, table, &columns, copy.filter.as_ref())?;
    check_intervals(&types, &target, path)?;
    let (mut read, mut copied) = (0, 0);
    loop {
        let next = analytics.compute(move || {
            let rows = reader.batch();
            (reader, rows)
        });
        let rows;
        (reader, rows) = backend.interruptible(deadline, next).await??;
        let Some(rows) = rows? else {
            let tag = batch::finish_copy(backend, &mut target, copied, deadline).await?;
            spaces::record_new_spaces(backend, &target, deadline, client).await?;
            return Ok(tag);
        };
        for rows in rows.chunks(BATCH_ROWS) {
            let mut batch = Batch::default();
            let mut failed = None;
            for row in rows {
                read += 1;
                let fields = places.iter().map(|place| &row[*place]).zip(&types);
                match backend.with_eval_context(|context| convert_row(fields, &target, read, context)) {
                    Ok(Some(row)) => {
                        batch.rows.push(row);
                        batch.lines.push((read, 0..0));
                    }
                    Ok(None) => {}
                    Err(error) => {
                        failed = Some(error);
                        break;
                    }
                }
            }
            copied += batch.rows.len() as u64;
            // Insert the preceding rows first, because an error in one of them takes precedence.
            batch::insert_batch(backend, &mut target, &batch, |_| None, deadline).await?;
            if let Some(error) = failed {
                return Err(error.into());
            }
            backend.yield_and_check(deadline).await?;
        }
    }
}

/// Matches columns by name. Returns pairs of a file position and a table position.
fn match_columns(
    table: &Table,
    columns: &[usize],
    named: bool,
    reader: &ParquetReader,
    path: &str,
) -> Result<Vec<(usize, usize)>, SqlError> {
    let error = |message: String| SqlError::new(SqlState::UNDEFINED_COLUMN, message);
    let stored = reader.columns();
    let column_of = |name: &Arc<str>| columns.iter().copied().find(|column| *table.columns[*column].name == **name);
    let found: Vec<(usize, usize)> =
        stored.iter().enumerate().filter_map(|(place, (name, _))| Some((place, column_of(name)?))).collect();
    if named {
        let lacks = |column: &&usize| !found.iter().any(|(_, found)| found == *column);
        return match columns.iter().find(lacks) {
            Some(column) => Err(error(format!("file \"{path}\" has no column \"{}\"", table.columns[*column].name))),
            None => Ok(found),
        };
    }
    match stored.iter().find(|(name, _)| column_of(name).is_none()) {
        Some((name, _)) => {
            let message = format!("column \"{name}\" of file \"{path}\" does not exist in table \"{}\"", table.name);
            Err(error(message).hint("List the columns to load, as in COPY t (a, b) FROM 'file'."))
        }
        None => Ok(found),
    }
}

/// Rejects integers for an `interval` column. Their text would be read as seconds, but the file names no unit.
fn check_intervals(types: &[Type], target: &CopyTarget, path: &str) -> Result<(), SqlError> {
    let scalar = |ty: &Type| ty.id.element().unwrap_or(ty.id);
    let lacks_unit = |(from, to): (&Type, &Type)| {
        matches!(scalar(from), TypeId::INT2 | TypeId::INT4 | TypeId::INT8) && scalar(to) == TypeId::INTERVAL
    };
    let Some(at) = types.iter().zip(&target.types).position(lacks_unit) else { return Ok(()) };
    let (name, from, to) = (target.name(at), types[at].name(), target.types[at].name());
    let message = format!("column \"{name}\" is of type {to} but file \"{path}\" has type {from}");
    Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        .detail("The file does not record the unit of the values.")
        .hint("Multiply by the unit: INSERT INTO t SELECT n * interval '1 second' FROM read_parquet('file')."))
}

/// Converts a row to the table's types, through text where the types differ. Returns `None` if WHERE rejects the row.
fn convert_row<'a>(
    fields: impl Iterator<Item = (&'a Datum, &'a Type)>,
    target: &CopyTarget,
    row: u64,
    context: &EvalContext<'_>,
) -> Result<Option<Vec<Datum>>, SqlError> {
    let value = |(at, ((value, from), to)): (usize, ((&Datum, &Type), &Type))| {
        let read = match value {
            Datum::Null => Ok(Datum::Null),
            value if from.id == to.id => coerce_length(value.clone(), *to, false),
            value => parse_field(context, *to, &output_string(context, from.id, value)),
        };
        let allowed = match target.column(at).domain {
            Some(domain) => read.and_then(|value| context.host.check_domain(domain, value, context)),
            None => read,
        };
        allowed.map_err(|error| {
            error.within(|| {
                let shown = output_string(context, from.id, value);
                format!("{}, column {}: \"{}\"", target.line_context(row), target.name(at), excerpt(&shown))
            })
        })
    };
    let mut row = fields.zip(&target.types).enumerate().map(value).collect::<Result<Vec<_>, _>>()?;
    Ok(target.plan.wants(context, &mut row)?.then_some(row))
}
