//! Sequence ranges. `CAIRN_CRASHES` sets the number of kills.

use std::collections::BTreeSet;

use cairn_tests::{Client, Failure, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::start;

const TICKET: &str = "create table ticket (owner int, id bigserial) distributed by (owner) in tier hot";

fn insert(client: &mut Client, rows: usize) -> Result<Vec<i64>, Failure> {
    let answer = client.query(&format!("insert into ticket values {} returning id", vec!["(1)"; rows].join(", ")))?;
    Ok(answer.rows.iter().flatten().flatten().map(|id| id.parse().expect("a number")).collect())
}

#[test]
fn setval_and_alter_sequence_revoke_ranges() {
    let (cluster, mut admin) = start();
    admin.ok(TICKET);
    let mut client = cluster.connect_accepted(1);
    let mut ids = insert(&mut client, 20).unwrap();
    // The advisory lock runs this statement on the catalog shard.
    ids.push(client.ok("select nextval('ticket_id_seq') from pg_advisory_xact_lock(1)").value().parse().unwrap());
    (0..10).for_each(|_| ids.extend(insert(&mut client, 2).unwrap()));
    assert!(ids.is_sorted_by(|a, b| a < b), "a session's values increase: {ids:?}");
    assert_eq!(client.ok("select currval('ticket_id_seq')").value(), ids[40].to_string());

    admin.ok("select setval('ticket_id_seq', 5000)");
    assert_eq!(insert(&mut client, 2).unwrap(), [5001, 5002]);
    admin.ok("alter sequence ticket_id_seq increment by 10");
    let ids = insert(&mut client, 2).unwrap();
    assert_eq!(ids[1] - ids[0], 10);
    admin.ok("alter sequence ticket_id_seq restart with 1 maxvalue 21");
    assert_eq!(insert(&mut client, 3).unwrap(), [1, 11, 21]);
    assert_eq!(insert(&mut client, 1).unwrap_err().code, "2200H");
}

#[test]
fn no_value_repeats_after_kills() {
    let (mut cluster, mut admin) = start();
    admin.ok(TICKET);
    let (mut rng, mut seen) = (StdRng::seed_from_u64(seed()), BTreeSet::new());
    for round in 0..=number("CAIRN_CRASHES", 3) as usize {
        for instance in &cluster.instances {
            eventually(60, "an insert commits", || {
                let rows = rng.random_range(1..100);
                let ids = instance.try_connect().ok().and_then(|mut client| insert(&mut client, rows).ok());
                ids.iter().flatten().for_each(|id| assert!(seen.insert(*id), "{id} was returned twice"));
                ids.is_some()
            });
        }
        cluster.instances[round % 3].kill();
        cluster.instances[round % 3].restart().expect("the instance restarts");
    }
}
