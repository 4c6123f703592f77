//! Fixtures of released versions with catalog objects (`objects-N`), inverted indexes (`inverted-N`), routines
//! (`routines-N`), policies (`policies-N`) and sharded clusters (`tiers-N`).
//!
//! The expected answers follow from the scripts in `fixtures`, not from what the writing release printed.
//! `tests/fixtures/README.md` describes the contents.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use cairn_tests::files::files;
use cairn_tests::redis::{self, RedisClient};
use cairn_tests::{Client, Cluster, Server, corpus, eventually, server};

pub(crate) const SMALL_FILES: [&str; 2] = ["instance.wal.segment_bytes=1M", "instance.vinyl.write_buffer=1M"];

/// The committed archives whose names start with this prefix.
pub(crate) fn fixtures(prefix: &str) -> Vec<PathBuf> {
    let mut found = files(Path::new("fixtures"), "gz");
    found.retain(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix)));
    assert!(!found.is_empty(), "no fixture starts with {prefix}");
    found
}

pub(crate) fn unpack(fixture: &Path, directory: &Path) {
    std::fs::create_dir_all(directory).expect("a directory");
    let status = Command::new("tar").arg("-xzf").arg(fixture).arg("-C").arg(directory).status();
    assert!(status.expect("tar").success());
}

pub(crate) fn pack(directory: &Path, name: &str) {
    let fixture = format!("fixtures/{name}.tar.gz");
    assert!(!Path::new(&fixture).exists(), "{fixture} exists, and a fixture never changes");
    let mut tar = Command::new("tar");
    tar.args(["--exclude=vinyl/LOG*", "--exclude=LOCK", "--owner=0", "--group=0", "--sort=name", "-czf", &fixture]);
    assert!(tar.arg("-C").arg(directory).arg(".").status().expect("tar").success());
}

pub(crate) fn run_script(client: &mut Client, name: &str) {
    for statement in corpus::statements(&Path::new("fixtures").join(name)) {
        client.ok(&statement.text);
    }
}

pub(crate) fn assert_answers(client: &mut Client, answers: &[(&str, &str)]) {
    for (query, expected) in answers {
        assert_eq!(client.ok(query).text(), *expected, "{query}");
    }
}

pub(crate) fn assert_errors(client: &mut Client, errors: &[(&str, &str)]) {
    for (statement, sqlstate) in errors {
        assert_eq!(client.err(statement), *sqlstate, "{statement}");
    }
}

const OBJECTS: [(&str, &str); 17] = [
    (
        "select rolname, rolcanlogin, rolcreatedb, rolcreaterole, rolinherit, rolconnlimit from pg_roles
         where rolname in ('app', 'late', 'maintainer', 'readers') order by 1",
        "app,t,f,f,t,20;late,t,f,f,t,-1;maintainer,f,t,t,f,-1;readers,f,f,f,t,-1",
    ),
    (
        "select left(rolpassword, 13), extract(year from rolvaliduntil) from pg_authid where rolname = 'app'",
        "SCRAM-SHA-256,2999",
    ),
    (
        "select member::regrole::text, admin_option from pg_auth_members where roleid = 'readers'::regrole order by 1",
        "app,f;maintainer,t",
    ),
    (
        "select has_table_privilege('late', 'shop.secret', 'select'), has_schema_privilege('late', 'shop', 'usage')",
        "t,f",
    ),
    ("select has_table_privilege('app', 'shop.job', 'update with grant option')", "t"),
    ("select pg_get_userbyid(datdba) from pg_database where datname = 'second'", "maintainer"),
    ("select enum_range(null::shop.phase)", "{new,running,done}"),
    ("select id, phase, price from shop.job order by phase desc", "3,done,30.00;2,running,20.00;1,new,10.00"),
    ("select id from shop.job where name = 'SECOND'", "2"),
    ("select * from shop.trail order by 1, 2", "1,INSERT,new;2,INSERT,new;3,INSERT,new;3,UPDATE,done"),
    ("select * from shop.open_job", "1,First,12.50"),
    ("select * from shop.total", "3,60.00"),
    ("select shop.triangle(10), shop.gross(100, rate => 0.1)", "55,110.00"),
    (
        "select tgname, tgenabled from pg_trigger where not tgisinternal order by 1",
        "finished,O;frozen,O;inserted,O;unused,D",
    ),
    (
        "select obj_description('shop.job'::regclass, 'pg_class'), col_description('shop.job'::regclass, 2)",
        "Jobs,Progress",
    ),
    ("select convert_from(lo_get(4711), 'UTF8')", "large object"),
    ("select count(*) from bulk where body = repeat(chr(97 + id % 26), 100000)", "60"),
];

