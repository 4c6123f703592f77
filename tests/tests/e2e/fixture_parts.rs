//! Fixtures of per-core shards that were killed during distributed commits (`parts-N`).

use cairn_tests::{Server, eventually};

use crate::fixture_objects::{SMALL_FILES, assert_answers, fixtures, pack, unpack};

fn server() -> Server {
    Server::prepare(&[SMALL_FILES, ["instance.cores=2", "instance.shard_per_core=on"]].concat())
}

#[test]
fn prepared_parts_and_decision_rows_of_released_versions_are_resolved() {
    for fixture in fixtures("parts-") {
        let mut server = server();
        unpack(&fixture, &server.data());
        server.restart().expect("the directory opens");
        let mut client = server.connect();
        let whole = "select count(*), count(distinct (writer, n)), min(n) >= 5 from counter";
        assert_answers(&mut client, &[(whole, "80,8,t")]);
        eventually(60, "no part is left", || client.ok("table cairn_prepared").rows.is_empty());
        client.ok("update counter set n = n + 1");
        assert_answers(&mut client, &[(whole, "80,8,t")]);
    }
}

/// Eight writers each increment ten rows at once, until a kill leaves some of them prepared.
pub(crate) fn write(name: &str) {
    let mut server = server();
    server.restart().expect("the server starts");
    let mut client = server.connect();
    client.ok("create table counter (id int primary key, writer int, n int) distributed by (id) in tier cores");
    client.ok("insert into counter select id, id / 10, 0 from generate_series(0, 79) id");
    std::thread::scope(|scope| {
        for writer in 0..8 {
            let (mut own, update) = (server.connect(), format!("update counter set n = n + 1 where writer = {writer}"));
            own.ok("set default_transaction_isolation = 'read committed'");
            scope.spawn(move || {
                // One request, so that the client never writes to a closed connection.
                own.ask(&format!("begin; {update}; commit;").repeat(5_000));
                drop(own.read());
            });
        }
        eventually(60, "all have committed", || client.ok("select min(n) >= 10 from counter").value() == "t");
        server.kill();
    });
    pack(&server.data(), name);
    server.restart().expect("the directory opens");
    assert!(!server.connect().ok("table cairn_prepared").rows.is_empty(), "no part was left: delete it and repeat");
}
