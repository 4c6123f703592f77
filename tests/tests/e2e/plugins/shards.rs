//! Functions and triggers on the coordinators of sharded tables.

use cairn_tests::{Client, Cluster, Server, eventually};

use super::{answers, enable_probe, fails, install, probe_files};

/// Shards the probe's table, and gives it a trigger.
fn shard_table(server: &Server, tier: &str) -> Client {
    let mut admin = enable_probe(server, "default");
    admin.ok(&format!(
        "set role plugin_probe; drop table kv; create table kv (k bigint primary key, v text) distributed by (k) in tier {tier};
         create function twice() returns trigger language plugin as 'probe.double';
         create trigger twice before insert on kv for each row execute function twice(); reset role"
));
    admin
}

/// Leaves a block open that has run a trigger and a function without a hand-over.
fn begin_on_coordinator(admin: &mut Client, client: &mut Client) {
    let mut count = |what: &str| -> u64 {
        admin.ok(&format!("select sum({what}) from cairn_stat_shards")).value().parse().expect("a number")
    };
    let begin = |client: &mut Client| {
        client.ok("begin");
        client.ok("delete from kv where k = 1");
        answers(client, &[("insert into kv values (1, 'a') returning v", "aa"), ("select probe('get', '1')", "1,aa")]);
    };
    eventually(120, "the coordinator runs the plugin", || {
        let before = count("local_transactions");
        begin(client);
        client.ok("commit");
        count("local_transactions") > before
    });
    begin(client);
}

fn check_routines(server: &Server, admin: &mut Client, client: &mut Client) {
    begin_on_coordinator(admin, client);
    let needs_catalog_shard = "select probe('increment', '2'), probe('ignore', 'select from events')";
    answers(client, &[(needs_catalog_shard, "1,true"), ("select v from kv where k = 2", "11")]);
    client.ok("commit");

    begin_on_coordinator(admin, client);
    install(server, &probe_files("2.0.0")).expect("a package");
    admin.ok("create plugin probe 2.0.0; alter plugin probe 2.0.0 enable");
    answers(client, &[("select probe('label'), probe('rpc', 'leader') <> ''", "v1.0.0,t")]);
    client.ok("commit");
    answers(client, &[("select probe('label') from kv where k = 1", "v2.0.0")]);

    begin_on_coordinator(admin, client);
    client.ok("commit");
    admin.ok("alter plugin probe 2.0.0 disable");
    fails(client, "insert into kv values (1, 'b')", "55000", "is not enabled");
}

#[test]
fn routines_run_on_per_core_shards() {
    let mut server = Server::prepare(&["instance.cores=2", "instance.shard_per_core=on"]);
    server.restart().expect("the server starts");
    check_routines(&server, &mut shard_table(&server, "cores"), &mut server.connect());
}

#[test]
fn routines_run_on_the_instances_of_a_tier() {
    let mut cluster = Cluster::default();
    for (name, value) in [("cluster.tier.hot.replication_factor", "1"), ("instance.tier", "hot")] {
        let mut instance = cluster.another(1);
        instance.set_parameter(name, value);
        cluster.admit(instance);
    }
    let (mut admin, mut client) = (shard_table(&cluster.instances[0], "hot"), cluster.connect_accepted(1));
    check_routines(&cluster.instances[0], &mut admin, &mut client);
}
