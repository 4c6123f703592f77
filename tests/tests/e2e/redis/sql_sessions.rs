//! SQL sessions that write, lock and listen beside Redis clients.

use super::{block, connect, next, start};

#[test]
fn sql_writes_to_member_tables_maintain_their_keys() {
    write_members(1, "truncate redis.zset");
}

#[test]
fn sql_writes_to_member_views_maintain_their_keys() {
    write_members(2, "delete from redis.zset");
}

fn write_members(format: u8, empty_zset: &str) {
    let (server, port) = start(&[]);
    let (mut redis, mut sql) = (connect(port), server.connect());
    redis.run("hset h a 1; rpush q a; sadd s a; sadd other b; zadd z 1 a; xadd x 5-0 f v");
    sql.ok(&format!("call redis.set_format({format})"));
    sql.ok("create role app in role redis_user; set role app");
    sql.ok("insert into redis.hash (key, field, value) values ('h', 'b', '2'); delete from redis.list");
    assert_eq!(redis.run("hdel h a; hgetall h; llen q; exists q"), "1; [b 2]; 0; 0");
    sql.ok(&format!("update redis.set set key = 's'; {empty_zset}"));
    assert_eq!(redis.run("scard s; exists other z"), "2; 0");
    sql.ok(r"insert into redis.stream values ('x', '\x00000000000000090000000000000000', '{f,v}')");
    assert_eq!(redis.run("xadd x 9-* f v; xlen x"), "9-1; 3");

    let mut worker = block(port, "blpop q 0", 1);
    sql.ok("insert into redis.keys (key, type) values ('q', 'list');
        insert into redis.list select 'q', i, convert_to(i::text, 'UTF8') from generate_series(-1, 998) i;
        update redis.keys set count = count + 1000 where key = 'q'");
    assert_eq!((next(&mut worker), redis.run("llen q; rpop q")), ("[q -1]".into(), "999; 998".into()));

    sql.ok("insert into redis.keys (key, type) values ('empty', 'list')");
    assert_eq!(redis.run("blpop empty q 0"), "[q 0]");

    redis.run("watch h");
    sql.ok("update redis.hash set value = '3'");
    assert_eq!(redis.run("multi; del h; exec"), "OK; QUEUED; (nil)");
    assert_eq!(sql.err("insert into redis.list values ('h', 0, 'a')"), "42809");
    assert_eq!(sql.err("insert into redis.set values ('s', convert_to(repeat('x', 1025), 'UTF8'))"), "23514");
    assert_eq!(sql.err("insert into redis.set values ('s', 'a')"), "23505");
    assert_eq!(sql.err("insert into redis.set values ('missing', 'a')"), "23503");
    assert_eq!(sql.ok("select count(*) from redis.changed_keys").value(), "0");
}

#[test]
fn a_time_to_live_counts_from_the_end_of_a_wait() {
    let (server, port) = start(&[]);
    let (mut redis, mut holder, mut observer) = (connect(port), server.connect(), server.connect());
    redis.run("set k v");
    for (before, command) in [
        ("del k", "set k v nx ex 1000"),
        ("del k", "setex k 1000 v"),
        ("set k v", "set k v ex 1000"),
        ("set k v", "expire k 1000"),
        ("set k v", "getex k ex 1000"),
        ("del k", "eval redis.call('setex','k',1000,'v') 0"),
    ] {
        redis.run(before);
        holder.ok("begin; select redis.set('k', 'sql')");
        redis.send(&command.split(' ').collect::<Vec<_>>()).expect("a request");
        observer.until_one_waits(60);
        holder.ok("select pg_sleep(0.1)");
        let released = holder.ok("select clock_timestamp()").text();
        holder.ok("rollback");
        next(&mut redis);
        let is_whole = format!("select expires_at > timestamptz '{released}' + '999.98 s' from redis.keys");
        assert_eq!(observer.ok(&is_whole).text(), "t", "{command}");
    }
    // A key that expires during the wait is missing afterwards.
    holder.ok("begin; update redis.keys set value = '5'");
    redis.send(&["incr", "k"]).expect("a request");
    observer.until_one_waits(60);
    holder.ok("update redis.keys set expires_at = clock_timestamp(); select pg_sleep(0.1); commit");
    assert_eq!(next(&mut redis), "1");
}

#[test]
fn a_time_to_live_counts_from_the_end_of_a_deferred_triggers_wait() {
    let (server, port) = start(&[]);
    let (mut redis, mut holder, mut observer) = (connect(port), server.connect(), server.connect());
    redis.run("set other v");
    holder.ok("create table gate as select 1 as id;
        create function pass() returns trigger language plpgsql
        as 'begin perform from public.gate for update; return null; end';
        create constraint trigger pass after insert on redis.keys initially deferred
        for each row execute function pass()");
    holder.ok("begin; select from gate for update");
    redis.send(&["set", "k", "v", "nx", "ex", "1000"]).expect("a request");
    observer.until_one_waits(60);
    holder.ok("select pg_sleep(0.1)");
    let released = holder.ok("select clock_timestamp()").text();
    holder.ok("rollback");
    assert_eq!(next(&mut redis), "OK");
    let is_whole = format!("select expires_at > timestamptz '{released}' + '999.98 s' from redis.keys where key = 'k'");
    assert_eq!(observer.ok(&is_whole).text(), "t");
}

#[test]
fn channels_and_locks_need_the_role() {
    let (server, port) = start(&[]);
    let (mut redis, mut sql) = (connect(port), server.connect());
    redis.run("ping");
    sql.ok("create user ann in role pg_read_all_data; create user app in role redis_user");
    for statement in [
        "listen redis_messages",
        "notify redis_ready",
        "do $$begin perform pg_notify('redis_' || 'messages', ''); end$$",
        "select pg_advisory_xact_lock(hashtext('redis'), 2)",
        "set local cairn.executor = analytics; select pg_try_advisory_xact_lock_shared(hashtext('redis'), 2)",
    ] {
        assert_eq!(sql.err(&format!("set role ann; {statement}")), "42501", "{statement}");
        sql.ok(&format!("set role app; {statement}"));
    }
    assert_eq!(sql.err("select pg_advisory_lock(hashtext('redis'), 3)"), "42501");
    assert!(redis.run("auth ann x").starts_with("NOPERM"));
    assert_eq!(redis.run("auth app x; rpush q a; publish chat a"), "OK; 1; 0");
}

#[test]
fn sql_writes_to_keys_keep_them_whole_or_fail() {
    let (server, port) = start(&[]);
    let (mut redis, mut sql) = (connect(port), server.connect());
    redis.run("hset h a 1 b 2; rpush q a b; xadd x 5-0 f v; set s 1");
    sql.ok("create role app in role redis_user; set role app");
    for (mode, count) in [("deferred", 7), ("immediate", 1)] {
        sql.ok(&format!("set constraints all {mode}; update redis.keys set count = {count} where type <> 'string'"));
        assert_eq!(redis.run("hlen h; llen q; xlen x"), "2; 2; 1");
    }
    sql.ok("update redis.keys set head = 9, tail = 9 where key = 'q'");
    sql.ok("insert into redis.keys (key, type, count) values ('empty', 'list', 3)");
    assert_eq!(sql.err("update redis.keys set type = 'string' where key = 'h'"), "42809");
    assert_eq!(sql.err("update redis.keys set type = 'list' where key = 's'"), "42809");
    assert_eq!(sql.err("update redis.keys set count = 1 where key = 's'"), "23514");
    assert_eq!(
        redis.run("hdel h a; hgetall h; lrange q 0 -1; exists empty; incr s; get s"),
        "1; [b 2]; [a b]; 0; 2; 2"
    );
}

#[test]
fn the_policies_of_keys_protect_their_members() {
    for (format, shards) in [(1, "off"), (2, "off"), (2, "on")] {
        let (server, port) = start(&["instance.cores=2", &format!("instance.shard_per_core={shards}")]);
        let (mut admin, mut redis) = (server.connect(), connect(port));
        let many: String = (0..600).map(|number| format!(" field{number} {number:050}")).collect();
        redis.run("set a:s v");
        admin.ok(&format!("call redis.set_format({format})"));
        for table in ["keys", "edits", "stream_group", "stream_consumer", "stream_pending", "nodes", "garbage"] {
            let column = if matches!(table, "nodes" | "garbage") { "origin" } else { "key" };
            if shards == "on" {
                admin.ok(&format!("alter table redis.{table} set (distribution_hash = redis)"));
                admin.ok(&format!("alter table redis.{table} set tier cores distributed by ({column})"));
            }
        }
        redis = connect(port);
        // The nodes of a renamed key keep its first name.
        redis.run(&format!("hset a:old{many}; rename a:old b:big; hset b:h f v; hset r:big{many}; hset a:h f v"));
        redis.run("xadd b:x 1-0 f v; xgroup create b:x g 0; xreadgroup group g c streams b:x >");
        admin.ok("insert into redis.hash (key, field, value) values ('b:h', 'g', 'w');
            create role ann login in role redis_user; create role reader;
            grant usage on schema redis to reader; grant select on redis.hash to reader;
            alter table redis.keys enable row level security;
            create policy own on redis.keys using (substr(key, 1, 1) = 'a');
            create policy shown on redis.keys for select using (substr(key, 1, 1) = 'r')");
        let mut ann = cairn_tests::Client::connect_as(server.port(), "ann", "cairn").expect("a session");
        // Maintenance may pack the edited key at any time.
        ann.ok("set default_transaction_isolation = 'read committed'");
        let keys = "select string_agg(distinct convert_from(key, 'UTF8'), ' ') from redis.hash";
        assert_eq!(ann.ok(keys).value(), "a:h r:big");
        assert_eq!(admin.ok(&format!("begin; set local role reader; {keys}")).value(), "a:h r:big");
        admin.ok("rollback");
        for hidden in ["edits", "stream", "stream_group", "stream_consumer", "stream_pending"] {
            assert_eq!(ann.ok(&format!("select count(*) from redis.{hidden}")).value(), "0", "{hidden}");
        }
        assert_eq!(ann.ok("select value is null from redis.member('b:h', 'g')").value(), "t");
        assert_eq!(ann.ok("select distinct convert_from(origin, 'UTF8') from redis.nodes").text(), "r:big");
        ann.ok("delete from redis.nodes; update redis.nodes set items = ''; delete from redis.edits;
            delete from redis.stream_group; delete from redis.hash where key <> 'a:h'");
        for table in ["nodes", "garbage", "edits", "stream_pending"] {
            assert_eq!(ann.err(&format!("truncate redis.{table}")), "42501", "{table}");
        }
        assert_eq!(ann.err("insert into redis.garbage select origin, collection from redis.nodes limit 1"), "42501");
        assert_eq!(ann.err("insert into redis.edits values ('b:h', 'x', 'x', 'x', null, 1)"), "42501");
        assert_eq!(redis.run("hgetall b:h; hstrlen b:big field599; hstrlen r:big field0"), "[f v g w]; 50; 50");
        assert_eq!(redis.run("xpending b:x g"), "[1 1-0 1-0 [[c 1]]]");

        // Her commands and her SQL still reach her own keys.
        let mut own = connect(port);
        assert_eq!(own.run("auth ann any; hgetall b:h; hstrlen r:big field7"), "OK; []; 50");
        for command in ["flushdb", "flushall"] {
            assert!(own.run(command).contains("NOPERM") && redis.run("hlen b:big") == "600", "{command}");
        }
        assert_eq!(own.run(&format!("hset a:1{many}; rename a:1 a:2; copy a:2 a:3; hdel a:2 field5")), "600; OK; 1; 1");
        ann.ok("insert into redis.hash (key, field, value) values ('a:2', 'new', '1')");
        assert_eq!(
            own.run("hset a:2 field6 x; hget a:2 field6; hget a:2 new; hlen a:2; del a:2 a:3"),
            "0; x; 1; 600; 2"
        );
        let groups = "xadd a:x 1-0 f v; xgroup create a:x g 0; xreadgroup group g c streams a:x >; del a:x";
        assert_eq!(own.run(groups), "1-0; OK; [[a:x [[1-0 [f v]]]]]; 1");
        assert_eq!(admin.ok("select count(*) from redis.stream_group").value(), "1");
    }
}
