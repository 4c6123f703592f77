//! Tests of which literals become parameters.

use super::parameterize;

fn lifted(text: &str) -> (String, String, Vec<String>) {
    let lifted = parameterize(text).unwrap_or_else(|| panic!("nothing lifted from {text}"));
    let texts = lifted.literals.iter().map(|literal| literal.text.clone()).collect();
    (lifted.text.clone(), lifted.kinds(), texts)
}

#[test]
fn values_become_parameters_with_their_kinds() {
    let (text, kinds, texts) =
        lifted("SELECT b FROM t WHERE a = 17 AND c > 1.5 and d='it''s' and e in (5000000000,-3);");
    assert_eq!(text, "SELECT b FROM t WHERE a = $1 AND c > $2 and d=$3 and e in ($4,$5)");
    assert_eq!(kinds, "4nu84");
    assert_eq!(texts, ["17", "1.5", "it's", "5000000000", "-3"]);
}

#[test]
fn pgbench_statements_share_their_texts() {
    let (text, ..) = lifted("UPDATE pgbench_accounts SET abalance = abalance + -4211 WHERE aid = 17;");
    assert_eq!(text, "UPDATE pgbench_accounts SET abalance = abalance + $1 WHERE aid = $2");
    let insert = "INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES (1, 2, 3, 4, CURRENT_TIMESTAMP);";
    assert_eq!(
        lifted(insert).0,
        "INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) VALUES ($1, $2, $3, $4, CURRENT_TIMESTAMP)"
    );
}

#[test]
fn literals_that_the_binder_needs_stay_in_the_text() {
    for text in [
        "select date '2020-01-01'",
        "select a::numeric(10,2) from t",
        "select a from t order by 1",
        "select cast(a as varchar(3)) from t",
        "select a[1] from t",
        "select interval '1' day",
        "select timestamp(3) '2020-01-01'",
    ] {
        assert_eq!(parameterize(text), None, "{text}");
    }
    assert_eq!(lifted("select a from t order by 2 limit 5").0, "select a from t order by 2 limit $1");
    // The ORDER BY list continues after a closing parenthesis.
    for text in [
        "select a, b from t order by abs(b), 1 desc",
        "select a, b from t order by (b), (1)",
        "select a from t order by b::numeric(5,1), 1",
        "select a from t order by case when b in (1) then 0 end, 'x'",
    ] {
        assert_eq!(parameterize(text), None, "{text}");
    }
    assert_eq!(
        lifted("delete from t where a in (select a from t order by abs(b), 1 limit 2) and c = 3").0,
        "delete from t where a in (select a from t order by abs(b), 1 limit $1) and c = $2"
    );
    assert_eq!(
        lifted("select a from t order by (select 5 + b from u), 1").0,
        "select a from t order by (select $1 + b from u), 1"
    );
    assert_eq!(lifted("select -1::text, 2").0, "select -1::text, $1");
}

#[test]
fn complex_statements_are_not_parameterized() {
    for text in [
        "select a from t where a = $1 and b = 2",
        "select 1; select 2",
        "select 1 -- one",
        "select /* one */ 1",
        "select E'a'",
        "select u&'a'",
        "select 'a'\n'b'",
        "select a + 1 from t group by a + 1",
        "select distinct a + 1 from t",
        "select 1 union select 2",
        "select 1 into t2",
        "create table t (a varchar(3))",
        "select 1x",
        "select 'open",
        "",
    ] {
        assert_eq!(parameterize(text), None, "{text}");
    }
}

#[test]
fn the_widest_negative_number_stays_in_the_text() {
    // The literal is an int4, but `-(-2147483648)` is an int8.
    assert_eq!(parameterize("select -2147483648"), None);
    assert_eq!(parameterize("select - 2147483648"), None);
}
