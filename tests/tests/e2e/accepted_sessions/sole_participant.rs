//! Transactions whose statements go straight to their only shard. Each test runs on the coordinator's own shard and on another,
//! with and without the fast paths.

use cairn_tests::Client;

use super::Bank;

/// Calls `check` with a client, the shard on which its transactions begin, and the other one.
fn on_each_shard(bank: &mut Bank, mut check: impl FnMut(&mut Bank, &mut Client, [usize; 2])) {
    let mut client = bank.cluster.connect_accepted(1);
    for (shards, paths) in [[0, 1], [1, 0]].into_iter().flat_map(|shards| [(shards, "on"), (shards, "off")]) {
        bank.admin.ok("update account set n = 0");
        client.ok(&format!("set cairn.fast_paths = {paths}"));
        check(bank, &mut client, shards);
    }
}

fn balance(bank: &Bank, shard: usize) -> String {
    format!("select n from account where id = {}", bank.accounts[shard])
}

#[test]
fn a_transaction_keeps_its_isolation_level() {
    on_each_shard(&mut Bank::start(1), |bank, client, [first, _]| {
        for (level, seen) in [("read committed", "1"), ("repeatable read", "0"), ("serializable", "0")] {
            bank.admin.ok("update account set n = 0");
            client.ok(&format!("begin isolation level {level}"));
            assert_eq!(client.ok(&balance(bank, first)).text(), "0");
            bank.admin.ok(&bank.deposit(first));
            assert_eq!(client.ok(&balance(bank, first)).text(), seen, "{level}");
            client.ok("rollback");
        }
    });
}

#[test]
fn a_transaction_sees_no_half_of_a_commit_on_a_second_shard() {
    on_each_shard(&mut Bank::start(1), |bank, client, [first, second]| {
        client.ok("begin");
        (0..2).for_each(|_| assert_eq!(client.ok(&balance(bank, first)).text(), "0"));
        bank.admin.ok(&format!("begin; {}; {}; commit", bank.deposit(first), bank.deposit(second)));
        match client.query(&balance(bank, second)) {
            Ok(seen) => assert_eq!(seen.text(), "0"),
            Err(error) => assert_eq!(error.code, "40001"),
        }
        client.ok("rollback");

        client.ok("begin");
        [first, first, second, first].into_iter().for_each(|shard| drop(client.ok(&bank.deposit(shard))));
        client.ok("commit");
        let balances: [String; 2] = bank.balances();
        assert_eq!([&*balances[first], &*balances[second]], ["4", "2"]);
    });
}

#[test]
fn a_transaction_never_misses_the_rows_of_a_table_that_was_moved_since() {
    on_each_shard(&mut Bank::start(1), |bank, client, [first, _]| {
        let id: String = bank.accounts[first].clone();
        bank.admin.ok("create table late (id int primary key); insert into late select generate_series(1, 100)");
        client.ok("begin");
        (0..2).for_each(|_| drop(client.ok(&bank.deposit(first))));
        bank.admin.ok("alter table late set tier hot distributed by (id)");
        match client.query(&format!("select count(*) from late where id = {id}")) {
            Ok(count) => assert_eq!(count.text(), "1"),
            Err(error) => assert_eq!(error.code, "40001"),
        }
        client.ok("rollback");
        bank.admin.ok("drop table late");
    });
}

#[test]
fn triggers_and_routines_keep_their_savepoints_settings_and_views() {
    let mut bank = Bank::start(1);
    bank.admin.ok(
        "create table rate (id int primary key, n int) distributed globally; insert into rate values (1, 10);
         create table entry (account int references account, id bigserial, amount int check (amount < 100),
                             primary key (account, id)) distributed by (account) in tier hot;
         create function post() returns trigger language plpgsql as $$ declare factor int; begin
             select n into factor from rate where id = 1;
             update account set n = n + new.amount * factor where id = new.account;
             return null;
         end $$;
         create trigger post after insert on entry for each row execute function post();
         create function book(a int, amounts int[]) returns int language plpgsql as $$
         declare amount int; refused int := 0; begin
             foreach amount in array amounts loop
                 begin
                     insert into entry (account, amount) values (a, 1);
                     insert into entry (account, amount) values (a, amount);
                 exception when check_violation then refused := refused + 1;
                 end;
             end loop;
             return refused;
         end $$;
         create function epoch(a int) returns text language plpgsql set timezone = 'Asia/Tokyo' as $$ begin
             return (select to_timestamp(n)::text from account where id = a);
         end $$;
         create function old_balance(a int) returns bigint language plpgsql stable as $$ begin
             return (select n from account where id = a);
         end $$",
    );
    bank.wait_for_replicas("rate");
    on_each_shard(&mut bank, |bank, client, [first, _]| {
        let id: String = bank.accounts[first].clone();
        client.ok(&format!("begin; set local timezone = 'UTC'; {}", balance(bank, first)));
        assert_eq!(client.ok(&format!("select book({id}, '{{2, 500, 1}}')")).text(), "1");
        assert_eq!(client.ok(&format!("select epoch({id})")).text(), "1970-01-01 09:00:50+09");
        let epoch = format!("select to_timestamp(n)::text from account where id = {id}");
        assert_eq!(client.ok(&epoch).text(), "1970-01-01 00:00:50+00");
        let update = format!("update account set n = n + 1 where id = {id} returning n, old_balance(id)");
        assert_eq!(client.ok(&update).text(), "51,50");
        client.ok("commit");
        assert_eq!(bank.balances()[first], "51");
        assert_eq!(bank.admin.ok("delete from entry returning id").rows.len(), 4);
    });
}
