//! Two-phase commit: the state of a prepared transaction, its visibility, and that only a decision ends it.

use std::sync::Arc;

use cairn_base::{CommitOutcome, LogIndex};
use cairn_engine_api::{KeyRange, Persisted};
use cairn_txn::*;

use crate::engines;
use crate::world::*;

fn at(name: &str) -> PreparedAt {
    PreparedAt { space: T, key: format!("!{name}").into_bytes() }
}

fn try_prepare(world: &mut World, mut txn: Txn, name: &str) -> Result<Commit, TxnError> {
    let draft = world.shard.draft_prepare(&mut txn, at(name), name.as_bytes().to_vec());
    world.shard.prepare(txn, draft.encode())
}

fn prepare(world: &mut World, txn: Txn, name: &str) {
    try_prepare(world, txn, name).unwrap();
}

fn decide(world: &mut World, name: &str, decision: Decision) {
    world.shard.decide(&at(name), decision).unwrap();
}

/// Asserts that the commit waits for a prepared transaction, and returns its ticket.
fn undecided(world: &mut World, result: Result<Commit, TxnError>) -> (Ticket, Unfinished) {
    match result {
        Err(TxnError::Undecided(ticket)) => (ticket, world.shard.take_unfinished().unwrap()),
        other => panic!("{other:?} instead of a wait"),
    }
}

/// Returns the rows of a table, excluding those that store prepared transactions.
fn rows(world: &mut World, space: SpaceId) -> Vec<String> {
    let reader = world.rw(Isolation::ReadCommitted);
    let range = KeyRange::from(b"a");
    let rows = world.rows(&reader, space, range, Direction::Forward);
    world.shard.abort(reader);
    rows
}

#[test]
fn a_prepared_transaction_is_unseen_and_keeps_its_locks_until_it_is_decided() {
    for decision in [Decision::Commit, Decision::Abort] {
        let mut world = World::new();
        world.seed(T, &[("a", "old")]);
        let mut txn = world.rw(Isolation::Serializable);
        world.put(&mut txn, T, "a", "new");
        world.put(&mut txn, S, "b", "new");
        prepare(&mut world, txn, "x");
        world.settle();
        assert_eq!((rows(&mut world, T), rows(&mut world, S)), (vec!["a=old".to_owned()], vec![]));
        let mut other = world.rw(Isolation::ReadCommitted);
        let Lock::Queued(ticket) = world.lock(&mut other, T, "a").unwrap() else { panic!("the row is locked") };
        decide(&mut world, "x", decision);
        assert!(world.events().contains(&Event::Granted(ticket)));
        world.shard.abort(other);
        world.settle();
        let expected = match decision {
            Decision::Commit => (vec!["a=new".to_owned()], vec!["b=new".to_owned()]),
            Decision::Abort => (vec!["a=old".to_owned()], vec![]),
        };
        assert_eq!((rows(&mut world, T), rows(&mut world, S)), expected);
        // No trace of the transaction remains in the shard or the table.
        let reader = world.ro();
        assert_eq!(world.all(&reader, T).len(), 1);
        assert_eq!(world.shard.undecided(), 0);
        assert!(matches!(world.shard.decide(&at("x"), decision), Err(TxnError::NotPrepared)));
    }
}

