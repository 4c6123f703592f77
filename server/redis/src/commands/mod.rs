//! The commands. `table` lists them, and the other modules implement one type of key each.

mod admin;
mod algebra;
mod claims;
mod expiry;
mod groups;
mod hashes;
mod keys;
mod lists;
mod members;
mod ranges;
mod scan;
mod scripting;
mod sets;
mod sorted_sets;
mod stream_id;
mod stream_reads;
mod streams;
mod strings;
mod table;

use std::pin::Pin;
use std::sync::LazyLock;

use bytes::Bytes;
use rustc_hash::FxHashMap;

pub(crate) use self::admin::REDIS_VERSION;
pub(crate) use self::scan::Cursors;
pub(crate) use self::strings::try_plain_set;
use crate::Server;
use crate::args::{Args, text};
use crate::error::{Error, Result, fail, unsupported, wrong_arity};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::transaction::Access;

/// Reads with several statements.
const READ: u8 = 1;
const WRITE: u8 = 2;
/// Writes, and is refused above the memory limit.
const GROW: u8 = 4 | WRITE;
/// Shares no transaction with its neighbours in a pipeline, for example because it may block.
const ALONE: u8 = 8;
/// Is also not allowed in scripts.
const NO_SCRIPT: u8 = 16 | ALONE;

type Handler = for<'a> fn(&'a mut Keyspace, Args<'a>) -> Pin<Box<dyn Future<Output = Result<Reply>> + 'a>>;

pub(crate) struct Command {
    pub(crate) name: &'static str,
    /// The number of words, including the name. A negative number is a minimum.
    arity: isize,
    flags: u8,
    handler: Handler,
}

impl Command {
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
pub(crate) struct Call {
    pub(crate) command: &'static Command,
    pub(crate) words: Vec<Bytes>,
}

impl Call {
    /// `words` must not be empty.
    pub(crate) fn new(words: Vec<Bytes>) -> Result<Self> {
        static BY_NAME: LazyLock<FxHashMap<&str, &Command>> =
            LazyLock::new(|| table::COMMANDS.iter().map(|command| (command.name, command)).collect());
        let (name, count) = (text(&words[0]).to_ascii_lowercase(), words.len() as isize);
        match BY_NAME.get(name.as_str()) {
            Some(command) if command.arity == count || (-count..0).contains(&command.arity) => {
                let call = Self { command, words };
                if name == "xgroup" { groups::check_xgroup(call.args()).map(|()| call) } else { Ok(call) }
            }
            Some(_) => wrong_arity(&name),
            None if table::UNSUPPORTED.split(' ').any(|known| known == name) => unsupported(name.to_ascii_uppercase()),
            None => {
                let start: String = words[1..].iter().take(8).map(|word| format!("'{}' ", text(word))).collect();
                fail(format!("unknown command '{}', with args beginning with: {start}", text(&words[0])))
            }
        }
    }

    pub(crate) fn args(&self) -> Args<'_> {
        Args { command: self.command.name, rest: &self.words[1..] }
    }

    pub(crate) fn check_memory(&self, server: &Server) -> Result<()> {
        match self.command.has(GROW) && server.memory.exceeds(server.settings.get().memory_max) {
            true => Err(Error::Command("OOM command not allowed when used memory > 'maxmemory'.".to_owned())),
            false => Ok(()),
        }
    }

    pub(crate) async fn run(&self, db: &mut Keyspace) -> Result<Reply> {
        (self.command.handler)(db, self.args()).await
    }

    /// Runs one of several commands of a transaction. It fails only if the transaction is aborted.
    pub(crate) async fn run_nested(&self, db: &mut Keyspace) -> Result<Reply> {
        match self.run(db).await {
            Err(error @ (Error::Command(_) | Error::Blocked(_))) => error.into_reply(),
            result => result,
        }
    }
}
