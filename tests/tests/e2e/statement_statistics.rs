//! `pg_stat_statements` and the write counters. The corpus cannot cover them, because its sessions share one server.

use cairn_tests::{Client, Server, frames};

fn entries(client: &mut Client, condition: &str) -> String {
    let query = format!(
        "select string_agg(concat_ws(' ', calls, rows, query), E'\\n' order by query collate \"C\") \
         from pg_stat_statements where {condition}"
    );
    client.ok(&query).value().to_owned()
}

#[test]
fn statements_are_normalized_and_reset() {
    let mut server = Server::start(&[]);
    let mut client = server.connect();
    assert_eq!(client.err("select * from pg_stat_statements"), "42P01");
    assert_eq!(client.err("select pg_stat_statements_reset()"), "42883");
    client.ok("create schema ext; create extension pg_stat_statements schema ext; set search_path = public, ext");
    client.ok("create table t (id int primary key, s text)");
    client.ok("select ext.pg_stat_statements_reset()");
    client.ok("insert into t values (1, 'a')");
    client.ok("INSERT INTO t /* again */ VALUES (-2, 'b'); insert into t values (3, $$c$$)");
    assert!(client.run_extended("insert into t values (4, 'd');", None).1.is_none());
    assert_eq!(client.err("insert into t values (1, 'a')"), "23505");
    client.ok("begin; update t set s = 'x' where id > 0; commit");
    client.ok("select id, s::varchar(5) from t order by 2, 1 limit 3");
    client.ok("prepare p as delete from t where id = $1");
    client.ok("execute p(1); execute p(9)");
    let expected = "1 0 begin\n1 0 commit\n2 1 delete from t where id = $1\n4 4 insert into t values ($1, $2)\n\
                    1 3 select id, s::varchar(5) from t order by 2, 1 limit $1\n\
                    1 3 update t set s = $1 where id > $2";
    assert_eq!(entries(&mut client, "query !~ 'pg_stat|^prepare'"), expected);
    let writes = "select concat_ws(' ', n_tup_ins, n_tup_upd, n_tup_del) from pg_stat_user_tables";
    assert_eq!(client.ok(writes).value(), "4 3 1");

    client.ok("select pg_sleep(0.02); select pg_sleep(0.04)");
    let times = "select min_exec_time >= 20 and max_exec_time >= 40 and toplevel \
                 and abs(total_exec_time - min_exec_time - max_exec_time) < 1e-6 \
                 and abs(mean_exec_time - min_exec_time - stddev_exec_time) < 1e-3 \
                 from ext.pg_stat_statements where query = 'select pg_sleep($1)'";
    assert_eq!(client.ok(times).value(), "t");
    assert_eq!(client.ok("select count(query) = 0 and count(*) > 5 from pg_stat_statements(false)").value(), "t");

    client.ok("select pg_stat_statements_reset(queryid => queryid) from pg_stat_statements where query like 'insert%'");
    client.ok("insert into t values (5, 'e')");
    assert_eq!(entries(&mut client, "query ~ '^(insert|begin)'"), "1 0 begin\n1 1 insert into t values ($1, $2)");

    client.ok("create view top as select query from pg_stat_statements");
    server.terminate();
    server.restart().expect("the server restarts");
    let mut client = server.connect();
    assert_eq!(client.ok("select count(*) from top").value(), "0");
    assert!(client.ok("select pg_get_viewdef('top')").value().contains("ext.pg_stat_statements"));
    assert_eq!(client.err("drop extension pg_stat_statements"), "2BP01");
    client.ok("drop extension pg_stat_statements cascade");
    for gone in ["top", "ext.pg_stat_statements", "pg_stat_statements_info"] {
        assert_eq!(client.err(&format!("select * from {gone}")), "42P01");
    }
}

#[test]
fn other_roles_statements_are_hidden() {
    let server = Server::start(&[]);
    let mut admin = server.connect();
    admin.ok(
        "create role ann login; create role bob login in role ann; create role eve login in role pg_read_all_stats",
    );
    admin.ok("grant create on database postgres to ann");
    let connect = |role| Client::connect_as(server.port(), role, "postgres").expect("the role logs in");
    let (mut ann, mut bob, mut eve) = (connect("ann"), connect("bob"), connect("eve"));
    assert_eq!(ann.err("create extension pg_stat_statements"), "42501");
    admin.ok("create extension pg_stat_statements");
    assert_eq!(ann.err("select pg_stat_statements_reset()"), "42501");
    admin.write(&frames::query("grant execute on function pg_stat_statements_reset to ann")).expect("it is sent");
    let messages = admin.read_to_ready().expect("the server answers");
    assert!(messages.iter().any(|message| String::from_utf8_lossy(&message.body).contains("no privileges were")));
    assert_eq!(eve.err("select pg_stat_reset()"), "42501");

    ann.ok("select 1 as secret");
    bob.ok("set role ann");
    bob.ok("select 2 as secret");
    bob.ok("reset role");
    for view in ["pg_stat_statements", "pg_stat_statements(true)", "cairn_statement"] {
        let query = format!(
            "select query || ' ' || (queryid is null) from {view} where userid = 'ann'::regrole and rows = 2 and calls = 2"
        );
        for reader in [&mut admin, &mut eve] {
            assert_eq!(reader.ok(&query).value(), "select $1 as secret false", "{view}");
        }
        assert_eq!(bob.ok(&query).value(), "<insufficient privilege> true", "{view}");
    }
    assert_eq!(entries(&mut ann, "query like '%secret'"), "2 2 select $1 as secret");
}
