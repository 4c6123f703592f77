//! A policy on the distribution key keeps a tenant's transactions on the tenant's shard.

use cairn_tests::Client;

use super::{Counts, NONE, Shop};

/// Statements that name no customer, with their results.
const STATEMENTS: [(&str, &str); 11] = [
    ("select n from account where id = 1", "0"),
    ("update account set n = n + 5 where id = 1 returning n", "5"),
    ("insert into account values (current_setting('app.customer')::int, 4, 1) returning id", "4"),
    (
        "insert into account select * from account where id = 4 on conflict (customer, id) do update set n = 2 returning n",
        "2",
    ),
    ("select count(*), sum(n) from account", "4,7"),
    ("select id from account where 1 / (id - 9) = 0 order by n desc limit 1", "1"),
    ("select sum(percent) from account join rate using (id)", "5"),
    ("select id from account a where not exists (select from account where n > a.n)", "1"),
    ("select n from account where id = 4 for update", "2"),
    ("delete from account where id > 3 returning id", "4"),
    ("update account set n = 0, customer = customer where n > 0 returning id", "1"),
];

#[test]
fn a_tenant_policy_causes_no_handovers() {
    let mut shop = Shop::start(2);
    shop.admin.ok("create role app login; grant all on account, rate to app;
        insert into account select c, 9, 0 from generate_series(101, 120) c; insert into rate values (2, 50);
        alter table account enable row level security; alter table rate enable row level security;
        create policy tenant on account using (customer = current_setting('app.customer')::int);
        create policy low on rate using (percent < 10)");
    for customer in shop.customers.clone() {
        let mut app = Client::connect_as(shop.server.port(), "app", "postgres").expect("a connection");
        app.ok(&format!("set app.customer = {customer}"));
        for (statement, expected) in STATEMENTS {
            let counts = shop.count(|| {
                app.ok("begin; select from account");
                assert_eq!(app.ok(statement).text(), expected, "{statement}");
                app.ok("commit");
            });
            assert_eq!(Counts { moves: 0, ..counts }, Counts { local: 1, ..NONE }, "{statement}");
        }
        assert_eq!(app.err("insert into account values (1, 5, 0)"), "42501");
        assert_eq!(app.err("update account set customer = 200"), "42501");
        assert_eq!(app.ok("delete from account where customer = 1").tag, "DELETE 0");
    }
    assert_eq!(shop.admin.ok("select count(*), sum(n) from account").text(), "320,0");
}
