//! In a database with `LC_CTYPE = 'C'`, only ASCII characters have a case and a character class. With
//! `CAIRN_COMPARE_PORT` set (see `scripts/with-postgres`), PostgreSQL must return the same results.

use cairn_tests::{Client, Server, Tiers};

/// An expression, and its values under `C` and under `C.UTF-8`.
const CASES: &[(&str, &str, &str)] = &[
    ("upper('éa')", "éA", "ÉA"),
    ("lower('ÉA')", "Éa", "éa"),
    ("initcap('élan vital')", "éLan Vital", "Élan Vital"),
    ("'Éa' ilike 'éA'", "f", "t"),
    ("'Éa' ilike 'ÉA'", "t", "t"),
    ("'É' ~* 'é'", "f", "t"),
    ("'Éab-' ~* '^É[A-C][^c][[:upper:]-]$'", "t", "t"),
    ("'σοφος' ~* 'ΣΟΦΟΣ'", "f", "f"),
    ("'ΣΟΦΟΣ' ~* 'σοφος'", "f", "t"),
    ("regexp_replace('σςΣſsS\u{212a}kK', '[σs]|k', '-', 'gi')", "-ςΣſ--\u{212a}--", "-ς-ſ--\u{212a}--"),
    ("regexp_replace('бБяЯaא', '[а-в]|[[:upper:]]', '-', 'gi')", "-БяЯ-א", "------"),
    ("'a' ~* '[^A]'", "f", "f"),
    ("'aB' ~* 'A[[:lower:]]'", "t", "t"),
    (r"regexp_replace('aé1 ', '\w', 'x', 'g')", "xéx ", "xxx "),
    (r"regexp_replace('aé1', '\W', '-')", "a-1", "aé1"),
    (r"regexp_replace('éa', '\m', '|')", "é|a", "|éa"),
    (r"regexp_replace('éaa', '\y(a)\1', '|')", "é|", "éaa"),
    ("substring('éab' from '[[:alpha:]]+')", "ab", "éab"),
    (r"regexp_replace(E'aé €\t', '[^[:print:]]', '-', 'g')", "a- --", "aé €-"),
    ("regexp_replace('aé €', '[[:graph:]]', '-', 'g')", "-é €", "-- -"),
    ("regexp_replace('aé1 _$«€', '[[:punct:]]', '-', 'g')", "aé1 --«€", "aé1 ----"),
    ("'é' similar to '[[:alpha:]]'", "f", "t"),
    (r"(select count(*) from regexp_matches('aéb', '[\w]+', 'g'))", "2", "1"),
    (r"'Éé' ~* '^(.)\1$'", "f", "t"),
    (r"'aA' ~* '^(.)\1$'", "t", "t"),
    ("'Éa'::citext like 'éA'", "f", "t"),
    ("'Éa'::citext not like 'ÉA'", "f", "f"),
    ("'É'::citext ~ 'é'", "f", "t"),
    ("regexp_replace('Éa'::citext, 'é|A'::citext, 'x', 'g')", "Éx", "xx"),
    ("regexp_split_to_array('aÉb'::citext, 'é'::citext)", "{aÉb}", "{a,b}"),
    ("strpos('ÉaéA'::citext, 'éa'::citext)", "3", "1"),
    ("replace('Éaéa'::citext, 'éA'::citext, 'x'::citext)", "Éax", "xx"),
    ("split_part('aÉbéc'::citext, 'é'::citext, 1)", "aÉb", "a"),
    ("translate('ÉéAa'::citext, 'éa'::citext, 'xy')", "Éxyy", "xxyy"),
    ("similarity('éa', 'a')", "1", "0"),
    ("word_similarity('É', 'a é')", "0", "1"),
    ("cardinality(show_trgm('é'))", "0", "2"),
    ("'éa' % 'a'", "t", "f"),
    (r#"'"É"'::jsonb @@ '$ like_regex "é" flag "i"'"#, "f", "t"),
    (r#"'"A"'::jsonb @@ '$ like_regex "a" flag "i"'"#, "t", "t"),
    (r#"jsonb_path_query_array('["é", "a"]', '$[*] ? (@ like_regex "^\\w$")')"#, r#"["a"]"#, r#"["é", "a"]"#),
    ("current_setting('lc_ctype')", "C", "C.UTF-8"),
    ("(select datctype from pg_database where datname = current_database())", "C", "C.UTF-8"),
];

/// Databases with their options, and whether they have the locale `C`.
const DATABASES: &[(&str, &str, bool)] = &[
    ("plain", "encoding 'UTF8' locale 'C' template template0", true),
    ("posix", "lc_ctype 'POSIX' template template0", true),
    ("copied", "template plain", true),
    ("unicode", "lc_collate 'C' lc_ctype 'C.UTF-8' template template0", false),
];

fn create_databases(port: u16) {
    let mut admin = Client::connect(port).expect("it listens");
    for (name, options, _) in DATABASES {
        admin.ok(&format!("create database {name} {options}"));
    }
    let error = admin.query("create database mixed template plain lc_ctype 'C.UTF-8'").expect_err("refused");
    let message = "new LC_CTYPE (C.UTF-8) is incompatible with the LC_CTYPE of the template database (C)";
    assert_eq!((error.code.as_str(), error.message.as_str()), ("22023", message));
    for (name, ..) in DATABASES {
        let mut client = Client::connect_to(port, name).expect("it exists");
        client.ok("create extension citext");
        client.ok("create extension pg_trgm");
    }
}

fn check_databases(port: u16) {
    for (name, _, is_c) in DATABASES {
        let mut client = Client::connect_to(port, name).expect("it exists");
        for (expression, ascii, unicode) in CASES {
            let expected = if *is_c { ascii } else { unicode };
            assert_eq!(client.ok(&format!("select {expression}")).value(), *expected, "{expression} in {name}");
        }
    }
}

#[test]
fn functions_follow_the_databases_ctype() {
    if let Ok(port) = std::env::var("CAIRN_COMPARE_PORT") {
        create_databases(port.parse().expect("a port"));
        check_databases(port.parse().expect("a port"));
    }
    let mut server = Server::start(&[]);
    create_databases(server.port());
    check_databases(server.port());
    server.kill();
    server.restart().expect("the server restarts");
    check_databases(server.port());
}

#[test]
fn indexes_checks_and_shards_follow_the_databases_ctype() {
    let tiers = Tiers::sharded(&[]);
    tiers.coordinator.connect().ok("create database plain locale 'C' template template0");
    let mut client = Client::connect_to(tiers.coordinator.port(), "plain").expect("it exists");
    for (table, placement) in [("near", ""), ("sharded", "distributed by (id) in tier hot")] {
        client.ok(&format!("create table {table} (id int primary key, v text check (v <> upper('éa'))) {placement}"));
        client.ok(&format!("create unique index on {table} (id, lower(v), lower('É'))"));
        client.ok(&format!("insert into {table} values (1, 'É'), (2, 'é'), (3, 'ÉA')"));
        assert_eq!(client.err(&format!("insert into {table} values (4, 'éA')")), "23514");
        assert_eq!(client.ok(&format!("select id from {table} where lower(v) = 'é'")).text(), "2");
        assert_eq!(client.ok(&format!("select count(distinct upper(v)) from {table}")).value(), "3");
    }
}

#[test]
fn a_trigram_index_finds_the_capitals_of_variant_letters() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create extension pg_trgm; create table w as select 'zzz' || g s from generate_series(1, 3000) g");
    client.ok("insert into w values ('ABIDESS'), ('abidess'), ('abıdeſſ'), ('ΣΟΦΟΣΟΦΟΣ'), ('σοφοσοφος')");
    let patterns = ["abıde", "abideſſ", "ABIDESS", "σοφοςοφος", "ΣΟΦΟΣΟΦΟΣ", "σοφοσοφος"];
    let count =
        |client: &mut Client, pattern: &str| client.ok(&format!("select from w where s ~* '{pattern}'")).rows.len();
    let scanned = patterns.map(|pattern| count(&mut client, pattern));
    assert_eq!(scanned, [2, 1, 2, 1, 1, 2]);
    client.ok("create index on w using gin (s gin_trgm_ops); analyze w");
    assert_eq!(patterns.map(|pattern| count(&mut client, pattern)), scanned);
}
