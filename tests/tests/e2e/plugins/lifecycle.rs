//! Configuration, upgrades, restarts, backups and dumps on one server.

use cairn_tests::eventually;

use super::*;

#[test]
fn an_upgrade_is_atomic_and_keeps_the_settings() {
    let (server, mut client, port) = start();
    let (client, open) = (&mut client, &mut server.connect());
    for (change, code, text) in [
        ("set main.size = '5', main.size = 'many'", "22023", "must be an integer"),
        ("set main.size = '-1'", "22023", "negative size"),
        ("set main.colour = 'red'", "42704", "\"size\""),
        ("set limits.timeout_ms = '0'", "22023", "between"),
        ("add service other to tier default", "42704", "\"main\""),
        ("add service main to tier red", "42704", "tier \"red\""),
    ] {
        fails(client, &format!("alter plugin probe 1.0.0 {change}"), code, text);
    }
    fails(client, "select 1; alter plugin probe 1.0.0 disable", "25001", "");
    fails(client, "drop plugin probe 1.0.0", "55006", "DISABLE");
    fails(client, "create plugin probe 2.0.0", "58P01", "cairn plugin install");
    install(&server, &probe_files("2.0.0")).expect("a package");
    client.ok("alter plugin probe 1.0.0 set main.size = '3'; create plugin probe 2.0.0");
    fails(client, "create plugin probe 3.0.0", "54000", "at most 2");

    fails(
        client,
        "alter plugin probe 2.0.0 set main.fail_on = 'solo'; alter plugin probe 2.0.0 enable",
        "38000",
        "told to fail",
    );
    assert_eq!(post(port, "label", ""), "200 v1.0.0");
    open.ok("begin; select probe('increment', '1')");
    client.ok("alter plugin probe 2.0.0 set main.fail_on = 'none'; alter plugin probe 2.0.0 enable; drop plugin probe 1.0.0 with data");
    assert_eq!(post(port, "label", ""), "200 v2.0.0");
    answers(open, &[("select probe('label')", "v1.0.0"), ("commit; select probe('label'), v from kv", "v2.0.0,1")]);
    answers(
        client,
        &[
            ("select version, value from _pico_plugin_config where key = 'size'", "2.0.0,3"),
            (
                "select label, event from events order by id",
                "v1.0.0,Start;v1.0.0,ConfigChanged;v2.0.0,Start;v1.0.0,Stop",
            ),
            ("alter plugin probe 2.0.0 set main.fail_on = 'solo'; select poison from _pico_service_route", "t"),
        ],
    );
    assert!(post(port, "label", "").starts_with("503"));
    answers(
        client,
        &[("alter plugin probe 2.0.0 set main.fail_on = 'none'; select poison from _pico_service_route", "f")],
    );

    client.ok("alter plugin probe 2.0.0 disable");
    fails(client, "select probe('label')", "55000", "ALTER PLUGIN probe 2.0.0 ENABLE");
    assert!(post(port, "label", "").starts_with("404"));
    answers(
        client,
        &[("drop plugin probe 2.0.0 with data; select to_regclass('kv'), to_regrole('plugin_probe')", "null,null")],
    );
}

#[test]
fn plugins_survive_a_restart_a_backup_and_a_dump() {
    let (mut server, mut client, port) = start();
    let directory = tempfile::tempdir().expect("a directory");
    let backup = directory.path().join("backup");
    client.ok("select probe('increment', '1'); create table t (until timestamptz) with (expires = 'until')");
    client.ok(&format!("backup to '{}'", backup.display()));
    let dump = cairn(&server, directory.path(), &["dump", "--all"]).expect("a dump");
    assert!(server.terminate().success());
    server.restart().expect("a restart");
    eventually(60, "the service starts", || post(port, "get", "1") == "200 1,1");
    answers(&mut server.connect(), &[("select event from events order by id", "Start;Stop;Start")]);

    let (mut restored, loaded) = (Server::prepare(&[]), Server::start(&[]));
    restored.take_copy(&backup);
    restored.restart().expect("the backup opens");
    cairn(&loaded, package(&[("dump.sql", dump)]).path(), &["restore", "dump.sql"]).expect("the dump loads");
    for mut client in [restored.connect(), loaded.connect()] {
        eventually(60, "the service starts", || client.ok("select poison from _pico_service_route").text() == "f");
        answers(&mut client, &[("insert into t values (now()); select probe('get', '1'), count(*) from t", "1,1,0")]);
    }
}
