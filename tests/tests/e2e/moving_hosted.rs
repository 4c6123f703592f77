//! `cairn move` as the administrator of a hosted PostgreSQL, who is not a superuser.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_tests::server::{binary, command};
use cairn_tests::{Client, Postgres, Server, eventually};

use crate::moving::assert_nothing_left;
use crate::shell::{fails, succeeds};
use crate::subscriptions::{until, url};

/// The application's tables belong to another role, and have everything that must not act twice on the way back.
const SHOP: &str = "create user app password 'other'; grant app to admin; grant create on schema public to app;
    create extension ltree; create table tag (path ltree primary key, uses int); insert into tag values ('a.b', 0);
    grant all on tag to app; set role app;
    create table customer (id serial primary key, name text not null, place int unique deferrable);
    create table purchase (customer int references customer on update cascade on delete cascade, n int, note json,
        twice int generated always as (n * 2) stored, primary key (customer, n)) partition by hash (n);
    create table purchase_0 partition of purchase for values with (modulus 2, remainder 0);
    create table purchase_1 partition of purchase for values with (modulus 2, remainder 1);
    create table address (customer int constraint home references customer on delete cascade, street json);
    alter table address replica identity full; comment on constraint home on address is 'kept';
    create table audit (id bigint generated always as identity primary key, name text);
    create function log() returns trigger language plpgsql as
        'begin insert into public.audit (name) values (new.name); return null; end';
    create trigger logged after insert on customer for each row execute function log();
    insert into customer (name, place) select 'first', n from generate_series(1, 5) n";

const TABLES: [&str; 5] = ["customer", "purchase", "address", "audit", "tag"];

fn hosted() -> Postgres {
    let postgres = Postgres::start();
    postgres.connect().ok("create user admin replication createrole createdb password 'secret'");
    Client::connect_as(postgres.port(), "admin", "postgres").unwrap().ok("create database shop");
    postgres
}

fn as_admin(postgres: &Postgres) -> Client {
    Client::connect_as(postgres.port(), "admin", "shop").unwrap()
}

fn mover(postgres: &Postgres, server: &Server, flags: &[&str]) -> Command {
    let (mut mover, from) = (command(&binary()), format!("postgres://admin:secret@127.0.0.1:{}/shop", postgres.port()));
    mover.args(["move", "--from", &from, "--to", &url(server.port())]);
    mover.arg("--pg-dump").arg(postgres.client_program("pg_dump").get_program()).args(flags);
    mover
}

/// Runs `work` while the application writes, and returns the number of its acknowledged transactions.
fn under_writes(mut client: Client, work: impl FnOnce()) -> u64 {
    let transaction = "begin read write; insert into customer (name) values ('new');
        insert into purchase select lastval, n, '{}' from currval('customer_id_seq') lastval, generate_series(1, 3) n;
        insert into address values (currval('customer_id_seq'), '[1]'); update customer set place = place + 1 where id <= 5;
        update tag set uses = uses + 1; delete from customer where id = currval('customer_id_seq') - 3 and id % 2 = 0 and id > 5;
        commit";
    let (commits, count) = (AtomicU64::new(0), |commits: &AtomicU64| commits.load(Ordering::Relaxed));
    std::thread::scope(|scope| {
        // The switch ends the session, or refuses its writes. A test that fails stops the server.
        let commits = &commits;
        scope.spawn(move || {
            while commits.load(Ordering::Relaxed) < 5000 && client.query(transaction).is_ok() {
                commits.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(std::time::Duration::from_millis(10));
            }
        });
        eventually(120, "the application writes", || count(commits) > 10);
        work();
    });
    count(&commits)
}

fn until_equal(leader: &mut Client, follower: &mut Client) {
    for table in TABLES {
        let query =
            format!("select count(*), md5(string_agg(r::text, '' order by r::text collate \"C\")) from {table} r");
        until(follower, &query, &leader.ok(&query).text());
    }
}

const ENFORCEMENT: &str =
    "select conrelid::regclass::text, pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint')
        from pg_constraint where contype = 'f'
    union all select tgname, tgenabled::text, null from pg_trigger where tgname = 'logged' order by 1, 2";

