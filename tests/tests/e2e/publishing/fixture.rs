//! The fixtures `publications-N` and `ddl-N`.

use cairn_tests::{Server, eventually};

use super::{published_changes, text_changes};
use crate::fixture_objects::{SMALL_FILES, fixtures, pack, run_script, unpack};

fn prepare() -> Server {
    Server::prepare(&[SMALL_FILES, ["instance.cores=2", "instance.shard_per_core=on"]].concat())
}

pub(crate) fn write(name: &str) {
    let mut server = prepare();
    server.restart().unwrap();
    run_script(&mut server.connect(), "publications.sql");
    server.kill();
    pack(&server.data(), name);
}

#[test]
fn slots_of_released_versions_deliver_their_changes() {
    for fixture in fixtures("publications-") {
        let mut server = prepare();
        unpack(&fixture, &server.data());
        server.restart().unwrap();
        let mut client = server.connect();
        client.ok("insert into item values (3)");
        let expected = [
            "BEGIN",
            "table public.item: INSERT: id[integer]:1",
            "table public.note: INSERT: id[integer]:1 m[mood]:'ok'",
            "table public.item: UPDATE: old-key: id[integer]:1 new-tuple: id[integer]:2",
            "message: transactional: 1 prefix: x, sz: 1 content:y",
            "table public.note: TRUNCATE: (no-flags)",
            "COMMIT",
            "BEGIN",
            "table public.item: INSERT: id[integer]:3",
            "COMMIT",
        ];
        assert_eq!(text_changes(&mut client, "text"), expected);
        let mut inserts = published_changes(&mut client, "s", "p");
        inserts.retain(|line| line.starts_with("I "));
        assert_eq!(
            inserts,
            ["I public.note N|1", "I public.item N|2", "I public.item N|3"].map(|row| format!("{row} #d *id:23"))
        );
    }
}

#[test]
fn ddl_messages_of_released_versions_are_replayed() {
    for fixture in fixtures("ddl-") {
        let (mut publisher, subscriber) = (Server::prepare(&SMALL_FILES), Server::start(&SMALL_FILES));
        unpack(&fixture, &publisher.data());
        publisher.restart().unwrap();
        let mut client = subscriber.connect();
        client.ok(&format!(
            "create subscription s connection 'postgres://postgres@127.0.0.1:{}/postgres' publication p
             with (ddl, create_slot = false, copy_data = false)",
            publisher.port()
        ));
        eventually(120, "the last row arrives", || {
            client.query("table shop.item").is_ok_and(|all| all.rows.len() == 2)
        });
        assert_eq!(client.ok("select source from shop.item order by id").text(), "writer;last");
        assert_eq!(client.ok("insert into shop.item default values returning id, due").text(), "701,2020-02-01");
        assert_eq!(client.ok("select tableowner from pg_tables where tablename = 'item'").value(), "ann");
    }
}
