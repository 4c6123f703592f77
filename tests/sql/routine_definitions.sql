-- User-defined functions in defaults, checks, domains, generated columns, indexes and views, and their dependencies.
create schema app;
set search_path = app;
create schema lib;
create function lib.twice(n int, plus int default 0) returns int language sql immutable as 'select 2 * n + plus';
create function thrice(n int) returns int language plpgsql immutable as 'begin return 3 * n; end';
create table counter (n int);
insert into counter values (0);
create function next_id() returns int language sql as 'update counter set n = n + 1 returning n';
create function allowed(v int) returns bool language sql stable as 'select v <= (select n + 100 from counter)';
create domain even as int check (lib.twice(value / 2) = value);
create table score (id int primary key default next_id(), n int check (allowed(n)), e even, d int generated always as (lib.twice(n)) stored, t int generated always as (thrice(n)) stored);
create unique index score_twice on score (lib.twice(n, 1));
create index score_thrice on score (thrice(n)) where lib.twice(n) > 2;
insert into score (n, e) values (1, 2), (2, 4) returning *;
insert into score (n) select g from generate_series(3, 4) g returning id;
insert into score (n) values (500);
insert into score (n, e) values (5, 3);
insert into score (n) values (1);
update score set n = 1000 where id = 1;
update score set n = 10 where id = 1 returning *;
select id from score where lib.twice(n, 1) = 21;
select id from score where thrice(n) = 6 and lib.twice(n) > 2;
copy score (n) from stdin;
20
21
\.
select id, n from score where n >= 20 order by 1;
alter table score add check (allowed(n + 90));
alter table score add constraint low check (allowed(n + 1));
alter table score add code int default next_id();
select count(distinct code) from score;
alter table score add more int default lib.twice(4), add again int generated always as (lib.twice(n, 2)) stored;
select more, again from score where id = 1;
create index on score (next_id());
create view doubled as select lib.twice(n) from score;
create function needs(a int default lib.twice(1)) returns int language sql as 'select a';
-- The definitions follow a rename.
alter function lib.twice rename to doubled;
alter function lib.doubled set schema app;
alter function next_id rename to next_number;
insert into score (n, e) values (30, 6) returning n, d, t, code > 0;
select max(twice), needs() from doubled;
select pg_get_indexdef('score_twice'::regclass), pg_get_indexdef('score_thrice'::regclass);
select pg_get_expr(adbin, adrelid) from pg_attrdef where adrelid = 'score'::regclass order by adnum;
select pg_get_constraintdef(oid) from pg_constraint where conname in ('score_n_check', 'even_check') order by conname;
set search_path = '';
select pg_catalog.pg_get_indexdef('app.score_twice'::regclass), pg_get_function_arguments('app.needs'::regproc);
set search_path = app;
select count(*) > 0 from pg_depend where refobjid = 'next_number'::regproc and classid = 'pg_attrdef'::regclass;
drop function next_number;
drop function allowed;
drop function thrice;
-- PostgreSQL orders the dependents in the notice by OID, and Cairn by kind.
set client_min_messages = warning;
drop function next_number, allowed, thrice, doubled cascade;
insert into score (id, n, e) values (99, 5000, 3) returning *;
select indexname from pg_indexes where tablename = 'score';
select to_regclass('doubled'), to_regproc('needs');
drop schema app, lib cascade;
