//! The whole feature matrix. After each deployment's event, it checks the SQL features of `feature_matrix.rs`, `LISTEN`,
//! Redis, plugins, the audit log and quotas, and then a baked file, a backup and a dump.

use std::path::Path;

use cairn_tests::redis::{self, RedisClient};
use cairn_tests::{Client, Cluster, Server, eventually};

use crate::audit::Log;
use crate::feature_matrix::{self, PROBES, check_dump, wait_for_three_shards};
use crate::plugins::enable_probe;
use crate::shell::{cairn, directory, succeeds};

/// The Redis listener and the audit log of one server.
struct Services {
    redis_port: u16,
    log: Log,
}

impl Services {
    fn prepare(server: &mut Server) -> Self {
        server.set_parameter("instance.history.seconds", "3600");
        Self { redis_port: redis::listen(server), log: Log::prepare(server) }
    }

    /// Starts the server with the services, after killing it if it runs.
    fn start(server: &mut Server) -> Self {
        let services = Self::prepare(server);
        server.restart().expect("the server starts");
        services
    }

    fn expect_from_redis(&self, command: &str, expected: &str) {
        let answer = || RedisClient::connect(self.redis_port)?.try_run(command);
        eventually(60, command, || answer().is_ok_and(|answer| answer.contains(expected)));
    }

    fn create(&self, server: &Server, engine: &str, placement: &str) {
        let mut client = enable_probe(server, "default");
        client.ok(&format!("set default_table_access_method = {engine}"));
        feature_matrix::create(&mut client, placement);
        client.ok(&format!(
            "drop table kv; create table kv (id bigint primary key, v text) {placement};
             insert into kv select n, n from generate_series(1, 20) n;
             create table message (id int primary key, body text) {placement};
             insert into message select generate_series(1, 20);
             create function announce() returns trigger language plpgsql
             as $$ begin perform pg_notify('changes', new.id::text); return null; end $$;
             create trigger announce after update on message for each row execute function announce();
             create user alice; grant all on kv, message to public;
             alter user alice set cairn.audit = 'all'; alter user alice set cairn.role_memory_limit = '2MB'"
        ));
        self.expect_from_redis("SET old stored", "OK");
    }

    fn check(&self, server: &Server) {
        feature_matrix::check(server.connect());
        let mut admin = server.connect();
        let mut alice = Client::connect_as(server.port(), "alice", "postgres").expect("a login");
        let incremented = "begin; select sum(probe('increment', n::text)::int) from generate_series(1, 20) n";
        assert_eq!(admin.ok(incremented).text(), "230");
        admin.ok("rollback; listen changes");
        let update = format!("update message set body = 'from {}'", alice.key.0);
        alice.ok(&update);
        (0..20).for_each(|_| assert_eq!(admin.read().expect("a notification").kind, b'A'));
        assert_eq!(self.log.flushed(server).iter().filter(|event| event["statement"] == *update).count(), 1);
        assert_eq!(
            alice.err("insert into message select n, (select string_agg(md5('x' || k), '') from generate_series(1, 3000) k) from generate_series(21, 200) n"),
            "53200"
        );
        self.expect_from_redis("GET old", "stored");
        self.expect_from_redis("SET new written", "OK");
    }

    /// Checks the server and its copies. `restore` starts a backup, with the primary replica set first.
    fn check_with_copies(&self, server: &Server, restore: impl FnOnce(&Path) -> Vec<Server>) {
        self.check(server);
        let (directory, url) = (directory(), format!("postgres://postgres@127.0.0.1:{}/postgres", server.port()));
        succeeds(&mut cairn(directory.path(), &["bake", &url, "-o", "all.cairn"]));
        for (feature, query, expected) in PROBES.iter().filter(|(_, query, _)| query.starts_with("select")) {
            let rows = succeeds(&mut cairn(directory.path(), &["sql", "all.cairn", "-qAtc", query]));
            assert_eq!(rows.trim_end().replace('\n', ";"), *expected, "{feature} in a baked file");
        }
        let backup = directory.path().join("backup");
        server.connect().ok(&format!("backup to '{}'", backup.display()));
        let mut restored = restore(&backup);
        Self::start(&mut restored[0]).check(&restored[0]);
        drop(restored);
        check_dump(server);
    }
}

