-- A failed transaction block reports syntax errors, but resolves no names and checks no privileges.
create table t (id int primary key);
create role failed_stranger;
set role failed_stranger;
begin;
select 1 / 0;
select * from corpus.t;
select * from missing;
select missing();
insert into corpus.t values ('x');
create table corpus.u ();
select from from;
rollback;
reset role;
drop role failed_stranger;
