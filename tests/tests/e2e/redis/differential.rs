//! Random commands must get the same replies as from Redis 7.0. `CAIRN_COMMANDS` sets their number.

use std::process::{Child, Command, Stdio};

use cairn_tests::redis::{RedisClient, Resp};
use cairn_tests::server::free_port;
use cairn_tests::tools::program;
use cairn_tests::{eventually, number, seed};
use rand::prelude::*;

/// The commands whose replies have no defined order.
const UNORDERED: &str = "keys hgetall hkeys hvals hrandfield smembers sdiff sinter sunion srandmember spop";
/// Both servers are emptied after this many commands, and the protocol version changes.
const ROUND_COMMANDS: u64 = 500;

pub(super) struct Reference(Child);

impl Drop for Reference {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

struct Generator {
    rng: StdRng,
    last_id: u32,
}

impl Generator {
    fn pick<'a>(&mut self, choices: &'a str) -> &'a str {
        choices.split('|').choose(&mut self.rng).expect("a choice")
    }

    fn command(&mut self) -> Vec<String> {
        let patterns = include_str!("commands.txt").lines().filter(|line| !line.starts_with('#'));
        let mut words = Vec::new();
        for part in patterns.choose(&mut self.rng).expect("a pattern").split(' ') {
            if !part.ends_with('?') || self.rng.random_bool(0.35) {
                words.extend(self.pick(part.trim_end_matches('?')).split('+').map(|word| self.expand(word)));
            }
        }
        // A wrong number of arguments, where the reply remains deterministic.
        let is_fixed = ["eval", "hrandfield", "srandmember", "spop"].contains(&words[0].as_str());
        match self.rng.random_range(0..60) {
            0 if words.len() > 1 && !is_fixed => drop(words.pop()),
            1 if !is_fixed => words.push("extra".to_owned()),
            _ => {}
        }
        words
    }

    fn expand(&mut self, word: &str) -> String {
        let choices = match word {
            "S" | "H" | "L" | "E" | "Z" | "X" | "K" => {
                let kind = if word == "K" || self.rng.random_bool(0.03) { self.pick("S|H|L|E|Z|X") } else { word };
                return kind.to_lowercase() + self.pick("1|2");
            }
            "N" | "D" => {
                self.last_id += u32::from(word == "N");
                let back = if word == "N" { 0 } else { self.rng.random_range(0..8) };
                return format!("{}{}", self.last_id.saturating_sub(back), self.pick("|-0|-0|-1"));
            }
            "M" => "a|b|c|d|e|ab||é|7",
            "V" => "1|-7|2.5|word||a b\r\n\0é|007",
            "I" => "0|1|1|2|3|-1|-1|-2|-5|10|x",
            "F" => "1|2|3|-2|1.5|0.25|100|inf|-inf|x",
            "R" => "-inf|+inf|1|(1|2|(3|1.5|100|x",
            "B" => "-|+|[a|(a|[c|(d|[|x",
            "T" => "4000000000|4100000000|4200000000|1",
            "PLUS" => "+",
            other => other,
        };
        self.pick(choices).to_owned()
    }
}

fn normalize(command: &str, reply: &mut Resp) {
    if let Resp::Aggregate(_, items) = reply
        && UNORDERED.split(' ').any(|name| name == command)
    {
        if command == "hgetall" { items.as_chunks_mut::<2>().0.sort() } else { items.sort() }
    }
}

pub(super) fn start_reference() -> ((Reference, tempfile::TempDir), u16) {
    let (directory, reference_port) = (tempfile::tempdir().expect("a directory"), free_port());
    let mut redis = Command::new(program("redis-server"));
    redis.env("LC_ALL", "C");
    redis.args(["--bind", "127.0.0.1", "--port", &reference_port.to_string(), "--save", "", "--hz", "500"]);
    let redis = Reference(redis.current_dir(&directory).stdout(Stdio::null()).spawn().expect("redis-server"));
    eventually(30, "Redis starts", || RedisClient::connect(reference_port).is_ok());
    ((redis, directory), reference_port)
}

