//! Which words of a command are keys.

use std::sync::LazyLock;

use bytes::Bytes;

use super::{Call, Command};
use crate::args::integer;

/// The keys whose positions depend on other arguments.
#[derive(Clone, Copy)]
pub(super) enum Movable {
    /// They follow their count, which has this position.
    Counted(usize),
    /// The first half of the words after `STREAMS`.
    Streams,
    /// The word after the last `STORE` or `STOREDIST`.
    Stored,
}

impl Command {
    /// Returns the first and the last fixed position and their step, or zeros. A negative position counts from the end.
    pub(super) fn fixed_keys(&self) -> [i64; 3] {
        match self.name {
            "del" | "exists" | "mget" | "pfcount" | "pfmerge" | "touch" | "unlink" | "watch" | "sdiff"
            | "sdiffstore" | "sinter" | "sinterstore" | "sunion" | "sunionstore" => [1, -1, 1],
            "blmove" | "brpoplpush" | "lmove" | "rpoplpush" | "smove" | "copy" | "geosearchstore" | "lcs"
            | "rename" | "renamenx" | "zrangestore" => [1, 2, 1],
            "blpop" | "brpop" | "bzpopmax" | "bzpopmin" => [1, -2, 1],
            "mset" | "msetnx" => [1, -1, 2],
            "bitop" => [2, -1, 1],
            "memory" | "object" | "xgroup" | "xinfo" => [2, 2, 1],
            "zdiffstore" | "zinterstore" | "zunionstore" => [1, 1, 1],
            "dbsize" | "flushall" | "flushdb" | "keys" | "randomkey" | "scan" | "swapdb" => [0; 3],
            _ if !self.uses_data() => [0; 3],
            _ if matches!(self.movable_keys(), Some(Movable::Counted(_) | Movable::Streams)) => [0; 3],
            _ => [1, 1, 1],
        }
    }

    pub(super) fn movable_keys(&self) -> Option<Movable> {
        Some(match self.name {
            "lmpop" | "sintercard" | "zdiff" | "zinter" | "zintercard" | "zmpop" | "zunion" => Movable::Counted(1),
            "blmpop" | "bzmpop" | "zdiffstore" | "zinterstore" | "zunionstore" => Movable::Counted(2),
            "eval" | "eval_ro" | "evalsha" | "evalsha_ro" | "fcall" | "fcall_ro" => Movable::Counted(2),
            "xread" | "xreadgroup" => Movable::Streams,
            "georadius" | "georadiusbymember" | "sort" | "sort_ro" => Movable::Stored,
            _ => return None,
        })
    }
}

impl Call {
    /// Returns the keys whose positions depend on no other argument.
    pub(crate) fn fixed_keys(&self) -> impl Iterator<Item = &Bytes> {
        static POSITIONS: LazyLock<Vec<[i64; 3]>> =
            LazyLock::new(|| super::table::COMMANDS.iter().map(Command::fixed_keys).collect());
        let (words, [first, last, step]) = (&self.words[..], POSITIONS[self.index]);
        let last = if last < 0 { words.len() as i64 + last } else { last };
        let fixed = words.get(first as usize..=last as usize).filter(|_| step > 0).unwrap_or_default();
        fixed.iter().step_by(step.max(1) as usize)
    }

    pub(crate) fn keys(&self) -> Vec<&Bytes> {
        let words = &self.words[..];
        let is = |at: usize, keyword: &str| words[at].eq_ignore_ascii_case(keyword.as_bytes());
        let movable = self.command.movable_keys().and_then(|movable| match movable {
            Movable::Counted(at) => words.get(at + 1..)?.get(..usize::try_from(integer(&words[at]).ok()?).ok()?),
            Movable::Streams => {
                let start = if is(1, "GROUP") { 4 } else { 1 };
                let rest = &words[(start..words.len()).find(|at| is(*at, "STREAMS"))? + 1..];
                rest.get(..rest.len() / 2)
            }
            Movable::Stored => {
                let at = (3..words.len()).rfind(|at| is(at - 1, "STORE") || is(at - 1, "STOREDIST"))?;
                words.get(at..=at)
            }
        });
        self.fixed_keys().chain(movable.unwrap_or_default()).collect()
    }
}
