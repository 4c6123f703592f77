//! Recursive queries whose recursive term reads a relation more than once.

use crate::world::*;

/// Builds a recursive query `r(i)` that starts at 1, with this recursive term and these preceding CTEs.
fn steps(items: &str, step: &str) -> String {
    format!("WITH RECURSIVE {items} r(i) AS (SELECT 1::bigint UNION ALL {step}) SELECT i FROM r")
}

#[test]
fn a_subquery_uses_the_last_step() {
    let mut world = company();
    let next = "SELECT min(id) FROM emp WHERE id > i + 5";
    for step in [
        format!("SELECT ({next}) FROM r WHERE i < 31"),
        format!("SELECT ({next}) FROM r WHERE ({next}) IS NOT NULL"),
        format!("SELECT ({next} AND random() < 2) FROM r WHERE i < 31"),
        format!("SELECT ({next} AND d.id = 1) FROM r JOIN dept d ON d.id = i % 10 WHERE i < 31"),
        "SELECT s.id FROM r, LATERAL (SELECT id FROM emp WHERE id > i + 5 ORDER BY id LIMIT 1) s".to_owned(),
    ] {
        world.ordered(&steps("", &step), &["1", "11", "21", "31"]);
    }
}

#[test]
fn an_item_of_the_step_is_read_twice() {
    let mut world = company();
    for how in ["", "MATERIALIZED", "NOT MATERIALIZED"] {
        let step = format!("(WITH x AS {how} (SELECT i FROM r) SELECT a.i + b.i FROM x a, x b WHERE a.i < 8)");
        world.ordered(&steps("", &step), &["1", "2", "4", "8"]);
    }
}

#[test]
fn every_step_sees_the_same_rows_of_an_item() {
    let mut world = company();
    let unmatched = "m AS MATERIALIZED (SELECT d.id, e.name FROM dept d FULL JOIN emp e ON e.dept = d.id),";
    world.ordered(&steps(unmatched, "SELECT i + 1 FROM r, m WHERE m.name IS NULL AND i < 4"), &["1", "2", "3", "4"]);
    let last = "SELECT i + 1 FROM r, m WHERE m.id IS NULL AND i < 4";
    world.ordered(&steps(unmatched, last), &["1", "2", "3", "4"]);
    world.rows(
        "WITH RECURSIVE m(x) AS (SELECT random()), r(i, x) AS (SELECT 1, NULL::float8 UNION ALL \
         SELECT i + 1, m.x FROM r, m WHERE i < 4) SELECT count(x), count(DISTINCT x) FROM r",
        &["3|1"],
    );
}

#[test]
fn recursive_queries_nest() {
    let mut world = company();
    let down_from = |first: &str| {
        format!(
            "WITH RECURSIVE q(j) AS (SELECT {first} UNION ALL SELECT (SELECT max(id) FROM dept WHERE id < j) FROM q \
             WHERE j > 1) SELECT count(*) FROM q"
        )
    };
    world.rows(&format!("SELECT o.id, ({}) FROM dept o", down_from("o.id")), &["1|1", "2|2", "3|3"]);
    world.ordered(&steps("", &format!("SELECT i + 1 FROM r WHERE i < ({})", down_from("3"))), &["1", "2", "3"]);
    world.fails(&steps("", &format!("SELECT i + ({}) FROM r WHERE i < 3", down_from("i::int"))), "0A000");
}
