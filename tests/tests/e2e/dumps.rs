//! pg_dump round trips: a restored dump must produce the same dump again.
//!
//! `dumps/everything.sql` has one object of every kind and is tested with every dump method. Each generated schema is
//! tested with one method. `CAIRN_DUMPS` (6) sets their number, and `CAIRN_SEED` repeats them.

use std::path::Path;
use std::process::Command;

use cairn_tests::{Client, Server, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

mod definitions;
mod generated;
mod native;
pub(crate) mod proxy;

/// Dumps one server and restores into another, using a scratch directory.
type Method = fn(&Server, &Server, &Path);

/// The dump and restore methods.
const METHODS: [(&str, Method); 6] = [
    ("plain", |from, to, at| {
        run(from.client_program("pg_dump").args(["-f", &file(at, "all")]));
        load(to, &file(at, "all"));
    }),
    ("custom", |from, to, at| {
        run(from.client_program("pg_dump").args(["-Fc", "-f", &file(at, "all")]));
        run(to.client_program("pg_restore").args(["--exit-on-error", "-d", "postgres", &file(at, "all")]));
    }),
    ("directory, two jobs", |from, to, at| {
        run(from.client_program("pg_dump").args(["-Fd", "-j2", "-f", &file(at, "all")]));
        run(to.client_program("pg_restore").args(["--exit-on-error", "-j2", "-d", "postgres", &file(at, "all")]));
    }),
    ("sections", |from, to, at| {
        for section in ["pre-data", "data", "post-data"] {
            run(from.client_program("pg_dump").args(["--section", section, "-f", &file(at, section)]));
            load(to, &file(at, section));
        }
    }),
    ("schema, then rows as INSERT", |from, to, at| {
        run(from.client_program("pg_dump").args(["--schema-only", "-f", &file(at, "schema")]));
        let rows = ["--data-only", "--disable-triggers", "--column-inserts", "-f", &file(at, "rows")];
        run(from.client_program("pg_dump").args(rows));
        load(to, &file(at, "schema"));
        load(to, &file(at, "rows"));
        // Such a dump leaves materialized views empty.
        let filled = "select 'refresh materialized view ' || oid::regclass || ';' from pg_class
            where relkind = 'm' and relispopulated order by oid";
        let refresh = run(from.client_program("psql").args(["-XAtc", filled]));
        std::fs::write(at.join("refresh"), refresh).expect("a file can be written");
        load(to, &file(at, "refresh"));
    }),
    ("over an older one", |from, to, at| {
        run(from.client_program("pg_dump").args(["-f", &file(at, "older")]));
        run(from.client_program("pg_dump").args(["--clean", "--if-exists", "-f", &file(at, "all")]));
        // A `--clean` dump first replaces views that group by a key, so their schemas must exist.
        load(to, &file(at, "older"));
        load(to, &file(at, "all"));
    }),
];

#[test]
fn every_object_kind_round_trips() {
    let from = server();
    load(&from, "dumps/everything.sql");
    let before = dump(&from);
    for name in ["app.m1", "USING btree (lower(last) DESC", "vinyl DISTRIBUTED BY (region)", "distributed globally"] {
        assert!(before.to_lowercase().contains(&name.to_lowercase()), "{name} is not in the dump:\n{before}");
    }
    for (name, method) in METHODS {
        assert_round_trip(&from, &before, name, method);
    }
}

#[test]
fn vectors_round_trip() {
    let from = server();
    load(&from, "fixtures/vectors.sql");
    from.connect().ok("create view near as select id from memtx_item order by dense::halfvec(3) <=> '[1,2,3]' limit 1");
    from.connect().ok("create view mean as select avg(dense), sum(avg(half)) over () from memtx_item");
    let before = dump(&from);
    for expected in [
        "public.avg(dense)",
        "public.sum(",
        "dense public.vector(3)",
        "USING hnsw (dense public.vector_cosine_ops) WITH (m='8')",
    ] {
        assert!(before.contains(expected), "{expected} is not in the dump:\n{before}");
    }
    assert_round_trip(&from, &before, METHODS[0].0, METHODS[0].1);
}

#[test]
fn a_check_is_restored_after_the_relation_that_it_names() {
    let from = server();
    from.connect().ok("create table z (id int); create table a (source oid check (source <> 'z'::regclass))");
    assert_round_trip(&from, &dump(&from), METHODS[0].0, METHODS[0].1);
}

#[test]
fn a_view_is_restored_after_the_relations_that_it_names() {
    let from = server();
    let mut client = from.connect();
    client.ok("create table x (id int); create table y (id int); create sequence z");
    client.ok("create view a as select 'x'::regclass as source, nextval('z') as n, 'public.y'::text as label");
    let named = "select refobjid::regclass::text from pg_depend \
        where classid = 'pg_rewrite'::regclass and refobjid <> 'a'::regclass order by 1";
    assert_eq!(client.ok(named).text(), "x;z");
    assert_round_trip(&from, &dump(&from), METHODS[0].0, METHODS[0].1);
}

/// With `CAIRN_COMPARE_PORT` set (see `scripts/with-postgres`), the dump is also restored in PostgreSQL.
#[test]
fn names_are_qualified_for_an_empty_search_path() {
    let from = server();
    load(&from, "dumps/qualified.sql");
    let before = dump(&from);
    for expected in [
        "(id) WHERE (p = 'new'::public.phase)",
        "(name public.gin_trgm_ops)",
        "(mail public.citext_pattern_ops)",
        "(tags OPERATOR(ext.->) 'team'::text)",
        "name OPERATOR(public.%) 'jobs'",
        "mail WITH OPERATOR(public.=)",
        "CHECK ((replace(name, ",
        "public.strpos(mail, ",
        r#"'{"in progress","a,\"b''"}'::public.phase[]"#,
        "(source)::oid <> ('public.numbers'::regclass)::oid",
        "nextval('public.numbers'::regclass)",
        "p public.phase DEFAULT 'new'::public.phase)",
    ] {
        assert!(before.contains(expected), "{expected} is not in the dump:\n{before}");
    }
    assert!(!before.contains(['\u{1a}']) && !before.contains("DISTRIBUTED"), "{before}");
    assert_round_trip(&from, &before, METHODS[0].0, METHODS[0].1);
    if let Ok(port) = std::env::var("CAIRN_COMPARE_PORT") {
        let directory = tempfile::tempdir().expect("a temporary directory");
        std::fs::write(directory.path().join("all"), &before).expect("the dump can be written");
        let mut postgres = Client::connect(port.parse().expect("a port")).expect("PostgreSQL listens");
        postgres.ok("create database restored");
        let address = format!("postgres://postgres@127.0.0.1:{port}/restored");
        let restore = ["-XAtq", "-v", "ON_ERROR_STOP=1", "-f", &file(directory.path(), "all")];
        let rows = run(Command::new("psql").arg(address).args(restore).args(["-c", "table public.fresh"]));
        assert_eq!(rows.lines().last(), Some("1|red|t|t"));
    }
}

#[test]
fn generated_schemas_round_trip() {
    let mut rng = StdRng::seed_from_u64(seed());
    for round in 0..number("CAIRN_DUMPS", 6) {
        let text = generated::schema(&mut rng);
        let from = server();
        let directory = tempfile::tempdir().expect("a temporary directory");
        std::fs::write(directory.path().join("made"), &text).expect("the schema can be written");
        load(&from, &file(directory.path(), "made"));
        let (name, method) = METHODS[rng.random_range(0..METHODS.len())];
        println!("round {round}: {name}, {} bytes", text.len());
        assert_round_trip(&from, &dump(&from), name, method);
    }
}

#[test]
fn maintenance_programs_run() {
    let server = server();
    load(&server, "dumps/everything.sql");
    for program in [
        "vacuumdb --analyze",
        "vacuumdb --analyze-in-stages",
        "vacuumdb --full --table app.people",
        "reindexdb",
        "reindexdb --system",
        "reindexdb --concurrently --table app.people",
        "clusterdb",
        "clusterdb --table app.people",
        "pg_dumpall --globals-only",
    ] {
        let mut words = program.split(' ');
        run(server.client_program(words.next().expect("a program")).args(words));
    }
}

fn server() -> Server {
    Server::start(&["instance.durability=none"])
}

fn assert_round_trip(from: &Server, before: &str, name: &str, method: fn(&Server, &Server, &Path)) {
    let to = server();
    let directory = tempfile::tempdir().expect("a temporary directory");
    method(from, &to, directory.path());
    let after = dump(&to);
    if let Some((at, (old, new))) = before.lines().zip(after.lines()).enumerate().find(|(_, (old, new))| old != new) {
        panic!("{name}: line {at} was\n{old}\nand is\n{new}\nin\n{before}");
    }
    assert_eq!(before.lines().count(), after.lines().count(), "{name}: one dump ends early:\n{after}");
}

fn file(directory: &Path, name: &str) -> String {
    directory.join(name).display().to_string()
}

fn load(server: &Server, file: &str) {
    run(server.client_program("psql").args(["-X", "-q", "-v", "ON_ERROR_STOP=1", "-f", file]));
}

/// Returns a plain dump without the lines that differ between runs.
fn dump(server: &Server) -> String {
    let text = run(&mut server.client_program("pg_dump"));
    text.lines().filter(|line| !line.starts_with("\\restrict") && !line.starts_with("\\unrestrict")).fold(
        String::new(),
        |mut text, line| {
            text.push_str(line);
            text.push('\n');
            text
        },
    )
}

fn run(command: &mut Command) -> String {
    let output = command.output().expect("PostgreSQL's clients are installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {}\n{errors}", output.status);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn the_bootstrap_superuser_of_a_dump_keeps_its_configured_password() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client
        .ok("alter role postgres with superuser inherit createrole createdb login replication bypassrls password 'x'");
    assert_eq!(client.notices[0].message, "the password of role \"postgres\" was not changed");
    assert_eq!(client.err("alter role postgres superuser password 'x'"), "0A000");
}
