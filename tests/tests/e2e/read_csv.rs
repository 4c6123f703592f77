//! `read_csv`: files as people save them, read by SQL.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use cairn_tests::client::cancel;
use cairn_tests::{Client, Server};
use tempfile::TempDir;

/// A server, a client, and a place for files.
struct World {
    server: Server,
    client: Client,
    place: TempDir,
}

impl World {
    fn new() -> Self {
        let server = Server::start(&[]);
        let client = server.connect();
        Self { server, client, place: TempDir::new().expect("a directory") }
    }

    /// Writes a file and answers its path.
    fn file(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.place.path().join(name);
        std::fs::write(&path, bytes).expect("write a file");
        path
    }

    /// Columns with their types, and the rows.
    fn read(&mut self, name: &str, bytes: impl AsRef<[u8]>) -> String {
        let path = self.file(name, bytes);
        self.select(&format!("select * from read_csv('{}')", path.display()))
    }

    fn select(&mut self, text: &str) -> String {
        let answer = self.client.ok(text);
        let columns: Vec<_> = answer.columns.iter().map(|(name, ty)| format!("{name} {}", type_name(*ty))).collect();
        format!("{}: {}", columns.join(", "), answer.text())
    }
}

fn type_name(oid: u32) -> &'static str {
    match oid {
        16 => "bool",
        20 => "int8",
        25 => "text",
        701 => "float8",
        1082 => "date",
        1114 => "timestamp",
        1184 => "timestamptz",
        1700 => "numeric",
        _ => "other",
    }
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn the_same_table_is_found_however_it_was_saved() {
    let mut world = World::new();
    let plain = "id,name,price,day\n1,Zoë,1234.5,2026-12-31\n2,,0.25,2026-01-02\n";
    let expected = world.read("plain.csv", plain);
    assert_eq!(expected, "id int8, name text, price numeric, day date: 1,Zoë,1234.5,2026-12-31;2,null,0.25,2026-01-02");
    let german = "id;name;price;day\n1;Zoë;1.234,5;31.12.2026\n2;;0,25;02.01.2026\n";
    let latin: Vec<u8> = german.chars().map(|letter| letter as u8).collect();
    for (name, bytes) in [
        ("bom.csv", [b"\xef\xbb\xbf", plain.as_bytes()].concat()),
        ("utf16.csv", [b"\xff\xfe", &*utf16(plain)].concat()),
        ("utf16_without_mark.csv", utf16(plain)),
        ("crlf.csv", plain.replace('\n', "\r\n").into_bytes()),
        ("cr.csv", plain.replace('\n', "\r").into_bytes()),
        ("no_end.csv", plain.trim_end().as_bytes().to_vec()),
        ("tabs.csv", plain.replace(',', "\t").into_bytes()),
        ("bars.csv", plain.replace(',', "|").into_bytes()),
        ("title.csv", format!("Prices of 2026\n\n{plain}").into_bytes()),
        ("empty_lines.csv", plain.replace("2,,", "\n\n2,,").into_bytes()),
        ("quoted.csv", plain.replace("Zoë", "\"Zoë\"").replace("1234.5", "\"1,234.5\"").into_bytes()),
        ("german.csv", german.as_bytes().to_vec()),
        ("windows.csv", latin),
        ("american.csv", plain.replace("2026-12-31", "12/31/2026").replace("2026-01-02", "1/2/2026").into_bytes()),
    ] {
        assert_eq!(world.read(name, bytes), expected, "{name}");
    }
}

#[test]
fn names_stay_and_types_fit_all_values() {
    let mut world = World::new();
    let text = "Full Name,n,n,,zip,at,zone,ok,x\n\"a\nb\",1,2,3,01067,2026-01-02 03:04,2026-01-02T03:04:05Z,true,1e3\n";
    assert_eq!(
        world.read("names.csv", text),
        "Full Name text, n int8, n_1 int8, column4 int8, zip text, at timestamp, zone timestamptz, ok bool, x float8: \
         a\nb,1,2,3,01067,2026-01-02 03:04:00,2026-01-02 03:04:05+00,t,1000"
    );
}

