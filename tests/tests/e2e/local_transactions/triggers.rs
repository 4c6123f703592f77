//! Writes whose triggers and referential actions the coordinator runs.

use super::{Counts, NONE, Shop, balance};

/// Adds a table that references the accounts on its own shard, and has a trigger.
fn shop_with_entries() -> Shop {
    let mut shop = Shop::start(2);
    shop.admin.ok("create table entry (customer int, id int, account int, changes int, primary key (customer, id), \
                   foreign key (customer, account) references account on update cascade on delete cascade) \
                   distributed by (customer) in tier cores");
    shop.admin.ok("create function touch() returns trigger language plpgsql as \
                   'begin new.changes := coalesce(old.changes + 1, 0); return new; end'");
    shop.admin.ok("create trigger early before insert or update on entry for each row execute function touch()");
    shop.admin.ok("create trigger late after delete on entry for each row execute function touch()");
    shop
}

#[test]
fn actions_with_triggers_stay_on_their_shard() {
    let mut shop = shop_with_entries();
    let mut client = shop.local_block(&balance(1));
    let counts = shop.count(|| {
        client.ok("insert into entry values (1, 1, 1), (1, 2, 1), (1, 3, 2)");
        client.ok("insert into entry values (1, 1, 1) on conflict (customer, id) do update set account = 1");
        client.ok("update account set id = 9 where customer = 1 and id = 1");
        client.ok("delete from account where customer = 1 and id = 2");
        client.ok("commit");
    });
    assert_eq!(counts, Counts { local: 1, ..NONE });
    assert_eq!(client.ok("select id, account, changes from entry order by id").text(), "1,9,2;2,9,1");
}

#[test]
fn rows_with_triggers_are_written_in_batches() {
    let mut shop = shop_with_entries();
    let mut client = shop.server.connect();
    client.ok("listen stay");
    for write in [
        "insert into entry select c, 1, 1 from generate_series(1, 100) c",
        "insert into entry select c, 2, 1 from generate_series(1, 100) c on conflict do nothing",
        "update entry set account = 2",
        "merge into entry e using account a on (e.customer, e.id) = (a.customer, a.id) \
         when matched then update set account = 3 when not matched then insert values (a.customer, a.id, 1)",
        "delete from entry",
    ] {
        let counts = shop.count(|| drop(client.ok(write)));
        assert!(counts.messages < 40, "{write}: {counts:?}");
    }
}

#[test]
fn an_action_misses_no_row_that_is_newer_than_its_snapshot() {
    let mut shop = shop_with_entries();
    let mut client = shop.server.connect();
    for (customer, level) in (1..).zip(["repeatable read", "serializable", "read committed"]) {
        client.ok(&format!("begin isolation level {level}; {}", balance(customer)));
        shop.admin.ok(&format!("insert into entry values ({customer}, 1, 1)"));
        let deleted = client.query(&format!("delete from account where customer = {customer}; commit"));
        let failure = deleted.err().map(|failure| failure.code);
        assert_eq!(failure.as_deref(), (level == "repeatable read").then_some("40001"), "{level}");
        client.ok("rollback");
    }
    assert_eq!(client.ok("select customer from entry").text(), "1");
}
