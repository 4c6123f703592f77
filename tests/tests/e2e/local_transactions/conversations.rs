//! Random protocol conversations. A session that moves between cores or instances must answer like one that stays on
//! the catalog shard. `CAIRN_BATCHES` sets their length, and `CAIRN_SEED` repeats a run.

use cairn_tests::client::{Message, failure};
use cairn_tests::frames::{bind_binary, close, describe, execute_portal, parse_as, query, sync};
use cairn_tests::{Client, Cluster, Server, number, seed};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

const INT4: u32 = 23;

/// Statements that one shard can run. `$1` is a key.
const LOCAL: &[&str] = &[
    "select id, n, mood::text, at::text from t where k = $1 order by id",
    "select mood from t where k = $1 and mood >= 'low' order by id",
    "select n from t where k = $1 and id = 1 for update",
    "select count(*) from t where k = $1 and at < '2020-01-01 03:00'",
    "update t set n = n + 1 where k = $1",
    "update t set n = n + 1 where k = $1 and id = 1 returning n",
    "insert into t values ($1, 3, 0, 'high') on conflict do nothing",
    "delete from t where k = $1 and id = 3",
    "select $1 + 1",
    "begin",
    "begin isolation level read committed",
    "commit",
    "commit",
    "rollback",
];

/// Statements that fail, change the session, or need the catalog shard.
const OTHER: &[&str] = &[
    "insert into t values ($1, 1, 0)",
    "select missing from t",
    "select sum(n) from t",
    "update plain set n = n + $1 returning n",
    "begin read only",
    "begin isolation level read committed read only",
    "begin isolation level repeatable read",
    "set transaction isolation level read committed",
    "show transaction_isolation",
    "savepoint s",
    "rollback to s",
    "commit and chain",
    "set timezone = 'Asia/Tokyo'",
    "set local timezone = 'America/Lima'",
    "reset timezone",
    "select name, statement from pg_prepared_statements order by name",
    "deallocate a",
    "",
];

struct Generator {
    rng: StdRng,
    key: i32,
}

impl Generator {
    fn statement(&mut self) -> &'static str {
        if self.rng.random_bool(0.15) {
            self.key = self.rng.random_range(1..=6);
        }
        let kind = if self.rng.random_bool(0.9) { LOCAL } else { OTHER };
        kind.choose(&mut self.rng).expect("not empty")
    }

    /// Returns a Query message, or extended-protocol messages with a Sync.
    fn batch(&mut self) -> Vec<u8> {
        let length = *[1, 1, 1, 2, 4].choose(&mut self.rng).expect("not empty");
        if self.rng.random() {
            return [(0..length).flat_map(|_| self.messages()).collect(), sync()].concat();
        }
        let statements = (0..length).map(|_| self.statement().replace("$1", &self.key.to_string()));
        query(&statements.collect::<Vec<_>>().join("; "))
    }

    fn messages(&mut self) -> Vec<u8> {
        let (text, name) = (self.statement(), *["", "a", "b"].choose(&mut self.rng).expect("not empty"));
        let (portal, rows) = if self.rng.random_bool(0.25) { ("p", 1) } else { ("", 0) };
        let parse = [close(b'S', name), parse_as(name, text, &[INT4])].concat();
        let bind = [close(b'P', portal), bind_binary(portal, name, &[Some(&self.key.to_be_bytes())])].concat();
        match self.rng.random_range(0..20) {
            0 => [parse, describe(b'S', name)].concat(),
            1 => bind,
            2 => execute_portal("p", 1),
            3..7 if !name.is_empty() => [bind, execute_portal(portal, rows)].concat(),
            _ => [parse, bind, describe(b'P', portal), execute_portal(portal, rows)].concat(),
        }
    }
}

fn responses(client: &mut Client, batch: &[u8]) -> Vec<String> {
    let text = |message: &Message| match message.kind {
        b'E' | b'N' => format!("{:?}", failure(&message.body)),
        kind => format!("{} {}", char::from(kind), message.body.escape_ascii()),
    };
    client.write(batch).expect("sent");
    client.read_to_ready().expect("an answer").iter().map(text).collect()
}

fn start(session_setup: &str) -> (Server, Client) {
    let server = Server::start(&["instance.cores=2", "instance.shard_per_core=on", "instance.memory=true"]);
    let client = set_up(server.connect(), "cores", session_setup);
    (server, client)
}

fn set_up(mut client: Client, tier: &str, session_setup: &str) -> Client {
    client.ok("create table plain as select 0 as n; create type mood as enum ('low', 'high')");
    client.ok(&format!(
        "create table t (k int, id int, n int, mood mood, at timestamptz, primary key (k, id)) \
               distributed by (k) in tier {tier}"
    ));
    client.ok(
        "insert into t select k, id, 0, 'low', '2020-01-01' from generate_series(1, 6) k, generate_series(1, 2) id",
    );
    client.ok(session_setup);
    client
}

#[test]
fn a_moving_session_answers_like_one_that_stays() {
    let ((server, mut moving), (_reference, mut staying)) = (start(""), start("listen stay"));
    converse(&mut moving, &mut staying, 5_000);
    let counts = "select least(sum(local_transactions), sum(handovers)) from cairn_stat_shards";
    let least: u64 = server.connect().ok(counts).value().parse().expect("a number");
    assert!(least >= 20, "only {least} local transactions or hand-overs");
}

#[test]
fn an_accepted_session_answers_like_one_on_the_catalog_leader() {
    let [cluster, reference] = [(); 2].map(|()| Cluster::with_coordinators(1, 2));
    converse(&mut set_up(cluster.connect_accepted(1), "hot", ""), &mut set_up(reference.connect(0), "hot", ""), 500);
}

fn converse(moving: &mut Client, staying: &mut Client, batches: u64) {
    let mut generator = Generator { rng: StdRng::seed_from_u64(seed()), key: 1 };
    let mut history = Vec::new();
    for _ in 0..number("CAIRN_BATCHES", batches) {
        let ends_failure = staying.status == b'E' && generator.rng.random();
        let batch = if ends_failure { query("rollback") } else { generator.batch() };
        history.push(batch.escape_ascii().to_string());
        let (found, expected) = (responses(moving, &batch), responses(staying, &batch));
        assert_eq!(found, expected, "the last batches:\n{}", history[history.len().saturating_sub(8)..].join("\n"));
    }
}
