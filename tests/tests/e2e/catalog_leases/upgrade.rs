//! The cluster version, and rolling upgrades from the release in `CAIRN_OLD_BIN`. `make upgrade` builds the releases
//! and runs those.

use std::path::PathBuf;

use cairn_tests::{Cluster, Server, eventually, server};

use super::transfers::{SCHEMA, Transfers};
use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

/// The first three instances are the primary replica set, and each further pair is a shard.
const NAMES: [&str; 7] = ["default_1_1", "default_1_2", "default_1_3", "hot_1_1", "hot_1_2", "hot_2_1", "hot_2_2"];

fn coordinates(instance: &Server) -> bool {
    instance.stderr().contains("this instance now coordinates transactions")
}

fn upgrade(cluster: &mut Cluster, instance: usize, transfers: &Transfers) {
    println!("upgrading {}", NAMES[instance]);
    let server = &mut cluster.instances[instance];
    if server.is_running() {
        server.terminate();
    }
    server.set_program(server::binary());
    server.restart().expect("the new release opens the directory");
    transfers.follow(cluster);
}

fn lead(cluster: &Cluster, instance: usize, transfers: &Transfers) {
    println!("transferring the leadership to {}", NAMES[instance]);
    eventually(90, "the instance leads", || cluster.ask(0, &["transfer-leadership", NAMES[instance]]).is_ok());
    transfers.go_on();
}

/// Kills the catalog leader during a commit for which one shard cannot prepare yet.
fn leave_prepared(cluster: &mut Cluster, leader: usize) {
    let (mut client, mut admin) = (cluster.connect(leader), cluster.connect(leader));
    client.ok("begin isolation level read committed; update account set balance = balance + 1 where id > 100");
    let before = admin.ok("select now()").text();
    cluster.instances[5..].iter().for_each(|instance| instance.signal(libc::SIGSTOP));
    client.ask("commit");
    admin.until_active(client.key);
    let prepared = format!("select count(*) > 0 from pg_prepared_xacts where prepared > '{before}'");
    eventually(60, "the coordinator has prepared", || admin.ok(&prepared).value() == "t");
    cluster.instances[leader].kill();
    cluster.instances[5..].iter().for_each(|instance| instance.signal(libc::SIGCONT));
}

fn cluster_version(cluster: &Cluster) -> Option<u64> {
    let status: serde_json::Value = serde_json::from_str(&cluster.ask(0, &["status", "--json"]).ok()?).ok()?;
    status["cluster_version"].as_u64()
}

/// Returns a killed instance whose directory has the cluster version.
fn killed_with_version() -> Cluster {
    let parameters = Vec::from_iter(SMALL_FILES.iter().filter_map(|parameter| parameter.split_once('=')));
    let mut cluster = Cluster::default();
    let mut instance = cluster.another(2);
    parameters.iter().for_each(|(key, value)| instance.set_parameter(key, value));
    cluster.admit(instance);
    eventually(60, "the version is stored", || cluster.instances[0].stderr().contains("raised the cluster version"));
    cluster.instances[0].kill();
    cluster
}

pub(crate) fn write_fixture(name: &str) {
    pack(&killed_with_version().instances[0].data(), name);
}

#[test]
fn a_stored_cluster_version_is_read_and_not_stored_again() {
    let mut cluster = killed_with_version();
    for fixture in fixtures("version-") {
        let instance = &mut cluster.instances[0];
        instance.kill();
        std::fs::remove_dir_all(instance.data()).expect("the directory is removed");
        unpack(&fixture, &instance.data());
        instance.restart().expect("the fixture opens");
        eventually(60, "the version is known", || cluster_version(&cluster) >= Some(10));
    }
    let log = cluster.instances[0].stderr();
    assert!(log.matches("version=10").count() <= 1, "{log}");
}

