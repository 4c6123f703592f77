//! A `cairn_rows`. Rows stay in the protocol's compact form until the caller fetches them.

use std::ffi::CString;
use std::sync::{Arc, Mutex, Weak};

use cairn::client::json::{Encoding, UserTypes};
use cairn::client::typed::Reply;
use cairn::client::{Column, Type};
use cairn::{Error, Result};
use serde_json::json;

use crate::session::{Session, closed, lock};
use crate::typed::{Cell, kind};

/// The input of one fetch, and the part of a streamed result that is read at once.
pub(crate) const BATCH_BYTES: usize = 32 << 10;

/// The largest buffer of a result that its thread reuses.
const SPARE_BYTES_MAX: usize = 4 << 10;

thread_local! {
    /// The last small result that this thread has closed. Reusing it saves a point read three allocations.
    static SPARE: std::cell::Cell<Option<Box<Rows>>> = const { std::cell::Cell::new(None) };
}

/// The columns of a result.
#[derive(Default)]
pub(crate) struct Description {
    columns: Option<Arc<[Column]>>,
    /// The kind of each column's cells, and its JSON form.
    pub(crate) kinds: Vec<(i32, Encoding)>,
    /// `None` if the statement does not return rows.
    pub(crate) json: Option<CString>,
}

impl Description {
    pub(crate) fn new(columns: Option<Arc<[Column]>>, types: &UserTypes) -> Self {
        let Some(columns) = columns else { return Self::default() };
        let kinds = columns.iter().map(|column| {
            let encoding = types.encoding(column.data_type());
            let kind = match *column.data_type() {
                Type::BOOL => kind::BOOL,
                Type::INT2 | Type::INT4 | Type::INT8 | Type::OID => kind::INTEGER,
                Type::FLOAT4 | Type::FLOAT8 => kind::FLOAT,
                Type::BYTEA => kind::BYTES,
                Type::JSON | Type::JSONB => kind::JSON,
                _ if encoding.is_array() => kind::JSON,
                _ => kind::TEXT,
            };
            (kind, encoding)
        });
        let kinds = kinds.collect();
        let names: Vec<&str> = columns.iter().map(Column::name).collect();
        let type_names: Vec<&str> = columns.iter().map(|column| types.name(column.data_type())).collect();
        let oids: Vec<u32> = columns.iter().map(|column| column.data_type().oid()).collect();
        let sources: Vec<_> = columns.iter().map(Column::source).collect();
        let modifiers: Vec<i32> = columns.iter().map(Column::type_modifier).collect();
        let json =
            json!({"columns": names, "types": type_names, "oids": oids, "sources": sources, "modifiers": modifiers});
        let json = CString::new(json.to_string()).ok();
        Self { columns: Some(columns), kinds, json }
    }

    pub(crate) fn describes(&self, columns: Option<&Arc<[Column]>>) -> bool {
        self.columns.as_ref().map(|own| own.as_ptr()) == columns.map(|other| other.as_ptr())
    }
}

#[derive(Default)]
pub(crate) struct Rows {
    pub(crate) description: Arc<Description>,
    /// The rows that have arrived. After the last of them it is the whole reply.
    pub(crate) reply: Reply,
    /// The start of the next row in the reply's data.
    position: usize,
    /// The rest of a streamed reply. The session fills it before its next request.
    stream: Option<(Weak<Session>, Arc<Mutex<Reply>>)>,
    /// The last batch, and the values in it that differ from their text.
    pub(crate) cells: Vec<Cell>,
    converted: Vec<Vec<u8>>,
}

impl Rows {
    /// Returns a result whose reply and description the caller must overwrite.
    pub(crate) fn allocate() -> Box<Self> {
        SPARE.try_with(std::cell::Cell::take).ok().flatten().unwrap_or_default()
    }

    /// Lets a streamed statement run to its end, and releases the result.
    pub(crate) fn close(mut self: Box<Self>) -> Result<()> {
        if self.stream.is_some() {
            return self.receive(true);
        }
        if self.reply.data.capacity() <= SPARE_BYTES_MAX && self.reply.notices.is_empty() {
            self.position = 0;
            // This fails only while the thread is ending.
            let _ = SPARE.try_with(|spare| spare.set(Some(self)));
        }
        Ok(())
    }

