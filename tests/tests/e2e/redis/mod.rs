//! The Redis protocol: its tables, logins, waiting, limits, crashes and failover.

mod concurrency;
mod differential;
mod instances;
mod limits;
mod long_keys;
mod messages;
mod scripts;
mod sql_sessions;
pub(crate) mod storage;
mod transfer;

use std::sync::atomic::{AtomicU64, Ordering};

use cairn_tests::redis::{RedisClient, listen};
use cairn_tests::{Cluster, Server, eventually, number, seed};
use rand::prelude::*;

fn start(parameters: &[&str]) -> (Server, u16) {
    let mut server = Server::prepare(parameters);
    let port = listen(&mut server);
    server.restart().expect("the server starts");
    (server, port)
}

fn connect(port: u16) -> RedisClient {
    RedisClient::connect(port).expect("a connection")
}

fn next(client: &mut RedisClient) -> String {
    client.read().expect("a message").to_string()
}

fn eval(client: &mut RedisClient, script: &str) -> String {
    client.call(&["eval", script, "0"]).expect("a reply").to_string()
}

/// Sends a command, and returns once `count` clients of the instance are blocked.
fn block(port: u16, command: &str, count: usize) -> RedisClient {
    let (mut client, mut observer) = (connect(port), connect(port));
    client.write(format!("{command}\r\n").as_bytes()).expect("an inline command");
    eventually(30, "the client blocks", || observer.run("info clients").contains(&format!("blocked_clients:{count}")));
    client
}

#[test]
fn sql_and_redis_share_rows_and_transactions() {
    let (server, port) = start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let (mut redis, mut sql) = (connect(port), server.connect());
    assert_eq!(redis.run("set cart:7 three ex 1800; select 3; set cart:7 other; select 0"), "OK; OK; OK; OK");
    assert_eq!(sql.ok("select key, value, expires_at > now() from redis.text").text(), "cart:7,three,t");
    assert_eq!(sql.ok("select redis_3.get('cart:7')").value(), "other");
    let mut worker = block(port, "blpop jobs 0", 1);
    sql.ok("begin; select redis.push('jobs', 'lost'), redis.set('cart:7', 'lost'); rollback");
    assert_eq!(redis.run("get cart:7"), "three");
    sql.ok("begin; select redis.push('jobs', 'ship'), redis.del('cart:7'); commit");
    assert_eq!((next(&mut worker), redis.run("get cart:7")), ("[jobs ship]".into(), "(nil)".into()));
}

#[test]
fn blocked_clients_are_served_in_order_and_watch_sees_changes() {
    let (_server, port) = start(&[]);
    let (mut redis, mut other) = (connect(port), connect(port));
    let commands = ["brpop a 0", "blmove a b right left 0", "bzpopmin z 0", "xread block 0 streams x $"];
    let mut waiting: Vec<_> = commands.iter().zip(1..).map(|(command, count)| block(port, command, count)).collect();
    redis.run("lpush a 1 2; zadd z 5 m; xadd x 1-1 f v");
    assert_eq!(waiting.iter_mut().map(next).collect::<Vec<_>>(), ["[a 1]", "2", "[z m 5]", "[[x [[1-1 [f v]]]]]"]);
    assert_eq!(redis.run("watch b; multi; llen b; exec; watch b"), "OK; OK; QUEUED; [1]; OK");
    other.run("lset b 0 2");
    assert_eq!(redis.run("multi; del b; exec; llen b"), "OK; QUEUED; (nil); 1");
}

#[test]
fn set_replaces_any_key() {
    let (server, port) = start(&[]);
    let mut watcher = connect(port);
    for old in ["ping", "set k old ex 1000", "set k old pxat 1", "rpush k old"] {
        watcher.run(&format!("del k; {old}; watch k"));
        assert_eq!(connect(port).run("set k v"), "OK");
        assert_eq!(watcher.run("multi; del k; exec; get k; ttl k"), "OK; QUEUED; (nil); v; -1", "{old}");
    }
    assert_eq!(server.connect().ok("select count(*) from redis.list").value(), "0");
}

#[test]
fn an_integer_argument_is_canonical_and_in_range() {
    let (_server, port) = start(&[]);
    let mut redis = connect(port);
    for number in [0, 7, -10, i64::MAX, i64::MIN] {
        assert_eq!(redis.run(&format!("incrby {number} {number}")), number.to_string());
    }
    for text in ["-", "-0", "01", "+1", "1x", "9223372036854775808", "-9223372036854775809"] {
        assert_eq!(redis.run(&format!("incrby k {text}")), "ERR value is not an integer or out of range", "{text}");
    }
}

