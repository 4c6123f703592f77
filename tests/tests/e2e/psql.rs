//! psql's backslash commands return the expected objects, and EXPLAIN's first line has the format that programs parse.

use cairn_tests::Server;
use cairn_tests::tools::require_program;

/// Each command with the texts that its output must contain.
const COMMANDS: &[(&str, &[&str])] = &[
    ("\\d", &["author", "book", "book_id_seq", "sequence", "public"]),
    ("\\dt", &["author", "book", "table"]),
    ("\\di", &["book_pkey", "book_title", "index"]),
    ("\\dn", &["public"]),
    ("\\l", &["postgres", "UTF8"]),
    (
        "\\d book",
        &[
            "title",
            "character varying(80)",
            "not null",
            "\"book_pkey\" PRIMARY KEY",
            "\"book_title\"",
            "book_author_fkey",
        ],
    ),
    ("\\d author", &["Referenced by", "integer"]),
    ("\\d+ book", &["Access method", "vinyl"]),
    ("\\ds", &["book_id_seq"]),
    ("\\du", &["postgres"]),
    ("\\conninfo", &["postgres"]),
];

#[test]
fn backslash_commands_answer() {
    require_program("psql");
    let server = Server::start(&[]);
    let schema = "create table author (id int primary key, name text) using memtx;
        create table book (id serial primary key, author int references author, title varchar(80) not null) using vinyl;
        create index book_title on book (title);";
    let created = server.psql(&["-q", "-c", schema]);
    assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));
    let mut wrong = String::new();
    for (command, expected) in COMMANDS {
        let output = server.psql(&["-c", command]);
        let text = String::from_utf8_lossy(&output.stdout);
        let error = String::from_utf8_lossy(&output.stderr);
        let missing: Vec<_> = expected.iter().filter(|name| !text.contains(**name)).collect();
        if !output.status.success() || !missing.is_empty() || !error.is_empty() {
            wrong += &format!("{command}: status {}, missing {missing:?}\n{error}{text}\n", output.status);
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

/// `postgres_fdw` parses the row estimate and the costs from the first line.
#[test]
fn a_plan_begins_with_costs_unless_they_are_off() {
    require_program("psql");
    let server = Server::start(&[]);
    let schema =
        "create table t (id int primary key, a text); insert into t select g, 'x' from generate_series(1, 500) g";
    assert!(server.psql(&["-q", "-c", schema, "-c", "analyze t"]).status.success());
    let first = |statement: &str| {
        let output = server.psql(&["-A", "-t", "-c", statement]);
        String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default().to_owned()
    };
    let one = first("explain select * from t where id = 4");
    assert!(one.contains("Index Scan using t_pkey on t  (cost=") && one.ends_with(" rows=1 width=36)"), "{one}");
    let all = first("explain select * from t");
    assert!(all.starts_with("Seq Scan on t  (cost=0.00..") && all.ends_with(" rows=500 width=36)"), "{all}");
    assert_eq!(first("explain (costs off) select * from t"), "Seq Scan on t");
}
