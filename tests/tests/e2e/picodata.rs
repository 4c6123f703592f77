//! Picodata's type names, grants, system tables and command lines.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};

use cairn_tests::server::{binary, command, free_port};
use cairn_tests::{Client, Cluster, Server, eventually};

#[test]
fn type_names_yield_to_user_types() {
    let mut server = Server::start(&[]);
    let mut client = server.connect();
    client.ok(
        "create table item (i_id integer not null, price number(5, 2), tax double, since datetime, tags string[], \
               primary key (i_id)) using vinyl distributed by (i_id) wait applied globally option (timeout = 3.0)",
    );
    assert!(client.notices.iter().any(|notice| notice.message.contains("OPTION (TIMEOUT) has no effect")));
    let types = "select format_type(atttypid, atttypmod) from pg_attribute \
                 where attrelid = 'item'::regclass and attnum > 1 order by attnum";
    assert_eq!(client.ok(types).text(), "numeric(5,2);double precision;timestamp with time zone;text[]");

    client.ok("create table words (number int, datetime text default cast(7 as string), double int \
               check (double::number(3) < 10))");
    client.ok("create view stored as select '1.5'::number as n, string 'a' as s");
    assert_eq!(client.ok("select to_regtype('number')").text(), "null");
    assert_eq!(client.err("select 1::pg_catalog.number"), "42704");
    assert_eq!(client.err("select 1::public.number"), "42704");

    client.ok("create type number as enum ('one'); create domain string as int; create table datetime (a int)");
    let own = "select pg_typeof('one'::number), pg_typeof(1::string), (row(3)::datetime).a";
    assert_eq!(client.ok(own).text(), "number,string,3");
    server.restart().expect("a restart");
    let mut client = server.connect();
    assert_eq!(client.ok("select n + 1, s from stored").text(), "2.5,a");
    assert_eq!(client.ok("insert into words (number, double) values (1, 2) returning *").text(), "1,7,2");
    assert_eq!(client.err("insert into words (double) values (10)"), "23514");
}

/// Stored SQL does not keep the spelling of these types, after which the columns are named.
#[test]
fn views_keep_the_column_names_that_casts_give() {
    let server = Server::start(&["instance.memory=true"]);
    let mut client = server.connect();
    client.ok("create type mood as enum ('glad')");
    let queries = [
        ("select number from (select 1::number) s", "1"),
        ("with w as (select cast(2 as number(3, 1)), string 'a', '{3}'::double[]) select * from w", "2.0,a,{3}"),
        ("select s.string from (select (select 4::string collate \"C\")) s", "4"),
        ("select 5::number union select 6 order by number", "5;6"),
        ("select mood from (select 'glad'::mood) s", "glad"),
        ("select * from cast(7 as number)", "7"),
        ("select * from rows from (cast(8 as number), cast(9 as string)) with ordinality", "8,9,1"),
        ("select * from (select '{glad}' union select array['glad'::mood]) s", "{glad}"),
    ];
    for (number, (query, _)) in queries.iter().enumerate() {
        client.ok(&format!("create view v{number} as {query}"));
    }
    client.ok("create function f() returns numeric return (select number from (select 1::number) s)");
    client.ok("alter type mood rename to feeling");
    for (number, (query, rows)) in queries.iter().enumerate() {
        assert_eq!(client.ok(&format!("table v{number}")).text(), *rows, "{query}");
        let shown = client.ok(&format!("select pg_get_viewdef('v{number}')")).text();
        assert_eq!(client.ok(&shown).text(), *rows, "{shown}");
    }
    assert_eq!(client.ok("select f()").value(), "1");
}

