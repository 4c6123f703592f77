//! The C functions for typed statements and their rows.

use std::ffi::{c_char, c_int, c_void};
use std::sync::Arc;

use cairn::client::typed::Value;
use cairn::{Error, Result};

use crate::boundary::{
    array, borrow, box_into_handle, guard, into_handle, missing, release, release_box, report, store, text,
};
use crate::rows::Rows;
use crate::session::{Interrupt, Session};
use crate::statement::{Flags, Statement, describe};

const BEGIN: c_int = 1;
const STREAM: c_int = 2;
/// The number of parameters that need no allocation.
const INLINE_VALUES: usize = 4;
/// The most executions of one call, which bounds the request even if it has no parameters.
const EXECUTIONS_MAX: usize = 1 << 20;

/// The values of `cairn_value.kind`.
pub(crate) mod kind {
    pub(crate) const NULL: i32 = 0;
    pub(crate) const BOOL: i32 = 1;
    pub(crate) const INTEGER: i32 = 2;
    pub(crate) const FLOAT: i32 = 3;
    pub(crate) const TEXT: i32 = 4;
    pub(crate) const BYTES: i32 = 5;
    pub(crate) const JSON: i32 = 6;
}

/// A `cairn_value`.
#[repr(C)]
pub(crate) struct Cell {
    kind: i32,
    /// The union of an integer, a double and a pointer.
    bits: u64,
    length: usize,
}

const _: () = assert!(size_of::<usize>() == size_of::<u64>(), "a pointer must fill the union");

impl Cell {
    pub(crate) fn number(kind: i32, bits: u64) -> Self {
        Self { kind, bits, length: 0 }
    }

    pub(crate) fn bytes(kind: i32, bytes: &[u8]) -> Self {
        Self { kind, bits: bytes.as_ptr().expose_provenance() as u64, length: bytes.len() }
    }

