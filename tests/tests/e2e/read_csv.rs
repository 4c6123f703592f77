//! `read_csv`: format detection, type inference, options and errors.

use std::path::PathBuf;

use cairn_tests::client::cancel;
use cairn_tests::{Client, Server};
use tempfile::TempDir;

/// A server, a client and a temporary directory.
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

    /// Writes a file and returns its path.
    fn file(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.place.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("create a directory");
        std::fs::write(&path, bytes).expect("write a file");
        path
    }

    /// Writes a file, reads it with `read_csv`, and returns the column types and rows.
    fn read(&mut self, name: &str, bytes: impl AsRef<[u8]>) -> String {
        let path = self.file(name, bytes);
        self.select(&format!("select * from read_csv('{}')", path.display()))
    }

    /// Reads `text` with these options and checks the result and the notices, each given by a part of its message.
    #[track_caller]
    fn check(&mut self, text: &str, options: &str, expected: &str, notices: &[&str]) {
        let path = self.file("check.csv", text);
        self.client.notices.clear();
        let found = self.select(&format!("select * from read_csv('{}'{options})", path.display()));
        assert_eq!(found, expected, "{text:?}");
        let sent: Vec<&str> = self.client.notices.iter().map(|notice| notice.message.as_str()).collect();
        let all_match = sent.len() == notices.len() && sent.iter().zip(notices).all(|(sent, part)| sent.contains(part));
        assert!(all_match, "{text:?}: expected notices {notices:?}, got {sent:?}");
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
fn header_names_are_kept_and_types_are_inferred() {
    let mut world = World::new();
    let text = "Full Name,n,n,,zip,at,zone,ok,x\n\"a\nb\",1,2,3,01067,2026-01-02 03:04,2026-01-02T03:04:05Z,true,1e3\n";
    assert_eq!(
        world.read("names.csv", text),
        "Full Name text, n int8, n_1 int8, column4 int8, zip text, at timestamp, zone timestamptz, ok bool, x float8: \
         a\nb,1,2,3,01067,2026-01-02 03:04:00,2026-01-02 03:04:05+00,t,1000"
    );
}

#[test]
fn errors_name_the_file_and_line() {
    let mut world = World::new();
    let mut fail = |name: &str, text: &str, options: &str| {
        let path = world.file(name, text);
        let text = format!("select * from read_csv('{}'{options})", path.display());
        let failure = world.client.query(&text).expect_err(name);
        (failure.code, failure.context.replace(&*path.to_string_lossy(), "F"))
    };
    // The invalid value lies between two sampled parts of the file. `total.csv` below has it in the last part.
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
fn files_can_be_used_like_tables() {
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
    let mut watcher = world.server.connect();
    let canceller = std::thread::spawn(move || {
        watcher.until_active(key);
        cancel(port, key).expect("the cancel request is delivered");
    });
    let text =
        format!("select count(*) from read_csv('{0}') a, read_csv('{0}') b where a.name < b.name", path.display());
    assert_eq!(world.client.err(&text), "57014");
    canceller.join().expect("it ends");
}

#[test]
fn prepared_statements_follow_their_files() {
    let mut world = World::new();
    let path = world.file("t.csv", "id\n1\n");
    world.client.ok(&format!("prepare p as select * from read_csv('{}')", path.display()));
    assert_eq!(world.client.ok("execute p").text(), "1");
    world.file("t.csv", "id\n1\n2\n");
    assert_eq!(world.client.ok("execute p").text(), "1;2");
    // Creating or dropping any table makes the statement be bound again.
    world.client.ok("create table other ()");
    assert_eq!(world.client.ok("execute p").text(), "1;2");
    world.file("t.csv", "id,n\n1,2\n");
    assert_eq!(world.client.err("execute p"), "0A000");
}

#[test]
fn digit_groups_stay_text_or_cause_a_notice() {
    let mut world = World::new();
    let addresses = "n,ip\n1,192.168.100.200\n2,10.100.200.101\n";
    for options in ["", ", decimal => '.'", ", decimal => ','"] {
        world.check(addresses, options, "n int8, ip text: 1,192.168.100.200;2,10.100.200.101", &[]);
    }
    // Addresses and identifiers do not determine the decimal separator of other columns.
    world.check("ip,n\n192.168.100.200,1.250\n", "", "ip text, n numeric: 192.168.100.200,1.250", &[]);
    let grouped = ["integers with thousands separators"];
    world.check("id,n\n123.456.789,1.250\n", "", "id int8, n numeric: 123456789,1.250", &grouped);
    world.check("n,phone\n1,555 123 456\n", "", "n int8, phone int8: 1,555123456", &grouped);
    world.check("n,ids\n1,\"101,102\"\n2,\"103,104,105\"\n", "", "n int8, ids int8: 1,101102;2,103104105", &grouped);
    world.check("n,ids\n1,\"1,2\"\n", "", "n int8, ids numeric: 1,1.2", &["a decimal comma"]);
    world.check("n,sum\n1,\"1,234.50\"\n", "", "n int8, sum numeric: 1,1234.50", &[]);
    world.check("n;sum\n1;1.234\n", ", decimal => ','", "n int8, sum int8: 1,1234", &[]);
    world.check("n;sum\n1;1,5\n", ", decimal => '.'", "n int8, sum text: 1,1,5", &["the option \"decimal\""]);
    world.check("n,day\n1,01.02.2026\n", ", dates => 'mdy'", "n int8, day date: 1,2026-02-01", &["the day first"]);
    let mixed = world.file("mixed.csv", "id;n\n1;1 234\n2;1,234\n");
    assert_eq!(world.client.err(&format!("select * from read_csv('{}')", mixed.display())), "22P02");
}

#[test]
fn numbers_keep_all_their_digits() {
    let mut world = World::new();
    for (values, expected) in [
        ("9007199254740993\nNaN", "n numeric: 9007199254740993;NaN"),
        ("NaN\n9007199254740993", "n numeric: NaN;9007199254740993"),
        ("inf\n1.5", "n float8: Infinity;1.5"),
        ("9007199254740993\n-inf\n1e3", "n numeric: 9007199254740993;-Infinity;1000"),
        ("0.12345678901234567891\n1e-3", "n numeric: 0.12345678901234567891;0.001"),
        ("0.30000000000000004\n1.000000000000000056e-01\nNaN", "n float8: 0.30000000000000004;0.1;NaN"),
    ] {
        world.check(&format!("n\n{values}\n"), "", expected, &[]);
    }
    world.check("n,hash\n1,123e4567\n", "", "n int8, hash text: 1,123e4567", &[]);
    world.file("part-1.csv", "n\n9007199254740993\n");
    world.file("part-2.csv", "n\n1e3\n");
    let files = format!("select * from read_csv('{}/part-*.csv')", world.place.path().display());
    assert_eq!(world.select(&files), "n numeric: 9007199254740993;1000");
}

#[test]
fn an_ambiguous_delimiter_causes_a_notice() {
    let mut world = World::new();
    world.check(
        "Name, Vorname;Betrag, EUR\nMeier, Hans;1,50\nKoch, Eva;2,75\n",
        "",
        "Name, Vorname text, Betrag, EUR numeric: Meier, Hans,1.50;Koch, Eva,2.75",
        &["is split at ';'; delimiter => ','"],
    );
    let no_header = ", header => false";
    world.check("a;1,5\nb;2,5\n", no_header, "column1 text, column2 numeric: a,1.5;b,2.5", &["split at ';'"]);
    world.check("a\t1,5\nb\t2,5\n", no_header, "column1 text, column2 numeric: a,1.5;b,2.5", &["split at '\\t'"]);
    world.check("1,a,x|y\n", no_header, "column1 int8, column2 text, column3 text: 1,a,x|y", &["split at ','"]);
    world.check("a;1,5\n", ", header => false, delimiter => ','", "column1 text, column2 int8: a;1,5", &[]);
    world.check("Sum, EUR\n1,50\n", "", "Sum int8, EUR int8: 1,50", &["as one column"]);
    world.check("Sum, EUR\n1,50\n", ", delimiter => ';'", "Sum, EUR numeric: 1.50", &[]);
    world.check("id;price\n1;1,50\n2;2,50\n", "", "id int8, price numeric: 1,1.50;2,2.50", &[]);
    world.check("id,tags\n1,a;b\n2,c;d\n", "", "id int8, tags text: 1,a;b;2,c;d", &[]);
    world.check("name;note\na;x,y\nb;z,w\n", "", "name text, note text: a,x,y;b,z,w", &["its header"]);
}

#[test]
fn an_ambiguous_first_line_causes_a_notice() {
    let mut world = World::new();
    let (header, row) = (["read as its header"], ["read as a row"]);
    world.check("c,2026-01-01,2026-01-02\nDE,1,2\n", "", "c text, 2026-01-01 int8, 2026-01-02 int8: DE,1,2", &header);
    world.check("c,2026,2025\nDE,1,2\n", "", "c text, 2026 int8, 2025 int8: DE,1,2", &header);
    world.check("c,01,02\nDE,1,2\n", "", "c text, 01 int8, 02 int8: DE,1,2", &header);
    world.check("name,type\nid,int\nname,text\n", "", "column1 text, column2 text: name,type;id,int;name,text", &row);
    world.check("0,1\n5,6\n", "", "column1 int8, column2 int8: 0,1;5,6", &row);
    // Rows that resemble a header.
    let years = "column1 text, column2 int8, column3 int8: a,1999,2005;b,2001,2003";
    world.check("a,1999,2005\nb,2001,2003\n", "", years, &row);
    world.check("01067,Dresden\n80331,Munich\n", "", "column1 text, column2 text: 01067,Dresden;80331,Munich", &row);
    world.check("1,x\n2,5\n", ", null => 'x'", "column1 int8, column2 int8: 1,null;2,5", &row);
    world.check("a,b\nx,y\na,b\n", "", "a text, b text: x,y;a,b", &["its header", "repeats its header"]);
    world.check("item,n\na,1\nTotal,1\n", "", "item text, n int8: a,1;Total,1", &["may hold totals"]);
    // A column definition list does not say whether there is a header, unless it has the same names.
    let path = world.file("defined.csv", "Anna,Rome\nBob,Oslo\n");
    for (columns, notices) in [("name text, city text", 1), ("anna text, rome text", 0)] {
        world.client.notices.clear();
        world.client.ok(&format!("select * from read_csv('{}') as t ({columns})", path.display()));
        assert_eq!(world.client.notices.len(), notices, "{columns}");
    }
}

#[test]
fn files_from_r_have_row_names() {
    let mut world = World::new();
    let text = "\"a\",\"b\"\n\"1\",10,20\n\"2\",30,40\n";
    let expected = "column1 int8, a int8, b int8: 1,10,20;2,30,40";
    world.check(text, "", expected, &["row names"]);
    world.check(text, ", header => true", expected, &["row names"]);
    world.check(&text.replace(',', " "), "", expected, &["row names"]);
    world.check(&text.replace(',', "\t"), "", expected, &["row names"]);
}

#[test]
fn only_an_empty_file_is_called_empty() {
    let mut world = World::new();
    for (text, options, message) in [
        ("\"a,b\n1,2\n", "", "unterminated CSV quoted field"),
        ("\"a\"b,c\n1,2\n", "", "unexpected text after the closing quote of field 1"),
        ("a,b\n1,2\n", ", skip => 9000000000000", "has no rows after line 9000000000000"),
        ("\n\n", "", "is empty"),
    ] {
        let path = world.file("faulty.csv", text);
        let failure = world.client.query(&format!("select * from read_csv('{}'{options})", path.display()));
        let failure = failure.expect_err(text);
        assert!(failure.code == "22P04" && failure.message.contains(message), "{text:?}: {failure}");
    }
}

#[test]
fn every_documented_option_has_its_effect() {
    let mut world = World::new();
    for (text, options, expected) in [
        ("a:n\nx:1\n", "delimiter => ':'", "a text, n int8: x,1"),
        ("a\tn\nx\t1\n", "delimiter => '\\t'", "a text, n int8: x,1"),
        ("a,n\n'x,y',1\n", "quote => ''''", "a text, n int8: x,y,1"),
        ("a,n\n\"x,1\n", "quote => ''", "a text, n int8: \"x,1"),
        ("a,n\n\"x\\\"\",1\n", "escape => '\\'", "a text, n int8: x\",1"),
        ("1,2\n3,4\n", "header => true", "1 int8, 2 int8: 3,4"),
        ("a\n1\n", "header => false", "column1 text: a;1"),
        ("x,y\na,n\nx,1\n", "skip => 1", "a text, n int8: x,1"),
        ("a,n\nx,NA\ny,1\n", "null => 'NA'", "a text, n int8: x,null;y,1"),
        ("a,n\nx,NA\ny,1\n", "NULL := 'NA'", "a text, n int8: x,null;y,1"),
        ("a,n\nа,1\n", "encoding => 'windows-1251'", "a text, n int8: Р°,1"),
        ("a;n\nx;1,234\n", "decimal => ','", "a text, n numeric: x,1.234"),
        ("a;n\nx;1,234\n", "decimal => '.'", "a text, n int8: x,1234"),
        ("day\n01/02/2026\n", "dates => 'dmy'", "day date: 2026-02-01"),
        ("day\n01/02/2026\n", "dates => 'mdy'", "day date: 2026-01-02"),
        ("day\n2026/01/02\n", "dates => 'ymd'", "day date: 2026-01-02"),
        ("a,n\nx,1\n", "all_text => true", "a text, n text: x,1"),
    ] {
        world.check(text, &format!(", {options}"), expected, &[]);
    }
    // Other functions follow PostgreSQL's grammar.
    assert_eq!(world.client.err("select make_interval(null => 1)"), "42601");
}

#[test]
fn partition_directories_become_columns() {
    let mut world = World::new();
    world.file("t/year=2025/a.csv", "n\n1\n");
    world.file("t/year=2026/zip=01067/a.csv", "n\n2\n");
    let files = format!("select * from read_csv('{}/t/**/*.csv'", world.place.path().display());
    assert_eq!(world.select(&format!("{files})")), "n int8, year int8, zip text: 1,2025,null;2,2026,01067");
    assert_eq!(world.select(&format!("{files}, hive_partitioning => false)")), "n int8: 1;2");
    assert_eq!(world.select(&format!("{files}) as t (n int8)")), "n int8: 1;2");
}
