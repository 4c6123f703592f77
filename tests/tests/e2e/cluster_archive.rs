//! Point-in-time restore from an archive, across a leader change, a crash of the archiver and a truncated last file.

use std::fs::OpenOptions;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use cairn_tests::{Client, Cluster, ENGINES, Server, Traffic, eventually, files, seed, server};

use crate::replicated_shards::retried;

/// `cairn archive`, killed when it is dropped.
struct Archiver(Child);

impl Archiver {
    fn start(cluster: &Cluster, peer: usize, archive: &Path) -> Self {
        Self::with_options(cluster, peer, archive, &[])
    }

    fn with_options(cluster: &Cluster, peer: usize, archive: &Path, options: &[&str]) -> Self {
        let mut command = server::command(&server::binary());
        command.arg("archive").arg(archive).args(["--peer", &format!("127.0.0.1:{}", cluster.peers[peer])]);
        Self(command.args(options).stdout(Stdio::null()).spawn().expect("the cairn binary can be run"))
    }
}

impl Drop for Archiver {
    fn drop(&mut self) {
        self.0.kill().expect("it runs");
        self.0.wait().expect("it has ended");
    }
}

/// Runs `cairn restore`. Returns its standard output, or its standard error on failure.
fn restore(archive: &Path, into: &Path, until: Option<&str>) -> Result<String, String> {
    let mut command = server::command(&server::binary());
    command.arg("restore").arg(archive).arg(into).args(until.map(|until| format!("--until={until}")));
    let output = command.output().expect("the cairn binary can be run");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Restores an archive and starts a node on the result.
fn restored_node(archive: &Path, until: Option<&str>) -> Server {
    let mut node = Server::prepare(&[]);
    let reported = restore(archive, &node.data(), until).expect("it can be restored");
    assert!(reported.contains("everything that was committed by"), "{reported}");
    node.restart().expect("it opens");
    node
}

/// Returns the contents of both tables.
fn contents(client: &mut Client) -> String {
    let [one, other] = ENGINES.map(|engine| format!("(select string_agg(id || v, ',' order by id) from {engine}_t)"));
    client.ok(&format!("select {one} || ' ' || {other}")).value().to_owned()
}

fn write(client: &mut Client, id: u32) {
    let [one, other] = ENGINES;
    client.ok(&format!(
        "begin; insert into {one}_t values ({id}, 'x'); insert into {other}_t values ({id}, 'y'); commit"
    ));
}

fn now(client: &mut Client) -> String {
    client.ok("select clock_timestamp() at time zone 'utc'").value().to_owned()
}

/// Waits until the archive contains this row. It queries the table that is never dropped, because the archive may still
/// end at any earlier point.
fn until_archived(archive: &Path, id: u32) {
    eventually(60, "the archive has the newest row", || {
        let mut node = restored_node(archive, None);
        let found = node.connect().ok(&format!("select count(*) from vinyl_t where id = {id}")).value() == "1";
        node.kill();
        found
    });
}

fn parts(archive: &Path) -> Vec<PathBuf> {
    let entries = archive.read_dir().expect("an archive").map(|entry| entry.expect("an entry").path());
    entries.filter(|path| path.join("START").exists()).collect()
}

#[test]
fn restores_any_point_in_time() {
    let mut cluster = Cluster::start(3);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let archive = directory.path().join("archive");
    let mut client = cluster.connect(0);
    for engine in ENGINES {
        client.ok(&format!("create table {engine}_t (id int primary key, v text) using {engine}"));
    }
    write(&mut client, 1);
    let archiver = Archiver::start(&cluster, 0, &archive);
    eventually(60, "the archive begins", || archive.exists() && !parts(&archive).is_empty());
    write(&mut client, 2);
    // This commit spans several Raft entries.
    client.ok("create table large as select i, repeat(md5(i::text), 20) as v from generate_series(1, 5000) i");
    let before = now(&mut client);
    let expected = contents(&mut client);
    client.ok("drop table memtx_t, large; update vinyl_t set v = 'gone'");
    client.ok("create table memtx_t (id int primary key, v text) using memtx");
    write(&mut client, 3);

    // The leader crashes, and the archiver continues with its successor.
    let leader = cluster.leader();
    cluster.instances[leader].kill();
    let mut client = cluster.connect((leader + 1) % 3);
    write(&mut client, 4);
    until_archived(&archive, 4);

    // The archiver crashes, and the end of its last write is lost.
    drop(archiver);
    let part = parts(&archive).pop().expect("one");
    let last = files::files(&part.join("log"), "log").pop().expect("a file");
    let length = last.metadata().expect("it is there").len();
    OpenOptions::new().write(true).open(&last).and_then(|file| file.set_len(length - 7)).expect("it can be cut");
    write(&mut client, 5);
    let archiver = Archiver::start(&cluster, (leader + 1) % 3, &archive);
    until_archived(&archive, 5);
    drop(archiver);
    assert_eq!(parts(&archive).len(), 1, "nothing was missing, so no new part began");

    let then = restored_node(&archive, Some(&before));
    let mut then = then.connect();
    assert_eq!(contents(&mut then), expected);
    assert_eq!(then.ok("select count(*), sum(length(v)) from large").text(), "5000,3200000");
    write(&mut then, 6);
    let newest = restored_node(&archive, None);
    assert_eq!(contents(&mut newest.connect()), contents(&mut client));

    let refused = |until: &str| restore(&archive, &directory.path().join("none"), Some(until)).expect_err("refused");
    assert!(refused("2001-01-01").contains("the archive begins at 20"));
    assert!(refused("tomorrow or so").contains("invalid input syntax for type timestamp with time zone"));
    let no_archive = restore(directory.path(), &directory.path().join("none"), None).expect_err("refused");
    assert!(no_archive.contains("is not an archive"), "{no_archive}");

    assert!(refused("now").contains("the last reachable time is 20"));
    // Corruption in the middle of a file is distinguished from a truncated end.
    let last = files::files(&part.join("log"), "log").pop().expect("a file");
    let mut bytes = std::fs::read(&last).expect("it can be read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&last, bytes).expect("it can be written");
    let reported = restore(&archive, &directory.path().join("rest"), None).expect("what is before it");
    assert!(reported.contains("is damaged at byte"), "{reported}");
}

#[test]
fn restores_a_sharded_cluster_to_a_point_in_time() {
    let mut cluster = Cluster::with_hot_tier(1);
    cluster.add_hot();
    cluster.until("hot/1: 1 copy.");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let archive = directory.path().join("archive");
    let archiver = Archiver::start(&cluster, 0, &archive);
    let traffic = Traffic::begin(cluster.instances[0].port(), seed());
    // A replica set joins while the archiver is running.
    cluster.add_hot();
    let mut client = cluster.connect(0);
    let halves = "select count(*) from cairn_share where buckets = 1500 and tablename = 'purse'";
    eventually(60, "each has half", || client.ok(halves).value() == "2");
    let mut tries = 0;
    eventually(60, "the archive has a consistent point of both replica sets", || {
        tries += 1;
        let newest = restore(&archive, &directory.path().join(format!("newest-{tries}")), None);
        newest.is_ok_and(|reported| reported.contains("on all replica sets (in tiers: hot/1, hot/2)"))
    });
    traffic.goes_on();
    let target_time = now(&mut client);
    let before: u32 = client.ok("select count(*) from sent").value().parse().expect("a number");
    traffic.goes_on();
    drop(traffic);
    client.ok("truncate purse, received; drop table stair");
    let mut tries = 0;
    let then = loop {
        tries += 1;
        let then = directory.path().join(format!("then-{tries}"));
        match restore(&archive, &then, Some(&target_time)) {
            Ok(reported) => {
                assert!(reported.contains("on all replica sets (in tiers: hot/1, hot/2)"), "{reported}");
                break then;
            }
            reported => assert!(tries < 100, "{reported:?}"),
        }
        std::thread::sleep(std::time::Duration::from_millis(200));
    };
    drop(archiver);
    let transfers = Traffic::check(&mut Cluster::from_backup(&then, 2).connect(0));
    assert!((1..=before).contains(&transfers), "{transfers} of {before}");
}

/// Elections and membership changes append Raft entries after the newest commit.
#[test]
fn restores_shards_that_are_idle_after_an_election() {
    let mut cluster = Cluster::with_hot_tier(2);
    cluster.add_hot();
    cluster.add_hot();
    cluster.until("hot/1: 2 copies.");
    let mut client = cluster.connect(0);
    client.ok("create table t (id int primary key) distributed by (id) in tier hot");
    client.ok("insert into t select generate_series(1, 50)");
    // Background commits follow a write, and must precede the election.
    std::thread::sleep(std::time::Duration::from_secs(2));
    cluster.instances[1].kill();
    cluster.instances[1].restart().expect("it restarts");
    cluster.until("hot/1: 2 copies.");

    let directory = tempfile::tempdir().expect("a temporary directory");
    let [archive, restored] = ["archive", "restored"].map(|name| directory.path().join(name));
    let _archiver = Archiver::start(&cluster, 0, &archive);
    eventually(60, "the archive has a backup point", || restore(&archive, &restored, None).is_ok());
    assert_eq!(retried(&Cluster::from_backup(&restored, 1).instances[0], "select count(*) from t"), "50");
}

#[test]
fn a_database_that_is_idle_for_longer_than_a_generation_stays_restorable() {
    let cluster = Cluster::with_hot_tier(1);
    cluster.connect(0).ok("create table t as select 7 as id");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [archive, restored] = ["archive", "restored"].map(|name| directory.path().join(name));
    let _archiver = Archiver::with_options(&cluster, 0, &archive, &["--days", "0"]);
    eventually(60, "the archive begins", || archive.exists() && !parts(&archive).is_empty());
    let idle = now(&mut cluster.connect(0));
    eventually(60, "the archive covers the idle time", || restore(&archive, &restored, Some(&idle)).is_ok());
    assert_eq!(restored_node(&archive, Some(&idle)).connect().ok("select id from t").text(), "7");
    cluster.connect(0).ok("insert into t values (8)");
    eventually(60, "a commit starts a generation", || parts(&archive).len() > 1);
}

/// `tests/fixtures/README.md` describes the contents of `fixtures/archive-1.tar.gz`.
#[test]
fn restores_an_archive_of_an_earlier_version() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let unpacked = Command::new("tar").args(["-xzf", "fixtures/archive-1.tar.gz", "-C"]).arg(directory.path()).status();
    assert!(unpacked.expect("tar can be run").success());
    let node = restored_node(directory.path(), Some("2026-12-22 02:17:36.199558"));
    let mut client = node.connect();
    assert_eq!(client.ok("select count(*), min(length(v)) from memtx_t").text(), "1000,2000");
    assert_eq!(client.ok("select count(*), count(*) filter (where v = 'b') from vinyl_t").text(), "1000,500");
    let node = restored_node(directory.path(), None);
    assert_eq!(node.connect().err("select from memtx_t"), "42P01");
}