/// Upgrades a cluster of these instances under transfers, DDL and a kill. Each instance first goes back once.
fn upgrade_with_way_back(names: &[&str], schema: &str) {
    let old = PathBuf::from(std::env::var_os("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN names the earlier release"));
    let mut cluster = Cluster::default();
    for name in names {
        let mut instance = cluster.another(3);
        instance.set_program(old.clone());
        match name.starts_with("hot") {
            true => instance.set_parameter("instance.tier", "hot"),
            false => instance.set_parameter("cluster.tier.hot.replication_factor", "3"),
        }
        cluster.admit(instance);
    }
    cluster.until("All is well");
    cluster.connect(0).ok(schema);
    let transfers = Transfers::start(&cluster);
    let restart = |cluster: &mut Cluster, instance: usize, program: PathBuf, is_killed: bool| {
        let server = &mut cluster.instances[instance];
        if !is_killed {
            server.terminate();
        }
        server.set_program(program);
        server.restart().expect("the release opens the directory");
        transfers.follow(cluster);
        cluster.until("All is well");
        transfers.go_on();
    };
    // Tiers come first.
    for (step, instance) in (0..names.len()).rev().enumerate() {
        restart(&mut cluster, instance, server::binary(), false);
        if instance > 0 {
            eventually(90, "the instance leads", || cluster.ask(0, &["transfer-leadership", names[instance]]).is_ok());
        }
        let ddl = format!(
            "alter table transfer add column if not exists c{step} int default {step};
            create index if not exists i{step} on transfer (payer, c{step})"
        );
        eventually(90, "DDL commits", || cluster.connect(instance).query(&ddl).is_ok());
        if instance == 0 {
            break;
        }
        // While the tiers are upgraded, the catalog leader runs the earlier release.
        eventually(60, "the status names an instance that the upgrade waits for", || {
            cluster.status().lines().any(|line| line.starts_with("Upgrade in progress") && line.contains(names[0]))
        });
        restart(&mut cluster, instance, old.clone(), false);
        restart(&mut cluster, instance, server::binary(), true);
    }
    eventually(60, "the upgrade ends", || cluster_version(&cluster) >= Some(10));
    assert!(!cluster.status().contains("Upgrade in progress"));
    println!("{} instances: the longest pause was {:.1?}", names.len(), transfers.take_longest_pause());
    let mut client = cluster.connect(0);
    transfers.check(&mut client, &["40001", "40003", "40P01", "57P01", "08000", "08006", "lost"]);
    for step in 0..names.len() {
        assert_eq!(client.ok(&format!("select distinct c{step} from transfer")).text(), step.to_string());
    }

    let last = &mut cluster.instances[names.len() - 1];
    last.set_program(old);
    let _ = last.restart();
    eventually(60, "the earlier release is refused", || last.stderr().contains("upgrade this instance"));
}

#[test]
#[ignore = "needs an earlier release: make upgrade"]
fn rolling_upgrade_of_a_replica_set() {
    upgrade_with_way_back(&NAMES[..3], &SCHEMA.replace(" distributed by (id) in tier hot", ""));
}

#[test]
#[ignore = "needs an earlier release: make upgrade"]
fn rolling_upgrade_of_a_sharded_cluster() {
    let shards = ["hot_1_1", "hot_1_2", "hot_1_3", "hot_2_1", "hot_2_2", "hot_2_3"];
    upgrade_with_way_back(&[&NAMES[..3], &shards].concat(), SCHEMA);
}

