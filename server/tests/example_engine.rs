//! Tests engine registration. This program is a `cairn` server with one more engine, the testkit's model engine, which
//! SQL uses like the built-in ones. It also has linked plugins and a linked protocol.
//!
//! Invoked as `example_engine run ...` it is that server. Otherwise it starts itself as a server and tests it.

mod typed_access;

use std::path::PathBuf;
use std::sync::Arc;

use cairn::{LinkedPackage, LinkedPlugin, Registration};
use cairn_base::EngineCode;
use cairn_engine_api::{
    Capabilities, Cursor, Direction, Engine, EngineError, EngineStats, KeyRange, Op, Persisted, SpaceId, SpaceOptions,
    Stamp, Timestamp,
};
use cairn_engine_testkit::model::ModelEngine;
use cairn_tests::{Client, Server};

/// The registration of the additional engine.
const EXAMPLE: Registration = Registration {
    name: "example",
    code: EngineCode(3),
    open: |place| Ok(Arc::new(ModelEngine::open(&place.directory)?)),
};

const PROBE: LinkedPackage = LinkedPackage { files: cairn_plugin_probe::FILES, register: cairn_plugin_probe::register };

/// A service that stores the SQLSTATE of a failed subtransaction when it starts.
const CATCHER: LinkedPackage = LinkedPackage {
    files: &[("manifest.yaml", "name: catcher\nversion: 1.0.0\nservices: [{name: main}]")],
    register: |plugin| {
        plugin.service("main", async |host, _| {
            let failed = host.subtransaction(async |host| {
                host.put("codes", ["undone".into()]).await?;
                host.execute("INSERT INTO codes VALUES ('undone')", []).await
            });
            let code = failed.await.err().map(|error| error.code);
            host.put("codes", [code.into()]).await
        });
    },
};

const TESTS: [(&str, fn()); 6] = [
    ("typed_operations_equal_their_sql", typed_access::typed_operations_equal_their_sql),
    ("an_idle_typed_session_can_be_terminated", typed_access::an_idle_typed_session_can_be_terminated),
    ("a_service_recovers_from_a_violation", a_service_recovers_from_a_violation),
    ("backup_needs_spaces_only_of_an_engine_with_tables", backup_needs_spaces_only_of_an_engine_with_tables),
    ("sql_uses_an_engine_that_was_registered", sql_uses_an_engine_that_was_registered),
    ("a_linked_plugin_works_like_a_sandboxed_one", a_linked_plugin_works_like_a_sandboxed_one),
];

/// If this environment variable is set, the server starts without that engine.
const WITHOUT: &str = "SERVE_WITHOUT_EXAMPLE";

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    if arguments.get(1).is_some_and(|word| word == "run") {
        let engines: &[Registration] = if std::env::var_os(WITHOUT).is_some() { &[] } else { &[EXAMPLE] };
        let protocol = LinkedPlugin::Protocol(typed_access::start);
        cairn::main_with(engines, &[LinkedPlugin::Package(PROBE), LinkedPlugin::Package(CATCHER), protocol]);
    }
    // cargo-nextest first asks for the list of tests, and then for the list of ignored tests.
    if arguments.iter().any(|word| word == "--list") {
        if !arguments.iter().any(|word| word == "--ignored") {
            TESTS.iter().for_each(|(name, _)| println!("{name}: test"));
        }
        return;
    }
    let is_given = |word: &str| arguments.iter().any(|given| given == word);
    for (name, test) in TESTS.iter().filter(|(name, _)| !is_given("--exact") || is_given(name)) {
        test();
        println!("test {name} ... ok");
    }
}

fn a_service_recovers_from_a_violation() {
    let mut server = Server::prepare_program(std::env::current_exe().expect("this program"), &[]);
    server.restart().expect("the server starts");
    let mut client = server.connect();
    client.ok("create table codes (code text primary key); grant all on codes to public");
    client.ok("create plugin catcher 1.0.0; alter plugin catcher 1.0.0 add service main to tier default");
    client.ok("alter plugin catcher 1.0.0 enable");
    assert_eq!(client.ok("select code from codes").text(), "23505");
}

/// An engine with only the required methods.
#[derive(Debug)]
struct Minimal(ModelEngine);

impl Engine for Minimal {
    fn validate(&self, options: &SpaceOptions) -> Result<(), EngineError> {
        self.0.validate(options)
    }

    fn apply(&self, ops: &[Op<'_>], stamp: Stamp) -> Result<(), EngineError> {
        self.0.apply(ops, stamp)
    }

    fn get(&self, space: SpaceId, key: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Result<bool, EngineError> {
        self.0.get(space, key, at, out)
    }

    fn scan<'a>(
        &'a self,
        space: SpaceId,
        range: KeyRange<'_>,
        at: Timestamp,
        direction: Direction,
    ) -> Result<Box<dyn Cursor + 'a>, EngineError> {
        self.0.scan(space, range, at, direction)
    }

    fn persisted(&self) -> Persisted {
        self.0.persisted()
    }

    fn checkpoint(&self, upto: Persisted, progress: &dyn Fn(u64)) -> Result<Persisted, EngineError> {
        self.0.checkpoint(upto, progress)
    }