#[test]
fn roles_functions_triggers_enums_and_large_records_of_released_versions_open() {
    for fixture in fixtures("objects-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        assert_eq!(files(&server.data().join("log"), "large").len(), 1, "the log refers to a large record");
        server.restart().unwrap_or_else(|error| panic!("{} does not open: {error}", fixture.display()));
        let mut client = server.connect();
        assert_answers(&mut client, &OBJECTS);

        // The same after this version has written its own checkpoint.
        client.ok("commit prepared 'undecided'");
        client.ok("checkpoint");
        server.restart().expect("the directory opens again");
        let mut client = server.connect();
        assert_answers(&mut client, &OBJECTS);
        assert_answers(&mut client, &[("select note from shop.secret", "prepared")]);
        assert_errors(&mut client, &[("delete from shop.job", "P0001"), ("update shop.job set price = -1", "23514")]);
        client.ok("create table shop.later (id int)");
        Client::connect_to(server.port(), "second").expect("the second database").ok("create table t (id int)");
        if !fixture.ends_with("objects-1.tar.gz") {
            assert_answers(&mut client, &[("select id from shop.first_job", "1")]);
            let mut plain = Client::connect_to(server.port(), "plain").expect("the database with LOCALE 'C'");
            assert_answers(&mut plain, &[("select upper('éa')", "éA")]);
        }

        let mut app = Client::connect_as(server.port(), "app", "postgres").expect("the role logs in");
        app.ok("insert into shop.job (name) values ('Fourth')");
        assert_answers(
            &mut app,
            &[
                ("show statement_timeout", "77s"),
                ("select count(*) from shop.trail", "5"),
                ("select count(*) from shop.later", "0"),
            ],
        );
        assert_errors(&mut app, &[("select from shop.secret", "42501"), ("select shop.triangle(1)", "42501")]);
    }
}

#[test]
fn ldap_roles_argon2_hashes_and_audit_levels_of_released_versions_open() {
    for fixture in fixtures("logins-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().unwrap_or_else(|error| panic!("{} does not open: {error}", fixture.display()));
        let roles = "select rolname, rolpassword, rolconfig from pg_roles where oid >= 16384 order by 1";
        assert_answers(
            &mut server.connect(),
            &[(roles, "alice,ldap,{cairn.audit=all};ann,********,{cairn.audit=write}")],
        );
        server.set_parameter("instance.pg.auth", "scram-sha-256");
        server.set_parameter("instance.pg.password", "secret");
        server.restart().expect("the directory opens again");
        assert_eq!(["ann", "alice"].map(|user| crate::ldap::log_in(&server, user, "password")), ["ok", "08006"]);
    }
}

/// A condition for each kind of token in `inverted.sql`, with the rows that it selects.
const SEARCHES: [(&str, &str); 12] = [
    ("owner = 7", "7;207"),
    ("tags @> '{t8}'", "8"),
    ("tags = '{}'", "9"),
    ("doc ? 'k8'", "8"),
    ("doc @> '{\"k8\": null}'", "8"),
    ("doc @> '{\"a\": [8.5, true]}'", "8"),
    ("path @> '{\"a\": [\"s8\"]}'", "8"),
    ("pairs ? 'k8'", "8"),
    ("pairs @> 'k8=>v8'", "8"),
    ("title ilike 'GRÖßE 8x'", "8"),
    ("note like '%208y'", "208"),
    ("tags && '{t106,t107}'", "106"),
];

