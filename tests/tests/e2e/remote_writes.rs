//! DML and DDL on remote tables are atomic and respect read-only transactions.

use std::thread;

use cairn_tests::{Client, Tiers, eventually};

fn tables(client: &mut Client) {
    client.ok("create table here (id int primary key, balance int not null)");
    client.ok("create table there (id int primary key, balance int not null) in tier cold");
    for table in ["here", "there"] {
        client.ok(&format!("insert into {table} select i, 100 from generate_series(1, 8) i"));
    }
}

/// A row on one replica set violates the change, and the rows on the other do not.
#[test]
fn ddl_applies_to_all_replica_sets_or_none() {
    let mut tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table far (id int primary key, v int, u int) distributed by (id) in tier hot");
    client.ok("insert into far select i, 1, i from generate_series(1, 20) i");
    for change in [
        "alter table far alter v set not null",
        "alter table far add check (id < 21)",
        "alter table far add column w int default 5, add check (v is not null)",
        "alter table far add foreign key (id) references far (id), add constraint k check (id < 21)",
    ] {
        // These ids are distributed over both replica sets.
        for id in 21..25 {
            client.ok(&format!("insert into far values ({id}, null, 0)"));
            client.err(change);
            client
                .ok("delete from far where id > 20; insert into far select i, null, i from generate_series(30, 49) i");
            assert_eq!(client.ok("select * from far where id = 40").text(), "40,null,40", "{change}");
            client.ok("delete from far where id > 20");
        }
    }
    let all = "select count(*) from far";
    let count = client.ok(all).value().to_owned();
    tiers.remote[1].instances[0].kill();
    for change in ["truncate far", "delete from far", "alter table far add column gone int"] {
        client.err(change);
    }
    tiers.remote[1].instances[0].restart().expect("the server restarts");
    eventually(30, "all rows are there", || client.query(all).is_ok_and(|answer| answer.value() == count));
    assert_eq!(client.ok("truncate far").tag, "TRUNCATE TABLE");
    assert_eq!(client.ok(all).value(), "0");
}

/// UPDATE and DELETE of remote rows can join tables on other replica sets.
#[test]
fn remote_updates_and_deletes_can_join_other_tables() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table far (id int primary key, v int, u text unique) distributed by (id) in tier hot");
    client.ok("create table near (id int primary key, v int)");
    let changes = [
        ("update far set v = far.v + near.v, u = null from near where near.id = far.id and near.v > 2", "UPDATE 3"),
        ("update far x set v = (select sum(v) from near where near.id > x.id)", "UPDATE 5"),
        ("delete from far where id in (select id from near where v = 4)", "DELETE 1"),
        ("delete from far using near a, near b where a.id = far.id and b.id < 4 and a.id < 3", "DELETE 2"),
        ("with w as (select id from near where v > $1) delete from far using w where w.id = far.id", "DELETE 1"),
    ];
    for level in ["read committed", "repeatable read", "serializable"] {
        client.ok(&format!("set default_transaction_isolation = '{level}'"));
        client.ok("truncate far, near");
        client.ok("insert into near select i, i from generate_series(1, 5) i");
        client.ok("insert into far select i, 10, 'u' || i from generate_series(1, 5) i");
        for (change, tag) in changes {
            assert_eq!(client.ok(&change.replace("$1", "4")).tag, tag, "{level}: {change}");
        }
        assert_eq!(client.ok("select * from far").text(), "3,9,null", "{level}");
    }

    // RETURNING can use the new row and the joined rows.
    client.ok(
        "truncate far, near; insert into near values (1, 1), (2, 2); insert into far values (1, 5, 'a'), (2, 6, 'b')",
    );
    let returned = [
        (
            "update far x set v = x.v + n.v from near n where n.id = x.id and n.id = 2 returning x.*, n.v * 10 as ten, upper(u)",
            "2,8,b,20,B",
        ),
        ("delete from far where id in (select id from near where v = 1) returning id, v + $1", "1,6"),
        ("delete from far using near where near.v = 77 returning far.id", ""),
    ];
    for (change, rows) in returned {
        assert_eq!(client.ok(&change.replace("$1", "1")).text(), rows, "{change}");
    }

    // Concurrent updates are not lost.
    client.ok("truncate far, near; insert into near values (1, 1); insert into far values (1, 0)");
    let port = tiers.coordinator.port();
    let add = move || {
        let mut client = Client::connect(port).expect("a connection");
        client.ok("set default_transaction_isolation = 'read committed'");
        (0..50).for_each(|_| drop(client.ok("update far set v = far.v + near.v from near where near.id = far.id")));
    };
    let adding: Vec<_> = (0..3).map(|_| thread::spawn(add)).collect();
    adding.into_iter().for_each(|one| one.join().expect("it adds"));
    assert_eq!(client.ok("select v from far").value(), "150");
}

/// Statements sent between an error and ROLLBACK TO do not affect the work before the savepoint.
#[test]
fn work_before_a_savepoint_survives_errors() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    tables(&mut client);
    for statement in
        ["", "select 1", "select 1/0", "delete from there", "nonsense", "savepoint s", "rollback to nowhere"]
    {
        let half = "set balance = balance - 1";
        client.ok(&format!("begin; update here {half}; update there {half}; savepoint s"));
        assert_eq!(client.err("select 1/0"), "22012");
        if !statement.is_empty() {
            client.query(statement).expect_err(statement);
        }
        client.ok("rollback to s; commit");
        assert_eq!(
            client.ok("select sum(here.balance - there.balance) from here join there using (id)").value(),
            "0",
            "{statement}"
        );
    }
}

#[test]
fn read_only_transactions_cannot_write_remote_tables() {
    let tiers = Tiers::start(&[]);
    let mut client = tiers.coordinator.connect();
    client.ok("create table far (id int primary key, v int) in tier cold");
    client.ok("insert into far values (1, 1), (2, 2)");
    let writes = [
        "insert into far values (3, 3)",
        "update far set v = 0",
        "delete from far",
        "with gone as (delete from far returning id) select * from gone",
        "select * from far for update",
        "truncate far",
        "explain analyze delete from far",
    ];
    for write in writes {
        for begin in ["begin read only", "begin isolation level serializable read only; select 1 from far"] {
            client.run(begin);
            assert_eq!(client.err(write), "25006", "{write}");
            client.ok("rollback");
        }
        client.ok("set default_transaction_read_only = on");
        assert_eq!(client.err(write), "25006", "{write}");
        client.ok("set default_transaction_read_only = off");
    }
    assert_eq!(client.ok("select sum(v) from far").value(), "3");
}
