//! Concurrent workers at the default isolation level. They take jobs with `SKIP LOCKED` and never retry.

use std::thread;

use cairn_tests::{Client, ENGINES, Server};

const WORKERS: usize = 4;
const JOBS: usize = 200;

/// Statements that take one job and return its id.
const TAKE: [&str; 5] = [
    "update job set taken = taken + 1 \
     where id = (select id from job where taken = 0 order by id limit 1 for update skip locked) returning id",
    "with next as (select id from job where taken = 0 order by id limit 1 for update skip locked) \
     update job set taken = taken + 1 from next where job.id = next.id returning job.id",
    "with next as (select id from job where taken = 0 order by priority desc, id limit 1 for update skip locked), \
     changed as (update job set taken = taken + 1 where id in (select id from next) returning id) \
     select id from changed",
    "select id from take_sql()",
    "select id from take_plpgsql() where id is not null",
];

const FUNCTIONS: &str = "
    create function take_sql() returns table (id int) language sql as $$
        with next as (select id from job where taken = 0 order by id limit 1 for update skip locked)
        update job set taken = taken + 1 from next where job.id = next.id returning job.id $$;
    create function take_plpgsql(out id int) language plpgsql as $$ begin
        select j.id into id from job j where taken = 0 order by j.id limit 1 for update skip locked;
        update job set taken = taken + 1 where job.id = take_plpgsql.id;
    end $$;
    create function log_change() returns trigger language plpgsql as $$ begin
        insert into event (job) values (new.id);
        return new;
    end $$";

/// Takes jobs until none is left, and returns how many.
fn work(mut client: Client, take: &str, in_block: bool) -> usize {
    let mut taken = 0;
    loop {
        let answer = if in_block {
            client.ok("begin");
            let answer = client.ok(take);
            client.ok("commit");
            answer
        } else {
            client.ok(take)
        };
        if answer.rows.is_empty() {
            return taken;
        }
        taken += 1;
    }
}

#[test]
fn each_job_is_taken_once_without_a_serialization_failure() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    for (engine, trigger) in [(ENGINES[0], None), (ENGINES[0], Some("before")), (ENGINES[1], Some("after"))] {
        client.ok(&format!(
            "drop schema public cascade; create schema public;
             create table job (id int primary key, priority int, taken int not null default 0) using {engine};
             create table event (id serial primary key, job int references job) using {engine}; {FUNCTIONS}"
        ));
        if let Some(time) = trigger {
            client.ok(&format!("create trigger log {time} update on job for each row execute function log_change()"));
        }
        for (take, in_block) in TAKE.into_iter().flat_map(|take| [(take, false), (take, true)]) {
            client
                .ok(&format!("truncate event, job; insert into job select n, n % 7 from generate_series(1, {JOBS}) n"));
            let workers = [(); WORKERS].map(|()| server.connect());
            let workers = workers.map(|worker| thread::spawn(move || work(worker, take, in_block)));
            let taken: usize = workers.into_iter().map(|worker| worker.join().expect(take)).sum();
            let counts = client.ok("select count(*), (select count(*) from event) from job where taken = 1").text();
            let events = if trigger.is_some() { JOBS } else { 0 };
            assert_eq!((taken, counts), (JOBS, format!("{JOBS},{events}")), "{engine}, {trigger:?}: {take}");
        }
    }
}

#[test]
fn upserts_of_one_row_with_a_trigger_queue_instead_of_failing() {
    let server = Server::start(&[]);
    let mut client = server.connect();
    client.ok("create table hits (id int primary key, n int, doubled int);
         create function double() returns trigger language plpgsql as $$ begin new.doubled = 2 * new.n; return new; end $$;
         create trigger double before insert or update on hits for each row execute function double()");
    let upsert = "insert into hits values (1, 1) on conflict (id) do update set n = hits.n + 1";
    thread::scope(|scope| {
        for mut worker in [(); WORKERS].map(|()| server.connect()) {
            scope.spawn(move || (0..50).for_each(|_| drop(worker.ok(upsert))));
        }
    });
    assert_eq!(client.ok("select n, doubled from hits").text(), "200,400");
}
