-- What triggers and functions see of their statement, and the order in which triggers fire.
create table log (n serial primary key, line text);
create function note() returns trigger language plpgsql as $$ begin
  insert into log (line) values (concat_ws(' ', tg_name, tg_when, tg_level, tg_op, tg_table_name, old::text, new::text)); if tg_op = 'DELETE' then return old; end if; return new; end $$;
-- A function and a BEFORE trigger see the statement's earlier rows.
create table n (id int primary key, v int);
insert into n values (1, 1), (2, 1), (3, 1);
create function top() returns int language plpgsql as 'begin return (select max(v) from n); end';
update n set v = top() + 1 returning v;
insert into n select g, top() + 1 from generate_series(4, 6) g returning *;
create table line (id int primary key, pos int);
create function number() returns trigger language plpgsql as 'begin select coalesce(max(pos), 0) + 1 into new.pos from line; return new; end';
create trigger number before insert or update on line for each row execute function number();
insert into line (id) values (1), (2), (3) returning pos;
update line set id = id returning *;
-- A trigger that a referential action fires does not see the parent.
create table album (id int primary key);
create table photo (id int primary key, album int references album on delete cascade on update cascade);
create table cover (id int primary key, album int references album on delete set null on update set null);
create function look() returns trigger language plpgsql as $$ begin insert into log (line) select tg_table_name || ' sees ' || count(*) from album; return null; end $$;
create trigger look after delete on photo for each row execute function look();
create trigger look after update on cover for each row execute function look();
insert into album values (1);
insert into photo values (1, 1);
insert into cover values (1, 1);
delete from album;
with taken as (delete from log returning *) select line from taken order by n;
drop trigger look on photo;
drop trigger look on cover;
insert into album values (1), (2), (3);
insert into photo values (1, 1), (2, 1), (3, 2);
insert into cover values (2, 2);
do $$ declare t text; begin foreach t in array array['album', 'photo', 'cover', 'n'] loop
  execute format('create trigger br before insert or update or delete on %1$I for each row execute function note(); create trigger ar after insert or update or delete on %1$I for each row execute function note(); create trigger bs before insert or update or delete on %1$I execute function note(); create trigger "as" after insert or update or delete on %1$I execute function note()', t); end loop; end $$;
update album set id = id + 10 where id = 1;
with taken as (delete from log returning *) select line from taken order by n;
delete from album;
with taken as (delete from log returning *) select line from taken order by n;
-- ON CONFLICT, MERGE and data-modifying CTEs.
insert into n values (1, 10), (7, 70) on conflict (id) do update set v = excluded.v;
with taken as (delete from log returning *) select line from taken order by n;
insert into n values (1, 11), (8, 80) on conflict do nothing;
with taken as (delete from log returning *) select line from taken order by n;
merge into n using (values (1, 0), (2, 5), (9, 90)) s (id, v) on n.id = s.id when matched and s.v = 0 then delete when matched then update set v = s.v when not matched then insert values (s.id, s.v);
with taken as (delete from log returning *) select line from taken order by n;
update n set v = 0 where false;
with taken as (delete from log returning *) select line from taken order by n;
with a as (insert into n values (20, 0)) insert into n values (21, 0);
with taken as (delete from log returning *) select line from taken order by n;
with gone as (delete from n where id = 20 returning *) insert into n select id + 10, v from gone;
with taken as (delete from log returning *) select line from taken order by n;
-- session_replication_role
alter table n enable replica trigger ar;
alter table n enable always trigger bs;
set session_replication_role = replica;
delete from n where id = 30;
reset session_replication_role;
delete from n where id = 21;
with taken as (delete from log returning *) select line from taken order by n;
-- UPDATE OF and generated columns.
create table g (id int primary key, a int, b int, twice int generated always as (a * 2) stored);
create trigger of_twice after update of twice on g for each row execute function note();
create trigger of_b after update of b on g execute function note();
insert into g values (1, 1, 1);
update g set b = b;
update g set a = 2;
with taken as (delete from log returning *) select line from taken order by n;
create trigger early before insert or update on g for each row execute function note();
update g set b = 3;
insert into g values (2, 4, 4);
with taken as (delete from log returning *) select line from taken order by n;
-- WHEN of an AFTER trigger is tested as its row is written.
create table w (id int primary key);
create function rows_of_w() returns bigint language plpgsql as 'begin return (select count(*) from w); end';
create trigger second_row after insert on w for each row when (rows_of_w() = 2) execute function note();
create trigger odd_rows after insert on w for each row when (new.id % 2 = 1) execute function note();
insert into w values (1), (2), (3), (4);
with taken as (delete from log returning *) select line from taken order by n;
create table w_child (id int primary key, w int references w on delete cascade);
insert into w_child values (1, 1), (2, 1), (3, 2);
create trigger late after delete on w_child for each row when (old.id > 1) execute function note();
delete from w;
with taken as (delete from log returning *) select line from taken order by n;
-- A BEFORE trigger must not change a row that its statement has yet to change.
create table m (id int primary key, v int);
insert into m values (1, 0), (2, 0);
create function meddle() returns trigger language plpgsql as $$ begin if old.id = 1 then update m set v = 9 where id = 2; end if; return coalesce(new, old); end $$;
create trigger meddle before update or delete on m for each row execute function meddle();
update m set v = 1;
delete from m;
select * from m order by id;
-- SECURITY DEFINER, SET and recursion.
create role trigger_order_guest;
do $$ begin execute format('grant usage on schema %I to trigger_order_guest', current_schema); end $$;
create table s (id int primary key, who bool, mem text);
grant insert, select on s to trigger_order_guest;
create function stamp() returns trigger language plpgsql security definer set lock_timeout = '7s' as $$ begin
  insert into log (line) values ('stamped'); new.who := current_user = 'trigger_order_guest'; new.mem := current_setting('lock_timeout'); if new.id < 0 then raise 'negative'; end if; return new; end $$;
create trigger stamp before insert on s for each row execute function stamp();
set role trigger_order_guest;
insert into s values (1) returning *, current_user, current_setting('lock_timeout');
insert into s values (-1);
select current_user, current_setting('lock_timeout');
reset role;
alter function stamp() security invoker;
set role trigger_order_guest;
insert into s values (2);
reset role;
with taken as (delete from log returning *) select line from taken order by n;
drop owned by trigger_order_guest;
drop role trigger_order_guest;
create table deep (id int primary key, depth int);
create function descend() returns trigger language plpgsql as $$ begin if new.id <> 10 then insert into deep values (new.id + 1, pg_trigger_depth()); end if; return null; end $$;
create trigger descend after insert on deep for each row execute function descend();
insert into deep values (1, 0);
do $$ begin insert into deep values (11, 0); exception when statement_too_complex then insert into log (line) values (sqlerrm); end $$;
select line from log;
select count(*), max(depth) from deep;
