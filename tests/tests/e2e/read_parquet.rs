//! `read_parquet`, and COPY with Parquet files. `fixtures/parquet/make.py` generates the files of other writers.

use std::path::{Path, PathBuf};

use cairn_tests::{Client, Server};
use tempfile::TempDir;

/// A server, a client and a temporary directory.
struct World {
    _server: Server,
    client: Client,
    place: TempDir,
}

impl World {
    fn new() -> Self {
        let server = Server::start(&[]);
        let client = server.connect();
        Self { _server: server, client, place: TempDir::new().expect("a directory") }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.place.path().join(name)
    }

    /// Runs a failing statement and returns its SQLSTATE, message and context, with `F` for the directory.
    fn fail(&mut self, text: &str) -> String {
        let failure = self.client.query(text).expect_err(text);
        let place = self.place.path().display().to_string();
        format!("{} {} | {}", failure.code, failure.message, failure.context).replace(&place, "F")
    }
}

fn fixture(name: &str) -> String {
    let path = std::path::absolute(Path::new("fixtures/parquet").join(name)).expect("a working directory");
    path.with_extension("parquet").display().to_string()
}

#[test]
fn parquet_types_map_to_postgresql_types() {
    let mut world = World::new();
    let types = fixture("types");
    for (column, expected) in [
        ("ok", "boolean true"),
        ("i8", "smallint -128"),
        ("i16", "smallint -32768"),
        ("i32", "integer -2147483648"),
        ("i64", "bigint -9223372036854775808"),
        ("u8", "smallint 255"),
        ("u16", "integer 65535"),
        ("u32", "bigint 4294967295"),
        ("u64", "numeric 18446744073709551615"),
        ("f16", "real 1.5"),
        ("f32", "real 0.1"),
        ("f64", "double precision 0.1"),
        ("money", "numeric -12345678.90"),
        ("small", "numeric -1.234"),
        ("large", "numeric -123456789012345678901234567890123456789012345.67891"),
        ("day", "date 1969-12-31"),
        ("day64", "date 2026-12-31"),
        ("time_ms", "time without time zone 23:59:58.123"),
        ("time_ns", "time without time zone 23:59:58.123456"),
        ("at_s", "timestamp without time zone 2026-12-31 23:59:58"),
        ("at_ms", "timestamp without time zone 2026-12-31 23:59:58.123"),
        ("at_us", "timestamp without time zone 2026-12-31 23:59:58.123456"),
        ("at_ns", "timestamp without time zone 2026-12-31 23:59:58.123456"),
        ("zoned", "timestamp with time zone 2026-12-31 23:59:58.123456+00"),
        ("name", "text Zoë\t\"quoted\""),
        ("long", "text "),
        ("word", "text often"),
        ("raw", "bytea \\x00ff"),
        ("fixed", "bytea \\x616263"),
        ("id", "uuid 00000000-0000-0000-0000-000000001234"),
        ("doc", "json {\"a\": [1, 2]}"),
        ("numbers", "integer[] {1,NULL,3}"),
        ("words", "text[] {}"),
    ] {
        let text = format!("select pg_typeof({column}) || ' ' || {column}::text from read_parquet('{types}') limit 1");
        assert_eq!(world.client.ok(&text).value(), expected, "{column}");
        let missing = if column == "words" { "1" } else { "2" };
        let text = format!("select count(*) - count({column}) + 1 from read_parquet('{types}')");
        assert_eq!(world.client.ok(&text).value(), missing, "{column}");
    }
    let rest = format!("select nothing, words, last from read_parquet('{types}') order by last");
    assert_eq!(world.client.ok(&rest).text(), "null,{},7;null,{a,\"b,c\"},8");
    for (column, what) in
        [("pair", "a structure"), ("map", "a map"), ("deep", "a list of lists or structures"), ("*", "")]
    {
        let failure = world.client.query(&format!("select {column} from read_parquet('{types}')")).expect_err(column);
        assert_eq!(failure.code, "0A000", "{column}");
        assert!(failure.message.contains(what), "{column}: {}", failure.message);
    }
    let text = format!(
        "select id, lasts, at, kind, huge, doc->>'a', never, prices from read_parquet('{}')",
        fixture("duckdb")
    );
    assert_eq!(
        world.client.ok(&text).text(),
        "00000000-0000-0000-0000-000000001234,1 mon 2 days 00:00:03,2026-12-31 23:59:58+00,x,1.7014118346046923e+38,1,infinity,{1.50}"
    );
    let text = format!("select * from read_parquet('{}')", fixture("int96"));
    assert_eq!(world.client.ok(&text).value(), "2026-12-31 23:59:58.123456");
}

