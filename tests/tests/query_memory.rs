//! All large queries have one budget of memory.

use cairn_tests::{Server, eventually};

/// It has to hold all rows at once: 60 MB.
const WHOLE: &str = "select ntile(2) over (order by id desc) as half, pad from wide";

#[test]
fn queries_share_one_budget_and_go_to_disk_without() {
    let server = Server::start(&["instance.analytics.budget=300M"]);
    let mut client = server.connect();
    client.ok("create table wide as select id, repeat(md5(id::text), 10) as pad from generate_series(1, 200000) id");
    let whole = format!("select sum(half), max(length(pad)) from ({WHOLE}) halves");
    assert_eq!(client.ok(&whole).text(), "300000,320");

    // Cursors keep what they have until somebody reads on.
    let mut holders = Vec::new();
    let refused = loop {
        assert!(holders.len() < 10, "more than the budget is held");
        let mut holder = server.connect();
        match holder.query(&format!("begin; declare held cursor for {WHOLE}; fetch 1 from held")) {
            Ok(_) => holders.push(holder),
            Err(refused) => break refused,
        }
    };
    assert_eq!((refused.code.as_str(), holders.is_empty()), ("53200", false), "{refused}");

    let groups = "select count(*), sum(n) from (select pad, count(*) as n from wide group by pad) groups";
    assert_eq!(client.ok(groups).text(), "200000,200000");
    assert_eq!(client.ok("select count(*) from wide a join wide b using (pad)").value(), "200000");
    let last = client.ok("select id from wide where pad = (select max(pad) from wide)").text();
    assert_eq!(client.ok("select id from wide order by pad offset 199999").text(), last);

    drop(holders);
    eventually(30, "the memory is free again", || client.query(&whole).is_ok());
}