#[test]
fn to_cairn_and_back_under_writes() {
    let (mut postgres, mut server) = (hosted(), Server::start(&[]));
    as_admin(&postgres).ok(SHOP);
    let enforcement = as_admin(&postgres).ok(ENFORCEMENT).text();
    let report = succeeds(&mut mover(&postgres, &server, &["--check"]));
    assert!(
        report.contains("role app moves without its password") && !report.contains("admin moves without its"),
        "{report}"
    );
    let switch = |postgres: &Postgres, server: &Server, flag: &str| {
        let report = succeeds(&mut mover(postgres, server, &[flag]));
        println!("{report}");
        assert!(report.contains("are equal") && !report.contains("warning") && !report.contains("again"), "{report}");
        if flag == "--switch" {
            assert!(succeeds(&mut mover(postgres, server, &[flag])).contains("Already switched"));
        }
    };
    let mut commits = under_writes(Client::connect_as(postgres.port(), "app", "shop").unwrap(), || {
        succeeds(&mut mover(&postgres, &server, &[]));
        switch(&postgres, &server, "--switch");
    });
    let passwords = "select rolname, left(rolpassword, 5) from pg_authid where rolname in ('admin', 'app') order by 1";
    assert_eq!(server.connect().ok(passwords).text(), "admin,SCRAM;app,null");
    assert_eq!(as_admin(&postgres).err("begin read write; delete from address; commit"), "25006");

    // The way back applies each transaction once, whenever either side stops.
    commits += under_writes(server.connect(), || {
        postgres.restart();
        server.kill();
    });
    server.restart().unwrap();
    server.connect().ok(
        "update customer set id = -id where id in (select customer from purchase except select customer from address);
        truncate address; update purchase set n = n + 10",
    );
    until_equal(&mut server.connect(), &mut as_admin(&postgres));
    let late = "create table late (id int primary key, customer int references customer)";
    server.connect().ok(&format!("{late}; insert into late values (1, 1)"));
    fails(&mut mover(&postgres, &server, &["--switch-back"]), "has changed");
    as_admin(&postgres).ok(&format!("begin read write; {late}; commit"));
    commits += under_writes(server.connect(), || switch(&postgres, &server, "--switch-back"));

    let mut source = as_admin(&postgres);
    assert_eq!(source.ok("table late").text(), "1,1");
    assert!(source.ok("select uses from tag").value().parse::<u64>().unwrap() >= commits);
    assert_eq!(
        source.ok(ENFORCEMENT).text().replace("late,FOREIGN KEY (customer) REFERENCES customer(id),null;", ""),
        enforcement
    );
    source.ok("insert into customer (name) values ('last')");
    until_equal(&mut source, &mut server.connect());

    // The next phase sees no schema change in the restored triggers and keys.
    succeeds(&mut mover(&postgres, &server, &["--check"]));
    succeeds(&mut mover(&postgres, &server, &["--abort"]));
    assert_nothing_left(&mut as_admin(&postgres));
    assert_nothing_left(&mut server.connect());
}

#[test]
fn the_check_names_each_missing_privilege() {
    let (postgres, server) = (hosted(), Server::start(&[]));
    let (check, mut provider) =
        (|| mover(&postgres, &server, &["--check"]), Client::connect_to(postgres.port(), "shop").unwrap());
    provider.ok("alter role admin noreplication; create role app; create user reader;
        create function positive(int) returns bool language sql immutable as 'select $1 > 0';
        create table a (id int primary key check (positive(id))); alter table a owner to app;
        alter table a enable row level security, force row level security");
    let problems = fails(&mut check(), "cannot move yet");
    for part in ["ALTER ROLE admin REPLICATION", "GRANT app TO admin", "public.a forces row-level security"] {
        assert!(problems.contains(part), "{part}: {problems}");
    }
    provider.ok("alter role admin replication; grant app to admin; alter table a no force row level security");
    let problems = fails(&mut check(), "there would be no way back");
    assert!(problems.contains("which role app controls") && problems.contains("sessions of reader"), "{problems}");
    provider.ok("alter table a owner to admin; grant insert on a to reader;
        alter table a add up int references a");
    let enforcement = provider.ok(ENFORCEMENT).text();
    succeeds(&mut mover(&postgres, &server, &[]));
    let mut survivor = Client::connect_as(postgres.port(), "reader", "shop").unwrap();
    succeeds(&mut mover(&postgres, &server, &["--switch"]));
    assert_eq!(survivor.err("set cairn.replication_origin = 'x'; insert into a values (1)"), "25006");
    assert_eq!(provider.ok(ENFORCEMENT).text(), "");
    succeeds(&mut mover(&postgres, &server, &["--finish"]));
    assert_eq!(provider.ok(ENFORCEMENT).text(), enforcement);
    assert_nothing_left(&mut server.connect());
}