#[test]
fn page_encodings_and_compressions_are_decoded() {
    let mut world = World::new();
    let sums = "count(*), sum(n), count(text), count(distinct text), count(list), sum(cardinality(list)),
        sum(list[1]::int), count(*) filter (where flag), sum(part)";
    let numbers = "select n, case when n % 7 > 0 then 'value ' || n % 100 end as text,
        case when n % 5 > 0 then array_fill(n::text, array[n % 4]) end as list, n % 3 = 0 as flag, n / 4.0::float8 as part
        from generate_series(0, 299) n";
    let expected = world.client.ok(&format!("select {sums} from ({numbers}) t")).text();
    for name in ["none", "snappy", "gzip", "lz4", "encodings"] {
        let text = format!("select {sums} from read_parquet('{}')", fixture(name));
        assert_eq!(world.client.ok(&text).text(), expected, "{name}");
    }
    let failure = world.fail(&format!("select n from read_parquet('{}')", fixture("brotli")));
    assert!(failure.starts_with("0A000 compression with Brotli is not supported"), "{failure}");
}

#[test]
fn several_files_are_one_table() {
    let mut world = World::new();
    let place = world.place.path().display().to_string();
    for (name, query) in [
        ("a1", "select 1 as id, 'x' as name"),
        ("a2", "select 'y' as name, 5000000000 as id, true as new"),
        ("b", "select 'text' as id"),
    ] {
        world.client.ok(&format!("copy ({query}) to '{place}/{name}.parquet' (format parquet)"));
    }
    world.client.notices.clear();
    let text = format!("select *, pg_typeof(id) from read_parquet('{place}/a*.parquet')");
    assert_eq!(world.client.ok(&text).text(), "1,x,null,bigint;5000000000,y,t,bigint");
    assert_eq!(
        world.client.notices[0].message,
        "only some of the files have a column \"new\"; it is NULL in the others"
    );
    assert_eq!(
        world.fail(&format!("select * from read_parquet(array['{place}/a1.parquet', '{place}/b.parquet'])")),
        "42804 column \"id\" is text in file \"F/b.parquet\", but integer in others | "
    );
}

