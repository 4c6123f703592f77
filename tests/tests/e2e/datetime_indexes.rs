//! Indexes and partitions under comparisons across `date`, `timestamp` and `timestamptz`.

use cairn_tests::Server;

const COLUMNS: [(&str, &str); 3] = [("d", "date"), ("ts", "timestamp"), ("tz", "timestamptz")];

/// Conditions on the column `@` and the value `#`.
const CONDITIONS: [&str; 9] = [
    "@ = #",
    "@ < #",
    "@ <= #",
    "# < @",
    "@ >= #",
    "@ in (#, #, null)",
    "@ = any (array[#, null])",
    "(@, id) > (#, 30)",
    "@ = # or id = 1",
];

#[test]
fn indexes_and_partitions_find_the_rows_of_a_full_scan() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    // A skipped hour, a repeated hour and a skipped day, each at midnight.
    for (zone, day) in
        [("America/Havana", "2024-03-10"), ("America/Havana", "2024-11-03"), ("Pacific/Apia", "2011-12-30")]
    {
        client.ok(&format!(
            "begin; set local timezone = '{zone}'; set local cairn.executor = short;
             create table t (id serial primary key, d date, ts timestamp, tz timestamptz);
             insert into t (d, ts, tz) select at, at, timestamptz '{day}' + n * interval '30 min'
                 from unnest(array[-49, -48, -3, -2, -1, 0, 1, 2, 3, 4, 47, 48, 49, 96]) n,
                     lateral (select timestamp '{day}' + n * interval '30 min' as at) own;
             insert into t (d, ts, tz) values ('infinity', 'infinity', 'infinity'),
                 ('-infinity', '-infinity', '-infinity'), (null, null, null);
             create index on t (d); create index on t (ts desc); create index on t (tz);
             create table p (like t) partition by range (ts); create table rest partition of p default;
             create table hour partition of p for values from ('{day}') to ('{day} 01:00'); insert into p table t"
        ));
        for ((column, _), (other, ty)) in COLUMNS.into_iter().flat_map(|own| COLUMNS.map(|other| (own, other))) {
            for form in CONDITIONS.iter().filter(|_| column != other) {
                let with = |value: &str| form.replace('@', column).replace('#', value);
                let condition = with(&format!("v.{other}"));
                let rows =
                    |table: &str, test: &str| format!("array(select id from {table} where {test} order by id + 0)");
                let (indexed, pruned) = (rows("t", &condition), rows("p", &condition));
                let scanned = rows("t", &format!("({condition})::int = 1"));
                let wrong =
                    client.ok(&format!("select * from t v where {indexed} <> {scanned} or {pruned} <> {scanned}"));
                assert_eq!(wrong.text(), "", "{condition} in {zone}");
                let plan =
                    client.ok(&format!("explain select * from t where {}", with(&format!("{ty} '{day}'")))).text();
                assert!(plan.contains(&format!("t_{column}_idx")), "{condition}: {plan}");
            }
        }
        client.ok("rollback");
    }
}
