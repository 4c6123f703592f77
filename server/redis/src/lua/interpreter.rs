//! A worker's Lua state. `prelude.lua` builds the environment of scripts from the functions that are registered here.

use std::collections::HashMap;
use std::sync::mpsc::Receiver;

use mlua::{ChunkMode, Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState};
use tokio::sync::mpsc::UnboundedSender;

use super::{Job, Step, aborted, bit, convert, json, msgpack, packing, pattern, sha1_hex};
use crate::reply::{OK, Reply};

/// Above this size, a worker collects its garbage after a script, and then forgets its compiled scripts.
const IDLE_BYTES_MAX: usize = 8 << 20;
/// Any of these instructions may copy a long string or shift a large table, so they must be few.
const INSTRUCTIONS_PER_CHECK: u32 = 100;

/// The worker's end of an execution. The script must stop once the other end is dropped.
pub(super) struct Link {
    pub(super) steps: UnboundedSender<crate::error::Result<Step>>,
    pub(super) answers: Receiver<Reply>,
    /// The limit of the script's memory, and of each copy of its values.
    pub(super) bytes_max: usize,
}

/// Runs jobs until their sender is dropped.
pub(super) fn serve(jobs: &Receiver<(Job, Link)>) {
    if let Err(error) = try_serve(jobs) {
        tracing::warn!(%error, "a Lua interpreter has failed");
    }
}

fn try_serve(jobs: &Receiver<(Job, Link)>) -> mlua::Result<()> {
    let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
    let libraries =
        (host(&lua)?, json::library(&lua)?, msgpack::library(&lua)?, packing::library(&lua)?, bit::library(&lua)?);
    lua.load(include_str!("strings.lua")).set_name("@strings").call::<()>(lua.create_function(pattern::search)?)?;
    let runner: Function = lua.load(include_str!("prelude.lua")).set_name("@prelude").call(libraries)?;
    lua.set_hook(HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK), |lua, _| {
        check_running(lua, ()).map(|()| VmState::Continue)
    })?;
    let mut compiled = HashMap::new();
    for (job, link) in jobs {
        let steps = link.steps.clone();
        lua.set_memory_limit(lua.used_memory() + link.bytes_max)?;
        lua.set_app_data(link);
        let outcome = run(&lua, &runner, &mut compiled, job).map(Step::Return);
        // The connection may have stopped waiting.
        let _ = steps.send(outcome.map_err(|error| match convert::error_text(&error).as_str() {
            convert::OUT_OF_MEMORY => aborted("ran out of memory (SQLSTATE 53200)"),
            cause => aborted(&format!("failed ({cause})")),
        }));
        lua.set_memory_limit(0)?;
        lua.remove_app_data::<Link>();
        if lua.used_memory() > IDLE_BYTES_MAX {
            lua.gc_collect()?;
        }
        if lua.used_memory() > IDLE_BYTES_MAX || compiled.len() > 1024 {
            compiled.clear();
        }
    }
    Ok(())
}

fn run(lua: &Lua, runner: &Function, compiled: &mut HashMap<String, Function>, job: Job) -> mlua::Result<Reply> {
    let Job { script, arguments } = job;
    if !compiled.contains_key(&script.sha) {
        // Lua 5.1.5 can collect the name of a chunk while it parses the chunk.
        lua.gc_stop();
        let function = lua.load(&*script.source).set_name("@user_script").set_mode(ChunkMode::Text).into_function();
        lua.gc_restart();
        match function {
            Ok(function) => compiled.insert(script.sha.clone(), function),
            Err(error) => {
                return Ok(Reply::Error(format!(
                    "ERR Error compiling script (new function): {}",
                    convert::error_text(&error)
                )));
            }
        };
    }
    let Some(arguments) = arguments else { return Ok(OK) };
    let [keys, values] = arguments.map(|words| convert::to_lua(lua, Reply::array(words)));
    let (has_returned, value): (bool, Value) = runner.call((compiled[&script.sha].clone(), keys?, values?))?;
    let message = match convert::to_reply(value, &mut convert::Budget::new(lua))? {
        reply if has_returned => return Ok(reply),
        Reply::Error(message) => message,
        Reply::Bulk(message) => format!("ERR {}", String::from_utf8_lossy(&message)),
        _ => "ERR unknown error".to_owned(),
    };
    Ok(Reply::Error(format!("{message} script: {}", script.sha)))
}

pub(super) fn stopped() -> mlua::Error {
    mlua::Error::runtime("the script was stopped")
}

pub(super) fn check_running(lua: &Lua, (): ()) -> mlua::Result<()> {
    if lua.app_data_ref::<Link>().is_some_and(|link| link.steps.is_closed()) { Err(stopped()) } else { Ok(()) }
}

/// Runs a command. Its error is returned as a table, as by `redis.pcall`.
fn call(lua: &Lua, arguments: MultiValue) -> mlua::Result<Value> {
    let Some(words) = convert::to_words(lua, arguments)? else {
        return convert::to_lua(
            lua,
            Reply::Error("ERR Lua redis lib command arguments must be strings or integers".to_owned()),
        );
    };
    let link = lua.app_data_ref::<Link>().ok_or_else(stopped)?;
    link.steps.send(Ok(Step::Call(words))).map_err(|_| stopped())?;
    convert::to_lua(lua, link.answers.recv().map_err(|_| stopped())?)
}

fn log(_: &Lua, (level, message): (i64, mlua::String)) -> mlua::Result<()> {
    let text = message.to_string_lossy();
    match level {
        ..2 => tracing::debug!(?text, "message from a Redis script"),
        2 => tracing::info!(?text, "message from a Redis script"),
        _ => tracing::warn!(?text, "message from a Redis script"),
    }
    Ok(())
}

/// Turns the error of a Rust function into the string that a C function would have raised.
fn plain_error(lua: &Lua, error: Value) -> mlua::Result<Value> {
    match error {
        Value::Error(error) => lua.create_string(convert::error_text(&error)).map(Value::String),
        other => Ok(other),
    }
}

fn host(lua: &Lua) -> mlua::Result<Table> {
    lua.create_table_from([
        ("call", lua.create_function(call)?),
        ("log", lua.create_function(log)?),
        ("check_running", lua.create_function(check_running)?),
        ("plain_error", lua.create_function(plain_error)?),
        ("sha1hex", lua.create_function(|_, text: mlua::String| Ok(sha1_hex(&text.as_bytes())))?),
    ])
}
