//! Calls every built-in function with extreme arguments, under a memory quota and a timeout. No call may panic, exceed
//! the memory or leave a worker running.
//!
//! `CAIRN_FUNCTION_ROUNDS` (1) sets the number of calls per function, and `CAIRN_SEED` repeats them. In the first round
//! few calls get large values, and in later rounds all do.

use std::collections::BTreeMap;
use std::time::Instant;

use cairn_tests::{Client, number, seed};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

use super::{peak_memory, start, wait_for_workers};

/// Boundary values, separated by `;`, for the types that are listed before them.
const SMALL: &[(&str, &str)] = &[
    ("bool", "t;f"),
    ("int2", "0;1;-1;32767;-32768"),
    ("int4", "0;1;-1;2;30000;200000000;2147483647;-2147483648"),
    ("int8", "0;1;-1;30000;2147483648;9223372036854775807;-9223372036854775808"),
    ("oid xid cid regclass regtype regproc regrole regnamespace", "0;25;1259;4294967295"),
    ("float4", "0;-1.5;NaN;Infinity;3.4e38;1e-45"),
    ("float8", "0;0.5;NaN;-Infinity;1.7e308;-1e18;5e-324"),
    ("numeric", "0;1;-1.5;NaN;Infinity;1e38;1e-38;-9223372036854775808;5000"),
    ("money", "0;92233720368547758.07;-92233720368547758.08"),
    ("date", "infinity;-infinity;4713-01-01 BC;5874897-12-31"),
    ("time timetz", "00:00+15:59;24:00-15:59"),
    ("timestamp timestamptz", "infinity;-infinity;4713-01-02 BC;294276-12-30 23:59:59.999999"),
    ("interval", "0;1 microsecond;178000000 years;-2147483648 days;-2562047788:00:54.775807"),
    ("text varchar bpchar citext name", ";a;g;é日;%2147483647s;\\;(.*)*\\1;(a{255}){255};αντιθέτε;hex;day;UTC;9EEEE;J"),
    ("char", ";a"),
    ("bytea", ";a;\\xff00"),
    ("bit varbit", "1;0"),
    ("uuid", "ffffffff-ffff-ffff-ffff-ffffffffffff"),
    ("pg_lsn", "0/0;FFFFFFFF/FFFFFFFF"),
    ("xid8", "0;18446744073709551615"),
    ("tid", "(0,0);(4294967295,65535)"),
    ("pg_snapshot txid_snapshot", "1:1:;1:9223372036854775807:2"),
    ("inet cidr", "0.0.0.0/0;255.255.255.255;::/0;ffff::/128"),
    ("macaddr macaddr8", "ff:ff:ff:ff:ff:ff"),
    ("json jsonb", "null;1e1000;[];{\"a\": [1, {\"a\": null}]}"),
    ("jsonpath", "$;$.**.**;$[0 to 2147483647];$[-2147483648]"),
    ("xml", ";<a/>"),
    ("regconfig", "simple;greek;french"),
    ("regdictionary", "simple;greek_stem"),
    ("tsvector", ";a:1A,16383"),
    ("tsquery", "a;!a:* <16384> b"),
    ("hstore", ";a=>NULL"),
    ("ltree", ";a.b"),
    ("lquery", "*;!a{,2}.*{65535}"),
    ("ltxtquery", "a & !b*"),
    ("vector halfvec", "[0];[65504,1e-7]"),
    ("sparsevec", "{}/1;{1000000000:3e38}/1000000000"),
    ("point", "(0,0);(NaN,1e308)"),
    ("box lseg path polygon", "((0,0),(0,0));((-1e308,1),(1e308,Infinity))"),
    ("line", "{1,0,0};{1e308,1e-308,NaN}"),
    ("circle", "<(0,0),1>;<(1e308,0),1e308>"),
    ("int4range int8range numrange", "empty;(,);[-2147483648,2147483647)"),
    ("daterange tsrange tstzrange", "empty;[-infinity,infinity]"),
    ("int4multirange", "{};{(,0),[1,)}"),
    ("_int2 _float4 _float8 _numeric _oid", "{};{0,1,NULL};{{1,0},{0,1}}"),
    ("_int4 _int8", "{};{NULL};{2147483647};{10000,10000};[2147483646:2147483646]={1};[-2147483648:-2147483648]={1}"),
    ("_text _name _char _ltree _lquery", "{};{a,NULL};{2147483647};{{a,b},{c,d}}"),
];

