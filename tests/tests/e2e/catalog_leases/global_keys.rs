//! Foreign keys to global tables pass between the coordinator and the shards.

use cairn_tests::{Tiers, eventually};

#[test]
fn shards_take_over_a_key_that_is_older_than_their_replicas() {
    let tiers = Tiers::sharded(&[]);
    let (mut client, mut shard) = (tiers.coordinator.connect(), tiers.connect_directly(0));
    client.ok("create table country (id int primary key) distributed globally; insert into country values (1), (2);
        create table city (id int primary key, country int references country) distributed by (id) in tier hot;
        insert into city select generate_series(1, 50), 1");
    let keys = "select count(*) from pg_constraint where contype = 'f'";
    eventually(60, "the shard has the key", || shard.ok(keys).value() == "1");
    assert_eq!(client.ok("select convalidated from pg_constraint where contype = 'f'").value(), "t");
    assert_eq!(client.err("insert into city values (51, 3)"), "23503");
    assert_eq!(client.err("delete from country where id = 1"), "23503");
    client.ok("delete from country where id = 2; alter table city drop constraint city_country_fkey");
    client.ok("insert into city select generate_series(51, 60), 3");
}
