//! Encoding of values, without compression.

use bytes::Bytes;

use crate::packed::write_listpack;
use crate::stream::split;
use crate::{CHECKSUM, Group, Stream, Value, decimal, tag};

/// The RDB version of Redis 7.0.
const VERSION: u16 = 10;
const NODE_ENTRIES: usize = 100;

/// Returns the payload from which `RESTORE` creates the value.
pub fn write_payload(value: &Value) -> Vec<u8> {
    let mut output = Output(Vec::new());
    match value {
        Value::String(text) => {
            output.0.push(tag::STRING);
            output.string(text);
        }
        Value::List(elements) => output.collection(tag::LIST, elements.len(), elements),
        Value::Set(members) => output.collection(tag::SET, members.len(), members),
        Value::Hash(pairs) => output.collection(tag::HASH, pairs.len() / 2, pairs),
        Value::SortedSet(members) => {
            output.collection(tag::ZSET, members.len(), &[]);
            for (member, score) in members {
                output.string(member);
                output.0.extend(score.to_le_bytes());
            }
        }
        Value::Stream(stream) => output.stream(stream),
    }
    output.0.extend(VERSION.to_le_bytes());
    output.0.extend(crc_fast::checksum(CHECKSUM, &output.0).to_le_bytes());
    output.0
}

struct Output(Vec<u8>);

impl Output {
    fn length(&mut self, length: u64) {
        match length {
            0..0x40 => self.0.push(length as u8),
            0x40..0x4000 => self.0.extend((0x4000 | length as u16).to_be_bytes()),
            0x4000..=0xFFFF_FFFF => self.0.extend([0x80].into_iter().chain((length as u32).to_be_bytes())),
            _ => self.0.extend([0x81].into_iter().chain(length.to_be_bytes())),
        }
    }

    fn string(&mut self, text: &[u8]) {
        self.length(text.len() as u64);
        self.0.extend_from_slice(text);
    }

    fn id(&mut self, id: u128) {
        split(id).into_iter().for_each(|half| self.length(half));
    }

    fn collection(&mut self, tag: u8, count: usize, elements: &[Bytes]) {
        self.0.push(tag);
        self.length(count as u64);
        elements.iter().for_each(|element| self.string(element));
    }

    fn stream(&mut self, stream: &Stream) {
        self.collection(tag::STREAM_2, stream.entries.len().div_ceil(NODE_ENTRIES), &[]);
        stream.entries.chunks(NODE_ENTRIES).for_each(|entries| self.stream_node(entries));
        self.length(stream.entries.len() as u64);
        self.id(stream.last_id);
        self.id(stream.entries.first().map_or(0, |(id, _)| *id));
        self.id(stream.max_deleted_id);
        self.length(stream.entries_added as u64);
        self.length(stream.groups.len() as u64);
        stream.groups.iter().for_each(|group| self.group(group));
    }

    /// The node has no deleted entries and no shared fields.
    fn stream_node(&mut self, entries: &[(u128, Vec<Bytes>)]) {
        let (base, mut elements) = (entries[0].0, [entries.len(), 0, 0, 0].map(decimal).to_vec());
        for (id, fields) in entries {
            let offset = |half: usize| split(*id)[half].wrapping_sub(split(base)[half]) as i64;
            elements.extend([0, offset(0), offset(1), fields.len() as i64 / 2].map(decimal));
            elements.extend_from_slice(fields);
            elements.push(decimal(fields.len() + 4));
        }
        self.string(&base.to_be_bytes());
        self.string(&write_listpack(&elements));
    }

    fn group(&mut self, group: &Group) {
        self.string(&group.name);
        self.id(group.last_id);
        self.length(group.entries_read as u64);
        let all_pending = group.consumers.iter().flat_map(|consumer| &consumer.pending);
        self.length(all_pending.clone().count() as u64);
        for pending in all_pending {
            self.0.extend(pending.id.to_be_bytes());
            self.0.extend(pending.delivered_at.to_le_bytes());
            self.length(pending.deliveries as u64);
        }
        self.length(group.consumers.len() as u64);
        for consumer in &group.consumers {
            self.string(&consumer.name);
            self.0.extend(consumer.seen_at.to_le_bytes());
            self.length(consumer.pending.len() as u64);
            self.0.extend(consumer.pending.iter().flat_map(|pending| pending.id.to_be_bytes()));
        }
    }
}
