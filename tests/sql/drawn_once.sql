-- A statement runs again after each call of a function in PL/pgSQL or of a large object. What it has drawn on the way is drawn once.
create sequence s;
create table n (id int primary key, v bigint);
insert into n select g, 0 from generate_series(1, 5) g;
create table log (i bigint);
create function logged(x bigint) returns bigint language plpgsql as $$ begin insert into log values (x); return x; end $$;
create function said(x text) returns text language plpgsql as $$ begin return x; end $$;
create function next_too(x bigint) returns text language plpgsql as $$ begin return x || ' ' || nextval('s'); end $$;
select logged(nextval('s'));
select logged(nextval('s')), logged(nextval('s')), currval('s');
select nextval('s'), next_too(0), nextval('s'), next_too(currval('s')), lastval();
select id, logged(nextval('s')) from n order by id;
select logged(logged(nextval('s')) + nextval('s'));
select count(*), sum(i) from log;
select said(random()::text)::float8 between 0 and 1, length(said(gen_random_uuid()::text)), said(clock_timestamp()::text)::timestamptz >= now();
select count(distinct x) from (select said(gen_random_uuid()::text) x from generate_series(1, 40)) z;
-- Writes
update n set v = logged(nextval('s'));
select min(v), max(v), currval('s') from n;
create table item (id serial primary key, word text);
insert into item (word) values (said('a')), (said('b')), (said('c'));
insert into item (word) select said(id::text) from n order by id;
insert into item (word) values (said(gen_random_uuid()::text)) returning id, length(word);
select count(*), min(id), max(id) from item;
truncate log;
-- in one place
do $$ begin delete from n where random() < 0.5 and logged(id) > 0; end $$;
select (select count(*) from n) + (select count(*) from log);
-- Inside a function
create function inner_draw() returns bigint language plpgsql as $$ declare x bigint; begin x := logged(nextval('s')); perform logged(nextval('s')); return logged(nextval('s')) - x; end $$;
select inner_draw();
do $$ begin perform said(random()::text); end $$;
-- Large objects
select lo_from_bytea(4711, uuid_send(gen_random_uuid()));
select nextval('s'), length(lo_get(4711)), nextval('s'), lo_unlink(4711);
-- Locks and settings
select pg_advisory_lock(4711), said('x'), said('y');
select pg_advisory_unlock(4711);
select pg_try_advisory_lock(4711), pg_advisory_unlock(4711), said('x');
select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid();
select count(*) from (select pg_advisory_lock(4714), pg_advisory_lock(4714)) z;
select pg_advisory_unlock(4714), said('x'), pg_advisory_unlock(4714), pg_advisory_unlock(4714);
select pg_advisory_lock(4714);
select pg_advisory_unlock(4714), 1 / (id - id) from item;
select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid();
select pg_advisory_lock(4714), pg_advisory_unlock(4714), pg_advisory_unlock_all(), pg_advisory_lock(4714);
select pg_advisory_unlock(4714);
select pg_advisory_lock(4714);
begin;
declare c cursor for select pg_advisory_unlock(4714);
fetch c;
select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid();
commit;
select set_config('drawn.a', 'kept', false), said('x');
select set_config('drawn.a', 'lost', false), 1 / (id - id) from item;
select count(*) from (select nextval('s')) z;
show drawn.a;
create function careful() returns text language plpgsql as $$ begin begin perform 1; perform 1 / 0; exception when others then null; end; return current_setting('drawn.a'); end $$;
select set_config('drawn.a', 'before', false), careful();
show drawn.a;
-- What a stage has asked for stays when a later part begins again.
select lo_from_bytea(4711, 'abc');
-- in one place
with a as materialized (select set_config('drawn.b', 'kept', false), pg_advisory_lock(4712), logged(1)) insert into item (word) select 'x' from a returning length(lo_get(4711));
-- in one place
show drawn.b;
-- in one place
select pg_advisory_unlock(4712), lo_unlink(4711);
-- The argument of a STRICT function in SQL
create function twice(x bigint) returns bigint strict language sql as 'select x * 2';
create function or_none(x bigint) returns bigint strict language sql as 'select coalesce(x, -1)';
select setval('s', 100);
select twice(nextval('s')), or_none(nextval('s')), or_none(nextval('s')::int + 1000), currval('s');
truncate log;
select twice(logged(7)), twice(logged(null));
select count(*) from log;
select or_none(said(null)::bigint), or_none(said('3')::bigint);
truncate log;
select or_none(logged(7)), or_none(logged(null));
create function either(x bigint, y bigint) returns bigint strict language sql as 'select coalesce(x, y) + x';
create function first_of(x bigint, y bigint) returns bigint strict language sql as 'select coalesce(x, y)';
select first_of(nextval('s'), null), either(nextval('s'), 1), either(null, logged(8)), either(logged(9), twice(2)), currval('s');
select g, either(nextval('s'), nullif(g, 2)) from generate_series(1, 3) g;
select count(*), sum(i) from log;
select first_of(logged(1), logged(2));
select either(logged(1), null);
select or_none(x) from (select logged(7) x) z;
-- A write of several turns makes each call once.
create table many (id int primary key, v bigint);
insert into many select g, 0 from generate_series(1, 1200) g;
truncate log;
-- in one place
update many set v = logged(1) + nextval('s');
-- in one place
select count(*), (select count(distinct v) from many) from log;
truncate log;
-- in one place
delete from many where logged(id) > 1190;
-- in one place
select count(*), count(distinct i) from log;
