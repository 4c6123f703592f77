//! A leader with one learner, driven message by message.

use std::convert::Infallible;

use super::*;
use crate::restore::Restoring;

const MIB: usize = 1 << 20;
const BASE: u64 = 1_000;
const LEARNER: u64 = 2;
/// The id under which a backup receives its snapshot.
const BACKUP: u64 = 1 << 63;

/// Counts records and discards them.
struct NullJournal(u64);

impl Journal for NullJournal {
    type Error = Infallible;

    fn append(&mut self, _: RecordKind, _: &[u8]) -> Result<LogPlace, Infallible> {
        self.0 += 1;
        Ok(LogPlace(self.0))
    }
}

struct Leader {
    group: Group,
    journal: NullJournal,
}

impl Leader {
    fn new(election_ticks: usize) -> Self {
        let member = |id| Member { id, name: format!("i{id}"), ..Member::default() };
        let mut base = Vec::new();
        Base::bootstrap(BASE, member(1)).put(&mut base);
        let mut restoring = Restoring::new(BASE);
        restoring.take(RecordKind::Base, LogPlace(1), &base).unwrap();
        let settings = Settings { id: 1, election_ticks, heartbeat_ticks: 1, seed: 1, entry_bytes_max: MIB };
        let mut leader = Self { group: Group::open(settings, restoring.finish()).unwrap(), journal: NullJournal(1) };
        leader.run();
        leader.group.add(&member(LEARNER)).unwrap();
        leader.run();
        leader
    }

    /// Syncs and applies everything. Returns the appends that were sent.
    fn run(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        for _ in 0..4 {
            let Ok(turn) = self.group.turn(&mut self.journal);
            for entry in &turn.committed {
                let Ok(_) = self.group.apply(entry, &mut self.journal);
                self.group.applied(entry.index);
            }
            messages.extend(turn.messages.into_iter().filter(crate::codec::is_append));
            self.group.persisted(LogPlace(self.journal.0));
        }
        messages
    }

    /// Commits `mib` entries of 1 MiB, one at a time.
    fn write(&mut self, mib: usize) {
        let batch = Bytes::from(vec![0; MIB]);
        for _ in 0..mib {
            self.group.propose(batch.clone()).unwrap();
            self.run();
        }
    }

    fn response(&self, index: u64) -> Message {
        let mut message = Message { from: LEARNER, to: 1, term: self.group.status().term, index, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppendResponse);
        message
    }

    /// Makes the learner acknowledge the whole log, and returns the last index.
    fn acknowledge(&mut self) -> u64 {
        let last = self.group.status().last;
        assert!(self.group.step(self.response(last)));
        self.run();
        last
    }

    fn start_snapshot(&mut self, receiver: u64, mib: usize) -> u64 {
        let index = self.group.status().applied;
        self.group.base_for_snapshot(receiver, index, 1_000).unwrap();
        self.group.extend_hold(receiver, mib * MIB);
        index
    }

    fn retained_mib(&self) -> usize {
        self.group.store().bytes() / MIB
    }
}

#[test]
fn appends_are_limited_in_size_and_contiguous() {
    let mut leader = Leader::new(8);
    let mut previous = leader.acknowledge();
    for _ in 0..20 {
        leader.group.propose(vec![0; 300 << 10].into()).unwrap();
    }
    let appends = leader.run();
    assert_eq!(appends.iter().map(|append| append.entries.len()).collect::<Vec<_>>(), [3, 3, 3, 3, 3, 3, 2]);
    for append in appends {
        assert_eq!((append.index, append.log_term), (previous, leader.group.status().term));
        assert_eq!(append.entries[0].index, previous + 1);
        previous += append.entries.len() as u64;
    }
}

#[test]
fn a_delayed_rejection_does_not_resend_acknowledged_entries() {
    for ahead in [0, 2] {
        let mut leader = Leader::new(8);
        leader.write(3);
        let matched = leader.acknowledge();
        leader.write(3);
        let progress = leader.group.raw.raft.mut_prs().get_mut(LEARNER).unwrap();
        progress.become_probe();
        progress.next_idx = matched + ahead + 1;
        let rejection = Message { reject: true, reject_hint: matched - 2, ..leader.response(matched + ahead) };
        assert!(leader.group.step(rejection));
        assert!(leader.run().iter().all(|append| append.index >= matched));
        assert_eq!(leader.group.raw.raft.prs().get(LEARNER).unwrap().next_idx, matched + 1);
    }
}

#[test]
fn a_hold_lasts_until_the_receiver_has_caught_up() {
    let mut leader = Leader::new(8);
    let index = leader.start_snapshot(LEARNER, 100);
    leader.write(300);
    assert_eq!(leader.group.store().first(), index + 1);
    leader.acknowledge();
    leader.group.tick();
    assert!(leader.group.held.is_empty());
    leader.write(1);
    assert!(leader.retained_mib() <= 128);
}

#[test]
fn a_hold_of_a_receiver_that_disappeared_is_limited_in_size() {
    let mut leader = Leader::new(8);
    leader.start_snapshot(BACKUP, 10_000);
    leader.group.hold_for(BACKUP, 1_000);
    leader.write(300);
    assert!(leader.retained_mib() <= 256);
}

#[test]
fn a_longer_election_timeout_does_not_lengthen_the_lease() {
    assert_eq!(Leader::new(50).group.lease_until(0, 100), Leader::new(8).group.lease_until(0, 100));
}

#[test]
fn a_new_term_restores_the_lease_after_a_failed_transfer() {
    let mut leader = Leader::new(8);
    let term = leader.group.status().term;
    assert!(!leader.group.transfer_leadership(Some(LEARNER)), "a learner cannot lead");
    leader.group.lease.give_up();
    assert_eq!(leader.group.lease_until(0, 100), None);
    leader.group.start_new_term();
    leader.run();
    assert!(leader.group.leads_in(term + 1) && leader.group.lease_until(0, 100).is_some());
}
