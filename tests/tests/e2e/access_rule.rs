//! Authentication and access to server files follow one rule on every port of a cluster.

use std::process::Command;

use cairn_tests::server::free_port;
use cairn_tests::tiers::Tiers;
use cairn_tests::tools::program;
use cairn_tests::{Cluster, Server, eventually};

const DENIED: &str = "password authentication failed";
const NO_FILES: &str = "permission denied to access server files";

/// Runs a statement with psql. Both results hold its standard error.
fn psql(port: u16, user: &str, password: &str, statement: &str) -> Result<String, String> {
    let mut psql = Command::new(program("psql"));
    psql.args(["-Xw", "-h", "127.0.0.1", "-p", &port.to_string(), "-U", user, "-d", "postgres", "-c", statement]);
    let output = psql.env("PGPASSWORD", password).output().expect("psql can be run");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    if output.status.success() { Ok(errors) } else { Err(errors) }
}

/// Does the port accept this password of the first role? Waits out elections, but no other error.
fn accepts(port: u16, password: &str) -> bool {
    let mut answer = Err(String::new());
    eventually(60, "the port accepts or rejects a password", || {
        answer = psql(port, "postgres", password, "select 1");
        answer.as_ref().err().is_none_or(|error| error.contains(DENIED))
    });
    answer.is_ok()
}

#[track_caller]
fn assert_password(ports: &[u16], password: &str) {
    for (nth, port) in ports.iter().enumerate() {
        assert!(!accepts(*port, "wrong"), "port {nth} accepts a wrong password");
        assert!(accepts(*port, password), "port {nth} rejects the right password");
    }
}

#[track_caller]
fn assert_no_files(ports: &[u16], password: &str, server: &Server) {
    let file = server.data().with_extension("csv");
    std::fs::write(&file, "n\n1\n").expect("write a file");
    let file = file.display();
    for port in ports {
        for statement in [format!("select * from read_csv('{file}')"), format!("copy (select 1) to '{file}'")] {
            let error = psql(*port, "postgres", password, &statement).expect_err(&statement);
            assert!(error.contains(NO_FILES), "{error}");
        }
    }
}

fn require_password(instance: &mut Server, password: &str) {
    instance.set_parameter("instance.pg.auth", "scram-sha-256");
    instance.set_parameter("instance.pg.password", password);
}

fn add_read_port(instance: &mut Server) -> u16 {
    let port = free_port();
    instance.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{port}"));
    port
}

fn ports(instances: &[Server]) -> Vec<u16> {
    instances.iter().map(Server::port).collect()
}

#[test]
fn a_guarded_instance_guards_the_cluster_that_it_joins() {
    let mut cluster = Cluster::start_with(1, &[("cluster.tier.hot.replication_factor", "1")]);
    let mut joiner = cluster.another(0);
    require_password(&mut joiner, "secret");
    joiner.set_parameter("instance.pg.files", "off");
    joiner.set_parameter("instance.name", "guarded");
    let read_port = add_read_port(&mut joiner);
    cluster.admit(joiner);
    let own = [cluster.instances[1].port(), read_port];
    assert_password(&own, "secret");
    assert_no_files(&own, "secret", &cluster.instances[0]);
    eventually(60, "the rule is stored", || cluster.instances[0].stderr().contains("restricted_by"));

    // Replacing the only guarded instance must not open the cluster.
    cluster.instances[1].kill();
    cluster.ask(0, &["expel", "guarded"]).expect("it is expelled");
    cluster.instances[0].restart().expect("it starts");
    let founder = [cluster.instances[0].port()];
    assert_password(&founder, "secret");
    assert_no_files(&founder, "secret", &cluster.instances[0]);
}

#[test]
fn plain_instances_enforce_the_rule_whichever_leads() {
    let mut cluster = Cluster::default();
    let mut read_ports = Vec::new();
    for nth in 0..3 {
        let mut instance = cluster.another(3);
        if nth == 0 {
            require_password(&mut instance, "secret");
            instance.set_parameter("instance.pg.files", "off");
        } else {
            read_ports.push(add_read_port(&mut instance));
        }
        cluster.admit(instance);
    }
    cluster.wait_until_healthy(3);
    assert_password(&[ports(&cluster.instances), read_ports.clone()].concat(), "secret");
    psql(cluster.instances[1].port(), "postgres", "secret", "create role ann login password 'own'").expect("created");

    // After this restart only the stored rule enforces the password.
    cluster.instances.iter_mut().for_each(Server::kill);
    cluster.instances[1..].iter_mut().for_each(|instance| instance.restart().expect("it starts"));
    let all = [ports(&cluster.instances[1..]), read_ports].concat();
    assert_password(&all, "secret");
    assert_no_files(&all, "secret", &cluster.instances[1]);
    for port in all {
        psql(port, "ann", "own", "select 1").expect("a role has its own password");
        assert!(psql(port, "unknown", "secret", "select 1").expect_err("an unknown name").contains(DENIED));
    }
}