    fn collect(&self, watermark: Timestamp) -> Result<bool, EngineError> {
        self.0.collect(watermark)
    }

    fn stats(&self, space: Option<SpaceId>) -> EngineStats {
        self.0.stats(space)
    }

    fn capabilities(&self) -> Capabilities<'_> {
        self.0.capabilities()
    }
}

fn backup_needs_spaces_only_of_an_engine_with_tables() {
    let minimal = Registration {
        name: "minimal",
        code: EngineCode(6),
        open: |place| Ok(Arc::new(Minimal(ModelEngine::open(&place.directory)?))),
    };
    let directory = tempfile::tempdir().expect("a directory");
    let options = cairn::Options::new().engines(&[EXAMPLE, minimal]);
    let database = options.open(&directory).expect("a database");
    database.execute("create table t using example as select 1").expect("a table");
    database.execute("backup to 'first'").expect("a backup");
    let copy = options.open(directory.path().join("backup/first")).expect("the backup opens");
    assert_eq!(copy.execute("table t").expect("its rows"), 1);
    database.execute("create table empty (n int) using minimal").expect("a table");
    let error = database.execute("backup").expect_err("the backup would lack a table");
    assert!(error.message().contains("Engine::spaces"), "{error}");
}

fn a_linked_plugin_works_like_a_sandboxed_one() {
    let enable = "create plugin probe 1.0.0; alter plugin probe migrate to 1.0.0;
                  alter plugin probe 1.0.0 add service main to tier default; alter plugin probe 1.0.0 enable";
    let server = start(std::env::current_exe().expect("this program"), &["instance.name=solo"]);
    let mut client = server.connect();
    client.ok(enable);
    assert_eq!(client.err("select probe('increment', '1'), probe('panic')"), "38000");
    assert_eq!(
        client.ok("select probe('increment', '1'), probe('rpc', 'leader'), event from events").text(),
        "1,solo,Start"
    );

    let directory = tempfile::tempdir().expect("a directory");
    let database = cairn::Options::new().plugins(&[PROBE]).open(&directory).expect("a database");
    database.execute(enable).and_then(|_| database.close()).expect("the library runs it too");
    let without = cairn::Database::open(&directory).expect("the directory opens without the plugin");
    assert_eq!(without.execute("select probe('label')").expect_err("its code is missing").code(), "58P01");
}

fn sql_uses_an_engine_that_was_registered() {
    let program = std::env::current_exe().expect("this program");
    let mut server = start(program, &[]);
    let mut client = server.connect();
    client.ok("create table parent (id int primary key, name text unique not null) using example");
    client.ok("create table child (id int primary key, parent int not null references parent) using memtx");
    client.ok("create table cold (id int primary key, parent int references parent on delete cascade) using vinyl");
    client.ok("insert into parent select i, 'name ' || i from generate_series(1, 1000) i");
    client.ok("create index on parent (name desc, id)");
    assert_eq!(client.ok("select id from parent where name = 'name 77'").value(), "77");
    assert_eq!(client.ok("select count(*), sum(id) from parent").text(), "1000,500500");
    assert_eq!(client.err("insert into parent values (1001, 'name 1')"), "23505");
    assert_eq!(client.err("insert into child values (1, 1001)"), "23503");

    // A transaction over three engines is atomic.
    client.ok("begin");
    client.ok("update parent set name = 'renamed' where id = 1");
    client.ok("insert into child values (1, 1)");
    client.ok("insert into cold values (1, 2)");
    client.ok("rollback");
    client.ok("begin");
    client.ok("delete from parent where id > 500");
    client.ok("insert into child values (2, 2)");
    client.ok("insert into cold values (2, 3)");
    client.ok("commit");
    is_there(&mut client);

    // The engine recovers from the WAL, and then from its own checkpoint.
    server.kill();
    server.restart().expect("the log brings the engine back");
    let mut client = server.connect();
    is_there(&mut client);
    client.ok("checkpoint");
    client.ok("delete from parent where id = 3");
    server.kill();
    server.restart().expect("checkpoint and log bring the engine back");
    let mut client = server.connect();
    assert_eq!(client.ok("select count(*) from parent").value(), "499");
    assert_eq!(client.ok("select count(*) from cold").value(), "0");
    client.ok("set default_table_access_method = example");
    client.ok("create table plain (id int)");
    assert_eq!(client.err("create table other (id int) using nonsense"), "42704");
    server.kill();

    // A server without the engine refuses to open a database that uses it.
    server.set_environment(WITHOUT, "1");
    let told = server.refused();
    assert!(told.contains("example"), "{told}");
}

fn start(program: PathBuf, parameters: &[&str]) -> Server {
    let mut server = Server::prepare_program(program, parameters);
    server.restart().unwrap_or_else(|error| panic!("the server did not start: {error}"));
    server
}

fn is_there(client: &mut Client) {
    assert_eq!(client.ok("select count(*), max(name) from parent").text(), "500,name 99");
    assert_eq!(client.ok("select c.id, p.name from child c join parent p on p.id = c.parent").text(), "2,name 2");
    assert_eq!(client.ok("select c.id, p.name from cold c join parent p on p.id = c.parent").text(), "2,name 3");
}
