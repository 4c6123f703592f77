-- What Cairn does not support: it says so, and never answers wrongly.
create table r (id int primary key, a int, b text);
insert into r values (1, 10, 'x'), (2, 20, 'y');
with moved as (delete from r where id = 99 returning *) select * from moved;
with ins as (insert into r (id) select 5 where false returning id) select * from ins;
with upd as (update r set a = a returning id) select count(*) from upd;
select jsonb_path_query('{"a": [1, 2]}', '$.a[*]');
select B'101', X'1F';
select '10:00+02'::timetz;
select '12.50'::money;
select '192.168.0.1'::inet;
select '(1,2)'::point;
select '[1,5)'::int4range;
select to_tsvector('english', 'a cat');
select '<a/>'::xml;
-- refused
select xmlexists('//a' passing xml '<a/>');
select make_date(year => 2024, month => 1, day => 2);
select ctid from r where false;
select xmin from r where false;
select 'a' < 'B' collate "xx_XX";
select current_time is not null;
merge into r using (values (1)) v (x) on r.id = v.x when matched then do nothing;
alter table r alter column a type int;
alter table r owner to postgres;
alter table r set (fillfactor = 70);
alter table r cluster on r_pkey;
alter table r disable trigger all;
alter table r replica identity full;
create index r_lower on r (lower(b));
create index r_part on r (a) where a > 5;
create index r_incl on r (a) include (b);
create index concurrently r_conc on r (a);
create temp table r_temp (a int);
create unlogged table r_unlogged (a int);
create table r_like (like r);
create table r_parted (a int) partition by range (a);
-- refused
create table r_kid () inherits (r);
create table r_later (id int primary key, o int references r deferrable initially deferred);
create table r_gen (a int, b int generated always as (a * 2) stored);
create table r_excl (a int, exclude using btree (a with =));
create table r_col (a text collate "unicode");
create materialized view r_mv as select 1;
comment on table r is 'text';
create type r_color as enum ('red', 'green');
create type r_pair as (a int, b int);
create domain r_posint as int check (value > 0);
create function r_f() returns int language sql as 'select 1';
create function r_g(x int) returns setof int as $$ begin return next x; end $$ language plpgsql;
do $$ begin perform 1; end $$;
do $$ declare a int[]; begin a[1] := 2; end $$;
call nosuch();
-- refused
create rule r_rule as on insert to r do also nothing;
create statistics r_st on a, b from r;
create role postgres;
grant select on r to public;
revoke all on r from public;
reindex table r;
cluster r using r_pkey;
listen channel;
notify channel, 'payload';
unlisten *;
set constraints all immediate;
-- refused
security label on table r is 'x';
-- refused
copy r to program 'cat';
declare c binary cursor with hold for select 1;
create database postgres;
set role postgres;
set session authorization postgres;
lock table only r in share mode;
create view r_view as select id, a from r;
alter table r rename column a to c;
-- refused
with recursive t (n) as (with r as (select 1) table r union all select n + 1 from t where n < 2) table t;
