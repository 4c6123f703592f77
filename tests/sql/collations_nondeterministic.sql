-- Collations under which different strings are equal.
create collation ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
select collisdeterministic from pg_collation where collname = 'ci';
select 'a' = 'A' collate ci, 'a' = 'ä' collate ci, 'a' < 'A' collate ci, 'a' >= 'A' collate ci, 'a '::char(3) = 'A'::char(2) collate ci;
create table person (id int primary key, email varchar(50) collate ci unique, city text collate ci check (city not in ('none', 'null')));
create index on person (city);
insert into person values (1, 'Ann@x', 'Rome'), (2, 'bob@x', 'ROME'), (3, 'CY@x', 'oslo'), (4, null, null), (5, 'di@x', 'rome');
insert into person values (6, 'ANN@X', 'a');
insert into person values (6, 'ed@x', 'NONE');
insert into person values (6, 'BOB@x', 'a') on conflict (email) do update set email = excluded.email returning *;
insert into person values (6, 'cy@X', 'a') on conflict do nothing;
update person set email = 'DI@x' where email = 'cy@x';
select id, email from person where email = 'ann@X';
select id from person where email collate "C" = 'ann@X';
select id from person where email in ('ANN@x', 'cy@x') order by id;
select id from person where city = any ('{OSLO,x}');
select id, city <> 'rome', city is distinct from 'rome', nullif(city, 'rome'), case city when 'OSLO' then 1 end, array[city] @> '{rOme}', city <> all ('{rOme}'), (city, 1) = ('rOme', 1) from person order by id;
select id from person order by city, id desc;
select count(*) from person a join person b using (city);
select id from person where city in (select upper(city) from person where id = 3);
select lower(city), count(*) from person group by city order by city;
select lower(city), count(*) from person group by rollup (city) having count(*) > 1 order by 2;
select count(distinct city), lower(min(city)), lower(max(city)) from person;
select lower(city) from (select distinct city from person order by city) d;
select count(*) from (select distinct city, id > 0 from person) d;
select distinct on (city) id from person order by city, id;
select id, count(*) over (partition by city), rank() over (order by city) from person order by id;
select lower(city) from (select city from person union select 'OSLO' order by 1) u;
create function same(a text, b text) returns bool language plpgsql as 'begin return a = b; end';
select same(city, 'OSLO') from person where id = 3;
select id from person where email like 'a%';
select id from person where email ~ 'a';
select strpos(email, 'a') from person;
select id from person where email collate "C" like 'A%';
create index on person (email varchar_pattern_ops);
create table tag (id int primary key, name text unique);
insert into tag values (1, 'a'), (2, 'b');
alter table tag alter name type text collate ci;
insert into tag values (3, 'A');
create index on person using hash (city);
select count(*) from person where city = 'rOME';
-- refused
select count(*) from (select city from person except select 'ROME') e;
-- refused
select cardinality(array_agg(distinct city)) from person;
create table keyed (name text collate ci primary key);
-- refused
create table child (name text references tag (name));
