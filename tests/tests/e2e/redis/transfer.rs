//! Moving data between Redis and Cairn: `DUMP`, `RESTORE` and RDB files.

use std::path::Path;

use cairn_tests::redis::RedisClient;
use cairn_tests::server::{binary, command};

use super::differential::start_reference;
use super::{connect, eval, next, start};

/// Creates keys in each of Redis's encodings.
const FILL: &str = r"
    for _, count in ipairs({3, 600}) do
        for i = 1, count do
            local text = ({i, -i * 2^(i % 50), ('ab\255'):rep(i % 70) .. i})[i % 3 + 1]
            redis.call('append', 'string' .. count, text)
            redis.call('rpush', 'list' .. count, text)
            redis.call('sadd', 'set' .. count, i * -70000)
            redis.call('hset', 'hash' .. count, i, text)
            redis.call('zadd', 'zset' .. count, i == 1 and '-inf' or i / 7, text)
            redis.call('xadd', 'stream' .. count, i .. '-' .. i % 5, i % 2, text)
            redis.call('pfadd', 'sketch' .. count, i, -i, i .. 'a', i .. 'a longer element', text)
        end
        redis.call('xgroup', 'create', 'stream' .. count, 'g', 0)
        redis.call('xreadgroup', 'group', 'g', 'c', 'count', 2, 'streams', 'stream' .. count, '>')
        redis.call('xdel', 'stream' .. count, '2-2')
    end
    return redis.call('xgroup', 'create', 'empty', 'g', 0, 'mkstream')";

fn contents(client: &mut RedisClient) -> String {
    let reads = "get string#; lrange list# 0 -1; sort set#; hlen hash#; hmget hash# 1 2 3 599; zrange zset# 0 -1 withscores; \
                 xrange stream# - +; xinfo groups stream#; xpending stream# g; pfcount sketch#; xinfo groups empty";
    ["3", "600"].map(|count| client.run(&reads.replace('#', count))).concat()
}

fn copy_keys(from: &mut RedisClient, to: &mut RedisClient) {
    for key in from.run("keys *").trim_matches(['[', ']']).split(' ') {
        let payload = from.call_for_bytes(&["dump", key]).expect("a payload");
        let header = format!("*4\r\n$7\r\nrestore\r\n${}\r\n{key}\r\n$1\r\n0\r\n${}\r\n", key.len(), payload.len());
        to.write(&[header.as_bytes(), &payload, b"\r\n"].concat()).expect("a request");
        assert_eq!(next(to), "OK", "{key}");
    }
}

#[test]
fn payloads_move_in_both_directions() {
    let ((_redis, reference_port), (_server, port)) = (start_reference(), start(&["instance.memory=true"]));
    let [mut reference, mut cairn] = [reference_port, port].map(connect);
    assert_eq!(eval(&mut reference, FILL), "OK");
    let expected = contents(&mut reference);
    copy_keys(&mut reference, &mut cairn);
    assert_eq!(contents(&mut cairn), expected);
    assert_eq!(cairn.run("restore list3 0 not-a-payload replace"), "ERR DUMP payload version or checksum are wrong");
    reference.run("flushall; config set sanitize-dump-payload yes");
    copy_keys(&mut cairn, &mut reference);
    assert_eq!(contents(&mut reference), expected);
    let add = "pfadd sketch600 new elements of-several-words; getrange sketch600 16 -1";
    assert_eq!(cairn.run(add), reference.run(add));
}

fn import(file: &Path, port: u16) -> Result<String, String> {
    let output = command(&binary())
        .arg("import-redis")
        .arg(file)
        .arg(format!("redis://127.0.0.1:{port}"))
        .output()
        .expect("cairn runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

#[test]
fn an_rdb_file_is_imported_unless_it_is_damaged() {
    let (((_redis, directory), reference_port), (_server, port)) =
        (start_reference(), start(&["instance.memory=true"]));
    let [mut reference, mut cairn] = [reference_port, port].map(connect);
    assert_eq!(eval(&mut reference, FILL), "OK");
    reference
        .call(&["function", "load", "#!lua name=l\nredis.register_function('f', function() return 7 end)"])
        .expect("a reply");
    reference.run("select 5; set session 42 pxat 4000000000123; select 0; save");
    let (file, damaged) = (directory.path().join("dump.rdb"), directory.path().join("damaged.rdb"));
    let bytes = std::fs::read(&file).expect("the file");
    let wrong_checksum = [&bytes[..bytes.len() - 8], b"12345678"].concat();
    for contents in [&bytes[..bytes.len() / 2], &wrong_checksum[..], &b"REDIS0010\0\x80\x80\0\0\0"[..]] {
        std::fs::write(&damaged, contents).expect("a file");
        assert!(import(&damaged, port).expect_err("a refusal").contains("damaged"));
    }
    assert_eq!(cairn.run("dbsize; set list3 replaced"), "0; OK");
    assert_eq!(
        import(&file, port).as_deref(),
        Ok("Imported 16 keys and 1 function libraries. Skipped 0 expired keys.\n")
    );
    assert_eq!(contents(&mut cairn), contents(&mut reference));
    assert_eq!(cairn.run("fcall f 0; select 5; get session; pexpiretime session"), "7; OK; 42; 4000000000123");
}
