//! Replication with three replicas: any instance may fail at any time without losing an acknowledged commit.
//! `CAIRN_CRASHES` (5) sets the number of kills.

use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::faults::Faults;
use cairn_tests::full_disk::{FillDisk, Preloaded};
use cairn_tests::pairs::{self, WriteOutcomes};
use cairn_tests::{Client, Cluster, ENGINES, Server, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const WRITERS: usize = 3;

/// Chooses the instances to kill: usually the leader, sometimes a random instance, and sometimes all three.
fn victims(cluster: &Cluster, rng: &mut StdRng) -> Vec<usize> {
    match rng.random_range(0..6) {
        0 => vec![0, 1, 2],
        1 | 2 => vec![rng.random_range(0..3)],
        _ => vec![cluster.leader()],
    }
}

#[test]
fn killing_instances_loses_no_acknowledged_commit() {
    let kills = number("CAIRN_CRASHES", 5);
    let seed = seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::start(3);
    pairs::create(&cluster);
    let mut reported = WriteOutcomes::default();
    let mut all_at_once = 0;
    for kill in 0..kills as usize {
        let (stop, commits) = (AtomicBool::new(false), AtomicUsize::new(0));
        let victims = if kill == 0 { vec![0, 1, 2] } else { victims(&cluster, &mut rng) };
        all_at_once += usize::from(victims.len() > 1);
        let wait_for_commits = |than: usize| {
            let deadline = Instant::now() + Duration::from_secs(60);
            while commits.load(Ordering::Relaxed) < than + 3 {
                assert!(Instant::now() < deadline, "commits have stopped: {}", cluster.status());
                thread::sleep(Duration::from_millis(10));
            }
        };
        let outcomes: Vec<WriteOutcomes> = thread::scope(|scope| {
            let write = |writer| {
                scope.spawn({
                    let (cluster, stop, commits) = (&cluster, &stop, &commits);
                    move || pairs::write(cluster, writer + kill * WRITERS, seed, stop, commits)
                })
            };
            let writers: Vec<_> = (0..WRITERS).map(write).collect();
            wait_for_commits(0);
            thread::sleep(Duration::from_millis(rng.random_range(0..500)));
            victims.iter().for_each(|victim| cluster.instances[*victim].signal(libc::SIGKILL));
            if victims.len() == 1 {
                // The other two must elect a leader and continue.
                wait_for_commits(commits.load(Ordering::Relaxed));
            }
            stop.store(true, Ordering::Relaxed);
            writers.into_iter().map(|writer| writer.join().expect("the thread does not panic")).collect()
        });
        outcomes.into_iter().for_each(|outcomes| reported.add(outcomes));
        for victim in victims {
            cluster.instances[victim].restart().unwrap_or_else(|error| panic!("the instance did not restart: {error}"));
        }
        cluster.wait_until_healthy(3);
        if kill % 50 == 49 || kill + 1 == kills as usize {
            reported.assert_durable(&cluster);
            println!("{} kills, {all_at_once} of all at once, {} rows", kill + 1, reported.committed.len());
        }
    }
}

#[test]
fn single_node_becomes_a_cluster_and_a_wiped_instance_rejoins() {
    let mut cluster = Cluster::default();
    let mut first = cluster.another(1);
    first.restart().expect("alone");
    let mut client = first.connect();
    for engine in ENGINES {
        client.ok(&format!("create table {engine}_t (id int primary key, v text) using {engine}"));
        client.ok(&format!("create index on {engine}_t (v)"));
        client.ok(&format!("insert into {engine}_t select n, 'row ' || n from generate_series(1, 20000) n"));
    }
    first.kill();
    first.set_parameter("cluster.default_replication_factor", "3");
    first.restart().expect("founds a cluster with its data");
    cluster.instances.push(first);
    for _ in 0..2 {
        let mut another = cluster.another(3);
        another.restart().expect("joins");
        cluster.instances.push(another);
    }
    cluster.wait_until_healthy(3);
    // The last instance loses its disk.
    cluster.instances[2].kill();
    std::fs::remove_dir_all(cluster.instances[2].data()).expect("removed");
    cluster.instances[2].restart().expect("joins as a new instance");
    cluster.wait_until_healthy(3);
    assert!(cluster.status().contains("default_1_4"), "a number is never used again:\n{}", cluster.status());
    // Each clean shutdown transfers the leadership. Repeat until the newest instance leads.
    while cluster.leader() != 2 {
        let leader = cluster.leader();
        assert!(cluster.instances[leader].terminate().success());
        cluster.instances[leader].restart().expect("the instance restarts");
        cluster.wait_until_healthy(3);
    }
    let mut client = cluster.connect(2);
    for engine in ENGINES {
        let found = client.ok(&format!("select count(*), max(id) filter (where v = 'row 777') from {engine}_t"));
        assert_eq!(found.text(), "20000,777", "{engine}");
    }
}

#[test]
fn replication_factor_changes_under_load() {
    let mut cluster = Cluster::bootstrap(2);
    for _ in 0..3 {
        let mut another = cluster.another(0);
        another.restart().expect("joins");
        cluster.instances.push(another);
    }
    cluster.wait_until_healthy(2);
    assert_eq!(cluster.status().matches("  spare ").count(), 2, "{}", cluster.status());
    let mut client = cluster.connect(0);
    for engine in ENGINES {
        client.ok(&format!("create table {engine}_t (id int primary key) using {engine}"));
    }
    let (stop, commits) = (AtomicBool::new(false), AtomicUsize::new(0));
    let reported = thread::scope(|scope| {
        let writer = scope.spawn(|| pairs::write(&cluster, 0, 1, &stop, &commits));
        for copies in [3, 1, 4] {
            let output = cluster.command(&["replication-factor", &copies.to_string()]).expect("the command succeeds");
            assert!(output.contains(&format!("replication factor is now {copies}.")), "{output}");
            cluster.wait_until_healthy(copies);
            let before = commits.load(Ordering::Relaxed);
            eventually(60, "commits continue", || commits.load(Ordering::Relaxed) > before + 3);
        }
        stop.store(true, Ordering::Relaxed);
        writer.join().expect("the thread does not panic")
    });
    assert!(
        reported.unknown.is_empty() && reported.committed.len() > 10,
        "{} commits, no answer to {:?}",
        reported.committed.len(),
        reported.unknown
    );
    assert_eq!(client.ok("select count(*) from memtx_t").value(), reported.committed.len().to_string());
    // A spare instance takes over the vote of an instance that stays down.
    cluster.command(&["copies", "3"]).expect("the command succeeds");
    cluster.wait_until_healthy(3);
    let voter = (0..4).find(|nth| {
        let address = format!("127.0.0.1:{} ", cluster.peers[*nth]);
        cluster.status().lines().any(|line| line.contains("  follower ") && line.contains(&address))
    });
    let voter = voter.expect("two follow");
    cluster.instances[voter].kill();
    cluster.until("  spare     offline");
    cluster.instances[voter].restart().expect("the instance restarts");
    cluster.wait_until_healthy(3);
    let refused = cluster.command(&["copies", "0"]).expect_err("none is too few");
    assert!(refused.contains("replication factor must be between 1 and 9"), "{refused}");
}

/// Runs a statement and returns its SQLSTATE, an empty string on success, or `lost` if the connection broke without a
/// response.
fn ended(client: &mut Client, text: &str) -> String {
    let mut code = String::new();
    if client.send(b'Q', &[text.as_bytes(), &[0]].concat()).is_err() && code.is_empty() {
        // The server may have sent an error before it closed the connection.
        code = "lost".to_owned();
    }
    loop {
        match client.read() {
            Ok(message) if message.kind == b'E' => code = cairn_tests::client::failure(&message.body).code,
            Ok(message) if message.kind == b'Z' => return code,
            Ok(_) => {}
            Err(_) => return if code.is_empty() { "lost".to_owned() } else { code },
        }
    }
}

#[test]
fn commit_in_flight_gets_its_outcome_after_a_leader_change() {
    let mut cluster = Cluster::start(3);
    cluster.connect(0).ok("create table t (id int primary key)");
    for forgotten in [false, true] {
        let base = if forgotten { 100 } else { 0 };
        let leader = cluster.leader();
        let others: Vec<usize> = (0..3).filter(|nth| *nth != leader).collect();
        let mut clients: Vec<Client> = (0..4).map(|_| cluster.instances[leader].connect()).collect();
        let mut idle = cluster.instances[leader].connect();
        // Instances can be slow to start on a busy machine.
        clients.iter_mut().for_each(|client| client.set_timeout(Duration::from_secs(300)));
        idle.ok("begin");
        others.iter().for_each(|nth| cluster.instances[*nth].signal(libc::SIGSTOP));
        let insert = |(nth, client): (usize, &mut Client)| {
            (base + nth, ended(client, &format!("insert into t values ({})", base + nth)))
        };
        let reported: Vec<(usize, String)> = thread::scope(|scope| {
            let writers: Vec<_> = clients.iter_mut().enumerate().map(|one| scope.spawn(move || insert(one))).collect();
            thread::sleep(Duration::from_millis(500));
            if forgotten {
                // The followers never receive these rows and continue without them.
                cluster.instances[leader].signal(libc::SIGSTOP);
                for nth in &others {
                    cluster.instances[*nth].restart().expect("the instance restarts");
                }
                while cluster.ask(others[0], &["status"]).is_err() {}
                cluster.instances[leader].signal(libc::SIGCONT);
            } else {
                thread::sleep(Duration::from_secs(2));
                others.iter().for_each(|nth| cluster.instances[*nth].signal(libc::SIGCONT));
            }
            writers.into_iter().map(|writer| writer.join().expect("the thread does not panic")).collect()
        });
        assert_eq!(ended(&mut idle, "select 1"), "57P01", "an idle session receives the reason for its termination");
        cluster.wait_until_healthy(3);
        let mut client = cluster.connect(leader);
        for (id, code) in &reported {
            let found = client.ok(&format!("select count(*) from t where id = {id}")).text();
            let expected = if code.is_empty() { "1" } else { "0" };
            assert!(
                ["", "40001", "57P01"].contains(&code.as_str()) && found == expected,
                "{found} rows after {reported:?}"
            );
        }
        let certain = reported.iter().any(|(_, code)| code == if forgotten { "40001" } else { "" });
        assert!(certain, "{reported:?}");
    }
}

#[test]
fn survivor_of_a_lost_quorum_can_be_recovered() {
    let mut cluster = Cluster::start(3);
    cluster.connect(0).ok("create table t as select n from generate_series(1, 1000) n");
    // The commit needed only two of the instances.
    let caught_up = "select count(*) from cairn_raft where behind = 0";
    eventually(60, "all instances have the table", || cluster.connect(0).ok(caught_up).value() == "3");
    let recover = |server: &Server, more: &[&str]| {
        let mut command = cairn_tests::server::command(&cairn_tests::server::binary());
        let output = command.args(["recover", "--data-dir"]).arg(server.data()).args(more).output().expect("run");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    };
    let refused = recover(&cluster.instances[2], &["--force"]).expect_err("it runs");
    assert!(refused.contains("in use") || refused.contains("another"), "{refused}");
    cluster.instances.iter_mut().for_each(Server::kill);
    let reported = recover(&cluster.instances[2], &[]).expect("says what it would do");
    assert!(reported.contains("Nothing was changed") && reported.contains("default_1_1, default_1_2"), "{reported}");
    let reported = recover(&cluster.instances[2], &["--force"]).expect("done");
    assert!(reported.contains("only instance of a new cluster"), "{reported}");
    cluster.instances[2].restart().expect("starts alone");
    assert_eq!(cluster.connect(2).ok("select count(*), sum(n) from t").text(), "1000,500500");
    // An old member is rejected until its data is removed, and then joins as a new one.
    let peer = format!("127.0.0.1:{}", cluster.peers[2]);
    cluster.instances[0].set_parameter("instance.peer", &peer);
    wait_for_log(&mut cluster.instances[0], "belongs to a different cluster");
    std::fs::remove_dir_all(cluster.instances[0].data()).expect("removed");
    cluster.instances[0].restart().expect("joins");
    cluster.until("2 of 3 replicas");
    assert_eq!(cluster.connect(0).ok("select count(*) from t").value(), "1000");
}

#[test]
fn wiped_first_instance_rejoins_instead_of_bootstrapping() {
    let mut cluster = Cluster::start(3);
    cluster.connect(0).ok("create table t as select generate_series(1, 100) id");
    cluster.instances[0].kill();
    std::fs::remove_dir_all(cluster.instances[0].data()).expect("removed");
    cluster.instances[0].restart().expect("joins as a new instance");
    assert_eq!(cluster.connect(0).ok("select count(*) from t").value(), "100");
    cluster.wait_until_healthy(3);
}

#[test]
fn views_show_the_replicas() {
    let cluster = Cluster::start_stable(2);
    let alone = Server::start(&[]);
    let mut single = alone.connect();
    assert_eq!(single.ok("select name, role, online from cairn_instance").text(), "i1,leader,t");
    assert_eq!(single.ok("select leader, copies, copies_wanted from cairn_replicaset").text(), "i1,1,1");
    assert_eq!(single.ok("select instance, term, behind from cairn_raft").text(), "i1,null,0");
    assert_eq!(single.ok("select count(*) from pg_stat_replication").value(), "0");
    let primary =
        "select pg_is_in_recovery(), current_setting('transaction_read_only'), current_setting('in_hot_standby')";
    for nth in 0..2 {
        let mut client = cluster.connect(nth);
        let instances = client.ok("select name, role from cairn_instance order by 1").text();
        let roles: Vec<&str> = instances.split([',', ';']).collect();
        assert!(roles.contains(&"leader") && roles.contains(&"follower"), "{instances}");
        assert_eq!(client.ok("select copies, copies_wanted from cairn_replicaset").text(), "2,2");
        assert_eq!(client.ok("select replicas, replication_factor from cairn_replicaset").text(), "2,2");
        let addresses = "select count(*) from cairn_instance \
            where iproto_address = instances_at and pg_address = clients_at and iproto_address <> pg_address";
        assert_eq!(client.ok(addresses).value(), "2");
        assert_eq!(
            client.ok("select count(*) from cairn_raft where votes and term > 0 and last_index > 0").value(),
            "2"
        );
        let streams =
            "select state, sync_state, client_addr, replay_lsn <= pg_current_wal_lsn() + 1 from pg_stat_replication";
        assert_eq!(client.ok(streams).text(), "streaming,quorum,127.0.0.1,t");
        // Every port forwards to the leader, so clients always see a primary.
        assert_eq!(client.ok(primary).text(), "f,off,off");
        for wanted in ["read-write", "primary", "prefer-standby"] {
            let target = format!("host=127.0.0.1 port={} target_session_attrs={wanted}", cluster.instances[nth].port());
            let output = cluster.instances[nth].psql(&["-d", &target, "-Atc", "select 1"]);
            assert_eq!(String::from_utf8_lossy(&output.stdout), "1\n", "{wanted}: {output:?}");
        }
    }
}

#[test]
fn rejected_joins_explain_the_reason() {
    let mut cluster = Cluster::bootstrap(2);
    let refuses = |cluster: &mut Cluster, key: &str, value: &str, reason: &str| {
        let mut instance = cluster.another(2);
        instance.set_parameter(key, value);
        let reported = instance.refused();
        assert!(reported.contains(reason), "{key}={value}: {reported}");
    };
    refuses(&mut cluster, "cluster.name", "other", "the name of this cluster is demo, not other");
    refuses(&mut cluster, "instance.iproto.listen", "0.0.0.0:0", "a non-loopback address requires authentication");
    refuses(&mut cluster, "instance.iproto.listen", "nowhere", "cannot listen on nowhere");
    refuses(&mut cluster, "instance.name", "default_1_1", "instance default_1_1 already exists");
    let secret = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(secret.path(), "a secret of enough bytes\n").expect("written");
    refuses(&mut cluster, "cluster.secret_file", secret.path().to_str().unwrap(), "secret does not match");
    std::fs::write(secret.path(), "short").expect("written");
    refuses(&mut cluster, "cluster.secret_file", secret.path().to_str().unwrap(), "too short");
    std::fs::set_permissions(secret.path(), std::fs::Permissions::from_mode(0o644)).expect("changed");
    refuses(&mut cluster, "cluster.secret_file", secret.path().to_str().unwrap(), "is accessible to other users");
    refuses(&mut cluster, "cluster.secret_file", "/nowhere/secret", "copy it from the instance that founded");
    // Joining would hide the instance's existing data.
    let mut alone = cluster.another(2);
    let peer = format!("127.0.0.1:{}", cluster.peers[0]);
    alone.set_parameter("instance.peer", "");
    alone.restart().expect("alone");
    alone.kill();
    alone.set_parameter("instance.peer", &peer);
    assert!(alone.refused().contains("holds data of its own"));
    // The rejected instances have not affected the cluster.
    cluster.connect(0).ok("select 1");
    assert!(cluster.instances[0].is_running());
}

/// Starts an instance that cannot proceed, and waits until it has logged `reason`.
fn wait_for_log(instance: &mut Server, reason: &str) {
    let mut process = instance.command(0).spawn().expect("the cairn binary can be run");
    let deadline = std::time::Instant::now() + Duration::from_secs(30);
    while !instance.stderr().contains(reason) {
        assert!(std::time::Instant::now() < deadline, "waited for {reason:?}, but:\n{}", instance.stderr());
        thread::sleep(Duration::from_millis(50));
    }
    // The process may have exited already.
    let _ = process.kill();
    process.wait().expect("it was started here");
}

#[test]
fn misconfigured_instance_does_not_affect_the_cluster() {
    let mut cluster = Cluster::start_stable(2);
    cluster.connect(0).ok("create table t (id int primary key)");
    // The peer address belongs to another service.
    let mut lost = cluster.another(0);
    lost.set_parameter("instance.peer", &format!("127.0.0.1:{}", cluster.instances[0].port()));
    wait_for_log(&mut lost, "timed out: it hangs, requires TLS, or is not a Cairn instance");
    // Its clock is a year ahead.
    let mut early = cluster.another(0);
    Faults::new(&mut early);
    early.set_environment("CLOCK_AHEAD", "31536000");
    wait_for_log(&mut early, "minutes ahead of that of its peer");
    // Its directory is in use.
    let ended = cluster.instances[1].command(0).status().expect("the cairn binary can be run");
    assert_eq!(ended.code(), Some(1));
    assert!(cluster.instances[1].stderr().contains("in use by another cairn server"));
    cluster.connect(1).ok("insert into t values (1)");
}

#[test]
fn instance_with_a_full_disk_exits_and_the_others_continue() {
    let mut cluster = Cluster::default();
    let mut disk = None;
    for nth in 0..3 {
        let mut instance = cluster.another(3);
        if nth == 0 {
            instance.set_parameter("instance.wal.device", "portable");
            instance.set_parameter("instance.wal.segment_bytes", "1M");
            disk = Some(Preloaded::new(&mut instance));
        }
        instance.restart().expect("starts");
        cluster.instances.push(instance);
    }
    let disk = disk.expect("the first one's");
    cluster.wait_until_healthy(3);
    let mut client = cluster.connect(1);
    client.ok("create table t (id int primary key, v text storage external)");
    disk.fill();
    let mut committed = 0;
    for id in 1.. {
        assert!(id < 1_000, "the disk is never full");
        if client.query(&format!("insert into t select {id}, repeat('x', 100000)")).is_ok() {
            committed = id;
        } else {
            client = cluster.connect(1);
        }
        if !cluster.instances[0].is_running() {
            break;
        }
    }
    assert!(cluster.instances[0].stderr().contains("No space left"), "{}", cluster.instances[0].stderr());
    let found = cluster.connect(1).ok(&format!("select count(*) from t where id <= {committed}"));
    assert_eq!(found.value(), committed.to_string());
    disk.free();
    cluster.instances[0].restart().expect("there is space again");
    cluster.wait_until_healthy(3);
}

#[test]
fn bootstrap_generates_the_secret() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("secret");
    let mut cluster = Cluster::default();
    for _ in 0..2 {
        let mut instance = cluster.another(2);
        instance.set_parameter("cluster.secret_file", file.to_str().expect("UTF-8"));
        instance.restart().expect("starts");
        cluster.instances.push(instance);
    }
    let mode = std::fs::metadata(&file).expect("it is there").permissions().mode();
    assert_eq!((mode & 0o777, std::fs::read(&file).expect("readable").len()), (0o600, 65));
    let refused = cluster.ask(0, &["status"]).expect_err("without the secret");
    assert!(refused.contains("secret does not match"), "{refused}");
    let status = cluster.ask(0, &["status", "--secret-file", file.to_str().expect("UTF-8")]);
    assert!(status.expect("with it").contains("default_1_2"));
}

