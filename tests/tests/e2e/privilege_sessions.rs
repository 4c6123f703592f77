//! Privilege checks whose effect shows only in another session or after a restart.

use cairn_tests::{Client, Server};

fn connect(server: &Server, user: &str, database: &str) -> std::io::Result<Client> {
    Client::connect_as(server.port(), user, database)
}

#[test]
fn a_refused_drop_database_terminates_no_session() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok("create role ann login; create role bob login");
    admin.ok("create database other owner bob");
    let mut inside = connect(&server, "postgres", "other").expect("connects");
    let (mut ann, mut bob) =
        (connect(&server, "ann", "postgres").expect("ann"), connect(&server, "bob", "postgres").expect("bob"));
    let drop = "drop database other with (force)";

    assert_eq!(ann.query(drop).expect_err("not the owner").message, "must be owner of database other");
    assert_eq!(
        bob.query(drop).expect_err("not a superuser").message,
        "must be a superuser to terminate superuser process"
    );
    admin.ok("set default_transaction_read_only = on");
    assert_eq!(admin.err(drop), "25006");
    admin.ok("reset default_transaction_read_only");
    admin.ok("alter database other is_template true");
    assert_eq!(admin.err(drop), "42809");
    assert_eq!(inside.ok("select 1").value(), "1");

    admin.ok("alter database other is_template false");
    admin.ok(drop);
    assert!(inside.query("select 1").is_err());
}

#[test]
fn privileges_on_another_database_are_transactional_and_durable() {
    let mut server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok("create role ann login; create role bob login");
    admin.ok("create database one owner bob");
    admin.ok("create database two");
    let mut inside = connect(&server, "postgres", "one").expect("connects");
    inside.ok("create table kept (id int)");
    admin.ok("begin; revoke connect on database one from public; rollback");
    connect(&server, "ann", "one").expect("the REVOKE was rolled back");

    admin.ok("begin; revoke connect on database one, two from public; grant connect on database two to ann; commit");
    let check = |server: &Server| {
        let refusal = connect(server, "ann", "one").err().expect("no CONNECT privilege");
        assert_eq!(refusal.to_string(), "42501: permission denied for database \"one\"");
        assert!(connect(server, "bob", "two").is_err());
        connect(server, "ann", "two").expect("granted");
        assert_eq!(connect(server, "bob", "one").expect("the owner").ok("select to_regclass('kept')").value(), "kept");
    };
    check(&server);
    assert_eq!(inside.ok("select has_database_privilege('ann', 'one', 'connect')").value(), "f");
    server.kill();
    server.restart().expect("restarts");
    check(&server);
    connect(&server, "bob", "postgres").expect("bob").ok("grant connect on database one to ann");
    connect(&server, "ann", "one").expect("the owner has granted CONNECT");
}

#[test]
fn a_cached_plan_follows_the_roles_of_a_view_owner() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok("create role ann login; create role readers; create role bob in role readers");
    admin.ok("create table secret (id int); grant select on secret to readers");
    admin.ok("create view shown as table secret; grant select on shown to ann; alter view shown owner to bob");
    let mut ann = connect(&server, "ann", "postgres").expect("ann");
    ann.ok("prepare p as table shown");
    for statement in ["table shown", "execute p"] {
        ann.ok(statement);
    }
    admin.ok("revoke readers from bob");
    for statement in ["table shown", "execute p"] {
        assert_eq!(ann.err(statement), "42501");
    }
}

#[test]
fn is_superuser_is_reported_when_the_role_changes() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok("create role ann");
    let mut reported = |statement: &str| {
        admin.ask(statement);
        let messages = admin.read_to_ready().expect("an answer");
        let parameters = messages.iter().filter(|message| message.kind == b'S');
        let values = parameters.filter_map(|message| message.body.strip_prefix(b"is_superuser\0"));
        values.map(|value| String::from_utf8_lossy(value).replace('\0', "")).collect::<String>()
    };
    assert_eq!(reported("begin; set role ann"), "off");
    assert_eq!(reported("select 1"), "");
    assert_eq!(reported("rollback"), "on");
    assert_eq!(reported("set session authorization ann"), "off");
    assert_eq!(reported("reset session authorization"), "on");
}

#[test]
fn clients_cannot_set_the_parameters_of_participants() {
    let server = Server::start(&[]);
    server.connect().ok("create role ann login");
    let mut ann = connect(&server, "ann", "postgres").expect("ann");
    for name in ["cairn.transaction_start", "cairn.moment", "cairn.witness", "cairn.delegated_keys"] {
        assert_eq!(ann.err(&format!("set {name} = '1'")), "42501");
        assert_eq!(ann.err(&format!("select set_config('{name}', '1', true)")), "42501");
        assert_eq!(ann.err(&format!("alter role ann set {name} = '1'")), "42501");
    }
}

#[test]
fn a_failed_block_hides_a_missing_schema_privilege() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create role app; create schema closed; create table closed.t (); set role app");
    assert_eq!(client.err("begin; select from closed.t"), "42501");
    assert_eq!(client.err("select from closed.t"), "25P02");
}