#[test]
fn grants_and_system_tables() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok("create user alice password 'T0psecret'; create role readers");
    let mut alice = Client::connect_as(server.port(), "alice", "postgres").expect("a login");
    let create = "create table t (id int primary key, name string not null) using vinyl";
    assert_eq!(alice.err(create), "42501");
    assert_eq!(admin.ok("grant create table to alice").tag, "GRANT");
    alice.ok(create);
    alice.ok("create unique index by_name on t (name)");
    admin.ok("revoke create table from alice");
    assert_eq!(alice.err("create table u ()"), "42501");
    assert_eq!(admin.err("grant create table to bob"), "42704");

    let tables = "select t.name, engine, u.name, format->1->>'name', format->1->>'is_nullable', \
                  distribution->'ShardedImplicitly'->0->>0 from _pico_table t join _pico_user u on u.id = t.owner";
    assert_eq!(alice.ok(tables).text(), "t,vinyl,alice,name,false,id");
    let indexes = "select id, name, type, parts->0->>0 from _pico_index order by id";
    assert_eq!(alice.ok(indexes).text(), "0,t_pkey,tree,id;1,by_name,tree,name");
    let users = "select name, type, auth from _pico_user order by name";
    assert_eq!(admin.ok(users).text(), "alice,user,null;postgres,user,null;readers,role,null");
    let instances = "select name, uuid, current_state, pico_instance_name() from _pico_instance";
    assert_eq!(alice.ok(instances).text(), r#"i1,null,["Online", 1],i1"#);
    assert_eq!(alice.ok("select name, state from _pico_replicaset").text(), "default_1,ready");
    assert_eq!(alice.ok("select name, replication_factor, is_default from _pico_tier").text(), "default,1,t");
    for empty in ["db_config", "plugin", "service", "service_route", "plugin_migration", "plugin_config"] {
        assert_eq!(alice.ok(&format!("select * from _pico_{empty}")).text(), "");
    }
    assert!(admin.query("delete from _pico_table").is_err());
}

/// An instance that was started with Picodata's options. Dropping it kills the process.
struct Instance(Child);