#[test]
fn garbage_on_the_peer_port_is_harmless() {
    use std::io::{Read, Write};
    let mut cluster = Cluster::bootstrap(2);
    let mut rng = StdRng::seed_from_u64(1);
    for length in [0, 1, 15, 16, 17, 100, 5_000] {
        let mut stream = std::net::TcpStream::connect(("127.0.0.1", cluster.peers[0])).expect("it listens");
        let garbage: Vec<u8> = (0..length).map(|_| rng.random()).collect();
        // The server may have closed the connection already.
        let _ = stream.write_all(&garbage);
        let _ = stream.shutdown(std::net::Shutdown::Write);
        let _ = stream.read_to_end(&mut Vec::new());
    }
    cluster.connect(0).ok("select 1");
    assert!(cluster.instances[0].is_running());
    let standalone = Server::start(&[]);
    let output = cairn_tests::server::command(&cairn_tests::server::binary())
        .args(["status", "--peer", &format!("127.0.0.1:{}", standalone.port())])
        .output()
        .expect("run");
    let reported = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && reported.contains("not a Cairn instance"), "{reported}");
}

#[test]
fn commands_give_a_hint_when_no_instance_listens() {
    let directory = tempfile::tempdir().expect("a directory");
    let copy = directory.path().join("copy");
    let copy = copy.to_str().expect("UTF-8");
    let mut cluster = Cluster::bootstrap(1);
    let address = format!("127.0.0.1:{}", cluster.peers[0]);
    for command in [&["status"][..], &["copies", "3"], &["backup", copy]] {
        let reported = cluster.ask(0, command).expect_err("it is a node that is alone");
        assert!(reported.contains(&format!("no instance listens at {address}")), "{command:?}: {reported}");
        assert!(reported.contains("its own address as --peer"), "{command:?}: {reported}");
    }
    let node = &mut cluster.instances[0];
    node.kill();
    node.set_parameter("instance.peer", &address);
    node.restart().expect("it becomes a cluster of one");
    cluster.wait_until_healthy(1);
}
