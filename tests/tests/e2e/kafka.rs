//! Kafka subscriptions, against librdkafka's mock cluster and scripted brokers. Most checks are scripts in `kafka/`.
//!
//! `CAIRN_CRASHES` sets the number of kills.

use std::collections::HashSet;
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use cairn_tests::tools::{python, require};
use cairn_tests::{Client, Cluster, Server, Tiers, eventually, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use crate::fixture_objects::{SMALL_FILES, fixtures, pack, unpack};

/// The messages of one round, of which the table refuses one.
const ROUND: u64 = 100;

pub(crate) fn script(name: &str) -> Command {
    require(Command::new(python()).args(["-c", "import confluent_kafka"]));
    let mut command = Command::new(python());
    command.arg("-B").arg(format!("kafka/{name}.py")).env("PYTHONPATH", "drivers");
    command
}

fn run_checks(server: &Server, script: Command) {
    let output = server.client_command(script).output().unwrap();
    let (report, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && report.ends_with("checks passed\n"), "{report}\n{errors}\n{}", server.stderr());
    print!("{report}");
    assert!(!server.stderr().contains("cret@"), "the log has a password:\n{}", server.stderr());
}

#[test]
fn topics_fill_tables() {
    run_checks(&Server::start(&[]), script("source"));
}

#[test]
fn scripted_responses_are_understood() {
    run_checks(&Server::start(&[]), script("protocol"));
}

#[test]
fn publications_fill_topics() {
    run_checks(&Server::start(&[]), script("sink"));
}

#[test]
fn sinks_deliver_through_limits_and_elections() {
    run_checks(&Server::start(&[]), script("delivery"));
}

#[test]
fn envelopes_and_schemas_are_understood() {
    run_checks(&Server::start(&[]), script("envelopes"));
}

pub(crate) fn write_fixture(name: &str) {
    let (mut server, mut writer) = (Server::start(&SMALL_FILES), script("fixture"));
    writer.arg("write");
    run_checks(&server, writer);
    server.kill();
    pack(&server.data(), name);
}

#[test]
fn workers_continue_from_the_positions_of_released_versions() {
    for fixture in fixtures("kafka-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().unwrap();
        run_checks(&server, script("fixture"));
    }
}

/// Repeats a query until its answer is accepted, and returns that answer. Reconnects after a change of leader.
fn poll(server: &Server, query: &str, accepts: impl Fn(&str) -> bool) -> String {
    let (start, mut client) = (Instant::now(), server.try_connect());
    loop {
        let outcome = client.as_mut().map(|client| client.query(query).map(|answer| answer.text()));
        let outcome = outcome.map_err(|error| error.to_string());
        match &outcome {
            Ok(Ok(text)) if accepts(text) => return text.clone(),
            Ok(Ok(_)) => {}
            Ok(Err(failure)) if !matches!(failure.code.as_str(), "lost" | "08006" | "40001" | "57P01") => {
                panic!("{query}: {failure}")
            }
            _ => client = server.try_connect(),
        }
        assert!(start.elapsed() < Duration::from_secs(180), "{query} returns {outcome:?}");
        // The first pauses are short, so that a kill finds the worker between the commits of one round.
        std::thread::sleep(Duration::from_millis(5 + 5 * start.elapsed().as_secs()));
    }
}

fn read(server: &Server, query: &str) -> String {
    poll(server, query, |_| true)
}

/// A mock cluster with a topic of consecutive numbers.
struct Numbers {
    process: Child,
    answers: Lines<BufReader<ChildStdout>>,
    address: String,
    rounds: u64,
}

impl Numbers {
    /// Subscribes a table without a key, so that nothing would hide a repeated message.
    fn subscribe(client: &mut Client, placement: &str) -> Self {
        let mut process = script("mock_cluster").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let answers = BufReader::new(process.stdout.take().unwrap()).lines();
        let mut numbers = Self { process, answers, address: String::new(), rounds: 0 };
        numbers.address = numbers.answers.next().unwrap().unwrap();
        client.ok(&format!("CREATE TABLE number (arrival serial, n int CHECK (n % {ROUND} <> 50), p int) {placement}"));
        client.ok(&format!(
            "CREATE SUBSCRIPTION numbers CONNECTION 'kafka://{}/numbers' \
             WITH (into = 'number', partition_column = p, dead_letter = 'rejected')",
            numbers.address
        ));
        numbers
    }

    fn publish(&self, client: &mut Client) {
        client.ok("CREATE PUBLICATION numbers FOR TABLE number");
        let url = format!("kafka://{}/out", self.address);
        client
            .ok(&format!("CREATE SUBSCRIPTION copies CONNECTION '{url}' PUBLICATION numbers WITH (copy_data = false)"));
    }

    fn ask(&mut self, command: &str) -> String {
        writeln!(self.process.stdin.as_mut().unwrap(), "{command}").unwrap();
        self.answers.next().unwrap().unwrap()
    }

    /// Produces a round, and returns as soon as the worker has stored some more rows.
    fn produce(&mut self, server: &Server) {
        let count = "SELECT count(*) FROM number";
        let before = read(server, count);
        self.ask(&format!("produce {ROUND}"));
        self.rounds += 1;
        poll(server, count, |found| found != before);
    }

    fn check_table(&self, server: &Server) {
        let expected = format!("{0},{0},{1}", self.rounds * (ROUND - 1), self.rounds);
        let counts = "SELECT count(*), count(DISTINCT n), (SELECT count(*) FROM rejected) FROM number";
        poll(server, counts, |found| found == expected);
        let early = "SELECT n < lag(n) OVER (PARTITION BY p ORDER BY arrival) AS is_early FROM number";
        assert_eq!(read(server, &format!("SELECT count(*) FROM ({early}) e WHERE is_early")), "0");
    }

    fn check_topic(&mut self, server: &Server) {
        let expected = read(server, "SELECT n FROM number ORDER BY arrival");
        eventually(120, "every row is sent, in order", || {
            let sent = self.ask("read out.public.number");
            let mut seen = HashSet::new();
            sent.split(' ').filter(|number| seen.insert(*number)).eq(expected.split(';'))
        });
    }
}

impl Drop for Numbers {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn kills_lose_repeat_and_reorder_no_message() {
    let mut random = StdRng::seed_from_u64(seed());
    let mut server = Server::start(&[]);
    let mut numbers = Numbers::subscribe(&mut server.connect(), "");
    numbers.publish(&mut server.connect());
    for round in 1..=number("CAIRN_CRASHES", 5) {
        numbers.produce(&server);
        std::thread::sleep(Duration::from_micros(random.random_range(0..20_000)));
        server.kill();
        server.restart().unwrap();
        // The mock cluster retains only 5 MB of a partition.
        if round % 20 == 0 {
            numbers.check_table(&server);
            numbers.check_topic(&server);
        }
    }
    numbers.check_table(&server);
    numbers.check_topic(&server);
}

#[test]
fn a_new_leader_continues_in_both_directions() {
    let mut cluster = Cluster::start_with(3, &[("cluster.election_timeout_ms", "3000")]);
    let mut client = cluster.connect(cluster.leader());
    let mut numbers = Numbers::subscribe(&mut client, "");
    numbers.publish(&mut client);
    let leader = cluster.leader();
    numbers.produce(&cluster.instances[leader]);
    cluster.instances[leader].kill();
    let survivor = &cluster.instances[(leader + 1) % 3];
    numbers.produce(survivor);
    numbers.check_table(survivor);
    numbers.check_topic(survivor);
}

#[test]
fn a_topic_fills_a_sharded_table() {
    let tiers = Tiers::sharded(&[]);
    let mut client = tiers.coordinator.connect();
    let mut numbers = Numbers::subscribe(&mut client, "DISTRIBUTED BY (n) IN TIER hot");
    numbers.produce(&tiers.coordinator);
    numbers.check_table(&tiers.coordinator);
}
