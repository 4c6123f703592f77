//! The TOML configuration file, with its quotas and users.

use std::path::Path;

use cairn_tests::{Cluster, Server, eventually};

use crate::ldap::ARGON2;
use crate::shell::{directory, fails, outcome, succeeds};

const FILE: &str = r#"
[instance.memtx]
memory = "64M"

[settings]
cairn.executor = "auto"

[session]
timeout_secs = 3600
default_isolation_level = "READ_COMMITTED"
max_sessions_per_user = 7

[locks]
timeout_ms = 0

[resource_quotas]
connection_limit_per_user = 9
memory_limit_per_user = "1GB"
transaction_timeout_secs = 600
lock_timeout_ms = 30_000

[dump]

[[auth.users]]
name = "O'Neil \"x\"; --"
password = "it's \\ secret"
privileges = ["read"]

[[auth.users]]
username = "writer"
password = "first"
permissions = ["read", "write"]
"#;

fn configure(server: &mut Server, path: &Path, text: &str) {
    std::fs::write(path, text).expect("the file can be written");
    server.set_environment("CAIRN_CONFIG_FILE", path);
}

fn psql(server: &Server, user: &str, password: &str, sql: &str) -> std::process::Command {
    let mut command = server.client_program("psql");
    command.args(["-X", "-w", "-At", "-U", user, "-d", "postgres", "-c", sql]).env("PGPASSWORD", password);
    command
}

#[test]
fn sections_become_settings_and_users_become_roles() {
    let (mut server, directory) = (Server::prepare(&["instance.wal.segment_bytes=1M"]), directory());
    let path = directory.path().join("cairn.TOML");
    configure(&mut server, &path, &format!("\u{feff}{}", FILE.replace('\n', "\r\n")));
    server.restart().expect("the server starts");
    let settings = "select string_agg(current_setting(name), ',') from unnest(array['idle_session_timeout', \
        'default_transaction_isolation', 'cairn.role_connection_limit', 'cairn.role_memory_limit', \
        'cairn.transaction_timeout_max', 'lock_timeout']) name";
    assert_eq!(succeeds(&mut psql(&server, "writer", "first", settings)), "1h,read committed,7,1GB,10min,30s\n");
    succeeds(&mut psql(&server, "writer", "first", "create table t as select 1 as n"));
    let reader = |server: &Server, sql| psql(server, "O'Neil \"x\"; --", "it's \\ secret", sql);
    assert_eq!(succeeds(&mut reader(&server, "table t")), "1\n");
    fails(&mut reader(&server, "delete from t"), "permission denied");
    for (user, password) in [("writer", "wrong"), ("postgres", "first"), ("stranger", "first")] {
        let (_, _, errors) = outcome(&mut psql(&server, user, password, "select 1"));
        assert!(errors.contains("password authentication failed"), "{user}: {errors}");
    }

    // The file decides at every start.
    let changed = FILE.replace("first", "second").replace(", \"write\"", "").replace("privileges =", "roles =");
    configure(&mut server, &path, &changed);
    server.restart().expect("the server starts");
    fails(&mut psql(&server, "writer", "second", "create table u ()"), "permission denied");
    assert_eq!(succeeds(&mut reader(&server, "table t")), "1\n");
    assert!(!server.stderr().contains("secret"));
}

#[test]
fn a_cluster_member_creates_a_user_with_an_argon2_hash() {
    let (mut server, directory) = (Cluster::default().another(2), directory());
    configure(
        &mut server,
        &directory.path().join("cairn.toml"),
        &format!("[[auth.users]]\nname = 'app'\npassword_hash = '{ARGON2}'"),
    );
    server.restart().expect("the server starts");
    eventually(60, "the role exists", || outcome(&mut psql(&server, "app", "password", "select user")).1 == "app\n");
}

