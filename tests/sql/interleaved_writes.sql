-- Statements whose parts depend on each other. On sharded tables, one plan runs them over fetched rows.
create table item (id int primary key, n int, code int unique);
insert into item select g, g, g from generate_series(1, 12) g;
create view items as select string_agg(id || ':' || n, ' ' order by id) from item;
-- A row changes only once, in the part that reaches it first.
with a as (update item set n = 100 where id <= 4 returning id) update item set n = 200 where id between 3 and 6;
table items;
with a as (update item set n = 1 where id <= 4 returning id), b as (delete from item where id in (4, 5) returning id)
select (select count(*) from a), (select count(*) from b), (select sum(n) from item);
with a as (insert into item values (20, 0, 20) returning id) delete from item where id >= 12 returning id;
with a as (delete from item where id = 11 returning code) update item set code = a.code from a where id = 10 returning item.*;
with a as (update item set id = id + 30 where id in (1, 2) returning id) update item set n = n + (select count(*) from a);
table items;
with a as (insert into item values (3, 0, 0), (40, 0, 40) on conflict (id) do update set n = -1 returning id)
update item set n = (select count(*) from a) where id in (3, 4, 40);
with a as (insert into item values (3, 0, 0) on conflict (id) do update set n = -2) update item set n = 7 where id = 3;
with a as (delete from item where id = 6 returning id) merge into item using a on item.id = a.id + 1 when matched then update set n = 0;
with a as (update item set code = 9 where id = 8) update item set n = 0 where id = 9;
copy (with a as (update item set n = 5 where id = 8 returning id), b as (update item set n = 6 where id in (8, 9) returning id) select * from a union all select * from b order by 1) to stdout;
table items;
create table bag (n int);
insert into bag values (1), (1), (2), (3);
with a as (update bag set n = 0 where n < 3 returning n) delete from bag where n > (select min(n) + 1 from a) returning n, (select count(*) from item);
select * from bag order by n;
create table event (id int primary key, n int) partition by range (id);
create table early partition of event for values from (0) to (5);
create table late partition of event default;
insert into event select g, g from generate_series(1, 8) g;
with a as (update early set n = 0 returning id) select count(*), (select sum(n) from event) from a;
with a as (delete from early where id > 2 returning id) update event set n = (select count(*) from a) returning *;
-- RETURNING and ON CONFLICT read WITH items.
with old as (select * from item) update item set n = n + 1 where id < 9 returning id, n, (select n from old where old.id = item.id);
with old as (select * from item) insert into item values (3, 0, 0), (50, 0, 50) on conflict (id)
do update set n = (select sum(n) from old where old.id > item.id) returning id, n, (select count(*) from old);
with old as (select max(id) from item) delete from item where id = 50 returning (select max from old);
-- A function in WHERE sees the rows that have been written.
create function remaining() returns bigint language plpgsql as $$ begin return (select count(*) from item); end $$;
begin;
delete from item where remaining() > 3;
select count(*) from item;
rollback;
-- Locking clauses in correlated subqueries.
select id, (select b.n from item b where b.id = a.id + 1 for update) from item a order by id;
select g, id from (values (0), (1)) v (g), lateral (select id from item where id % 2 = g order by id limit 2 for update skip locked) s order by 1, 2;
begin isolation level read committed;
update item a set n = 0 where exists (select from event b where b.id = a.id + 1 for share) returning id;
with a as (update item set n = 1 where id < 8) delete from item where id between 7 and 8 returning id;
commit;
table items;
-- Sequences in conditions, sort keys and aggregates.
create sequence s;
select count(*) from item where nextval('s') % 2 = 0;
select sum(nextval('s')), max(currval('s')) from item;
select 1 from item order by nextval('s') limit 1;
update item set n = n where nextval('s') % 2 = 0 and currval('s') > 0;
select lastval();
-- Foreign keys between rows with the same primary key are checked after all parts, and follow a changed key.
create table parent (id int primary key, n int);
create table child (id int primary key references parent on update cascade on delete cascade);
create table pinned (id int primary key references parent);
create table grandchild (id int primary key references child on update cascade on delete cascade);
with a as (insert into parent select g, 0 from generate_series(1, 9) g), b as (update parent set n = 1) insert into child select generate_series(1, 8);
insert into grandchild select generate_series(1, 6);
update parent set id = id + 100;
select * from parent left join child c using (id) left join grandchild g on g.id = c.id order by 1;
insert into pinned values (101);
update parent set id = 1 where id = 101;
update pinned set id = 2;
update pinned set id = 102;
update child set id = 109 where id = 103;
insert into parent values (104, 0) on conflict (id) do update set id = 4;
with a as (update parent set n = 2) delete from parent where id = 102;
with a as (update parent set n = 2), b as (delete from pinned) delete from parent where id = 102;
select * from grandchild order by id;
with a as (insert into pinned values (60) returning id) insert into parent select id from a;
with a as (delete from parent where id = 60 returning id) delete from pinned using a where a.id = pinned.id;
-- Statement triggers fire once for all parts, and row triggers fire for MERGE.
create function report() returns trigger language plpgsql as $$ begin
  if tg_level = 'ROW' then raise notice '% % %', tg_op, old, new; else raise notice '%', (select array_agg(id order by id) from changed); end if; return null; end $$;
create trigger inserted after insert on parent referencing new table as changed execute function report();
create trigger updated after update on parent referencing old table as changed execute function report();
with a as (insert into parent values (11), (12)) insert into parent values (13);
with a as (update parent set n = 3 where id = 11) update parent set n = 4 where id in (11, 12);
create trigger each_row after insert or update or delete on parent for each row execute function report();
merge into parent using (values (11), (12), (14)) v (id) on parent.id = v.id
when matched and v.id = 11 then delete when matched then update set n = 5 when not matched then insert values (v.id);
