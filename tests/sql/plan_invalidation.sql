-- Prepared statements and PL/pgSQL follow the search path, the role, temporary tables and new objects.
create schema plan_a;
create schema plan_b;
create table plan_a.t (id int primary key, v text);
create table plan_b.t (id int primary key, v text);
insert into plan_a.t values (1, 'a');
insert into plan_b.t values (1, 'b');
set search_path = plan_a;
prepare by_key(int) as select v from t where id = $1;
prepare summary as select count(*), max(v) from t;
prepare add(int) as insert into t values ($1, current_schema) returning v;
prepare change as update t set v = v || '+' where id = 1 returning v;
prepare remove(int) as delete from t where id = $1 returning v;
execute by_key(1);
execute summary;
set search_path = plan_b;
execute by_key(1);
execute summary;
execute add(2);
execute change;
set search_path = plan_a;
execute remove(2);
execute by_key(1);
select * from plan_a.t order by id;
select * from plan_b.t order by id;

-- Every way to change the path.
begin;
set local search_path = plan_b;
execute by_key(1);
savepoint s;
set search_path = plan_a;
execute by_key(1);
rollback to s;
execute by_key(1);
commit;
execute by_key(1);
select set_config('search_path', 'plan_b', false);
execute by_key(1);
do $$ begin perform set_config('search_path', 'plan_a', false); end $$;
execute by_key(1);

-- Functions, types, sequences and regclass constants.
create function plan_a.f() returns text language sql as $$ select 'f of a' $$;
create function plan_b.f() returns text language sql as $$ select 'f of b' $$;
create type plan_a.e as enum ('x', 'y');
create type plan_b.e as enum ('y', 'x');
create sequence plan_a.s start 10;
create sequence plan_b.s start 20;
prepare others as select f(), 'x'::e < 'y'::e as less, nextval('s'), 't'::regclass = 'plan_a.t'::regclass as is_a;
execute others;
set search_path = plan_b;
execute others;

-- The result type must stay the same.
create table plan_a.shape (v int);
create table plan_b.shape (v text);
prepare shape as select v from shape;
set search_path = plan_a;
execute shape;
set search_path = plan_b;
execute shape;

-- A temporary table comes first.
create temp table t (id int primary key, v text);
insert into t values (1, 'temporary');
execute by_key(1);
set search_path = plan_b, pg_temp;
execute by_key(1);
set search_path = plan_b;
execute by_key(1);
drop table pg_temp.t;
execute by_key(1);

-- PL/pgSQL resolves names under the path of each call.
create function corpus.value_of(wanted int) returns text language plpgsql as $$
  begin return (select v from t where id = wanted); end $$;
select corpus.value_of(1);
set search_path = plan_a;
select corpus.value_of(1);
do $$ declare name text; wanted int := 1; begin
  foreach name in array array['plan_a', 'plan_b', 'plan_a'] loop
    perform set_config('search_path', name, true); raise notice '%', (select v from t where id = wanted); end loop; end $$;
-- A name that is a variable under one path is also a column under another.
create table plan_a.names (id int);
create table plan_b.names (id int, wanted int);
create function corpus.count_of(wanted int) returns bigint language plpgsql as $$
  begin return (select count(*) from names where id = wanted); exception when sqlstate '42702' then return -1; end $$;
select corpus.count_of(1);
set search_path = plan_b;
select corpus.count_of(1);

-- So does a trigger.
create table corpus.events (id int primary key, seen text);
create function corpus.look() returns trigger language plpgsql as $$
  begin new.seen := (select v from t where id = 1); return new; end $$;
create trigger look before insert on corpus.events for each row execute function corpus.look();
prepare event(int) as insert into corpus.events values ($1) returning seen;
execute event(1);
set search_path = plan_a;
execute event(2);

-- "$user" follows the role, also from one superuser to another.
create role plan_a superuser;
create role plan_b superuser;
set search_path = "$user";
set role plan_a;
execute by_key(1);
set role plan_b;
execute by_key(1);
reset role;
set session authorization plan_a;
execute by_key(1);
reset session authorization;

-- The same DDL means something else for another role.
create table corpus.owned (id int);
set role plan_a;
set search_path = corpus;
alter table owned owner to current_user;
set role plan_b;
alter table owned owner to current_user;
select relowner::regrole from pg_class where oid = 'owned'::regclass;
reset role;
drop table owned;

-- A view is read with the current privileges of its owner.
create role plan_readers;
create role plan_owner in role plan_readers;
grant usage on schema plan_a to plan_readers;
grant select on plan_a.t to plan_readers;
create view through as select v from plan_a.t;
alter view through owner to plan_owner;
prepare through as select * from through;
execute through;
revoke plan_readers from plan_owner;
execute through;
drop view through;

-- Literals keep the value that they had at PREPARE; parameters and stable functions follow the session.
create table moments (id int primary key, at timestamptz, day date);
insert into moments values (1, '2020-01-01 00:00+00', '2020-01-02'), (2, '2020-01-01 00:00+09', '2020-02-01');
prepare at_midnight as select id from moments where at = '2020-01-01 00:00';
prepare on_day as select id from moments where day = '01/02/2020';
prepare at_given(timestamptz) as select id from moments where at = $1;
set timezone = 'Asia/Tokyo';
set datestyle = 'ISO, DMY';
execute at_midnight;
execute on_day;
execute at_given('2020-01-01 00:00');
select id from moments where at = '2020-01-01 00:00';
select id from moments where day = '01/02/2020';
-- A literal of a row type is not shared between time zones.
create type stamp as (at timestamptz);
select extract(epoch from (stamp '(2020-01-01)').at);
reset timezone;
select extract(epoch from (stamp '(2020-01-01)').at);

-- Stored definitions keep their values under other settings.
set datestyle = 'SQL, DMY';
set timezone = 'Asia/Tokyo';
set search_path = plan_a;
create table corpus.dated (id int primary key, day date default '01/02/2020' check (day < '02/02/2020'));
create view corpus.fixed as select date '01/02/2020' as day, timestamptz '2020-01-01' as at, nextval('s') as next;
set datestyle = 'ISO, MDY';
reset timezone;
set search_path = plan_b;
insert into corpus.dated (id) values (1) returning day;
select * from corpus.fixed;

deallocate all;
set search_path = corpus;
set client_min_messages = warning;
drop schema plan_a, plan_b cascade;
drop role plan_a, plan_b, plan_owner, plan_readers;
