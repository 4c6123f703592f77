//! Raft's durability requirements: an instance must remember its vote and its acknowledged entries after every crash.

use cairn_raft::{Group, GroupStatus, HistoryEnd, Message, MessageType};

/// The latest vote and acknowledgement that one instance has sent.
#[derive(Debug, Default)]
pub(super) struct RaftGuarantees {
    /// The term, and the candidate that received the vote.
    vote: (u64, u64),
    /// The term and index of the last acknowledged entry. A log only advances in this order.
    end: HistoryEnd,
}

impl RaftGuarantees {
    /// Drops the acknowledgement if a later leader has overwritten the entries. They were never committed, so the
    /// instance may lose them before it has persisted their replacements.
    pub(super) fn look(&mut self, group: &Group) {
        if group.status().applied < self.end.index && group.history_after(self.end, 0).is_none() {
            self.end = HistoryEnd::default();
        }
    }

    /// Records an outgoing message.
    pub(super) fn note(&mut self, group: &Group, message: &Message) {
        let status = group.status();
        // Rejections and responses to the leader of an earlier term guarantee nothing.
        if message.reject || message.term != status.term {
            return;
        }
        match message.get_msg_type() {
            MessageType::MsgRequestVoteResponse => self.vote = (message.term, message.to),
            MessageType::MsgAppendResponse if message.index == status.last => {
                self.end = HistoryEnd { index: status.last, term: status.last_term };
            }
            _ => {}
        }
    }

    /// Describes the vote or acknowledgement that a restarted instance has forgotten, if any.
    pub(super) fn broken(&self, status: &GroupStatus) -> Option<String> {
        let (term, whom) = self.vote;
        let forgets_vote = status.term < term || (status.term == term && status.vote != whom);
        let HistoryEnd { index, term: of } = self.end;
        let forgets_end = (status.last_term, status.last) < (of, index);
        match () {
            () if forgets_vote => Some(format!("its vote for {whom} in term {term}")),
            () if forgets_end => Some(format!("entry {index} of term {of}, which it has acknowledged")),
            () => None,
        }
    }
}
