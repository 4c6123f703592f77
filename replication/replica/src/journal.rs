//! The adapters from a shard's commits to its Raft group, and from the group to the WAL.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;
use cairn_base::{CommitOutcome, LogIndex, LogPlace};
use cairn_raft::{Group, Journal, NotLeader, RecordKind};
use cairn_storage::Log;
use cairn_txn::{CommitLog, CommitLogError};
use cairn_wal::{Record, WalError};

/// Writes a Raft group's records to the core's WAL.
#[derive(Debug)]
pub struct GroupJournal<'a> {
    /// The log.
    pub log: &'a Log,
    /// The group number in the WAL records.
    pub group: u16,
}

impl Journal for GroupJournal<'_> {
    type Error = WalError;

    fn append(&mut self, kind: RecordKind, payload: &[u8]) -> Result<LogPlace, WalError> {
        let place = self.log.with(|wal| {
            let index = wal.next_index();
            wal.append(Record { kind: kind as u8, group: self.group, index, payload }).map(|()| index)
        })?;
        self.log.appended(payload.len() as u64);
        Ok(place.into())
    }
}

/// The commit log of a replicated shard, which proposes each record to the group.
#[derive(Debug)]
pub struct Proposals {
    /// The group.
    pub group: Rc<RefCell<Group>>,
    /// The log whose driver is woken after each proposal.
    pub log: Log,
}

impl CommitLog for Proposals {
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError> {
        let index = self.group.borrow_mut().propose(Bytes::copy_from_slice(record));
        self.log.kick();
        index.map(LogIndex).map_err(|NotLeader| CommitLogError::Failed {
            reason: "another instance leads the cluster now".to_owned(),
            fate: CommitOutcome::DidNotHappen,
        })
    }
}
