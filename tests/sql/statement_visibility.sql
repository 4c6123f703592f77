-- What routines and triggers see of their own statement. The sharded modes must give the same answers.
create table line (id int primary key, pos bigint, seen bigint);
create function next_pos() returns bigint language plpgsql as $$ begin return (select coalesce(max(pos), 0) + 1 from line); end $$;
create function lines() returns bigint language plpgsql stable as $$ begin return (select count(*) from line); end $$;
create function lines_now() returns bigint language plpgsql as $$ begin return (select count(*) from line); end $$;
create function total() returns numeric language plpgsql stable as $$ begin return (select sum(pos) from line); end $$;
insert into line values (1, next_pos(), lines()), (2, next_pos(), lines()), (3, next_pos(), lines()) returning *, lines(), lines_now();
insert into line select g, next_pos(), lines() + lines_now() from generate_series(4, 6) g returning *;
insert into line (pos, id) select next_pos(), id + 10 from line where id < 3 order by id returning *;
insert into line values (20, next_pos(), 0) returning pos, lines(), lines_now();
update line set pos = next_pos(), seen = total() where id < 4;
select array_agg(pos order by pos), array_agg(distinct seen) from line where id < 4;
with gone as (delete from line where id > 10 returning lines() as before, lines_now() as now) select * from gone order by now;
alter table line alter pos set default next_pos();
insert into line (id) values (30), (31) returning pos;
copy line (id) from stdin;
32
33
\.
select id, pos from line where id > 31 order by id;
insert into line (id) values (30), (40), (41) on conflict (id) do update set pos = excluded.pos returning id, pos;
insert into line (id) values (50), (50) on conflict (id) do update set pos = excluded.pos;
-- A STABLE function sees neither the writes of other calls nor those that were rolled back.
create function add_line(n int) returns bigint language plpgsql as $$ declare before bigint; begin begin insert into line values (n, 0) returning lines() into before; raise division_by_zero; exception when division_by_zero then null; end; insert into line values (n, 0) returning lines() - before into before; before := before + lines(); return before; end $$;
begin;
insert into line values (60, 0);
select g, lines(), add_line(g), lines(), lines_now() from generate_series(61, 63) g;
select lines();
savepoint s;
update line set pos = pos + 1 where id = 60 returning total();
rollback to s;
update line set pos = pos + 2 where id = 60 returning total();
select total();
commit;
-- BEFORE triggers see the earlier rows.
create table item (id int primary key, pos bigint);
create function number() returns trigger language plpgsql as $$ begin select coalesce(max(pos), 0) + 1 into new.pos from item; return new; end $$;
create trigger number before insert or update on item for each row execute function number();
insert into item (id) values (1), (2), (3) returning pos;
copy item (id) from stdin;
4
5
\.
update item set pos = 0 where id < 3;
insert into item (id) values (3), (6) on conflict (id) do update set pos = 0 returning id, pos;
select array_agg(pos order by pos) from item;
create function keep_two() returns trigger language plpgsql as $$ begin if (select count(*) from item) > 2 then return old; end if; return null; end $$;
create trigger keep_two before delete on item for each row execute function keep_two();
delete from item;
select count(*) from item;
-- A tree: each row reads its parent, which the same statement has inserted.
create table node (id int primary key, parent bigint references node, path text);
create function node_path() returns trigger language plpgsql as $$ begin new.path := concat_ws('/', (select path from node where id = new.parent), new.id); return new; end $$;
create trigger node_path before insert on node for each row execute function node_path();
insert into node values (1, null), (2, 1), (3, 2) returning path;
insert into node values (5, 4), (4, 3) returning path;
-- The AFTER triggers of foreign key actions do not see the deleted rows, and statement triggers fire once.
create table album (id int primary key, photos int);
create table photo (id int primary key, album int references album on delete cascade);
create table tag (id int primary key, photo int references photo on delete set null);
create function look() returns trigger language plpgsql as $$ begin raise info '% % % %: % albums, % photos', tg_when, tg_op, tg_level, tg_table_name, (select count(*) from album), (select count(*) from photo); return null; end $$;
create function announce() returns trigger language plpgsql as $$ begin raise info 'before %', tg_table_name; return null; end $$;
insert into album values (1, 2), (2, 1), (3, 0);
insert into photo values (1, 1), (2, 1), (3, 2);
insert into tag values (1, 3);
create trigger done after delete on album execute function look();
create trigger look after delete on photo for each row execute function look();
create trigger announce before delete on photo execute function announce();
create trigger done after delete on photo execute function look();
begin;
delete from album where id in (1, 2);
rollback;
drop trigger done on photo;
create trigger look after update on tag for each row execute function look();
delete from album where id = 2;
select * from tag;
-- WHEN is tested as each row is written.
create table step (id int primary key, v int);
create function steps() returns bigint language plpgsql as 'begin return (select count(*) from step); end';
create trigger second after insert on step for each row when (steps() = 2) execute function announce();
insert into step values (1, 0), (2, 0), (3, 0);
-- A BEFORE trigger must not change a row that its statement has yet to change, but it may change others.
create function meddle() returns trigger language plpgsql as $$ begin if pg_trigger_depth() = 1 then update step set v = v + 10 where id = 3 - old.id; end if; return coalesce(new, old); end $$;
create trigger meddle before update or delete on step for each row execute function meddle();
update step set v = 1;
delete from step;
update step set v = 1 where id in (1, 3);
select * from step order by id;