#[test]
fn what_it_has_read_stays_as_it_is() {
    for decision in [Decision::Commit, Decision::Abort] {
        let mut world = World::new();
        world.seed(T, &[("a", "1"), ("b", "1")]);
        // Write skew: each reads both rows and changes one.
        let mut txn = world.rw(Isolation::Serializable);
        assert_eq!(world.rows(&txn, T, KeyRange::from(b"a"), Direction::Forward).len(), 2);
        world.put(&mut txn, T, "a", "0");
        let mut other = world.rw(Isolation::Serializable);
        assert_eq!(world.rows(&other, T, KeyRange::from(b"a"), Direction::Forward).len(), 2);
        world.put(&mut other, T, "b", "0");
        prepare(&mut world, txn, "x");
        let result = world.shard.commit(other);
        let (ticket, unfinished) = undecided(&mut world, result);
        assert_eq!(rows(&mut world, T), ["a=1", "b=1"]);
        decide(&mut world, "x", decision);
        assert!(world.events().contains(&Event::Granted(ticket)));
        let result = world.shard.resume_commit(unfinished);
        match decision {
            Decision::Commit => assert!(is_serialization(result)),
            Decision::Abort => drop(result.unwrap()),
        }
        assert_eq!(rows(&mut world, T), if decision == Decision::Commit { ["a=0", "b=1"] } else { ["a=1", "b=0"] });
    }
}

#[test]
fn a_commit_without_conflicts_does_not_wait() {
    let mut world = World::new();
    world.seed(T, &[("a", "1"), ("b", "1")]);
    let mut txn = world.rw(Isolation::Serializable);
    assert!(world.get(&txn, T, "a").is_some());
    world.put(&mut txn, T, "c", "1");
    prepare(&mut world, txn, "x");
    let mut other = world.rw(Isolation::Serializable);
    assert!(world.get(&other, T, "c").is_none(), "who reads what it will write comes before it");
    world.put(&mut other, T, "b", "2");
    world.commit(other);
    decide(&mut world, "x", Decision::Commit);
    assert_eq!(rows(&mut world, T), ["a=1", "b=2", "c=1"]);
}

/// Prepared transactions may be decided in any order, so neither of two may depend on the other.
#[test]
fn who_would_depend_on_a_decision_is_not_prepared_before_it() {
    for reads_first in [true, false] {
        let mut world = World::new();
        world.seed(T, &[("a", "1"), ("b", "1")]);
        let mut txns = [world.rw(Isolation::Serializable), world.rw(Isolation::Serializable)];
        let (reader, writer) = (usize::from(!reads_first), usize::from(reads_first));
        assert!(world.get(&txns[reader], T, "a").is_some());
        world.put(&mut txns[reader], T, "b", "2");
        world.put(&mut txns[writer], T, "a", "2");
        let [first, second] = txns;
        prepare(&mut world, first, "first");
        let result = try_prepare(&mut world, second, "second");
        let (_, unfinished) = undecided(&mut world, result);
        decide(&mut world, "first", Decision::Abort);
        world.shard.resume_commit(unfinished).unwrap();
        decide(&mut world, "second", Decision::Commit);
        assert_eq!(rows(&mut world, T), if reads_first { ["a=2", "b=1"] } else { ["a=1", "b=2"] });
    }
}

#[test]
fn no_space_goes_under_what_it_has_written() {
    fn writer(world: &mut World) -> Txn {
        let mut txn = world.rw(Isolation::ReadCommitted);
        world.put(&mut txn, S, "a", "1");
        txn
    }
    fn dropper(world: &mut World) -> Txn {
        let mut txn = world.rw(Isolation::ReadCommitted);
        world.shard.drop_space(&mut txn, S).unwrap();
        txn
    }
    let mut world = World::new();
    let txn = writer(&mut world);
    prepare(&mut world, txn, "writes");
    let txn = dropper(&mut world);
    assert!(is_serialization(world.shard.commit(txn)));
    let txn = dropper(&mut world);
    assert!(is_serialization(try_prepare(&mut world, txn, "drops")));
    decide(&mut world, "writes", Decision::Commit);
    assert_eq!(rows(&mut world, S), ["a=1"]);

    let txn = dropper(&mut world);
    prepare(&mut world, txn, "drops");
    let txn = writer(&mut world);
    assert!(is_serialization(try_prepare(&mut world, txn, "writes")));
    decide(&mut world, "drops", Decision::Commit);
    world.settle();
    assert_eq!(world.shard.poisoned(), None);
}