#[test]
fn what_is_wrong_is_named_and_not_guessed() {
    let mut world = World::new();
    let mut fail = |name: &str, text: &str, options: &str| {
        let path = world.file(name, text);
        let text = format!("select * from read_csv('{}'{options})", path.display());
        let failure = world.client.query(&text).expect_err(name);
        (failure.code, failure.context.replace(&*path.to_string_lossy(), "F"))
    };
    // Between two pieces of the sample, and in the last one.
    let many = "id,n\n".to_owned() + &"1,2\n".repeat(1_072_324) + "1,x\n" + &"1,2\n".repeat(1_000_000);
    for (name, text, options, code, context) in [
        ("missing.csv", "id,n\n1,2\n\n3\n4,5\n", "", "22P04", "file \"F\", line 4"),
        ("extra.csv", "id,n\n1,2\n3,4,5\n6,7\n", "", "22P04", "file \"F\", line 3"),
        ("open.csv", "id,n\n1,2\n3,\"4\n5,6\n", "", "22P04", "file \"F\", line 3"),
        ("late.csv", &many, "", "22P02", "file \"F\", line 1072326, column n: \"x\""),
        ("dates.csv", "day\n01/02/2026\n03/04/2026\n", "", "22P02", "file \"F\""),
        ("numbers.csv", "id;n\n1;1.234\n", "", "22P02", "file \"F\""),
        ("option.csv", "a\n", ", headr => true", "42601", ""),
        ("empty.csv", "", "", "22P04", ""),
        ("workbook.csv", "PK\u{3}\u{4}", "", "22P04", ""),
    ] {
        assert_eq!(fail(name, text, options), (code.to_owned(), context.to_owned()), "{name}");
    }
    let total = "id,n\n".to_owned() + &"1,2\n".repeat(2_000_000) + "Total,4000000\n";
    let path = world.file("total.csv", total);
    world.client.notices.clear();
    world.client.ok(&format!("select * from read_csv('{}') limit 1", path.display()));
    assert_eq!(world.client.notices[0].message, "column \"id\" is text because of values like \"Total\"");
    let place = world.place.path().display().to_string();
    for (text, code) in [
        (format!("select * from read_csv('{place}/none')"), "58P01"),
        (format!("select * from read_csv('{place}/*.none')"), "58P01"),
        (format!("select * from read_csv('{place}')"), "42809"),
        (format!("create view v as select * from read_csv('{place}/dates.csv')"), "0A000"),
        ("select read_csv('x')".to_owned(), "0A000"),
        ("select * from (values ('x')) v (f), read_csv(f)".to_owned(), "0A000"),
    ] {
        assert_eq!(world.client.err(&text), code, "{text}");
    }
}

#[test]
fn files_stand_wherever_tables_do() {
    let mut world = World::new();
    world.file("2026-01.csv", "id,n\n1,10\n2,20\n");
    world.file("2026-02.csv", "n,id,note\n2.5,3,new\n");
    let files = format!("read_csv('{}/2026-*.csv')", world.place.path().display());
    let expected = "id int8, n numeric, note text: 1,10,null;2,20,null;3,2.5,new";
    assert_eq!(world.select(&format!("select * from {files} order by id")), expected);
    world.client.ok(&format!("create table t as select * from {files}"));
    assert_eq!(world.select("select * from t order by id"), expected);
    world.client.ok(&format!("insert into t (id) select id + 10 from {files} where n > 5"));
    let joined = format!("select f.id, count(*) from t join {files} f on t.id % 10 = f.id group by 1 order by 1");
    assert_eq!(world.select(&joined), "id int8, count int8: 1,2;2,2;3,1");
    world.client.ok(&format!("select * from t where exists (select from {files} f where f.id = t.id)"));
    world.client.ok(&format!("explain select * from {files}"));
    world.client.ok(&format!("begin read only; select * from {files}; commit"));
    let counted = format!("select count(*) from {files}");
    assert_eq!(world.client.run_extended(&counted, None).0[0].value(), "3");
    let typed =
        format!("select * from read_csv('{}/2026-01.csv') as t (a numeric(5,1), b text)", world.place.path().display());
    assert_eq!(world.select(&typed), "a numeric, b text: 1.0,10;2.0,20");
}

#[test]
fn a_cancel_request_ends_the_reading() {
    let mut world = World::new();
    let path = world.file("long.csv", "id,name\n".to_owned() + &"1,a name\n".repeat(3_000_000));
    let (port, key) = (world.server.port(), world.client.key);
    let canceller = std::thread::spawn(move || {
        std::thread::sleep(Duration::from_millis(1500));
        cancel(port, key).expect("the request is heard");
        Instant::now()
    });
    let text =
        format!("select count(*) from read_csv('{0}') a, read_csv('{0}') b where a.name < b.name", path.display());
    assert_eq!(world.client.err(&text), "57014");
    let waited = canceller.join().expect("it ends").elapsed();
    assert!(waited < Duration::from_millis(500), "cancelled after {waited:?}");
}

#[test]
fn prepared_statements_follow_their_files() {
    let mut world = World::new();
    let path = world.file("t.csv", "id\n1\n");
    world.client.ok(&format!("prepare p as select * from read_csv('{}')", path.display()));
    assert_eq!(world.client.ok("execute p").text(), "1");
    world.file("t.csv", "id\n1\n2\n");
    assert_eq!(world.client.ok("execute p").text(), "1;2");
    // A table that comes or goes binds it again.
    world.client.ok("create table other ()");
    assert_eq!(world.client.ok("execute p").text(), "1;2");
    world.file("t.csv", "id,n\n1,2\n");
    assert_eq!(world.client.err("execute p"), "0A000");
}
