//! The part of WASI preview 1 that a plugin can use: standard output and error, the clock and random bytes. An adapter
//! module turns each of them into an ordinary request, so WASI gives a plugin no further access.

use cairn_plugin::messages::{Reply, Request};
use cairn_plugin::{Level, Result, Value};
use wasmtime::component::Linker;

use crate::call::SLICE_TICKS;
use crate::component::embed_world;
use crate::invalid;
use crate::memory::Account;

/// The module name of the imports that the adapter provides.
pub(crate) const MODULE: &str = "wasi_snapshot_preview1";

const WIT: &str = "package cairn:wasi;
    interface system { write: func(is-error: bool, bytes: list<u8>); now: func() -> s64; random: func() -> s64; }
    world adapter { import system; }";

/// The length at which an unfinished line is logged.
const LINE_BYTES_MAX: usize = 4096;

/// The functions that fail with EBADF, because a plugin has no files or sockets, by their parameters.
const REFUSED: [(&str, &str); 14] = [
    ("i32", "fd_close fd_datasync fd_sync proc_raise"),
    ("i32 i32", "fd_fdstat_get fd_fdstat_set_flags fd_filestat_get fd_prestat_get fd_renumber fd_tell sock_shutdown"),
    ("i32 i64", "fd_filestat_set_size"),
    ("i32 i32 i32", "fd_prestat_dir_name path_create_directory path_remove_directory path_unlink_file sock_accept"),
    ("i32 i64 i64", "fd_allocate fd_fdstat_set_rights"),
    ("i32 i32 i32 i32", "fd_read poll_oneoff"),
    ("i32 i64 i32 i32", "fd_seek"),
    ("i32 i64 i64 i32", "fd_advise fd_filestat_set_times"),
    ("i32 i32 i32 i32 i32", "path_filestat_get path_symlink sock_send"),
    ("i32 i32 i32 i64 i32", "fd_pread fd_pwrite fd_readdir"),
    ("i32 i32 i32 i32 i32 i32", "path_readlink path_rename sock_recv"),
    ("i32 i32 i32 i32 i32 i32 i32", "path_link"),
    ("i32 i32 i32 i32 i64 i64 i32", "path_filestat_set_times"),
    ("i32 i32 i32 i32 i32 i64 i64 i32 i32", "path_open"),
];

/// Builds the adapter module.
pub(crate) fn adapter() -> Result<Vec<u8>> {
    let mut fields = include_str!("wasi.wat").to_owned();
    for (params, names) in REFUSED {
        let refusal = |name| format!("(func (export \"{name}\") (param {params}) (result i32) (i32.const 8))");
        fields.extend(names.split(' ').map(refusal));
    }
    embed_world(wat::parse_str(format!("(module {fields})")).map_err(invalid)?, WIT)
}

/// Defines the adapter's imports.
pub(crate) fn link(linker: &mut Linker<Account>) -> wasmtime::Result<()> {
    let mut system = linker.instance("cairn:wasi/system")?;
    system.func_wrap_async("write", |mut store, (is_error, bytes): (bool, Vec<u8>)| {
        Box::new(async move {
            let account = store.data_mut();
            let mut rest = bytes.as_slice();
            while let Some(piece) = take_line(&mut rest) {
                let line = &mut account.unfinished_lines[usize::from(is_error)];
                line.extend_from_slice(piece);
                if line.ends_with(b"\n") || line.len() >= LINE_BYTES_MAX {
                    flush(account, is_error).await;
                }
            }
            Ok(())
        })
    })?;
    for (name, request) in [("now", Request::Now), ("random", Request::Random)] {
        system.func_wrap_async(name, move |mut store, (): ()| {
            let (mailbox, request) = (store.data().mailbox.clone(), request.clone());
            Box::new(async move {
                let reply = mailbox.ask(request).await;
                store.set_epoch_deadline(SLICE_TICKS);
                match reply {
                    Ok(Reply::Value(Value::Integer(number))) => Ok((number,)),
                    _ => Err(wasmtime::Error::msg("the server has sent no number")),
                }
            })
        })?;
    }
    Ok(())
}

/// Removes and returns the first line, or its start if it is long.
fn take_line<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.chunks(LINE_BYTES_MAX).next()?.split_inclusive(|byte| *byte == b'\n').next()?.len();
    bytes.split_off(..length)
}

/// Logs the buffered line of standard output or of standard error, if any.
pub(crate) async fn flush(account: &mut Account, is_error: bool) {
    let line = std::mem::take(&mut account.unfinished_lines[usize::from(is_error)]);
    if !line.is_empty() {
        let text = String::from_utf8_lossy(&line).trim_end().to_owned();
        // Logging cannot fail.
        let _ = account.mailbox.ask(Request::Log((if is_error { Level::Warning } else { Level::Info }, text))).await;
    }
}
