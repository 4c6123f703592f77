//! The counters of `INFO`, and the slow log. They belong to one instance.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use crate::client::Client;
use crate::reply::Reply;
use crate::transaction::unix_time;

/// Scripts can invent error codes, so only this many are counted separately.
const ERROR_CODES_MAX: usize = 128;
const SLOW_WORDS_MAX: usize = 32;
const SLOW_WORD_BYTES_MAX: usize = 128;

#[derive(Clone, Copy, Default)]
pub(crate) struct CommandStats {
    pub(crate) calls: u64,
    pub(crate) time: Duration,
    /// Refused before the command ran.
    pub(crate) rejected: u64,
    pub(crate) failed: u64,
}

#[derive(Default)]
pub(crate) struct Stats {
    /// In the order of the command table.
    pub(crate) commands: Vec<CommandStats>,
    pub(crate) errors: BTreeMap<String, u64>,
    pub(crate) error_count: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    pub(crate) connections: u64,
    pub(crate) rejected_connections: u64,
    pub(crate) input_bytes: u64,
    pub(crate) output_bytes: u64,
    /// The greatest `used_memory` that `INFO` has seen.
    pub(crate) memory_peak: i64,
}

impl Stats {
    pub(crate) fn command(&mut self, index: usize) -> &mut CommandStats {
        if index >= self.commands.len() {
            self.commands.resize(index + 1, CommandStats::default());
        }
        &mut self.commands[index]
    }

    pub(crate) fn count_error(&mut self, message: &str) {
        let is_code = |word: &&str| (1..=32).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_graphic());
        let code = message.split(' ').next().filter(is_code).unwrap_or("ERR");
        if self.errors.len() < ERROR_CODES_MAX || self.errors.contains_key(code) {
            *self.errors.entry(code.to_owned()).or_default() += 1;
        }
        self.error_count += 1;
    }
}

#[derive(Default)]
pub(crate) struct SlowLog {
    /// The user and the entry, from the newest.
    pub(crate) entries: VecDeque<(String, Reply)>,
    next_id: i64,
}

impl SlowLog {
    pub(crate) fn add(&mut self, client: &Client, words: &[Bytes], micros: i64, entries_max: usize) {
        let kept = if words.len() > SLOW_WORDS_MAX { SLOW_WORDS_MAX - 1 } else { words.len() };
        let shorten = |word: &Bytes| match word.len().saturating_sub(SLOW_WORD_BYTES_MAX) {
            0 => Bytes::copy_from_slice(word),
            more => [&word[..SLOW_WORD_BYTES_MAX], format!("... ({more} more bytes)").as_bytes()].concat().into(),
        };
        let omitted = (kept < words.len()).then(|| Bytes::from(format!("... ({} more arguments)", words.len() - kept)));
        let mut entry = [self.next_id, unix_time().as_secs() as i64, micros].map(Reply::Integer).to_vec();
        entry.push(Reply::array(words[..kept].iter().map(shorten).chain(omitted)));
        entry.extend([client.addresses().0, client.name.borrow().clone()].map(Reply::from));
        self.entries.push_front((client.user.borrow().clone(), Reply::Array(entry)));
        self.entries.truncate(entries_max);
        self.next_id += 1;
    }
}