    /// # Safety
    ///
    /// If the kind has bytes, their pointer must be null or valid for `length`.
    unsafe fn value(&self) -> Result<Value<'_>> {
        // SAFETY: only the kinds that have bytes call this.
        let bytes =
            || unsafe { array(std::ptr::with_exposed_provenance::<u8>(self.bits as usize), self.length, "bytes") };
        Ok(match self.kind {
            kind::NULL => Value::Null,
            kind::BOOL => Value::Bool(self.bits != 0),
            kind::INTEGER => Value::Integer(self.bits.cast_signed()),
            kind::FLOAT => Value::Float(f64::from_bits(self.bits)),
            kind::TEXT => Value::Text(bytes()?),
            kind::BYTES => Value::Bytes(bytes()?),
            kind::JSON => Value::Json(
                std::str::from_utf8(bytes()?).map_err(|_| Error::new("22021", "a parameter is not valid UTF-8"))?,
            ),
            other => return Err(Error::new("22023", format!("invalid parameters: {other} is not a kind of value"))),
        })
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_set_interrupt(
    session: *mut Arc<Session>,
    interrupted: Option<unsafe extern "C" fn(*mut c_void) -> c_int>,
    context: *mut c_void,
) {
    let context = context.expose_provenance();
    let interrupt = interrupted.map(|interrupted| -> Interrupt {
        // SAFETY: cairn.h requires the callback and its context to be valid during all later calls of the session.
        Box::new(move || unsafe { interrupted(std::ptr::with_exposed_provenance_mut(context)) } != 0)
    });
    // SAFETY: the handle is null or live. A session that refuses this call makes no further one.
    let _ = guard(|| unsafe { borrow(session, "conn") }?.set_interrupt(interrupt));
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_prepare(
    session: *mut Arc<Session>,
    sql: *const c_char,
    names: *const *const c_char,
    name_count: usize,
    error: *mut *mut c_char,
) -> *mut Statement {
    let prepared = guard(|| {
        // SAFETY: the handle is null or live, the string is null or terminated, and the array has this length.
        let (session, sql, names) =
            unsafe { (borrow(session, "conn")?, text(sql, "sql")?, array(names, name_count, "names")?) };
        // SAFETY: each string is null or terminated.
        let names = names.iter().map(|name| unsafe { text(*name, "names") }).collect::<Result<Vec<_>>>()?;
        Ok(Statement::new(session, sql, (name_count > 0).then_some(&names[..])))
    });
    // SAFETY: cairn.h requires `error` to be null or writable.
    into_handle(unsafe { report(prepared, error) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_describe(session: *mut Arc<Session>, sql: *const c_char, json: *mut *mut c_char) -> c_int {
    // SAFETY: the handle is null or live, and the string is null or terminated.
    let columns = guard(|| unsafe { describe(borrow(session, "conn")?, text(sql, "sql")?) });
    // SAFETY: cairn.h requires `json` to be null or writable.
    unsafe { report(columns, json).map(|columns| store(columns, json)) }.map_or(-1, |()| 0)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_stmt_close(statement: *mut Statement) {
    // SAFETY: the pointer is null or from `cairn_prepare`, and cairn.h forbids any concurrent or later use of it.
    drop(unsafe { release(statement) });
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_execute(
    statement: *mut Statement,
    params: *const Cell,
    param_count: usize,
    executions: usize,
    flags: c_int,
    error: *mut *mut c_char,
) -> *mut Rows {
    let rows = guard(|| {
        if flags & !(BEGIN | STREAM) != 0 {
            return Err(Error::new("22023", "argument flags has an unknown bit"));
        }
        let count = param_count.checked_mul(executions).filter(|_| executions <= EXECUTIONS_MAX);
        let count = count.ok_or_else(|| Error::new("54000", format!("a call can have {EXECUTIONS_MAX} executions")))?;
        // SAFETY: the handle is null or live, and cairn.h requires this many values.
        let (statement, cells) = unsafe { (borrow(statement, "stmt")?, array(params, count, "params")?) };
        let (mut few, mut many) = ([Value::Null; INLINE_VALUES], Vec::new());
        let values = if count <= INLINE_VALUES {
            &mut few[..count]
        } else {
            many.resize(count, Value::Null);
            &mut many[..]
        };
        for (value, cell) in values.iter_mut().zip(cells) {
            // SAFETY: cairn.h requires the bytes of each value to be readable.
            *value = unsafe { cell.value() }?;
        }
        statement.execute(values, executions, Flags { begins: flags & BEGIN != 0, streams: flags & STREAM != 0 })
    });
    // SAFETY: cairn.h requires `error` to be null or writable.
    box_into_handle(unsafe { report(rows, error) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_fetch(rows: *mut Rows, values: *mut *const Cell, error: *mut *mut c_char) -> c_int {
    let fetched = guard(|| {
        // SAFETY: the handle is null or live, and cairn.h forbids its concurrent use. The output is null or writable.
        let (rows, values) = unsafe { (rows.as_mut(), values.as_mut()) };
        let (rows, values) = (rows.ok_or_else(|| missing("rows"))?, values.ok_or_else(|| missing("values"))?);
        let count = rows.fetch()?;
        *values = rows.cells.as_ptr();
        Ok(count as c_int)
    });
    // SAFETY: cairn.h requires `error` to be null or writable.
    unsafe { report(fetched, error) }.unwrap_or(-1)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_column_count(rows: *mut Rows) -> usize {
    // SAFETY: the pointer is null or a live handle from `cairn_execute`.
    unsafe { rows.as_ref() }.map_or(0, |rows| rows.description.kinds.len())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_columns(rows: *mut Rows) -> *const c_char {
    // SAFETY: the pointer is null or a live handle from `cairn_execute`.
    unsafe { rows.as_ref() }
        .and_then(|rows| rows.description.json.as_ref())
        .map_or(std::ptr::null(), |json| json.as_ptr())
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_row_count(rows: *mut Rows) -> i64 {
    // SAFETY: the pointer is null or a live handle from `cairn_execute`.
    unsafe { rows.as_ref() }.and_then(Rows::count).map_or(-1, u64::cast_signed)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_summary(rows: *mut Rows) -> *mut c_char {
    let mut json = std::ptr::null_mut();
    // SAFETY: the pointer is null or a live handle from `cairn_execute`.
    if let Some(rows) = unsafe { rows.as_ref() } {
        // SAFETY: the output is a local variable.
        unsafe { store(rows.summary(), &raw mut json) };
    }
    json
}

#[unsafe(no_mangle)]
unsafe extern "C" fn cairn_rows_close(rows: *mut Rows) {
    // SAFETY: the pointer is null or from `cairn_execute`, and cairn.h forbids any concurrent or later use of it.
    let _ = guard(|| unsafe { release_box(rows) }.map_or(Ok(()), Rows::close));
}