fn standalone(parameters: &[&str]) -> impl FnOnce(&Path) -> Vec<Server> {
    let server = Server::prepare(parameters);
    move |backup| {
        server.take_copy(backup);
        vec![server]
    }
}

fn replica_sets(shards: u32) -> impl FnOnce(&Path) -> Vec<Server> {
    move |backup| std::mem::take(&mut Cluster::from_backup(backup, shards).instances)
}

fn add_replica(cluster: &mut Cluster, replicas: usize) -> Services {
    let mut instance = cluster.another(replicas);
    instance.set_parameter("cluster.election_timeout_ms", "5000");
    let services = Services::prepare(&mut instance);
    cluster.admit(instance);
    services
}

/// Checks tables with this placement after a crash of all instances.
fn check_tier(placement: &str) -> (Cluster, Services) {
    let mut cluster = Cluster::with_coordinators(1, 2);
    cluster.connect(0).ok("alter system set cairn.history_retention = '1 hour'");
    Services::start(&mut cluster.instances[0]).create(&cluster.instances[0], "memtx", placement);
    cluster.instances.iter_mut().for_each(Server::kill);
    let services = Vec::from_iter(cluster.instances.iter_mut().map(Services::start)).swap_remove(0);
    services.check_with_copies(&cluster.instances[0], replica_sets(2));
    (cluster, services)
}

#[test]
#[ignore = "takes minutes: make feature-matrix"]
fn one_server() {
    for engine in ["memtx", "vinyl"] {
        let mut server = Server::prepare(&[]);
        Services::start(&mut server).create(&server, engine, "");
        Services::start(&mut server).check_with_copies(&server, standalone(&[]));
    }
}

#[test]
#[ignore = "takes minutes: make feature-matrix"]
fn a_failover() {
    let mut cluster = Cluster::default();
    let services = [(); 3].map(|()| add_replica(&mut cluster, 3));
    cluster.wait_until_healthy(3);
    let leader = cluster.leader();
    services[leader].create(&cluster.instances[leader], "memtx", "");
    cluster.instances[leader].kill();
    let leader = cluster.leader();
    services[leader].check_with_copies(&cluster.instances[leader], replica_sets(0));
}

#[test]
#[ignore = "takes minutes: make feature-matrix"]
fn a_replica_joins_by_snapshot_and_leads() {
    let mut cluster = Cluster::default();
    add_replica(&mut cluster, 2).create(&cluster.instances[0], "memtx", "");
    cluster.connect(0).ok("checkpoint");
    let services = add_replica(&mut cluster, 2);
    cluster.wait_until_healthy(2);
    eventually(60, "the new replica leads", || {
        cluster.leader() == 1 || cluster.command(&["transfer-leadership"]).is_ok()
    });
    services.check_with_copies(&cluster.instances[1], replica_sets(0));
}

#[test]
#[ignore = "takes minutes: make feature-matrix"]
fn global_tables() {
    check_tier("distributed globally");
}

#[test]
#[ignore = "takes minutes: make feature-matrix"]
fn per_core_shards() {
    let mut server = Server::prepare(&["instance.cores=2", "instance.shard_per_core=on"]);
    Services::start(&mut server).create(&server, "memtx", "distributed by (id) in tier cores");
    Services::start(&mut server)
        .check_with_copies(&server, standalone(&["instance.cores=2", "instance.shard_per_core=on"]));
    server.connect().ok("drop database restored with (force)");
    server.set_parameter("instance.cores", "3");
    let services = Services::start(&mut server);
    wait_for_three_shards(&server);
    services.check_with_copies(&server, standalone(&["instance.cores=3", "instance.shard_per_core=on"]));
}

#[test]
#[ignore = "takes minutes: make feature-matrix"]
fn a_tier_of_replica_sets() {
    let (mut cluster, services) = check_tier("distributed by (id) in tier hot");
    cluster.connect(0).ok("drop database restored with (force)");
    cluster.add_hot();
    wait_for_three_shards(&cluster.instances[0]);
    services.check_with_copies(&cluster.instances[0], replica_sets(3));
}
