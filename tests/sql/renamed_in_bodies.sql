-- SQL-standard bodies follow a rename of a constraint, of their own routine, and of a table in ONLY (...).
create table t (id int constraint first_name primary key, n int);
create function bump(id int) returns int begin atomic insert into t values (bump.id, 1) on conflict on constraint first_name do update set n = t.n + bump.id returning n; end;
select bump(5);
alter table t rename constraint first_name to second_name;
select bump(5);
alter index second_name rename to "Third name";
select bump(5);
alter function bump rename to "Bump";
select "Bump"(5);
select * from only (t), only (corpus.t) other;
create view v as select t.n from only (t);
create function total() returns bigint return (select sum(t.n) from only (t));
alter table t rename to u;
select n, total() from v;
