-- Outside a transaction block, deferred constraints wait for the end of the whole statement.
create table hold (name text primary key);
create table latch (name text references hold deferrable initially deferred);
create function mark() returns trigger language plpgsql as $$
  begin insert into latch values (new.name); raise notice 'marked'; return new; end $$;
prepare early as insert into hold values ('prepared') returning *;
create trigger mark before insert on hold for each row execute function mark();
insert into hold values ('a') returning *;
execute early;
deallocate early;
copy hold from stdin;
copied
\.
drop trigger mark on hold;

-- A function writes the child first.
create function child_first(n text) returns int language plpgsql as $$
  begin insert into latch values (n); insert into hold values (n); return 1; end $$;
select child_first('b');
create table results (id int primary key, v int);
insert into results values (1, child_first('c'));
update results set v = child_first('d');
create table made as select child_first('e');

-- An AFTER trigger adds the parent.
create function add_parent() returns trigger language plpgsql as $$
  begin insert into hold values (new.name); return null; end $$;
create trigger add_parent after insert on latch for each row execute function add_parent();
insert into latch values ('f');
with added as (insert into latch values ('g') returning name) select * from added;
drop trigger add_parent on latch;

-- Data-modifying WITH items, in both orders.
with child as (insert into latch values ('h') returning name) insert into hold select name from child;
with gone as (delete from hold where name = 'h' returning name) delete from latch where name in (select name from gone);
select name from hold order by name;

-- A handler does not see the violation: the whole statement fails.
create function orphan() returns text language plpgsql as $$ begin
  insert into results values (2, 0); raise notice 'before the commit'; begin
    insert into latch values ('nobody'); exception when foreign_key_violation then return 'caught'; end; return 'not caught'; end $$;
select orphan();
select count(*) from results;

-- SET CONSTRAINTS inside a function makes it immediate again.
create function orphan_now() returns text language plpgsql as $$ begin
  set constraints all immediate; insert into latch values ('nobody'); return 'not caught'; exception
  when foreign_key_violation then return 'caught'; end $$;
select orphan_now();

-- Deferred uniqueness.
create table seat (id int primary key, place int unique deferrable initially deferred);
insert into seat values (1, 1), (2, 2);
create function swap() returns int language plpgsql as $$ begin
  update seat set place = 2 where id = 1; update seat set place = 1 where id = 2; return 1; end $$;
select swap();
select * from seat order by id;
create function clash() returns int language plpgsql as $$ begin update seat set place = 1 where id = 1; return 1; end $$;
select clash();
select * from seat order by id;
