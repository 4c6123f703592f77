//! Pub/sub and client tracking across instances, client commands, and `INFO`.

use cairn_tests::redis::listen;
use cairn_tests::{Cluster, eventually};

use super::{block, connect, next, start};

#[test]
fn subscribers_and_tracked_keys_count_on_every_instance() {
    let mut cluster = Cluster::default();
    let ports = [(); 3].map(|()| {
        let mut instance = cluster.another(3);
        let port = listen(&mut instance);
        cluster.admit(instance);
        port
    });
    cluster.wait_until_healthy(3);
    let follower = (cluster.leader() + 1) % 3;
    let (mut subscriber, mut redis) = (connect(ports[follower]), connect(ports[(follower + 1) % 3]));
    subscriber.run("subscribe chat");
    eventually(60, "the instances know each other", || redis.run("pubsub numsub chat") == "[chat 1]");
    subscriber.run("psubscribe c*; ssubscribe chat");
    assert_eq!(redis.run("publish chat a; spublish chat b; pubsub numpat; pubsub shardchannels"), "2; 1; 1; [chat]");
    for message in ["[message chat a]", "[pmessage c* chat a]", "[smessage chat b]"] {
        assert_eq!(next(&mut subscriber), message);
    }
    subscriber.run("punsubscribe");
    assert_eq!(redis.run("pubsub numpat"), "0");

    let mut cache = connect(ports[follower]);
    cache.run("hello 3; client tracking on; get k");
    assert_eq!(redis.run("set other v; set k v; wait 1 0"), "OK; OK; 1");
    assert_eq!(next(&mut cache), "[invalidate [k]]");

    cluster.instances[follower].kill();
    eventually(60, "a dead instance is forgotten", || redis.run("pubsub channels") == "[]");
}

#[test]
fn commands_sql_and_flushes_invalidate_tracked_keys() {
    let (server, port) = start(&["instance.memory=true"]);
    let (mut cache, mut redis) = (connect(port), connect(port));
    cache.run("hello 3; client tracking on optin noloop; get ignored; client caching yes; mget a b own; set own v");
    redis.run("mset ignored v a v; set a again");
    assert_eq!(next(&mut cache), "[invalidate [a]]");
    server.connect().ok("select redis.set('b', 'v')");
    assert_eq!(next(&mut cache), "[invalidate [b]]");
    cache.run("client tracking off; client tracking on bcast prefix user:");
    redis.run("mset user:1 v user:2 v a v; flushall");
    assert_eq!([next(&mut cache), next(&mut cache)], ["[invalidate [user:1 user:2]]", "[invalidate (nil)]"]);
}

#[test]
fn a_role_controls_only_its_own_clients() {
    let (server, port) = start(&["instance.memory=true"]);
    let (mut redis, mut app, mut sql) = (connect(port), connect(port), server.connect());
    redis.run("config set slowlog-log-slower-than 0; set k secret");
    sql.ok("create user app in role redis_user; create user stranger; set role stranger");
    for channel in ["redis_changed", "redis_events", "redis_messages", "redis_ready"] {
        assert_eq!(sql.err(&format!("listen {channel}")), "42501");
    }
    let mut worker = block(port, "client id\r\nblpop jobs 0", 1);
    let id = next(&mut worker);
    let unblock = format!("client unblock {id}");
    assert_eq!(app.run(&format!("auth app x; slowlog len; {unblock}; client kill id {id}")), "OK; 0; 0; 0");
    assert!(redis.run("slowlog get -1").contains("[set k secret]"));
    assert_eq!([redis.run(&unblock), next(&mut worker)], ["1", "(nil)"]);
    assert_eq!(redis.run(&format!("client kill id {id}")), "1");
    assert!(worker.read().is_err());
    redis.write(b"client reply skip\r\nincr n\r\nincr n\r\n").expect("a pipeline");
    assert_eq!(next(&mut redis), "2");
}

#[test]
fn idle_clients_leave_sessions_for_sql() {
    let (server, port) = start(&["instance.memory=true", "instance.pg.connections_max=20"]);
    let admitted = |_| {
        let mut client = connect(port);
        client.try_run("ping").is_ok_and(|reply| reply == "PONG").then_some(client)
    };
    let mut clients: Vec<_> = (0..25).filter_map(admitted).collect();
    assert_eq!(next(&mut connect(port)), "ERR max number of clients reached");
    assert_eq!(clients[9].run("set k v"), "OK");
    assert_eq!(server.connect().ok("select redis.get('k')").value(), "v");
}

#[test]
fn info_counts_commands_lookups_and_keys() {
    let (_server, port) = start(&["instance.memory=true"]);
    let info = connect(port).run("set a v; config resetstat; set b v ex 1000; mget a b c; incr a; get; info all");
    for line in [
        "keyspace_hits:2",
        "keyspace_misses:1",
        "total_commands_processed:4",
        "errorstat_ERR:count=2",
        "db0:keys=2,expires=1,avg_ttl=0",
    ] {
        assert!(info.split("\\r\\n").any(|found| found == line), "{line}: {info}");
    }
}
