//! The conversion of strings, handles and errors at the boundary with C.

use std::ffi::{CStr, CString, c_char};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;
use std::sync::atomic::{AtomicU32, Ordering};

use cairn::client::json::error_fields;
use cairn::{Error, Result};

/// Runs `work`, and turns a panic into an error.
pub(crate) fn guard<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let message = panic.downcast_ref::<&str>().copied().or(panic.downcast_ref::<String>().map(String::as_str));
        Err(Error::new("XX000", format!("internal error: {}", message.unwrap_or("panic"))))
    })
}

pub(crate) fn error_json(error: &Error) -> Vec<u8> {
    serde_json::Value::Object(error_fields(error)).to_string().into_bytes()
}

/// Returns a number that differs between a process and its forked children, without a system call.
pub(crate) fn fork_depth() -> u32 {
    static DEPTH: AtomicU32 = AtomicU32::new(0);
    static HANDLER: Once = Once::new();
    extern "C" fn in_child() {
        DEPTH.fetch_add(1, Ordering::Relaxed);
    }
    // SAFETY: the handler is async-signal-safe, and the library is never unloaded.
    HANDLER.call_once(|| _ = unsafe { libc::pthread_atfork(None, None, Some(in_child)) });
    DEPTH.load(Ordering::Relaxed)
}

/// # Safety
///
/// `start` must be null, or point to `count` values that do not change during `'a`.
pub(crate) unsafe fn array<'a, T>(start: *const T, count: usize, name: &str) -> Result<&'a [T]> {
    match count {
        0 => Ok(&[]),
        _ if start.is_null() => Err(missing(name)),
        // SAFETY: the pointer is not null, and the caller guarantees the rest.
        _ => Ok(unsafe { std::slice::from_raw_parts(start, count) }),
    }
}

pub(crate) fn missing(name: &str) -> Error {
    Error::new("22004", format!("argument {name} must not be NULL"))
}

/// # Safety
///
/// `pointer` must be null, or point to a terminated string that does not change during `'a`.
pub(crate) unsafe fn optional_text<'a>(pointer: *const c_char, name: &str) -> Result<Option<&'a str>> {
    if pointer.is_null() {
        return Ok(None);
    }
    // SAFETY: the pointer is not null, and the caller guarantees the rest.
    let text = unsafe { CStr::from_ptr(pointer) }.to_str();
    text.map(Some).map_err(|_| Error::new("22021", format!("argument {name} is not valid UTF-8")))
}

/// # Safety
///
/// As for [`optional_text`].
pub(crate) unsafe fn text<'a>(pointer: *const c_char, name: &str) -> Result<&'a str> {
    // SAFETY: the requirements are the same.
    unsafe { optional_text(pointer, name) }?.ok_or_else(|| missing(name))
}

/// Gives a value to the caller. The bounds let any thread use and release it.
pub(crate) fn into_handle<T: Send + Sync>(value: Option<T>) -> *mut T {
    box_into_handle(value.map(Box::new))
}

/// Like [`into_handle`], for a value that has its allocation.
pub(crate) fn box_into_handle<T: Send + Sync>(value: Option<Box<T>>) -> *mut T {
    value.map_or(std::ptr::null_mut(), Box::into_raw)
}

/// # Safety
///
/// `handle` must be null, or come from [`into_handle`] and not be released during `'a`.
pub(crate) unsafe fn borrow<'a, T>(handle: *mut T, name: &str) -> Result<&'a T> {
    // SAFETY: the value is alive, and only shared references to it exist.
    unsafe { handle.as_ref() }.ok_or_else(|| missing(name))
}

/// # Safety
///
/// `handle` must be null, or come from [`into_handle`] and have no other use now or later.
pub(crate) unsafe fn release<T>(handle: *mut T) -> Option<T> {
    // SAFETY: the requirements are the same.
    unsafe { release_box(handle) }.map(|value| *value)
}

/// # Safety
///
/// As for [`release`].
pub(crate) unsafe fn release_box<T>(handle: *mut T) -> Option<Box<T>> {
    // SAFETY: the pointer comes from `Box::into_raw`, and the caller gives it up.
    (!handle.is_null()).then(|| unsafe { Box::from_raw(handle) })
}

/// Stores JSON in `output` as a string for `cairn_free`. JSON contains no zero byte.
///
/// # Safety
///
/// `output` must be null or writable.
pub(crate) unsafe fn store(json: Vec<u8>, output: *mut *mut c_char) {
    if !output.is_null() {
        // SAFETY: the pointer is not null, so it is writable.
        unsafe { output.write(CString::new(json).unwrap_or_default().into_raw()) };
    }
}

/// Returns the value of `result`. Stores its error in `output`, or null if it has none.
///
/// # Safety
///
/// `output` must be null or writable.
pub(crate) unsafe fn report<T>(result: Result<T>, output: *mut *mut c_char) -> Option<T> {
    match &result {
        // SAFETY: the requirements are the same.
        Err(error) => unsafe { store(error_json(error), output) },
        // SAFETY: the pointer is not null, so it is writable.
        Ok(_) if !output.is_null() => unsafe { output.write(std::ptr::null_mut()) },
        Ok(_) => {}
    }
    result.ok()
}
