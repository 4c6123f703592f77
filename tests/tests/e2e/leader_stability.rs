//! A healthy replica set keeps its leader and bounds its memory, and a change of leader is quick and explained.
//!
//! | long form | test |
//! |---|---|
//! | `CAIRN_UPDATE_MB=3000` | `memory_levels_off_under_updates` |
//! | `CAIRN_COPY_ROWS=2000000 CAIRN_COPY_RUNS=10` | `a_large_copy_causes_no_election` |
//! | `CAIRN_SIGTERM_RUNS=20 CAIRN_STALL_MS=1000` | `sigterm_of_the_leader_does_not_wait_for_connecting_clients` |

use std::collections::VecDeque;
use std::io::{BufWriter, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use cairn_tests::client::failure;
use cairn_tests::relay::Relay;
use cairn_tests::vitals::Vitals;
use cairn_tests::{Client, Cluster, Failure, Server, Tiers, eventually, number};

const TIMEOUT: Duration = Duration::from_secs(120);
const TERM: &str = "select max(term) from cairn_raft";
const LEADER_CHANGE: &str = "57P01: terminating connection due to a leader change";

fn term(client: &mut Client) -> u64 {
    client.ok(TERM).value().parse().expect("a number")
}

fn patient(mut client: Client) -> Client {
    client.set_timeout(TIMEOUT);
    client
}

fn followers(leader: usize) -> [usize; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}

/// The error with which the server has terminated an idle session.
fn termination(client: &mut Client) -> Failure {
    failure(&client.read().expect("an error before the connection closes").body)
}

/// Sets a flag when dropped, so that background threads also end after a failed assertion.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn memory_levels_off_under_updates() {
    let cluster = Cluster::start_stable(3);
    let mut client = patient(cluster.connect(cluster.leader()));
    client.ok("create table t (id int primary key, n int, body text)");
    client.ok("insert into t select id, 0, repeat(md5(id::text), 62) from generate_series(0, 19999) id");
    // Both followers have received a snapshot; the backup receives another one, and never acknowledges an entry.
    let directory = tempfile::tempdir().expect("a directory");
    cluster.command(&["backup", directory.path().join("backup").to_str().expect("UTF-8")]).expect("a backup");
    let vitals: Vec<Vitals> = cluster.instances.iter().map(|instance| Vitals::new(instance.pid())).collect();
    let mut peaks = [0; 3];
    // Each statement updates 4 MB.
    for statement in 0..number("CAIRN_UPDATE_MB", 600) / 4 {
        let first = statement % 10 * 2_000;
        client.ok(&format!("update t set n = n + 1 where id between {first} and {first} + 1999"));
        for (peak, vitals) in peaks.iter_mut().zip(&vitals) {
            *peak = (vitals.memory_bytes() >> 20).max(*peak);
        }
        assert!(peaks.iter().all(|peak| *peak < 700), "{peaks:?} MiB after {} MB", 4 * statement);
    }
    println!("peak memory of the instances: {peaks:?} MiB");
}

#[test]
fn a_large_copy_causes_no_election() {
    let rows = number("CAIRN_COPY_ROWS", 100_000);
    let file = tempfile::NamedTempFile::new().expect("a file");
    let mut writer = BufWriter::new(file.as_file());
    (0..rows).for_each(|id| writeln!(writer, "{id}\t{}\t{}\t{id:045}", id % 1_000, id % 7).expect("written"));
    writer.flush().expect("written");
    let cluster = Cluster::start(3);
    let leader = &cluster.instances[cluster.leader()];
    let (mut client, mut small_writer) = (patient(leader.connect()), patient(leader.connect()));
    client.ok("create table small (n int)");
    let before = term(&mut client);
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = SetOnDrop(&done);
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                small_writer.ok("insert into small values (1)");
                thread::sleep(Duration::from_millis(10));
            }
        });
        for run in 0..number("CAIRN_COPY_RUNS", 1) {
            client.ok("create table large (id int primary key, a int, b int, note text)");
            let output = leader.psql(&["-c", &format!("\\copy large from '{}'", file.path().display())]);
            assert!(output.status.success(), "run {run}: {output:?}");
            assert_eq!(client.ok("select count(*) from large").value(), rows.to_string());
            client.ok("drop table large");
            assert_eq!(term(&mut client), before, "run {run}");
        }
    });
}

/// Stops the main thread of a server until it is dropped, as a long computation would. Its other threads keep running.
struct BusyCore(libc::pid_t);

impl BusyCore {
    /// Fails where the machine forbids ptrace.
    fn of(server: &Server) -> std::io::Result<Self> {
        let pid = libc::pid_t::try_from(server.pid()).expect("process ids fit");
        let null = std::ptr::null_mut::<libc::c_void>();
        // SAFETY: these requests read and write no memory. The process is our child, and this wait only consumes the
        // notification of the stop.
        let stopped = unsafe {
            libc::ptrace(libc::PTRACE_SEIZE, pid, null, null) == 0
                && libc::ptrace(libc::PTRACE_INTERRUPT, pid, null, null) == 0
                && libc::waitpid(pid, std::ptr::null_mut(), 0) == pid
        };
        if stopped { Ok(Self(pid)) } else { Err(std::io::Error::last_os_error()) }
    }
}

