-- What the catalog says of views that rows can be written through, and views that read themselves.
create table stock (id int primary key, name text, price numeric);
create view dear as select id, name as label, price * 2 as twice from stock where price > 5;
create view dearer as select id, label, twice from dear where twice > 20;
create view counted as select name, count(*) from stock group by name;
create view checked as select id, price from stock where price > 0 with cascaded check option;
select table_name, is_updatable, is_insertable_into, check_option from information_schema.views where table_schema = 'corpus' order by 1;
select table_name, is_insertable_into from information_schema.tables where table_schema = 'corpus' order by 1;
select table_name, column_name, is_updatable from information_schema.columns where table_schema = 'corpus' order by 1, ordinal_position;
select c.relname, pg_relation_is_updatable(c.oid, false), pg_column_is_updatable(c.oid, 1::smallint, false), pg_column_is_updatable(c.oid, 3::smallint, false) from pg_class c where relnamespace = 'corpus'::regnamespace and relkind in ('r', 'v') order by 1;
create view wrong as select name, count(*) from stock group by name with check option;
create view wrong as select 1 as a with local check option;
create view wrong as select a.id from stock a, stock b with check option;
create view wrong as select id from counted c join stock on true with check option;
insert into dear values (1, 'a');
insert into dear values (1, 'a', 3);
insert into dear (id, label) values (2, 'b') returning id, label;
create recursive view numbers (n) as values (1) union all select n + 1 from numbers where n < 4;
select * from numbers;
create or replace recursive view numbers (n) as values (1) union all select n + 2 from numbers where n < 4;
select * from numbers;
create recursive view unnamed as select 1;
-- LIKE
comment on column stock.name is 'as printed';
comment on table stock is 'not copied';
create index stock_name on stock (name);
comment on index stock_name is 'by name';
comment on index stock_pkey is 'the key';
alter table stock add constraint stock_price check (price > 0);
comment on constraint stock_price on stock is 'nothing is free';
create table stock2 (like stock including all);
create table stock3 (like stock including comments);
select c.relname, d.objsubid, d.description from pg_description d join pg_class c on c.oid = d.objoid where d.classoid = 'pg_class'::regclass and c.relnamespace = 'corpus'::regnamespace order by 1, 2;
select conrelid::regclass, obj_description(oid, 'pg_constraint') from pg_constraint where conname = 'stock_price' order by 1;
create type pair as (a int, b text);
create table pairs (like pair, c int);
select attname, atttypid::regtype from pg_attribute where attrelid = 'pairs'::regclass and attnum > 0 order by attnum;
-- A key that goes takes its NOT NULL along only when asked.
alter table stock2 drop constraint stock2_pkey, alter id drop not null;
-- in one place: NULL in a column of DISTRIBUTED BY
insert into stock2 (name) values ('x');
alter table stock alter id drop not null;
create temporary table short_lived (a int);
select 'pg_temp.short_lived'::regclass::text;
select to_char(0.1, '0.9EEEE'), to_char(-5, '0EEEE');
-- Functions of extensions are where the extension is.
create schema tools;
create extension pgcrypto with schema tools;
create table hashed (a text default encode(tools.digest('a', 'md5'), 'hex'));
insert into hashed default values returning a;
select pg_get_expr(adbin, adrelid) from pg_attrdef where adrelid = 'hashed'::regclass;
drop table hashed;
drop extension pgcrypto;
drop schema tools;
-- A view behind a subquery is not the view.
create view upon as select * from (select id, label from dear where id > 5) s;
delete from upon;
update upon set label = 'x';
create view doubled as select id, name, id as again from stock;
insert into doubled values (50, 'a', 50);
select table_name, is_updatable from information_schema.views where table_name in ('upon', 'doubled') order by 1;
-- A view's own default needs a column that takes a value.
CREATE TABLE doubled (a int PRIMARY KEY, b int GENERATED ALWAYS AS (a * 2) STORED, c text);
CREATE VIEW doubled_shown AS SELECT a, b, upper(c) AS d FROM doubled;
INSERT INTO doubled_shown VALUES (1, DEFAULT);
ALTER VIEW doubled_shown ALTER COLUMN b SET DEFAULT 100;
INSERT INTO doubled_shown VALUES (2, DEFAULT);
INSERT INTO doubled_shown (a) VALUES (3);
ALTER VIEW doubled_shown ALTER COLUMN b DROP DEFAULT;
ALTER VIEW doubled_shown ALTER COLUMN d SET DEFAULT 'X';
INSERT INTO doubled_shown (a) VALUES (4);
UPDATE doubled_shown SET a = 5;
SELECT * FROM doubled_shown;
DROP TABLE doubled CASCADE;
