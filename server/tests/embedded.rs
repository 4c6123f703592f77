//! Tests of the embedded library. They count threads, fork and exit, so the program has no test harness.
//!
//! Invoked as `embedded child ROLE DIRECTORY` it is the second process of a test. `CAIRN_CYCLES=1000` lengthens the
//! test of opening and closing.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use cairn::client::Config;
use cairn::{Connection, Database, Durability, Options};

macro_rules! tests {
    ($($name:ident),* $(,)?) => { [$((stringify!($name), $name as fn(&Path))),*] };
}

/// A test's name, and its function, which gets a directory.
type Test = (&'static str, fn(&Path));

const TESTS: &[Test] = &tests![
    calls_borrow_pooled_connections,
    all_calls_have_the_same_session_state,
    concurrent_transactions_are_repeated,
    options_are_checked_and_applied,
    serving_requires_the_generated_password,
    closing_ends_running_calls,
    a_database_follows_its_directory_and_never_opens_another,
    baked_files_and_bytes_open_read_only,
    cycles_return_threads_descriptors_and_memory,
    exit_without_close_loses_nothing,
    a_thread_local_database_closes_with_its_thread,
    an_attached_process_takes_over_after_a_kill,
    a_forked_child_gets_errors_and_may_attach,
];

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let has = |word: &str| arguments.iter().any(|argument| argument == word);
    match &arguments[..] {
        [child, role, directory] if child == "child" => return run_child(role, Path::new(directory)),
        _ if has("--ignored") => return,
        _ if has("--list") => return TESTS.iter().for_each(|(name, _)| println!("{name}: test")),
        _ => {}
    }
    let filter = arguments.iter().find(|argument| !argument.starts_with('-')).map_or("", String::as_str);
    for (name, test) in TESTS.iter().filter(|(name, _)| name.contains(filter)) {
        // The name makes the path of the admin socket longer than a socket address.
        test(&tempfile::tempdir().expect("a temporary directory").path().join("d".repeat(110)));
        println!("test {name} ... ok");
    }
}

fn count(db: &Database, table: &str) -> i64 {
    db.query(&format!("SELECT count(*) FROM {table}"), &[]).expect("the table can be read")[0].get(0)
}

fn code<T: std::fmt::Debug>(result: cairn::Result<T>) -> String {
    result.expect_err("the call fails").code().to_owned()
}

fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

const SLEEP: &str = "SELECT pg_sleep(600)";

fn wait_until_sleeping(db: &Database) {
    wait_until("the call runs", || count(db, &format!("pg_stat_activity WHERE query = '{SLEEP}'")) == 1);
}

fn baked_files_and_bytes_open_read_only(directory: &Path) {
    let (db, path) = (Database::open_memory().expect("a database"), directory.with_extension("cairn"));
    fill_both_engines(&db);
    assert_eq!(code(Database::open(&path)), "58030");
    db.bake(&path).expect("a new file");
    assert_eq!(code(db.bake(&path)), "58P02");
    let bytes = db.bake_to_bytes().expect("the bytes");
    assert!(std::fs::read(&path).expect("the file") == bytes);
    assert_eq!(code(Database::open_bytes(bytes[..bytes.len() - 1].to_vec())), "XX001");
    for baked in [Database::open(&path), Database::open_bytes(bytes)] {
        let baked = baked.expect("a baked database");
        assert_eq!((count(&baked, "memtx_t"), count(&baked, "vinyl_t")), (100, 100));
        assert_eq!(code(baked.execute("DELETE FROM memtx_t")), "25006");
        baked.close().expect("it closes");
    }
}

fn fill_both_engines(db: &Database) {
    for engine in ["memtx", "vinyl"] {
        let create = format!("CREATE TABLE {engine}_t USING {engine} AS SELECT generate_series(1, 100) AS id");
        db.execute(&create).expect("a new table");
    }
}

fn assert_filled(db: &Database) {
    assert_eq!((count(db, "memtx_t"), count(db, "vinyl_t")), (100, 100));
}

