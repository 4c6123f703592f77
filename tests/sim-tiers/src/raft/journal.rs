//! Raft records in a simulated log. The first byte of a record is its kind.

use cairn_base::{LogIndex, LogPlace};
use cairn_cluster::BoxError;
use cairn_raft::{Base, Journal, Member, Payload, RecordKind, Restored, Restoring};
use cairn_txn::{CommitLog, Shard};
use cairn_wal::WalError;

use super::MEMBERS;
use crate::log::{Disk, Log};
use crate::swarm::Swarm;

impl Journal for Log {
    type Error = WalError;

    fn append(&mut self, kind: RecordKind, payload: &[u8]) -> Result<LogPlace, WalError> {
        Ok(self.submit(&[&[kind as u8], payload].concat()).expect("a process that has ended runs no task").into())
    }
}

/// Returns the disk of a member of a new group.
pub fn bootstrap(swarm: &Swarm) -> Disk {
    let member = |id| Member { id, name: format!("i{id}"), arbiter: swarm.is_arbiter(id), ..Member::default() };
    let mut base = Base::bootstrap(1, member(MEMBERS[0]));
    MEMBERS.into_iter().for_each(|id| base.members.describe(member(id)));
    base.members.set_replication_factor(MEMBERS.len() as u32 - u32::from(swarm.has_arbiters));
    base.voting.voters = MEMBERS.into();
    let mut record = vec![RecordKind::Base as u8];
    base.put(&mut record);
    Disk::with_record(&record)
}

/// Restores a group from its log, and replays the committed entries into an empty shard.
pub(super) fn restore(log: &Log, shard: &mut Shard, is_arbiter: bool) -> Result<Restored, BoxError> {
    let mut restoring = Restoring::new(0);
    for (place, record) in log.records() {
        let kind = RecordKind::from_number(record[0]).ok_or("unknown record kind")?;
        restoring.take(kind, place.into(), &record[1..])?;
        while let Some(entry) = restoring.next_committed() {
            match entry.payload {
                Payload::Commit(batch) if !is_arbiter => shard.replay(&batch, LogIndex(entry.index))?,
                Payload::Commit(_) | Payload::Own => shard.durable(LogIndex(entry.index)),
                Payload::Part => {}
            }
        }
    }
    Ok(restoring.finish())
}
