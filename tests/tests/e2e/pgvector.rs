//! The extension `vector`: binary input, notices, and exact search of a large table. `tests/sql/pgvector.sql` compares
//! its functions and messages with pgvector's.

use cairn_tests::client::{failure, frame};
use cairn_tests::{Client, Server, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

fn connect(server: &Server) -> Client {
    let mut client = server.connect();
    client.ok("create extension vector");
    client
}

/// Sends a binary parameter, given in hexadecimal, and returns its text or the error.
fn received(client: &mut Client, ty: &str, hex: &str) -> String {
    let hex = hex.replace(' ', "");
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
    let value: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
    let parse = frame(b'P', format!("\0select $1::{ty}\0\0\0").as_bytes());
    let bind =
        frame(b'B', &[&[0, 0, 0, 1, 0, 1, 0, 1][..], &(value.len() as u32).to_be_bytes(), &value, &[0, 0]].concat());
    client.write(&[parse, bind, frame(b'E', &[0; 5]), frame(b'S', b"")].concat()).expect("the server reads");
    let messages = client.read_to_ready().expect("the server answers");
    let outcome = messages.iter().find(|message| matches!(message.kind, b'D' | b'E')).expect("a row or an error");
    match outcome.kind {
        b'D' => String::from_utf8_lossy(&outcome.body[6..]).into_owned(),
        _ => failure(&outcome.body).message,
    }
}

#[test]
fn binary_input_is_validated() {
    let server = Server::start(&[]);
    let mut client = connect(&server);
    let sparse = |rest: &str| format!("00000004 00000002 00000000 {rest}");
    for (ty, hex, expected) in [
        ("vector", "0002 0000 3f800000 c0200000", "[1,-2.5]"),
        ("vector", "0001 0000 80000000", "[0]"),
        ("vector(3)", "0001 0000 3f800000", "expected 3 dimensions, not 1"),
        ("vector", "0000 0000", "vector must have at least 1 dimension"),
        ("vector", "7fff 0000", "vector cannot have more than 16000 dimensions"),
        ("vector", "0001 0001 3f800000", "expected unused to be 0, not 1"),
        ("vector", "0002 0000 3f800000", "insufficient data left in message"),
        ("vector", "0001 0000 7fc00000", "NaN not allowed in vector"),
        ("halfvec", "0003 0000 3c00 c100 0001", "[1,-2.5,5.9604645e-08]"),
        ("halfvec", "0001 0000 fc00", "infinite value not allowed in halfvec"),
        ("sparsevec", &sparse("00000000 00000002 3f800000 c0200000"), "{1:1,3:-2.5}/4"),
        ("sparsevec", &sparse("00000002 00000000 3f800000 3f800000"), "sparsevec indices must be in ascending order"),
        ("sparsevec", &sparse("00000000 ffffffff 3f800000 3f800000"), "sparsevec index out of bounds"),
        ("sparsevec", "00000004 ffffffff 00000000", "sparsevec cannot have negative number of elements"),
    ] {
        assert_eq!(received(&mut client, ty, hex), expected, "{ty} {hex}");
    }
}

#[test]
fn indexes_and_settings_report_that_search_is_exact() {
    let server = Server::start(&[]);
    let mut client = connect(&server);
    client.ok("create table item (embedding vector(2))");
    for statement in [
        "create index on item using hnsw (embedding vector_ip_ops)",
        "create index on item using ivfflat (embedding)",
        "set hnsw.ef_search = 80",
        "set ivfflat.probes = 10",
    ] {
        client.notices.clear();
        client.ok(statement);
        let notices: Vec<&str> = client.notices.iter().map(|notice| notice.message.as_str()).collect();
        assert!(
            matches!(notices[..], [only] if only.ends_with(" unless cairn.approximate_search is on")),
            "{statement}: {notices:?}"
        );
    }
}

#[test]
fn a_large_table_is_searched_in_columns_and_exactly() {
    const ROWS: i64 = 36_000;
    const DIMENSIONS: i64 = 19;
    let rng = &mut StdRng::seed_from_u64(seed());
    let server = Server::start(&[]);
    let mut client = connect(&server);
    // Small integers make every sum exact, in any order.
    let element = |row: i64, at: i64| row * (at + 3) % (at + 17) - 8;
    let elements: Vec<String> = (0..DIMENSIONS).map(|at| format!("g * {} % {} - 8", at + 3, at + 17)).collect();
    client.ok(&format!(
        "create table item as select g as id, array[{}]::vector({DIMENSIONS}) as embedding from generate_series(1, {ROWS}) g",
        elements.join(", ")
    ));
    // The choice of executor uses the engine's row count, which lags a large commit. ANALYZE waits for it.
    client.ok("analyze");
    type Term = fn(i64, i64) -> i64;
    let metrics: [(&str, Term); 3] =
        [("<->", |a, b| (a - b).pow(2)), ("<#>", |a, b| -a * b), ("<+>", |a, b| (a - b).abs())];
    for (operator, term) in metrics {
        let target: Vec<i64> = (0..DIMENSIONS).map(|_| rng.random_range(-8..20)).collect();
        let distance = |row: &i64| (0..).zip(&target).map(|(at, own)| term(element(*row, at), *own)).sum::<i64>();
        let mut rows: Vec<i64> = (1..=ROWS).filter(|row| row % 3 == 0).collect();
        rows.sort_by_cached_key(distance);
        let expected: Vec<String> = rows[..10].iter().map(i64::to_string).collect();
        let query =
            format!("select id from item where id % 3 = 0 order by embedding {operator} '{target:?}', id limit 10");
        assert_eq!(client.ok(&query).text(), expected.join(";"), "{query}");
        let plan = client.ok(&format!("explain analyze {query}")).text();
        assert!(plan.contains("Executor: analytics") && !plan.contains("Row-at-a-time"), "{plan}");
    }
}
