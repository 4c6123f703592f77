//! A cached plan is reused only by runs for which it is valid.

use cairn_sql_types::TypeId;

use crate::world::*;

/// Runs one query with each set of parameters. Asserts its rows or SQLSTATE, and the number of cacheable plans made so
/// far.
#[track_caller]
fn steps(world: &mut World, text: &str, types: &[TypeId], steps: &[(&[&str], &str, u64)]) {
    let prepared = world.prepare(text, types).unwrap();
    world.execute(&prepared, steps[0].0).unwrap();
    for (params, answer, plans) in steps {
        let given = world
            .execute(&prepared, params)
            .map_or_else(|error| error.state().as_str().to_owned(), |rows| rows.join(";"));
        assert_eq!((&*given, prepared.query.plans_made() - 1), (*answer, *plans), "{text} {params:?}");
    }
}

#[test]
fn other_parameters_get_their_own_answers_from_one_plan() {
    let mut world = company();
    let mut twice = |text, first, second| {
        let each: [(&[&str], _, _); 3] = [(&["1"], first, 1), (&["2"], second, 1), (&["1"], first, 1)];
        steps(&mut world, text, &[TypeId::INT4], &each);
    };
    twice("SELECT e.name FROM emp e JOIN dept d ON d.id = e.dept WHERE d.id = $1 ORDER BY 1", "ann;bob", "cat;dan;eve");
    twice("SELECT sum(id * $1), count(*) FILTER (WHERE dept = $1) FROM emp", "120|2", "240|3");
    twice("SELECT x FROM (VALUES ($1), ($1 + 1)) v (x) ORDER BY 1", "1;2", "2;3");
    twice("SELECT generate_series(0, $1)", "0;1", "0;1;2");
    twice("SELECT lag(id, $1) OVER (ORDER BY id) FROM dept", "NULL;1;2", "NULL;NULL;1");
    twice("WITH w AS (SELECT id FROM emp WHERE dept = $1) SELECT count(*) FROM w a, w b", "4", "9");
    twice("SELECT (SELECT count(*) FROM emp e WHERE e.dept = d.id + $1 - 1) FROM dept d ORDER BY id", "2;3;0", "3;0;0");
    twice(
        "WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE n < $1) SELECT n FROM r",
        "0;1",
        "0;1;2",
    );
    twice("SELECT id FROM dept WHERE id = $1 UNION ALL SELECT $1 * 10 ORDER BY 1", "1;10", "2;20");
}

#[test]
fn planning_assumptions_are_rechecked() {
    let mut world = company();
    let (int, two) = ([TypeId::INT8], [TypeId::INT4; 2]);
    let limited: [(&[&str], _, _); 5] =
        [(&["1"], "1", 1), (&["1"], "1", 1), (&["2"], "1;2", 2), (&["-1"], "2201W", 3), (&["NULL"], "1;2;3", 4)];
    steps(&mut world, "SELECT id FROM dept ORDER BY id LIMIT $1", &int, &limited);
    let gated: [(&[&str], _, _); 5] =
        [(&["1"], "3", 1), (&["2"], "3", 1), (&["-1"], "0", 2), (&["0"], "22012", 3), (&["1"], "3", 4)];
    steps(&mut world, "SELECT count(*) FROM dept WHERE 10 / $1 > 0", &int, &gated);
    let framed: [(&[&str], _, _); 3] = [(&["1"], "1;3;5", 1), (&["1"], "1;3;5", 1), (&["2"], "1;3;6", 2)];
    steps(&mut world, "SELECT sum(id) OVER (ORDER BY id ROWS $1 PRECEDING) FROM dept", &int, &framed);
    // The conjunct common to both arms is factored out.
    let text = "SELECT id FROM emp WHERE dept = $1 AND name < 'b' OR dept = $2 AND name > 'd' ORDER BY id";
    steps(&mut world, text, &two, &[(&["1", "1"], "11", 1), (&["2", "2"], "22;23", 1), (&["1", "2"], "11;22;23", 2)]);
}

/// Whether a condition above an outer join also applies to the other side depends on its result for NULL.
#[test]
fn values_that_the_optimizer_evaluated_are_rechecked() {
    let text = "SELECT id FROM (SELECT d.id, e.dept FROM dept d LEFT JOIN emp e ON e.dept = d.id) j \
                WHERE coalesce(dept, $1) = 0 ORDER BY id";
    steps(&mut company(), text, &[TypeId::INT4], &[(&["1"], "", 1), (&["2"], "", 1), (&["0"], "3", 2)]);
}

#[test]
fn plans_that_depend_on_volatile_values_are_not_cached() {
    let text = "SELECT id FROM dept ORDER BY id LIMIT 1 + (random() * 0)::int";
    steps(&mut company(), text, &[], &[(&[], "1", 1), (&[], "1", 2)]);
}

#[test]
fn parameters_that_leave_many_more_rows_get_another_plan() {
    let mut world = company();
    let numbers: Vec<String> = (0..2000).map(|number| number.to_string()).collect();
    let rows: Vec<[&str; 2]> = numbers.iter().map(|number| [&**number, &**number]).collect();
    let rows: Vec<&[&str]> = rows.iter().map(|row| &row[..]).collect();
    world.table("many", &[("id", TypeId::INT4), ("n", TypeId::INT4)], &["id"], &[], &rows);
    // This scan populates the column cache.
    world.rows("SELECT sum(n) FROM many", &["1999000"]);
    let text = "SELECT count(*) FROM many a JOIN many b ON a.id = b.id WHERE a.n < $1";
    steps(&mut world, text, &[TypeId::INT4], &[(&["100"], "100", 1), (&["110"], "110", 1), (&["1900"], "1900", 2)]);
}