#[test]
fn rolling_restarts_turn_on_change_and_turn_off_the_password() {
    let mut cluster = Cluster::start(3);
    let restart = |cluster: &mut Cluster, nth: usize, password: Option<&str>| {
        let instance = &mut cluster.instances[nth];
        match password {
            Some(password) => require_password(instance, password),
            None => instance.set_parameter("instance.pg.auth", "trust"),
        }
        assert!(instance.terminate().success());
        instance.restart().expect("it starts");
        cluster.wait_until_healthy(3);
        ports(&cluster.instances)
    };
    let all = restart(&mut cluster, 1, Some("old"));
    eventually(60, "one instance turns passwords on", || !accepts(all[0], "wrong"));
    assert_password(&all, "old");
    restart(&mut cluster, 2, Some("old"));
    restart(&mut cluster, 0, Some("old"));

    // The instance that differs from the cluster accepts neither password.
    let all = restart(&mut cluster, 0, Some("new"));
    assert_password(&all[1..], "old");
    assert!(!accepts(all[0], "old") && !all.iter().any(|port| accepts(*port, "new")));
    let all = restart(&mut cluster, 1, Some("new"));
    eventually(60, "two instances change the password", || accepts(all[0], "new"));
    assert!(!accepts(all[2], "new") && !all.iter().any(|port| accepts(*port, "old")));
    assert_password(&restart(&mut cluster, 2, Some("new")), "new");

    restart(&mut cluster, 0, None);
    assert_password(&restart(&mut cluster, 1, None), "new");
    let all = restart(&mut cluster, 2, None);
    eventually(60, "the last instance turns passwords off", || all.iter().all(|port| accepts(*port, "any")));
}

#[test]
fn instances_of_tiers_enforce_the_rule_and_add_to_it() {
    let guarded = [("instance.pg.auth", "scram-sha-256"), ("instance.pg.password", "secret")];
    let mut cluster = Cluster::start_with(1, &[&guarded[..], &[("cluster.tier.hot.replication_factor", "2")]].concat());
    let mut read_ports = Vec::new();
    for files in ["auto", "off"] {
        let mut instance = cluster.another(0);
        instance.set_parameter("instance.tier", "hot");
        instance.set_parameter("instance.pg.files", files);
        let read_port = add_read_port(&mut instance);
        cluster.admit(instance);
        assert_password(&[read_port, cluster.instances.last().expect("it was added").port()], "secret");
        read_ports.push(read_port);
    }
    assert_no_files(&[cluster.instances[2].port()], "secret", &cluster.instances[0]);
    eventually(60, "the primary replica set learns of the restriction", || {
        cluster.instances[0].stderr().contains("denies_files=true")
    });
    assert_no_files(&ports(&cluster.instances), "secret", &cluster.instances[0]);

    let create = "create table t (id int primary key) in tier hot";
    psql(cluster.instances[0].port(), "postgres", "secret", create).expect("the tier stores a table");

    // The tier remembers the rule while the primary replica set is down.
    cluster.instances.iter_mut().for_each(Server::kill);
    for instance in &mut cluster.instances[1..] {
        instance.set_parameter("settings.cairn.shard_access", "on");
        instance.restart().expect("it starts");
    }
    assert_password(&read_ports, "secret");
}

#[test]
fn configured_replica_set_adds_its_own_restrictions() {
    let read_port = free_port();
    let mut tiers = Tiers::start_all(&["cold"], &[], &[("instance.pg.files", "off")]);
    tiers.coordinator.connect().ok("create table t (id int primary key) in tier cold");
    let remote = &mut tiers.remote[0].instances[0];
    require_password(remote, "theirs");
    remote.restart().expect("it starts");
    assert_password(&[remote.port()], "theirs");
    assert_no_files(&[remote.port()], "theirs", &tiers.coordinator);
    assert!(accepts(tiers.coordinator.port(), "any"), "a remote replica set does not change the cluster's rule");

    remote.set_parameter("instance.pg.auth", "trust");
    remote.set_parameter("instance.pg.read_listen", &format!("127.0.0.1:{read_port}"));
    remote.restart().expect("it starts");
    require_password(&mut tiers.coordinator, "ours");
    tiers.coordinator.restart().expect("it starts");
    eventually(60, "the coordinator sends its rule", || !accepts(read_port, "wrong"));
    assert_password(&[read_port, remote.port()], "ours");
}

