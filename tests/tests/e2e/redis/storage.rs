//! Packed members: large collections, both formats, upgrades, dumps and shards.

use cairn_tests::redis::{RedisClient, Resp, listen};
use cairn_tests::{Server, eventually, number, seed};
use rand::prelude::*;

use super::differential::start_reference;
use super::{block, connect, next, start};
use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

/// Writes one key of each type, with enough members for several nodes.
fn fill(redis: &mut RedisClient) {
    let pairs: String = (0..200).map(|number| format!(" {number} m{number:03}")).collect();
    let written = redis.run(&format!("set s v; hset h{pairs}; rpush l{pairs}; sadd e{pairs}; zadd z{pairs}"));
    assert_eq!(written, "OK; 200; 400; 400; 200");
    redis.run("xadd x 1-1 f v; xgroup create x g 0; xreadgroup group g c streams x >");
}

fn assert_filled(redis: &mut RedisClient) {
    let reads = "get s; hget h 150; lindex l 301; sismember e m007; zrank z m150; xpending x g";
    assert_eq!(redis.run(reads), "v; m150; m150; 1; 150; [1 1-1 1-1 [[c 1]]]");
}

fn items(redis: &mut RedisClient, command: &str) -> Vec<String> {
    match redis.call(&command.split(' ').collect::<Vec<_>>()).expect("a reply") {
        Resp::Aggregate(_, items) => items.iter().map(Resp::to_string).collect(),
        other => panic!("{command}: {other}"),
    }
}

/// Long common prefixes make the trees deep.
fn name(rng: &mut StdRng) -> String {
    let number = rng.random_range(0..400_usize);
    format!("{}{number}", "p".repeat(if number % 97 == 0 { 1500 } else { number % 3 * 120 }))
}

fn random_command(rng: &mut StdRng, step: u64) -> String {
    const PATTERNS: &str = "rpush l M M M M|lpush l M M M|lpop l C|rpop l C|lset l I M|linsert l before M M|lrem l I M|\
        ltrim l C -2|lrange l I I|lpos l M rank -1 count 0|lmove l l left right|hset h M M M M M M|hdel h M M|hget h M|\
        sadd e M M M M|srem e M M|sismember e M|zadd z I M I M I M I M|zincrby z 0.5 M|zrem z M|zrank z M|zpopmax z|\
        zremrangebyrank z C C|zrange z I I withscores|zcount z I I|zrevrangebyscore z I I limit C 3|xadd x N f M|\
        xadd x maxlen 40 N M M|xrevrange x + - count 2|rename K t; rename t K|move K 1; select 1; move K 0; select 0|\
        copy K t; unlink K; rename t K";
    let pattern = PATTERNS.split('|').choose(rng).expect("a pattern");
    let pattern = pattern.replace('K', ["l", "h", "e", "z", "x"].choose(rng).expect("a key"));
    let expand = |word: &str| match word {
        "M" => name(rng),
        "I" => rng.random_range(-60..60).to_string(),
        "C" => rng.random_range(0..3).to_string(),
        "N" => (step + 1).to_string(),
        word => word.to_owned(),
    };
    pattern.split(' ').map(expand).collect::<Vec<_>>().join(" ")
}

