//! Random interleavings of two or three transactions. The answers and the rows must be those of commit order, which a
//! second server runs serially. `CAIRN_SEED` repeats a run, and `CAIRN_ROUNDS` sets its length.

use std::thread;

use cairn_tests::client::failure;
use cairn_tests::frames::{bind, execute, parse, query, sync};
use cairn_tests::{Client, Server, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const SCHEMA: &str = "
    create table author (id int primary key, name text, score int not null) $where;
    create table post (id int primary key, author int references author on delete cascade, likes int)
        using vinyl $where;
    create index on post (author);
    create table event (id int primary key, what text) $where;
    create table ticket (n int);
    insert into ticket values (0)";

const RESET: &str = "
    delete from author; delete from event;
    insert into author select g, 'a' || g % 3, g from generate_series(0, 7) g;
    insert into post select g, g % 8, g % 5 from generate_series(0, 15) g";

const ROWS: &str = "select * from author order by id; select * from post order by id; select * from event order by id";

/// `$a` and `$b` become small numbers, and `$k` a key that no other statement uses.
const STATEMENTS: [&str; 20] = [
    "select id, score from author where name = 'a' || $a % 3 and score > $b order by id",
    "select exists (select from post where likes > $a)",
    "select id from post order by likes desc, id limit 2",
    "select count(*) from post where author = $a",
    "select max(score) from author",
    "select p.id from post p join author a on a.id = p.author where a.score = $a order by 1",
    "select id from author where id in (select author from post where likes = $a) order by id",
    "select score from author where id = $a for update",
    "update author set score = score + 1 where id = $a",
    "update author set score = (select count(*) from post where likes > $b) where id = $a",
    "update post set likes = likes + 1 where likes = $a and id < $b",
    "update post set likes = $b where id = $a returning author",
    "delete from post where id = $a + $b",
    "delete from author where id = $a and score > 6",
    "insert into post values (12 + $a, $b, 0)",
    "insert into post select $k * 100 + g, $a, 0 from generate_series(1, 30) g",
    "insert into event select $k, sum(likes) from post",
    "insert into event values ($k, current_setting('app.tenant'))",
    "set local app.tenant = '$a'",
    "do $$ begin raise notice '%', (select score from author where id = $a); end $$",
];

/// Tables without an index on the filtered columns, with one, and with partitions. `$where` places them.
const FILTERED_SCHEMA: &str = "
    create table task (id int primary key, owner int, state int, n int) $where;
    create table note (id int primary key, owner int, state int, n int) using vinyl $where;
    create index on note (owner);
    create table part (id int primary key, owner int, state int, n int) partition by hash (id) $where;
    create table part0 partition of part for values with (modulus 2, remainder 0);
    create table part1 partition of part for values with (modulus 2, remainder 1);
    create index on part0 (owner) include (state);
    create table event (id int primary key, what text) $where";

const FILTERED_RESET: &str = "
    delete from task; delete from note; delete from part; delete from event;
    insert into task select g, g % 4, g % 3, 0 from generate_series(0, 15) g;
    insert into note select * from task; insert into part select * from task";

const FILTERED_ROWS: &str = "
    select * from task order by id; select * from note order by id; select * from part order by id;
    select * from event order by id";

/// `$t` is one of those tables. The writes move rows into and out of the filters and the index ranges.
const FILTERED_STATEMENTS: [&str; 14] = [
    "select id, n from $t where owner = $a % 4 and state = $b % 3 order by id",
    "select id from $t where owner = $a % 4 and state <> $b % 3 order by id",
    "select id, owner from $t where state = $b % 3 and id + n > 8 + $a order by id",
    "select id from $t where owner in ($a, $b) and state = 1 order by id limit 2",
    "select b.id from task a join $t b on b.owner = a.owner and b.state = a.state where a.id = $a order by 1",
    "insert into event select $k, count(*) from $t where owner = $a % 4 and state = $b % 3",
    "update $t set n = n + 1 where owner = $a % 4 and state = $b % 3",
    "delete from $t where owner = $a % 4 and state = $b % 3 and id > 7",
    "update $t set state = $b % 3 where id = $a + $b",
    "update $t set owner = $b % 4 where id = $a + $b",
    "update $t set n = $b where id = $a + $b",
    "delete from $t where id = $a + $b",
    "insert into $t values (100 + $k, $a % 4, $b % 3, 0)",
    "insert into $t values (100 + $k, $a % 4, 3, 0)",
];

/// The tables and the statements of a run.
struct Workload {
    schema: &'static str,
    reset: &'static str,
    rows: &'static str,
    statements: &'static [&'static str],
}

const MIXED: Workload = Workload { schema: SCHEMA, reset: RESET, rows: ROWS, statements: &STATEMENTS };

const FILTERED: Workload =
    Workload { schema: FILTERED_SCHEMA, reset: FILTERED_RESET, rows: FILTERED_ROWS, statements: &FILTERED_STATEMENTS };

