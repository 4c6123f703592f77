//! Read-only sessions on a follower. They see a consistent, recent state, including schema changes, and cannot write.

use std::time::{Duration, Instant};

use cairn_tests::server::free_port;
use cairn_tests::{Client, Cluster};

/// Repeats a query until the replica has caught up.
fn until(client: &mut Client, query: &str, wanted: &str) {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        let answer = client.run(query);
        if answer.1.is_none()
            && answer.0.iter().any(|answer| answer.rows.iter().any(|row| row[0].as_deref() == Some(wanted)))
        {
            return;
        }
        assert!(Instant::now() < deadline, "{query} does not answer {wanted}: {answer:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[test]
fn follower_serves_read_only_queries() {
    // An election before the kill would end both sessions.
    let mut cluster = Cluster::start_with(3, &[("cluster.election_timeout_ms", "3000")]);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let port = free_port();
    cluster.instances[follower].set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
    cluster.instances[follower].kill();
    cluster.instances[follower].restart().expect("the instance restarts");
    cluster.wait_until_healthy(3);

    let mut writer = cluster.connect(leader);
    writer.ok(
        "create table a (id int primary key, v int not null); insert into a select i, 0 from generate_series(1, 100) i",
    );
    let mut reader = Client::connect(port).expect("it takes readers");
    until(&mut reader, "select count(*) from a where v = 0", "100");
    assert_eq!(reader.ok("select pg_is_in_recovery()").value(), "t");
    assert_eq!(reader.ok("show in_hot_standby").value(), "on");
    assert_eq!(reader.ok("show transaction_read_only").value(), "on");
    assert_eq!(reader.run("insert into a values (0, 0)").1.expect("a follower rejects writes").code, "25006");
    // From the third query on, a large table is read from the column cache.
    writer.ok("create table many (id int primary key, v int); insert into many select generate_series(1, 30000), 1");
    for round in 1..=5 {
        writer.ok(&format!("update many set v = 0 where id = {round}; delete from many where id = 100 + {round}"));
        until(&mut reader, "select sum(v) from many", &(30_000 - 2 * round).to_string());
    }
    let file = cluster.instances[follower].data().with_extension("csv");
    std::fs::write(&file, "id,n\n5,2\n6,3\n").expect("write a file");
    let joined = format!("select sum(n) from a join read_csv('{}') f using (id)", file.display());
    assert_eq!(reader.ok(&joined).value(), "5");
    assert_eq!(reader.run("begin read write").1.expect("a follower rejects read-write transactions").code, "0A000");

    // A transaction keeps its snapshot. The next one sees the new rows, columns and tables.
    reader.ok("begin isolation level repeatable read");
    assert_eq!(reader.ok("select sum(v) from a").value(), "0");
    writer.ok("update a set v = 1");
    until(&mut Client::connect(port).expect("a second reader"), "select sum(v) from a", "100");
    assert_eq!(reader.ok("select sum(v) from a").value(), "0");
    reader.ok("commit");
    until(&mut reader, "select sum(v) from a", "100");
    writer.ok("alter table a add w text default 'new'; create table b as select id from a where id < 8");
    until(&mut reader, "select count(*) from b", "7");
    assert_eq!(reader.ok("select w from a where id = 5").value(), "new");
    // A large commit, which a background thread reads first, also updates the catalog.
    writer.ok("create table large as select i, repeat('x', 100) from generate_series(1, 20000) i");
    until(&mut reader, "select count(*) from large", "20000");

    // A rebuilt index has no entries at an older snapshot.
    writer.ok("create index on a (v); update a set v = id");
    until(&mut reader, "select id from a where v = 7", "7");
    reader.ok("begin isolation level repeatable read; select id from a where v = 7");
    writer.ok("reindex table a; update a set v = 1");
    until(&mut Client::connect(port).expect("a second reader"), "select count(*) from a where v = 1", "100");
    assert_eq!(reader.err("select id from a where v = 7"), "40001");
    reader.ok("rollback");

    // Replicated DDL does not wait for a query that is running.
    for executor in ["short", "analytics"] {
        writer.ok("create table gone as select generate_series(1, 3) id");
        until(&mut reader, "select count(*) from gone", "3");
        reader.ok(&format!("begin; set local cairn.executor = {executor}"));
        reader.ok("declare c cursor for select i from generate_series(1, 500000) i union all table gone; fetch c");
        writer.ok("drop table gone");
        until(&mut Client::connect(port).expect("a second reader"), "select to_regclass('gone') is null", "t");
        match reader.query("move all in c") {
            Ok(_) => assert_eq!(reader.ok("fetch last from c").value(), "3", "{executor}"),
            Err(error) => assert_eq!(error.code, "40001", "{executor}: {error}"),
        }
        reader.ok("rollback");
    }

    // A follower disconnects its readers when it becomes the leader. The port then serves the latest data.
    cluster.instances[leader].kill();
    let other = (leader + 2) % 3;
    cluster.instances[other].kill();
    cluster.instances[other].restart().expect("the instance restarts");
    let mut writer = cluster.connect(follower);
    writer.ok("insert into a values (1000, 7)");
    let deadline = Instant::now() + Duration::from_secs(20);
    let mut reader = loop {
        match Client::connect(port) {
            Ok(client) => break client,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
    };
    until(&mut reader, "select v from a where id = 1000", "7");
}

#[test]
fn a_follower_that_is_elected_ends_the_transactions_of_its_readers() {
    let (mut cluster, mut ports) = (Cluster::default(), Vec::new());
    for _ in 0..3 {
        let (mut instance, port) = (cluster.another(3), free_port());
        instance.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
        instance.set_parameter("cluster.election_timeout_ms", "3000");
        cluster.admit(instance);
        ports.push(port);
    }
    cluster.wait_until_healthy(3);
    let leader = cluster.leader();
    cluster.connect(leader).ok("create table a as select generate_series(1, 100) id");
    let mut readers = Vec::new();
    for follower in [(leader + 1) % 3, (leader + 2) % 3] {
        for rest in ["", "declare c cursor for table a; fetch c"] {
            let mut reader = Client::connect(ports[follower]).expect("it takes readers");
            until(&mut reader, "select count(*) from a", "100");
            reader.ok(&format!("begin isolation level repeatable read read only; select sum(id) from a; {rest}"));
            readers.push(reader);
        }
    }
    cluster.instances[leader].kill();
    let elected = cluster.leader();
    // The readers' table locks would block this.
    cluster.connect(elected).ok("set lock_timeout = '20s'; update a set id = -id; alter table a add n int");
    assert!(!cluster.instances[elected].stderr().contains("panicked"), "{}", cluster.instances[elected].stderr());
}