fn calls_borrow_pooled_connections(_: &Path) {
    let db = cairn::EmbeddedDatabase::new_in_memory().unwrap();
    db.execute("CREATE TABLE t (id int PRIMARY KEY, name text)").unwrap();
    assert_eq!(db.execute_with("INSERT INTO t VALUES ($1, $2)", &[&1, &"Ada"]).unwrap(), 1);
    assert_eq!(db.query("SELECT * FROM t WHERE id = ?", &[&1]).unwrap()[0].get::<String>("name"), "Ada");
    assert_eq!(code(db.execute("INSERT INTO t VALUES (1)")), "23505");
    assert_eq!(code(db.execute("BEGIN; INSERT INTO t VALUES (2)")), "25001");
    assert_eq!(code(db.execute("BEGIN; INSERT INTO t VALUES (2); SELECT 1 / 0")), "22012");
    assert_eq!(code(db.transaction(|tx| tx.execute("DELETE FROM t").and_then(|_| tx.execute("nonsense")))), "42601");
    assert_eq!(code(db.transaction(|tx| Ok(tx.execute("DELETE FROM t; SELECT 1 / 0").is_ok()))), "25P02");
    assert_eq!(count(&db, "t"), 1);
    assert_eq!(code(Database::open_memory().unwrap().execute("SELECT * FROM t")), "42P01");

    // A dedicated connection keeps the database open.
    let mut connection = db.connect().unwrap();
    drop(db);
    assert_eq!(connection.execute("SELECT * FROM t").unwrap(), 1);
}

fn all_calls_have_the_same_session_state(_: &Path) {
    let db = Database::open_memory().unwrap();
    let state = "SELECT concat_ws(' ', current_user, current_schema, nullif(current_setting('app.tenant', true), ''))";
    for (change, expected) in [
        ("CREATE ROLE r; CREATE SCHEMA s AUTHORIZATION r; SET ROLE r; SET search_path = s", "r s"),
        ("DO $$BEGIN PERFORM set_config('app.tenant', '7', false); END$$", "r s 7"),
        ("RESET ROLE; SET LOCAL app.tenant = 8", "postgres s 7"),
        ("SET SESSION AUTHORIZATION r", "r s 7"),
        ("DISCARD ALL", "postgres public"),
    ] {
        db.execute(change).unwrap();
        // The inner call needs a second connection.
        for rows in db.transaction(|outer| Ok([outer.query(state, &[])?, db.query(state, &[])?])).unwrap() {
            assert_eq!(rows[0].get::<&str>(0), expected, "{change}");
        }
    }
    db.execute("CREATE TEMP TABLE scratch (n int)").unwrap();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| db.execute("INSERT INTO scratch SELECT 1 FROM pg_sleep(0.01)").unwrap());
        }
    });
    assert_eq!(db.transaction(|_| db.execute("SELECT 1")).unwrap(), 1);
    assert_eq!(count(&db, "scratch"), 4);
}

fn concurrent_transactions_are_repeated(directory: &Path) {
    let db = Database::open(directory).unwrap();
    db.execute("CREATE TABLE counter (id int PRIMARY KEY, n int); INSERT INTO counter VALUES (1, 0)").unwrap();
    let increment = |tx: &mut Connection| {
        let n: i32 = tx.query("SELECT n FROM counter WHERE id = 1", &[])?[0].get(0);
        tx.execute_with("UPDATE counter SET n = $1 WHERE id = 1", &[&(n + 1)])
    };
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| (0..25).for_each(|_| assert_eq!(db.transaction(increment).unwrap(), 1)));
        }
    });
    assert_eq!(count(&db, "counter WHERE n = 200"), 1);
}

fn options_are_checked_and_applied(directory: &Path) {
    assert_eq!(code(Options::new().set("instance.memtx.memroy", "1G").open_memory()), "22023");
    assert_eq!(code(Options::new().set("instance.pg.listen", "127.0.0.1:1").open_memory()), "0A000");
    assert_eq!(code(Options::new().set("cluster.default_replication_factor", "3").open(directory)), "F0000");
    let no_drop = |sql: &str| if sql.starts_with("DROP") { Err("no DROP".to_owned()) } else { Ok(()) };
    let options = Options::new().durability(Durability::Os).set("settings.lock_timeout", "7s").policy(no_drop);
    let db = options.open(directory).unwrap();
    let rows = db.query("SELECT current_setting('lock_timeout'), current_setting('fsync')", &[]).unwrap();
    assert_eq!((rows[0].get(0), rows[0].get(1)), ("7s", "off"));
    db.execute("CREATE TABLE t AS SELECT '; DROP' AS text").unwrap();
    assert_eq!(code(db.execute("DELETE FROM t; /* hidden */ DROP TABLE t")), "42501");
    assert_eq!(code(db.connect().unwrap().prepare("DROP TABLE t")), "42501");
    assert_eq!(count(&db, "t"), 1);
    assert_eq!(code(Database::open(directory.join("FORMAT"))), "XX001");
}