    /// Returns the incomplete reply, which the session must fill before its next request.
    pub(crate) fn start_stream(&mut self, session: &Weak<Session>) -> Arc<Mutex<Reply>> {
        let mut rest = std::mem::take(&mut self.reply);
        self.reply.columns = rest.columns.take();
        self.stream.insert((session.clone(), Arc::new(Mutex::new(rest)))).1.clone()
    }

    pub(crate) fn count(&self) -> Option<u64> {
        self.reply.count
    }

    pub(crate) fn summary(&self) -> Vec<u8> {
        json!({"command": self.reply.command(), "notices": self.reply.notices}).to_string().into_bytes()
    }

    /// Converts the next rows into `cells`, and returns their number.
    pub(crate) fn fetch(&mut self) -> Result<usize> {
        self.cells.clear();
        self.converted.clear();
        if self.reply.rows == 0 {
            self.receive(false)?;
        }
        if self.reply.rows == 0 {
            return self.reply.error.take().map_or(Ok(0), Err);
        }
        let (mut rest, mut count) = (&self.reply.data[self.position..], 0);
        let end = rest.len().saturating_sub(BATCH_BYTES);
        while count < self.reply.rows.min(BATCH_BYTES) && rest.len() >= end {
            for column in &self.description.kinds {
                let cell = next_cell(&mut rest, *column, &mut self.converted);
                self.cells.push(cell.ok_or_else(|| Error::new("08P01", "the server has sent an invalid value"))?);
            }
            count += 1;
        }
        self.position = self.reply.data.len() - rest.len();
        self.reply.rows -= count;
        Ok(count)
    }

    /// Takes the next part of a streamed reply. With `discards_rows`, lets the statement run to its end.
    fn receive(&mut self, discards_rows: bool) -> Result<()> {
        let Some((session, rest)) = &self.stream else { return Ok(()) };
        session.upgrade().ok_or_else(closed)?.with_state(|state| {
            let mut rest = lock(rest);
            if !rest.is_complete {
                rest.discards_rows = discards_rows;
                rest.read(&mut state.connection, if discards_rows { usize::MAX } else { BATCH_BYTES });
                state.stream.take_if(|_| rest.is_complete);
            }
            if rest.is_complete {
                self.reply = std::mem::take(&mut *rest);
            } else {
                self.reply.data = std::mem::take(&mut rest.data);
                self.reply.rows = std::mem::take(&mut rest.rows);
            }
            Ok(())
        })?;
        self.position = 0;
        if self.reply.is_complete {
            self.stream = None;
        }
        Ok(())
    }
}

/// Converts the first value of `data`. The cell points into `data` or into an element of `converted`.
#[inline]
fn next_cell(data: &mut &[u8], (kind, encoding): (i32, Encoding), converted: &mut Vec<Vec<u8>>) -> Option<Cell> {
    let length = i32::from_be_bytes(data.split_off(..4)?.try_into().ok()?);
    let Ok(length) = usize::try_from(length) else { return Some(Cell::number(kind::NULL, 0)) };
    let bytes = data.split_off(..length)?;
    let text = || std::str::from_utf8(bytes).ok();
    let mut value = Vec::new();
    match kind {
        kind::BOOL => return Some(Cell::number(kind, u64::from(bytes == b"t"))),
        kind::INTEGER => return Some(Cell::number(kind, text()?.parse::<i64>().ok()?.cast_unsigned())),
        kind::FLOAT => return Some(Cell::number(kind, text()?.parse::<f64>().ok()?.to_bits())),
        kind::JSON => encoding.write(Some(text()?), &mut value),
        kind::BYTES if bytes.starts_with(b"\\x") => {
            for pair in bytes[2..].chunks_exact(2) {
                value.push((char::from(pair[0]).to_digit(16)? * 16 + char::from(pair[1]).to_digit(16)?) as u8);
            }
        }
        _ => return Some(Cell::bytes(kind::TEXT, bytes)),
    }
    converted.push(value);
    converted.last().map(|value| Cell::bytes(kind, value))
}
