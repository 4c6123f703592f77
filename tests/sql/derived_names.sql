-- A generated constraint name is free in the whole schema.
create table p (id int primary key);
create table other (a int constraint c4_p_fkey references p, constraint c4_p_check check (a > 0), constraint c4_pkey check (a > 1));
alter table other add constraint c4_q_key check (a > 2), add constraint dom_check check (a > 3);
create domain named as int constraint c4_q_check check (value > 0);
create table c4 (id int primary key, p int references p check (p > 0), q int unique check (q > 0));
create domain dom as int check (value > 0);
select conname from pg_constraint where conrelid = 'c4'::regclass or contypid = 'dom'::regtype order by 1;
alter table c4 drop constraint c4_p_fkey1;
create table copied (like c4 including constraints);
alter table c4 drop constraint c4_p_check1, add check (p > 1);
select conname from pg_constraint where conrelid = 'c4'::regclass and contype = 'c' order by 1;
create table whole (a int check (a > 0)) partition by list (a);
create table part partition of whole for values in (5);
alter table whole drop constraint whole_a_check, add check (a > 1);
select conname from pg_constraint where conrelid = 'whole'::regclass;
-- A scalar subquery is named after its column.
insert into p values (1);
select (select * from p), (table p), (select p.* from p)::text, (select (p).* from p), (select (select * from p));
select (select id from p union select 1), (with w as (select 1 a) table w), case when false then (select 2 b) else (table p) end;
create view one as select (select * from p), (select 1 x except select 2);
table one;
-- Small differences in literals and formats.
select ascii(E'\v'), to_char(interval '0', 'IYYY IYY IY I'), to_char(interval '-10 years', 'IYYY IYY YYYY YY Y');
