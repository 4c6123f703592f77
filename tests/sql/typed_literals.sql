-- Typed literals whose type is qualified, quoted or has modifiers.
create type mood as enum ('sad', 'ok');
create domain "Code" as text check (value <> '');
select pg_catalog.date '2020-01-01', corpus.mood 'ok', "mood" 'sad', corpus."Code" 'x', "pg_catalog"."int4" '7' + 1;
select pg_catalog.varchar(2) 'abc', pg_catalog.numeric(4, 1) '1.25', bpchar(3) 'a', varbit(2) '101';
select pg_catalog.bpchar 'abc', pg_catalog.bit '101', pg_catalog.interval '1 day', pg_catalog.text $$it's$$, "char" 'x';
select timestamptz(0) '2020-01-01 10:00:00.7+00' = '2020-01-01 10:00:01+00';
select corpus."Code" '';
select corpus.mood 'glad';
select corpus.missing 'x';
select missing.mood 'ok';
create table diary (id int primary key, feeling mood default corpus.mood 'ok');
insert into diary values (1);
create view fine as select id, corpus.mood 'sad' from diary where feeling = corpus.mood 'ok';
alter type mood rename value 'ok' to 'fine';
alter type mood rename to feeling;
select * from fine;