#[test]
fn mistakes_name_the_key_and_no_password() {
    let user = |rest: &str| format!("[[auth.users]]\nname = 'a'\n{rest}");
    let cases = [
        ("[session]\ntimeout_sec = 1".to_owned(), "\"session.timeout_sec\" in file"),
        ("[storage]".to_owned(), "key \"storage\""),
        ("[session]\ntimeout_secs = -1".to_owned(), "for session.timeout_secs"),
        ("[resource_quotas]\nmemory_limit_per_user = 512".to_owned(), "is in bytes"),
        ("[auth]\nmethod = 'jwt'".to_owned(), "for auth.method"),
        ("[auth]\nmethod = 'password'".to_owned(), "instance.pg.password is not set"),
        ("[auth.users]\nname = 'a'".to_owned(), "[[auth.users]]"),
        (user("pasword = 'hunter2'"), "did you mean \"auth.users.password\""),
        (user("password = hunter2"), "line 3"),
        (user("password_hash = 'hunter2'"), "password_hash must be"),
        (user("privileges = ['root']"), "privileges must be"),
        (user(&user("")), "listed twice"),
        ("[[auth.users]]\nname = 'postgres'".to_owned(), "bootstrap superuser"),
        ("[[auth.users]]\nname = 'pg_x'\npassword = 'hunter2'".to_owned(), "is reserved"),
    ];
    let (mut server, directory) = (Server::prepare(&["instance.memory=true"]), directory());
    for (text, expected) in cases {
        configure(&mut server, &directory.path().join("cairn.toml"), &text);
        let errors = server.refused();
        assert!(errors.contains(expected) && !errors.contains("hunter2"), "{text}\n{errors}");
    }
}

#[test]
fn the_warning_about_unsaved_changes_can_be_turned_off() {
    let (mut server, directory) = (Server::prepare(&["instance.memory=true"]), directory());
    for (warns, writes) in [(false, true), (true, false), (true, true)] {
        let text = format!("dump.warn_on_dirty_shutdown = {warns}\n[[auth.users]]\nname = 'app'");
        configure(&mut server, &directory.path().join("cairn.toml"), &text);
        server.restart().expect("the server starts");
        server.connect().ok(if writes { "create table t ()" } else { "select" });
        assert!(server.terminate().success());
        assert_eq!(server.stderr().contains("are in no dump"), warns && writes, "{}", server.stderr());
    }
}

#[test]
fn roles_is_another_name_of_privileges() {
    let (mut server, directory) = (Server::prepare(&[]), tempfile::tempdir().expect("a directory"));
    let file = directory.path().join("users.toml");
    std::fs::write(&file, "[[auth.users]]\nusername = 'app'\nroles = ['read', 'write']").expect("a new file");
    server.set_environment("CAIRN_CONFIG_FILE", file);
    server.restart().expect("a start");
    assert_eq!(server.connect().ok("select count(*) from pg_auth_members where member = 'app'::regrole").value(), "2");
}

#[test]
fn the_variables_of_the_tests_do_not_stop_a_server() {
    let mut server = Server::prepare(&[]);
    for name in ["CAIRN_TOOLS", "CAIRN_ROUNDS", "CAIRN_CORPUS"] {
        server.set_environment(name, "1");
    }
    server.restart().expect("a start");
    server.kill();
    let of_others = ["CAIRN_VERSION", "CAIRN_URL", "CAIRN_HOST", "CAIRN_PORT", "CAIRN_USER", "CAIRN_HOME", "CAIRN_DB"];
    of_others.iter().for_each(|name| server.set_environment(name, "1"));
    server.restart().expect("the variables of applications do not stop the server");
    for name in of_others {
        assert!(server.stderr().contains(&format!("warning: ignoring the unknown environment variable {name}\n")));
    }
    server.kill();
    server.set_environment("CAIRN_PG_PASWORD", "mistyped");
    assert!(server.refused().contains("CAIRN_PG_PASSWORD"));
}
