//! Lua scripts and function libraries.

use super::differential::start_reference;
use super::{connect, eval, start};

#[test]
fn a_script_that_leaves_the_core_takes_effect_once() {
    let (_server, port) = start(&["instance.memory=true"]);
    let mut redis = connect(port);
    redis.run("config set lua-time-limit 60000");
    for work in [
        "for i = 1, 2e6 do end",
        "pcall(function() for i = 1, 2e6 do end end)",
        "assert(pcall(string.rep, 'x', 4e6))",
        "assert(pcall(table.sort, {1, 2}, function() redis.call('ping') end))",
    ] {
        redis.run("set n 0; multi; incr n");
        eval(&mut redis, &format!("redis.call('incr', 'n') {work} return redis.call('incr', 'n')"));
        assert_eq!(redis.run("exec; get n"), "[1 3]; 3", "{work}");
    }
}

#[test]
fn the_environment_equals_that_of_redis() {
    let ((_redis, reference_port), (_server, port)) = (start_reference(), start(&["instance.memory=true"]));
    let mut clients = [reference_port, port].map(connect);
    for script in [
        r"return cjson.decode(cjson.encode({'\255'}))",
        "local t = {1} for i = 1, 200 do t = {t} end return cjson.decode(cjson.encode(t))",
        "local t = {} for i = 1, 7990 do t[i] = 'e' .. i end return redis.call('rpush', 'l', unpack(t))",
        "redis.set_repl(redis.REPL_ALL) return {type(cjson), type(collectgarbage('count')), cjson.encode_keep_buffer()}",
        "return {{cjson.encode_sparse_array(true)}, cjson.encode({[100] = 1})}",
        "local s = cmsgpack.pack(1, 'a', {2}) return {{cmsgpack.unpack_one(s, 1)}, {cmsgpack.unpack_limit(s, 3)}}",
        "return {{pcall(redis.call, 'incr', 'l')}, {pcall(redis.call, 'incr', 'n')}, {pcall(error, 'x')}}",
        "return {pcall(rawset, math, 'pi', 3), pcall(table.insert, bit, 1), (pcall(setmetatable, cjson, nil))}",
        "redis.setresp(3) redis.call('hset', 'h', 'f', 'v') return redis.call('hgetall', 'h').map.f",
        "#!lua flags=no-writes\nreturn redis.pcall('del', 'h')",
    ] {
        let [expected, actual] = clients.each_mut().map(|client| eval(client, script));
        assert_eq!(actual, expected, "{script}");
    }
}

#[test]
fn function_libraries_survive_a_restart() {
    let (mut server, port) = start(&[]);
    let load = |library: &str| {
        let body =
            "redis.register_function('add', function(keys, args) return redis.call('incrby', keys[1], args[1]) end)";
        connect(port)
            .call(&["function", "load", &format!("#!lua name={library}\n{body}")])
            .expect("a reply")
            .to_string()
    };
    assert_eq!(["a", "a", "b"].map(load), ["a", "ERR Library 'a' already exists", "ERR Function add already exists"]);
    server.restart().expect("a restart");
    let mut redis = connect(port);
    assert_eq!(
        redis.run("function list"),
        "[[library_name a engine LUA functions [[name add description (nil) flags []]]]]"
    );
    assert!(redis.run("fcall_ro add 1 n 5").contains("write flag"));
    assert_eq!(redis.run("fcall add 1 n 5; function delete a; fcall add 1 n 5"), "5; OK; ERR Function not found");
}

#[test]
fn function_with_an_unknown_argument_is_refused() {
    let (_server, port) = start(&[]);
    for (arguments, error) in [
        ("{function_name = 'f', callback = function() end, flag = {'no-writes'}}", "unknown argument"),
        ("('f', function() end, {'no-writes'})", "wrong number of arguments"),
    ] {
        let library = format!("#!lua name=a\nredis.register_function{arguments}");
        let reply = connect(port).call(&["function", "load", &library]).expect("a reply").to_string();
        assert!(reply.contains(error), "{reply}");
    }
}