impl Instance {
    fn spawn(directory: &Path, name: &str, listen: u16, peer: u16, more: &[&str]) -> Self {
        let mut run = command(&binary());
        run.args(["run", "--instance-name", name, "--listen", &format!(":{listen}"), "--peer", &format!(":{peer}")]);
        run.args(["-c", "instance.pg.busy_poll=0", "-c", "instance.wal.segment_bytes=4M"]);
        run.arg("--instance-dir").arg(directory.join(name)).args(["-c", "instance.pg.socket_dirs="]).args(more);
        Self(run.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the cairn binary runs"))
    }

    /// Waits until the instance is ready, and returns the client port that it prints.
    fn port(&mut self) -> u16 {
        let mut line = String::new();
        BufReader::new(self.0.stdout.as_mut().expect("stdout is piped")).read_line(&mut line).expect("a line");
        line.trim().rsplit(' ').next().and_then(|port| port.parse().ok()).unwrap_or_else(|| panic!("not ready: {line}"))
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn a_cluster_is_assembled_with_picodatas_options() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (directory, peers) = (directory.path(), [free_port(), free_port(), free_port()]);
    let clients = format!(":{}", free_port());
    let start = |name, at: usize, more: &[&str]| Instance::spawn(directory, name, peers[at], peers[0], more);
    let founder = ["--pg-listen", &clients, "--init-replication-factor", "3", "--failure-domain", r#"{"dc": "dc1"}"#];
    let mut first = start("i1", 0, &founder);
    let mut second = start("i2", 1, &["--failure-domain", r#"{"dc":"dc2","rack":7}"#]);
    let mut third = start("i3", 2, &["--failure-domain", "dc=dc3"]);
    let ports = [first.port(), second.port(), third.port()];
    assert_ne!(ports[1], ports[2]);
    let mut client = Client::connect(ports[0]).expect("a connection");
    let voters = "select count(*) from cairn_raft where votes";
    eventually(60, "three instances vote", || client.ok(voters).value() == "3");
    let domains = "select name, failure_domain from cairn_instance order by name";
    assert_eq!(client.ok(domains).text(), "i1,dc=dc1;i2,dc=dc2,rack=7;i3,dc=dc3");
    let states = "select failure_domain->>'dc', current_state->>0 from _pico_instance order by name";
    eventually(60, "all instances are online", || client.ok(states).text() == "dc1,Online;dc2,Online;dc3,Online");

    // The instance with the higher port keeps it, although the lower one is now free.
    let uuids = client.ok("select uuid::uuid from _pico_instance order by name").text();
    drop((client, second, third));
    let order = if ports[1] > ports[2] { [("i2", 1), ("i3", 2)] } else { [("i3", 2), ("i2", 1)] };
    let _restarted = order.map(|(name, at)| {
        let mut instance = start(name, at, &[]);
        assert_eq!(instance.port(), ports[at]);
        instance
    });
    let mut answer = String::new();
    eventually(60, "the admin socket of a follower answers", || {
        let sql = "select string_agg(uuid, ';' order by name) from cairn_instance having bool_and(online)";
        let output = command(&binary()).arg("admin").arg(directory.join("i2/admin.sock")).args(["-Atc", sql]).output();
        answer = String::from_utf8_lossy(&output.expect("the cairn binary runs").stdout).trim().to_owned();
        !answer.is_empty()
    });
    assert_eq!(answer, uuids);

    let expel = |uuid: &str| {
        let peer = format!(":{}", peers[1]);
        command(&binary()).args(["expel", "--instance-uuid", uuid, "--peer", &peer]).output().expect("it runs")
    };
    assert_eq!(expel("i3").status.code(), Some(2));
    let unknown = expel("00000000-0000-8000-8000-000000000000");
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("no instance has the UUID"), "{unknown:?}");
    let expelled = expel(uuids.rsplit(';').next().expect("three UUIDs"));
    assert!(expelled.status.success(), "{expelled:?}");
    eventually(60, "two instances remain", || {
        let names = Client::connect(ports[0]).map(|mut it| it.query("select name from _pico_instance order by 1"));
        matches!(names, Ok(Ok(names)) if names.text() == "i1;i2")
    });
}

#[test]
fn an_instance_of_a_tier_keeps_its_name() {
    let mut cluster = Cluster::with_hot_tier(1);
    let hot = |cluster: &mut Cluster, name: &str| {
        let mut instance = cluster.another(1);
        instance.set_parameter("instance.tier", "hot");
        instance.set_parameter("instance.name", name);
        instance
    };
    // The first instance takes the name that would be generated for the second.
    let named = hot(&mut cluster, "hot_2_1");
    cluster.admit(named);
    cluster.add_hot();
    for taken in ["hot_2_1", "default_1_1"] {
        assert!(hot(&mut cluster, taken).refused().contains("already exists"));
    }
    let mut client = cluster.connect(0);
    let names = "select name, replicaset_name from _pico_instance where uuid is not null order by 2";
    let expected = "default_1_1,default_1;hot_2_1,hot/1;hot_2_1_1,hot/2";
    eventually(60, "all instances are listed", || client.ok(names).text() == expected);
    assert_eq!(client.ok("select pico_instance_name()").value(), "default_1_1");
    let tiers = "select name, replication_factor, can_vote from _pico_tier order by 1";
    assert_eq!(client.ok(tiers).text(), "default,1,t;hot,1,f");
    let mut uuid = String::new();
    eventually(60, "the instance reports its UUID", || {
        uuid = client.ok("select uuid from cairn_instance where replicaset = 'hot/2' and uuid is not null").text();
        !uuid.is_empty()
    });
    cluster.ask(0, &["expel", &uuid]).expect("the instance is expelled");
    eventually(60, "the instance is gone", || !client.ok(names).text().contains("hot/2"));
}

#[test]
fn failure_domains_are_validated() {
    for wrong in [r#"{"dc": ["a"]}"#, r#"{"dc": "a,b"}"#, r#"{"dc": "a""#, "dc"] {
        let refusal = Server::prepare(&[&format!("instance.failure_domain={wrong}")]).refused();
        assert!(refusal.contains("instance.failure_domain"), "{refusal}");
    }
    let mut server = Server::prepare(&[]);
    let file = server.data().with_extension("yaml");
    std::fs::write(&file, "instance:\n  failure_domain: { DC: DC1, RACK: 2 }\n").expect("a new file");
    server.set_environment("CAIRN_CONFIG_FILE", &file);
    server.restart().expect("a start");
    assert_eq!(server.connect().ok("select failure_domain from cairn_instance").value(), "DC=DC1,RACK=2");
}
