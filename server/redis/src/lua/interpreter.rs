//! A Lua state. `prelude.lua` builds the environment of scripts from the functions that are registered here.

use std::collections::HashMap;
use std::sync::mpsc::Receiver;
use std::time::Instant;

use mlua::{AppDataRefMut, ChunkMode, Function, HookTriggers, Lua, LuaOptions, StdLib, Table, Value, VmState};
use tokio::sync::mpsc::UnboundedSender;

use super::{Job, Step, Task, bit, convert, json, msgpack, packing, pattern, sha1_hex};
use crate::reply::{OK, Reply};

/// Above this size, an interpreter collects its garbage after a script. Above half of it, it then forgets its scripts.
const IDLE_BYTES_MAX: usize = 4 << 20;
/// Any of these instructions may copy a long string or shift a large table, so they must be few.
const INSTRUCTIONS_PER_CHECK: u32 = 100;

/// When a script must stop.
#[derive(Clone)]
pub(super) enum Stop {
    /// On the core, at the end of its time slice.
    At(Instant),
    /// On a worker, when the connection no longer receives its steps.
    Abandoned(UnboundedSender<crate::error::Result<Step>>),
}

impl Stop {
    pub(super) fn check(&self) -> mlua::Result<()> {
        match self {
            Self::At(deadline) if Instant::now() > *deadline => Err(stopped()),
            Self::Abandoned(steps) if steps.is_closed() => Err(stopped()),
            _ => Ok(()),
        }
    }
}

/// The state of the current script. Nothing that a script configures outlives it.
pub(super) struct Run {
    pub(super) stop: Stop,
    /// The limit of the script's memory, and of each copy of its values.
    pub(super) bytes_max: usize,
    pub(super) uses_resp3: bool,
    pub(super) json: json::Options,
    /// On a worker, the replies to the script's commands.
    answers: Option<Receiver<Reply>>,
}

impl Run {
    /// The caller must drop the result before Lua code runs.
    pub(super) fn of(lua: &Lua) -> mlua::Result<AppDataRefMut<'_, Self>> {
        lua.app_data_mut().ok_or_else(stopped)
    }
}

/// Whether the script has succeeded so far, its result or the words of a command, and the number of those words.
type Progress = (bool, Value, Option<usize>);

pub(super) struct Interpreter {
    start: Function,
    resume: Function,
    compiled: HashMap<String, Function>,
    lua: Lua,
}

