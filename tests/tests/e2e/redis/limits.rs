//! Replies and scripts stay within their role's memory and time.

use cairn_tests::eventually;

use super::{connect, eval, start};

#[test]
fn replies_and_scripts_obey_the_memory_limit() {
    let (server, port) = start(&["instance.memory=true"]);
    let (mut redis, value) = (connect(port), "v".repeat(100_000));
    redis.run(&format!("config set lua-time-limit 60000; set k {value}; hset h k {value}"));
    server.connect().ok("create user app in role redis_user; alter role app set cairn.role_memory_limit = '4MB'");
    redis.run("auth app x");
    let keys = " k".repeat(100);
    for commands in [format!("mget{keys}"), format!("hmget h{keys}"), format!("multi; {}exec", "get k; ".repeat(100))] {
        assert!(redis.run(&commands).contains("53200"), "{commands}");
    }
    assert_eq!(redis.run(&format!("exists{keys}")), "100");
    for script in [
        "return #cjson.decode('[' .. ('[0],'):rep(100000) .. '0]')",
        r"return #cmsgpack.unpack('\221\0\2\0\0' .. ('\145\0'):rep(2^17))",
        "local t, s = {}, ('x'):rep(100000) for i = 1, 100 do t[i] = s end return t",
    ] {
        assert!(eval(&mut redis, script).contains("53200"), "{script}");
    }
    assert_eq!(redis.run("get k"), value);
}

#[test]
fn a_stopped_script_ends_its_thread() {
    let (server, port) = start(&["instance.memory=true"]);
    let mut redis = connect(port);
    let scripts = [
        "string.find(('a'):rep(200), ('.-'):rep(10) .. 'b')",
        "while true do pcall(string.gsub, ('a'):rep(200), ('a*'):rep(10) .. 'b', '') end",
        "for _ in ('('):rep(1e6):gmatch('%b()') do end",
        "local t, s = {}, ('x'):rep(1e6) for i = 1, 1e5 do t[i] = s end while true do table.sort(t) end",
        "local t = {} for i = 1, 21 do t = {t, t} end while true do cjson.encode(t) end",
        "local t = {} for i = 1, 21 do t = {t, t} end while true do cmsgpack.pack(t) end",
    ];
    redis.run("config set lua-time-limit 100");
    for script in scripts {
        assert!(eval(&mut redis, script).contains("lua-time-limit"), "{script}");
    }
    eventually(60, "the threads end", || {
        let mut threads = std::fs::read_dir(format!("/proc/{}/task", server.pid())).expect("the threads").flatten();
        threads.all(|thread| std::fs::read(thread.path().join("comm")).unwrap_or_default() != b"redis-lua\n")
    });
}
