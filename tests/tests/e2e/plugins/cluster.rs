//! Services, jobs, RPC and upgrades while instances come and go.

use std::sync::atomic::{AtomicBool, Ordering};

use cairn_tests::{Cluster, eventually, number, seed};
use rand::prelude::*;

use super::*;

/// Starts an instance, and returns its HTTP port.
fn add(cluster: &mut Cluster, copies: usize, name: &str, parameters: &[(&str, &str)]) -> u16 {
    let mut instance = cluster.another(copies);
    parameters.iter().chain(&[("instance.name", name)]).for_each(|(key, value)| instance.set_parameter(key, value));
    let port = listen_for_http(&mut instance);
    cluster.admit(instance);
    port
}

fn wait_for(client: &mut Client, query: &str, expected: &str) {
    eventually(120, query, || client.ok(query).text() == expected);
}

#[test]
fn services_and_jobs_follow_their_tier() {
    let mut cluster = Cluster::default();
    let home = add(&mut cluster, 1, "home", &[("cluster.tier.hot.replication_factor", "1")]);
    add(&mut cluster, 1, "a", &[("instance.tier", "hot")]);
    let client = &mut enable_probe(&cluster.instances[0], "hot");
    assert_eq!(post(home, "instance", ""), "200 a");
    let late = add(&mut cluster, 1, "b", &[("instance.tier", "hot")]);
    let states = "select instance, state from cairn_plugin.status where service = 'main' order by 1";
    wait_for(client, states, "a,running;b,running");
    wait_for(client, "select count(leader) from cairn_replicaset where tier = 'hot' and weight > 0", "2");
    client.ok("set role plugin_probe; drop table kv; create table kv (k bigint primary key, v text) distributed by (k) in tier hot; reset role");
    assert_eq!(
        [post(late, "instance", ""), post(late, "rpc", "a"), post(late, "increment", "1")],
        ["200 b", "200 a", "200 1"]
    );
    fails(client, "select probe('rpc', 'home')", "57P03", "not running");
    for key in 0..8 {
        let is_first = client.ok(&format!("explain select * from kv where k = {key}")).text().contains("hot/1");
        assert_eq!(client.ok(&format!("select probe('rpc', 'kv {key}')")).value(), if is_first { "a" } else { "b" });
    }
    assert_eq!(client.ok("select sum(probe('increment', n::text)::int) from generate_series(1, 20) n").value(), "21");

    client.ok("alter plugin probe 1.0.0 add service timer to tier hot");
    wait_for(client, "select count(distinct instance) from events where event = 'each'", "2");
    wait_for(client, "select count(*) >= 3 from events where event = 'once'", "t");
    answers(
        client,
        &[("select count(*) - count(distinct date_trunc('second', at)) from events where event = 'once'", "0")],
    );
    cluster.instances[1].kill();
    wait_for(client, states, "a,unreachable;b,running");
    assert_eq!(post(home, "instance", ""), "200 b");
}

