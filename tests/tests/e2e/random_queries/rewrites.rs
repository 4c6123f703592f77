//! Random statements whose answers depend on row order, on the number of evaluations, on guards and on key types.
//! Each has exactly one answer, and none may fail.

use rand::Rng;
use rand::prelude::IndexedRandom;
use rand::rngs::StdRng;

use super::tables::MANY;

/// Types that can be compared with each other.
const KEY_FAMILIES: [&[&str]; 2] =
    [&["smallint", "int", "bigint", "numeric", "numeric(8,2)", "float8"], &["text", "varchar(8)", "char(6)"]];

/// Conditions on `child`. They serve as index predicates too, and some almost imply others.
const CONDITIONS: [&str; 10] = [
    "done",
    "not done",
    "done is not true",
    "not (done is true)",
    "done is null",
    "n > 1",
    "n >= 1",
    "n <> 0",
    "n is not null",
    "(n in (1, 2) or done)",
];

fn pick<'a>(rng: &mut StdRng, choices: &[&'a str]) -> &'a str {
    choices.choose(rng).expect("choices")
}

/// Generates the statements that create the tables and functions.
pub(crate) fn schema(rng: &mut StdRng) -> Vec<String> {
    let family = KEY_FAMILIES.choose(rng).expect("families");
    let (parent_key, child_key) = (pick(rng, family), pick(rng, family));
    let mut statements = vec![
        "create sequence s".to_owned(),
        format!("create table parent (id int primary key, k {parent_key}, m int, a int, b int)"),
        "insert into parent select g, nullif(g % 23, 7) * 50, g % 4 from generate_series(1, 30) g".to_owned(),
        format!("create table child (id int primary key, k {child_key}, n int, done bool)"),
        format!(
            "insert into child select g, g % 1009, nullif(g % 5, 4), nullif(g % 3, 2) = 0 \
             from generate_series(1, {MANY}) g"
        ),
        "create index on child (k)".to_owned(),
    ];
    for column in ["k", "id"] {
        statements.push(format!("create index on child ({column}) where {}", pick(rng, &CONDITIONS)));
    }
    for (name, result) in [("first_child", "int"), ("children", "setof int")] {
        let (options, order) = (pick(rng, &["stable", "stable strict", "stable", "volatile"]), order(rng));
        statements.push(format!(
            "create function {name}({child_key}) returns {result} {options} language sql \
             as 'select id from child where k = $1 order by {order}'"
        ));
    }
    statements.push(format!(
        "create function child_key({parent_key}) returns {child_key} immutable language sql as 'select $1::{child_key}'"
    ));
    statements.push("create function zero(int) returns int immutable language sql as 'select $1 - $1'".to_owned());
    statements
}

/// Generates a statement. It never depends on an earlier one.
pub(crate) fn statement(rng: &mut StdRng) -> String {
    match rng.random_range(0..10) {
        0..5 => order_dependent(rng),
        5 | 6 => volatile(rng),
        7 | 8 => guarded(rng),
        _ => {
            let (join, condition) = (pick(rng, &["join", "left join", "right join"]), pick(rng, &CONDITIONS));
            format!("select count(*), sum(c.id) from parent p {join} child c on p.k = c.k where {condition}")
        }
    }
}

/// Generates a total order of `child`.
fn order(rng: &mut StdRng) -> &'static str {
    pick(rng, &["id desc", "n, id desc", "done desc, id", "id % 7, id", "n nulls first, -id"])
}

/// Generates a query for the row `p` whose only column, `x`, has a defined order.
fn ordered_rows(rng: &mut StdRng, depth: usize) -> String {
    if depth == 0 {
        let (condition, order) = (pick(rng, &CONDITIONS), order(rng));
        return match rng.random_range(0..6) {
            0 => "select x from children(child_key(p.k)) x".to_owned(),
            1 => "select x from unnest(array[40, p.id, null, 3, p.m]) x".to_owned(),
            _ => format!("select id x from child where k = p.k and {condition} order by {order}"),
        };
    }
    let inner = ordered_rows(rng, depth - 1);
    match rng.random_range(0..9) {
        0 => format!("select x from ({inner}) r where x % 3 <> {}", rng.random_range(0..3)),
        1 => format!("select x from ({inner}) r {}", pick(rng, &["limit 3", "offset 1", "offset 0", "limit p.m"])),
        2 => format!("select coalesce((select -q.id from parent q where q.id = x % 50), x) x from ({inner}) r"),
        3 => format!("select x + {} over ()::int x from ({inner}) r", pick(rng, &["row_number()", "lag(x)"])),
        4 => format!("with w as {} ({inner}) select x from w", pick(rng, &["", "materialized"])),
        5 => format!("({inner}) union all ({})", ordered_rows(rng, 0)),
        6 => format!("select generate_series(x + 1, x, -1) x from ({inner}) r"),
        7 => format!("select x from ({inner}) r where x % 2 = 0 or exists (select from parent where id = x % 50)"),
        _ => format!(
            "select x + y x from ({inner}) r, lateral (select id y from parent where m = x % 5 order by -id limit 2) l"
        ),
    }
}