#[test]
fn every_type_round_trips() {
    let mut world = World::new();
    let path = world.path("types.parquet").display().to_string();
    world.client.ok("create type mood as enum ('sad', 'happy')");
    world.client.ok("create type pair as (a int, b text)");
    world.client.ok("create domain positive as int check (value > 0)");
    let values = [
        ("bool", "true"),
        ("int2", "-32768"),
        ("int4", "-2147483648"),
        ("int8", "-9223372036854775808"),
        ("float4", "0.1"),
        ("float8", "NaN"),
        ("numeric", "123456789012345678901234567890123456789.123456789"),
        ("numeric", "NaN"),
        ("numeric(4,2)", "-12.34"),
        ("numeric(18,0)", "999999999999999999"),
        ("numeric(38,10)", "-1234567890123456789012345678.0123456789"),
        ("numeric(50,2)", "123456789012345678901234567890123456789.12"),
        ("numeric(5,-2)", "1234500"),
        ("text", "a\tb\n\\\"ü"),
        ("varchar(3)", "abc"),
        ("char(5)", "ab"),
        ("\"char\"", "x"),
        ("name", "a name"),
        ("bytea", "\\x00ff"),
        ("date", "0044-03-15 BC"),
        ("date", "infinity"),
        ("date", "-infinity"),
        ("time", "23:59:59.999999"),
        ("timetz", "23:59:59+05:30"),
        ("timestamp", "4713-11-24 00:00:00 BC"),
        ("timestamp", "-infinity"),
        ("timestamptz", "294246-12-31 23:59:59.999999+00"),
        ("timestamptz", "infinity"),
        ("interval", "1 year 2 mons 3 days 04:05:06.789012"),
        ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
        ("json", "{\"b\":1,  \"a\":null}"),
        ("jsonb", "{\"a\": null, \"b\": 1}"),
        ("inet", "192.168.0.1/24"),
        ("cidr", "10.0.0.0/8"),
        ("macaddr", "08:00:2b:01:02:03"),
        ("bit(3)", "101"),
        ("varbit", "10"),
        ("money", "$1,234.50"),
        ("point", "(1,2)"),
        ("box", "(3,4),(1,2)"),
        ("int4range", "[1,5)"),
        ("tstzrange", "[\"2026-01-01 00:00:00+00\",)"),
        ("int4multirange", "{[1,3),[5,7)}"),
        ("oid", "4294967295"),
        ("regtype", "integer"),
        ("mood", "happy"),
        ("pair", "(1,\"a b\")"),
        ("positive", "7"),
        ("int4[]", "{1,NULL,3}"),
        ("int4[]", "{}"),
        ("text[]", "{a,\"b,c\",NULL,\"\"}"),
        ("numeric(5,2)[]", "{1.50,-2.25}"),
        ("timestamptz[]", "{\"2026-01-01 00:00:00+00\"}"),
        ("uuid[]", "{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}"),
        ("mood[]", "{sad,happy}"),
    ];
    let columns: Vec<String> = values.iter().enumerate().map(|(at, (ty, _))| format!("c{at} {ty}")).collect();
    world.client.ok(&format!("create table t (id int, {})", columns.join(", ")));
    let given: Vec<String> = values.iter().map(|(_, value)| format!("'{value}'")).collect();
    world.client.ok(&format!("insert into t values (1, {})", given.join(", ")));
    world.client.ok("insert into t values (2)");
    world.client.ok("create table back (like t)");
    world.client.ok(&format!("copy t to '{path}' (format parquet)"));
    assert_eq!(world.client.ok(&format!("copy back from '{path}' (format parquet)")).tag, "COPY 2");
    for (at, (ty, value)) in values.iter().enumerate() {
        let text = format!("select c{at}::text from back order by id");
        let expected = if *ty == "char(5)" { "ab" } else { value };
        assert_eq!(world.client.ok(&text).text(), format!("{expected};null"), "{ty}");
        let text = format!("select c{at}::text from read_parquet('{path}') order by id");
        assert_eq!(world.client.ok(&text).rows[0][0].as_deref().map(str::trim_end), Some(*value), "{ty}");
    }
}

