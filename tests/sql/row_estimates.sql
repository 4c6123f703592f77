-- pg_class.reltuples
create table filled (id int primary key, n int);
create table unused (id int primary key);
create view shown as select * from filled;
insert into filled select g, g from generate_series(1, 500) g;
create index on filled (n);
analyze filled, unused;
select relname, reltuples from pg_class where relnamespace = current_schema()::regnamespace order by relname;
delete from filled where id > 100;
select count(*) from filled;
analyze filled;
select relname from pg_class where oid = 'filled'::regclass and reltuples = 100;
