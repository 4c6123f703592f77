//! Subqueries in expressions.

use cairn_sql_types::TypeId;

use crate::world::*;

#[test]
fn scalar() {
    let mut world = company();
    world.rows("SELECT name FROM emp WHERE sal = (SELECT max(sal) FROM emp)", &["cat"]);
    world.rows("SELECT d.id, (SELECT count(*) FROM emp e WHERE e.dept = d.id), (SELECT max(sal) FROM emp e WHERE e.dept = d.id) FROM dept d", &[
        "1|2|100.00", "2|3|250", "3|0|NULL",
    ]);
    world
        .rows("SELECT d.id, (SELECT e.name FROM emp e WHERE e.id = d.boss) FROM dept d", &["1|ann", "2|cat", "3|NULL"]);
    world.fails("SELECT (SELECT e.name FROM emp e WHERE e.dept = d.id) FROM dept d", "21000");
    world.fails("SELECT (SELECT id FROM emp)", "21000");
    world.rows(
        "SELECT CASE WHEN d.id > 2 THEN (SELECT e.name FROM emp e WHERE e.dept = d.id) ELSE 'many' END FROM dept d",
        &["many", "many", "NULL"],
    );
    world.rows(
        "SELECT d.id, (SELECT e.name FROM emp e WHERE e.dept = d.id ORDER BY e.id DESC LIMIT 1) FROM dept d",
        &["1|bob", "2|eve", "3|NULL"],
    );
    world.rows("SELECT e.name FROM emp e WHERE sal > (SELECT avg(sal) FROM emp f WHERE f.dept = e.dept)", &["cat"]);
    world.rows(
        "SELECT d.id, (SELECT d.name || e.name FROM emp e WHERE e.id = d.boss) FROM dept d WHERE d.id = 1",
        &["1|salesann"],
    );
    world.rows(
        "SELECT dept, (SELECT d.name FROM dept d WHERE d.id = e.dept) FROM emp e GROUP BY dept",
        &["1|sales", "2|dev", "NULL|NULL"],
    );
    world.rows("SELECT dept FROM emp GROUP BY dept HAVING count(*) > (SELECT 2)", &["2"]);
    world.rows("SELECT (SELECT count(*) + (SELECT count(*) FROM emp f WHERE f.dept = d.id AND f.id > d.boss) FROM emp e WHERE e.dept = d.id) FROM dept d", &["3", "5", "0"]);
}

#[test]
fn exists_and_in() {
    let mut world = company();
    world.rows("SELECT id FROM dept d WHERE EXISTS (SELECT 1 FROM emp e WHERE e.dept = d.id)", &["1", "2"]);
    world.rows("SELECT id FROM dept d WHERE NOT EXISTS (SELECT 1 FROM emp e WHERE e.dept = d.id)", &["3"]);
    world.rows(
        "SELECT id, EXISTS (SELECT 1 FROM emp e WHERE e.dept = d.id AND e.sal > 200) FROM dept d",
        &["1|f", "2|t", "3|f"],
    );
    world.rows("SELECT EXISTS (SELECT 1 FROM emp WHERE id = 0), NOT EXISTS (SELECT 1 FROM emp WHERE id = 0)", &["f|t"]);
    world.rows("SELECT id FROM dept WHERE id IN (SELECT dept FROM emp)", &["1", "2"]);
    // With a NULL among the candidates, NOT IN is never true.
    world.rows("SELECT id FROM dept WHERE id NOT IN (SELECT dept FROM emp)", &[]);
    world.rows("SELECT id FROM dept WHERE NOT (id = ANY (SELECT dept FROM emp WHERE dept IS NOT NULL))", &["3"]);
    world.rows("SELECT id FROM dept WHERE id NOT IN (SELECT id FROM dept WHERE id < 3)", &["3"]);
    world.rows("SELECT id, id IN (SELECT dept FROM emp) FROM dept", &["1|t", "2|t", "3|NULL"]);
    world.rows("SELECT id, id NOT IN (SELECT dept FROM emp WHERE dept IS NOT NULL) FROM dept", &["1|f", "2|f", "3|t"]);
    world.rows(
        "SELECT e.dept, e.dept IN (SELECT id FROM dept WHERE id > 1) FROM emp e WHERE id IN (11, 21, 31)",
        &["1|f", "2|t", "NULL|NULL"],
    );
    world.rows(
        "SELECT NULL::int IN (SELECT id FROM dept WHERE false), 1 <> ALL (SELECT id FROM dept WHERE false)",
        &["f|t"],
    );
    world.rows("SELECT name FROM emp WHERE sal > ALL (SELECT sal FROM emp WHERE dept = 1)", &["cat", "dan"]);
    world.rows("SELECT name FROM emp WHERE sal >= ALL (SELECT sal FROM emp)", &[]);
    world.rows("SELECT name FROM emp WHERE (dept, id) IN (SELECT id, boss FROM dept)", &["ann", "cat"]);
    world.rows(
        "SELECT d.id FROM dept d WHERE d.boss IN (SELECT e.id FROM emp e WHERE e.dept = d.id ORDER BY e.id LIMIT 1)",
        &["1", "2"],
    );
    world.rows(
        "SELECT d.id FROM dept d WHERE d.id = 3 OR EXISTS (SELECT 1 FROM emp e WHERE e.dept = d.id AND e.sal > 200)",
        &["2", "3"],
    );
    world.rows(
        "SELECT dept FROM emp GROUP BY dept HAVING max(id) IN (SELECT id FROM emp WHERE name < 'f')",
        &["1", "2"],
    );
    world.rows(
        "SELECT count(*) FROM emp e WHERE e.sal > 90 AND e.id IN (SELECT boss FROM dept UNION SELECT 12)",
        &["3"],
    );
}

