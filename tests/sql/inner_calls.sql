-- A call with an effect is made also where it stands in FROM or WITH, and whether its value is read or not.
create table n (id int primary key, part int);
insert into n select g, g % 4 from generate_series(1, 20) g;
create table log (i int);
create function logged(x int) returns int language plpgsql as $$ begin insert into log values (x); return x; end $$;
create function taken() returns text language plpgsql as $$ declare seen text; begin select count(*) || ' calls, sum ' || coalesce(sum(i), 0) into seen from log; delete from log; return seen; end $$;
select count(*) from (select logged(id) from n) s;
select taken();
select sum(x) from (select logged(id) x from n where id < 4) s;
select taken();
select count(*) from (select x from (select logged(id) x from n) a) b;
select taken();
-- in one place
select count(*) from (select sum(logged(id)) from n) s;
-- in one place
select taken();
select count(*) from (select part, logged(count(*)::int) from n group by part) s;
select taken();
-- in one place
select count(*) from (select id from n where logged(id) > 15) s;
-- in one place
select taken();
select count(*) from (select (select logged(7))) s;
select taken();
select a from (values (1, logged(2)), (3, logged(4))) v (a, b) order by 1;
select taken();
select logged(1) union all select logged(2) order by 1;
select taken();
select count(*) from (select logged(1) union all select logged(id) from n where id > 18) s;
select taken();
select logged(x) from (select logged(id) + 100 x from n where id < 3) s order by x;
select taken();
-- In FROM.
select * from logged(5);
select 1 from logged(6);
select count(*) from n, logged(7);
select n.id, l from n, logged(8) l where id = 1 limit 1;
select taken();
do $$ declare x int; begin perform * from logged(1); select * into x from logged(2); x := (select l from logged(3) l); if exists (select from logged(4)) then null; end if; end $$;
select taken();
-- WITH items are computed once, if anybody reads them.
with z as (select logged(id) x from n) select count(*) from z;
select taken();
with z as (select logged(id) x from n where id < 3) select count(*) from z a, z b;
select taken();
with z as (select logged(id) from n) select 1;
select taken();
with a as (select id from n where id < 4), b as (select * from a), z as (select logged(id) from b) select count(*) from z;
select taken();
select count(*) from (with a as (select id from n where id < 3), z as (select logged(id) x from a) select * from z, (select logged(id + 10) from a) y) s;
select taken();
-- Not for rows that are not asked for.
create view loud as select id, part, logged(id) as x from n;
select * from loud where id = 5;
select id from loud where id = 6;
select taken();
select count(*) from (select * from loud limit 3) s;
select left(taken(), 7);
select count(*) from loud where part = 1 and x > 10;
select taken();
select count(*) from n left join loud on loud.id = n.id and loud.part = 2;
select taken();
select count(*) from n left join loud using (id) where loud.part is null;
select taken();
select * from loud where false;
select * from loud limit 0;
select * from logged(1) where 1 = 0;
select count(*) from logged(1) limit 0;
select taken();
prepare one (int) as select x from loud where id = $1;
execute one(3);
execute one(4);
select taken();
-- In writes and commands.
create table kept (id int, x int);
insert into kept select id, 0 from loud where id < 4;
update kept set x = s.id from (select id, logged(id * 10) from n where id < 3) s where s.id = kept.id;
delete from kept using logged(3) l where kept.id = l;
merge into kept using (select id, logged(100) from n where id = 9) s on s.id = kept.id when not matched then insert values (s.id, 9);
select * from kept order by 1;
select taken();
create table made as select logged(id) from n where id < 3;
create table counted as select count(*) from loud;
select * from made, counted order by 1;
select taken();
copy (select logged(id) from n where id < 3 order by id) to stdout;
select taken();
begin;
select count(*) from loud;
rollback;
select taken();
-- More rows than the core looks for, or calls in one turn.
select count(*), sum(x) from (select logged(g) x from generate_series(1, 1200) g) s;
select taken();
-- A function that only computes.
create function doubled(x int) returns int language plpgsql as $$ begin return 100 / (x - 3) * 0 + x * 2; end $$;
create view quiet as select id, doubled(id) as x from n;
select * from quiet where id > 18 order by x;
select count(*) from quiet where id <> 3;
select count(*) from n where id > 3 and exists (select * from quiet where quiet.id = n.id and quiet.id > 3);
-- One that calls another, or raises.
create function through(x int) returns int language plpgsql as $$ begin return logged(x); end $$;
select count(*) from (select through(id) from n) s;
select taken();
create function checked(x int) returns int language plpgsql as $$ begin if x = 20 then raise exception 'not %', x; end if; return x; end $$;
create view tested as select id, checked(id) as x from n;
select count(*) from tested where id < 20;
select count(*) from tested;
select n.id from tested join n using (id) where n.id = 1 and tested.id = 1 limit 1;
-- Sequences, settings, locks.
create sequence s;
select count(*) from (select nextval('s') from n) z;
select * from nextval('s');
select count(*) from nextval('s');
with z as (select setval('s', 100)) select count(*) from z;
with next as (select nextval('s') as id) insert into kept values ((select id from next), (select id from next)) returning *;
select nextval('s'), count(*) from n group by part order by 2, part;
select currval('s');
select count(*) from (select set_config('inner.a', 'x', false) from n) z;
show "inner".a;
select count(*) from n, set_config('inner.b', n.id::text, false) where id = 7;
show "inner".b;
select (select count(*) from (select set_config('inner.c', n.id::text, false)) z) from n where id = 8;
show "inner".c;
with z as (select pg_advisory_lock(4711, id) from n) select count(*) from z;
select id from (select id, pg_advisory_lock(4712, id) from n) z where id = 2;
select classid, count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid() group by 1 order by 1;
select pg_advisory_unlock_all();
-- What one turn has drawn or locked stays when the next one stops for a call.
select lo_from_bytea(4711, 'abc');
select count(distinct a), count(b) from (select nextval('s') a, lo_get(4711) b from generate_series(1, 600)) z;
select count(b) from (select pg_advisory_lock(4713, g), lo_get(4711) b from generate_series(1, 3) g) z;
select count(*) from pg_locks where locktype = 'advisory' and pid = pg_backend_pid();
select pg_advisory_unlock_all(), lo_unlink(4711);
-- Items that write: behind other items, and in CREATE TABLE AS.
with a as (select 50 x), b as (select * from a), c as (insert into kept select x, x from b returning *) select * from c;
create table moved as with gone as (delete from kept where id < 50 returning *) select * from gone;
select * from moved order by 1;
select * from kept order by 1;
-- EXPLAIN ANALYZE carries out what it explains.
do $$ begin execute 'explain analyze with gone as (delete from kept returning *) select count(*) from gone, loud'; end $$;
select count(*) from kept;
select taken();
-- A call in FROM that depends on the rows to its left.
select count(*) from n, logged(n.id);