#[test]
fn subscribers_get_messages_and_keyspace_events() {
    let (server, port) = start(&[]);
    let (mut redis, mut subscriber) = (connect(port), connect(port));
    subscriber.run("subscribe chat; psubscribe __keyevent@0__:*");
    let long = "x".repeat(50_000);
    assert_eq!(
        redis.run(&format!("multi; publish chat a; publish chat a; exec; publish chat {long}")),
        "OK; QUEUED; QUEUED; [1 1]; 1"
    );
    for text in ["a", "a", &long] {
        assert_eq!(next(&mut subscriber), format!("[message chat {text}]"));
    }
    redis.run("config set notify-keyspace-events EA; set k v px 200");
    for event in ["set", "expire", "expired"] {
        assert_eq!(next(&mut subscriber), format!("[pmessage __keyevent@0__:* __keyevent@0__:{event} k]"));
    }
    assert_eq!(server.connect().ok("select count(*) from redis.keys").value(), "0");
}

#[test]
fn clients_that_do_not_log_in_are_disconnected() {
    let (mut server, port) = start(&["instance.pg.auth=scram-sha-256", "instance.pg.password=secret"]);
    server.set_parameter("instance.pg.authentication_timeout", "3");
    server.restart().expect("a restart");
    let (mut member, mut talker) = (connect(port), connect(port));
    assert_eq!(member.run("auth secret"), "OK");
    eventually(30, "the server closes the connection", || talker.call(&["ping"]).is_err());
    assert_eq!(member.run("ping"), "PONG");
}

#[test]
fn database_roles_log_in() {
    let (mut server, port) = start(&[]);
    connect(port).run("set k v");
    server.connect().ok("create user app password 'a' in role redis_user; create user other password 'b'");
    server.set_parameter("instance.pg.auth", "scram-sha-256");
    server.set_parameter("instance.pg.password", "secret");
    server.restart().expect("a restart");
    for (command, error) in
        [("get k", "NOAUTH"), ("auth wrong", "WRONGPASS"), ("auth app b", "WRONGPASS"), ("auth other b", "NOPERM")]
    {
        let reply = connect(port).run(command);
        assert!(reply.starts_with(error), "{command}: {reply}");
    }
    assert_eq!(connect(port).run("auth secret; get k"), "OK; v");
    assert_eq!(connect(port).run("auth app a; get k"), "OK; v");
}

#[test]
fn bad_requests_and_scripts_fail_alone() {
    let (_server, port) = start(&[]);
    for request in ["*1\r\n$2147483648\r\n", "*2147483648\r\n", "*1\r\nx\r\n", "get \"open\r\n"] {
        let mut client = connect(port);
        client.write(request.as_bytes()).expect("a request");
        assert!(next(&mut client).starts_with("ERR Protocol error"), "{request:?}");
    }
    let mut redis = connect(port);
    assert!(redis.run("monitor").contains("0A000"));
    assert!(redis.run(&format!("set {} v", "k".repeat(1_100_000))).starts_with("ERR"));
    for script in [
        "return os.exit()",
        "x = 1",
        "return (",
        "local function f() return 1 + f() end f()",
        "return ('x'):rep(2^30)",
        "local t = {} t[1] = t return cjson.encode(t)",
    ] {
        let reply = eval(&mut redis, script);
        assert!(reply.starts_with("ERR"), "{script}: {reply}");
    }
    redis.run("config set lua-time-limit 200");
    let endless = "redis.call('set', 'k', 'v') while true do pcall(function() while true do end end) end";
    assert!(eval(&mut redis, endless).contains("lua-time-limit"));
    assert_eq!(redis.run("config set lua-time-limit 60000; eval return(7) 0; dbsize"), "OK; 7; 0");
}

#[test]
fn the_memory_limit_refuses_writes_or_evicts_keys() {
    let (_server, port) = start(&["instance.durability=none"]);
    let (mut redis, value) = (connect(port), "v".repeat(10_000));
    redis.run("set kept v");
    (0..300).for_each(|key| assert_eq!(redis.run(&format!("set {key} {value} ex {}", 1000 + key * 100)), "OK"));
    redis.run("config set maxmemory 1mb");
    eventually(60, "writes are refused", || redis.run("set kept v").starts_with("OOM"));
    redis.run("config set maxmemory-policy volatile-ttl");
    eventually(60, "keys are evicted", || redis.run("exists 0 150; set kept v") == "0; OK");
    assert_eq!(redis.run("exists kept 299"), "2");
}