#[test]
fn services_and_sql_over_http_need_no_catalog_leader() {
    let mut cluster = Cluster::default();
    add(
        &mut cluster,
        1,
        "home",
        &[("cluster.tier.hot.replication_factor", "1"), ("cluster.tier.compute.bucket_count", "0")],
    );
    let ports =
        [("a", "hot"), ("c", "compute")].map(|(name, tier)| add(&mut cluster, 1, name, &[("instance.tier", tier)]));
    let client = &mut enable_probe(&cluster.instances[0], "hot");
    client.ok("alter plugin probe 1.0.0 add service main to tier compute");
    client.ok("set role plugin_probe; drop table kv; create table kv (k bigint primary key, v text) distributed by (k) in tier hot; reset role");
    wait_for(client, "select count(*) from cairn_plugin.status where service = 'main' and state = 'running'", "2");
    (1..3).for_each(|instance| drop(cluster.connect_accepted(instance)));

    cluster.instances[0].signal(libc::SIGSTOP);
    for (port, count) in ports.into_iter().zip(1..) {
        assert_eq!(post(port, "increment", "1"), format!("200 {count}"));
        assert_eq!([post(port, "rpc", "kv 1"), post(port, "rpc", "c")], ["200 a", "200 c"]);
        for _ in 0..2 {
            let response = exchange(port, "POST /v1/query", r#"{"sql": "select 'v' || v from kv where k = 1"}"#);
            assert!(response.contains(&format!("\"v{count}\"")), "{response}");
        }
    }
    cluster.instances[0].signal(libc::SIGCONT);

    // The trigger needs the catalog shard after the handler has read a row.
    client.ok("create function note() returns trigger language plpgsql as
                   $$ begin insert into public.events (event) values ('put'); return new; end $$;
               create trigger note after update on kv for each row execute function note()");
    assert_eq!(post(ports[1], "increment", "1"), "200 3");
    assert_eq!(post(ports[1], "sql", "select count(*) from events where event = 'put'"), "200 1");
    assert!(post(ports[1], "rpc_itself", "").contains("54001"));
}

/// Increments a counter until `stop` is set. Returns the number of successes and of unknown outcomes.
fn increment_until(stop: &AtomicBool, port: u16) -> (u64, u64) {
    let (mut successes, mut unknown) = (0, 0);
    while !stop.load(Ordering::SeqCst) {
        let (answer, labels) = (post(port, "increment", "1"), post(port, "labels", ""));
        match answer.get(..3) {
            Some("200") => successes += 1,
            // The instance or its leader is down or starting.
            Some("503") | None => unknown += 1,
            _ => panic!("{answer}"),
        }
        assert!(
            !matches!(labels.split(' ').collect::<Vec<_>>()[..], ["200", own, called] if own != called),
            "{labels}"
        );
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    (successes, unknown)
}

/// `CAIRN_ROUNDS` sets the number of upgrades.
#[test]
fn upgrades_under_load_survive_killed_instances() {
    static STOP: AtomicBool = AtomicBool::new(false);
    let (mut cluster, mut rng) = (Cluster::default(), StdRng::seed_from_u64(seed()));
    let ports = ["a", "b", "c"].map(|name| add(&mut cluster, 3, name, &[]));
    cluster.wait_until_healthy(3);
    enable_probe(&cluster.instances[0], "default");
    let load = ports.map(|port| std::thread::spawn(move || increment_until(&STOP, port)));
    for old in 1..=number("CAIRN_ROUNDS", 1) {
        let victim = if old == 1 { cluster.leader() } else { rng.random_range(0..3) };
        let (version, survivor) = (format!("{}.0.0", old + 1), (victim + 1) % 3);
        install(&cluster.instances[survivor], &probe_files(&version)).expect("a package");
        let (mut interrupted, mut open) = (cluster.connect(survivor), cluster.connect(survivor));
        let before = open.ok("begin; select probe('label')");
        let upgrade = format!("create plugin if not exists probe {version}; alter plugin probe {version} enable");
        interrupted.ask(&upgrade);
        std::thread::sleep(std::time::Duration::from_millis(rng.random_range(0..3000)));
        cluster.instances[victim].kill();
        eventually(180, "the upgrade completes", || cluster.connect(survivor).query(&upgrade).is_ok());
        assert!(open.query("select probe('label')").ok().is_none_or(|after| after == before));
        cluster.connect(survivor).ok(&format!("drop plugin probe {old}.0.0"));
        cluster.instances[victim].restart().expect("a restart");
        let running =
            format!("select count(*) from cairn_plugin.status where state = 'running' and version = '{version}'");
        wait_for(&mut cluster.connect(survivor), &running, "3");
    }
    STOP.store(true, Ordering::SeqCst);
    let (successes, unknown) =
        load.map(|thread| thread.join().expect("a client")).iter().fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1));
    let stored: u64 = cluster.connect(0).ok("select v from kv").value().parse().expect("a number");
    println!("{successes} requests succeeded, {unknown} met a stopped instance or leader, {stored} are stored");
    assert!(successes > 0 && (successes..=successes + unknown).contains(&stored));
}
