//! Blocked clients and `WATCH` across instances, and commands at the owners of sharded keys.

use cairn_tests::redis::{RedisClient, listen};
use cairn_tests::{Cluster, eventually};

use super::{block, connect, next};

/// Starts the primary instance and two replica sets of the tier `hot`, and waits until their listeners have met.
fn start() -> (Cluster, [u16; 3]) {
    let (mut cluster, hot) = (Cluster::default(), ("instance.tier", "hot"));
    let ports = [("cluster.tier.hot.replication_factor", "1"), hot, hot].map(|(key, value)| {
        let mut instance = cluster.another(1);
        instance.set_parameter(key, value);
        let port = listen(&mut instance);
        cluster.admit(instance);
        port
    });
    assert_eq!(connect(ports[0]).run("set first v; del first"), "OK; 1");
    let mut subscribers = ports.map(connect);
    subscribers.iter_mut().for_each(|client| drop(client.run("subscribe here")));
    for mut client in ports.map(connect) {
        eventually(60, "the instances know each other", || client.run("pubsub numsub here") == "[here 3]");
    }
    (cluster, ports)
}

/// Like [`block`], but also waits for the announcement, as any later `WATCH` of a missing key does.
fn block_and_announce(port: u16, command: &str, count: usize) -> RedisClient {
    let client = block(port, command, count);
    connect(port).run("watch absent");
    client
}

fn check_waiters_and_watchers(writer: u16, waiter: u16) {
    let mut redis = connect(writer);
    let mut workers = [1, 2].map(|count| block_and_announce(waiter, "blpop q 0", count));
    assert!(redis.run("multi; rpush q x; del q; set q 1; exec; del q").ends_with("[1 1 OK]; 1"));
    redis.write(b"rpush q a b c\r\nlpop q\r\nlpop q\r\n").expect("a pipeline");
    assert_eq!([(); 3].map(|()| next(&mut redis)), ["3", "c", "(nil)"]);
    assert_eq!(workers.each_mut().map(next), ["[q a]", "[q b]"]);

    let mut reader = block_and_announce(waiter, "xread block 0 streams x $", 1);
    redis.run("xadd x 1-1 f v");
    assert_eq!(next(&mut reader), "[[x [[1-1 [f v]]]]]");
    for (written, result) in [("k", "(nil)"), ("other", "[PONG]")] {
        reader.run("watch k");
        redis.run(&format!("set {written} 1; del {written} x"));
        assert_eq!(reader.run("multi; ping; exec"), format!("OK; QUEUED; {result}"));
    }
}

#[test]
fn waiters_and_watchers_see_the_writes_of_other_instances() {
    let (_cluster, ports) = start();
    check_waiters_and_watchers(ports[0], ports[1]);
    check_waiters_and_watchers(ports[2], ports[0]);
}

/// Runs eight writing transactions on keys with one tag.
fn write_tagged(redis: &mut RedisClient, tag: &str) {
    let pairs = (0..200).map(|number| format!("{number} m{number}")).collect::<Vec<_>>().join(" ");
    let commands = format!(
        "mset %a 1 %b 2; hset %h {pairs}; rename %h %i; lpush %l x; lmove %l %m left left; xadd %x 1-1 f v; \
         multi; incr %a; incr %b; exec; del %a %b %i %m %x"
    );
    let replies = redis.run(&commands.replace('%', &format!("{{{tag}}}")));
    assert_eq!(replies, "OK; 200; OK; 1; x; 1-1; OK; QUEUED; QUEUED; [2 3]; 5");
}

#[test]
fn commands_run_at_the_owner_of_their_tag() {
    let (cluster, ports) = start();
    let mut sql = cluster.connect(0);
    for table in ["keys", "edits", "stream_group", "stream_consumer", "stream_pending", "nodes", "garbage"] {
        let column = if matches!(table, "nodes" | "garbage") { "origin" } else { "key" };
        sql.ok(&format!("alter table redis.{table} set (distribution_hash = redis)"));
        sql.ok(&format!("alter table redis.{table} set tier hot distributed by ({column})"));
    }
    drop([1, 2].map(|instance| cluster.connect_accepted(instance)));
    check_waiters_and_watchers(ports[1], ports[2]);

    connect(ports[0]).run("config set cluster-enabled yes");
    let mut clients = ports.map(connect);
    let moved = [format!("MOVED 5061 127.0.0.1:{}", ports[1]), format!("MOVED 12182 127.0.0.1:{}", ports[2])];
    let expected = [moved.join("; "), format!("(nil); {}", moved[1]), format!("{}; (nil)", moved[0])];
    eventually(60, "all instances have the map", || {
        clients.each_mut().map(|client| client.run("get bar; get a{foo}b")) == expected
    });
    let slots = clients[0].run("cluster slots");
    assert!(slots.contains(&format!("[8192 16383 [127.0.0.1 {} ", ports[2])), "{slots}");

    for (owner, tag) in [(1, "bar"), (2, "foo")] {
        let local = format!("sum(local_transactions) filter (where shard = 'hot/{owner}')");
        let mut counters = || {
            let row = sql.ok(&format!("select {local}, sum(prepares), sum(handovers) from cairn_stat_shards")).text();
            row.split(',').map(|count| count.parse::<u64>().expect("a count")).collect::<Vec<_>>()
        };
        // An instance notices the new placement in its next round of maintenance.
        eventually(60, "each command is a local transaction", || {
            let before = counters();
            write_tagged(&mut clients[owner], tag);
            counters() == [before[0] + 8, before[1], before[2]]
        });
    }
    assert_eq!(clients[0].run("mset foo 1 bar 2"), "OK");
    assert_eq!(clients.each_mut().map(|client| client.run("mget foo bar")), ["[1 2]"; 3]);
    assert_eq!(clients.each_mut().map(|client| client.run("keys *; dbsize")), ["[]; 0", "[bar]; 1", "[foo]; 1"]);

    cluster.command(&["weight", "hot/2", "3"]).expect("a new weight");
    let moved = format!("MOVED 5061 127.0.0.1:{}", ports[2]);
    eventually(120, "the slot moves", || clients[1].run("get bar") == moved && clients[2].run("get bar") == "2");
}

#[test]
fn slots_follow_a_failover() {
    let mut cluster = Cluster::default();
    let ports = [(); 3].map(|()| {
        let mut instance = cluster.another(3);
        instance.set_parameter("cluster.election_timeout_ms", "3000");
        let port = listen(&mut instance);
        cluster.admit(instance);
        port
    });
    cluster.wait_until_healthy(3);
    let leader = cluster.leader();
    let followers = [1, 2].map(|step| ports[(leader + step) % 3]);
    connect(ports[leader]).run("set foo v; config set cluster-enabled yes");
    let (mut redis, moved) = (connect(followers[0]), |port: u16| format!("MOVED 12182 127.0.0.1:{port}"));
    eventually(60, "the map has the leader and its followers", || {
        redis.run("cluster slots").matches("127.0.0.1").count() == 3 && redis.run("get foo") == moved(ports[leader])
    });
    assert_eq!(redis.run("readonly; get foo; keys *; del foo"), format!("OK; v; [foo]; {}", moved(ports[leader])));
    cluster.instances[leader].kill();
    eventually(60, "a follower owns the slots", || {
        let [first, second] = followers.map(|port| connect(port).try_run("get foo").unwrap_or_default());
        first == "v" && second == moved(followers[0]) || second == "v" && first == moved(followers[1])
    });
}