#[test]
fn copy_matches_columns_by_name() {
    let mut world = World::new();
    let path = world.path("t.parquet").display().to_string();
    world
        .client
        .ok("create table t (id int primary key, v text default 'new', twice int generated always as (id * 2) stored)");
    world
        .client
        .ok(&format!("copy (select 'a' as v, 1.0::float8 as id union all select 'b', 2) to '{path}' (format parquet)"));
    assert_eq!(world.client.ok(&format!("copy t from '{path}' (format parquet) where id > 1")).tag, "COPY 1");
    assert_eq!(world.client.ok("select * from t").text(), "2,b,4");
    world.client.ok("truncate t");
    assert_eq!(world.client.ok(&format!("copy t (id) from '{path}' (format parquet)")).tag, "COPY 2");
    assert_eq!(world.client.ok("select * from t order by id").text(), "1,new,2;2,new,4");
    assert_eq!(
        world.fail(&format!("copy t from '{path}' (format parquet)")),
        "23505 duplicate key value violates unique constraint \"t_pkey\" | COPY t, line 1"
    );
    world.client.ok("create table other (id int, n int)");
    assert_eq!(
        world.fail(&format!("copy other from '{path}' (format parquet)")),
        "42703 column \"v\" of file \"F/t.parquet\" does not exist in table \"other\" | "
    );
    assert_eq!(
        world.fail(&format!("copy other (id, n) from '{path}' (format parquet)")),
        "42703 file \"F/t.parquet\" has no column \"n\" | "
    );
    world.client.ok(&format!("copy (select 1.5 as id) to '{path}' (format parquet)"));
    assert_eq!(
        world.fail(&format!("copy other from '{path}' (format parquet)")),
        "22P02 invalid input syntax for type integer: \"1.5\" | COPY other, line 1, column id: \"1.5\""
    );
    for (text, code) in [
        ("copy t to stdout (format parquet, delimiter ';')", "42601"),
        ("copy t to stdout (format parquet, null 'x')", "42601"),
        ("copy t to stdout (format parquet, header)", "0A000"),
        ("copy t to stdout (format parquet, quote '''')", "0A000"),
        ("copy t to stdout (format parquet, encoding 'latin1')", "0A000"),
        ("copy t from stdin (format parquet)", "0A000"),
        ("copy (select 1 as a, 2 as a) to stdout (format parquet)", "42701"),
        ("copy (select) to stdout (format parquet)", "0A000"),
        ("copy (select array[[1]]) to stdout (format parquet)", "0A000"),
        ("copy (select 'NaN'::numeric(4,2)) to stdout (format parquet)", "22003"),
        ("copy (select timestamp '294276-12-31') to stdout (format parquet)", "22008"),
    ] {
        assert_eq!(world.client.err(text), code, "{text}");
    }
    // A failed COPY leaves the file unchanged.
    let failing =
        format!("copy (select 1 / (900 - i) as i from generate_series(1, 1000) i) to '{path}' (format parquet)");
    assert_eq!(world.client.err(&failing), "22012");
    assert_eq!(world.client.ok(&format!("select id from read_parquet('{path}')")).value(), "1.5");
}

#[test]
fn invalid_files_are_rejected_by_name() {
    let mut world = World::new();
    let whole = std::fs::read(fixture("snappy")).expect("a file");
    let mut footer_of_a_gigabyte = whole.clone();
    let end = whole.len() - 8;
    footer_of_a_gigabyte[end..end + 4].copy_from_slice(&(1u32 << 30).to_le_bytes());
    let mut encrypted = whole.clone();
    encrypted[end + 4..].copy_from_slice(b"PARE");
    for (name, bytes, expected) in [
        ("empty", Vec::new(), "22P04 file \"F/empty\" is not a Parquet file | "),
        ("csv", b"id,name\n1,Zoe\n2,Max\n".to_vec(), "22P04 file \"F/csv\" is not a Parquet file | "),
        ("cut", whole[..end].to_vec(), "22P04 file \"F/cut\" is truncated or damaged | "),
        ("claims", footer_of_a_gigabyte, "22P04 file \"F/claims\" is truncated or damaged | "),
        ("encrypted", encrypted, "0A000 file \"F/encrypted\" is encrypted, which is not supported | "),
    ] {
        let path = world.path(name);
        std::fs::write(&path, bytes).expect("write a file");
        assert_eq!(world.fail(&format!("select * from read_parquet('{}')", path.display())), expected);
    }
    let path = fixture("snappy");
    for (text, code) in [
        (format!("select * from read_parquet('{path}', header => true)"), "42601"),
        (format!("select * from read_parquet('{path}') as t (a int)"), "42601"),
        ("select * from read_parquet('/no/such.parquet')".to_owned(), "58P01"),
    ] {
        assert_eq!(world.client.err(&text), code, "{text}");
    }
}

#[test]
fn arrow_durations_are_intervals() {
    let mut world = World::new();
    let path = fixture("durations");
    let text = format!("select s, ms, us, ns, list, plain from read_parquet('{path}')");
    let expected = "01:30:00,01:30:00,01:30:00,01:30:00,{01:30:00},5400;\
                    -50:00:00,-50:00:00,-50:00:00,-50:00:00,{-50:00:00},-180000";
    assert_eq!(world.client.ok(&text).text(), expected);
    assert!(world.client.notices[0].message.contains("\"month\" holds pandas periods"));
    world.client.ok("create table t (us interval, plain interval)");
    world.client.ok(&format!("copy t (us) from '{path}' (format parquet)"));
    assert_eq!(world.client.ok("select us from t order by 1").text(), "-50:00:00;01:30:00");
    assert_eq!(world.client.err(&format!("copy t (plain) from '{path}' (format parquet)")), "42804");
}