#[test]
fn lua_patterns_and_json_equal_those_of_redis() {
    const ITEMS: &str =
        "a|b|1| |.|.|%a|%D|%s|%p|[ab]|[^a]|[]a-c]|[%d-]|*|+|-|?|(.)|(%w*)|()|(|)|^|$|%1|%b()|%f[%w]|%|[";
    const CALLS: &str = "s:find(p, n)|s:find(p, n, true)|s:match(p, n)|s:gsub(p, '<%0%1%%>')|s:gsub(p, 'x', n)|\
        s:gsub(p, {a = 1, b = false})|s:gsub(p, function(a, b) return b end)|all()";
    const JSON: &str =
        r#"1|-2.5e1|null|true|[]|{}|[1, [2]]|{"a" : [false]}|"\u00e9\ud83d\ude00\n\/"|"\ud83d"|"\q"|[1,]|{1}|"| "#;
    let ((_redis, reference_port), (_server, port)) = (start_reference(), super::start(&["instance.memory=true"]));
    let mut generator = Generator { rng: StdRng::seed_from_u64(seed()), last_id: 0 };
    let mut clients = [reference_port, port].map(super::connect);
    for round in 0..number("CAIRN_COMMANDS", 2000) {
        let mut text = |choices: &str, most: u32| -> String {
            (0..generator.rng.random_range(1..=most)).map(|_| generator.pick(choices)).collect()
        };
        let (call, subject) = match round % 10 {
            0 => ("cjson.decode(s)".to_owned(), format!("[{},{}]", text(JSON, 1), text(JSON, 1))),
            _ => (text(CALLS, 1), text("a|a|b|1| |(|)|]|", 8)),
        };
        let script = format!(
            "local s, p, n = ARGV[1], ARGV[2], ARGV[3]
            local function all() local t = {{}} for a, b in s:gmatch(p) do t[#t + 1] = {{a, b}} end return t end
            local results = {{pcall(function() return {call} end)}}
            return results[1] and cjson.encode(results)"
        );
        let (pattern, start) = (text(ITEMS, 4), text("1|1|2|0|-2|20", 1));
        let command = ["eval", script.as_str(), "0", subject.as_str(), pattern.as_str(), start.as_str()];
        let [expected, actual] = clients.each_mut().map(|client| client.call(&command).expect("a reply"));
        assert_eq!(actual, expected, "{call} with {:?}", &command[3..]);
    }
}

#[test]
fn replies_equal_those_of_redis() {
    let (_redis, reference_port) = start_reference();
    let (_server, port) = super::start(&["instance.durability=none"]);
    let (mut generator, mut differences) = (Generator { rng: StdRng::seed_from_u64(seed()), last_id: 0 }, Vec::new());
    for round in 0..number("CAIRN_COMMANDS", 4000) / ROUND_COMMANDS {
        let mut clients = [reference_port, port].map(super::connect);
        clients.iter_mut().for_each(|client| drop(client.run(&format!("hello {}; flushall", 2 + round % 2))));
        let mut queued: Vec<Vec<String>> = Vec::new();
        for _ in 0..ROUND_COMMANDS {
            let command = generator.command();
            let [expected, actual] = clients.each_mut().map(|client| client.call(&command).expect("a reply"));
            let mut pairs = match (expected, actual) {
                (Resp::Aggregate(_, a), Resp::Aggregate(_, b)) if command[0] == "exec" && a.len() == b.len() => {
                    queued.drain(..).zip(a.into_iter().zip(b)).collect()
                }
                pair => vec![(command, pair)],
            };
            for (command, (expected, actual)) in &mut pairs {
                match expected.to_string().as_str() {
                    "OK" if command[0] == "multi" => queued.clear(),
                    "QUEUED" => queued.push(command.clone()),
                    _ => [expected, actual].into_iter().for_each(|reply| normalize(&command[0], reply)),
                }
            }
            if let Some((command, (expected, actual))) = pairs.iter().find(|(_, (a, b))| a != b) {
                differences.push(format!("{command:?}: Redis {expected:?}, Cairn {actual:?}"));
                break;
            }
        }
    }
    assert!(differences.is_empty(), "{} rounds differ:\n{}", differences.len(), differences.join("\n"));
}
