-- Each line must have the same outcome on plain and on sharded tables. `:placed` stands for the placement clauses.
create extension btree_gist; create type mood as enum ('sad', 'glad')
create table stay (id int primary key, room int, days int4range, off bool, code int unique, constraint free exclude using gist (room with =, days with &&) where (off is not true)) :placed
insert into stay select n, n % 2, int4range(10 * n, 10 * n + 10) from generate_series(1, 20) n
insert into stay values (100 + :n, 1, '[12,13)')
insert into stay values (100 + :n, 1, '[12,13)', true), (110 + :n, null, '[12,13)', null), (120 + :n, 1, 'empty', null)
insert into stay values (130 + :n, 1, '[12,13)') on conflict do nothing
insert into stay values (130 + :n, 1, '[12,13)') on conflict (id) do nothing
insert into stay select id + 500, room, days from stay where id <= 20 on conflict on constraint free do nothing
update stay set off = false where id = 100 + :n
update stay set id = id + 1000 where id <= 20
insert into stay select n, 5, int4range(n, n + 2), false, n / 3 from generate_series(124, 140) n on conflict do nothing returning id
with gone as (delete from stay where id = 1001 returning *) insert into stay select 2001, room, days from gone
begin; delete from stay where room = 0; insert into stay values (3000 + :n, 0, '(,)'); commit
alter table stay rename days to "Days"; reindex table stay
insert into stay values (200 + :n, 1, '[12,13)')
table stay order by id
create table item (id int primary key, list text, place int, constraint ordered unique (list, place) deferrable) :placed
insert into item select n, 'a', n from generate_series(1, 20) n
update item set place = 21 - place
update item set place = 1 where id = :n
insert into item values (30 + :n, 'a', null)
insert into item values (40, 'a', 1) on conflict do nothing
begin; set constraints ordered deferred; update item set place = 1 where id = :n; select 1; commit
begin; set constraints all deferred; update item set place = 1 where id = :n; select 1; set constraints all immediate
begin; set constraints all deferred; update item set place = 1 where id = :n; update item set place = -id where id = :n; commit
begin; set constraints all deferred; insert into item values (50 + :n, 'a', 1); delete from item where place = 1 and id <> 50 + :n; commit
begin; set constraints all deferred; savepoint s; update item set place = 2 where id = :n; rollback to s; commit
begin; set constraints all deferred; update item set place = 2 where id = :n; savepoint s; delete from item where id = :n; set constraints all immediate; rollback to s; commit
begin; set constraints all deferred; update item set place = 2 where id = :n; update item set id = id + 70 where id = :n; commit
create function same() returns trigger language plpgsql as 'begin perform from item; return new; end'; create trigger same after update on item for each row execute function same()
update item set place = 15 - place where place > 0 and place < 15
update item set place = 3 where id = :n
table item order by id
create table late (id int, feeling mood, name text, tag int) :placed
insert into late values (0, 'sad', 'A', 1), (:n, 'sad', 'b', 1); alter table late add unique (feeling) deferrable
alter table late add unique nulls not distinct (feeling, tag) deferrable initially deferred, add exclude using gist (lower(name) with =, tag with <>)
insert into late values (0, 'glad', 'A', 1), (0, null, null, 2)
insert into late values (:n, null, null, 2); commit
insert into late values (:n, 'glad', null, 1); commit
insert into late values (:n, 'sad', 'a', 3)
truncate late; insert into late values (:n, 'sad', 'a', 3)
create table part (id int, month int, n int, unique (month, n) deferrable) partition by list (month) :placed; create table part_1 partition of part default
insert into part values (0, 1, 1), (:n, 1, 1)
drop table stay, item, late, part; select count(*) from pg_tables where schemaname = 'pg_cairn'