#[test]
fn a_commit_that_is_given_up_while_it_waits_leaves_nothing() {
    let mut world = World::new();
    world.seed(T, &[("a", "1")]);
    let txn = world.rw(Isolation::Serializable);
    assert!(world.get(&txn, T, "a").is_some());
    prepare(&mut world, txn, "x");
    let mut other = world.rw(Isolation::Serializable);
    world.put(&mut other, T, "a", "2");
    let result = world.shard.commit(other);
    let (_, unfinished) = undecided(&mut world, result);
    drop(unfinished);
    world.shard.tick();
    decide(&mut world, "x", Decision::Commit);
    assert_eq!(rows(&mut world, T), ["a=1"]);
    assert_eq!((world.shard.stats().locks, world.shard.stats().snapshots), (0, 0));
}

#[test]
fn a_log_that_refuses_decides_nothing() {
    let mut world = World::new();
    let mut txn = world.rw(Isolation::Serializable);
    world.put(&mut txn, T, "a", "1");
    prepare(&mut world, txn, "x");
    for decision in [Decision::Commit, Decision::Abort] {
        world.log.borrow_mut().refuse = Some(CommitOutcome::DidNotHappen);
        assert!(matches!(world.shard.decide(&at("x"), decision), Err(TxnError::LogRefused { .. })));
        assert_eq!(world.shard.undecided(), 1);
    }
    world.log.borrow_mut().refuse = None;
    decide(&mut world, "x", Decision::Commit);
    assert_eq!(rows(&mut world, T), ["a=1"]);
}

/// Recovers a shard from the log, including its prepared transactions.
fn restarted(records: Vec<(LogIndex, Vec<u8>)>, names: &[&str]) -> World {
    let (fast, slow) = (Arc::new(engines::in_memory()), Arc::new(engines::on_disk(true)));
    let mut world = World::bare(ShardConfig::default(), fast, slow, Persisted::default());
    for (index, record) in &records {
        world.shard.replay(record, *index).unwrap();
    }
    world.log.borrow_mut().records = records;
    for name in names {
        let mut txn = world.shard.begin(Isolation::ReadCommitted, Access::ReadOnly).unwrap();
        world.shard.begin_statement(&mut txn).unwrap();
        let mut body = Vec::new();
        let mut cursor = world.shard.scan(&txn, T, KeyRange::ALL, Direction::Forward).unwrap();
        let mut parts = 0;
        while let Some(entry) = cursor.next().unwrap() {
            if entry.key.starts_with(&at(name).key) {
                match parts {
                    0 => assert_eq!(entry.value, name.as_bytes()),
                    _ => body.extend_from_slice(entry.value),
                }
                parts += 1;
            }
        }
        drop(cursor);
        world.shard.abort(txn);
        world.shard.restore_prepared(at(name), &body).unwrap();
    }
    world
}

#[test]
fn after_a_restart_it_holds_what_it_held() {
    let mut world = World::new();
    world.seed(T, &[("a", "1"), ("b", "1")]);
    let mut txn = world.rw(Isolation::Serializable);
    assert!(world.get(&txn, T, "b").is_some());
    world.put(&mut txn, T, "a", "2");
    world.shard.put_fresh(&mut txn, S, b"k7", b"fresh").unwrap();
    // Too large for a single row.
    let long = "x".repeat(3 << 20);
    world.put(&mut txn, S, "long", &long);
    prepare(&mut world, txn, "x");

    let mut world = restarted(world.log.take().records, &["x"]);
    assert_eq!(rows(&mut world, T), ["a=1", "b=1"]);
    assert_eq!(world.shard.last_undecided_key(S), Some(&b"long"[..]));
    let mut other = world.rw(Isolation::Serializable);
    assert!(matches!(world.lock(&mut other, T, "a"), Ok(Lock::Queued(_))));
    world.shard.restart_statement(&mut other).unwrap();
    world.put(&mut other, T, "b", "2");
    let result = world.shard.commit(other);
    let (_, unfinished) = undecided(&mut world, result);
    decide(&mut world, "x", Decision::Commit);
    world.shard.resume_commit(unfinished).unwrap();
    assert_eq!(rows(&mut world, T), ["a=2", "b=2"]);

    // The decision is in the log, too.
    let mut world = restarted(world.log.take().records, &[]);
    assert_eq!(rows(&mut world, T), ["a=2", "b=2"]);
    assert_eq!(rows(&mut world, S), ["k7=fresh".to_owned(), format!("long={long}")]);
    let reader = world.ro();
    assert_eq!(world.all(&reader, T).len(), 2);
}