/// The messages of an answer.
type Answer = Vec<(u8, Vec<u8>)>;

/// A transaction and what its client has seen so far.
struct Transaction {
    steps: Vec<String>,
    is_extended: bool,
    answers: Vec<Answer>,
}

impl Transaction {
    /// It always writes, so its place in the serial order is its commit. ROLLBACK TO recovers from every error.
    fn random(random: &mut StdRng, statements: &[&str], (number, table): (usize, &str)) -> Self {
        let mut steps = vec!["begin".to_owned()];
        for key in (1..=random.random_range(1..5)).map(|nth| number * 10 + nth) {
            let text = statements[random.random_range(0..statements.len())].replace("$k", &key.to_string());
            let [a, b] = [(); 2].map(|()| random.random_range(0..8).to_string());
            let text = text.replace("$a", &a).replace("$b", &b).replace("$t", table);
            match text.starts_with("insert into post") || random.random_bool(0.1) {
                true => steps.extend(["savepoint s".to_owned(), text, String::new()]),
                false => steps.push(text),
            }
        }
        steps.extend([format!("insert into event values (-1 - {number})"), "commit".to_owned()]);
        Self { steps, is_extended: random.random_bool(0.5), answers: Vec::new() }
    }

    /// Runs the next step. Returns the SQLSTATE of an error that ends the transaction.
    fn advance(&mut self, client: &mut Client) -> Result<(), String> {
        let at = self.answers.len();
        if self.steps[at].is_empty() {
            let is_undone = error_of(&self.answers[at - 1]).is_some() || at.is_multiple_of(3);
            (if is_undone { "rollback to s" } else { "release s" }).clone_into(&mut self.steps[at]);
        }
        let answer = exchange(client, &self.steps[at], self.is_extended);
        if let Some(state) = error_of(&answer).filter(|state| !state.starts_with("23")) {
            client.ok("rollback");
            return Err(state);
        }
        self.answers.push(answer);
        Ok(())
    }

    fn has_ended(&self) -> bool {
        self.answers.len() == self.steps.len()
    }

    /// Runs the steps that have an answer, alone. Returns the first one that now has another.
    fn first_difference(&self, client: &mut Client) -> Option<&str> {
        let mut steps = self.steps.iter().zip(&self.answers);
        steps.find(|(text, answer)| exchange(client, text, self.is_extended) != **answer).map(|(text, _)| &**text)
    }
}

fn exchange(client: &mut Client, text: &str, is_extended: bool) -> Answer {
    let bytes = match is_extended {
        true => [parse(text), bind(), execute(0), sync()].concat(),
        false => query(text),
    };
    client.write(&bytes).expect("sent");
    client.read_to_ready().expect("answered").into_iter().map(|message| (message.kind, message.body)).collect()
}

fn error_of(answer: &Answer) -> Option<String> {
    answer.iter().find(|(kind, _)| *kind == b'E').map(|(_, body)| failure(body).code)
}

/// The server under test with three sessions, and the serial model.
struct Servers {
    _servers: [Server; 2],
    clients: [Client; 3],
    model: Client,
    workload: &'static Workload,
}

impl Servers {
    fn start(workload: &'static Workload, is_sharded: bool) -> Self {
        let (parameters, place) = match is_sharded {
            true => (&["instance.cores=2", "instance.shard_per_core=on"][..], "distributed by (id) in tier cores"),
            false => (&[][..], ""),
        };
        let servers = [Server::start(parameters), Server::start(parameters)];
        let (mut clients, mut model) = ([(); 3].map(|()| servers[0].connect()), servers[1].connect());
        for client in [&mut clients[0], &mut model] {
            workload.schema.split(';').for_each(|text| drop(client.ok(&text.replace("$where", place))));
        }
        for client in clients.iter_mut().chain([&mut model]) {
            client.ok("set app.tenant = 'none'; set synchronous_commit = off");
        }
        Self { _servers: servers, clients, model, workload }
    }

    fn reset(&mut self) {
        self.clients[0].ok(self.workload.reset);
        self.model.ok(self.workload.reset);
    }

    fn commit_in_model(&mut self, transaction: &Transaction, round: u64) {
        assert_eq!(transaction.first_difference(&mut self.model), None, "round {round}: {:?}", transaction.steps);
    }

    fn assert_same_rows(&mut self, round: u64) {
        assert_eq!(self.clients[0].run(self.workload.rows), self.model.run(self.workload.rows), "round {round}");
    }
}

