//! A follower's obligations to the leader (leases and acknowledgements), tested message by message.

use cairn_base::LogPlace;
use cairn_raft::{Base, Group, Journal, Member, RecordKind, Restoring, Settings};
use raft::CAMPAIGN_TRANSFER;
use raft::eraftpb::{Entry, Message, MessageType};

const TICKS: usize = 8;
/// The last index that is in the engines and no longer in the log.
const BASE: u64 = 1_000;

/// Creates instance 2 of a cluster that instance 1 bootstrapped, some time after startup.
fn follower() -> Group {
    let mut bytes = Vec::new();
    Base::bootstrap(BASE, Member { id: 1, name: "i1".to_owned(), ..Member::default() }).put(&mut bytes);
    let mut restoring = Restoring::new(BASE);
    restoring.take(RecordKind::Base, LogPlace(1), &bytes).expect("a sound log");
    let settings = Settings { id: 2, election_ticks: TICKS, heartbeat_ticks: 1, seed: 1, entry_bytes_max: 1_000 };
    let mut group = Group::open(settings, restoring.finish()).expect("a sound group");
    (0..TICKS).for_each(|_| group.tick());
    group
}

fn message(from: u64, kind: MessageType, term: u64) -> Message {
    let mut message = Message { from, to: 2, term, ..Message::default() };
    message.set_msg_type(kind);
    message
}

#[test]
fn a_follower_refuses_votes_during_the_leader_lease() {
    let mut group = follower();
    let asks = || Message { index: BASE + 10, log_term: 5, ..message(3, MessageType::MsgRequestVote, 6) };
    assert!(group.step(message(1, MessageType::MsgHeartbeat, 5)));
    assert_eq!(group.leader(), Some(1));
    // A transferee with a stale log announces a newer term. The follower forgets the leader but honours its lease.
    let transferee = message(4, MessageType::MsgRequestVote, 6);
    assert!(group.step(Message { context: CAMPAIGN_TRANSFER.into(), ..transferee }));
    assert_eq!(group.leader(), None);
    group.step(asks());
    assert_eq!(group.status().vote, 0);
    (0..TICKS).for_each(|_| group.tick());
    group.step(asks());
    assert_eq!(group.status().vote, 3);
}

/// Builds a leader's append message. The entry at `BASE` has term 1.
fn append(first: u64, count: u64, term: u64) -> Message {
    let entry = |index| Entry { index, term, ..Entry::default() };
    Message {
        index: first - 1,
        log_term: if first == BASE + 1 { 1 } else { term },
        entries: (first..first + count).map(entry).collect::<Vec<_>>().into(),
        ..message(1, MessageType::MsgAppend, term)
    }
}

#[test]
fn entries_that_the_log_has_no_more_are_answered() {
    let mut group = follower();
    let message = Message { log_term: 1, term: 5, ..append(BASE - 3, 5, 1) };
    assert!(group.step(message));
}

/// An in-memory log whose first record has position 2.
#[derive(Default)]
struct Records(Vec<(RecordKind, Vec<u8>)>);

impl Journal for Records {
    type Error = std::convert::Infallible;

    fn append(&mut self, kind: RecordKind, payload: &[u8]) -> Result<LogPlace, Self::Error> {
        self.0.push((kind, payload.to_vec()));
        Ok(LogPlace(self.0.len() as u64 + 1))
    }
}

#[test]
fn a_log_that_ends_with_replaced_entries_leads_up_to_them() {
    let (mut group, mut records) = (follower(), Records::default());
    let take = |group: &mut Group, records: &mut Records, message| {
        assert!(group.step(message));
        group.turn(records).expect("the log works");
        records.0.len() as u64 + 1
    };
    take(&mut group, &mut records, append(BASE + 1, 4, 5));
    let written = group.compact(BASE, &mut records).expect("the log works");
    let last_kept = take(&mut group, &mut records, append(BASE + 5, 1, 5));
    // A new leader overwrites these entries. The log is truncated, and the node crashes before it syncs the new ones.
    take(&mut group, &mut records, append(BASE + 1, 5, 6));
    let needed = group.needed_from(written).0;
    let mut restoring = Restoring::new(BASE);
    for place in needed..=last_kept {
        let (kind, payload) = &records.0[place as usize - 2];
        restoring.take(*kind, LogPlace(place), payload).expect("nothing is missing");
    }
    assert_eq!(restoring.end().0, BASE + 5);
}
