//! The Redis commands that create a value.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::stream::split;
use crate::{Stream, Value, decimal};

/// A command takes no more elements once it has this size.
const COMMAND_BYTES: usize = 32 << 10;

macro_rules! words {
    ($($word:expr),*) => { vec![$(Into::<Bytes>::into($word)),*] };
}

impl Value {
    /// Returns the commands that give a missing key this value. An empty collection has none.
    pub fn commands(self, key: &Bytes) -> Vec<Vec<Bytes>> {
        match self {
            Self::String(text) => vec![words!["set", key.clone(), text]],
            Self::List(elements) => batches("rpush", key, elements),
            Self::Set(members) => batches("sadd", key, members),
            Self::Hash(pairs) => batches("hset", key, pairs),
            Self::SortedSet(members) => batches(
                "zadd",
                key,
                members.into_iter().flat_map(|(member, score)| [format!("{score:e}").into(), member]),
            ),
            Self::Stream(stream) => stream_commands(stream, key),
        }
    }
}

/// Splits only after an even number of elements, so pairs stay together.
fn batches(name: &'static str, key: &Bytes, elements: impl IntoIterator<Item = Bytes>) -> Vec<Vec<Bytes>> {
    let (mut commands, mut bytes) = (Vec::<Vec<Bytes>>::new(), 0);
    for element in elements {
        let size = element.len() + size_of::<Bytes>();
        match commands.last_mut().filter(|words| bytes < COMMAND_BYTES || !words.len().is_multiple_of(2)) {
            Some(words) => words.push(element),
            None => {
                commands.push(words![name, key.clone(), element]);
                bytes = 0;
            }
        }
        bytes += size;
    }
    commands
}

fn id_text(id: u128) -> String {
    let [milliseconds, sequence] = split(id);
    format!("{milliseconds}-{sequence}")
}

fn stream_commands(stream: Stream, key: &Bytes) -> Vec<Vec<Bytes>> {
    let (key, mut entries) = (|| key.clone(), BTreeMap::from_iter(stream.entries));
    // Only an entry that exists can be claimed, and only an entry creates a stream. Placeholders serve both purposes.
    let pending = stream.groups.iter().flat_map(|group| &group.consumers).flat_map(|consumer| &consumer.pending);
    let mut placeholders: Vec<u128> =
        pending.map(|pending| pending.id).filter(|id| !entries.contains_key(id)).collect();
    placeholders.extend(entries.is_empty().then_some(1));
    entries.extend(placeholders.iter().map(|id| (*id, words!["", ""])));
    let mut commands: Vec<Vec<Bytes>> =
        entries.into_iter().map(|(id, fields)| [words!["xadd", key(), id_text(id)], fields].concat()).collect();
    for group in stream.groups {
        let (name, read) = (|| group.name.clone(), decimal(group.entries_read));
        commands.push(words!["xgroup", "create", key(), name(), id_text(group.last_id), "entriesread", read]);
        for consumer in &group.consumers {
            commands.push(words!["xgroup", "createconsumer", key(), name(), consumer.name.clone()]);
            for pending in &consumer.pending {
                let claim = words!["xclaim", key(), name(), consumer.name.clone(), "0", id_text(pending.id), "force"];
                let options = words!["time", decimal(pending.delivered_at), "retrycount", decimal(pending.deliveries)];
                commands.push([claim, options, words!["justid"]].concat());
            }
        }
    }
    commands.extend(batches("xdel", &key(), placeholders.into_iter().map(|id| id_text(id).into())));
    let (added, deleted) = (decimal(stream.entries_added), id_text(stream.max_deleted_id));
    commands.push(words!["xsetid", key(), id_text(stream.last_id), "entriesadded", added, "maxdeletedid", deleted]);
    commands
}