impl Drop for BusyCore {
    fn drop(&mut self) {
        let null = std::ptr::null_mut::<libc::c_void>();
        // SAFETY: this request reads and writes no memory.
        unsafe { libc::ptrace(libc::PTRACE_DETACH, self.0, null, null) };
    }
}

#[test]
fn busy_cores_cause_no_election() {
    let cluster = Cluster::start(3);
    let leader = cluster.leader();
    let mut client = cluster.connect(leader);
    client.ok("create table t (n int)");
    let before = term(&mut client);
    for busy in [&followers(leader)[..], &[leader]] {
        let cores: Vec<BusyCore> = match busy.iter().map(|nth| BusyCore::of(&cluster.instances[*nth])).collect() {
            Ok(cores) => cores,
            Err(error) => return eprintln!("SKIPPED: ptrace is not available: {error}"),
        };
        // Longer than the longest election timeout.
        thread::sleep(Duration::from_millis(2_500));
        drop(cores);
        client.ok("insert into t values (1)");
        assert_eq!(term(&mut client), before);
    }
}

#[test]
fn entries_are_sent_once_over_a_slow_network() {
    let mut cluster = Cluster::bootstrap(2);
    let mut follower = cluster.another(2);
    let relay = Relay::to(cluster.peers[1]);
    follower.set_parameter("instance.iproto.advertise", &format!("127.0.0.1:{}", relay.port));
    cluster.admit(follower);
    cluster.wait_until_healthy(2);
    let mut client = patient(cluster.connect(0));
    client.ok("create table t (id int primary key, body text)");
    // The relay delays each 64 KiB, so many heartbeats overtake these 10 MB.
    relay.delay(Duration::from_millis(10));
    let before = relay.bytes();
    client.ok("insert into t select id, repeat(md5(id::text), 62) from generate_series(1, 5000) id");
    // Any duplicates are ahead of this entry.
    client.ok("insert into t values (0, '')");
    let sent = relay.bytes() - before;
    assert!((9_900_000..12_000_000).contains(&sent), "{sent} bytes");
}

/// Opens connections and keeps the newest ones, as a pool does.
fn keep_connecting(port: u16, done: &AtomicBool) {
    let mut pool = VecDeque::new();
    while !done.load(Ordering::Relaxed) {
        pool.extend(Client::connect(port));
        if pool.len() > 10 {
            pool.pop_front();
        }
        thread::sleep(Duration::from_millis(2));
    }
}

#[test]
fn sigterm_of_the_leader_does_not_wait_for_connecting_clients() {
    // The default limit only distinguishes a leadership transfer from the ten seconds that a shutdown grants its
    // sessions.
    let stall_max = Duration::from_millis(number("CAIRN_STALL_MS", 8_000));
    let mut cluster = Cluster::start(3);
    cluster.connect(0).ok("create table t (n int)");
    for run in 0..number("CAIRN_SIGTERM_RUNS", 2) {
        let leader = cluster.leader();
        let ports = followers(leader).map(|nth| cluster.instances[nth].port());
        let mut idle = cluster.connect(followers(leader)[0]);
        let before = term(&mut idle);
        // In every second run, a client that does not read its result delays the end of its session.
        let mut not_reading = cluster.connect(leader);
        if run % 2 == 0 {
            not_reading.ask("select repeat('x', 10000) from generate_series(1, 3000)");
        }
        let done = AtomicBool::new(false);
        let stall = thread::scope(|scope| {
            let _stop = SetOnDrop(&done);
            for port in [ports, ports].concat() {
                let done = &done;
                scope.spawn(move || keep_connecting(port, done));
            }
            thread::sleep(Duration::from_millis(300));
            let signalled = Instant::now();
            cluster.instances[leader].signal(libc::SIGTERM);
            assert_eq!(termination(&mut idle).to_string(), LEADER_CHANGE);
            let commits = |mut client: Client| {
                let answer = client.query(&format!("insert into t values (1); {TERM}"));
                answer.is_ok_and(|answer| answer.value() != before.to_string())
            };
            eventually(60, "the next leader commits", || Client::connect(ports[1]).is_ok_and(commits));
            signalled.elapsed()
        });
        println!("run {run}: first commit after {stall:?}");
        assert!(stall < stall_max, "run {run}: {stall:?}");
        assert!(cluster.instances[leader].wait_for_end().success());
        assert!(cluster.instances[leader].stderr().contains("reason=shutting down"));
        cluster.instances[leader].restart().expect("restarts");
        cluster.wait_until_healthy(3);
    }
}

