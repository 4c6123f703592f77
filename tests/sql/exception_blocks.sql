-- A block that catches an error undoes all of its work, wherever the rows are stored.
create table k (id int primary key, n int, w text unique);
insert into k select g, g, 'w' || g from generate_series(1, 8) g;
create view state as select count(*) as count, sum(n) as total, string_agg(w, ',' order by id) as words from k;
do $$ begin update k set n = 77; raise exception 'undo'; exception when others then null; end $$;
do $$ begin delete from k where id > 2; insert into k values (20, 20, 'w3'); perform 1 / 0; exception when division_by_zero then null; end $$;
select * from state;
-- A unique value whose row may be on another shard.
do $$ begin for i in 11..18 loop begin insert into k values (i, 1, 'w1'); exception when unique_violation then null; end; end loop; end $$;
select * from state;
do $$ begin for i in 1..10 loop begin insert into k values (i, 0, 'new' || i); exception when unique_violation then update k set n = n + 100 where id = i; end; end loop; end $$;
select * from state;
-- An undone change frees the new unique value and restores the old one.
do $$ begin update k set w = 'free' where id = 1; raise exception 'undo'; exception when others then null; end $$;
insert into k values (30, 0, 'free');
insert into k values (31, 0, 'w1');
-- Rows that would have moved to another shard.
do $$ begin update k set id = id + 1000; raise exception 'undo'; exception when others then null; end $$;
select id from k order by id;
-- TRUNCATE and DDL.
do $$ begin truncate k; perform 1 / 0; exception when others then null; end $$;
select * from state;
insert into k values (32, 0, 'w2');
insert into k values (32, 0, 'w32');
do $$ begin alter table k add z int default 5; perform 1 / 0; exception when others then null; end $$;
select * from k where id = 1;
alter table k add z text;
alter table k drop z;
do $$ begin drop table k cascade; perform 1 / 0; exception when others then null; end $$;
do $$ begin alter table k rename to l; create index on l (n); perform 1 / 0; exception when others then null; end $$;
do $$ begin create unique index k_n on k (n); exception when unique_violation then raise notice 'not unique'; end $$;
insert into k values (33, 0, 'w33');
do $$ begin create table made (id int primary key); insert into made values (1), (2), (3); perform 1 / 0; exception when others then null; end $$;
create table made (id int primary key, other text);
select * from made;
select * from state;
-- Nested blocks keep the work outside the block that fails.
do $$ begin
  update k set n = 1; --
  begin
    update k set n = n + 10; --
    begin update k set n = n + 100; raise exception 'inner'; exception when others then update k set n = n + 1000 where id = 1; end; --
    begin update k set n = n + 10000 where id = 2; exception when others then null; end; --
  exception when others then null; end; --
  begin
    begin delete from k; exception when others then null; end; --
    begin perform 1 / 0; exception when unique_violation then null; end; --
  exception when division_by_zero then null; end; --
end $$;
select id, n from k order by id;
-- An error that a called function does not catch undoes the caller's block, too.
create function fails() returns int language plpgsql as $$ begin update k set n = -2; return 1 / 0; exception when unique_violation then return 0; end $$;
do $$ begin update k set n = -1; perform fails(); exception when division_by_zero then null; end $$;
select * from state;
-- Functions that a statement calls for each row.
create function try_insert(key int, word text) returns bool language plpgsql as $$ begin update k set n = n + 1 where id = 1; insert into k values (key, 0, word); return true; exception when unique_violation then return false; end $$;
select g, try_insert(g, 'w' || g % 40) from generate_series(38, 43) g order by g;
select * from state;
-- Triggers.
create table event (id int primary key, word text);
create function note_event() returns trigger language plpgsql as $$ begin begin insert into k values (new.id, 0, new.word); exception when unique_violation then null; end; return new; end $$;
create trigger note_event after insert on event for each row execute function note_event();
insert into event values (51, 'w1'), (52, 'w52'), (53, 'w2'), (1, 'w54'), (55, 'w3');
insert into event values (56, 'w4');
select count(*) from event;
select * from state;
do $$ begin insert into event values (57, 'w57'); raise exception 'undo'; exception when others then null; end $$;
insert into k values (58, 0, 'w57');
-- Foreign keys.
create table child (id int primary key, parent int references k on delete cascade);
insert into child select g, g from generate_series(1, 6) g;
do $$ begin insert into child values (7, 999); exception when foreign_key_violation then raise notice 'no parent'; end $$;
do $$ begin delete from k; raise exception 'undo'; exception when others then null; end $$;
select count(*) from child;
-- Inside a transaction block, with SQL savepoints around.
begin isolation level repeatable read;
update k set n = 0;
savepoint a;
do $$ begin update k set n = 5; exception when others then null; end $$;
do $$ begin update k set n = 6; raise exception 'undo'; exception when others then null; end $$;
select * from state;
rollback to a;
select * from state;
savepoint a;
update k set n = 7 where id = 3;
release a;
savepoint b;
update k set n = 8;
rollback to b;
commit;
select * from state;
begin isolation level read committed;
do $$ begin update k set n = n + 1; begin update k set n = 0; perform 1 / 0; exception when others then update k set n = n + 1; end; end $$;
select * from state;
commit;
-- Settings and constraint modes are undone, too.
create table late (id int, part int, primary key (id), constraint late_part foreign key (id) references k deferrable);
begin;
do $$ begin set constraints all deferred; raise exception 'undo'; exception when others then null; end $$;
insert into late values (999, 1);
rollback;
begin;
set constraints all deferred;
do $$ begin insert into late values (999, 1); set constraints all immediate; exception when foreign_key_violation then raise notice 'checked'; end $$;
insert into late values (998, 1);
insert into k values (998, 0, 'w998');
commit;
select * from late;
do $$ begin perform set_config('app.factor', '2', false); begin perform set_config('app.factor', '3', false); update k set n = current_setting('app.factor')::int; perform 1 / 0; exception when others then null; end; update k set n = current_setting('app.factor')::int; end $$;
select distinct n from k;
