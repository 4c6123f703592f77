//! Encodes a session's results as messages in the connection's output buffer.

use std::io;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_protocol::backend::{self, ColumnDescription};
use cairn_sql_protocol::frontend::{Frame, Frontend, ProtocolError};
use cairn_sql_session::{Cell, Client, CopyInput, Format, Formats, RowView, Session, Severity, Tag};
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::info::TypeInfo;
use cairn_sql_types::io::{output, send};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, guard};

use crate::buffer::Buffered;
use crate::encoding::{lossy, outgoing};

/// One row must fit into one message.
const ROW_BYTES_MAX: usize = 1 << 30;

/// The [`Client`] through which a session responds to its connection.
#[derive(Debug)]
pub(crate) struct Responses<'a> {
    buffered: &'a mut Buffered,
    min_messages: Severity,
    encoding: Encoding,
}

impl<'a> Responses<'a> {
    pub(crate) fn new(buffered: &'a mut Buffered, session: &Session) -> Self {
        Self { buffered, min_messages: session.min_messages(), encoding: session.encoding() }
    }
}

/// Appends RowDescription, or NoData for a statement that returns no rows.
pub(crate) fn describe(out: &mut Vec<u8>, columns: Option<&[OutputColumn]>, formats: &Formats, encoding: Encoding) {
    let Some(columns) = columns else { return backend::bare(out, backend::NO_DATA) };
    let recoded: Vec<Vec<u8>> = match encoding.is_plain() {
        true => Vec::new(),
        false => columns.iter().map(|column| lossy(&column.name, encoding)).collect(),
    };
    let description = columns.iter().enumerate().map(|(index, column)| ColumnDescription {
        name: recoded.get(index).map_or(column.name.as_bytes(), Vec::as_slice),
        source: column.source.map_or((0, 0), |(table, attribute)| (table.0, attribute)),
        type_oid: column.ty.id.0,
        type_size: TypeInfo::of(column.ty.id).map_or(-1, |info| info.length),
        // The modifier of a record type is internal to Cairn.
        modifier: if column.ty.id == TypeId::RECORD { -1 } else { column.ty.modifier },
        format: i16::from(formats.of(index) == Format::Binary),
    });
    backend::row_description(out, description);
}

/// DataRow
fn data_row(
    out: &mut Vec<u8>,
    context: &EvalContext<'_>,
    columns: &[OutputColumn],
    formats: &Formats,
    row: &RowView<'_>,
    encoding: Encoding,
) -> Result<(), SqlError> {
    let start = out.len();
    let result = data_row_body(out, context, columns, formats, row, encoding);
    if result.is_err() {
        out.truncate(start);
    }
    result
}

fn data_row_body(
    out: &mut Vec<u8>,
    context: &EvalContext<'_>,
    columns: &[OutputColumn],
    formats: &Formats,
    row: &RowView<'_>,
    encoding: Encoding,
) -> Result<(), SqlError> {
    let start = out.len();
    out.extend_from_slice(&[b'D', 0, 0, 0, 0]);
    out.extend_from_slice(&(columns.len() as u16).to_be_bytes());
    for (index, column) in columns.iter().enumerate() {
        let cell = row.cell(index)?;
        if cell.is_null() {
            out.extend_from_slice(&(-1i32).to_be_bytes());
            continue;
        }
        let length_at = out.len();
        out.extend_from_slice(&[0; 4]);
        value(out, context, column.ty, formats.of(index), &cell)?;
        if !encoding.is_plain() && (formats.of(index) == Format::Text || is_text(column.ty.id)) {
            let text = String::from_utf8_lossy(&out[length_at + 4..]).into_owned();
            out.truncate(length_at + 4);
            out.extend_from_slice(&encoding.encode(&text)?);
        }
        let length = (out.len() - length_at - 4) as u32;
        out[length_at..length_at + 4].copy_from_slice(&length.to_be_bytes());
    }
    let length = out.len() - start - 1;
    if length > ROW_BYTES_MAX {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "result row is larger than 1 GiB"));
    }
    out[start + 1..start + 5].copy_from_slice(&(length as u32).to_be_bytes());
    Ok(())
}

/// Returns whether the type's binary format is text, and so needs encoding conversion.
fn is_text(ty: TypeId) -> bool {
    matches!(ty, TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR | TypeId::NAME | TypeId::JSON | TypeId::UNKNOWN)
}

