//! COPY between a table or query and the client.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::{Expr, RelId, Statement};
use cairn_sql_binder::utility::{Copy, CopyFormat, CopySource, Utility};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Column, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_protocol::copy::{Field, LineReader};
use cairn_sql_short::CopyPlan;
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::io::input;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type};

use self::batch::Batch;
use self::file::FileEnd;
use self::room::Room;
use crate::client::{Client, CopyInput, Format};
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::run::Completed;
use crate::session::Session;
use crate::tag::Tag;

mod batch;
mod binary;
mod file;
mod out;
mod parquet;
mod room;

/// The number of rows inserted before the session yields the core.
const BATCH_ROWS: usize = 250;
/// The maximum length of data quoted in an error, in bytes. PostgreSQL's `MAX_COPY_DATA_DISPLAY`.
const EXCERPT_BYTES_MAX: usize = 100;

impl Session {
    pub(crate) async fn run_copy(
        &mut self,
        prepared: &Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        // Use the statement as rebound after locking, because indexes may have changed during the wait.
        let prepared = self.claim_wherever(prepared.clone(), deadline).await?;
        Box::pin(self.begin_to_look(&prepared, false, deadline)).await?;
        if self.core.has_far_tiers() {
            self.note_writes(&prepared);
        }
        let Some(Statement::Utility(utility)) = prepared.statement() else { unreachable!("called for COPY") };
        let Utility::Copy(copy) = &**utility else { unreachable!("called for COPY") };
        if let CopySource::Table(table, _) = &copy.source
            && copy.from
            && !table.is_temporary()
        {
            self.check_writable("COPY FROM")?;
        }
        let tag = match &copy.file {
            Some(path) if copy.from && copy.format.parquet => {
                self.copy_in_parquet(copy, path, deadline, client).await?
            }
            Some(path) => {
                let mut end = FileEnd::open(self, path, copy.from, client).await?;
                let done = self.copy(copy, &prepared, params, deadline, &mut end).await;
                end.finish(done).await?
            }
            None => match self.copy_far(copy, &prepared, deadline, client).await? {
                Some(tag) => tag,
                None => self.copy(copy, &prepared, params, deadline, client).await?,
            },
        };
        self.end_statement(deadline, client).await?;
        self.tell_late(client);
        Ok(Completed::Tag(tag))
    }

    /// Copies from or to `client`, which may be a server file.
    async fn copy(
        &mut self,
        copy: &Copy,
        prepared: &Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Tag, Failure> {
        // Without ENCODING, the data is in the client encoding.
        let own = Some(self.encoding()).filter(|own| !own.is_plain());
        let format = CopyFormat { encoding: copy.format.encoding.or(own), ..copy.format.clone() };
        match &copy.source {
            CopySource::Table(table, columns) if copy.from => {
                let mut target = self.copy_target(table, columns, copy.filter.as_ref())?;
                let tag = self.copy_in(&mut target, &format, deadline, client).await?;
                self.keep_room(&target, deadline, client).await?;
                Ok(tag)
            }
            source => self.copy_out(source, &format, prepared, params, deadline, client).await,
        }
    }

    async fn copy_in(
        &mut self,
        target: &mut Target,
        format: &CopyFormat,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Tag, Failure> {
        if format.binary {
            return self.copy_in_binary(target, deadline, client).await;
        }
        client.copy_in(target.types.len(), Format::Text);
        let mut reader = LineReader::new(format.clone());
        let mut copied = 0u64;
        let mut header = format.header;
        loop {
            let input = self.interruptible(deadline, client.copy_input()).await??;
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
            copied += self.copy_lines(&mut reader, last, &mut header, target, format, deadline).await?;
            if last {
                return Ok(Tag::rows("COPY", copied - target.left_out));
            }
        }
    }

    async fn copy_lines(
        &mut self,
        reader: &mut LineReader,
        last: bool,
        header: &mut bool,
        target: &mut Target,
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
                        check_header(&fields, target, format).map_err(|error| in_line(error, target, reader))?;
                        continue;
                    }
                    Ok(Some(fields)) => self.copy_row(&fields, target, reader).map(Some),
                    Ok(None) => Ok(None),
                    Err(error) => Err(error.context(|| target.place(reader.line()))),
                };
                let row = match row {
                    Ok(row) => row,
                    Err(error) => {
                        // Insert the preceding rows first, because an error in one of them takes precedence.
                        self.insert_batch(target, &batch, |place| Some(reader.text(place.clone())), deadline).await?;
                        return Err(error.into());
                    }
                };
                more = row.is_some();
                if let Some(mut row) = row
                    && self.with_eval(|context| target.plan.wants(context, &mut row))?
                {
                    batch.rows.push(row);
                    batch.lines.push((reader.line(), reader.place()));
                }
            }
            copied += batch.rows.len() as u64;
            self.insert_batch(target, &batch, |place| Some(reader.text(place.clone())), deadline).await?;
            self.breathe(deadline).await?;
            if !more {
                return Ok(copied);
            }
        }
    }

    fn copy_row(&mut self, fields: &[Field], target: &Target, reader: &LineReader) -> Result<Vec<Datum>, SqlError> {
        let types = &target.types;
        let bad =
            |message: String| Err(in_line(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message), target, reader));
        if fields.len() > types.len() {
            return bad("extra data after last expected column".to_owned());
        }
        if fields.len() < types.len() {
            return bad(format!("missing data for column \"{}\"", target.name(fields.len())));
        }
        self.with_eval(|context| {
            let value = |(at, (field, ty)): (usize, (&Field, &Type))| {
                let value = field.as_ref().map_or(Ok(Datum::Null), |text| given(context, *ty, text));
                let allowed = match target.column(at).domain {
                    Some(domain) => value.and_then(|value| context.host.check_domain(domain, value, context)),
                    None => value,
                };
                allowed.map_err(|error| {
                    let place = target.place(reader.line());
                    let shown = || field.as_ref().map_or("null input".into(), |text| format!("\"{}\"", excerpt(text)));
                    error.within(|| format!("{place}, column {}: {}", target.name(at), shown()))
                })
            };
            fields.iter().zip(types).enumerate().map(value).collect()
        })
    }
}

