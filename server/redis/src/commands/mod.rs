//! The commands. `table` lists them, and the other modules implement one type of key each.

mod admin;
mod algebra;
mod bits;
mod claims;
mod clients;
mod dump;
mod expiry;
mod functions;
mod geo;
mod geohash;
mod groups;
mod hashes;
mod hyperloglog;
mod info;
mod introspection;
mod key_positions;
mod keys;
mod lcs;
mod lists;
mod members;
mod publishing;
mod ranges;
mod scan;
mod scripting;
mod sets;
mod sort;
mod sorted_sets;
mod stream_id;
mod stream_info;
mod stream_reads;
mod streams;
mod strings;
mod table;
mod topology;

use std::cell::Cell;
use std::pin::Pin;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rustc_hash::FxHashMap;

pub(crate) use self::admin::REDIS_VERSION;
pub(crate) use self::scan::Cursors;
use crate::args::{Args, text};
use crate::error::{Error, Result, fail, unsupported, wrong_arity};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::transaction::Access;
use crate::{Server, tracking};

/// Reads with several statements.
const READ: u8 = 1;
const WRITE: u8 = 2;
/// Writes, and is refused above the memory limit.
const GROW: u8 = 4 | WRITE;
/// Shares no transaction with its neighbours in a pipeline, for example because it may block.
const ALONE: u8 = 8;
/// Is also not allowed in scripts.
const NO_SCRIPT: u8 = 16 | ALONE;
/// Is run by the connection, whose state it changes.
const CONNECTION: u8 = 32 | NO_SCRIPT;

/// The length of `georadiusbymember_ro`.
const NAME_BYTES_MAX: usize = 20;
/// A computation of more steps, of about a nanosecond each, leaves the core.
const CORE_STEPS_MAX: usize = 1 << 19;

type Handler = for<'a> fn(&'a mut Keyspace, Args<'a>) -> Pin<Box<dyn Future<Output = Result<Reply>> + 'a>>;

pub(crate) struct Command {
    pub(crate) name: &'static str,
    /// The number of words, including the name. A negative number is a minimum.
    arity: isize,
    flags: u8,
    /// Redis's ACL category.
    group: &'static str,
    handler: Handler,
}

impl Command {
    /// Returns the index in the table of a name in any case.
    fn position(name: &[u8]) -> Option<usize> {
        static BY_NAME: LazyLock<FxHashMap<&[u8], usize>> =
            LazyLock::new(|| table::COMMANDS.iter().map(|command| command.name.as_bytes()).zip(0..).collect());
        let mut buffer = [0_u8; NAME_BYTES_MAX];
        let lower = buffer.get_mut(..name.len())?;
        lower.copy_from_slice(name);
        lower.make_ascii_lowercase();
        BY_NAME.get(&*lower).copied()
    }

    fn uses_data(&self) -> bool {
        !matches!(self.group, "admin" | "connection" | "pubsub" | "scripting" | "transaction")
    }

    fn only_reads_data(&self) -> bool {
        !self.has(WRITE) && self.uses_data()
    }

    /// Returns whether the reply depends only on the arguments, so that the command needs no transaction.
    pub(crate) fn is_echo(&self) -> bool {
        matches!(self.name, "ping" | "echo")
    }

    pub(crate) fn grows(&self) -> bool {
        self.has(GROW)
    }

    fn has(&self, flag: u8) -> bool {
        self.flags & flag == flag
    }

    pub(crate) fn access(&self) -> Access {
        match (self.has(WRITE), self.has(READ)) {
            (true, _) => Access::Write,
            (false, true) => Access::Read,
            (false, false) => Access::Single,
        }
    }

    pub(crate) fn can_share_transaction(&self) -> bool {
        !self.has(ALONE)
    }
}

/// A known command with the right number of arguments.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) command: &'static Command,
    pub(crate) words: Vec<Bytes>,
    /// The position of the command in the table.
    index: usize,
    /// A call that is repeated after a conflict or a wait counts once.
    is_counted: Cell<bool>,
}

impl Call {
    /// `words` must not be empty.
    pub(crate) fn new(words: Vec<Bytes>) -> Result<Self> {
        Self::at(Command::position(&words[0]), words)
    }

