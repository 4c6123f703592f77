//! COPY FROM in binary format, which asyncpg, pgx and psycopg use for bulk loads.

use std::time::Instant;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, CopyInput, Format};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::tag::Tag;
use cairn_sql_protocol::copy::binary::RowReader;
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::io::receive;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type};

use crate::copy::batch::{self, Batch};
use crate::copy::{BATCH_ROWS, CopyTarget};

pub(crate) async fn copy_in_binary(
    backend: &mut Backend,
    target: &mut CopyTarget,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Tag, Failure> {
    client.copy_in(target.types.len(), Format::Binary);
    let mut reader = RowReader::default();
    let mut copied = 0u64;
    loop {
        let input = backend.interruptible(deadline, client.copy_input()).await??;
        let last = match input {
            CopyInput::Data(bytes) => {
                reader.push(&bytes);
                false
            }
            CopyInput::Done => true,
            CopyInput::Fail(reason) => return Err(SqlError::new(SqlState::QUERY_CANCELED, reason).into()),
        };
        loop {
            let mut batch = Batch::default();
            let mut more = true;
            while more && batch.rows.len() < BATCH_ROWS {
                let row = match backend.with_eval_context(|context| next_row(context, &mut reader, last, target)) {
                    Ok(row) => row,
                    Err(error) => {
                        batch::insert_batch(backend, target, &batch, |_| None, deadline).await?;
                        return Err(error.into());
                    }
                };
                more = row.is_some();
                if let Some(mut row) = row
                    && backend.with_eval_context(|context| target.plan.wants(context, &mut row))?
                {
                    batch.rows.push(row);
                    batch.lines.push((reader.row(), 0..0));
                }
            }
            copied += batch.rows.len() as u64;
            batch::insert_batch(backend, target, &batch, |_| None, deadline).await?;
            if backend.cancel.is_raised() {
                return Err(backend.cancel.error().into());
            }
            if !more {
                break;
            }
        }
        if last {
            return batch::finish_copy(backend, target, copied, deadline).await;
        }
    }
}

/// Decodes the next row. Returns `None` if no complete row is buffered.
fn next_row(
    context: &EvalContext<'_>,
    reader: &mut RowReader,
    last: bool,
    target: &CopyTarget,
) -> Result<Option<Vec<Datum>>, SqlError> {
    let line = reader.row() + 1;
    let place = |field: Option<usize>| match field {
        Some(field) => format!("{}, column {}", target.line_context(line), target.name(field)),
        None => target.line_context(line),
    };
    let fields = match reader.next(target.types.len(), last) {
        Ok(Some(fields)) => fields,
        Ok(None) => return Ok(None),
        Err(bad) => {
            // An error in the file header has no line number.
            return Err(if reader.has_header() { bad.error.context(|| place(bad.field)) } else { bad.error });
        }
    };
    let value = |(at, (field, ty)): (usize, (&Option<&[u8]>, &Type))| match field {
        None => Ok(Datum::Null),
        Some(bytes) => receive(context, ty.id, bytes)
            .and_then(|value| coerce_length(value, *ty, false))
            .map_err(|error| error.context(|| place(Some(at)))),
    };
    fields.iter().zip(&target.types).enumerate().map(value).collect::<Result<_, _>>().map(Some)
}
