//! Encoding of backend messages. Each function appends one message to the connection's output buffer.

use cairn_sql_types::error_cause::{CAUSE_FIELD, CONFLICT_FIELD, Cause};
use cairn_sql_types::io::int::print;
use cairn_sql_types::{SqlError, SqlState};

/// Transaction status in ReadyForQuery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum TransactionStatus {
    /// Outside a transaction block.
    Idle = b'I',
    /// Inside a transaction block.
    Block = b'T',
    /// Inside a failed transaction block.
    Failed = b'E',
}

/// Appends a message's type byte, its length, and the body that `body` writes.
pub fn message(out: &mut Vec<u8>, kind: u8, body: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    body(out);
    let length = (out.len() - start) as u32;
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends a NUL-terminated string. Embedded NUL bytes are dropped, because they would end it early.
pub fn text(out: &mut Vec<u8>, text: &str) {
    text.split('\0').for_each(|part| out.extend_from_slice(part.as_bytes()));
    out.push(0);
}

/// Appends a message without a body.
#[inline]
pub fn bare(out: &mut Vec<u8>, kind: u8) {
    out.extend_from_slice(&[kind, 0, 0, 0, 4]);
}

/// ParseComplete
pub const PARSE_COMPLETE: u8 = b'1';
/// BindComplete
pub const BIND_COMPLETE: u8 = b'2';
/// CloseComplete
pub const CLOSE_COMPLETE: u8 = b'3';
/// NoData
pub const NO_DATA: u8 = b'n';
/// PortalSuspended
pub const PORTAL_SUSPENDED: u8 = b's';
/// EmptyQueryResponse
pub const EMPTY_QUERY: u8 = b'I';
/// CopyDone
pub const COPY_DONE: u8 = b'c';

/// ReadyForQuery
#[inline]
pub fn ready(out: &mut Vec<u8>, status: TransactionStatus) {
    out.extend_from_slice(&[b'Z', 0, 0, 0, 5, status as u8]);
}

/// CommandComplete: the command tag, followed by the row count if there is one.
#[inline]
pub fn command_complete(out: &mut Vec<u8>, words: &str, rows: Option<u64>) {
    message(out, b'C', |out| {
        out.extend_from_slice(words.as_bytes());
        if let Some(rows) = rows {
            out.push(b' ');
            print(rows as i64, out);
        }
        out.push(0);
    });
}

/// ParameterStatus
pub fn parameter_status(out: &mut Vec<u8>, name: &str, value: &str) {
    message(out, b'S', |out| {
        text(out, name);
        text(out, value);
    });
}

/// FunctionCallResponse. `None` is a NULL result.
pub fn function_call_response(out: &mut Vec<u8>, result: Option<&[u8]>) {
    message(out, b'V', |out| match result {
        Some(result) => {
            out.extend_from_slice(&(result.len() as i32).to_be_bytes());
            out.extend_from_slice(result);
        }
        None => out.extend_from_slice(&(-1i32).to_be_bytes()),
    });
}

/// NotificationResponse
pub fn notification(out: &mut Vec<u8>, process: i32, channel: &str, payload: &str) {
    message(out, b'A', |out| {
        out.extend_from_slice(&process.to_be_bytes());
        text(out, channel);
        text(out, payload);
    });
}

/// BackendKeyData
pub fn key_data(out: &mut Vec<u8>, process: i32, secret: &[u8]) {
    message(out, b'K', |out| {
        out.extend_from_slice(&process.to_be_bytes());
        out.extend_from_slice(secret);
    });
}

/// An authentication request with the given code and data.
pub fn authentication(out: &mut Vec<u8>, code: u32, data: &[u8]) {
    message(out, b'R', |out| {
        out.extend_from_slice(&code.to_be_bytes());
        out.extend_from_slice(data);
    });
}

/// NegotiateProtocolVersion: the newest supported version and the unrecognized options. The version includes the major
/// number in the upper 16 bits. The documentation specifies only the minor number, but PostgreSQL sends both and
/// clients expect both.
pub fn negotiate(out: &mut Vec<u8>, newest: u32, unknown_options: &[&str]) {
    message(out, b'v', |out| {
        out.extend_from_slice(&newest.to_be_bytes());
        out.extend_from_slice(&(unknown_options.len() as u32).to_be_bytes());
        unknown_options.iter().for_each(|option| text(out, option));
    });
}

/// ParameterDescription
pub fn parameter_description(out: &mut Vec<u8>, types: impl ExactSizeIterator<Item = u32>) {
    message(out, b't', |out| {
        out.extend_from_slice(&(types.len() as u16).to_be_bytes());
        types.for_each(|oid| out.extend_from_slice(&oid.to_be_bytes()));
    });
}

/// One column of a RowDescription.
#[derive(Clone, Copy, Debug)]
pub struct ColumnDescription<'a> {
    /// Name, in the client's encoding.
    pub name: &'a [u8],
    /// The table OID and attribute number of a plain table column, otherwise zeros.
    pub source: (u32, i16),
    /// Type.
    pub type_oid: u32,
    /// Fixed size, or -1 (variable), -2 (zero-terminated).
    pub type_size: i16,
    /// Type modifier.
    pub modifier: i32,
    /// 0 text, 1 binary.
    pub format: i16,
}

