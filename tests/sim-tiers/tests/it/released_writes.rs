//! The released functions for remote writes, which the server itself does not call.

use std::rc::Rc;

use cairn_sim_tiers::campaign::scripted;
use cairn_sim_tiers::script;
use cairn_sim_tiers::swarm::Swarm;
use cairn_sim_tiers::time::MILLI;
use cairn_sim_tiers::world::COORDINATOR;
use cairn_sql_exec::backend::ConnectInfo;
use cairn_sql_exec::client::{Formats, NullClient};
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepare::prepare_one;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_plpgsql::remote_writes::{insert_with_triggers, stage_with_triggers, write_with_triggers};
use cairn_sql_session::Session;
use cairn_sql_types::Datum;

const SCHEMA: &str = "create table t (id int primary key, n int) distributed by (id) in tier hot; \
    create function bump() returns trigger language plpgsql as 'begin new.n := new.n + 100; return new; end'; \
    create trigger bump before insert or update on t for each row execute function bump()";

fn rows(values: &[&[i32]]) -> Vec<Vec<Datum>> {
    values.iter().map(|row| row.iter().copied().map(Datum::Int4).collect()).collect()
}

fn assert_rows(actual: &[Vec<Datum>], expected: &[&[i32]]) {
    assert_eq!(format!("{actual:?}"), format!("{:?}", rows(expected)));
}

fn begin(session: &mut Session, text: &str) -> Result<Rc<Prepared>, Failure> {
    session.backend_mut().begin_statement()?;
    Ok(prepare_one(session.backend_mut(), text, &[])?)
}

async fn write_selected(session: &mut Session, text: &str, given: &[&[i32]]) -> Result<Vec<Vec<Datum>>, Failure> {
    let (write, backend) = (begin(session, text)?, session.backend_mut());
    Ok(backend.remote.write_selected_rows(backend, &write, rows(given), &[], None).await?.rows)
}

async fn call_all(mut session: Session) -> Result<(), Failure> {
    session.simple_query("begin; select from t", &mut NullClient).await?;
    let (insert, formats) = (begin(&mut session, "insert into t values (1, 1), (2, 2)")?, Formats::default());
    let options = ResultOptions { formats: &formats, rows_max: None, describe: false, alone: false };
    let done = write_with_triggers(session.backend_mut(), &insert, &[], options, None, &mut NullClient).await?;
    assert!(matches!(done, Completed::Tag(tag) if tag.parts().1 == Some(2)));

    let update = begin(&mut session, "update t set n = n + 1 returning *")?;
    assert_rows(&stage_with_triggers(session.backend_mut(), &update, &[], None).await?, &[&[1, 202], &[2, 203]]);

    let table = update.statement().and_then(|own| own.target()).expect("it is a write");
    session.backend_mut().begin_statement()?;
    assert_eq!(insert_with_triggers(session.backend_mut(), table, &[1, 0], &rows(&[&[7, 3]]), None).await?, 1);

    // These fire no triggers.
    let inserted = write_selected(&mut session, "insert into t values (0, 0) returning n", &[&[4, 4], &[5, 5]]).await?;
    assert_rows(&inserted, &[&[4], &[5]]);
    let joined = "update t set n = 0 from t o where false returning t.n, o.id";
    assert_rows(&write_selected(&mut session, joined, &[&[4, 40, 9], &[6, 60, 9]]).await?, &[&[40, 9]]);
    assert_rows(&write_selected(&mut session, "delete from t returning n", &[&[5]]).await?, &[&[5]]);
    session.simple_query("commit", &mut NullClient).await
}

#[test]
fn released_functions_write_remote_tables() {
    scripted(Swarm::fixed(2, 0, MILLI), |run| {
        let mut admin = script::Session::open(run, COORDINATOR);
        admin.ok(run, SCHEMA);
        let (user, database) = (admin.ok(run, "select current_user"), Some(admin.ok(run, "select current_database()")));
        let core = run.leader_of(COORDINATOR).and_then(|node| node.core()).expect("a leader");
        let done = run.wait_for(async move {
            let (settings, origin, cancel) = Default::default();
            let info = ConnectInfo { user, database, settings, origin, process: 999_999, cancel };
            call_all(Session::open(core, info).expect("a session")).await
        });
        done.expect("the writes end").expect("the writes succeed");
        assert_eq!(admin.ok(run, "select string_agg(n::text, ' ' order by id) from t"), "202 203 107 40");
    });
}
