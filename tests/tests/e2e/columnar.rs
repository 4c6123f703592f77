//! The analytics executor's columnar functions give the same values and errors as the kernels, which the short executor
//! calls. `tests/sql/columnar.sql` checks its window functions, aggregates and top-N filter against PostgreSQL.

use cairn_tests::{Client, Server, seed};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

/// Rows per group of generated rows. A query reads one group, so an error in another does not hide its values.
const ROWS: usize = 48;

/// Expressions over the columns of `generated`, separated by semicolons and line ends.
const EXPRESSIONS: &str = r#"
i + j; i - j; i * j; i / j; i % j; s + s; s * s; s / 3::int2; b + i; b * b; b / j; b % 7; mod(i, 5); -i; -s; abs(i)
abs(b); i & j; i | j; i::int2; b::int4; b::float8; i / nullif(j, 0); case when j <> 0 then i / j end; n + m; n - m
n * m; n / m; n / 3; 1 / n; n / nullif(m, 0) / 7; n % m; -n; abs(n); n < m; n = m; n / 7 >= m / 7; n / 3 + m; round(n)
round(n, 1); round(n, 5); round(n, -1); round(n, s % 4); trunc(n); trunc(n, 1); floor(n); ceil(n)
round(n / nullif(m, 0), 2); floor(n / 10); n::int4; n::int8; n::float8; (n / 3)::float8; n::numeric(6, 1)
n::numeric(30, 4); f + g; f - g; f * g; f / g; f * r; r + r; -f; abs(f); f < g; f = g; r >= f; r <> r; r::float8
floor(f); ceil(f); round(f); trunc(f); sqrt(f); sqrt(abs(f)); ln(f); log(abs(f) + 1); exp(f); f ^ g; power(abs(f), 0.5)
sin(f); cos(f); f::int4; f::int8; d + i; i + d; d - i; d - e; d::timestamp; d::timestamptz; p::date; z::date
p::timestamptz; z::timestamp; d + interval '1 month'; p - interval '1 year 2 days 3 hours'; z + interval '1 day'
z - interval '1 month'; date_bin('15 minutes', p, '2001-01-01'); to_char(date_trunc('month', p), 'YYYY-MM')
date_trunc('month', d)::date; z > d; d <= z; p = z; z <> p; z >= date '2010-01-01'; z at time zone 'Asia/Kathmandu'
p at time zone 'UTC'; z at time zone 'MSK'; i::text; b::varchar; s::varchar(1); i is distinct from j
t is not distinct from u; n is distinct from null; f is distinct from g; length(t); length(c); octet_length(t); lower(t)
upper(t); upper(c); t || u; c || '!'; btrim(t); ltrim(t); rtrim(t); c::text; left(t, s); right(t, s); substr(t, s)
substr(t, 2, s); substring(t from 0 for 3); split_part(t, ' ', s); split_part(t, u, 2); replace(t, 'a', u)
replace(t, '', 'x'); strpos(t, u); starts_with(t, u); md5(lower(t)); initcap(t); t like u; t not like '%a\_%'
t ilike '%AB%'; t ilike 'é_%'; c not ilike '%b _'; t ilike '%ς'; t ilike 'a\'; t ilike '%İ%'; t ~ '^a.*b'
t !~ '[[:upper:]]'; t ~* 'É|ab$'; c !~* 'b $'; t ~ '('; regexp_replace(t, '(a|ab)(b*)', '<\1>', 'g'); coalesce(i, j, 0)
coalesce(n, m); coalesce(t, u); coalesce(f, 1 / g); coalesce(i, 1 / j); nullif(n, m); nullif(t, u); greatest(i, j, 3)
least(i, null, j); greatest(n, m); least(n, 1.5); greatest(t, u); least(f, g); greatest(d, e); (i > j) is true
(i > j) is not false; n in (0, 1.5, null); i in (0, 1, 2, 3, 4, 5, 6, 7, 8); i = any ('{1,2,null}')
i not in (0, 1, 2, 3, 4, 5, 6, 7, null); c in ('a', 'b', 'ab ', 'c', 'd', 'e', 'f', 'g', ''); t = any ('{a,ab}')
i = any ('{}'); i <> all ('{1,2}'); i <> all ('{1,null}'); k -> 'a'; k ->> 'b'; k ->> u; k -> 0; k ->> -1; k -> 'c' ->> s::int
k #> '{c,0}'; k #>> '{c,-1,d}'; k #>> '{a,null}'; jsonb_extract_path_text(k, 'c', '1'); jsonb_typeof(k -> 'b')
jsonb_array_length(k -> 'c'); k @> '{"a": 1.0}'; k @> '{"b": "ab", "c": [{}]}'; k @> '"ab"'; k -> 'c' <@ '[1, 2, {"d": 3}]'
k @> (k - 'b'); k ? 'b'; k ? t; k ?| '{x,b,null}'; k ?& '{a,b}'; (k ->> 'a')::int; (k ->> 'b')::numeric; l -> 'a'; l ->> 'b'
l ->> 0; l #>> '{c,1}'; json_typeof(l); x[1]; x[s]; x[1 / j]; y[2]; w[2]; cardinality(x); array_length(x, 1)
array_lower(y, s - 1); array_upper(x, 2); i = any (x); 2 = any (x); s <> all (x); 1 / j = any (x); t = any (y); 'ab' = any (y)
n = any (w); x @> '{1}'; x @> '{}'; x <@ '{1,2,3,null}'; x && array[s::int]; y && '{a,B}'; y @> y; w @> '{1.0}'; p - d::timestamp
z - p; age(p, d); age(z, p); age(p); age(z); v + v; v - interval '1 day'; -v; v * f; i * interval '1 min'; v / g
v > interval '1 month'; p + v; z - v; d + v; justify_interval(v); coalesce(v, '0'); extract(epoch from v); extract(day from v)
date_part('second', v); extract(dow from v); to_char(p, 'FMDay, DDth Mon YYYY HH12:MI'); to_char(z, 'IYYY-IW TZ OF')
to_char(v, 'HH24:MI'); to_char(v, 'Day'); to_char(d, ''); to_timestamp(f); regexp_replace(t, 'a|', u); regexp_replace(t, 'b', '', '1')
substring(t from 'a(b)?'); regexp_substr(t, 'a+b'); regexp_count(t, 'b*'); regexp_like(t, 'b', 'i'); regexp_like(t, 'b', 'g')
(regexp_match(t, '(a)(B)?', 'i'))[2]; n::text; f::text; z::text; v::text; t::int; d::text::date; concat(t, ' ', i, n, null)
concat(c, i > j); t || i; d || u; (i > j) = (f > g); md5(t)::uuid < md5(u)::uuid; t::bytea = 'ab'
"#;