/// `CAIRN_COMMANDS` sets the number of commands.
#[test]
fn large_collections_equal_those_of_redis_in_replies_and_in_sql() {
    let ((_reference, reference_port), (server, port)) = (start_reference(), start(&["instance.durability=none"]));
    let ([mut expected, mut redis], mut sql) = ([reference_port, port].map(connect), server.connect());
    let (mut rng, steps) = (StdRng::seed_from_u64(seed()), number("CAIRN_COMMANDS", 3000) / 3);
    for (round, format) in (0..).zip([1, 2, 2]) {
        for step in round * steps..(round + 1) * steps {
            let command = random_command(&mut rng, step);
            assert_eq!(redis.run(&command), expected.run(&command), "{command}");
            if step % 50 == 49 && expected.run("exists h z") == "2" {
                let (old, new) = (name(&mut rng), name(&mut rng));
                sql.ok(&format!(
                    "set transaction isolation level read committed; select from redis.keys for update;
                    delete from redis.hash where key = 'h' and field = redis.indexed('{old}');
                    update redis.zset set score = -0.25 where key = 'z' and member = redis.indexed('{old}');
                    select redis.push('l', '{new}', true)"
                ));
                expected.run(&format!("hdel h {old}; zadd z xx -0.25 {old}; lpush l {new}"));
            }
        }
        for (command, column, rest) in [
            ("lrange l 0 -1", "redis.utf8(value)", "list order by position"),
            ("hvals h", "redis.utf8(value)", "hash order by value"),
            ("smembers e", "redis.utf8(coalesce(long_member, member))", "set order by 1"),
            ("zrange z 0 -1", "redis.utf8(coalesce(long_member, member))", "zset order by score, 1"),
        ] {
            let [mut wanted, mut found] = [&mut expected, &mut redis].map(|client| items(client, command));
            if !command.contains("range") {
                wanted.sort();
                found.sort();
            }
            assert_eq!(found, wanted, "{command}");
            let query = format!("select array_to_string(array(select {column} from redis.{rest}), ' ')");
            assert_eq!(sql.ok(&query).value(), wanted.join(" "), "{query}");
        }
        assert_eq!(sql.ok("select count(*) from redis.stream").value(), expected.run("xlen x"));
        sql.ok(&format!("call redis.set_format({format})"));
    }
    redis.run("zremrangebyrank z 0 -1; ltrim l 1 0; unlink h; set e v");
    sql.ok("select redis.del('x')");
    let left = "select (select count(*) from redis.nodes) + (select count(*) from redis.garbage)";
    eventually(60, "the nodes are deleted", || sql.ok(left).value() == "0");
}

#[test]
fn small_collections_have_the_order_of_redis() {
    let (_server, port) = start(&[]);
    let replies = connect(port).run("hset h b 1 a 2 b 3; hgetall h; sadd e 10 9 -1; smembers e");
    assert_eq!(replies, "2; [b 3 a 2]; 3; [-1 9 10]");
}

#[test]
fn a_cursor_survives_a_restart() {
    let (mut server, port) = start(&[]);
    let mut redis = connect(port);
    fill(&mut redis);
    let second_pages = ["scan", "hscan h", "sscan e", "zscan z"].map(|scan| {
        let command = format!("{scan} {} count 2", items(&mut redis, &format!("{scan} 0 count 2"))[0]);
        (redis.run(&command), command)
    });
    server.restart().expect("a restart");
    for (page, command) in second_pages {
        assert_eq!(connect(port).run(&command), page);
    }
}