/// Expressions for the text of large values. `list(f, s)` joins 20,000 formatted numbers with a separator.
const LARGE: &[(&str, &str)] = &[
    ("text bpchar citext bytea", "repeat('a', 60000)"),
    ("text bpchar citext bytea", "repeat('a', 2000000)"),
    ("text citext bytea", "'%' || repeat('a', 500000) || 'b'"),
    ("text", "repeat('a,', 1000000)"),
    ("text", "repeat('(', 60000)"),
    ("text", "repeat('(a?)', 2000)"),
    ("text", "repeat('9', 500000)"),
    ("text tsvector", "list('w%s:1', ' ')"),
    ("varbit", "repeat('1', 2000000)"),
    ("varbit", "repeat('1', 500000) || '0'"),
    ("numeric", "repeat('9', 130000)"),
    ("numeric", "'1.' || repeat('7', 16000)"),
    ("json jsonb", "'[' || list('[%s]', ',') || ']'"),
    ("json jsonb", "'{' || list('\"%s\": 1', ',') || '}'"),
    ("json jsonb", "repeat('[', 120) || repeat(']', 120)"),
    ("json", "'[' || list('%se100000', ',') || ']'"),
    ("jsonpath", "'$' || repeat('[0,0]', 60)"),
    ("jsonpath", "'$' || repeat('[*]', 100000)"),
    ("xml", "list('<a%s/>', '')"),
    ("tsquery", "repeat('w:* <-> ', 2000) || 'a'"),
    ("hstore", "list('%s=>1', ',')"),
    ("ltree", "repeat('a.', 60000) || 'a'"),
    ("lquery", "repeat('*.a.', 10000) || 'b'"),
    ("vector halfvec", "'[' || repeat('1,', 15999) || '1]'"),
    ("path polygon", "'(' || list('(%1$s,%1$s)', ',') || ')'"),
    ("int4multirange", "'{' || list('[%1$s0,%1$s5)', ',') || '}'"),
    ("_int4 _text _float8 _ltree _lquery", "'{' || list('%s', ',') || '}'"),
];

/// SQL expressions by type name.
type Samples = BTreeMap<&'static str, Vec<String>>;

fn small_samples() -> Samples {
    let of_type =
        |ty: &'static str, texts: &str| (ty, texts.split(';').map(|text| format!("'{text}'::\"{ty}\"")).collect());
    SMALL.iter().flat_map(|(types, texts)| types.split(' ').map(move |ty| of_type(ty, texts))).collect()
}

/// Stores the large values in tables, so that a call spends its time in the function.
fn large_samples(admin: &mut Client) -> Samples {
    admin.ok("create function list(text, text) returns text return (select string_agg(format($1, i), $2) from generate_series(1, 20000) i)");
    let mut samples = Samples::new();
    for (at, (types, text)) in LARGE.iter().enumerate() {
        for ty in types.split(' ') {
            admin
                .ok(&format!("create table {ty}_{at} as select ({text})::{ty} as v; grant select on {ty}_{at} to ann"));
            samples.entry(ty).or_default().push(format!("(table {ty}_{at})"));
        }
    }
    samples.insert("bit", samples["varbit"].clone());
    admin.ok("drop function list");
    samples
}

