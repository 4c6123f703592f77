-- ALTER COLUMN TYPE of columns that index expressions and predicates use.
create table person (id int primary key, email varchar(20), score int, note text);
create unique index person_email on person (lower(email));
create index person_double on person ((score * 2));
create unique index person_high on person (note) where score > 10;
insert into person values (1, 'A@x', 1, 'n'), (2, 'b@x', 20, 'n'), (3, 'c@x', 3, '7');
alter table person alter email type text;
alter table person alter score type bigint;
select indexname, regexp_replace(indexdef, '.* USING ', '') from pg_indexes where schemaname = 'corpus' and tablename = 'person' order by 1;
insert into person values (4, 'a@X', 4, 'm');
insert into person values (4, 'd@x', 40, 'n');
insert into person values (4, 'd@x', 2000000000, 'm');
select id from person where score * 2 = 4000000000;
select id from person where lower(email) = 'a@x';
alter table person alter score type numeric using score + 0.25;
select id from person where score * 2 = 6.5;
-- The new values must satisfy the indexes, and the expressions must accept the new types.
do $$ begin alter table person alter score type numeric using score + 100; exception when others then raise notice '%', sqlstate; end $$;
do $$ begin alter table person alter email type int using length(email); exception when others then raise notice '%', sqlstate; end $$;
do $$ begin alter table person alter score type text; exception when others then raise notice '%', sqlstate; end $$;
select * from person order by id;
