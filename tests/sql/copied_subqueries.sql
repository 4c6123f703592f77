-- BETWEEN, NULLIF, a simple CASE and their like look at an operand several times. A subquery finds its rows each time, wherever they are.
create table part (id int primary key, price int);
create table sale (id int primary key, part int, amount int);
insert into part select g, g * 10 from generate_series(1, 9) g;
insert into sale select g, g % 3 + 1, g from generate_series(1, 12) g;
select id from part where (select max(amount) from sale) between id and id + 4 order by id;
select id from part where (select max(amount) from sale) between symmetric id + 4 and id order by id;
select id from part where (select max(amount) from sale where part = part.id) not between 11 and 11 order by id;
select id, nullif((select sum(price) from sale join part p on p.id = sale.part), id * 80) from part order by id;
select id, case (select count(*) from sale where part = part.id) when 0 then 'none' when 4 then 'four' end from part order by id;
select id from part where (select min(amount) from sale) + id in (price, 5, id * 2) order by id;
select id from part where (select min(amount) from sale) + id = any (array[3, price]) order by id;
select id from part where ((select min(amount) from sale), id) < (1, 3) order by id;
create function within(x bigint, low int) returns boolean language sql as 'select $1 > low' strict;
select id from part where within((select count(*) from sale), id + 8) order by id;
-- Writes
update part set price = nullif((select max(amount) from sale), id + 10) where id < 4;
delete from part where (select max(amount) from sale) between id and id + 4;
insert into part select 20 + id, nullif((select count(*) from sale), 0) from part where id = 1;
select * from part order by id;
