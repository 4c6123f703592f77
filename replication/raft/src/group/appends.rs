//! Corrections to the way raft-rs 0.7 replicates entries.

use raft::eraftpb::{Message, MessageType};

use super::{Group, MESSAGE_BYTES_MAX};
use crate::codec::entry_bytes;

/// Splits appends that exceed [`MESSAGE_BYTES_MAX`]. With `batch_append`, raft-rs merges all appends to one member into
/// a single message and ignores `max_size_per_msg`. An entry that exceeds the limit is sent in its own message.
pub(super) fn split_appends(messages: Vec<Message>) -> Vec<Message> {
    let limit = MESSAGE_BYTES_MAX as usize;
    if messages.iter().all(|message| message.entries.iter().map(entry_bytes).sum::<usize>() <= limit) {
        return messages;
    }
    let mut split = Vec::new();
    for mut header in messages {
        let entries = header.take_entries();
        let (mut part, mut bytes) = (header.clone(), 0);
        for entry in entries.into_iter() {
            if let Some(last) = part.entries.last()
                && bytes + entry_bytes(&entry) > limit
            {
                let next = Message { index: last.index, log_term: last.term, ..header.clone() };
                split.push(std::mem::replace(&mut part, next));
                bytes = 0;
            }
            bytes += entry_bytes(&entry);
            part.entries.push(entry);
        }
        split.push(part);
    }
    split
}

impl Group {
    /// Keeps a delayed rejection of an append from moving the follower's `next_idx` to or below its `matched` index,
    /// which raft-rs 0.7 allows (<https://github.com/tikv/raft-rs/pull/557>). The leader would resend acknowledged
    /// entries, or ask for a snapshot if it has discarded them. Returns `false` if the message must be ignored.
    pub(super) fn correct_rejection(&self, message: &mut Message) -> bool {
        let is_rejection = message.reject && message.get_msg_type() == MessageType::MsgAppendResponse;
        if !is_rejection || !self.leads_in(message.term) {
            return true;
        }
        let raft = &self.raw.raft;
        let Some(matched) = raft.prs().get(message.from).map(|progress| progress.matched) else { return true };
        let hint = match message.log_term {
            0 => message.reject_hint,
            term => raft.raft_log.find_conflict_by_term(message.reject_hint, term).0,
        };
        if hint < matched {
            // With a term of 0, raft-rs uses the hint unchanged.
            (message.reject_hint, message.log_term) = (matched, 0);
        }
        message.index > matched
    }
}