/// The destination of COPY FROM.
struct Target {
    table: Arc<Table>,
    types: Vec<Type>,
    plan: CopyPlan,
    columns: Vec<usize>,
    filter: Option<(RelId, Expr)>,
    room: Room,
    /// The number of rows that triggers have skipped.
    left_out: u64,
}

impl Target {
    fn column(&self, at: usize) -> &Column {
        &self.table.columns[self.plan.columns()[at]]
    }

    fn name(&self, at: usize) -> &str {
        &self.column(at).name
    }

    /// Formats an input position as in PostgreSQL's error context.
    fn place(&self, line: u64) -> String {
        format!("COPY {}, line {line}", self.table.name)
    }
}

impl Session {
    fn copy_target(
        &mut self,
        table: &Arc<Table>,
        columns: &[usize],
        filter: Option<&(RelId, Expr)>,
    ) -> Result<Target, SqlError> {
        if table.triggers.iter().any(|own| !own.row && own.fires(Event::Insert, self.settings.decoded().replica)) {
            return Err(SqlError::unsupported("COPY into a table with triggers FOR EACH STATEMENT"));
        }
        let plan = self.copy_plan(table, columns, filter, &self.catalog())?;
        let types = columns.iter().map(|column| table.columns[*column].ty).collect();
        let (table, columns, filter) = (table.clone(), columns.to_vec(), filter.cloned());
        Ok(Target { table, types, plan, columns, filter, room: Room::default(), left_out: 0 })
    }

    fn copy_plan(
        &mut self,
        table: &Arc<Table>,
        columns: &[usize],
        filter: Option<&(RelId, Expr)>,
        catalog: &Catalog,
    ) -> Result<CopyPlan, SqlError> {
        let settings = self.bind_settings();
        self.with_eval(|context| CopyPlan::new(table, columns, filter, catalog, &settings, context))
    }
}

/// Adds the last input line to an error as context.
fn in_line(error: SqlError, target: &Target, reader: &LineReader) -> SqlError {
    error.context(|| format!("{}: \"{}\"", target.place(reader.line()), excerpt(&reader.text(reader.place()))))
}

/// Parses a field as a value of its column's type, and applies the type modifier.
fn given(context: &EvalContext<'_>, ty: Type, text: &str) -> Result<Datum, SqlError> {
    input(context, ty, text).and_then(|value| coerce_length(value, ty, false))
}

/// Truncates a value or line for an error message.
fn excerpt(text: &str) -> Cow<'_, str> {
    match text.len() <= EXCERPT_BYTES_MAX {
        true => Cow::Borrowed(text),
        false => Cow::Owned(format!("{}...", &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)])),
    }
}

/// HEADER MATCH: the first line must name the columns.
fn check_header(fields: &[Field], target: &Target, format: &CopyFormat) -> Result<(), SqlError> {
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