/// Queries over a group of rows, which is named `part`.
const AGGREGATIONS: &str = "
select string_agg(t, u), string_agg(t, ',' order by n desc, id), string_agg(t, null) filter (where i > 0) from part
select s, array_agg(i), array_agg(t order by f, id), array_agg(n), array_agg(v), array_agg(k) from part group by 1 order by 1
select array_agg(c), array_agg(md5(t)::uuid), array_agg(t::bytea), array_agg(i order by i) filter (where false) from part
select string_agg(t, ',' order by t), array_agg(t) from part where id < 0
select s, bool_and(i > 0), bool_or(n > m) filter (where j > 0), every(t < u) from part group by rollup (1) order by 1, 2, 3, 4
select i % 2, sum(v), avg(v) from part group by 1 order by 1
select floor(n / 1000), round(m, -3), count(*) from part group by 1, 2 order by 1, 2
select extract(year from d), extract(dow from z), count(*) from part group by rollup (1, 2) order by 1, 2, 3
";

const UNITS: [&str; 14] = [
    "year", "Quarter", "month", "week", "day", "doy", "dow", "isodow", "hour", "minute", "second", "epoch", "decade",
    "never",
];

/// A column's name and type, and its unusual values.
const COLUMNS: [(&str, &str, &[&str]); 22] = [
    ("s", "int2", &["0", "-1", "32767", "-32768"]),
    ("i", "int4", &["0", "-1", "2147483647", "-2147483648"]),
    ("j", "int4", &["0", "-1", "1073741824"]),
    ("b", "int8", &["0", "9223372036854775807", "-9223372036854775808"]),
    ("n", "numeric", &["0", "0.000", "NaN", "Infinity", "1e25", "-9223372036854775809", "1e-130", "99999.95", "1e40"]),
    ("m", "numeric", &["0", "-Infinity", "0.00000000000000000001", "123456789012345678901234.5", "10000"]),
    ("f", "float8", &["0", "-0", "NaN", "Infinity", "1e308", "1e-308", "2147483647.5", "9223372036854775808"]),
    ("g", "float8", &["0", "NaN", "-Infinity", "1e308", "1e-308"]),
    ("r", "float4", &["-0", "NaN", "3e38"]),
    ("d", "date", &["infinity", "-infinity", "0001-01-01 BC", "4714-11-24 BC", "5874897-12-31"]),
    ("e", "date", &["infinity", "0001-01-01"]),
    ("p", "timestamp", &["infinity", "-infinity", "0044-03-15 12:00 BC", "294276-12-31 23:59:59"]),
    ("z", "timestamptz", &["infinity", "2018-11-04 03:30+00", "2018-02-18 02:30+00", "1900-01-01 00:00+00"]),
    ("t", "text", &["", "ΟΔΟΣ", "İß", "a_b%"]),
    ("u", "text", &["", "%", "_b%", "\\"]),
    ("c", "char(14)", &[""]),
    ("k", "jsonb", &["null", r#""ab""#, r#"["ab", "b", 1]"#, "{}", r#"{"a": 1.00, "b": "\"\n", "c": {"0": null}}"#]),
    ("l", "json", &[r#" {"a": 1, "a" : [ 2 ]} "#, r#"{"x": "\u0000"}"#, r#"["\u00e9"]"#]),
    ("v", "interval", &["0", "178000000 years", "-1 mon 30 days", "2562047788 hours"]),
    ("x", "int4[]", &["{}", "{null}", "[0:1]={1,null}", "{{1,2},{3,4}}"]),
    ("y", "varchar[]", &["{}", "{null,ab}", "[-1:0]={a,ab}"]),
    ("w", "numeric[]", &["{}", "{NaN,null}"]),
];

/// Returns an ordinary value. Numerics have two decimal places if `is_uniform` is set.
fn ordinary(rng: &mut StdRng, ty: &str, is_uniform: bool) -> String {
    let reach = 10_i64.pow(rng.random_range(1..8));
    let number = rng.random_range(1..reach) * if rng.random_bool(0.3) { -1 } else { 1 };
    let date = format!("{}-{}-{}", rng.random_range(1995..2025), rng.random_range(1..13), rng.random_range(1..29));
    match ty {
        "int2" => (number.abs() % 9 + 1).to_string(),
        "int4" => (number % 40_000 + number.signum()).to_string(),
        "int8" => number.to_string(),
        "numeric" => format!("{number}e-{}", if is_uniform { 2 } else { rng.random_range(0..9) }),
        "float4" | "float8" => (number.abs() as f64 / reach as f64 * 8.0).to_string(),
        "date" => date,
        "json" | "jsonb" => {
            let text = ordinary(rng, "text", true);
            format!(r#"{{"a": {}, "b": "{text}", "c": [{}, {{"d": 3}}]}}"#, number % 3, number % 4)
        }
        "interval" => format!("{} months {} days {number} seconds", number % 14, number % 40),
        "int4[]" | "numeric[]" => format!("{{{},{},2}}", number % 3, number % 7),
        "varchar[]" => format!(r#"{{"{}","{}"}}"#, ordinary(rng, "text", true), ["a", "ab"][number as usize % 2]),
        "timestamp" | "timestamptz" => format!("{date} {}:{}:07.25", rng.random_range(0..24), rng.random_range(0..60)),
        _ => (0..rng.random_range(0..8)).map(|_| ["a", "ab", "B", " ", "É", "é"][rng.random_range(0..6)]).collect(),
    }
}

/// Returns the values of one column in a group. Group 0 has only ordinary values, group 1 also NULLs and mixed scales,
/// group 2 few distinct values, and the others also one unusual value.
fn column(rng: &mut StdRng, group: usize, ty: &str, unusual: &[&str]) -> Vec<String> {
    let value = |rng: &mut StdRng| match group > 0 && rng.random_bool(0.1) {
        true => "null".to_owned(),
        false => format!("'{}'", ordinary(rng, ty, group != 1)),
    };
    let mut values: Vec<String> = (0..ROWS).map(|_| value(rng)).collect();
    match group {
        0 | 1 => {}
        2 => (4..ROWS).for_each(|row| values[row] = values[rng.random_range(0..4)].clone()),
        _ => values[rng.random_range(0..3)] = format!("'{}'", unusual[rng.random_range(0..unusual.len())]),
    }
    values
}

fn outcome(client: &mut Client, query: &str) -> String {
    client.query(query).map_or_else(|failure| format!("ERROR {failure}"), |answer| answer.text())
}

#[test]
fn columnar_functions_agree_with_their_kernels() {
    // Each round adds a group with unusual values.
    let groups = 3 + cairn_tests::number("CAIRN_ROUNDS", 1) as usize;
    let rng = &mut StdRng::seed_from_u64(seed());
    let server = Server::start(&[]);
    let [mut short, mut analytics] = ["short", "analytics"].map(|executor| {
        let mut client = server.connect();
        client.ok(&format!("set cairn.executor = {executor}; set time zone 'America/Sao_Paulo'"));
        client
    });
    let definitions: Vec<String> = COLUMNS.iter().map(|(name, ty, _)| format!("{name} {ty}")).collect();
    let mut loader = server.connect();
    loader.ok(&format!("create table generated (id int primary key, {})", definitions.join(", ")));
    for group in 0..groups {
        let columns = COLUMNS.map(|(_, ty, unusual)| column(rng, group, ty, unusual));
        let row =
            |row: usize| format!("({}, {})", group * ROWS + row, columns.each_ref().map(|one| &*one[row]).join(", "));
        loader.ok(&format!("insert into generated values {}", (0..ROWS).map(row).collect::<Vec<_>>().join(", ")));
    }
    let of_unit = |unit: &str| {
        let calls = ["extract({unit} from {at})", "date_part('{unit}', {at})", "date_trunc('{unit}', {at})"];
        calls.map(|call| ["d", "p", "z"].map(|at| call.replace("{unit}", unit).replace("{at}", at)))
    };
    let listed = EXPRESSIONS.split([';', '\n']).filter(|text| !text.is_empty()).map(str::to_owned);
    let (mut compared, mut errors) = (0, 0);
    let expressions = listed.chain(UNITS.into_iter().flat_map(of_unit).flatten());
    let queries = expressions.map(|expression| format!("select {expression} from part order by id"));
    for query in queries.chain(AGGREGATIONS.trim().lines().map(str::to_owned)) {
        for first in (0..groups).map(|group| group * ROWS) {
            let part = format!("from (select * from generated where id >= {first} and id < {}) part", first + ROWS);
            let query = query.replace("from part", &part);
            let expected = outcome(&mut short, &query);
            assert_eq!(outcome(&mut analytics, &query), expected, "{query}");
            (compared, errors) = (compared + 1, errors + usize::from(expected.starts_with("ERROR")));
        }
    }
    assert!(errors > 0 && errors < compared / 3, "{errors} errors in {compared} queries");
}

#[test]
fn explain_analyze_names_what_runs_one_row_at_a_time() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table sale as
        select g % 7 as shop, (g / 8.0)::numeric(9, 2) as price, 'Item ' || g as title, date '2020-01-01' + g as day,
            jsonb_build_object('size', g) as attributes, array[g, 2] as tags
        from generate_series(1, 200) g");
    client.ok("set cairn.executor = analytics");
    let mut row_wise = |query: &str| {
        let plan = client.ok(&format!("explain analyze {query}")).rows;
        let mut lines = plan.into_iter().flatten().flatten();
        lines.find_map(|line| line.strip_prefix("Row-at-a-time: ").map(str::to_owned))
    };
    for columnar in [
        "select floor(price / 10), count(distinct shop), min(title), stddev(price) from sale group by 1",
        "select date_trunc('month', day), percentile_cont(0.5) within group (order by price) from sale group by 1",
        "select rank() over w, lag(title) over w, avg(price) over w from sale window w as (order by shop, day)",
        "select upper(left(title, 3)), extract(dow from day) from sale where title ilike '%m 1%' or title ~ '5$'",
        "select (attributes ->> 'size')::int from sale where attributes @> '{\"size\": 3}' or attributes ? 'size'",
        "select tags[1], cardinality(tags) from sale where shop = any (tags) or tags @> '{2}'",
        "select to_char(day, 'YYYY-MM'), avg(age(day, '2019-01-01') * 2) from sale group by 1",
        "select string_agg(regexp_replace(title, '[0-9]', ''), ','), array_agg(concat(shop, '!') order by day) from sale",
    ] {
        assert_eq!(row_wise(columnar), None, "{columnar}");
    }
    let query = "select json_agg(md5(lower(title))) from sale";
    assert_eq!(row_wise(query).as_deref(), Some("json_agg, md5"));
}
