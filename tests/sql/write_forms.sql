-- Writes that a coordinator cannot push down. Every placement of the tables must give these answers.
create table log (id serial primary key, line text);
create function note() returns trigger language plpgsql as $$ begin insert into log (line) values (concat_ws(' ', tg_when, tg_level, tg_op, tg_table_name, old::text, new::text)); return coalesce(new, old); end $$;
create function note_old() returns trigger language plpgsql as $$ begin insert into log (line) select tg_table_name || ' old ' || string_agg(o::text, '' order by id) from o; return null; end $$;
create function note_new() returns trigger language plpgsql as $$ begin insert into log (line) select tg_table_name || ' new ' || string_agg(n::text, '' order by id) from n; return null; end $$;
create function note_parents() returns trigger language plpgsql as $$ begin insert into log (line) select 'parents ' || string_agg(id::text, ' ' order by id) from p; return coalesce(new, old); end $$;
-- Transition tables, and COPY with statement triggers.
create table p (id int primary key, v int);
create table c (id int primary key, p int references p on delete cascade on update cascade);
create trigger added after insert on p referencing new table as n execute function note_new();
create trigger changed after update on p referencing old table as o execute function note_old();
create trigger started before insert on c execute function note();
create trigger added after insert on c referencing new table as n execute function note_new();
create trigger removed after delete on c referencing old table as o execute function note_old();
insert into p select g, 0 from generate_series(1, 8) g;
copy c from stdin;
1	1
2	1
3	2
4	3
5	4
6	5
7	6
\.
delete from p where id < 3;
with taken as (delete from log returning *) select line from taken order by id;
-- Actions that lead to triggers, which see the changed parents.
create trigger early before update or delete on c for each row execute function note_parents();
create trigger late after update or delete on c for each row execute function note();
create trigger late after insert or update or delete on p for each row execute function note();
update p set id = id - 1;
with taken as (delete from log returning *) select line from taken order by id;
-- MERGE with triggers, which changes a referenced key.
merge into p using (values (2, 0), (3, 30), (9, 90)) s (id, v) on p.id = s.id when matched and s.v = 0 then delete when matched then update set id = s.v when not matched then insert values (s.id, s.v);
with taken as (delete from log returning *) select line from taken order by id;
merge into p using (values (4), (4)) s (id) on p.id = s.id when matched then update set v = 1;
-- An upsert that changes several referenced keys.
insert into p values (4), (5), (10) on conflict (id) do update set id = p.id - 1 returning id, xmax = 0;
with taken as (delete from log returning *) select line from taken order by id;
select * from c order by id;
-- A check that holds only after an action.
create table both_keys (id int primary key, a int references p on delete cascade, b int references p);
create trigger late after delete on both_keys for each row execute function note();
insert into both_keys values (1, 6, 6), (2, 9, 7);
delete from p where id = 6;
delete from p where id = 7;
with taken as (delete from log returning *) select line from taken order by id;
drop table both_keys;
-- SET DEFAULT with a function, and an action that changes a distribution key.
create function fallback() returns int language plpgsql as 'begin return 10; end';
create table orphan (id int primary key, p int default fallback() references p on delete set default);
create table twin (id bigint primary key references p on update cascade);
insert into orphan values (1, 7), (2, 9);
insert into twin values (3), (4), (30);
delete from p where id in (7, 9);
select * from orphan order by id;
delete from p where id = 10;
update p set id = id + 100 where id <> 10;
select (select id from twin where id = 103), (select id from twin where id = 104), (select id from twin where id = 130);
-- ON CONFLICT with expressions that a shard cannot evaluate.
create sequence s;
create table word (id int primary key, name text, live bool, n bigint, code int, twice int generated always as (code * 2) stored unique);
create unique index on word (lower(name)) where live;
insert into word values (1, 'A', true, 0, 1), (2, 'a', false, 0, 2), (3, 'B', true, 0, 3);
insert into word values (4, 'a', true, 0, 4), (5, 'c', true, 0, 5), (6, 'b', true, 0, 6) on conflict (lower(name)) where live do update set n = nextval('s') + excluded.twice returning *;
insert into word values (7, 'd', true, 0, 7), (8, 'D', true, 0, 8) on conflict (lower(name)) where live do update set n = nextval('s');
insert into word (id) values (1), (2) on conflict (id) do update set n = (select p from orphan where orphan.id = word.id) where word.live returning id, n;
insert into word (id, code) values (11, 1), (12, 2), (13, 13) on conflict (twice) do update set n = excluded.id;
insert into word (id, code) values (21, 1), (22, 2), (23, 23) on conflict (twice) do nothing;
select * from word order by id;
-- Subqueries in RETURNING.
update word set n = o.p from orphan o where o.id = word.id and word.n = 11 returning word.id, (select count(*) from orphan where p = word.n), (select max(id) from word w where w.n = o.p);
delete from word using orphan o where o.id = word.id returning word.id, (select count(*) from word w where w.id >= o.id);
-- Routines see the earlier rows.
create table item (id int primary key, n bigint);
create function total() returns bigint language plpgsql as 'begin return (select sum(n) from item); end';
insert into item values (1, 1), (2, total() + (select count(*) from item));
update item set n = n + 1 returning total(), (select sum(n) from item);
merge into item using (values (1), (2), (3)) v (id) on item.id = v.id when matched then update set n = total() when not matched then insert values (v.id, total());
update item set n = total() + (select min(n) from item);
select * from item order by id;
-- Rows that are stored one at a time may reference later ones.
create table node (id int primary key, parent int references node on update cascade, seen bigint);
create function count_nodes() returns trigger language plpgsql as 'begin new.seen := (select count(*) from node); return coalesce(new, old); end';
create trigger early before insert on node for each row execute function count_nodes();
create trigger gone before delete on node for each row execute function note();
insert into node values (1, 2), (2, 3), (3, null), (4, 3) returning *;
insert into node values (5, 6), (6, 7);
update node set id = id + 10;
select * from node order by id;
delete from node where id < 14;
delete from node;
-- So may the rows of a write that needs several batches.
drop trigger early on node;
with added as (insert into node select g, nullif(g + 1, 2101) from generate_series(1, 2100) g returning id) select count(*) from added;
-- Two parts of a statement that move rows.
with moved as (update item set id = id + 10) update orphan set id = id + 10;
select (select n from item where id = 11), (select n from item where id = 12), (select p from orphan where id = 11), (select p from orphan where id = 12);
-- A transition table joined with other tables.
create function add_up() returns trigger language plpgsql as $$ begin update item set n = item.n + added.n from added where added.id = item.id; insert into item select id, n from added where not exists (select from item where item.id = added.id) on conflict do nothing; return null; end $$;
create trigger add_up after insert on word referencing new table as added execute function add_up();
insert into word (id, n) values (11, 100), (12, 200), (14, 400);
select * from item order by id;
-- The trigger of a COPY makes the transaction's first access to a shard.
create function look_up() returns trigger language plpgsql as 'begin new.n := (select n from item where id = new.id - 20); return new; end';
create table copied (id int primary key, n bigint);
create trigger look_up before insert on copied for each row execute function look_up();
copy copied (id) from stdin;
31
\.
copy copied (id) from stdin;
32
\.
copy copied (id) from stdin;
33
\.
copy copied (id) from stdin;
34
\.
select * from copied order by id;
-- Locked rows count even if the query selects no column.
select count(*) from (select from copied where id < 34 for update nowait) locked;
with locked as (select from copied for share) select count(*) from locked;
select exists (select from copied for update), exists (select from copied where id < 0 for update);
