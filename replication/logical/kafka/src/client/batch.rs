//! The record batches in one partition's part of a Fetch response.
//!
//! A broker also sends the messages of aborted transactions, together with the offset at which each of these begins.
//! The consumer must drop that producer's batches from there up to its next abort marker.

use std::cmp::Reverse;
use std::collections::HashSet;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use kafka_protocol::records::{RecordBatchDecoder, TimestampType};

use super::cluster::NO_EPOCH;
use super::compression::decompress;
use super::record::Message;

/// Positions in a batch's header. The library does not return the last offset and the append time.
const LENGTH_AT: usize = 8;
const BODY_AT: usize = 12;
const EPOCH_AT: usize = 12;
const VERSION_AT: usize = 16;
const LAST_OFFSET_DELTA_AT: usize = 23;
const MAX_TIMESTAMP_AT: usize = 35;
const COUNT_AT: usize = 57;
const HEADER_BYTES: usize = 61;

const MESSAGES_MAX: i32 = 1_000_000;

/// One record batch.
pub(super) struct Batch {
    /// The offset after the batch. Compaction may have removed its last messages.
    pub(super) end: i64,
    /// The epoch of the leader that appended it.
    pub(super) epoch: i32,
    /// The committed messages, or why the batch is unreadable.
    pub(super) messages: Result<Vec<Message>, String>,
}

/// Decodes one batch at a time, so that only one is decompressed in memory.
pub(super) struct Batches {
    input: Bytes,
    /// The aborted transactions that have not begun yet, with the earliest last.
    upcoming: Vec<AbortedTransaction>,
    /// The producers that are inside an aborted transaction.
    aborting: HashSet<i64>,
}

impl Batches {
    pub(super) fn new(input: Bytes, mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.sort_by_key(|transaction| Reverse(transaction.first_offset));
        Self { input, upcoming: aborted, aborting: HashSet::new() }
    }

    /// Returns the length of the next batch. A broker cuts the last one off at the size limit of the request.
    pub(super) fn next_length(&self) -> Option<usize> {
        let length = BODY_AT + self.input.get(LENGTH_AT..BODY_AT)?.get_u32() as usize;
        (length <= self.input.len()).then_some(length)
    }

    fn committed_messages(&mut self, batch: Bytes, end: i64) -> Result<Vec<Message>, String> {
        while let Some(begun) = self.upcoming.pop_if(|transaction| transaction.first_offset < end) {
            self.aborting.insert(begun.producer_id.0);
        }
        if (&batch[COUNT_AT..]).get_i32() > MESSAGES_MAX {
            return Err(format!("it has more than {MESSAGES_MAX} messages"));
        }
        let appended = (&batch[MAX_TIMESTAMP_AT..]).get_i64();
        // This also verifies the checksum.
        let headers = RecordBatchDecoder::decode_batch_info(&mut batch.clone()).map_err(|error| error.to_string())?;
        let header = headers.first().ok_or("it has no header")?;
        let mut input =
            decompress(&batch.slice(HEADER_BYTES..), header.compression).map_err(|error| error.to_string())?;
        let mut messages = Vec::with_capacity((header.record_count as usize).min(input.len()));
        for _ in 0..header.record_count {
            let message = Message::decode(&mut input, header.min_offset, header.min_timestamp);
            messages.push(message.ok_or("one of its messages is malformed")?);
        }
        if !messages.iter().map(|message| message.offset).chain([end]).is_sorted_by(|before, after| before < after) {
            return Err("its offsets are out of order".to_owned());
        }
        match messages.first() {
            Some(marker) if header.control => {
                // The key has a version and a type, which is 0 for an abort marker.
                if matches!(marker.key.as_deref(), Some([_, _, 0, 0, ..])) {
                    self.aborting.remove(&header.producer_id);
                }
                messages.clear();
            }
            _ if header.transactional && self.aborting.contains(&header.producer_id) => messages.clear(),
            _ if header.timestamp_type == TimestampType::LogAppend => {
                messages.iter_mut().for_each(|message| message.timestamp = appended);
            }
            _ => {}
        }
        Ok(messages)
    }
}

impl Iterator for Batches {
    type Item = Batch;

    fn next(&mut self) -> Option<Batch> {
        let length = self.next_length()?;
        let batch = self.input.split_to(length);
        let first = (&batch[..]).get_i64();
        if length < HEADER_BYTES || batch[VERSION_AT] != 2 {
            let problem = "it is not in the message format of Kafka 0.11 and later".to_owned();
            return Some(Batch { end: first.saturating_add(1), epoch: NO_EPOCH, messages: Err(problem) });
        }
        let end = first.saturating_add(i64::from((&batch[LAST_OFFSET_DELTA_AT..]).get_i32()) + 1);
        let epoch = (&batch[EPOCH_AT..]).get_i32();
        Some(Batch { end, epoch, messages: self.committed_messages(batch, end) })
    }
}