fn value(
    out: &mut Vec<u8>,
    context: &EvalContext<'_>,
    ty: Type,
    format: Format,
    cell: &Cell<'_>,
) -> Result<(), SqlError> {
    let datum = match cell {
        // Strings are the same in both formats, except for the version byte of jsonb.
        Cell::Text(text) if format == Format::Text || ty.id != TypeId::JSONB => {
            out.extend_from_slice(text.as_bytes());
            return Ok(());
        }
        Cell::Text(text) => &Datum::text(*text),
        Cell::Value(value) => value,
        Cell::Ref(value) => value,
    };
    let write = |out: &mut Vec<u8>| match format {
        Format::Text => output(context, ty.id, datum, out),
        Format::Binary => send(context, ty.id, datum, out),
    };
    guard::write_value(context.host, datum, out, write)
}

impl Client for Responses<'_> {
    fn row_description(&mut self, columns: &[OutputColumn], formats: &Formats) {
        describe(&mut self.buffered.output, Some(columns), formats, self.encoding);
    }

    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        formats: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError> {
        data_row(&mut self.buffered.output, context, columns, formats, row, self.encoding)
    }

    fn command_complete(&mut self, tag: &Tag) {
        let (words, rows) = tag.parts();
        backend::command_complete(&mut self.buffered.output, words, rows);
    }

    fn empty_query(&mut self) {
        backend::bare(&mut self.buffered.output, backend::EMPTY_QUERY);
    }

    fn portal_suspended(&mut self) {
        backend::bare(&mut self.buffered.output, backend::PORTAL_SUSPENDED);
    }

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
        if severity >= self.min_messages || severity == Severity::Info {
            let start = self.buffered.output.len();
            backend::notice(&mut self.buffered.output, severity.as_str(), notice);
            outgoing(&mut self.buffered.output, start, 0, self.encoding);
        }
    }

    fn parameter_status(&mut self, name: &str, value: &str) {
        if name == "client_encoding" {
            self.encoding = Encoding::named(value).unwrap_or(self.encoding);
        }
        let start = self.buffered.output.len();
        backend::parameter_status(&mut self.buffered.output, name, value);
        outgoing(&mut self.buffered.output, start, 0, self.encoding);
    }

    fn copy_in(&mut self, columns: usize, format: Format) {
        backend::copy_response(&mut self.buffered.output, b'G', columns, format == Format::Binary);
    }

    fn copy_out(&mut self, columns: usize, format: Format) {
        backend::copy_response(&mut self.buffered.output, b'H', columns, format == Format::Binary);
    }

    fn copy_out_data(&mut self, data: &[u8]) {
        backend::copy_data(&mut self.buffered.output, data);
    }

    fn copy_out_done(&mut self) {
        backend::bare(&mut self.buffered.output, backend::COPY_DONE);
    }

    fn mark(&self) -> usize {
        self.buffered.output.len()
    }

    fn rewind(&mut self, mark: usize) {
        self.buffered.output.truncate(mark);
    }

    fn output_since(&self, mark: usize) -> Option<&[u8]> {
        self.buffered.output.get(mark..)
    }

    fn is_laden(&self) -> bool {
        self.buffered.is_full()
    }

    async fn relieve(&mut self) -> io::Result<()> {
        self.buffered.flush_if_full().await
    }

    async fn flush_notices(&mut self) -> io::Result<()> {
        self.buffered.flush().await
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        loop {
            let violated = |error: ProtocolError| io::Error::new(io::ErrorKind::InvalidData, error);
            let taken = match self.buffered.next().map_err(violated)? {
                Some(frame) => Some((copy_message(frame).map_err(violated)?, frame.length)),
                None => None,
            };
            match taken {
                Some((input, length)) => {
                    self.buffered.consume(length);
                    if let Some(input) = input {
                        return Ok(input);
                    }
                }
                None => {
                    self.buffered.flush().await?;
                    if !self.buffered.read().await? {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                }
            }
        }
    }
}

/// Decodes a message during COPY FROM STDIN. Flush and Sync are ignored, as in PostgreSQL. Any other message that is
/// not part of COPY ends the connection.
pub(crate) fn copy_message(frame: Frame<'_>) -> Result<Option<CopyInput>, ProtocolError> {
    if !matches!(frame.kind, b'd' | b'c' | b'f' | b'H' | b'S') {
        return Err(ProtocolError::InCopy(frame.kind));
    }
    Ok(match frame.decode()? {
        Frontend::CopyData(data) => Some(CopyInput::Data(data.to_vec())),
        Frontend::CopyDone => Some(CopyInput::Done),
        Frontend::CopyFail(reason) => Some(CopyInput::Fail(format!("COPY from stdin failed: {reason}"))),
        _ => None,
    })
}
