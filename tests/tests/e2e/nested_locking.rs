//! Row locks and writes in subqueries and CTEs, under contention from another session.

use std::thread;

use cairn_tests::{Client, ENGINES, Server};

/// Common ways to take the next job from a queue. Each must return the first unlocked row.
const NEXT_JOB: [&str; 6] = [
    "select id from (select id from job order by id limit 1 for update skip locked) x",
    "with next as (select id from job order by id limit 1 for update skip locked) select id from next",
    "with next as (select id from job order by id limit 1 for update skip locked) \
     update job set taken = true from next where job.id = next.id returning job.id",
    "update job set taken = true where id = (select id from job order by id limit 1 for update skip locked) returning id",
    "delete from job using (select id from job order by id limit 1 for update skip locked) n where job.id = n.id \
     returning job.id",
    "select a.id from job a, job b, job c, job d where a.id = b.id and b.id = c.id and c.id = d.id order by 1 limit 1 \
     for update of a skip locked",
];

fn jobs(client: &mut Client, engine: &str) {
    client.ok("drop table if exists job");
    client.ok(&format!("create table job (id int primary key, taken bool not null default false) using {engine}"));
    client.ok("insert into job select generate_series(1, 9)");
}

#[test]
fn skip_locked_never_returns_a_locked_row() {
    let server = Server::start(&[]);
    let (mut holder, mut client) = (server.connect(), server.connect());
    for engine in ENGINES {
        jobs(&mut client, engine);
        for statement in NEXT_JOB {
            holder.ok("begin");
            holder.ok("select id from job where id = 1 for update");
            client.ok("begin");
            assert_eq!(client.ok(statement).value(), "2", "{engine}: {statement}");
            // The statement has locked row 2.
            assert_eq!(
                holder.ok("select id from job order by id limit 1 offset 1 for update skip locked").value(),
                "3"
            );
            client.ok("rollback");
            holder.ok("rollback");
        }
        let refused = "select id from (select id from job where id = 1 for update nowait) x";
        holder.ok("begin");
        holder.ok("update job set taken = true where id = 1");
        assert_eq!(client.err(refused), "55P03");
        holder.ok("rollback");
    }
}

#[test]
fn blocked_cte_sees_the_latest_rows_and_keeps_earlier_writes() {
    let server = Server::start(&[]);
    let (mut holder, mut client) = (server.connect(), server.connect());
    for level in ["read committed", "serializable"] {
        jobs(&mut client, "memtx");
        client.ok("drop table if exists log; create table log (id int)");
        holder.ok("begin");
        holder.ok("update job set taken = true where id = 1");
        let waiting = thread::spawn(move || {
            client.ok(&format!("begin isolation level {level}"));
            let both = "with noted as (insert into log values (1) returning id), \
                        seen as (select taken from job where id = 1 for update) select taken from seen, noted";
            let answer = client.ok(both).value().to_owned();
            client.ok("commit");
            (client, answer)
        });
        server.connect().until_one_waits(60);
        holder.ok("commit");
        let (back, answer) = waiting.join().expect("the waiting session");
        client = back;
        assert_eq!(answer, "t", "{level}");
        assert_eq!(client.ok("select count(*) from log").value(), "1", "{level}");
    }
}

#[test]
fn cursors_and_copies_lock_and_write_what_they_read() {
    let server = Server::start(&[]);
    let (mut holder, mut client) = (server.connect(), server.connect());
    jobs(&mut client, "memtx");
    client.ok("begin");
    client.ok("declare mine cursor for select id from job where id < 3 order by id for update");
    assert_eq!(client.ok("fetch 1 from mine").value(), "1");
    assert_eq!(holder.ok("select id from job order by id limit 1 for update skip locked").value(), "2");
    client.ok("commit");
    let (answers, failure) =
        client.run_copy("copy (select id from job order by id limit 2 for update) to stdout", None);
    assert!(failure.is_none() && answers.len() == 1, "{failure:?}");
    // A second cursor with the same name sees the updated rows.
    client.ok("update job set id = id + 10");
    client.ok("begin");
    client.ok("declare mine cursor for select id from job where id < 13 order by id for update");
    assert_eq!(client.ok("fetch 1 from mine").value(), "11");
    client.ok("rollback");
}