#[test]
fn arrays_and_nesting() {
    let mut world = company();
    world.rows(
        "SELECT d.id, ARRAY(SELECT e.name FROM emp e WHERE e.dept = d.id ORDER BY e.name DESC) FROM dept d",
        &["1|{bob,ann}", "2|{eve,dan,cat}", "3|{}"],
    );
    world.rows("SELECT ARRAY(SELECT id FROM dept ORDER BY id)", &["{1,2,3}"]);
    world.rows(
        "SELECT d.id FROM dept d WHERE EXISTS (SELECT 1 FROM emp e WHERE e.dept = d.id AND NOT EXISTS \
         (SELECT 1 FROM emp f WHERE f.dept = d.id AND f.id > e.id AND f.sal IS NOT NULL AND f.sal < e.sal))",
        &["1", "2"],
    );
    world.rows("SELECT d.id, (SELECT sum(x) FROM (SELECT e.id AS x FROM emp e WHERE e.dept = d.id UNION ALL SELECT 1) s) FROM dept d", &["1|24", "2|67", "3|1"]);
    world.rows("SELECT d.id, (SELECT string_agg(name, ',' ORDER BY rn) FROM (SELECT name, row_number() OVER (ORDER BY id DESC) rn FROM emp WHERE dept = d.id) s WHERE rn <= 2) FROM dept d", &["1|bob,ann", "2|eve,dan", "3|NULL"]);
}

#[test]
fn numerics_from_any_source_join_their_subquery_results() {
    let mut world = company();
    // Computed for a whole column, then passed through a window row by row.
    world.rows(
        "SELECT id FROM dept d WHERE d.id::numeric IN (SELECT e.dept FROM emp e WHERE e.id > d.id LIMIT 9)",
        &["1", "2"],
    );
    // One scan populates the column cache while the other reads stored rows.
    world.table("price", &[("v", TypeId::NUMERIC)], &[], &[], &[&["0.00"], &["1.50"], &["-2.25"], &["2.50"]]);
    world.rows(
        "SELECT v, (SELECT count(*) FROM dept d WHERE d.id > p.v) FROM price p",
        &["0.00|3", "1.50|2", "-2.25|3", "2.50|1"],
    );
}

#[test]
fn equal_but_distinct_values_get_separate_subquery_results() {
    let mut world = company();
    let values = [
        (TypeId::NUMERIC, ["1.0", "1.00"]),
        (TypeId::FLOAT4, ["0", "-0"]),
        (TypeId::FLOAT8, ["0", "-0"]),
        (TypeId::BPCHAR, ["a", "a  "]),
        (TypeId::INTERVAL, ["1 day", "24:00:00"]),
        (TypeId::JSONB, ["1.0", "1.00"]),
    ];
    let rows = "FROM dept d WHERE o.v IS NOT NULL";
    let subqueries = [
        (format!("SELECT d.id {rows} ORDER BY 1 LIMIT 1"), 1),
        (format!("SELECT d.id {rows} ORDER BY 1 OFFSET 2"), 3),
        (format!("SELECT d.id {rows} ORDER BY 1 OFFSET (SELECT 2)"), 3),
        (format!("SELECT d.id {rows} ORDER BY 1 OFFSET 1 FETCH FIRST ROW WITH TIES"), 2),
        (format!("SELECT max(n) FROM (SELECT count(*) OVER () n {rows}) s"), 3),
        (format!("SELECT count(*) FROM (SELECT DISTINCT ON (d.id % 2) d.id {rows}) s"), 2),
        (format!("SELECT count(*) FROM (SELECT 1 {rows} EXCEPT ALL SELECT 1) s"), 2),
        (
            format!("WITH RECURSIVE r(n) AS (SELECT d.id {rows} UNION SELECT n % 4 + 1 FROM r) SELECT count(*) FROM r"),
            4,
        ),
    ];
    for (number, (ty, [a, b])) in values.into_iter().enumerate() {
        world.table(&format!("two{number}"), &[("v", ty)], &[], &[], &[&[a], &[b]]);
        for (subquery, answer) in &subqueries {
            let expected = [a, b].map(|value| format!("{value}|{answer}"));
            let text = format!("SELECT v, ({subquery}) FROM two{number} o ORDER BY format('%s', v)");
            world.rows(&text, &[&expected[0], &expected[1]]);
        }
    }
}

