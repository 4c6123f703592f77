//! Indexes on ranges, networks, paths, shapes, ordered values and vectors, and those of exclusion constraints. Random
//! queries must return the same as on a copy without indexes.

use cairn_tests::{Client, ENGINES, Server, Tiers, number, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::Generator;
use crate::check::check;

pub(super) const EXTENSIONS: &str = "create extension if not exists ltree; create extension if not exists btree_gist;
    create extension if not exists vector";

/// The name and type of each column after `id`.
const COLUMNS: [(&str, &str); 15] = [
    ("n", "int"),
    ("word", "text"),
    ("day", "date"),
    ("ints", "int8range"),
    ("nums", "numrange"),
    ("days", "datemultirange"),
    ("host", "inet"),
    ("net", "cidr"),
    ("path", "ltree"),
    ("place", "point"),
    ("frame", "box"),
    ("area", "polygon"),
    ("disc", "circle"),
    ("dense", "vector(3)"),
    ("half", "halfvec(3)"),
];

const INDEXES: [&str; 14] = [
    "brin (n, word)",
    "brin (day)",
    "gist (ints, place)",
    "spgist (nums)",
    "gist (days)",
    "gist (host inet_ops)",
    "spgist (net)",
    "gist (path)",
    "spgist (frame)",
    "gist (area, disc)",
    "hnsw (dense vector_l2_ops)",
    "hnsw (dense vector_cosine_ops)",
    "hnsw (half halfvec_l1_ops)",
    "ivfflat (half halfvec_ip_ops)",
];

/// More than a region collects before it returns undecided rows, and than a partition of vectors holds.
const ROWS: u32 = 700;

const COMPARISONS: &[&str] = &["=", "<", "<=", ">", ">="];
const RANGE_OPERATORS: &[&str] = &["&&", "&&", "@>", "<@", "=", "-|-", "<<", ">>", "&<", "&>"];
const SHAPE_OPERATORS: &[&str] = &["&&", "&&", "@>", "<@", "~=", "<<", ">>", "&<", "&>", "<<|", "|>>", "&<|", "|&>"];

impl Generator {
    fn integer(&mut self) -> i64 {
        self.random.random_range(-40..40)
    }

    /// Returns `usual`, or now and then one of the `rare` texts.
    fn or_rarely(&mut self, usual: String, rare: &[&'static str]) -> String {
        if self.random.random_ratio(1, 25) { self.pick(rare).to_owned() } else { usual }
    }

    fn range(&mut self, show: fn(i64) -> String, least: &'static str, greatest: &'static str) -> String {
        let lower = self.integer();
        let upper = lower + (self.random.random_range(0..64i64) >> self.random.random_range(0..7u32));
        let (lower, upper) = (self.or_rarely(show(lower), &["", least]), self.or_rarely(show(upper), &["", greatest]));
        format!("{}{lower},{upper}{}", self.pick(&["[", "("]), self.pick(&["]", ")"]))
    }

    fn point_near(&mut self, center: [i64; 2], spread: i64) -> String {
        let [x, y] = center.map(|center| {
            let whole = center + self.random.random_range(0..=spread);
            let usual = format!("{whole}{}", self.pick(&["", "", "", ".0000005", ".25"]));
            self.or_rarely(usual, &["-0", "1e-9", "-1e9", "4e15", "1e40", "NaN"])
        });
        format!("({x},{y})")
    }

    fn address(&mut self) -> String {
        let (a, b) = (self.pick(&["0", "1", "128", "255"]), self.random.random_range(0..8));
        match self.random.random_bool(0.7) {
            true => {
                format!("{}.0.{a}.{b}{}", self.pick(&["10", "0", "255"]), self.pick(&["", "", "/30", "/24", "/17"]))
            }
            false => format!("{}::{a}:{b}{}", self.pick(&["2001", "ffff"]), self.pick(&["", "", "/126", "/64", "/0"])),
        }
    }

    fn path(&mut self, labels: &[&'static str]) -> String {
        // The tokens of long paths are truncated.
        let start = if self.random.random_ratio(1, 10) { "long.".repeat(102) } else { String::new() };
        let rest = self.list(3, "", |this| format!(".{}", this.pick(labels)));
        format!("{start}{}{rest}", self.pick(labels))
    }

    fn value(&mut self, ty: &str) -> String {
        let (center, spread) = ([self.integer() / 4, self.integer() / 4], self.random.random_range(0..5));
        let date = |year: i64| format!("{}-01-01", 2000 + year);
        let text = match ty {
            "int" => self.integer().to_string(),
            "numeric" => format!("{}.5", self.integer()),
            "text" => self.path(&["", "a", "b"]),
            "date" => date(self.integer()),
            "int8range" => self.range(|bound| bound.to_string(), "-9223372036854775808", "9223372036854775806"),
            "numrange" => self.range(|bound| format!("{bound}.50"), "-1e400", "NaN"),
            "daterange" => self.range(date, "-infinity", "infinity"),
            "datemultirange" => format!("{{{}}}", self.list(2, ",", |this| this.range(date, "-infinity", "infinity"))),
            "inet" => self.address(),
            "cidr" => return format!("{}::cidr", self.value("inet")),
            "ltree" if self.random.random_ratio(1, 30) => String::new(),
            "ltree" => self.path(&["a", "ab", "a0", "b"]),
            "lquery" => self.path(&["a", "a", "ab", "b", "*", "a*", "!b", "a|b", "A@", "b{0,1}"]),
            "point" => self.point_near(center, 0),
            "box" => [0; 2].map(|_| self.point_near(center, spread)).join(","),
            "polygon" => format!("({})", [0; 3].map(|_| self.point_near(center, spread)).join(",")),
            "circle" => format!("<{},{spread}>", self.point_near(center, 0)),
            _ => {
                let usual = format!("[{},{}.3,{}]", self.integer(), self.integer(), self.integer());
                self.or_rarely(usual, &["[0,0,0]", "[1e-20,0,0]", "[60000,1,1]"])
            }
        };
        format!("{}::{ty}", self.or_null(&text))
    }

    fn region_rows(&mut self, ids: std::ops::Range<u32>) -> String {
        ids.map(|id| format!("({id}, {})", COLUMNS.map(|(_, ty)| self.value(ty)).join(", ")))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Applies one of the operators to a column and a value, in either order.
    fn applied(&mut self, (column, ty): (&str, &str), operators: &[&'static str]) -> String {
        let (operator, value) = (self.pick(operators), self.value(ty));
        if self.random.random_bool(0.7) {
            format!("{column} {operator} {value}")
        } else {
            format!("{value} {operator} {column}")
        }
    }

    fn region_test(&mut self) -> String {
        match self.random.random_range(0..21usize) {
            at @ 0..=2 => {
                format!("{} and {}", self.applied(COLUMNS[at], COMPARISONS), self.applied(COLUMNS[at], COMPARISONS))
            }
            at @ 3..=5 => self.applied(COLUMNS[at], RANGE_OPERATORS),
            at @ 6..=7 => self.applied(COLUMNS[at], &["<<", "<<=", ">>", ">>=", "&&", "=", "<", ">="]),
            8 => self.applied(COLUMNS[8], &["@>", "<@", "@>", "<@", "=", "<=", ">"]),
            9 => self.applied(COLUMNS[9], &["~=", "<<", ">>", "<<|", "|>>"]),
            at @ 10..=12 => self.applied(COLUMNS[at], SHAPE_OPERATORS),
            13 => self.applied(("path", "lquery"), &["~"]),
            14 => self.applied(("days", "daterange"), &["&&", "@>", "<@", "-|-", "<<", "&>"]),
            15 => format!("nums @> {}", self.value("numeric")),
            16 => format!("{} <@ days", self.value("date")),
            17 => format!("{} @> {}", self.pick(&["frame", "area", "disc"]), self.value("point")),
            18 => format!("ints && any (array[{}, {}])", self.value("int8range"), self.value("int8range")),
            _ => {
                let ty = self.pick(&["box", "box", "circle", "polygon"]);
                format!("place <@ {}", self.value(ty))
            }
        }
    }

    fn distance(&mut self) -> String {
        match self.random.random_range(7..15usize) {
            7 => self.applied(("frame", "box"), &["<->"]),
            8 => self.applied(("disc", "circle"), &["<->"]),
            13 => self.applied(COLUMNS[13], &["<->", "<=>"]),
            14 => self.applied(COLUMNS[14], &["<#>", "<+>"]),
            at => self.applied((COLUMNS[at].0, "point"), &["<->"]),
        }
    }

    fn region_query(&mut self) -> String {
        let (first, second, distance) = (self.region_test(), self.region_test(), self.distance());
        match self.random.random_range(0..12) {
            0 => format!("select id from {{t}} where {first} and {second} order by id"),
            1 => format!("select id from {{t}} where {first} or {second} order by id limit 20"),
            2 | 3 => format!("select ({distance}) + 0 from {{t}} order by {distance} limit 6 offset 1"),
            4 => format!("select id from {{t}} where id % 3 > 0 order by {distance}, id limit 3"),
            _ => format!("select count(*), sum(id) from {{t}} where {first}"),
        }
    }
}

/// A session with the indexed table `t` and its copy `plain`.
struct Tables {
    client: Client,
    generator: Generator,
}

impl Tables {
    fn new(server: &Server) -> Self {
        let mut client = server.connect();
        client.ok(EXTENSIONS);
        Self { client, generator: Generator { random: StdRng::seed_from_u64(seed()), pieces: &[] } }
    }

    fn create(&mut self, clauses: &str) {
        let columns = COLUMNS.map(|(name, ty)| format!("{name} {ty}")).join(", ");
        self.client
            .ok(&format!("create table t (id int primary key, {columns}) {clauses}; create table plain (like t)"));
        self.insert(0..ROWS / 2);
        for index in INDEXES {
            self.client.ok(&format!("create index on t using {index}"));
        }
        self.insert(ROWS / 2..ROWS);
    }

    fn insert(&mut self, ids: std::ops::Range<u32>) {
        let rows = self.generator.region_rows(ids);
        self.run(&format!("insert into {{t}} values {rows}"));
    }

    /// Runs a statement on both tables, which it names as `{t}`.
    fn run(&mut self, statement: &str) {
        let [indexed, plain] = ["t", "plain"].map(|table| self.client.ok(&statement.replace("{t}", table)));
        assert_eq!((indexed.text(), &indexed.tag), (plain.text(), &plain.tag), "{statement}");
    }

    fn compare(&mut self) {
        for _ in 0..number("CAIRN_INVERTED_QUERIES", 70) {
            let query = self.generator.region_query();
            self.run(&query);
        }
    }

    fn change(&mut self) {
        for (at, (column, ty)) in COLUMNS.into_iter().enumerate() {
            let value = self.generator.value(ty);
            self.run(&format!("update {{t}} set {column} = {value} where id % 40 = {at}"));
        }
        let condition = self.generator.region_test();
        self.run(&format!("delete from {{t}} where id % 9 = 2 and {condition}"));
        self.run("update {t} set id = id + 10000 where id % 11 = 1");
    }
}

#[test]
fn searches_match_scans_through_writes_and_a_crash() {
    for engine in ENGINES {
        let mut server = Server::start(&[]);
        let mut tables = Tables::new(&server);
        tables.create(&format!("using {engine}"));
        tables.compare();
        tables.client.ok("checkpoint");
        tables.client.ok("begin");
        tables.change();
        tables.compare();
        tables.client.ok("commit");
        server.kill();
        server.restart().expect("the server recovers");
        tables.client = server.connect();
        tables.client.ok("set cairn.executor = stepwise");
        tables.compare();
        tables.client.ok("reset cairn.executor");
        check(&server, &[], 0);
        tables.run("alter table {t} alter day type timestamp, alter n type numeric");
        tables.compare();
        check(&server, &[], 0);
    }
}

#[test]
fn searches_match_scans_on_sharded_tables() {
    let tiers = Tiers::sharded(&[]);
    let mut tables = Tables::new(&tiers.coordinator);
    tables.create("distributed by (id) in tier hot");
    tables.change();
    tables.compare();
    tables.client.ok("set cairn.approximate_search = on; set hnsw.ef_search = 1000");
    tables.run("select dense <-> '[1,2,3]' from {t} order by 1 limit 5");
}

#[test]
fn exclusion_constraints_reject_and_find_what_scans_do() {
    let server = Server::start(&[]);
    let mut tables = Tables::new(&server);
    let types = [("int8range", ""), ("numrange", ""), ("datemultirange", ""), ("box", ""), ("inet", "inet_ops")];
    for ((ty, class), engine) in types.into_iter().zip(ENGINES.into_iter().cycle()) {
        tables.client.ok(&format!(
            "drop table if exists t, plain; create table plain (id int, room int, v {ty});
             create table t (like plain, exclude using gist (room with =, v {class} with &&)) using {engine}"
        ));
        for id in 0..100 {
            let (room, value) = (tables.generator.pick(&["1", "2", "3", "null::int"]), tables.generator.value(ty));
            tables.client.ok(&format!(
                "insert into t values ({id}, {room}, {value}) on conflict do nothing;
                 insert into plain select {id}, {room}, {value}
                 where not exists (select from plain where room = {room} and v && {value})"
            ));
            let test = tables.generator.applied(("v", ty), &["&&", "&&", "<<", "="]);
            let group = tables.generator.pick(&["room = 2 and", "room = 5000000000 and", ""]);
            tables.run(&format!("select id from {{t}} where {group} {test} order by id"));
        }
        tables.run("delete from {t} where room = 1");
        tables.run("select id from {t} order by id");
        check(&server, &[], 0);
    }
}

/// Creates a table in which the conditions of the following tests are selective.
fn create_items(client: &mut Client, engine: &str) {
    client.ok(&format!(
        "{EXTENSIONS}; create extension if not exists pg_trgm; drop table if exists item, log; create table log (n int);
         create table item (id int primary key, n int, m int, room int, stay int4range, span int4range, net cidr,
           path ltree, place point, frame box, doc jsonb, title text, dense vector(2),
           exclude using gist (room with =, stay with &&)) using {engine};
         insert into item select i, i, i, i % 200, int4range(i, i + 5), int4range(i, i + 2), inet '10.0.0.0' + i,
           ('top.a' || i / 2 || '.b')::ltree, p, box(p, p + point(0.5, 0.5)), jsonb_build_object('k', i), 'w' || i,
           array[p[0], p[1]]::vector
         from generate_series(1, 1000) i, point(i % 40, i / 40) p;
         create index on item using brin (n); create index on item using brin (m, id);
         create index on item using gist (span, net inet_ops, path, place, frame); create index on item using gin (doc);
         create index on item using gin (title gin_trgm_ops); create index on item using hnsw (dense vector_l2_ops)"
    ));
    client.ok("analyze item");
}

/// Returns the result of a query and the number of rows of the table `item` that it has read.
pub(super) fn with_rows_read(client: &mut Client, query: &str) -> (String, u64) {
    let read = |client: &mut Client| -> u64 {
        let counters = "select seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relname = 'item'";
        client.ok(counters).text().parse().expect("a number")
    };
    let (before, result) = (read(client), client.ok(query).text());
    (result, read(client) - before)
}

/// Clauses with their rows, and a value of a column that adds a row to them.
const SEARCHES: [(&str, &str, &str); 15] = [
    ("where n between 500 and 501", "500;501", "n = 500"),
    ("where m between 500 and 501", "500;501", "m = 501"),
    ("where room = 100 and stay && '[490,520)'", "500", "room = 100, stay = '[510,600)'"),
    ("where stay <@ '[300,305)'", "300", "stay = 'empty'"),
    ("where room = 150", "150;350;550;750;950", "room = 150"),
    ("where span @> 500", "499;500", "span = '(,)'"),
    ("where net >>= '10.0.1.0'", "256", "net = '10/8'"),
    ("where path <@ 'top.a25'", "50;51", "path = 'top.a25'"),
    ("where path @> 'top.a35.b.c'", "70;71", "path = ''"),
    ("where place <@ box '(15,8),(16,8)'", "335;336", "place = '(15.5,8)'"),
    ("where frame @> point '(16.1,8.1)'", "336", "frame = '(-90,-90),(90,90)'"),
    ("where doc @@ '$.k == 77'", "77", "doc = '{\"k\": [77.0]}'"),
    ("where title ~ '^w(777|888)$'", "777;888", "title = 'w888'"),
    ("order by place <-> '(-100,20.1)' limit 2", "800;840", "place = '(-150,0)'"),
    ("order by dense <-> '[3.1,2]' limit 2", "83;84", "dense = '[3.2,2]'"),
];

#[test]
fn a_search_reads_few_rows_and_conflicts_with_a_new_match() {
    let server = Server::start(&[]);
    let (mut reader, mut writer) = (server.connect(), server.connect());
    for engine in ENGINES {
        create_items(&mut writer, engine);
        writer.ok("insert into item (id) select generate_series(2000, 2020)");
        for (id, (clauses, rows, change)) in (2000..).zip(SEARCHES) {
            let query = format!("select id from item {clauses}");
            let (found, read) = with_rows_read(&mut reader, &query);
            assert!(
                found == rows && (1..12).contains(&read),
                "{engine}: {query} reads {read} rows and returns {found}"
            );
            let unrelated = "update item set n = n + 1, m = m + 1, title = title || 'x' where id = 990".to_owned();
            for (write, conflicts) in [(unrelated, false), (format!("update item set {change} where id = {id}"), true)]
            {
                reader.ok(&format!("begin; {query}"));
                writer.ok(&write);
                let failure = reader.run("insert into log values (1); commit").1.map(|failure| failure.is_retryable());
                assert_eq!(failure, conflicts.then_some(true), "{engine}: {query}; {write}");
                reader.ok("rollback");
            }
        }
    }
}

#[test]
fn workers_that_skip_locked_rows_do_not_conflict() {
    let server = Server::start(&[]);
    let mut workers = [server.connect(), server.connect()];
    create_items(&mut workers[0], "memtx");
    for (clauses, rows) in [("where span @> 500", ["499", "500"]), ("order by place <-> '(3.1,2)'", ["83", "84"])] {
        let take = format!(
            "begin; delete from item where id = (select id from item {clauses} limit 1 for update skip locked)
             returning id"
        );
        assert_eq!(workers.each_mut().map(|worker| worker.ok(&take).text()), rows);
        for worker in &mut workers {
            worker.ok("commit");
        }
    }
}
