//! A constraint check relies on a lock instead of the read set. `ROLLBACK TO` releases that lock, but the client has
//! seen the check's outcome, so a serializable transaction still depends on it.

use cairn_tests::{ENGINES, Server};

const RESET: &str = "truncate child, parent, ticket, booking; insert into parent values (1), (2);
    insert into child values (2); insert into ticket values (1); insert into booking values (1, '[1,5)')";

/// A statement to undo, its outcome, a write that changes that outcome, and one that does not.
const CASES: [[&str; 4]; 6] = [
    ["insert into child values (9)", "23503", "insert into parent values (9)", "insert into parent values (8)"],
    ["insert into child values (1)", "ok", "delete from parent where id = 1", "insert into parent values (8)"],
    ["delete from parent where id = 1", "ok", "insert into child values (1)", "delete from child"],
    ["delete from parent where id = 2", "23503", "delete from child", "insert into child values (1)"],
    ["insert into ticket values (1)", "23505", "delete from ticket", "insert into ticket values (2)"],
    ["insert into booking values (1, '[2,3)')", "23P01", "delete from booking", "insert into parent values (8)"],
];

fn check(server: &Server, clause: &str) {
    let (mut client, mut other) = (server.connect(), server.connect());
    other.ok(&format!(
        "create extension if not exists btree_gist; drop table if exists child, parent, ticket, booking, log;
         create table parent (id int primary key) {clause};
         create table child (id int primary key references parent) {clause};
         create table ticket (id int primary key deferrable) {clause};
         create table booking (id int, during int4range, exclude using gist (id with =, during with &&)) {clause};
         create table log (id int) {clause}"
    ));
    for ([statement, outcome, harmful, harmless], replay) in CASES.into_iter().flat_map(|it| [(it, "on"), (it, "off")])
    {
        for (write, commit) in [(harmful, "40001"), (harmless, "ok")] {
            other.ok(RESET);
            client.ok(&format!("set cairn.replay_transactions = {replay}"));
            client.ok("begin; savepoint s");
            client.ask(statement);
            assert_eq!(client.outcome(), outcome, "{statement}, {clause}");
            client.ok("rollback to s; insert into log values (1)");
            other.ok(write);
            client.ask("commit");
            assert_eq!(client.outcome(), commit, "{statement}, then {write}, {clause}, replay {replay}");
        }
    }
}

#[test]
fn an_undone_check_is_validated_on_each_engine() {
    let server = Server::start(&[]);
    ENGINES.iter().for_each(|engine| check(&server, &format!("using {engine}")));
}

#[test]
fn an_undone_check_is_validated_on_shards() {
    check(&Server::start(&["instance.cores=2", "instance.shard_per_core=on"]), "distributed by (id) in tier cores");
}
