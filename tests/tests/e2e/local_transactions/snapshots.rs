//! Commits and snapshots across shards delay no transaction on other rows.

use super::{Shop, balance, deposit};

/// Commits 200 local transactions on the second accounts of both shards.
fn commit_on_other_rows(shop: &mut Shop) {
    let mut clients: Vec<_> = shop.customers.iter().map(|customer| (*customer, shop.server.connect())).collect();
    let counts = shop.count(|| {
        for (customer, client) in &mut clients {
            for _ in 0..100 {
                client
                    .ok(&format!("begin; update account set n = n + 1 where customer = {customer} and id = 2; commit"));
            }
        }
    });
    assert_eq!((counts.local, counts.handovers), (200, 0));
}

#[test]
fn stalled_reader_delays_no_commit() {
    let mut shop = Shop::start(2);
    let mut reader = shop.server.connect();
    reader.ok(&format!("begin read only; {}", balance(shop.customers[0])));
    commit_on_other_rows(&mut shop);
    shop.admin.ok("insert into note (body) values ('later')");
    shop.admin.ok("vacuum");
    // The other shard and the catalog shard join only now.
    assert_eq!(reader.ok("select sum(n) from account").text(), "0");
    assert_eq!(reader.ok("select count(*) from note").text(), "0");
}

#[test]
fn single_shard_snapshots_need_no_message() {
    let mut shop = Shop::start(2);
    let (customer, mut client) = (shop.customers[1], shop.server.connect());
    let counts = shop.count(|| {
        client.ok(&format!("begin read only; {}; commit", balance(customer)));
        client.ok(&format!("begin isolation level repeatable read; {}; commit", deposit(customer)));
    });
    assert_eq!((counts.local, counts.messages, counts.handovers), (2, 0, 0));
}

#[test]
fn query_over_all_shards_prepares_nothing() {
    let mut shop = Shop::start(2);
    let mut client = shop.server.connect();
    assert_eq!(shop.count(|| assert_eq!(client.ok("select count(*) from account").text(), "300")).prepares, 0);
}

/// The table is large enough for the column cache, which must add the commits that were logged above a snapshot.
#[test]
fn analytical_sums_balance_during_transfers() {
    let mut shop = Shop::start(2);
    shop.admin.ok("insert into account select c, i, 0 from generate_series(1, 100) c, generate_series(4, 260) i");
    let (mut writer, [from, to]) = (shop.server.connect(), [0, 1].map(|shard| deposit(shop.customers[shard])));
    let transfer = format!("begin; {}; {to}; commit", from.replace('+', "-"));
    let writing = std::thread::spawn(move || (0..100).for_each(|_| drop(writer.ok(&transfer))));
    let (mut reader, mut is_last) = (shop.server.connect(), false);
    while !is_last {
        is_last = writing.is_finished();
        assert_eq!(reader.ok("select sum(n) from account").text(), "0");
    }
    writing.join().expect("the transfers commit");
    assert_eq!(reader.ok(&balance(shop.customers[1])).text(), "100");
}
