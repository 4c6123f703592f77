//! The fast paths of the statement pipeline give the same responses as the general path, and hold the same locks.

use cairn_tests::client::frame;
use cairn_tests::frames::sync;
use cairn_tests::{Client, Server, number};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

const SCHEMA: &str = "
    create table parent (id int primary key, name text not null default 'p');
    create table child (id serial primary key, parent int references parent, amount int check (amount < 90));
    create function total(p int) returns bigint language plpgsql as $$
    declare
        one record;
        sum bigint := 0;
    begin
        for key in p .. p + 3 loop
            select * into one from child where id = key;
            continue when not found;
            update child set amount = amount + 1 where id = key returning amount into strict one;
            sum := sum + one.amount;
        end loop;
        return sum;
    exception when check_violation then
        raise notice 'too much for %', p;
        return -1;
    end $$;
    insert into parent values (1), (2), (3)";

/// Each has one integer parameter.
const STATEMENTS: [&str; 12] = [
    "select * from parent where id = $1",
    "select id, 10 / (amount - $1) from child order by id",
    "select name from parent where id = $1 for update",
    "insert into parent values ($1) on conflict do nothing",
    "insert into child (parent, amount) values ($1, $1 * 14) returning id",
    "update child set amount = amount + 20 where id = $1",
    "update parent set name = repeat('n', $1) where id <= $1 returning name",
    "update child set amount = 1 / 0 where id = $1 + 1000",
    "delete from parent where id = $1",
    "delete from child where parent = $1",
    "select total($1)",
    "select set_config('application_name', $1::int::text, true)",
];
const COMMANDS: [&str; 6] = ["begin", "commit", "commit", "rollback", "savepoint s", "rollback to s"];

/// Returns a few executions of named statements, with any formats and limits, and then a Sync.
fn random_pipeline(random: &mut StdRng) -> Vec<u8> {
    let mut bytes = Vec::new();
    for _ in 0..random.random_range(1..4) {
        let (statement, value) = (random.random_range(0..STATEMENTS.len()), random.random_range(0..8_i32));
        let (format, value) = match random.random_range(0..20) {
            0 => (0, b"one".to_vec()),
            1 => (1, vec![1]),
            2..10 => (1, value.to_be_bytes().to_vec()),
            _ => (0, value.to_string().into_bytes()),
        };
        let (name, result_format) = (format!("\0s{statement}\0"), random.random_range(0..2));
        let header = [0, 1, 0, format, 0, 1, 0, 0, 0, value.len() as u8];
        bytes.extend(frame(b'B', &[name.as_bytes(), &header, &value, &[0, 1, 0, result_format]].concat()));
        if random.random_bool(0.7) {
            bytes.extend(frame(b'D', b"P\0"));
        }
        for _ in 0..1 + usize::from(random.random_bool(0.1)) {
            bytes.extend(frame(b'E', &[0, 0, 0, 0, random.random_bool(0.2).into()]));
        }
    }
    [bytes, sync()].concat()
}

fn random_query(random: &mut StdRng) -> Vec<u8> {
    let mut statement = || match random.random_bool(0.5) {
        true => COMMANDS[random.random_range(0..COMMANDS.len())].to_owned(),
        false => {
            STATEMENTS[random.random_range(0..STATEMENTS.len())].replace("$1", &random.random_range(0..8).to_string())
        }
    };
    let text = [statement(), statement()][..random.random_range(1..3)].join("; ");
    frame(b'Q', format!("{text}\0").as_bytes())
}

fn exchange(client: &mut Client, bytes: &[u8]) -> Vec<(char, String)> {
    client.write(bytes).expect("sent");
    let messages = client.read_to_ready().expect("answered");
    messages.iter().map(|message| (char::from(message.kind), message.body.escape_ascii().to_string())).collect()
}

#[test]
fn random_messages_get_the_same_responses() {
    let seed = number("CAIRN_SEED", 1);
    println!("CAIRN_SEED={seed}");
    let (servers, mut random) = ([Server::start(&[]), Server::start(&[])], StdRng::seed_from_u64(seed));
    let [mut fast, mut general] = servers.each_ref().map(Server::connect);
    general.ok("set cairn.fast_paths = off");
    for client in [&mut fast, &mut general] {
        client.ok(SCHEMA);
        for (number, text) in STATEMENTS.iter().enumerate() {
            let parse = [format!("s{number}\0{text}\0").as_bytes(), &[0, 1, 0, 0, 0, 23]].concat();
            assert_eq!(exchange(client, &[frame(b'P', &parse), sync()].concat())[0].0, '1', "{text}");
        }
    }
    let mut completed = 0;
    for step in 0..3000 {
        let bytes = if random.random_bool(0.5) { random_pipeline(&mut random) } else { random_query(&mut random) };
        let responses = exchange(&mut fast, &bytes);
        assert_eq!(responses, exchange(&mut general, &bytes), "step {step}: {}", bytes.escape_ascii());
        completed += responses.iter().filter(|(kind, _)| *kind == 'C').count();
    }
    assert!(completed > 2000, "only {completed} statements have succeeded");
}

#[test]
fn a_released_table_lock_is_taken_again() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    client.ok(SCHEMA);
    let mut is_free = |table: &str| {
        let (_, failure) = other.run(&format!("begin; lock {table} nowait"));
        other.ok("rollback");
        failure.is_none()
    };
    client.ok("begin; savepoint s; update parent set name = 'a' where id = 1; rollback to s");
    assert!(is_free("parent"));
    client.ok("update parent set name = 'a' where id = 1");
    assert!(!is_free("parent"));
    // A DELETE that finds no row releases the referencing table.
    client.ok("delete from parent where id = 9");
    assert!(is_free("child"));
    client.ok("delete from parent where id = 2");
    assert!(!is_free("child"));
}

#[test]
fn the_statements_of_one_query_use_the_plan_cache() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(SCHEMA);
    client.ok("create schema other; create table other.parent as select 1 id, text 'other' as name");
    for _ in 0..2 {
        for (schema, name) in [("public", "p"), ("other", "other")] {
            let (answers, _) = client.run(&format!("set search_path = {schema}; select name from parent where id = 1"));
            assert_eq!(answers[1].value(), name);
        }
    }
    // A syntax error anywhere keeps a cached statement from running.
    client.ok("reset search_path; insert into parent values (7); commit");
    assert_eq!(client.err("insert into parent values (8); commit; selec"), "42601");
    assert_eq!(client.ok("select max(id) from parent").value(), "7");
}
