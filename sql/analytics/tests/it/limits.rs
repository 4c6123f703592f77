//! LIMIT, OFFSET and FETCH FIRST with non-constant counts.

use crate::world::*;

#[test]
fn counts_come_from_subqueries() {
    let mut world = company();
    let ids = "SELECT id FROM emp ORDER BY dept, id";
    world.ordered(&format!("{ids} LIMIT (SELECT count(*) FROM dept) OFFSET (SELECT 1)"), &["12", "21", "22"]);
    world.ordered(&format!("{ids} LIMIT (SELECT NULL::int) OFFSET 4"), &["23", "31"]);
    world.ordered(&format!("{ids} LIMIT (SELECT 9223372036854775807) OFFSET 5"), &["31"]);
    world.ordered("SELECT id FROM (SELECT id FROM emp ORDER BY id DESC) s LIMIT (SELECT 2)", &["31", "23"]);
}

#[test]
fn counts_come_from_the_outer_row() {
    company().rows(
        "SELECT d.id, ARRAY(SELECT e.id FROM emp e ORDER BY 1 LIMIT d.boss / 10 OFFSET d.id) FROM dept d",
        &["1|{12}", "2|{21,22}", "3|{22,23,31}"],
    );
}

#[test]
fn a_negative_count_is_refused() {
    let mut world = company();
    for (clause, state) in [("LIMIT", "2201W"), ("OFFSET", "2201X")] {
        world.fails(&format!("SELECT id FROM emp {clause} -1"), state);
        world.fails(&format!("SELECT id FROM emp {clause} (SELECT -1)"), state);
        world.fails(&format!("SELECT ARRAY(SELECT id FROM emp {clause} 2 - d.id) FROM dept d"), state);
    }
}

#[test]
fn the_error_of_one_worker_is_reported_whichever_stops_first() {
    let mut world = company();
    for _ in 0..100 {
        world.fails("SELECT ARRAY(SELECT id FROM emp LIMIT 2 - d.id) FROM dept d", "2201W");
    }
}

#[test]
fn ties_follow_the_last_row_if_there_is_one() {
    let mut world = company();
    let after_one =
        |count: &str| format!("SELECT dept FROM emp ORDER BY 1 OFFSET 1 FETCH FIRST {count} ROWS WITH TIES");
    for (count, rows) in [(0, &[][..]), (1, &["1"]), (2, &["1", "2", "2", "2"])] {
        world.ordered(&after_one(&count.to_string()), rows);
        world.ordered(&after_one(&format!("(SELECT {count})")), rows);
    }
}

#[test]
fn a_volatile_count_is_one_for_all_rows() {
    let mut world = company();
    let any_row = "OFFSET floor(random() * (SELECT count(*) FROM emp)) LIMIT 1";
    for _ in 0..20 {
        world.rows(&format!("SELECT count(*) FROM (SELECT id FROM emp {any_row}) s"), &["1"]);
    }
    // The count is evaluated again for each outer row, even an identical one.
    for count in [any_row, "OFFSET floor(random() * 6) LIMIT 1"] {
        let outer = "(SELECT g / 1000 FROM generate_series(1, 100) g) d(id)";
        let inner = format!("SELECT e.id FROM emp e WHERE e.id > d.id {count}");
        let text = format!("SELECT count(*), count(DISTINCT s.id) > 1 FROM {outer}, LATERAL ({inner}) s");
        world.rows(&text, &["100|t"]);
    }
}
