//! Deleting a referenced row while other sessions write to a referencing table that has no index on the foreign key.

use std::thread;

use cairn_tests::{Client, Server};

const LEVELS: [&str; 3] = ["read committed", "repeatable read", "serializable"];

fn create(client: &mut Client, action: &str, children: u32) {
    client.ok(&format!(
        "drop table if exists child, parent;
         create table parent (id int primary key);
         create table child (id int primary key, parent int references parent on delete {action});
         insert into parent values (1), (2), (3);
         insert into child select n, 2 from generate_series(1, {children}) n"
    ));
}

#[test]
fn writes_to_other_children_do_not_conflict() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    for level in LEVELS {
        for (action, deleted, left) in [("no action", 1, "4"), ("cascade", 3, "3"), ("set null", 3, "3")] {
            create(&mut client, action, 3);
            client.ok("insert into child values (9, 3)");
            client.ok(&format!("begin isolation level {level}; delete from parent where id = {deleted}"));
            other.ok("insert into child values (4, 2); delete from child where id = 1");
            client.ok("commit");
            assert_eq!(client.ok("select count(parent) from child").value(), left, "{level}, {action}");
        }
    }
}

#[test]
fn a_cascade_spares_a_child_that_got_another_parent_meanwhile() {
    let server = Server::start(&[]);
    let (mut client, mut other) = (server.connect(), server.connect());
    for level in ["read committed", "serializable"] {
        create(&mut client, "cascade", 2);
        other.ok("begin; update child set parent = 1 where id = 1");
        client.ok(&format!("set default_transaction_isolation = '{level}'"));
        client.ask("delete from parent where id = 2");
        server.connect().until_one_waits(30);
        other.ok("commit");
        assert_eq!(client.outcome(), "ok");
        assert_eq!(client.ok("select * from child").text(), "1,1", "{level}");
    }
}

#[test]
fn a_child_cannot_evade_the_search_by_changing_its_key() {
    let server = Server::start(&[]);
    let (mut client, mut mover) = (server.connect(), server.connect());
    create(&mut client, "no action", 20_000);
    client.ok("insert into child values (30000, 1); set cairn.executor = stepwise");
    thread::scope(|scope| {
        let moving = scope.spawn(move || {
            for id in [30_000, -30_000].into_iter().cycle().take(200) {
                // The update is the victim if the search reaches the row before the update locks the parent.
                while let Err(failure) = mover.query(&format!("update child set id = -id where id = {id}")) {
                    assert_eq!(failure.code, "40P01");
                }
            }
        });
        while !moving.is_finished() {
            assert_eq!(client.err("delete from parent where id = 1"), "23503");
        }
    });
}
