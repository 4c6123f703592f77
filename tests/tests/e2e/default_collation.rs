//! Databases with a linguistic default collation. The files in `sql/linguistic` have PostgreSQL's answers in one.

use std::path::{Path, PathBuf};

use cairn_tests::corpus::files;
use cairn_tests::corpus_runner::{CORES, LINGUISTIC, compare, record_in};
use cairn_tests::server::{binary, command};
use cairn_tests::{Client, Server, Tiers, tools};

use crate::fixture_objects::{SMALL_FILES, fixtures, unpack};

const PER_CORE: [&str; 2] = ["instance.cores=2", "instance.shard_per_core=on"];
const ORDER: &str = "select string_agg(w, ' ' order by w) from unnest('{Zoo,Äpfel,birne}'::text[]) w";
const DEFINE: &str = "create collation pg_catalog.default (locale = 'de_DE.UTF-8')";

/// Statements of the corpus that fail with 0A000 under a linguistic collation.
const REFUSED: [&str; 2] = [
    "select distinct plain from word order by 1 using",
    "select plain from word union select 'A' order by plain using",
];

fn connect(server: &Server, database: &str) -> Client {
    Client::connect_to(server.port(), database).expect("the database exists")
}

fn compare_in_new_database(settings: &[&str], runs: &[(&str, &str)], files: &[PathBuf]) {
    let server = Server::start(settings);
    server.connect().ok(&format!("create database linguistic {LINGUISTIC}"));
    for (engine, mode) in runs {
        compare(|| connect(&server, "linguistic"), engine, mode, files);
    }
}

fn own_files() -> Vec<PathBuf> {
    ["order", "nested", "partitions"].map(|name| format!("sql/linguistic/{name}.sql").into()).into()
}

#[test]
fn answers_are_those_of_postgresql() {
    compare_in_new_database(&[], &[("memtx", "auto"), ("vinyl", "extended"), ("memtx", "analytics")], &own_files());
}

#[test]
fn answers_are_the_same_on_shards() {
    compare_in_new_database(&PER_CORE, &[("memtx", CORES)], &own_files());
}

#[test]
#[ignore = "needs PostgreSQL: make corpus-linguistic"]
fn the_corpus_has_the_answers_of_postgresql() {
    let port = std::env::var("CAIRN_COMPARE_PORT").expect("PostgreSQL's port").parse().expect("a port");
    Client::connect(port).expect("PostgreSQL runs").ok(&format!("create database linguistic {LINGUISTIC}"));
    let directory = tempfile::tempdir().expect("a temporary directory");
    let copy = |file: &Path| {
        let copy = directory.path().join(file.file_name().expect("a file"));
        let text = std::fs::read_to_string(file).expect("a corpus file");
        let text = REFUSED.iter().fold(text, |text, start| text.replace(start, &format!("-- refused\n{start}")));
        std::fs::write(&copy, text).map(|()| copy).expect("the file can be copied")
    };
    let is_portable = |file: &&PathBuf| !["pg18_", "pgvector"].iter().any(|own| file.to_string_lossy().contains(own));
    let copies = Vec::from_iter(files().iter().filter(is_portable).map(|file| copy(file)));
    record_in(port, "linguistic", &copies);
    compare_in_new_database(&[], &[("memtx", "auto")], &copies);
}

#[test]
fn create_database_stores_its_locale() {
    let mut server = Server::start(&[]);
    let mut admin = server.connect();
    let (linguistic, bytes) = ("Äpfel birne Zoo", "Zoo birne Äpfel");
    let databases = [
        ("libc", "locale 'en_US.UTF-8'", linguistic, "c,en_US.UTF-8,en_US.UTF-8,null,ß"),
        ("ascii", "lc_collate 'sv_SE.utf8' lc_ctype 'C'", "birne Zoo Äpfel", "c,sv_SE.utf8,C,null,ß"),
        ("icu", "locale_provider icu icu_locale 'de' locale 'C'", linguistic, "i,C,C,de,SS"),
        ("copy", "template libc", linguistic, "c,en_US.UTF-8,en_US.UTF-8,null,ß"),
        ("plain", "lc_ctype 'en_US.UTF-8'", bytes, "c,C,C.UTF-8,null,ß"),
        ("of_plain", "template plain locale 'en_US.UTF-8'", bytes, "c,C,C.UTF-8,null,ß"),
        ("windows", "locale 'English_United States.1252'", bytes, "c,C,C.UTF-8,null,ß"),
    ];
    for (name, options, ..) in databases {
        admin.ok(&format!("create database {name} {options}"));
        let has_no_effect = admin.notices.drain(..).any(|notice| notice.message.contains("has no effect on ordering"));
        assert_eq!(has_no_effect, ["of_plain", "windows"].contains(&name), "{name}");
    }
    assert_eq!(admin.err("create database wrong template libc locale 'C.UTF-8'"), "22023");
    assert_eq!(admin.err("create database wrong locale_provider icu icu_locale 'not a locale'"), "22023");
    server.kill();
    server.restart().expect("the server starts");
    for (name, _, order, properties) in databases {
        let mut client = connect(&server, name);
        assert_eq!(client.ok(ORDER).text(), order, "{name}");
        let query = "select datlocprovider, current_setting('lc_collate'), datctype, daticulocale, upper('ß')
            from pg_database where datname = current_database() and datcollate = current_setting('lc_collate')";
        assert_eq!(client.ok(query).text(), properties, "{name}");
    }
    assert_eq!(server.connect().ok(ORDER).text(), bytes);
}

