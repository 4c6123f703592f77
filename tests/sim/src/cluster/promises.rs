//! What an instance has told others, and must know after every crash: its vote of a term, and what it has acknowledged.

use cairn_raft::{Group, GroupStatus, HistoryEnd, Message, MessageType};

/// The newest promises of one instance.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// A term, and who got the vote.
    vote: (u64, u64),
    /// The last entry acknowledged: its term and place. Logs only ever grow in this order.
    end: HistoryEnd,
}

impl Promises {
    /// A later leader may have replaced the entries: then nobody has ever counted on them, and the instance may lose them before it has the
    /// new ones on its disk.
    pub(super) fn look(&mut self, group: &Group) {
        if group.status().applied < self.end.index && group.history_behind(self.end, 0).is_none() {
            self.end = HistoryEnd::default();
        }
    }

    /// A message leaves.
    pub(super) fn note(&mut self, group: &Group, message: &Message) {
        let status = group.status();
        // What an earlier leader is told of entries that were replaced since binds nobody.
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

    /// The first that an instance does not keep after a start.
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