fn order_dependent(rng: &mut StdRng) -> String {
    let depth = rng.random_range(0..4);
    let rows = ordered_rows(rng, depth);
    let aggregate = pick(rng, &["array_agg(x)", "jsonb_agg(x)", "string_agg(x::text, ',')", "json_agg(r)"]);
    match rng.random_range(0..8) {
        0 | 1 => format!("select id, (select {aggregate} from ({rows}) r) from parent p"),
        2 | 3 => format!("select id, array({rows}) from parent p"),
        4 => format!("select id, (select x from ({rows}) r limit 1), first_child(child_key(k)) from parent p"),
        5 => format!("select id, v from parent p left join lateral (select {aggregate} v from ({rows}) r) l on true"),
        6 => format!("select {aggregate} from (select * from parent order by m, -id) p, lateral ({rows}) r"),
        _ => {
            let clause = pick(rng, &["group by child_key(k)", "order by first_child(child_key(k)) limit 9"]);
            format!("select distinct first_child(child_key(k)) from parent {clause}")
        }
    }
}

/// Generates a statement that has a fixed answer only if each of its coin flips is evaluated once.
fn volatile(rng: &mut StdRng) -> String {
    let flip = pick(rng, &["floor(random() * 2)::int", "(nextval('s') % 2)::int"]);
    let coin = match rng.random_range(0..4) {
        0 => format!("(select {flip})"),
        1 => format!("(select {flip} + p.id * 0)"),
        _ => flip.to_owned(),
    };
    let rows = format!("child p where id < 300 and {}", pick(rng, &CONDITIONS));
    match rng.random_range(0..9) {
        0 => format!("select count(*) from {rows} and ({coin}, 0) < (1, id)"),
        1 => format!("select count(case {coin} when 0 then 1 when 1 then 1 end), sum(zero({coin})) from {rows}"),
        2 => format!(
            "select count(*) from {rows} and {coin} {}",
            pick(rng, &["in (0, 1)", "= any (select m from parent)"])
        ),
        3 => format!("select count(*) from (select {coin} x from {rows}) r where x = 0 or x = 1"),
        4 => format!("select string_agg({coin}::text, '' order by {coin}::text) ~ '^0*1*$' from {rows}"),
        5 => {
            format!("select count(*) from child where id {} (select {flip} + 1) or k = '500'", pick(rng, &["=", "in"]))
        }
        6 => format!("select count(distinct x) from parent, rows from (abs({flip}), generate_series(0, m)) r (x, y)"),
        7 => format!(
            "select n, rank({flip} * 999) within group (order by id) in (1, count(*) + 1) from {rows} group by n"
        ),
        _ => {
            format!("update parent p set (a, b) = (select x, x from (select {coin} x offset 0) r) returning id, a = b")
        }
    }
}

/// Generates a query that divides by `n` only where that is not zero.
fn guarded(rng: &mut StdRng) -> String {
    let guard = pick(rng, &["n <> 0", "n > 0", "n in (1, 3)"]);
    let division = pick(
        rng,
        &["12 / n > 4", "(select max(m) / n from parent) > 1", "12 / n not in (select a.m + 3 from parent a)"],
    );
    let (test, condition) = (pick(rng, &["id < 400", "id % 20 < 2"]), pick(rng, &CONDITIONS));
    let rows = format!("child where {test} and {condition}");
    match rng.random_range(0..6) {
        0 => format!("select count(*) from {rows} and {division} and {guard}"),
        1 => format!("select count(*) from {rows} and (not {guard} or {division})"),
        2 => format!("select {guard} and {division}, count(*) from {rows} group by 1"),
        3 => format!(
            "select distinct bool_and({division}) filter (where {guard}) {} from {rows}",
            pick(rng, &["", "over ()"])
        ),
        4 => format!("select count(*) from (select n from {rows} and n + n + n + n > 0 offset 0) r where {division}"),
        _ => format!("select count(case when {guard} then {division} end) from {rows}"),
    }
}
