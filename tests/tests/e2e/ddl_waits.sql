create table p (id int primary key, n int) partition by range (id);
create table p1 partition of p for values from (0) to (10);
create table p2 partition of p for values from (10) to (20);
create table m partition of p for values from (20) to (40) partition by range (id);
create table m1 partition of m for values from (20) to (30);
create table fresh (id int primary key, n int);
insert into p values (1, 1), (11, 11), (21, 21);
insert into fresh values (41, 41);
create view over_p as select * from p;

create table q (id int primary key) partition by list (id);
create table q1 partition of q for values in (1);
create table q2 partition of q for values in (2);
create table rest partition of q default;
create table q3 (id int primary key);
create table to_q (id int references q);
insert into q values (1), (2), (9);

create table parent (id int primary key, n int);
create table child (id int references parent, n int);
insert into parent values (1, 1);
insert into child values (1, 1);

create type e as enum ('a');
create type pair as (a int);
create domain d int;
create sequence counter;
create collation c (locale = 'C');
create extension citext;
create extension pg_trgm;
create function f(int) returns int immutable return 1;
create function g(int) returns int immutable return 1;
create function negate() returns trigger language plpgsql as 'begin new.n = -new.n; return new; end';
create table t (n int, word text);
create index on t (n);
create statistics st on n, word from t;
create table numbered (id serial);
create materialized view stored as table numbered;
create table heap (n d);
create schema s;
create table s.t (n int);
create view over_s as table s.t;
create publication pub for table heap;
create function total() returns int language plpgsql as $$
declare r record; total int = 0;
begin
    perform from t;
    for r in select n + 0 n from p loop total = total + r.n; end loop;
    return total;
end $$;