fn assert_searches(client: &mut Client, indexed: bool) {
    for table in ["memtx_item", "vinyl_item"] {
        for (condition, rows) in SEARCHES {
            let query = format!("select id from {table} where {condition} order by id + 0");
            assert_eq!(client.ok(&query).text(), rows, "{query}");
            let plan = client.ok(&format!("explain {query}")).text();
            assert_eq!(plan.contains("_idx"), indexed, "{query}: {plan}");
        }
    }
}

#[test]
fn inverted_indexes_without_entries_are_unused_until_reindex() {
    let mut server = Server::prepare(&SMALL_FILES);
    unpack(Path::new("fixtures/inverted-1.tar.gz"), &server.data());
    server.restart().expect("the fixture opens");
    assert!(server.stderr().contains("REINDEX INDEX public.vinyl_item_doc_idx"), "{}", server.stderr());
    let mut client = server.connect();
    // Neither writes nor changes of the definition may make an index count as built.
    client.ok("update memtx_item set doc = doc || '{\"b\": 1}'; alter index memtx_item_doc_idx rename to renamed_idx");
    client.ok("begin; reindex table vinyl_item; rollback");
    assert_searches(&mut client, false);
    let commands = client.ok("select command from cairn_unbuilt_index").text();
    assert_eq!(commands.split(';').count(), 14, "{commands}");
    client.ok(&commands);
    server.kill();
    server.restart().expect("the directory opens again");
    let mut client = server.connect();
    assert_answers(&mut client, &[("select count(*) from cairn_unbuilt_index", "0")]);
    assert_searches(&mut client, true);
}

/// The searches fail if sort keys change while `collation::VERSION` does not.
#[test]
fn collated_indexes_of_released_versions_find_their_rows() {
    for fixture in fixtures("collations-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let mut client = server.connect();
        for table in ["memtx_item", "vinyl_item"] {
            for (rest, rows) in [
                ("where name = 'Äpfel'", "2"),
                ("where lower(name) = 'zoo'", "1"),
                ("where name > 'a' order by name", "2;3;1"),
                ("where code >= 'v9' order by code", "3;1"),
            ] {
                assert_answers(&mut client, &[(&format!("select id from {table} {rest}"), rows)]);
            }
            assert_eq!(client.err(&format!("insert into {table} values (100, 'x', 'x')")), "23514");
        }
        assert_answers(&mut client, &[("select (row('ä')::person).name < 'B'", "t")]);
    }
}

#[test]
fn subscriptions_of_released_versions_open() {
    for fixture in fixtures("subscriptions-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let sales = "select subslotname, subskiplsn, subpublications from pg_subscription where subdisableonerr";
        let renamed = "alter subscription clicks rename to hits; select name, kind from cairn_subscription order by 1";
        assert_answers(
            &mut server.connect(),
            &[(sales, "reports,1/A0,{one,Two}"), (renamed, "hits,kafka;sales,logical")],
        );
    }
}

#[test]
fn stored_vectors_of_released_versions_are_read() {
    for fixture in fixtures("vectors-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let mut client = server.connect();
        for table in ["memtx_item", "vinyl_item"] {
            let rows = "1,[1,0,-2.5],[1,0,-2.5],{1:1,3:-2.5}/3;2,[0.1,3e+38,0],[0.099975586,65504,5.9604645e-08],{}/3";
            let found = format!("select id from {table} where sparse = '{{1:1,3:-2.5}}/3'");
            assert_answers(&mut client, &[(&format!("table {table} order by id"), rows), (&found, "1")]);
        }
        let indexes = "select count(*) from pg_indexes where indexdef ~ 'hnsw.*cosine_ops|ivfflat.*l2_ops'";
        assert_answers(&mut client, &[(indexes, "4"), ("select count(*) from cairn_unbuilt_index", "4")]);
        let nearest = ("select id from memtx_item order by dense <=> '[1,0,-2]' limit 1", "1");
        assert_answers(&mut client, &[nearest]);
        client.ok("reindex table memtx_item");
        assert_answers(&mut client, &[nearest, ("select count(*) from cairn_unbuilt_index", "2")]);
        crate::check::check(&server, &[], 0);
    }
}

