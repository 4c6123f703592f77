-- Triggers, and functions in PL/pgSQL.
create table item (id int primary key, name text not null, price int, changes int not null default 0);
create table audit (n serial primary key, what text, id int, old_price int, new_price int);
create function count_changes() returns trigger language plpgsql as $$ begin new.changes := old.changes + 1; return new; end $$;
create function note() returns trigger language plpgsql as $$ begin insert into audit (what, id, old_price, new_price) values (tg_op, coalesce(new.id, old.id), old.price, new.price); return null; end $$;
create function tell() returns trigger language plpgsql as $$ begin raise notice '% % % on % with %: %', tg_when, tg_level, tg_op, tg_table_name, tg_nargs, tg_argv[0]; return null; end $$;
create trigger a_count before update on item for each row execute function count_changes();
create trigger b_note after insert or update or delete on item for each row execute procedure note();
create trigger b_note after insert on item for each row execute function note();
create trigger c after insert on item for each row execute function nothing();
create trigger c after insert on nowhere for each row execute function note();
insert into item values (1, 'one', 10), (2, 'two', 20), (3, 'three', null) returning id, changes;
update item set price = price + 1 where id <= 2 returning id, price, changes;
update item set price = 0 where id = 9;
delete from item where id = 3 returning name;
select what, id, old_price, new_price from audit order by what, id;

-- BEFORE may change a row, or leave it out.
create function tidy() returns trigger language plpgsql as $$ begin if new.price < 0 then return null; end if; new.name := upper(new.name); return new; end $$;
create trigger a_tidy before insert on item for each row execute function tidy();
insert into item values (4, 'four', 4), (5, 'five', -5) returning id, name;
copy item (id, name, price) from stdin;
6	six	6
7	seven	-7
\.
select * from item order by id;
insert into item values (4, 'again', 44), (8, 'eight', 8) on conflict (id) do update set price = excluded.price, name = excluded.name returning id, name, price, changes;
insert into item values (4, 'never', 1) on conflict do nothing;
insert into item select id + 10, name, price from item where id < 3;
with dearer as (update item set price = price * 2 where id > 10 returning id, changes) select * from dearer order by id;
update item set price = other.price from item other where other.id = item.id - 10;
update item set id = 21 where id = 11 returning id, changes;
select * from item order by id;

-- A trigger that fails takes its statement back, and what other triggers did for it.
create function guard() returns trigger language plpgsql as $$ begin raise exception 'item % is too dear', new.id using errcode = 'check_violation', hint = 'Ask.'; end $$;
create trigger z_guard after update of price on item for each row when (new.price > 1000) execute function guard();
truncate audit;
update item set price = 5000 where id = 2;
update item set name = 'cheap' where id = 2;
select what, id from audit order by n;
begin;
savepoint before;
update item set price = 5000 where id = 1;
rollback to before;
update item set price = 500 where id = 1;
commit;
select what, id, new_price from audit order by n;

-- For each statement, with arguments.
create trigger s_before before update or delete on item execute function tell('first');
create trigger s_after after update on item for each statement execute function tell('last', 'x');
update item set price = 1 where false;
delete from item where id = 21;
drop trigger s_before on item;
drop trigger s_before on item;
drop trigger if exists s_before on item;
alter trigger s_after on item rename to s_last;
select tgname, tgenabled, tgnargs from pg_trigger where tgrelid = 'item'::regclass order by 1;
select pg_get_triggerdef(oid) from pg_trigger where tgname in ('a_count', 's_last') order by tgname;

-- Off and on.
alter table item disable trigger s_last;
alter table item disable trigger a_count;
update item set price = 2 where id = 2 returning changes;
alter table item enable trigger a_count;
set session_replication_role = replica;
update item set price = 3 where id = 2 returning changes;
reset session_replication_role;
update item set price = 4 where id = 2 returning changes;

-- Foreign keys call them, too.
create table part (id int primary key, item int references item on delete cascade, price int);
create trigger note after delete on part for each row execute function note();
insert into part values (100, 6, 1), (101, 8, 2);
insert into part values (102, 99, 3);
truncate audit;
delete from item where id = 6;
select what, id, old_price from audit order by id;
create function same() returns trigger language plpgsql as $$ begin return new; end $$;
create trigger same before insert or update on part for each row execute function same();
insert into part values (102, 99, 3);
update part set item = 98;

-- What goes wrong inside.
create function no_return() returns trigger language plpgsql as $$ begin null; end $$;
create trigger no_return before delete on part for each row execute function no_return();
delete from part;
drop function no_return();
drop function no_return() cascade;
create function plain() returns int language plpgsql as $$ begin return 1; end $$;
create trigger plain before delete on part for each row execute function plain();
select note();
create view cheap as select id, name, price from item where price < 100;
update cheap set price = 5 where id = 2 returning price;
select changes from item where id = 2;

-- Functions that are no triggers.
create function double_of(x int) returns int language plpgsql as $$ declare y int := x; begin y := y * 2; return y; end $$;
create function price_of(wanted int) returns int language plpgsql as $$ declare found_price int; begin select price into found_price from item where id = wanted; if not found then raise exception 'no item %', wanted; end if; return found_price; end $$;
select double_of(21), double_of(null), price_of(2);
select price_of(77);
select id, double_of(price) from item where id < 5 order by id;
create table doubled (id int primary key, v int);
insert into doubled values (1, double_of(4)), (2, 8);
insert into doubled values (3, double_of(5)) returning double_of(v);
update doubled set v = double_of(v) where id = 1;
select * from doubled order by id;
merge into item using (values (2)) v(id) on item.id = v.id when matched then update set price = 9;
create trigger emptied after truncate on item execute function tell();