impl Interpreter {
    pub(super) fn new(is_on_core: bool) -> mlua::Result<Self> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::new())?;
        let inputs = (
            is_on_core,
            host(&lua)?,
            json::library(&lua)?,
            msgpack::library(&lua)?,
            packing::library(&lua)?,
            bit::library(&lua)?,
        );
        lua.load(include_str!("strings.lua")).set_name("@strings").call::<()>(lua.create_function(pattern::search)?)?;
        let (start, resume) =
            lua.load(include_str!("prelude.lua")).set_name("@prelude").call::<(Function, Function)>(inputs)?;
        // Unlike the hook of one thread, a global hook also runs in coroutines.
        lua.set_global_hook(HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_CHECK), |lua, _| {
            check_running(lua, ()).map(|()| VmState::Continue)
        })?;
        Ok(Self { start, resume, compiled: HashMap::new(), lua })
    }

    pub(super) fn bytes(&self) -> usize {
        self.lua.used_memory()
    }

    /// Runs a job to its end, or on the core to its first command. `stop` is called after compiling.
    pub(super) fn start(
        &mut self,
        job: &Job,
        bytes_max: usize,
        stop: impl FnOnce() -> Stop,
        answers: Option<Receiver<Reply>>,
    ) -> mlua::Result<Step> {
        let (lua, script) = (&self.lua, &job.script);
        lua.set_memory_limit(lua.used_memory() + bytes_max)?;
        if !self.compiled.contains_key(&script.sha) {
            let (name, subject) = if script.library.is_empty() {
                ("@user_script", "script (new function)")
            } else {
                ("@user_function", "function")
            };
            // Lua 5.1.5 can collect the name of a chunk while it parses the chunk.
            lua.gc_stop();
            let function = lua.load(&script.body[..]).set_name(name).set_mode(ChunkMode::Text).into_function();
            lua.gc_restart();
            if let Err(error @ mlua::Error::SyntaxError { .. }) = &function {
                return Ok(Step::Return(Reply::Error(format!(
                    "ERR Error compiling {subject}: {}",
                    convert::error_text(error)
                ))));
            }
            self.compiled.insert(script.sha.clone(), function?);
        }
        let (is_library, name) = match &job.task {
            Task::Compile => return Ok(Step::Return(OK)),
            Task::Evaluate => (false, None),
            Task::Register => (true, None),
            Task::Call(name) => (true, Some(name.as_str())),
        };
        lua.set_app_data(Run { stop: stop(), bytes_max, uses_resp3: false, json: json::Options::default(), answers });
        let [keys, values] = job
            .arguments
            .each_ref()
            .map(|words| convert::sequence(lua, words.iter().map(|word| lua.create_string(word).map(Value::String))));
        self.step(job, self.start.call((&self.compiled[&script.sha], keys?, values?, is_library, name))?)
    }

    /// Continues a script on the core with the reply to its command.
    pub(super) fn resume(&self, job: &Job, reply: Reply, stop: Stop) -> mlua::Result<Step> {
        Run::of(&self.lua)?.stop = stop;
        self.step(job, self.resume.call(convert::to_lua(&self.lua, reply)?)?)
    }

    fn step(&self, job: &Job, (has_succeeded, value, count): Progress) -> mlua::Result<Step> {
        if let (Value::Table(words), Some(count)) = (&value, count) {
            return convert::to_call(&self.lua, words, count);
        }
        let message = match convert::to_reply(value, &mut convert::Budget::new(&self.lua)?)? {
            reply if has_succeeded => return Ok(Step::Return(reply)),
            Reply::Error(message) => message,
            Reply::Bulk(message) => format!("ERR {}", String::from_utf8_lossy(&message)),
            _ => "ERR unknown error".to_owned(),
        };
        let name = if let Task::Call(name) = &job.task { name } else { &job.script.sha };
        Ok(Step::Return(Reply::Error(format!("{message} script: {name}"))))
    }

    /// Prepares the interpreter for being idle.
    pub(super) fn finish(&mut self) -> mlua::Result<()> {
        self.lua.set_memory_limit(0)?;
        self.lua.remove_app_data::<Run>();
        let is_large = self.bytes() > IDLE_BYTES_MAX;
        if is_large {
            self.lua.gc_collect()?;
        }
        if is_large && self.bytes() > IDLE_BYTES_MAX / 2 || self.compiled.len() > 1024 {
            self.compiled.clear();
        }
        Ok(())
    }
}

fn stopped() -> mlua::Error {
    mlua::Error::runtime("the script was stopped")
}

pub(super) fn check_running(lua: &Lua, (): ()) -> mlua::Result<()> {
    lua.app_data_ref::<Run>().map_or(Ok(()), |run| run.stop.check())
}

/// Sends a command from a worker, and waits for its reply.
fn call(lua: &Lua, (words, count): (Table, usize)) -> mlua::Result<Value> {
    let step = convert::to_call(lua, &words, count)?;
    let reply = match &*Run::of(lua)? {
        Run { stop: Stop::Abandoned(steps), answers: Some(answers), .. } => {
            steps.send(Ok(step)).ok().and_then(|()| answers.recv().ok())
        }
        _ => None,
    };
    convert::to_lua(lua, reply.ok_or_else(stopped)?)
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
        ("use_resp3", lua.create_function(|lua, is_on: bool| Run::of(lua).map(|mut run| run.uses_resp3 = is_on))?),
        ("log", lua.create_function(log)?),
        ("check_running", lua.create_function(check_running)?),
        ("plain_error", lua.create_function(plain_error)?),
        ("sha1hex", lua.create_function(|_, text: mlua::String| Ok(sha1_hex(&text.as_bytes())))?),
    ])
}