#[test]
fn partitioned_tables_of_released_versions_route_rows() {
    for fixture in fixtures("partitions-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let mut client = server.connect();
        assert_answers(
            &mut client,
            &[
                ("select id, tableoid::regclass from event order by id", "1,event_old;2,event_0;3,event_1"),
                ("select kind from event where id = 3 and at = '2024-01-01'", "1"),
                ("select count(*) from pg_partition_tree('event_kind')", "5"),
                ("insert into word values ('ONE'), ('x') returning tableoid::regclass", "word_known;word_other"),
                ("select count(*) from word where lower(body) is null", "1"),
            ],
        );
        let inserts = [
            ("insert into event values (2, '2024-01-01', 1)", "23505"),
            ("insert into event values (4, '2024-01-01', 2)", "23503"),
            ("insert into event_old values (4, '2024-01-01', 1)", "23514"),
        ];
        assert_errors(&mut client, &inserts);
    }
}

#[test]
fn stored_routines_of_released_versions_run() {
    for fixture in fixtures("routines-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let mut client = server.connect();
        assert_answers(&mut client, &[("call add(null, 2, 3)", "2"), ("table total", "30")]);
        assert_eq!(client.err("call add(null, 3)"), "23505");
        assert_eq!(client.err("call add(null, 50)"), "23514");
        assert_eq!(client.err("drop table counter"), "2BP01");
    }
}

#[test]
fn policies_and_column_privileges_of_released_versions_apply() {
    for fixture in fixtures("policies-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let connect = |role| Client::connect_as(server.port(), role, "postgres").expect("the role logs in");
        let mut reader = connect("reader");
        assert_answers(&mut reader, &[("select id from note order by 1", "1;2")]);
        assert_errors(&mut reader, &[("select body from note", "42501"), ("insert into note values (9)", "42501")]);
        reader.ok("insert into note values (5, 'reader')");
        assert_answers(&mut connect("keeper"), &[("select id from note order by 1", "2;4")]);
        assert_errors(&mut server.connect(), &[("drop table share", "2BP01"), ("drop function me()", "2BP01")]);
    }
}

#[test]
fn the_history_of_released_versions_is_readable() {
    for fixture in fixtures("history-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let mut client = server.connect();
        for (step, in_memtx, in_vinyl) in [(1, "1,10;2,20", "1,10;2,20"), (2, "1,11", "3,30")] {
            let tx = client.ok(&format!("select tx from mark where step = {step}")).text();
            let [m, v] = ["m", "v"].map(|table| format!("table {table} before {tx} order by id"));
            assert_answers(&mut client, &[(&m, in_memtx), (&v, in_vinyl), ("table v", "3,31")]);
        }
    }
}

#[test]
fn stored_text_search_values_of_released_versions_are_found() {
    for fixture in fixtures("search-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        let mut client = server.connect();
        for table in ["memtx_item", "vinyl_item"] {
            let row = "8,Die Häuser 8,'bare' 'international8':1A,300 'w8':2,'a':*B <2> !( 'b' | 'c' & 'd' ),german,\
                top.n8,top.!x|y@{1,2}.*,top & !x*";
            assert_answers(&mut client, &[(&format!("select * from {table} where id = 8"), row)]);
            for (condition, rows) in [
                ("words @@ 'international8:A <-> w8'", "8"),
                ("words @@ 'w29:* & !w29'", "291;292;293;294;295;296;297;298;299"),
                ("to_tsvector('german', body) @@ 'haus & 8'", "8"),
                ("words = 'bare international8:1A,300 w8:2'", "8"),
                ("path = 'top.n8'", "8"),
            ] {
                let query = format!("select id from {table} where {condition} order by id + 0");
                assert_eq!(client.ok(&query).text(), rows, "{query}");
                let plan = client.ok(&format!("explain {query}")).text();
                assert!(plan.contains("_idx"), "{query}: {plan}");
            }
        }
        let insert = "insert into memtx_item (id, body) values (0, 'The stones') returning words";
        assert_answers(&mut client, &[(insert, "'stone':2")]);
    }
}

