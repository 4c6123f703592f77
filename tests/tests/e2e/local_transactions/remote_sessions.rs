//! The remote sessions that the clients of a core share.

use super::{Shop, balance, deposit};

#[test]
fn a_remote_block_needs_one_round_trip_more_than_it_has_statements() {
    let mut shop = Shop::start(2);
    let mut client = shop.server.connect();
    client.ok("listen stay");
    let (read, write) = (balance(1), deposit(1));
    let block = format!("begin; set local app.tenant = 1; {read}; savepoint s; {write}; release s; {write}; commit");
    client.ok(&block);
    assert_eq!(shop.count(|| drop(client.ok(&block))).messages, 4);
}

#[test]
fn idle_clients_share_one_remote_session_but_no_settings() {
    let mut shop = Shop::start(2);
    let query = "select current_setting('app.user', true), to_char(to_timestamp(n), 'HH24') from account \
                 where customer = 1 and id = 1";
    let mut clients = Vec::from_iter((0..40).map(|_| shop.server.connect()));
    for (number, client) in clients.iter_mut().enumerate().step_by(2) {
        client.ok(&format!("set app.\"user\" = {number}; set timezone = 'Asia/Tokyo'"));
    }
    let mut ask_all = |before: &str| {
        for (number, client) in clients.iter_mut().enumerate() {
            let expected = if number % 2 == 0 { format!("{number},09") } else { "null,00".to_owned() };
            assert_eq!(client.ok(&format!("{before}{query}")).text(), expected);
            client.ok("rollback");
        }
    };
    shop.admin.ok(query);
    assert_eq!(shop.count(|| ask_all("")).messages, 40);
    assert_eq!(shop.count(|| ask_all("begin; ")).messages, 0);
}