#[test]
fn infinite_timestamps_are_read_in_every_unit() {
    let mut world = World::new();
    let text = format!("select * from read_parquet('{}')", fixture("infinity"));
    assert_eq!(world.client.ok(&text).text(), "infinity,infinity;-infinity,-infinity");
}

#[test]
fn page_checksums_are_verified() {
    let mut world = World::new();
    let path = fixture("checksum");
    assert_eq!(world.client.ok(&format!("select n from read_parquet('{path}')")).text(), "1000;2000");
    let mut bytes = std::fs::read(path).expect("a file");
    let value = bytes.windows(8).position(|value| value == 2000_i64.to_le_bytes()).expect("the value");
    bytes[value + 2] ^= 1;
    let damaged = world.path("damaged.parquet").display().to_string();
    std::fs::write(&damaged, bytes).expect("write a file");
    world.client.ok("create table t (n int8)");
    for text in
        [format!("select n from read_parquet('{damaged}')"), format!("copy t from '{damaged}' (format parquet)")]
    {
        let failure = world.client.query(&text).expect_err(&text);
        assert!(failure.code == "22P04" && failure.detail.contains("checksum"), "{failure:?}");
    }
}

#[test]
fn files_of_old_writers_are_read() {
    let mut world = World::new();
    for name in ["dictionary-offset-zero", "short-chunk", "lz4-raw-block"] {
        let text = format!("select word from read_parquet('{}')", fixture(name));
        assert_eq!(world.client.ok(&text).text(), "one;two;one", "{name}");
        let text = format!("select count(*) from read_parquet('{}')", fixture(name));
        assert_eq!(world.client.ok(&text).value(), "3", "{name}");
    }
}

#[test]
fn column_names_are_valid_identifiers() {
    let mut world = World::new();
    let path = fixture("names");
    world.client.ok(&format!("create table t as select * from read_parquet('{path}')"));
    assert_eq!(world.client.notices.iter().filter(|notice| notice.code == "42622").count(), 2);
    let (first, second) = ("é".repeat(31), "é".repeat(30) + "_1");
    let text = format!("select \"{first}\", \"{second}\", column3, a_b from t");
    assert_eq!(world.client.ok(&text).text(), "1,2,3,4");
    assert_eq!(world.client.ok(&format!("copy t from '{path}' (format parquet)")).tag, "COPY 1");
}

#[test]
fn partition_directories_become_columns() {
    let mut world = World::new();
    for (n, directory) in [
        (1, "year=2025/city=K%C3%B6ln%2FRhein/day=2025-12-31/n=7"),
        (2, "year=2026/city=Rome/day=2026-01-01/n=7"),
        (3, "year=__HIVE_DEFAULT_PARTITION__/city=Rome/day=2026-01-02/n=7"),
    ] {
        let directory = world.path(directory);
        std::fs::create_dir_all(&directory).expect("create a directory");
        world.client.ok(&format!("copy (select {n} as n) to '{}/0.parquet' (format parquet)", directory.display()));
    }
    let place = world.place.path().display().to_string();
    for pattern in ["*/*/*/*/*.parquet", "**/*.parquet", "**"] {
        let text = format!("select *, year + 1, day + 1 from read_parquet('{place}/{pattern}') order by n");
        assert_eq!(
            world.client.ok(&text).text(),
            "1,2025,Köln/Rhein,2025-12-31,2026,2026-01-01;2,2026,Rome,2026-01-01,2027,2026-01-02;\
             3,null,Rome,2026-01-02,null,2026-01-03",
            "{pattern}"
        );
    }
    let text = format!("select count(*) from read_parquet('{place}/**') where city = 'Rome'");
    assert_eq!(world.client.ok(&text).value(), "2");
    let text = format!("select * from read_parquet('{place}/**', hive_partitioning => false) order by n");
    assert_eq!(world.client.ok(&text).text(), "1;2;3");
}