#[test]
fn stored_tokens_of_released_versions_are_found() {
    for fixture in fixtures("inverted-").iter().filter(|fixture| !fixture.ends_with("inverted-1.tar.gz")) {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(fixture, &server.data());
        server.restart().expect("the fixture opens");
        assert_searches(&mut server.connect(), true);
    }
}

/// `cairn check` computes every entry again, so it fails if a token or code changes.
#[test]
fn stored_regions_and_vector_trees_of_released_versions_are_searched() {
    for fixture in fixtures("regions-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        server.restart().expect("the fixture opens");
        crate::check::check(&server, &[], 0);
        let mut client = server.connect();
        client.ok("set cairn.approximate_search = on; analyze");
        for clauses in [
            "where n between 106 and 107",
            "where word = 'w106'",
            "where room = 1 and stay @> 107",
            "where span && '[106.2,107.2]'",
            "where net <<= '10.0.0.106/31'",
            "where path @> 'top.a106.b'",
            "where frame && '(6,5),(7,5)'",
            "where words @@ 'international106'",
            "order by place <-> '(6.8,5)' limit 1",
            "order by dense <-> '[6.8,5]' limit 1",
        ] {
            for query in ["memtx_item", "vinyl_item"].map(|table| format!("select id from {table} {clauses}")) {
                assert_eq!(client.ok(&query).text(), "106", "{query}");
                let plan = client.ok(&format!("explain {query}")).text();
                assert!(plan.contains("Index"), "{query}: {plan}");
            }
        }
    }
}

/// The instances of a `tiers-N` fixture, by directory and tier.
const INSTANCES: [(&str, &str); 5] =
    [("first", "default"), ("second", "default"), ("arbiter", "arbiter"), ("hot-1", "hot"), ("hot-2", "hot")];

/// Instances store each other's addresses, so a fixture cannot use free ports. It has loopback addresses of its own
/// instead.
fn address(instance: usize) -> String {
    format!("127.83.0.{}:9301", instance + 1)
}

/// The processes of a `tiers-N` fixture. Dropping it kills them.
struct Deployment {
    directory: PathBuf,
    processes: Vec<Child>,
    client_ports: Vec<u16>,
    /// Keeps another test run on this machine away from the fixed addresses.
    _lock: File,
}

impl Deployment {
    fn new(directory: &Path) -> Self {
        let path = std::env::temp_dir().join("cairn-tiers-fixture.lock");
        let lock = File::open(&path).or_else(|_| File::create(&path)).expect("the lock file");
        lock.lock().expect("the lock");
        Self { directory: directory.to_owned(), processes: Vec::new(), client_ports: Vec::new(), _lock: lock }
    }

    fn start_instance(&mut self, instance: usize) {
        let (name, tier) = INSTANCES[instance];
        let port = server::free_port();
        let mut command = server::command(&server::binary());
        command.arg("run").arg("--data-dir").arg(self.directory.join(name));
        command.args(["--pg-listen", &format!("127.0.0.1:{port}"), "--iproto-listen", &address(instance)]);
        command.args(["--tier", tier, "-c", "instance.pg.busy_poll=0"]);
        match instance {
            0 => command.args(["--init-replication-factor", "2"]),
            _ => command.args(["--peer", &address(0)]),
        };
        // Without a restriction such as the last one, a cluster would store no access rule.
        let parameters = ["instance.pg.socket_dirs=", "cluster.tier.hot.replication_factor=1", "instance.pg.files=off"];
        for parameter in SMALL_FILES.iter().chain(&parameters) {
            command.args(["-c", parameter]);
        }
        self.processes.push(command.stdout(Stdio::null()).spawn().expect("the server starts"));
        self.client_ports.push(port);
    }

    fn wait_for_status(&self, expected: &str) {
        eventually(90, expected, || {
            cairn(&["status", "--peer", &address(0)]).is_ok_and(|text| text.contains(expected))
        });
    }

