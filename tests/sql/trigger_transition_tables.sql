-- Transition tables: REFERENCING OLD TABLE and NEW TABLE.
create table log (n serial primary key, line text);
create function note() returns trigger language plpgsql as $$ begin
  insert into log (line) values (concat_ws(' ', tg_name, tg_when, tg_level, tg_op, tg_table_name, old::text, new::text)); if tg_op = 'DELETE' then return old; end if; return new; end $$;
create table item (id int primary key, gone int, v int, twice int generated always as (v * 2) stored);
alter table item drop gone;
create function show_new() returns trigger language plpgsql as $$ begin insert into log (line) select concat_ws(' ', tg_name, tg_op, string_agg(n::text, ' ' order by id)) from fresh n; return null; end $$;
create function show_old() returns trigger language plpgsql as $$ declare rows text; begin execute 'select string_agg(stale::text, '' '' order by id) from stale' into rows; insert into log (line) values (concat_ws(' ', tg_name, tg_op, rows)); return null; end $$;
create function show_change() returns trigger language plpgsql as $$ declare r record; begin
  for r in select id, o.v as was, n.v from stale o join fresh n using (id) order by id loop insert into log (line) values (r::text); end loop; return null; end $$;
create trigger ins after insert on item referencing new table as fresh execute function show_new();
create trigger upd after update on item referencing old table stale new table fresh execute function show_change();
create trigger del after delete on item referencing old table as stale execute function show_old();
insert into item values (1, 1), (2, 2);
insert into item select 1, 1 where false;
update item set v = v + 10;
insert into item values (2, 0), (3, 3) on conflict (id) do update set v = excluded.v;
merge into item using (values (1), (3), (4)) s (id) on item.id = s.id when matched and s.id = 1 then delete when matched then update set v = 33 when not matched then insert values (s.id, 4);
with a as (insert into item values (5, 5)) insert into item values (6, 6);
copy item from stdin;
7	7
8	8
\.
with taken as (delete from log returning *) select line from taken order by n;
create trigger each_row after delete on item referencing old table as stale for each row when (old.id > 6) execute function show_old();
delete from item where id > 5;
with taken as (delete from log returning *) select line from taken order by n;
-- Referential actions share one transition table, and one function serves tables with different columns.
create table part (id int primary key, item int references item on delete cascade, name text);
create trigger del after delete on part referencing old table as stale execute function show_old();
create trigger ins after insert on part referencing new table as fresh execute function show_new();
insert into part values (1, 2, 'a'), (2, 3, 'b'), (3, 4, 'c');
delete from item where id < 4;
with taken as (delete from log returning *) select line from taken order by n;
create table tree (id int primary key, parent int references tree on delete cascade);
insert into tree values (1, null), (2, 1), (3, 2), (4, 2);
create trigger del after delete on tree referencing old table as stale execute function show_old();
delete from tree where id = 1;
with taken as (delete from log returning *) select line from taken order by n;
-- The names hide tables, but only from the trigger's own function.
create table fresh (id int);
insert into fresh values (100);
create function outer_fresh() returns int language plpgsql as $$ begin return (select max(id) from fresh); end $$;
create function inline_fresh() returns int language sql stable as 'select max(id) from fresh';
create view fresh_view as select id from fresh;
create table probe (id int primary key);
create function compare() returns trigger language plpgsql as $$ begin
  insert into log (line) values (concat_ws(' ', (select max(id) from fresh), outer_fresh(), inline_fresh(), (select id from fresh_view))); insert into item select id, 0 from fresh; insert into log (line) select id from fresh; return null; end $$;
create trigger compare after insert on probe referencing new table as fresh execute function compare();
insert into probe values (50);
select max(id) from fresh;
with taken as (delete from log returning *) select line from taken order by n;
create function modify() returns trigger language plpgsql as $$ begin delete from stale; return null; end $$;
create trigger modify after delete on probe referencing old table as stale execute function modify();
delete from probe;
-- Many rows.
create table big (id int primary key, v int);
create table total (v bigint);
insert into total values (0);
insert into big select g, 0 from generate_series(1, 2000) g;
create function add_up() returns trigger language plpgsql as $$ begin
  update total set v = v + (select sum(n.v - o.v) from fresh n join stale o on o.id = n.id join big b on b.id = n.id where n.id in (select id from stale) and not exists (select from stale same where same.v = n.v)); return null; end $$;
create trigger add_up after update on big referencing new table as fresh old table as stale execute function add_up();
update big set v = id;
select * from total;
select pg_get_triggerdef(oid, true), tgoldtable, tgnewtable from pg_trigger where tgrelid = 'item'::regclass and not tgisinternal order by tgname;
select trigger_name, action_reference_old_table, action_reference_new_table from information_schema.triggers where event_object_schema = current_schema and event_object_table = 'item' order by 1;
create trigger wrong before insert on item referencing new table as a execute function note();
create trigger wrong after insert on item referencing old table as a execute function note();
create trigger wrong after delete on item referencing new table as a execute function note();
create trigger wrong after insert or update on item referencing new table as a execute function note();
create trigger wrong after update of v on item referencing new table as a execute function note();
create trigger wrong after update on item referencing new table as a old table as a execute function note();
create trigger wrong after update on item referencing new table as a new table as b execute function note();
create trigger wrong after update on item referencing new row as a execute function note();
create trigger wrong after truncate on item referencing old table as a execute function note();
create trigger wrong after insert on fresh_view referencing new table as a execute function note();
