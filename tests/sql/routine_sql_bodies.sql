-- SQL functions that run their statements: several statements, writes, recursion, and volatile arguments and bodies.
create table pet (id serial primary key, name text, age int default 1);
create function adopt(n text) returns pet language sql as 'insert into pet (name) values (n) returning *';
select * from adopt('rex');
select adopt('tom'), (adopt('kit')).name;
create function rename_all(suffix text) returns setof text language sql as 'update pet set name = name || suffix returning name';
select * from rename_all('!') order by 1;
create function birthday(name text) returns void language sql as 'update pet set age = age + 1 where pet.name = birthday.name; select 1';
select birthday('rex!');
select * from pet order by id;
create function oldest() returns bigint language sql as 'insert into pet (name) values (''new''); delete from pet where name = ''new''; select age from pet order by age desc';
select oldest();
create function moved() returns setof int language sql as 'with gone as (delete from pet where name like ''kit%'' returning id) select id from gone order by id';
select moved();
create function nothing() returns void language sql as '';
select nothing() is null;
create function no_row() returns pet language sql as 'select 1; select * from pet where false';
select no_row() is null, (no_row()).id;
select * from no_row();
create function fact(n int) returns numeric language sql immutable as 'select case when n <= 1 then 1 else n * fact(n - 1) end';
select fact(20), length(fact(200)::text);
-- No argument is evaluated twice.
create sequence tick;
create function both_of(n bigint) returns text language sql as $$ select n || ',' || n $$;
create function ignores(n bigint) returns int language sql as 'select 0';
create function strictly(n bigint, m int) returns bigint language sql strict as 'select coalesce(m, 0) + n';
select both_of(nextval('tick')), ignores(nextval('tick')), strictly(nextval('tick'), 1), currval('tick');
create function same(r float8) returns bool language sql as 'select r = r';
select bool_and(same(random())) from generate_series(1, 20);
create function token() returns text language sql as $$ select string_agg(md5(random()::text), '') from generate_series(1, 2) $$;
select count(distinct token()) from generate_series(1, 5);
-- A VOLATILE function sees the statement's earlier rows, and a STABLE one does not.
create table line (id int primary key, pos bigint, before bigint);
create function next_pos() returns bigint language sql as 'select count(*) + 1 from line';
create function old_count() returns bigint language sql stable as 'select count(*) from line';
-- in one place
insert into line select g, next_pos(), old_count() from generate_series(1, 3) g returning *;
create function of_group(n numeric) returns bigint language sql stable as 'select count(*) from line where id <= n';
select of_group(sum(id) / 3), of_group(max(id)) from line;
create function locks(n int) returns int language sql as 'select id from line where id = n for update';
select locks(2);
create function sneaky() returns int language sql stable as 'delete from line returning id';
select sneaky();
create function commits() returns void language sql as 'commit';
select commits();
create function makes() returns void language sql as 'create table made (a int); notify made';
select makes();
select count(*) from made;
-- A failure undoes the function's earlier statements.
create function half() returns int language sql as 'insert into line values (9); select 1 / (count(*) - 4)::int from line';
select half();
select count(*) from line;
create function wrong() returns int language sql as 'delete from line';
create function wrong() returns int language sql as 'select 1, 2';
create function wrong() returns line language sql as 'select 1, 2';
create function wrong() returns date language sql as 'select 1; select 2';
-- Composite parameters.
create function loud(p pet) returns text language sql as 'select upper(p.name)';
create function louder(pet) returns text language sql as 'select 1; select upper($1.name)';
create function copy_of(p pet) returns pet language sql as 'select p.*';
create function aged(p pet) returns int language sql strict as 'select 1; select aged.p.age + (p).id';
select loud(p), louder(p), p.loud, (p).louder, copy_of(p), aged(p), aged(p.*) from pet p order by id;
select louder(p) from (select pet.* from pet) p order by 1;
select loud(row(1, 'ann', 2)), loud(null), aged(null);
select p.missing from pet p;
-- A STABLE function can write through a volatile one.
create table visit (n int);
create function record_visit() returns int language sql as 'insert into visit values (1) returning n';
create function visited() returns int language sql stable as 'select 0; select record_visit()';
select visited();
select count(*) from visit;
-- SQL-standard bodies.
create schema shop;
create table shop.item (id int primary key, price numeric);
set search_path = shop;
create function gross(net numeric) returns numeric immutable return net * 2;
create function stock(id int, net numeric) returns numeric begin atomic insert into item values (id, gross(net)); update item set price = price + 1; select sum(price) from item; end;
reset search_path;
select shop.stock(1, 10), shop.gross(2);
select shop.stock(2, 10);
drop table shop.item;
drop function shop.gross;
create function poly(a anyelement) returns int return 1;
drop table shop.item cascade;
select proname from pg_proc where pronamespace = 'shop'::regnamespace;
set client_min_messages = warning;
drop schema shop cascade;