    fn connect(&self) -> Client {
        eventually(60, "the cluster accepts clients", || Client::connect(self.client_ports[0]).is_ok());
        Client::connect(self.client_ports[0]).expect("a connection")
    }
}

impl Drop for Deployment {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // An error means that the process has already ended.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Runs a command and returns its standard output, or its standard error if it fails.
fn cairn(arguments: &[&str]) -> Result<String, String> {
    let output = server::command(&server::binary()).args(arguments).output().expect("the command starts");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}

/// Reads everything that `tiers.sql` stored, then writes across the replica sets.
fn assert_sharded_data(client: &mut Client) {
    assert_answers(
        client,
        &[
            ("select count(*), sum(id), count(*) filter (where size = 'large') from customer", "190,18145,19"),
            ("select count(*), sum(amount)::numeric(10, 2) from purchase", "380,36432.50"),
            ("select id from customer where email = 'changed@example.com'", "7"),
            (
                "select name, count(*) from customer c join country o on o.id = c.country group by 1 order by 1",
                "Norway,95;Portugal,95",
            ),
            ("select * from local order by 1", "1,one;2,two;3,three"),
            ("select has_table_privilege('app', 'customer', 'select')", "t"),
            (
                "select cluster, buckets from cairn_share where tablename = 'customer' order by 1",
                "hot/1,1500;hot/2,1500",
            ),
        ],
    );
    for id in 1001..1005 {
        assert_eq!(client.err(&format!("insert into customer values ({id}, 'c1@example.com')")), "23505");
    }
    assert_eq!(client.err("insert into customer values (1001, 'new@example.com', 3)"), "23503");
    client.ok("delete from customer where id <= 10");
    assert_eq!(client.ok("select count(*) from purchase").value(), "360");
}

#[test]
fn a_released_cluster_with_tiers_and_an_arbiter_opens() {
    for fixture in fixtures("tiers-") {
        let directory = tempfile::tempdir().expect("a temporary directory");
        unpack(&fixture, directory.path());
        let mut deployment = Deployment::new(directory.path());
        (0..INSTANCES.len()).for_each(|instance| deployment.start_instance(instance));
        deployment.wait_for_status("All is well: 2 copies and an arbiter");
        assert_sharded_data(&mut deployment.connect());
    }
}

#[test]
fn a_released_backup_of_a_sharded_cluster_opens() {
    for fixture in fixtures("tiers-") {
        let directory = tempfile::tempdir().expect("a temporary directory");
        unpack(&fixture, directory.path());
        let backup = directory.path().join("backup");
        assert!(backup.join("tiers/hot-1/PART").exists());
        assert_sharded_data(&mut Cluster::from_backup(&backup, 2).connect(0));
    }
}

#[test]
fn a_released_archive_of_a_sharded_cluster_is_restored() {
    for fixture in fixtures("tiers-") {
        let directory = tempfile::tempdir().expect("a temporary directory");
        unpack(&fixture, directory.path());
        let (archive, restored) = (directory.path().join("archive"), directory.path().join("restored"));
        cairn(&["restore", text(&archive), text(&restored)]).expect("the archive is restored");
        assert_sharded_data(&mut Cluster::from_backup(&restored, 2).connect(0));
    }
}

#[test]
#[ignore = "make fixture"]
fn write_a_fixture() {
    let name = std::env::var("CAIRN_FIXTURE").expect("CAIRN_FIXTURE names the new fixture");
    match name.split('-').next() {
        Some("release") => crate::fixture_release::write(&name),
        Some("hosted") => crate::fixture_hosted::write(&name),
        Some("parts") => crate::fixture_parts::write(&name),
        Some("exclusions") => crate::cross_shard_exclusion::write_fixture(&name),
        Some("wait") => crate::commit_wait::write_fixture(&name),
        Some("version") => crate::catalog_leases::upgrade::write_fixture(&name),
        Some("cql") => crate::cql::write_fixture(&name),
        Some("kafka") => crate::kafka::write_fixture(&name),
        Some("moving") => crate::moving::write_fixture(&name),
        Some("buckets") => crate::catalog_leases::bucket_moves::write_fixture(&name),
        Some("hashes") => crate::distribution_hash::write_fixture(&name),
        Some("redis") => crate::redis::storage::write_fixture(&name),
        Some("tiers") => write_tiers(&name),
        Some("publications") => crate::publishing::fixture::write(&name),
        _ => write_objects(&name),
    }
}

fn restart_with_redis(server: &mut Server) -> RedisClient {
    let port = redis::listen(server);
    server.restart().expect("the directory opens");
    RedisClient::connect(port).expect("a connection")
}

#[test]
fn plugins_redis_keys_and_expiring_rows_of_released_versions_open() {
    for fixture in fixtures("plugins-") {
        let mut server = Server::prepare(&SMALL_FILES);
        unpack(&fixture, &server.data());
        let mut redis = restart_with_redis(&mut server);
        let reads = format!("expiretime s; hget h {}; rpop l; smembers e; zscore z m", "f".repeat(2000));
        assert_eq!(redis.run(&reads), "9000000000; v; b; [m]; 1.5");
        assert_eq!(
            redis.run("xadd x 7-* f v; xack x g 7-1; config get lua-time-limit"),
            "7-2; 1; [lua-time-limit 900]"
        );
        let client = &mut server.connect();
        eventually(120, "the service starts", || client.ok("select poison from _pico_service_route").text() == "f");
        assert_answers(
            client,
            &[("select probe('label'), probe('increment', '1'), plus(id, 1) from token", "stored,2,3")],
        );
        assert_errors(
            client,
            &[("alter plugin probe 1.0.0 disable; drop plugin probe 1.0.0 with data; table kv", "42P01")],
        );
    }
}

fn write_objects(name: &str) {
    let mut server = match name.starts_with("classes-") {
        true => crate::operator_classes::server_with_dictionary_files(),
        false => Server::start(&SMALL_FILES),
    };
    let kind = name.split('-').next().unwrap_or_default();
    if kind == "plugins" {
        let keys =
            format!("set s v exat 9000000000; hset h {} v; rpush l a b; sadd e m; zadd z 1.5 m", "f".repeat(2000));
        let stream = "xadd x 7-1 f v; xgroup create x g 0; xreadgroup group g c streams x >";
        restart_with_redis(&mut server).run(&format!("{keys}; {stream}; config set lua-time-limit 900"));
        crate::plugins::enable_probe(&server, "default");
    }
    run_script(&mut server.connect(), &format!("{kind}.sql"));
    server.kill();
    pack(&server.data(), name);
}

fn write_tiers(name: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut deployment = Deployment::new(directory.path());
    let joined = ["default_1_1", "2 copies", "an arbiter", "hot/1: 1 copy", "hot/2: 1 copy"];
    for (instance, status) in joined.iter().enumerate() {
        deployment.start_instance(instance);
        deployment.wait_for_status(status);
    }
    let (archive, backup) = (directory.path().join("archive"), directory.path().join("backup"));
    let mut archiver = server::command(&server::binary());
    archiver.args(["archive", text(&archive), "--peer", &address(0)]);
    deployment.processes.push(archiver.stdout(Stdio::null()).spawn().expect("the archiver starts"));
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut attempt = 0;
    let mut restore = |until: &[&str]| {
        attempt += 1;
        let into = scratch.path().join(attempt.to_string());
        cairn(&[&["restore", text(&archive), text(&into)], until].concat())
    };
    // The archive starts before the tables exist, so that a restore has to replay their creation.
    eventually(60, "the archive has started", || restore(&[]).is_ok());
    let mut client = deployment.connect();
    run_script(&mut client, "tiers.sql");
    cairn(&["backup", text(&backup), "--peer", &address(0)]).expect("a backup");
    let until = format!("--until={}", client.ok("select clock_timestamp() at time zone 'utc'").value());
    eventually(60, "the archive has every commit", || {
        client.ok("update local set note = note");
        restore(&[&until]).is_ok_and(|text| text.contains("hot/1, hot/2") && !text.contains("archive ends"))
    });
    drop(deployment);
    pack(directory.path(), name);
}