fn serving_requires_the_generated_password(_: &Path) {
    let db = Database::open_memory().unwrap();
    let server = db.serve().unwrap();
    let mut config = Config::from_url(server.url()).unwrap();
    Connection::connect(&config).unwrap().execute("CREATE TABLE t AS SELECT 1").unwrap();
    assert_eq!(count(&db, "t"), 1);
    config.password = Some("guess".to_owned());
    assert_eq!(code(Connection::connect(&config)), "28P01");
    let address = server.address();
    drop(server);
    assert_eq!(db.serve_on(address).unwrap().address(), address);
}

fn closing_ends_running_calls(directory: &Path) {
    let db = Database::open(directory).unwrap();
    fill_both_engines(&db);
    let (clone, mut uncommitted, _server) = (db.clone(), db.connect().unwrap(), db.serve().unwrap());
    uncommitted.execute("BEGIN; DELETE FROM vinyl_t").unwrap();
    let sleeper = std::thread::spawn(move || clone.execute(SLEEP));
    wait_until_sleeping(&db);
    db.close().unwrap();
    assert_eq!(code(sleeper.join().unwrap()), "57P01");
    assert_eq!(code(uncommitted.execute("COMMIT")), "57P01");
    assert_eq!(code(db.execute("SELECT 1")), "08003");
    assert!(!directory.join("admin.sock").exists());
    assert_filled(&Database::open(directory).unwrap());
}

fn entries(directory: &str) -> usize {
    std::fs::read_dir(directory).expect("a directory of /proc").count()
}

fn resident_kib() -> usize {
    let statm = std::fs::read_to_string("/proc/self/statm").expect("a file of /proc");
    statm.split(' ').nth(1).and_then(|pages| pages.parse::<usize>().ok()).expect("a number") * 4
}

fn cycles_return_threads_descriptors_and_memory(directory: &Path) {
    const WARM_UP: usize = 10;
    const GROWTH_KIB_MAX: usize = 32 << 10;
    let cycles = std::env::var("CAIRN_CYCLES").map_or(20, |count| count.parse().expect("a number"));
    let cycle = |number: usize| {
        let db = if number.is_multiple_of(2) { Database::open(directory) } else { Database::open_memory() }.unwrap();
        fill_both_engines(&db);
        // A query on the catalog needs the analytics pool.
        assert_eq!(count(&db, "pg_tables WHERE tablename = 'memtx_t'"), 1);
        let ranked = "(SELECT rank() OVER (ORDER BY id) FROM memtx_t JOIN vinyl_t USING (id)) ranked";
        assert_eq!(count(&db, ranked), 100);
        db.execute("DROP TABLE memtx_t, vinyl_t").unwrap();
        db.close().unwrap();
    };
    // RocksDB starts its process-wide thread pools on first use, and keeps them.
    (0..WARM_UP).for_each(cycle);
    let own_threads = || {
        let tasks = std::fs::read_dir("/proc/self/task").expect("a directory of /proc").flatten();
        let names = tasks.filter_map(|task| std::fs::read_to_string(task.path().join("comm")).ok());
        names.filter(|name| !name.starts_with("rocksdb") && !name.starts_with("iou-")).count()
    };
    wait_until("only this thread remains", || own_threads() == 1);
    let (threads, descriptors, memory) = (entries("/proc/self/task"), entries("/proc/self/fd"), resident_kib());
    for number in 0..cycles {
        cycle(number);
        assert_eq!(entries("/proc/self/fd"), descriptors, "descriptors after cycle {number}");
    }
    // The kernel still lists a joined thread briefly.
    wait_until("the threads return to their baseline", || entries("/proc/self/task") <= threads);
    println!("{cycles} cycles: resident memory went from {memory} KiB to {} KiB", resident_kib());
    assert!(resident_kib() < memory + GROWTH_KIB_MAX);
}

fn run_child(role: &str, directory: &Path) {
    let durability = if role == "exit" { Durability::None } else { Durability::Sync };
    let db = Options::new().durability(durability).open(directory).unwrap();
    fill_both_engines(&db);
    println!("ready");
    if role == "wait" {
        // The input ends if the test fails before it kills this process.
        std::io::stdin().lines().for_each(drop);
    }
    std::process::exit(0);
}

