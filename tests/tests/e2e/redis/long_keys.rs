//! Keys that are near or above the size of an index entry.

use cairn_tests::eventually;

use super::{block, connect, next, start};

#[test]
fn long_keys_work_like_short_ones() {
    let (server, port) = start(&["instance.memory=true"]);
    let (mut redis, mut sql) = (connect(port), server.connect());
    let pairs = (0..200).map(|number| format!("{number} m{number}")).collect::<Vec<_>>().join(" ");
    redis.run("set first v; del first");
    for (format, fill, length) in [(2, "k", 2079), (2, "k", 7999), (2, "\0", 4095), (2, "k", 100_000), (1, "k", 8190)] {
        sql.ok(&format!("call redis.set_format({format})"));
        let prefix = fill.repeat(length);
        let mut run =
            |commands: &str| redis.run(&commands.replace('%', &prefix)).replace("\\x00", "\0").replace(&prefix, "%");
        assert_eq!(run("set %a 1 ex 1000; randomkey; incr %b; incr %a; mget %a %b %c"), "OK; %a; 1; 2; [2 1 (nil)]");
        assert_eq!(run(&format!("zadd %z {pairs}; rename %z %y; zrank %y m150; keys *y")), "200; OK; 150; [%y]");
        run("xadd %x 1-1 f v; xgroup create %x g 0; xreadgroup group g c streams %x >; copy %x %w");
        assert_eq!(run("xpending %w g; xack %w g 1-1; xgroup destroy %w g"), "[1 1-1 1-1 [[c 1]]]; 1; 1");
        assert_eq!(
            sql.ok("select count(*) from redis.keys where key = redis.stored_key(coalesce(long_key, key))").value(),
            "5"
        );
        assert_eq!(run("swapdb 0 1; swapdb 0 1; scan 0 match *a; del %a %b %y %x %w"), "OK; OK; [0 [%a]]; 5");
        assert_eq!(sql.ok("select count(*) from redis.stream_pending").value(), "0");
    }

    // Every name that SQL can store unchanged is found under that name.
    sql.ok("call redis.set_format(2)");
    let insert = |length: usize| {
        format!("insert into redis.keys (key, value) values (convert_to(repeat('k', {length}), 'UTF8'), 'v')")
    };
    assert_eq!(sql.err(&insert(8191)), "54000");
    sql.ok(&insert(8190));
    assert_eq!(sql.ok("select redis.get(repeat('k', 8190))").value(), "v");
    let key = "k".repeat(8190);
    assert_eq!(redis.run(&format!("getdel {key}; zadd {key} {pairs}; del {key}")), "v; 200; 1");

    let key = "k".repeat(9000);
    let mut worker = block(port, &format!("blpop {key}l 0"), 1);
    sql.ok(&format!("select redis.push('{key}l', 'job'), redis.set('{key}s', 'v', '1 hour')"));
    assert_eq!(next(&mut worker), format!("[{key}l job]"));
    assert_eq!(redis.run(&format!("append {key}s w; keys *")), format!("2; [{key}s]"));
    assert_eq!(sql.ok(&format!("select redis.get('{key}s'), redis.del('{key}s')")).text(), "vw,t");
    worker.run("subscribe __keyevent@0__:expired");
    redis.run(&format!("config set notify-keyspace-events Ex; set {key} v px 50"));
    assert_eq!(next(&mut worker), format!("[message __keyevent@0__:expired {key}]"));
    eventually(30, "no row remains", || sql.ok("select count(*) from redis.keys").value() == "0");
}