#[test]
#[ignore = "needs an earlier release: make upgrade"]
fn a_rolling_upgrade_loses_nothing() {
    let old = PathBuf::from(std::env::var_os("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN names the earlier release"));
    let mut cluster = Cluster::default();
    for name in NAMES {
        let mut instance = cluster.another(3);
        instance.set_program(old.clone());
        match name.starts_with("hot") {
            true => instance.set_parameter("instance.tier", "hot"),
            false => instance.set_parameter("cluster.tier.hot.replication_factor", "2"),
        }
        cluster.admit(instance);
    }
    cluster.until("All is well");
    let mut admin = cluster.connect(0);
    admin.ok(SCHEMA);
    admin.ok("create table note (id int)");
    admin.ok("begin; insert into note values (1); prepare transaction 'by the old release'");
    let transfers = Transfers::start(&cluster);

    // A shard of either release follows the other, and serves an old coordinator.
    upgrade(&mut cluster, 3, &transfers);
    lead(&cluster, 3, &transfers);
    lead(&cluster, 4, &transfers);
    (4..7).for_each(|instance| upgrade(&mut cluster, instance, &transfers));

    // Each release finds the other's prepared transaction, whichever of the survivors is elected.
    lead(&cluster, 0, &transfers);
    upgrade(&mut cluster, 1, &transfers);
    lead(&cluster, 1, &transfers);
    cluster.connect(1).ok("create index on transfer (payer)");
    cluster.connect(1).ok("create table stay (days daterange, words tsvector, exclude using gist (days with &&));
        create index on stay using gin (words); create index on stay using spgist (days)");
    assert_eq!(cluster.connect(1).ok("select indexname from cairn_unbuilt_index").text(), "stay_days_idx");
    leave_prepared(&mut cluster, 1);
    transfers.go_on();
    (1..3).for_each(|instance| upgrade(&mut cluster, instance, &transfers));
    lead(&cluster, 0, &transfers);
    leave_prepared(&mut cluster, 0);
    transfers.go_on();
    assert!(!cluster.instances.iter().any(coordinates));

    upgrade(&mut cluster, 0, &transfers);
    eventually(60, "all instances coordinate", || cluster.instances.iter().all(coordinates));
    lead(&cluster, 0, &transfers);
    let mut admin = cluster.connect(3);
    transfers.check(&mut admin, &["40001", "40003", "40P01", "57P01", "08000", "08006", "lost"]);
    assert_eq!(admin.ok("select count(distinct balance) from account where id > 100").value(), "1");
    admin.ok("commit prepared 'by the old release'");
    assert_eq!(admin.ok("table note").text(), "1");
    admin.ok("reindex table stay");
    assert_eq!(admin.ok("select count(*) from cairn_unbuilt_index").text(), "0");

    let mut late = cluster.another(3);
    late.set_program(old);
    assert!(late.refused().contains("upgrade this instance"));
}

#[test]
#[ignore = "needs an earlier release: make upgrade"]
fn new_kinds_of_object_wait_for_the_last_instance() {
    const GATED: [&str; 8] = [
        "create table typed of pair",
        "create table child () inherits (parent)",
        "create type span as range (subtype = text)",
        "create operator === (leftarg = int, rightarg = int, function = int4eq)",
        "create text search configuration own (copy = simple)",
        "create table keyed (id pair primary key)",
        "create collation folded (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
        "create extension cube",
    ];
    let old = PathBuf::from(std::env::var_os("CAIRN_OLD_BIN").expect("CAIRN_OLD_BIN names the earlier release"));
    // The last instance is a follower, and then a shard. The shards of 0.1.0 do not load the catalog.
    let version = server::command(&old).arg("--version").output().expect("the earlier release runs").stdout;
    let cases = if String::from_utf8_lossy(&version).contains(" 0.1.") { 1 } else { 2 };
    for (factor, tier) in [(2, "default"), (1, "hot")].into_iter().take(cases) {
        let mut cluster = Cluster::default();
        for tier in ["default", tier] {
            let mut instance = cluster.another(factor);
            instance.set_program(old.clone());
            match tier {
                "hot" => instance.set_parameter("instance.tier", tier),
                _ if factor == 1 => instance.set_parameter("cluster.tier.hot.replication_factor", "1"),
                _ => {}
            }
            cluster.admit(instance);
        }
        cluster.until("All is well");
        cluster.connect(0).ok("create table parent (a int); create type pair as (a int, b int)");
        for (instance, outcome) in [(0, Some("55000")), (1, None)] {
            let own = &mut cluster.instances[instance];
            own.terminate();
            own.set_program(server::binary());
            own.restart().expect("the new release opens the directory");
            eventually(90, "the new release leads", || cluster.ask(0, &["transfer-leadership", NAMES[0]]).is_ok());
            cluster.until("All is well");
            let mut client = cluster.connect(0);
            for statement in GATED {
                let code = client.query(statement).err().map(|failure| failure.code);
                assert_eq!(code.as_deref(), outcome, "{statement}, with the last instance in tier {tier}");
            }
            client.ok("create extension if not exists hstore");
        }
    }
}
