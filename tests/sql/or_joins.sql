-- Join conditions whose OR has the same conjuncts in every arm.
create table item (id int primary key, brand int, size int, code numeric, note text);
create table line (id int primary key, item int, quantity int, code numeric);
create index on line (item);
insert into item select n, nullif(n % 4, 3), nullif(n % 5, 4), n, case when n % 4 = 0 then n::text else 'x' end from generate_series(1, 20) n;
insert into line select n, nullif(n % 25, 7), nullif(n % 6, 5), n % 25 from generate_series(1, 100) n;
select count(*), sum(l.id) from line l, item i where (i.id = l.item and brand = 1 and quantity < 2) or (i.id = l.item and brand = 2 and quantity > 2);
select count(*), sum(l.id) from line l, item i where (brand = 1 and i.id = l.item and size > 0) or (size > 0 and (quantity = 3 and i.id = l.item) or (i.id = l.item and size > 0 and brand is null));
select count(*), sum(l.id) from line l join item i on (i.code = l.code and brand = 1) or (i.code = l.code and quantity = 1);
-- One arm has nothing else.
select count(*), sum(l.id) from line l, item i where (i.id = l.item and brand = 1) or i.id = l.item;
select count(*), sum(l.id) from line l, item i where (i.id = l.item and i.id = l.item) or (i.id = l.item and brand = 1);
-- One arm lacks the key.
select count(*), sum(l.id) from line l, item i where (i.id = l.item and brand = 1) or (i.id = l.item and brand = 2) or l.id + i.id = 3;
-- The rest reads only one side.
select count(*), count(i.id) from line l left join item i on (i.id = l.item and quantity = 1) or (i.id = l.item and quantity = 2);
select count(*), count(i.id) from line l left join item i on (i.id = l.item and brand = 1) or (i.id = l.item and size = 2);
select count(*), count(i.id) from line l left join item i on (quantity = 1 and i.id = l.item) or (quantity = 1 and i.size = l.item);
select count(*), count(i.id), count(l.id) from line l full join item i on (i.id = l.item and brand = 1) or (i.id = l.item and quantity = 2);
select count(*), count(i.id) from line l left join item i on i.id = l.item where (quantity = 1 and i.id is null) or (quantity = 1 and brand = 1);
select count(*), sum(id) from line l where exists (select from item i where (i.id = l.item and brand = 1) or (i.id = l.item and quantity = 2));
select count(*), sum(id) from line l where not exists (select from item i where (i.id = l.item and quantity = 1) or (i.id = l.item and quantity = 2));
select sum((select count(*) from line l where (l.item = i.id and quantity = 1) or (l.item = i.id and size = 2))) from item i;
select count(*) from line l, item i where not ((i.id = l.item and brand = 1) or (i.id = l.item and quantity = 2));
select count(*) from line l, item i where (i.id = l.item and brand in (select size from item)) or (i.id = l.item and exists (select from line m where m.id = l.id + 90));
-- A shared conjunct guards the rest, and the rest guards a shared conjunct.
select count(*) from line l, item i where (quantity <> 0 and i.id = l.item and 12 / quantity > size) or (quantity <> 0 and i.id = l.item and brand = 1);
select count(*) from line l, item i where (brand = 0 and size = 1 and l.id > note::int) or (brand = 0 and quantity = 2 and l.id > note::int);
select count(*) from line l, item i where (brand = 0 and size = 1 and l.item = note::int) or (brand = 0 and quantity = 2 and l.item = note::int);
update line l set quantity = 9 from item i where (i.id = l.item and brand = 1) or (i.id = l.item and quantity = 2);
delete from line l using item i where (i.id = l.item and size = 1 and quantity = 9) or (i.id = l.item and size = 2 and quantity = 9);
select count(*), sum(quantity) from line;