#[test]
fn the_tables_of_an_earlier_release_stay_until_the_format_is_changed() {
    for fixture in &fixtures("plugins-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(fixture, &server.data());
        server.restart().expect("the directory opens");
        server.connect().ok("create view jobs as select redis.utf8(value) from redis.list order by position;
            create role reader; grant usage on schema redis to reader; grant select on redis.zset to reader");
        let port = listen(&mut server);
        server.restart().expect("a restart");
        let (mut redis, mut sql) = (connect(port), server.connect());
        assert_eq!(redis.run("rpush l c; lpop l; zadd z 2 n"), "3; a; 1");
        assert_eq!(sql.ok("select array(table jobs)").value(), "{b,c}");
        let upsert =
            "insert into redis.zset values ('z', 'm', null, 3) on conflict (key, member) do update set score = 3";
        sql.ok(upsert);
        assert_eq!(sql.err("call redis.set_format(2)"), "2BP01");
        sql.ok("drop view jobs; call redis.set_format(2)");
        assert_eq!(redis.run("zadd z 4 o; zrange z 0 -1; xrange x - +"), "1; [n m o]; [[7-1 [f v]]]");
        assert_eq!(sql.ok("set role reader; select sum(score) from redis.zset").value(), "9");
    }
}

pub(crate) fn write_fixture(name: &str) {
    let (mut server, port) = start(&SMALL_FILES);
    let mut redis = connect(port);
    fill(&mut redis);
    redis.run(&format!("set {} long", "k".repeat(9000)));
    redis.run(&format!("hset small b {} a 2; lpush jobs a; zadd scores -1.5 m; select 1", "v".repeat(300)));
    fill(&mut redis);
    server.connect().ok("call redis_1.set_format(1); select redis.push('jobs', 'unpacked')");
    server.kill();
    pack(&server.data(), name);
}

#[test]
fn packed_members_of_released_versions_open() {
    for fixture in &fixtures("redis-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(fixture, &server.data());
        let port = listen(&mut server);
        server.restart().expect("the directory opens");
        let mut redis = connect(port);
        let small = redis.run("hkeys small; hstrlen small b; lrange jobs 0 -1; zscore scores m");
        assert_eq!(small, "[b a]; 300; [a unpacked]; -1.5");
        let key = "k".repeat(9000);
        let old = if format!("{fixture:?}").contains("redis-1.") { "(nil)" } else { "long" };
        assert_eq!(redis.run(&format!("getset {key} v; keys k*")), format!("{old}; [{key}]"));
        for schema in ["redis", "redis_1"] {
            assert_filled(&mut redis);
            redis.run("zadd z 100 new; select 1");
            let sum = format!("select sum(score) from {schema}.zset where key = 'z'");
            assert_eq!(server.connect().ok(&sum).value(), "20000");
        }
    }
}

/// Runs upserts into each member relation, and returns their results and those of Redis commands.
fn upsert_answers(format: u8) -> Vec<String> {
    let (server, port) = start(&[]);
    let (mut redis, mut sql) = (connect(port), server.connect());
    let long = "x".repeat(2000);
    redis.run(&format!("hset h f old {long} old; rpush l a; sadd s a; zadd z 1 a; xadd x 1-1 f old"));
    sql.ok(&format!("call redis.set_format({format}); create view fields as select value, field, key from redis.hash"));
    let (hash, id) =
        ("insert into redis.hash as h (key, field, value)", "(select min(encode(id, 'hex')) from redis.stream)");
    let replace = "on conflict (key, field) do update set value = excluded.value";
    let statements = [
        format!("{hash} values ('h', 'f', 'new'), ('h', 'g', 'new') {replace} returning *"),
        format!("{hash} values ('h', 'f', '1'), ('h', 'n', '2'), ('h', 'n', '3') on conflict do nothing returning *"),
        format!("{hash} values ('h', 'f', '1') on conflict (field, key) do nothing"),
        format!("{hash} values ('h', 'f', '1'), ('h', 'f', '2') {replace}"),
        format!("{hash} values ('h', 'o', '1'), ('h', 'o', '2') {replace}"),
        format!("{hash} values ('h', 'f', '1'), ('h', 'f', '2') {replace} where excluded.value = '2' returning value"),
        format!("{hash} values ('h', 'f', '!') on conflict on constraint hash_pkey do update set value = h.value || excluded.value returning h.value"),
        format!("{hash} select key, field, '?' from redis.hash where long_field is null {replace} || (select count(*)::text::bytea from redis.keys) where h.value <> '2'"),
        format!("with w as ({hash} values ('h', 'g', 'with') {replace} returning value) table w"),
        format!("{hash} values ('h', 'g', '') on conflict (key, field) do update set field = 'n'"),
        format!("{hash} values ('h', 'g', '') on conflict (key, field) do update set field = 'moved' returning *"),
        format!("{hash} values ('h', 'f', null) on conflict do nothing"),
        format!("{hash} values ('missing', 'f', '') {replace}"),
        format!("{hash} values ('s', 'a', '') on conflict do nothing"),
        format!("{hash} values ('h', 'f', '') on conflict (key) do nothing"),
        format!("insert into redis.hash values ('h', redis.indexed('{long}'), '{long}', 'new') {replace} returning length(long_field), value"),
        format!("insert into fields values ('view', 'n', 'h') {replace} returning *"),
        "insert into redis.list select key, position + n, 'b' from redis.list, generate_series(0, 1) n
            on conflict (key, position) do update set value = list.value || excluded.value returning value".to_owned(),
        "insert into redis.set (key, member) values ('s', 'a'), ('s', 'b') on conflict (key, member) do nothing returning member".to_owned(),
        "insert into redis.zset (key, member, score) values ('z', 'a', 2), ('z', 'b', 2)
            on conflict (key, member) do update set score = zset.score + excluded.score returning member, score".to_owned(),
        format!("insert into redis.stream values ('x', decode({id}, 'hex'), '{{f,new}}') on conflict (key, id) do update set fields = excluded.fields"),
    ];
    let mut answer = |statement: &String| match sql.query(statement) {
        Ok(result) => format!("{statement:.150}: {} {}", result.tag, result.text()),
        Err(failure) => format!("{statement:.150}: {}", failure.code),
    };
    let mut answers: Vec<String> = statements.iter().map(&mut answer).collect();
    assert_eq!(redis.run(&format!("hget h {long}")), "new");
    let commands =
        ["hmget h f g n o moved", "hlen h", "lrange l 0 -1", "scard s", "zrange z 0 -1 withscores", "xrange x - +"];
    answers.extend(commands.map(|command| redis.run(command)));
    answers
}

#[test]
fn upserts_into_member_views_answer_as_those_into_tables() {
    for (views, tables) in upsert_answers(2).into_iter().zip(upsert_answers(1)) {
        println!("{tables}");
        assert_eq!(views, tables);
    }
}

#[test]
fn concurrent_upserts_into_a_member_view_lose_no_update() {
    let (server, port) = start(&[]);
    let mut redis = connect(port);
    redis.run("zadd z 0 first");
    std::thread::scope(|scope| {
        for mut sql in [server.connect(), server.connect(), server.connect()] {
            scope.spawn(move || {
                sql.ok("set default_transaction_isolation = 'read committed'");
                for member in 0..30 {
                    sql.ok(&format!(
                        "insert into redis.zset (key, member, score) values ('z', '{member}', 1)
                        on conflict (key, member) do update set score = zset.score + 1"
                    ));
                }
            });
        }
    });
    assert_eq!(redis.run("zcount z 3 3"), "30");
}

#[test]
fn a_dump_restores_after_clients_have_connected() {
    let ((source, port), directory) = (start(&[]), tempfile::tempdir().expect("a directory"));
    fill(&mut connect(port));
    for format in [2, 1] {
        source.connect().ok(&format!("call redis.set_format({format})"));
        let ((target, port), file) = (start(&[]), directory.path().join("dump.sql"));
        let mut redis = connect(port);
        assert_eq!(redis.run("ping; get s; del s; dbsize; scan 0; flushall"), "PONG; (nil); 0; 0; [0 []]; OK");
        for output in [
            source.client_program("pg_dump").arg("-f").arg(&file).output(),
            target.client_program("psql").args(["-v", "ON_ERROR_STOP=1", "-f"]).arg(&file).output(),
        ] {
            let output = output.expect("a client program");
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
        assert_filled(&mut redis);
        assert_eq!(redis.run("hset h new v"), "1");
        assert_eq!(target.connect().ok("select count(*) from redis.hash").value(), "201");
    }
}

#[test]
fn keys_can_be_distributed() {
    let (mut server, port) = start(&["instance.cores=2", "instance.shard_per_core=on"]);
    let (mut redis, mut sql) = (connect(port), server.connect());
    fill(&mut redis);
    sql.ok("alter table redis.keys set tier cores distributed by (key)");
    sql.ok("alter table redis.nodes set tier cores distributed by (origin)");
    assert_filled(&mut redis);
    assert_eq!(redis.run("flushdb; dbsize"), "OK; 0");
    fill(&mut redis);
    let mut worker = block(port, "blpop jobs 0", 1);
    assert_eq!((redis.run("rpush jobs a"), next(&mut worker)), ("1".into(), "[jobs a]".into()));
    assert_eq!(redis.run("rename z a; rename a b; rename b z"), "OK; OK; OK");
    sql.ok("insert into redis.hash (key, field, value) values ('h', 'new', 'v'); select redis.push('jobs', 'b')");
    assert_eq!(redis.run("hdel h new; lpop jobs"), "1; b");

    let commit = "multi; incr k1; incr k2; incr k3; incr k4; incr k5; incr k6; exec";
    std::thread::scope(|scope| {
        let writers = [(); 2].map(|()| scope.spawn(|| (0..10).for_each(|_| drop(connect(port).run(commit)))));
        while !writers.iter().all(|writer| writer.is_finished()) {
            let values = items(&mut redis, "mget k1 k2 k3 k4 k5 k6");
            assert!(values.iter().all(|value| *value == values[0]), "{values:?}");
        }
    });
    assert_eq!(sql.ok("select sum(prepares) > 0 from cairn_stat_shards").value(), "t");
    let counters = "select sum(prepares), sum(handovers) from cairn_stat_shards";
    let before = sql.ok(counters).text();
    assert_eq!(redis.run("set s v; hset h other v; rpush l last"), "OK; 1; 401");
    assert_eq!(sql.ok(counters).text(), before);
    server.kill();
    server.restart().expect("a restart");
    assert_filled(&mut connect(port));
    assert_eq!(connect(port).run("mget k1 k6"), "[20 20]");
}