#[test]
fn a_c_library_locale_has_the_punctuation_order_of_glibc() {
    let server = Server::start(&[]);
    server.connect().ok("create database shop locale 'en_US.UTF-8'");
    // The order of `strcoll` in glibc 2.36.
    let sorted = "%;&;,;-;.;_;$a;1-2;1_2;12;-a-b;-ab;_ab;{ab;a--b;a-b;a-b-;a.b;a_b;a{b;ab;ab-;ab_;A_B;AB;a c;a-d;.b;B";
    let query = format!("select w from string_to_table('{sorted}', ';') w order by w");
    assert_eq!(connect(&server, "shop").ok(&query).text(), sorted);
}

#[test]
fn the_owner_of_an_empty_database_defines_it_once() {
    let server = Server::start(&PER_CORE);
    let mut admin = server.connect();
    admin.ok("create user owner; create user other");
    admin.ok("create database shop owner owner");
    let [mut owner, mut other] =
        ["owner", "other"].map(|user| Client::connect_as(server.port(), user, "shop").unwrap());
    assert_eq!(other.err(DEFINE), "42501");
    other.ok(&format!("prepare sorted as {ORDER}"));
    owner.ok("create table scratch (name text)");
    assert_eq!(owner.err(DEFINE), "55000");
    owner.ok(&DEFINE.replace("collation", "collation if not exists"));
    owner.ok("drop table scratch");
    owner.ok(&format!("begin; {DEFINE}; rollback"));
    assert_eq!(other.ok("execute sorted").text(), "Zoo birne Äpfel");
    owner.ok(DEFINE);
    assert_eq!(other.ok("execute sorted").text(), "Äpfel birne Zoo");
    assert_eq!(owner.err(&DEFINE.replace("de_DE", "sv_SE")), "55000");
    assert_eq!(admin.err("drop collation pg_catalog.default"), "2BP01");

    owner.ok("create table word (w text primary key) distributed by (w) in tier cores");
    owner.ok("insert into word select (array['a', 'B'])[1 + g % 2] || g from generate_series(1000, 1999) g");
    other.ok(DEFINE);
    assert_eq!(owner.ok("select min(w), max(w), count(*) filter (where w < 'b') from word").text(), "a1000,B1999,500");
    assert_eq!(owner.err("create table doc (j jsonb primary key) distributed by (j) in tier cores"), "0A000");
}

#[test]
fn a_table_that_another_transaction_creates_prevents_it() {
    let server = Server::start(&[]);
    let (mut creator, mut definer) = (server.connect(), server.connect());
    creator.ok("begin; create table t (name text check (name < 'a')); insert into t values ('Z')");
    std::thread::scope(|scope| {
        let defined = scope.spawn(|| definer.err(DEFINE));
        let waiting = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'";
        cairn_tests::eventually(60, "the definition waits", || server.connect().ok(waiting).text() == "1");
        creator.ok("commit");
        assert_eq!(defined.join().expect("no panic"), "55000");
    });
}

#[test]
fn a_replica_set_with_another_one_gets_no_tables() {
    let tiers = Tiers::sharded(&[]);
    tiers.connect_directly(1).ok(DEFINE);
    let (mut client, create) =
        (tiers.coordinator.connect(), "create table t (w text primary key) distributed by (w) in tier hot");
    assert_eq!(client.err(create), "55000");
    client.ok(&DEFINE.replace("de_DE", "sv_SE"));
    assert_eq!(client.err(create), "55000");
}

#[test]
fn dumps_and_baked_files_keep_it() {
    let server = Server::start(&[]);
    server.connect().ok("create database shop lc_collate 'de_DE.UTF-8' lc_ctype 'C'");
    connect(&server, "shop").ok("create table word as select unnest('{Zoo,Äpfel,birne}'::text[]) w");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [dump, baked] = ["shop.sql", "shop.cairn"].map(|name| directory.path().join(name));
    let url = |database: &str| format!("postgres://postgres@127.0.0.1:{}/{database}", server.port());
    let query = "select string_agg(w, ' ' order by w) from word";
    tools::require(command(&binary()).args(["dump", &url("shop"), "--output"]).arg(&dump));
    tools::require(command(&binary()).arg("restore").arg(&dump).arg(url("postgres")));
    assert_eq!(server.connect().ok(query).text(), "Äpfel birne Zoo");
    tools::require(command(&binary()).args(["bake", &url("shop"), "--output"]).arg(&baked));
    let output = command(&binary()).arg("sql").arg(&baked).args(["-c", query]).output().expect("the shell runs");
    assert!(String::from_utf8_lossy(&output.stdout).contains("Äpfel birne Zoo"), "{output:?}");
}

#[test]
fn databases_of_released_versions_keep_it() {
    for fixture in fixtures("linguistic-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let mut client = server.connect();
        assert_eq!(client.ok(ORDER).text(), "Äpfel birne Zoo");
        client.ok("insert into word values ('ähnlich'), ('Nuss')");
        let rows = client.ok("select tableoid::regclass, w from word where w > 'a' order by w").text();
        assert_eq!(rows, "early,ähnlich;early,Äpfel;early,birne;late,Nuss;late,Zoo");
    }
}
