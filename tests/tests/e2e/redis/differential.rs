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

struct Reference(Child);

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

#[test]
fn replies_equal_those_of_redis() {
    let (directory, reference_port) = (tempfile::tempdir().expect("a directory"), free_port());
    let mut redis = Command::new(program("redis-server"));
    redis.args(["--bind", "127.0.0.1", "--port", &reference_port.to_string(), "--save", "", "--hz", "500"]);
    let _redis = Reference(redis.current_dir(&directory).stdout(Stdio::null()).spawn().expect("redis-server"));
    eventually(30, "Redis starts", || RedisClient::connect(reference_port).is_ok());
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