/// Runs random interleavings under these settings, and returns the transactions that have failed needlessly.
fn interleave(servers: &mut Servers, (seed, rounds): (u64, u64), settings: &[&str]) -> Vec<Vec<String>> {
    let mut random = StdRng::seed_from_u64(seed);
    for client in &mut servers.clients {
        // One thread drives all sessions, so a transaction gives up where it would wait.
        client.ok("set lock_timeout = '1ms'");
        settings.iter().for_each(|setting| drop(client.ok(&format!("set cairn.{setting}"))));
    }
    let (mut commits, mut real, mut needless) = (0, 0, Vec::new());
    for round in 0..number("CAIRN_ROUNDS", rounds) {
        servers.reset();
        let (count, table) = (random.random_range(2..=3), ["task", "note", "part"][round as usize % 3]);
        let statements = servers.workload.statements;
        let mut open: Vec<_> =
            (0..count).map(|at| (at, Transaction::random(&mut random, statements, (at, table)))).collect();
        while !open.is_empty() {
            let (at, mut transaction) = open.swap_remove(random.random_range(0..open.len()));
            match transaction.advance(&mut servers.clients[at]).as_ref().map_err(String::as_str) {
                Ok(()) if transaction.has_ended() => {
                    servers.commit_in_model(&transaction, round);
                    commits += 1;
                }
                Ok(()) => open.push((at, transaction)),
                Err("55P03") => {}
                Err("40001") => {
                    match transaction.first_difference(&mut servers.model) {
                        Some(_) => real += 1,
                        // A replay that meets the lock of a third transaction times out too.
                        None if !open.is_empty() => {}
                        None => needless.push(transaction.steps.clone()),
                    }
                    servers.model.ok("rollback");
                }
                Err(state) => panic!("round {round}: {state} in {:?}", transaction.steps),
            }
        }
        servers.assert_same_rows(round);
    }
    println!("{settings:?}: {commits} commits, {real} failures for a changed answer, {} needless", needless.len());
    assert!(real > 0 && commits > real, "the transactions must both conflict and commit");
    needless
}

#[test]
fn interleaved_transactions_fail_only_for_a_changed_answer() {
    let replays = if number("CAIRN_REPLAY", 1) == 0 { "replay_transactions = off" } else { "replay_transactions = on" };
    assert_eq!(interleave(&mut Servers::start(&MIXED, false), (seed(), 300), &[replays]).first(), None);
}

#[test]
fn coordinators_replay_interleaved_transactions() {
    let mut needless = interleave(&mut Servers::start(&MIXED, true), (seed(), 100), &[]);
    // A replay would release a row lock on a shard.
    needless.retain(|steps| !steps.iter().any(|text| text.ends_with("for update")));
    assert_eq!(needless.first(), None);
}

#[test]
fn filters_alone_keep_commit_order_and_avoid_most_needless_failures() {
    let (mut servers, run) = (Servers::start(&FILTERED, false), (seed(), 250));
    let ranges = interleave(&mut servers, run, &["replay_transactions = off", "validate_filters = off"]).len();
    let filters = interleave(&mut servers, run, &["validate_filters = on"]).len();
    let analytical = interleave(&mut servers, run, &["executor = analytics"]).len();
    assert!(filters < ranges && analytical < ranges, "{filters} and {analytical} needless failures, against {ranges}");
}

#[test]
fn filters_alone_keep_commit_order_on_shards() {
    interleave(&mut Servers::start(&FILTERED, true), (seed(), 150), &["replay_transactions = off"]);
}

#[test]
fn transactions_that_wait_for_each_other_run_in_commit_order() {
    run_concurrently(Servers::start(&MIXED, false), 100);
}

#[test]
fn transactions_that_wait_for_each_other_on_shards_run_in_commit_order() {
    run_concurrently(Servers::start(&MIXED, true), 25);
}

fn run_concurrently(mut servers: Servers, rounds: u64) {
    let mut random = StdRng::seed_from_u64(seed());
    for round in 0..number("CAIRN_ROUNDS", rounds) {
        servers.reset();
        let mut transactions = [0, 1, 2].map(|at| Transaction::random(&mut random, &STATEMENTS, (at, "")));
        let run = |client: &mut Client, transaction: &mut Transaction| {
            // The ticket's lock lasts until the commit, so its number gives the commit order.
            let at = transaction.steps.len() - 1;
            transaction.steps.insert(at, "update ticket set n = n + 1 returning n".to_owned());
            while !transaction.has_ended() {
                if let Err(state) = transaction.advance(client) {
                    assert!(state.starts_with("40"), "round {round}: {state} in {:?}", transaction.steps);
                    return;
                }
            }
        };
        thread::scope(|scope| {
            for (client, transaction) in servers.clients.iter_mut().zip(&mut transactions) {
                scope.spawn(|| run(client, transaction));
            }
        });
        let mut committed: Vec<_> = transactions.iter().filter(|transaction| transaction.has_ended()).collect();
        // A DataRow starts with the length of its value, so it sorts as the number does.
        committed.sort_by_key(|it| it.answers[it.answers.len() - 2].iter().find(|(kind, _)| *kind == b'D').cloned());
        for transaction in committed {
            servers.commit_in_model(transaction, round);
        }
        servers.assert_same_rows(round);
    }
}