fn start_child(role: &str, directory: &Path) -> Child {
    let mut command = Command::new(std::env::current_exe().expect("this program"));
    command.args(["child", role]).arg(directory).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("this program can be run");
    let line = BufReader::new(child.stdout.take().expect("a pipe")).lines().next();
    assert_eq!(line.and_then(Result::ok).as_deref(), Some("ready"));
    child
}

fn exit_without_close_loses_nothing(directory: &Path) {
    assert!(start_child("exit", directory).wait().unwrap().success());
    assert!(!directory.join("admin.sock").exists(), "the exit handler closed the database");
    assert_filled(&Database::open(directory).unwrap());
}

fn a_thread_local_database_closes_with_its_thread(directory: &Path) {
    thread_local!(static OPEN: std::cell::OnceCell<(cairn::Server, Database)> = const { std::cell::OnceCell::new() });
    let path = directory.to_owned();
    let open = move || Database::open(path).map(|db| (db.serve().unwrap(), db)).unwrap();
    std::thread::spawn(|| OPEN.with(|cell| fill_both_engines(&cell.get_or_init(open).1))).join().unwrap();
    let db = Database::open(directory).unwrap();
    assert!(!db.is_attached());
    assert_filled(&db);
}

fn an_attached_process_takes_over_after_a_kill(directory: &Path) {
    let mut owner = start_child("wait", directory);
    let db = Database::open(directory).unwrap();
    assert!(db.is_attached());
    assert_filled(&db);
    assert_eq!(code(db.serve()), "55000");
    db.execute("CREATE TABLE attached AS SELECT 1").unwrap();
    let clone = db.clone();
    let sleeper = std::thread::spawn(move || clone.execute(SLEEP));
    wait_until_sleeping(&db);
    let mut attempts = 0;
    let interrupted = db.transaction(|tx| {
        attempts += 1;
        tx.execute("INSERT INTO attached VALUES (2)")?;
        owner.kill().and_then(|()| owner.wait()).unwrap();
        tx.execute("INSERT INTO attached VALUES (3)")
    });
    assert_eq!((interrupted.unwrap(), attempts), (1, 2));
    assert_eq!(code(sleeper.join().unwrap()), "57P01");
    assert_eq!(count(&db, "attached"), 3);
    assert!(!db.is_attached());
    assert_filled(&db);
}

fn a_forked_child_gets_errors_and_may_attach(directory: &Path) {
    let db = Database::open(directory).unwrap();
    fill_both_engines(&db);
    let (mut connection, server) = (db.connect().unwrap(), db.serve().unwrap());
    connection.execute("BEGIN; CREATE TABLE parent AS SELECT 1").unwrap();
    // SAFETY: the child uses only the library, which supports that, and the allocator, which handles fork.
    let child = unsafe { libc::fork() };
    if child == 0 {
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || {
            assert_eq!(code(db.execute("SELECT 1")), "08003");
            assert_eq!(code(connection.execute("ROLLBACK")), "08003");
            assert_eq!(code(db.close()), "08003");
            drop((db, connection, server));
            assert_eq!(code(Database::open_memory()), "55000");
            Database::open(directory).unwrap().execute("INSERT INTO memtx_t VALUES (0)").unwrap();
        }));
        std::process::exit(if checked.is_ok() { 42 } else { 1 });
    }
    let mut status = -1;
    // SAFETY: the call writes to `status`, which outlives it.
    wait_until("the child exits", || unsafe { libc::waitpid(child, &raw mut status, libc::WNOHANG) } == child);
    assert!(libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 42, "status {status}");
    connection.execute("COMMIT").unwrap();
    assert_eq!((count(&db, "parent"), count(&db, "memtx_t")), (1, 101));
}

fn a_database_follows_its_directory_and_never_opens_another(directory: &Path) {
    let (path, moved) = (directory.join("d"), directory.join("moved"));
    let (owner, attached) = (Database::open(&path).unwrap(), Database::open(&path).unwrap());
    owner.execute("CREATE TABLE t AS SELECT 1").unwrap();
    std::fs::rename(&path, &moved).unwrap();
    owner.close().unwrap();
    assert_eq!(count(&attached, "t"), 1);
    // The database may create a file during the removal.
    wait_until("the directory is removed", || std::fs::remove_dir_all(&moved).is_ok());
    wait_until("the database stops", || {
        attached.execute("INSERT INTO t VALUES (2)").is_err_and(|error| error.code() == "58P01")
    });
    assert!(!path.exists() && !moved.exists());
}
