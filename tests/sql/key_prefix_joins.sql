-- A join on a prefix of a table's key finds all rows, although a sharded table stores them on different shards.
create table item (id int primary key);
create table price (item int, version int, primary key (item, version));
insert into item select generate_series(0, 39);
insert into price select g % 40, g / 40 from generate_series(0, 199) g;
select count(*) from price join item on id = item;
select count(*) from item join price on id = item;
select count(id) from price left join item on id = item;
select count(*) from price where exists (select from item where id = item);
select count(*) from price where not exists (select from item where id = item);
select version from price, item where id = item and id = 7 order by 1;