/// The prepared transaction may have been acknowledged before `b` changed, so a reader of `b` must not miss it.
#[test]
fn a_snapshot_that_has_moved_past_it_is_validated_without_writes() {
    for (key, is_decided, commits) in [("a", false, false), ("a", true, false), ("c", false, true), ("c", true, true)] {
        let mut world = World::new();
        world.seed(T, &[("a", "old"), ("b", "old"), ("c", "old")]);
        let mut reader = world.rw(Isolation::Serializable);
        assert_eq!(world.get(&reader, T, key).as_deref(), Some("old"));
        let mut first = world.rw(Isolation::Serializable);
        world.put(&mut first, T, "a", "new");
        prepare(&mut world, first, "x");
        world.seed(T, &[("b", "new")]);
        world.next(&mut reader);
        assert_eq!(world.lock(&mut reader, T, "b").unwrap(), Lock::Granted);
        assert_eq!(world.get(&reader, T, "b").as_deref(), Some("new"));
        if is_decided {
            decide(&mut world, "x", Decision::Commit);
        }
        match world.shard.commit(reader) {
            Ok(_) => assert!(commits, "{key}, {is_decided}"),
            Err(error) => assert!(!commits && matches!(error, TxnError::Serialization(_)), "{key}: {error}"),
        }
    }
}

#[test]
fn a_large_commit_logs_its_decision_row_and_timestamp_in_one_record() {
    let mut world = World::new();
    let mut txn = world.rw(Isolation::Serializable);
    for key in 0..30 {
        world.put(&mut txn, T, &key.to_string(), &"x".repeat(100_000));
    }
    Parts::put_stamped(&mut txn, T, b"decision".to_vec(), b"00000000shards");
    let mut encoded = world.shard.take_writes(&mut txn).unwrap().encode();
    encoded.set_file(LargeRecordFile { file: 1, checksum: 0, needless: None });
    let commit = world.shard.commit_encoded(txn, encoded).unwrap();

    let (index, logged) = world.log.borrow().records.last().unwrap().clone();
    assert_eq!(commit.wait, Some(index));
    let row = [&b"decision"[..], &commit.at.0.to_be_bytes()[..], &b"shards"[..]].concat();
    assert!(logged.ends_with(&row));
}

#[test]
fn a_column_read_from_a_late_commit_conflicts_with_its_reversal() {
    let mut world = World::new();
    world.seed(T, &[("k", "1")]);
    let mut part = world.rw(Isolation::Serializable);
    world.put(&mut part, T, "k", "2");
    let draft = world.shard.draft_prepare(&mut part, at("part"), Vec::new()).into_timed_part(true);
    world.shard.prepare(part, draft.encode()).unwrap();
    world.seed(T, &[("other", "1")]);
    let (mut txn, snapshot) = (world.rw(Isolation::Serializable), world.shard.newest());
    Parts::read_at(&mut world.shard, &mut txn, snapshot, snapshot).unwrap();
    Parts::commit(&mut world.shard, &at("part"), snapshot, None).unwrap();
    txn.see_parts(true);
    assert_eq!(crate::extension::first_byte(&world, &txn, "k"), Some(b'2'));
    world.seed(T, &[("k", "1")]);
    world.put(&mut txn, T, "copy", "2");
    assert!(is_serialization(world.shard.commit(txn)));
}
