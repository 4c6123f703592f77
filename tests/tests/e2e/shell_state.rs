//! The shell's variables, and the settings that scripts leave in its session.

use std::fs;

use cairn_tests::Server;

use crate::shell::{cairn, directory, fails, succeeds};

#[test]
fn variables_work_as_in_psql() {
    let (server, directory) = (Server::start(&["instance.memory=true"]), directory());
    let script = r#"select 6 as n, 'it''s "a" \ b' as text, 1 as gone \gset
        select :n + 1 as n \gset next_
        select null as gone \gset
        select :n * :next_n, :'text' as :"text", ':n', $$:n$$, 1::text, (array[1, 2])[1:2]; -- :n
        \set both :n:next_n'x' y
        \unset n
        \echo :both :text :gone :n ':both' :"both"
        select :'both' \g
    "#;
    fs::write(directory.path().join("a.sql"), script).expect("a new file");
    let shell =
        |arguments: [&str; 2]| server.client_command(cairn(directory.path(), &["sql", arguments[0], arguments[1]]));
    let expected = succeeds(server.client_program("psql").current_dir(&directory).args(["-Xf", "a.sql"]));
    assert_eq!(succeeds(&mut shell(["-f", "a.sql"])), expected);
    for (script, cause) in [
        ("select 1 as n where false \\gset", "no rows"),
        ("values (1), (2), (3) \\gset", "more than one row"),
        ("select 1 \\gset", "invalid variable name"),
        ("\\set AUTOCOMMIT off", "not supported"),
    ] {
        fails(&mut shell(["-c", script]), cause);
    }
}

#[test]
fn only_a_dump_takes_its_settings_back() {
    let (server, directory) = (Server::start(&["instance.memory=true"]), directory());
    let at = directory.path();
    server.connect().ok("create table users as select 7 as n");
    succeeds(&mut server.client_command(cairn(at, &["dump", "-o", "cairn.sql"])));
    succeeds(server.client_program("pg_dump").current_dir(at).args(["-f", "pg.sql"]));
    fs::write(at.join("own.sql"), "set timezone = 'Asia/Tokyo'; set lock_timeout = '9s'").expect("a new file");
    let state = "select n, current_setting('timezone'), current_setting('lock_timeout'), \
        current_setting('row_security'), current_setting('check_function_bodies') from users";
    for source in ["SOURCE cairn.sql", "\\i pg.sql"] {
        let output = succeeds(&mut cairn(at, &["sql", "--memory", "-qAt", "-f", "own.sql", "-c", source, "-c", state]));
        assert_eq!(output.lines().last(), Some("7|Asia/Tokyo|9s|on|on"), "{source}");
    }
}
