-- Statements that would leave invalid data or definitions if they were not checked.
create function va_state(statement text) returns text language plpgsql as $$ begin execute statement; return 'ok'; exception when others then return sqlstate; end $$;
-- The fields of a row type are in use.
create table va_row (a int, b text, c int, d int);
create table va_holder (r va_row);
alter table va_row alter a type numeric;
alter table va_row alter b type varchar(2);
drop table va_holder;
create function va_rows() returns setof va_row language plpgsql as $$ begin return query select * from va_row; end $$;
create view va_from as select t.a, t.b from va_rows() t;
create view va_field as select (va_rows()).c;
alter table va_row alter b type int using b::int;
alter table va_row alter c type bigint;
alter table va_row drop b;
alter table va_row alter d type bigint;
alter table va_row drop d;
alter table va_row drop c cascade;
select * from va_from;
-- A recursive term does not inherit the type modifier or domain of the first term.
create domain va_small as int check (value < 3);
create table va_target (n numeric(3, 0), s va_small);
select va_state('insert into va_target (n) with recursive r (i) as (select 1::numeric(3, 0) union all select i * 100.5 from r where i < 1000) select i from r') <> 'ok';
select va_state('insert into va_target (s) with recursive r (i) as (select 1::va_small union all select i + 1 from r where i < 5) select i from r') <> 'ok';
select count(*) from va_target;
with recursive r (i, n) as (select 1::numeric(3, 0), 1 union all select i, n + 1 from r where n < 2) select * from r order by n;
-- Keys
create table va_key (a int, b text, constraint va_positive check (a > 0));
insert into va_key values (1, 'x');
alter table va_key add constraint va_positive unique (a);
create unique index va_collated on va_key (b collate "POSIX");
alter table va_key add primary key using index va_collated;
create unique index va_covering on va_key (a) include (b);
alter table va_key add primary key using index va_covering, add primary key (b);
alter table va_key add primary key using index va_covering;
select pg_get_constraintdef(oid) from pg_constraint where conname = 'va_covering';
insert into va_key values (1, 'y');
insert into va_key values (null, 'y');
alter table va_key add primary key (b);
create view va_grouped as select a, b from va_key group by a;
select * from va_grouped;
alter table va_key drop constraint va_covering;
create table va_parent (a int, b int, c int, primary key (a, b));
create unique index va_referenced on va_parent (a, b, c);
create table va_child (a int, b int, c int, primary key (a, b), foreign key (b, a) references va_parent (b, a), foreign key (a, b, c) references va_parent (a, b, c));
alter table va_parent drop constraint va_parent_pkey;
drop index va_referenced;
reindex index va_referenced;
alter table va_parent alter c type bigint;
drop index va_referenced cascade;
select unique_constraint_name from information_schema.referential_constraints where constraint_name like 'va_child%';
-- Misplaced calls and columns
select 1 from va_key k, lateral (select max(k.a) from va_row) s;
select (select m from (select max(k.a) as m) s) from va_key k;
select min(generate_series(1, 3)) over () from va_key;
create table va_generated (a int, b int generated always as (a * 2) stored);
copy va_generated from 'unread' where b <> 10;
select '010'::xid, '0xffffffff'::xid, '-1'::xid, '010'::xid8, '0xff'::xid8, '-1'::xid8, '010'::cid;
-- Temporary tables
begin;
set local search_path = pg_temp;
select current_schema() like 'pg_temp%', cardinality(current_schemas(true));
create temp table va_emptied (a int primary key) on commit delete rows;
create temp table va_kept (a int references va_emptied);
commit;