#[test]
fn an_unknown_name_gets_a_warning_once_a_role_exists() {
    let tiers = Tiers::sharded(&[]);
    let warnings = |user: &str| psql(tiers.coordinator.port(), user, "", "select count(*) from t").expect("it logs in");
    let mut admin = tiers.coordinator.connect();
    admin.ok("create table t (id int primary key) distributed by (id) in tier hot");
    assert_eq!(warnings("ann"), "");
    admin.ok("create role ann login; create role bob; grant select on t to ann");
    assert_eq!([warnings("ann"), warnings("postgres")], ["", ""]);
    admin.ok("alter role ann rename to anne");
    for user in ["ann", "Anne", "pg_monitor"] {
        let warning = warnings(user);
        assert!(warning.starts_with(&format!("WARNING:  role \"{user}\" ")), "{warning}");
        assert_eq!(warning.matches("superuser privileges").count(), 1, "{warning}");
    }
}

#[test]
fn unknown_names_can_be_refused() {
    let refuse = ("instance.pg.unknown_roles", "refuse");
    let mut cluster = Cluster::start_with(1, &[("cluster.tier.hot.replication_factor", "1"), refuse]);
    cluster.add_hot();
    let mut follower = cluster.another(0);
    let read_port = add_read_port(&mut follower);
    cluster.admit(follower);
    let mut admin = cluster.connect(0);
    admin.ok("create role ann login; create table t (id int primary key) in tier hot; grant all on t to ann");
    let standalone = Server::start(&["instance.pg.unknown_roles=refuse"]);

    for port in ports(&cluster.instances) {
        // The replica set that stores the table has no roles.
        assert_eq!(psql(port, "ann", "", "delete from t"), Ok(String::new()));
    }
    admin.ok("drop table t; drop role ann");
    for port in [ports(&cluster.instances), vec![standalone.port(), read_port]].concat() {
        assert!(accepts(port, ""));
        for (user, problem) in [("Ann", "does not exist"), ("pg_monitor", "is not permitted to log in")] {
            let error = psql(port, user, "", "select 1").expect_err(user);
            assert!(error.contains(&format!("FATAL:  role \"{user}\" {problem}")), "{error}");
        }
    }
    psql(cluster.instances[0].port(), "ann", "", "select 1").expect_err("the role was dropped");
}

#[test]
fn unprotected_server_logs_a_warning() {
    assert!(!Server::start(&[]).stderr().contains("SECURITY"));
    let log = Server::start(&["instance.pg.password=unused"]).stderr();
    assert!(
        log.contains("SECURITY: instance.pg.password is set but has no effect") && !log.contains("unused"),
        "{log}"
    );
    // The port is taken, so the server warns and then fails to bind it: nothing listens beyond loopback.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = format!("0.0.0.0:{}", taken.local_addr().expect("it is bound").port());
    let mut server = Server::prepare(&[]);
    ["instance.pg.listen", "instance.pg.read_listen"].iter().for_each(|key| server.set_parameter(key, &address));
    assert_eq!(server.refused().matches(&format!("SECURITY: listening on {address}")).count(), 2);
    require_password(&mut server, "secret");
    assert!(!server.refused().contains("SECURITY"));
}

/// libpq applies SASLprep, or sends the password unchanged where that fails. The server must choose alike.
#[test]
fn passwords_are_normalized_as_by_libpq() {
    let passwords = [
        "cafe\u{301}",
        "no\u{a0}break",
        "soft\u{ad}hyphen",
        "\u{2168}\u{fb01}",
        "zero\u{200b}width",
        "\u{ad}",
        "e\u{341}",
        "\u{1f130}\u{a0}",
        "\u{1f600}e\u{301}",
        "\u{627}\u{a0}1",
        "bell\u{7}\u{a0}",
    ];
    let server = Server::start(&["instance.pg.auth=scram-sha-256", "instance.pg.password=\u{1f130}e\u{301}"]);
    for (nth, password) in passwords.iter().enumerate() {
        let create = format!("create role r{nth} login password '{password}'");
        psql(server.port(), "postgres", "\u{1f130}e\u{301}", &create).expect("the configured password works");
        assert_eq!(psql(server.port(), &format!("r{nth}"), password, "select 1"), Ok(String::new()), "{password:?}");
    }
    psql(server.port(), "r0", "caf\u{e9}", "select 1").expect("the composed form is the same password");
    psql(server.port(), "r0", "cafe", "select 1").expect_err("the accent counts");
}

#[test]
fn a_password_in_yaml_keeps_its_spelling() {
    let mut server = Server::prepare(&[]);
    let file = server.data().with_extension("yaml");
    server.set_environment("CAIRN_CONFIG_FILE", &file);
    for (written, parsed) in [("1.50", "1.5"), ("0x1F", "31"), ("True", "true")] {
        let text = format!("instance:\n  memory: True\n  pg:\n    auth: scram-sha-256\n    password: {written}\n");
        std::fs::write(&file, text).expect("write a file");
        server.restart().expect("it starts");
        assert!(accepts(server.port(), written) && !accepts(server.port(), parsed), "{written}");
    }
}