/// If LIMIT were recomputed for the subquery's domain, it could choose different rows than the outer query.
#[test]
fn rows_that_limit_has_chosen_among_equal_ones_are_chosen_once() {
    let mut world = company();
    let some = "(SELECT id FROM emp ORDER BY dept IS NULL LIMIT 2) o";
    let asked = "(SELECT max(d.id + o.id) FROM dept d) - o.id";
    for text in [
        format!("SELECT {asked} FROM {some}"),
        format!("SELECT (SELECT 0) + {asked} FROM {some}"),
        format!("SELECT s.x - o.id FROM {some}, LATERAL (SELECT max(d.id + o.id) x FROM dept d) s"),
    ] {
        world.rows(&text, &["3", "3"]);
        let plan = world.explain(&text);
        assert_eq!(plan.iter().filter(|line| line.contains(" on emp")).count(), 1, "{plan:#?}");
    }
}

#[test]
fn a_volatile_function_is_called_for_each_duplicate_row() {
    let mut world = company();
    let chance = "random() + e.dept";
    for subquery in [
        format!("SELECT {chance}"),
        format!("VALUES ({chance})"),
        format!("SELECT max({chance} + d.id) FROM dept d"),
        format!("SELECT sum({chance}) OVER () FROM dept LIMIT 1"),
        format!("SELECT (SELECT {chance})"),
        format!("SELECT x FROM (SELECT {chance} x) s"),
        format!("SELECT x FROM unnest(ARRAY[{chance}]) x"),
        format!("SELECT {chance} UNION ALL SELECT 0 WHERE false"),
        format!("WITH w(x) AS (SELECT {chance}) SELECT x FROM w"),
        format!("WITH w(x) AS (SELECT {chance}) SELECT x FROM w WHERE x = (SELECT x FROM w)"),
        format!("WITH w(x) AS (SELECT {chance}), u AS (SELECT x FROM w) SELECT (SELECT x FROM u)"),
    ] {
        for text in [
            format!("SELECT count(DISTINCT ({subquery})) FROM emp e WHERE dept = 2"),
            format!("SELECT count(DISTINCT x) FROM emp e, LATERAL ({subquery}) s(x) WHERE dept = 2"),
        ] {
            world.rows(&text, &["3"]);
        }
    }
    world.rows(
        "SELECT id FROM emp e WHERE 2 IN (SELECT e.dept FROM dept ORDER BY random() LIMIT 1)",
        &["21", "22", "23"],
    );
}

#[test]
fn a_volatile_condition_is_not_pushed_down() {
    let mut world = company();
    let (many, chance) = ("generate_series(1, 200)", "random() < 0.5");
    // If pushed down, each condition would keep all of its 200 rows or none.
    for rows in [
        format!(
            "(SELECT g / 1000 + 1 FROM {many} g) o(k) WHERE EXISTS (SELECT FROM dept d WHERE d.id = o.k AND {chance})"
        ),
        format!("dept d, {many} g WHERE d.id = 1 AND {chance}"),
        format!("(SELECT {many} FROM dept WHERE id = 1) s WHERE {chance}"),
        format!("(SELECT DISTINCT g % 200 FROM generate_series(1, 8000) g) s WHERE {chance}"),
        format!("(SELECT d.id FROM {many} g LEFT JOIN dept d ON d.id = 1 AND {chance}) s WHERE id IS NULL"),
    ] {
        world.rows(&format!("SELECT count(*) BETWEEN 1 AND 199 FROM {rows}"), &["t"]);
    }
    world.rows(&format!("SELECT min(n) FROM (SELECT count(*) OVER () n FROM {many}) s WHERE {chance}"), &["200"]);
}

#[test]
fn a_materialized_item_is_computed_once_for_its_rows_and_their_subqueries() {
    let mut world = company();
    for rows in ["SELECT random() FROM emp", "SELECT e.id % 2 FROM emp e LEFT JOIN dept d ON d.boss = e.id"] {
        let asked = "SELECT max(d.id) FROM dept d WHERE d.id > m.x";
        let text = format!("WITH m(x) AS MATERIALIZED ({rows}) SELECT count(({asked})) FROM m");
        world.rows(&text, &["6"]);
    }
}

#[test]
fn a_right_join_uses_outer_columns() {
    company().rows(
        "SELECT o.id, (SELECT count(*) * 10 + count(d.id) FROM dept d RIGHT JOIN emp e ON d.id = e.dept AND d.id = o.id) FROM dept o",
        &["1|62", "2|63", "3|60"],
    );
}