#[test]
fn concurrent_clients_lose_no_update_and_see_no_conflict() {
    let (_server, port) = start(&[]);
    std::thread::scope(|scope| {
        for (first, second) in [("a", "b"), ("b", "a"), ("a", "b"), ("b", "a")] {
            scope.spawn(move || {
                let mut redis = connect(port);
                for _ in 0..50 {
                    let replies = redis.run(&format!("incr n; lpush l x; multi; incr {first}; incr {second}; exec"))
                        + &eval(&mut redis, "return redis.call('set', 's', (redis.call('get', 's') or 0) + 1)");
                    assert!(!replies.contains("ERR"), "{replies}");
                }
            });
        }
    });
    assert_eq!(connect(port).run("mget n a b s; llen l"), "[200 200 200 200]; 200");
}

/// `CAIRN_CRASHES` sets the number of kills.
#[test]
fn kills_lose_no_acknowledged_command_and_leave_no_half_transaction() {
    let ((mut server, port), mut rng) = (start(&[]), StdRng::seed_from_u64(seed()));
    let commands = ["set last {}", "lpush pushed {}", "multi; set left {}; lpush right {}; exec"];
    let acknowledged = [const { AtomicU64::new(0) }; 3];
    let count = |at: usize| acknowledged[at].load(Ordering::SeqCst);
    for _ in 0..number("CAIRN_CRASHES", 3) {
        let goals = [0, 1, 2].map(|at| count(at) + rng.random_range(1..40));
        std::thread::scope(|scope| {
            for (at, counter) in acknowledged.iter().enumerate() {
                let mut redis = connect(port);
                scope.spawn(move || {
                    while let Ok(replies) = redis.try_run(&commands[at].replace("{}", &(count(at) + 1).to_string())) {
                        assert!(!replies.contains("ERR"), "{replies}");
                        counter.fetch_add(1, Ordering::SeqCst);
                    }
                });
            }
            eventually(60, "the clients write", || (0..3).all(|at| count(at) >= goals[at]));
            server.kill();
        });
        server.restart().expect("a restart");
        let stored = connect(port).run("get last; lindex pushed 0; get left; llen pushed; llen right");
        let stored: Vec<u64> = stored.split("; ").map(|text| text.parse().expect(text)).collect();
        assert_eq!(stored[1..3], stored[3..]);
        for at in 0..3 {
            assert!([count(at), count(at) + 1].contains(&stored[at]), "{stored:?}, {acknowledged:?}");
            acknowledged[at].store(stored[at], Ordering::SeqCst);
        }
    }
}

#[test]
fn every_instance_serves_every_key_and_survives_a_failover() {
    let mut cluster = Cluster::default();
    let ports = [(); 3].map(|()| {
        let mut instance = cluster.another(3);
        let port = listen(&mut instance);
        cluster.admit(instance);
        port
    });
    cluster.wait_until_healthy(3);
    let leader = cluster.leader();
    let [one, two] = [1, 2].map(|step| ports[(leader + step) % 3]);
    assert_eq!(connect(one).run("set k v"), "OK");
    cluster.instances[leader].kill();
    for port in [one, two] {
        eventually(60, "a new leader answers", || connect(port).try_run("get k").is_ok_and(|value| value == "v"));
    }
    let (mut worker, mut subscriber) = (block(one, "blpop jobs 0", 1), connect(one));
    subscriber.run("subscribe chat");
    connect(two).run("rpush jobs a; publish chat b");
    assert_eq!([next(&mut worker), next(&mut subscriber)], ["[jobs a]", "[message chat b]"]);
}

#[test]
fn float_counter_returns_to_zero() {
    let (_server, port) = start(&[]);
    let (mut redis, amount) = (connect(port), 1.0 / 41.0);
    for command in ["incrbyfloat counter", "hincrbyfloat hash field"] {
        assert_eq!(redis.run(&format!("{command} {amount}; {command} -{amount}")), "0.02439024390243903; 0");
    }
}

#[test]
fn inline_command_with_text_after_a_closing_quote_is_refused() {
    let (_server, port) = start(&[]);
    let mut redis = connect(port);
    redis.write(b"set \"a\"b value\r\n").expect("an inline command");
    assert_eq!(next(&mut redis), "ERR Protocol error: unbalanced quotes in request");
    assert_eq!(connect(port).run("dbsize"), "0");
}