#[test]
fn a_leader_logs_why_it_stepped_down_and_tells_its_clients() {
    let cluster = Cluster::start(3);
    let signal = |instances: &[usize], signal| instances.iter().for_each(|nth| cluster.instances[*nth].signal(signal));
    let logs = |nth: usize, text: &str| eventually(60, text, || cluster.instances[nth].stderr().contains(text));
    let leader = cluster.leader();
    let mut idle = cluster.connect(leader);
    signal(&followers(leader), libc::SIGSTOP);
    assert_eq!(termination(&mut idle).to_string(), LEADER_CHANGE);
    logs(leader, "reason=quorum lost: no response from default_1_");
    signal(&followers(leader), libc::SIGCONT);
    cluster.wait_until_healthy(3);

    let leader = cluster.leader();
    cluster.connect(leader).ok("select 1");
    signal(&[leader], libc::SIGSTOP);
    cluster.connect(followers(leader)[0]).ok("select 1");
    signal(&[leader], libc::SIGCONT);
    logs(leader, " reported term ");
    let started_election = |nth: &usize| cluster.instances[*nth].stderr().contains("no heartbeat from the leader");
    assert!(followers(leader).iter().any(started_election));
}

#[test]
fn a_longer_election_timeout_tolerates_a_longer_pause() {
    let refused = Server::prepare(&["cluster.election_timeout_ms=100"]).refused();
    assert!(refused.contains("must be from 800 to 30000"), "{refused}");
    let cluster = Cluster::start_with(3, &[("cluster.election_timeout_ms", "10000")]);
    let leader = cluster.leader();
    let mut client = cluster.connect(leader);
    let before = term(&mut client);
    cluster.instances[leader].signal(libc::SIGSTOP);
    thread::sleep(Duration::from_millis(2_500));
    cluster.instances[leader].signal(libc::SIGCONT);
    assert_eq!(term(&mut client), before);
}

#[test]
fn a_failed_transfer_leaves_a_working_leader() {
    // With this timeout, the frozen target still counts as online when the transfer starts.
    let cluster = Cluster::start_with(3, &[("cluster.election_timeout_ms", "5000")]);
    cluster.connect(0).ok("create table t (n int)");
    cluster.instances[1].signal(libc::SIGSTOP);
    let failed = cluster.ask(0, &["transfer-leadership", "default_1_2"]).expect_err("the target is frozen");
    assert!(failed.contains("leadership transfer did not complete"), "{failed}");
    let mut client = cluster.connect(0);
    client.ok("insert into t values (1)");
    let before = term(&mut client);
    // The target now receives the request to start an election, which is obsolete.
    cluster.instances[1].signal(libc::SIGCONT);
    assert_eq!(cluster.connect(1).ok("select count(*) from t").value(), "1");
    assert_eq!(term(&mut client), before);
}

/// A client locks a row through `forwarder`, which then freezes. `direct` must get the lock.
fn assert_locks_are_released(forwarder: &Server, direct: &mut Client) {
    direct.ok("create table locked (id int primary key, n int); insert into locked values (1, 0)");
    let mut forwarded = forwarder.connect();
    forwarded.ok("begin; update locked set n = 100");
    forwarder.signal(libc::SIGSTOP);
    direct.ok("set lock_timeout = '60s'");
    assert_eq!(direct.ok("update locked set n = n + 1 returning n").value(), "1");
    forwarder.signal(libc::SIGCONT);
    let reported = termination(&mut forwarded);
    assert!(reported.code == "57P01" && reported.message.contains("stopped responding"), "{reported}");
}

#[test]
fn locks_of_clients_of_a_frozen_follower_are_released() {
    let cluster = Cluster::start(3);
    let leader = cluster.leader();
    let [frozen, healthy] = followers(leader);
    let mut bystander = cluster.connect(healthy);
    assert_locks_are_released(&cluster.instances[frozen], &mut patient(cluster.connect(leader)));
    assert_eq!(bystander.ok("select n from locked").value(), "1");
}

#[test]
fn locks_of_clients_of_a_frozen_tier_instance_are_released() {
    let tiers = Tiers::start_with(&["cold", "warm"], &[]);
    let mut direct = patient(tiers.coordinator.connect());
    // A replica set forwards its clients once it stores a table of the database.
    direct.ok("create table c (id int primary key) in tier cold");
    direct.ok("create table w (id int primary key) in tier warm");
    // They learn of these commits asynchronously.
    drop((tiers.connect_directly(0), tiers.connect_directly(1)));
    let mut bystander = tiers.remote[1].connect(0);
    assert_locks_are_released(&tiers.remote[0].instances[0], &mut direct);
    assert_eq!(bystander.ok("select n from locked").value(), "1");
}

#[test]
fn the_log_reports_what_recovery_replayed() {
    let mut cluster = Cluster::bootstrap(2);
    let mut client = cluster.connect(0);
    client.ok("create table t (id int primary key)");
    client.ok("checkpoint");
    for id in 0..25 {
        client.ok(&format!("insert into t values ({id})"));
    }
    cluster.instances[0].restart().expect("recovers");
    let log = cluster.instances[0].stderr();
    let line = log.lines().rfind(|line| line.contains("recovery complete")).expect("a report");
    let field = |name: &str| -> u64 {
        let value = line.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no {name} in {line}"))
    };
    // Only a later WAL record shows that an entry is committed. The new cluster may also have committed its own.
    assert_eq!(field("undecided_entries"), 1, "{line}");
    assert!((24..field("wal_records")).contains(&field("replayed_transactions")), "{line}");
}
