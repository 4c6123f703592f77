//! The work of a statement that needs few rows does not depend on the size of its tables.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_short::{Statistics, TableStatistics, plan_with};
use cairn_sql_testkit::*;
use cairn_sql_types::TypeId;
use cairn_txn::Isolation;

/// The units of work that each statement may take. A scan of the smaller database's orders takes more.
const BUDGET: u64 = 600;

/// Statements and their row counts. Each customer has five orders, and each order has two lines.
const STATEMENTS: [(&str, u64); 22] = [
    ("select * from orders order by placed limit 5 offset 900", 5),
    ("select * from orders where (1 > 0 or placed = 9) and (2 < 1 or customer = 7) order by id limit 3", 3),
    ("select (select count(*) from orders where c.id < 0 or customer = c.id) from customer c where id = 7", 1),
    (
        "select (select id from orders where c.id > 0 or customer = 7 order by id limit 1) from customer c where id = 7",
        1,
    ),
    (
        "select * from orders o join customer c on c.id = o.customer \
         where c.id = 7 and o.placed > 0 or c.id = 8 and o.placed < 0",
        5,
    ),
    ("select exists (select from orders o join line l on l.amount = o.id where l.orders = -1 and o.customer <> 3)", 1),
    ("select * from orders where customer = 7 or id = 3", 6),
    ("select * from orders where (customer, id) > (7, 36) order by customer, id limit 10", 10),
    ("select * from orders order by placed desc limit 5", 5),
    ("select min(placed), max(placed) from orders", 1),
    (
        "select * from line l join orders o on o.id = l.orders join customer c on c.id = o.customer \
         join orders other on other.customer = c.id join line m on m.orders = other.id where l.id = 9",
        10,
    ),
    ("select * from customer c left join orders o on o.customer = c.id and o.placed < 0 where c.id < 4", 4),
    ("select (select count(*) from orders where customer = c.id) from customer c order by id limit 10", 10),
    ("select * from customer c where exists (select from orders where customer = c.id) order by id limit 10", 10),
    ("select * from orders where customer in (select id from customer where id between 3 and 4)", 10),
    (
        "select * from customer c, lateral (select * from orders where customer = c.id order by id desc limit 2) o \
         where c.id in (1, 2, 3)",
        6,
    ),
    ("select * from orders a join orders b on b.placed between a.placed and a.placed + 4 where a.id = 20", 5),
    ("select * from (select customer, count(*) from orders group by customer) totals where customer = 7", 1),
    (
        "select * from (select customer, rank() over (partition by customer order by id) from orders) r where customer = 7",
        5,
    ),
    ("with every as (select id from orders union all select id from line) select * from every where id = 5", 2),
    (
        "with recursive up as (select id, parent from customer where id = 100 \
         union all select c.id, c.parent from customer c join up on c.id = up.parent where up.id > 1) select * from up",
        7,
    ),
    ("update line set amount = 0 from orders o where o.id = line.orders and o.customer = 7", 10),
];

fn shop(customers: u32) -> World {
    let mut world = World::new();
    let tables = [
        ("customer", ["id", "parent", "region"], vec![], "n / 2, n % 5", 1),
        ("orders", ["id", "customer", "placed"], vec![vec!["customer", "id"], vec!["placed"]], "n / 5, n", 5),
        ("line", ["id", "orders", "amount"], vec![vec!["orders"]], "n / 2, n % 100", 10),
    ];
    for (name, columns, indexes, values, per_customer) in tables {
        let columns = columns.map(|column| (column, TypeId::INT4, true)).to_vec();
        world.table(NewTable { name, columns, key: vec!["id"], indexes, ..NewTable::default() });
        for first in (0..customers * per_customer).step_by(100) {
            let numbers = format!("generate_series({first}, {first} + 99)");
            world.sql(&format!("insert into {name} select n, {values} from {numbers} n")).unwrap();
        }
    }
    world
}

struct Sampled<'w>(&'w World);

impl Statistics for Sampled<'_> {
    fn of(&self, table: &Arc<Table>) -> Arc<TableStatistics> {
        let World { shard, catalog, .. } = self.0;
        Arc::new(TableStatistics::sample(table, catalog, shard.engines(), shard.newest()))
    }
}

#[test]
fn ten_times_the_rows_take_no_more_work() {
    for customers in [200, 2_000] {
        let mut world = shop(customers);
        world.limits.rows_visited_max = Some(BUDGET);
        for (text, rows) in STATEMENTS {
            let statement = world.bind(text, &[]).unwrap().statement;
            let plan = plan_with(&statement, &world.catalog, world.options, &Sampled(&world)).expect(text);
            let mut txn = world.begin(Isolation::Serializable);
            let answer = world.execute(&mut txn, &plan, &[]);
            world.shard.abort(txn);
            let count = answer.map(|answer| answer.count).map_err(|stop| format!("{stop:?}"));
            assert_eq!(count, Ok(rows), "{customers} customers: {text}\n{}", plan.explain().join("\n"));
        }
    }
}
