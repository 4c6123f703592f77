-- Filters that joins and sorts pass to their scans while they run. The tables are large enough for each to begin.
create table parent (id int primary key, code text, u uuid, at timestamptz, kind int, n numeric);
insert into parent select i, nullif('a long prefix ' || i % 700, 'a long prefix 5'), md5(i::text)::uuid, case when i % 97 > 0 then timestamptz '2020-01-01 00:00+00' + i / 3 * interval '1 h' end, i % 50, i % 9 from generate_series(-20, 2100) i;
create table child (id bigint primary key, parent smallint, code varchar(30), u uuid, day date, v int);
insert into child select i, nullif(i * 7 % 2300 - 100, 8), 'a long prefix ' || i % 900, md5((i % 2500)::text)::uuid, date '2000-01-01' - i % 1000, i % 13 from generate_series(1, 3000) i;
create index on child (v, day);
alter table child add later int default 4;
update child set later = id % 60 where id % 40 = 0;
analyze parent, child;
-- The keys of a hash table restrict the outer scan.
select count(*), sum(c.id) from child c join parent p on p.id = c.parent where p.kind < 9;
select count(*), sum(c.id) from child c join parent p on p.code = c.code where p.kind = 5;
select count(*), sum(c.id) from child c join parent p on p.u = c.u and p.kind = c.v where p.n < 3;
select count(*), sum(c.id) from child c join parent p on p.kind = c.later where p.id between 0 and 9;
select count(*), sum(c.id) from child c where c.parent in (select kind * 3 from parent where n = 1);
select count(*), sum(c.id) from child c where not exists (select from parent p where p.kind = c.parent and p.n = 1);
select count(*), count(p.id), sum(q.id) from child c left join parent p on p.u = c.u and p.n = 2 join parent q on q.kind = p.kind and q.id < 4;
select k, (select count(*) from child c join parent p on p.u = c.u where p.kind = k) from generate_series(1, 4) k order by 1;
-- The keys of few outer rows restrict the hash table.
select count(*), sum(c.id) from parent p left join child c on c.parent = p.id where p.kind = 8;
select count(*), sum(c.id) from parent p left join child c on c.code = p.code and c.v > p.n where p.kind = 5;
select count(*), sum(p.id) from parent p where p.kind = 8 and not exists (select from child c where c.parent = p.id);
select count(*), sum(t.n) from parent p left join (select parent, count(*) n from child group by 1) t on t.parent = p.id where p.kind = 3;
select count(*), sum(t.n) from parent p left join (select parent, count(*) n from child group by rollup (1)) t on t.parent = p.id where p.kind = 3;
select count(*), sum(t.id) from parent p left join (select distinct on (v) parent, id from child order by v, id) t on t.parent = p.id where p.id < 0;
select count(*), sum(t.id) from parent p left join (select parent, id from child union all select kind, id from parent) t on t.parent = p.id where p.kind = 3;
select k, (select sum(c.id) from parent p left join child c on c.parent = p.id where p.kind = k) from generate_series(1, 4) k order by 1;
select * from (select p.id, c.id from parent p left join child c on c.parent = p.id order by p.id limit 3) t order by 1, 2;
select p.id from parent p left join child c on c.parent = p.id where c.id is null or c.id % 997 = 0 order by p.id limit 4;
select p.id from parent p where not exists (select from child c where c.parent = p.id and c.v > 0) order by p.id desc limit 3 offset 70;
-- The last key of a top-N sort restricts the scans.
select id from parent order by at desc, id limit 3 offset 21;
select id from parent order by at desc nulls last, id limit 5;
select id from parent order by at nulls first, id desc limit 3 offset 21;
select id from parent order by code desc, id limit 7;
select id from parent order by u limit 2 offset 1100;
select c.id from child c join parent p on p.id = c.parent where p.n > 1 order by c.day desc, c.id limit 5;
select c.id from child c join parent p on p.id = c.parent order by p.at desc nulls last, c.id limit 5;
select c.id from child c left join parent p on p.id = c.parent order by p.kind nulls first, c.id desc limit 5;
select id from child where v in (3, 4) order by day, id limit 5;
select id from child order by later desc, id limit 5;
select distinct kind, n from parent order by kind desc, n limit 5;
select * from (select id, kind from parent union all select id, v from child) t order by kind, id desc limit 5;
select * from (select distinct on (kind) kind, id from parent order by kind, id desc) t order by id limit 3;
select k, (select id from parent where n = k order by at desc nulls last, id limit 1) from generate_series(1, 4) k order by 1;
-- Every row still has its effects.
create sequence s;
select id from (select id, kind, nextval('s') from parent) t order by kind, id limit 1;
select nextval('s');
-- DISTINCT needs one match of a table that it does not read.
select count(*), sum(id) from (select distinct p.id from parent p join child c on c.v = p.kind where c.parent > p.id) t;
select distinct p.kind from parent p join child c on c.v = p.kind join parent q on q.id = c.parent where q.n = 8 and q.id > 2050 order by 1;
select distinct p.id from parent p join child c on c.v = p.id left join parent q on q.id = c.parent where q.id is null order by 1 limit 4;
-- A constant in ON limits the outer rows that can match.
select count(*), count(c.id) from parent p left join child c on c.v = p.kind and c.v = 12 where p.id < 100;
-- NOT IN over a column that a condition keeps from being NULL.
select count(*) from parent where id not in (select parent from child where parent is not null);
select count(*) from parent where id not in (select parent from child where parent > 0 or v > 0);
select count(*) from child where parent not in (select id from parent where kind = 1) or v = 1;
select count(*) from child where exists (select from parent p where p.id = parent and p.n = 1) or v = 1;
-- A sort abbreviates its second key too. NULL and the extreme integers share an abbreviation.
create table edge as select i, (array[null, -9223372036854775807 - 1, 9223372036854775807, 0, 7])[1 + i % 5] as k, nullif(i * 7 % 11, 3) as second from generate_series(1, 60) i;
select string_agg(i::text, ' ') from (select i from edge order by k, second, i) s;
select string_agg(i::text, ' ') from (select i from edge order by k nulls first, second desc, i) s;
select string_agg(i::text, ' ') from (select i from edge order by k desc, second nulls first, i limit 15) s;
select string_agg(n::text, ' ' order by i) from (select i, rank() over (partition by k order by second desc) n from edge) s;
-- A list of nearby integers is a bitmap.
select count(*), count(*) filter (where k in (0, 1, 2, 3, 4, 5, 6, 8)), count(*) filter (where k not in (-3, -2, 1, 2, 3, 4, 5, 7, null)) from edge;
select count(*) from edge where k in (9223372036854775800, 9223372036854775801, 9223372036854775802, 9223372036854775803, 9223372036854775804, 9223372036854775805, 9223372036854775806, 9223372036854775807);