/// RowDescription
pub fn row_description<'a>(out: &mut Vec<u8>, columns: impl ExactSizeIterator<Item = ColumnDescription<'a>>) {
    message(out, b'T', |out| {
        out.extend_from_slice(&(columns.len() as u16).to_be_bytes());
        for column in columns {
            match column.name.contains(&0) {
                false => out.extend_from_slice(column.name),
                true => out.extend(column.name.iter().filter(|byte| **byte != 0)),
            }
            // The first byte terminates the name.
            let mut fields = [0; 19];
            fields[1..5].copy_from_slice(&column.source.0.to_be_bytes());
            fields[5..7].copy_from_slice(&column.source.1.to_be_bytes());
            fields[7..11].copy_from_slice(&column.type_oid.to_be_bytes());
            fields[11..13].copy_from_slice(&column.type_size.to_be_bytes());
            fields[13..17].copy_from_slice(&column.modifier.to_be_bytes());
            fields[17..].copy_from_slice(&column.format.to_be_bytes());
            out.extend_from_slice(&fields);
        }
    });
}

/// CopyInResponse (`G`) or CopyOutResponse (`H`). All columns have the same format.
pub fn copy_response(out: &mut Vec<u8>, kind: u8, columns: usize, binary: bool) {
    message(out, kind, |out| {
        out.push(u8::from(binary));
        out.extend_from_slice(&(columns as u16).to_be_bytes());
        (0..columns).for_each(|_| out.extend_from_slice(&u16::from(binary).to_be_bytes()));
    });
}

/// CopyData
pub fn copy_data(out: &mut Vec<u8>, data: &[u8]) {
    message(out, b'd', |out| out.extend_from_slice(data));
}

/// ErrorResponse
pub fn error(out: &mut Vec<u8>, error: &SqlError) {
    error_with_cause(out, error, None);
}

/// ErrorResponse, with a further field for a coordinator.
#[doc(hidden)]
pub fn error_with_cause(out: &mut Vec<u8>, error: &SqlError, cause: Option<&Cause>) {
    let severity = if error.fields().fatal { "FATAL" } else { "ERROR" };
    report(out, b'E', severity, error, cause.and_then(Cause::encode));
}

/// NoticeResponse; `severity` is NOTICE, WARNING, INFO...
pub fn notice(out: &mut Vec<u8>, severity: &str, notice: &SqlError) {
    report(out, b'N', severity, notice, None);
}

fn report(out: &mut Vec<u8>, kind: u8, severity: &str, error: &SqlError, cause: Option<String>) {
    let fields = error.fields();
    let SqlState(state) = fields.state;
    let conflict = cause.as_ref().and_then(|_| error.conflicting_table()?.encode());
    message(out, kind, |out| {
        let mut field = |code: u8, value: &str| {
            out.push(code);
            text(out, value);
        };
        field(b'S', severity);
        field(b'V', severity);
        field(b'C', &String::from_utf8_lossy(&state));
        field(b'M', &fields.message);
        let optional = [
            (b'D', &fields.detail),
            (b'H', &fields.hint),
            (b'W', &fields.context),
            (b's', &fields.schema),
            (b't', &fields.table),
            (b'c', &fields.column),
            (b'd', &fields.data_type),
            (b'n', &fields.constraint),
            (CAUSE_FIELD, &cause),
            (CONFLICT_FIELD, &conflict),
        ];
        for (code, value) in optional {
            if let Some(value) = value {
                field(code, value);
            }
        }
        if let Some(routine) = fields.routine {
            field(b'R', routine);
        }
        if let Some(position) = fields.position {
            field(b'P', &position.to_string());
        }
        out.push(0);
    });
}