    /// Like [`Self::new`], with a further check. A refusal is counted.
    pub(crate) fn admit(words: Vec<Bytes>, server: &Server, check: impl FnOnce(Self) -> Result<Self>) -> Result<Self> {
        let index = Command::position(&words[0]);
        let result = Self::at(index, words).and_then(check);
        if let Err(Error::Command(text)) = &result {
            let mut stats = server.stats.borrow_mut();
            stats.count_error(text);
            if let Some(index) = index {
                stats.command(index).rejected += 1;
            }
        }
        result
    }

    fn at(index: Option<usize>, words: Vec<Bytes>) -> Result<Self> {
        let Some(index) = index else {
            let name = text(&words[0]);
            if table::UNSUPPORTED.split(' ').any(|known| known.eq_ignore_ascii_case(&name)) {
                return unsupported(name.to_ascii_uppercase());
            }
            let start: String = words[1..].iter().take(8).map(|word| format!("'{}' ", text(word))).collect();
            return fail(format!("unknown command '{name}', with args beginning with: {start}"));
        };
        let (command, count) = (&table::COMMANDS[index], words.len() as isize);
        if command.arity != count && !(-count..0).contains(&command.arity) {
            return wrong_arity(command.name);
        }
        let call = Self { command, words, index, is_counted: Cell::new(false) };
        if command.name == "xgroup" { groups::check_xgroup(call.args()).map(|()| call) } else { Ok(call) }
    }

    /// Returns whether the connection runs the command itself, and must [count](Self::count) it.
    pub(crate) fn is_of_connection(&self) -> bool {
        self.command.has(CONNECTION)
    }

    /// Records a run for `INFO`.
    pub(crate) fn count(&self, server: &Server, time: Duration, result: &Result<Reply>) {
        let mut stats = server.stats.borrow_mut();
        let counters = stats.command(self.index);
        counters.time += time;
        if matches!(result, Ok(_) | Err(Error::Command(_) | Error::Blocked(_))) && !self.is_counted.replace(true) {
            counters.calls += 1;
            counters.failed += u64::from(matches!(result, Ok(Reply::Error(_)) | Err(Error::Command(_))));
            if let Err(Error::Command(text)) = result {
                stats.count_error(text);
            }
        }
    }

    pub(crate) fn args(&self) -> Args<'_> {
        Args { command: self.command.name, rest: &self.words[1..] }
    }

    pub(crate) fn check_memory(&self, server: &Server) -> Result<()> {
        if self.command.grows() { check_memory(server) } else { Ok(()) }
    }

    pub(crate) fn track_reads(&self, db: &Keyspace) {
        tracking::note_reads(db, || if self.command.only_reads_data() { self.keys() } else { Vec::new() });
    }

    pub(crate) async fn run(&self, db: &mut Keyspace) -> Result<Reply> {
        self.track_reads(db);
        let started = Instant::now();
        db.client.is_reading.set(self.command.only_reads_data());
        let result = (self.command.handler)(db, self.args()).await;
        db.client.is_reading.set(false);
        let (time, settings) = (started.elapsed(), db.server.settings.get());
        self.count(&db.server, time, &result);
        let micros = time.as_micros() as i64;
        if (0..=micros).contains(&settings.slow_micros) {
            db.server.slow_log.borrow_mut().add(&db.client, &self.words, micros, settings.slow_entries_max);
        }
        result
    }

    /// Runs one of several commands of a transaction. It fails only if the transaction is aborted.
    pub(crate) async fn run_nested(&self, db: &mut Keyspace) -> Result<Reply> {
        db.trim_cache().await?;
        match self.run(db).await {
            Err(error @ (Error::Command(_) | Error::Blocked(_))) => error.into_reply(),
            result => result,
        }
    }
}

fn check_memory(server: &Server) -> Result<()> {
    let limit = server.settings.get().memory_max;
    // Below the size of one key, even an empty database has no room.
    match server.memory.exceeds(limit) || (1..crate::store::KEY_OVERHEAD_BYTES).contains(&limit) {
        true => Err(Error::Command("OOM command not allowed when used memory > 'maxmemory'.".to_owned())),
        false => Ok(()),
    }
}

/// Runs a computation, on another thread if it would hold the core.
async fn compute<T: Send + 'static>(steps: usize, work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    if steps <= CORE_STEPS_MAX {
        tokio::task::coop::consume_budget().await;
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(|error| Error::Aborted(format!("ERR {error}")))
}