/// Returns the type of the argument for a parameter, which may be polymorphic.
fn argument_type(declared: &str, of_text: bool) -> &str {
    match declared {
        "any" | "anyelement" | "anynonarray" | "anycompatible" => {
            if of_text {
                "text"
            } else {
                "int4"
            }
        }
        "anyarray" | "anycompatiblearray" => {
            if of_text {
                "_text"
            } else {
                "_int4"
            }
        }
        "anyrange" => "int4range",
        "anymultirange" => "int4multirange",
        other => other,
    }
}

fn rows(client: &mut Client, query: &str) -> Vec<Vec<String>> {
    client.ok(query).rows.into_iter().map(|row| row.into_iter().map(Option::unwrap_or_default).collect()).collect()
}

#[test]
fn every_function_is_contained() {
    let mut random = StdRng::seed_from_u64(seed());
    let (server, mut ann) = start();
    let mut admin = server.connect();
    for extension in rows(&mut admin, "select name from pg_available_extensions") {
        admin.ok(&format!("create extension if not exists \"{}\"", extension[0]));
    }
    let (small, large) = (small_samples(), large_samples(&mut admin));
    let types = rows(&mut admin, "select oid, typname from pg_type");
    let types: BTreeMap<&str, &str> = types.iter().map(|row| (row[0].as_str(), row[1].as_str())).collect();
    let functions = rows(
        &mut admin,
        "select proname, proargtypes, prokind, provariadic not in (0, 2276) from pg_proc where proname not in ('pg_terminate_backend', 'pg_cancel_backend') order by oid",
    );
    ann.ok("set statement_timeout = 200");
    let (mut faults, mut answers) = (Vec::new(), 0);
    for round in 0..number("CAIRN_FUNCTION_ROUNDS", 1) {
        for function in &functions {
            let (is_large, of_text) = (round > 0 || random.random_ratio(1, 16), random.random::<bool>());
            let argument = |oid: &str| {
                let ty = argument_type(types.get(oid).copied().unwrap_or_default(), of_text);
                let samples = large.get(ty).filter(|_| is_large && random.random_ratio(2, 3)).or(small.get(ty));
                let other = if ty == "record" { "row(1, null::text)" } else { "null" };
                samples.and_then(|samples| samples.choose(&mut random)).map_or(other, String::as_str).to_owned()
            };
            let mut args: Vec<String> = function[1].split_whitespace().map(argument).collect();
            if let Some(last) = args.last_mut().filter(|_| function[3] == "t") {
                last.insert_str(0, "variadic ");
            }
            let rest = match function[2].as_str() {
                "a" => "from generate_series(1, 1000)",
                "w" => "over () from generate_series(1, 3)",
                _ => "limit 3",
            };
            let executor = if random.random_ratio(1, 4) { "analytics" } else { "auto" };
            let statement =
                format!("set cairn.executor = {executor}; select \"{}\"({}) {rest}", function[0], args.join(", "));
            // Resets the peak to the current size, where the kernel allows that.
            let _ = std::fs::write(format!("/proc/{}/clear_refs", server.pid()), "5");
            let (before, began) = (peak_memory(&server), Instant::now());
            match ann.query(&statement) {
                Ok(_) => answers += 1,
                Err(error) if error.code == "lost" => panic!("{statement}: {error}\n{}\n{faults:#?}", server.stderr()),
                Err(error) if error.code == "57014" => wait_for_workers(&server, &statement),
                // PostgreSQL also uses XX000 for some invalid arguments.
                Err(error) if error.message.contains("unexpectedly") || error.code == "CAIRN" => {
                    faults.push(format!("{statement}: {error}"))
                }
                Err(_) => {}
            }
            let growth = peak_memory(&server).saturating_sub(before);
            if growth >= 256 {
                faults.push(format!("{statement}: {growth} MiB"));
            }
            if growth >= 32 || began.elapsed().as_secs() >= 2 {
                println!("{statement}: {growth} MiB, {:?}", began.elapsed());
            }
        }
    }
    println!("{} functions, {answers} answers", functions.len());
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert!(answers > functions.len() / 2, "most calls should reach their function");
}
