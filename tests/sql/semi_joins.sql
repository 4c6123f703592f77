-- IN, EXISTS and their negations as joins: NULLs, duplicates, outer joins, effects and hidden rows.
create table a (id int primary key, k int, s text, n int not null);
create table b (id int primary key, k bigint, s varchar, n int not null, m numeric);
create index on b (k);
insert into a select i, nullif(i % 7, 0), nullif('s' || i % 3, 's0'), i % 5 from generate_series(1, 20) i;
insert into b select i, nullif(i % 5, 0), nullif('s' || i % 4, 's0'), i % 3, round(i % 4, i % 3) from generate_series(1, 12) i;
select id from a where k in (select k from b) order by id;
select id from a where id in (select k from b) order by id desc limit 3;
select id from a where id in (select m from b) order by id;
select id from a where id in (select k + n from b where id > 3) order by id;
select id from a where (k, s) in (select k, s from b) order by id;
select id from a where (id, 1) in (select k, n from b) order by id;
select id from a where (id, id) in (select k, id from b) order by id;
select id from a where (id, s) in (values (1, 's1'), (1, 's1'), (2, null), (5, 's2')) order by id;
select id from a where id in (select k from b union all select n from b) order by id;
select id from a where id in (select k from b group by k having count(*) > 2) order by id;
select id from a where id in (select max(id) from b group by n) order by id;
select id from a where id in (select row_number() over (order by id) from b where n = 1) order by id;
select id from a where id in (select distinct on (n) id from b order by n, id desc) order by id;
select id from a where id in (select generate_series(k, k + 1) from b where n = 0) order by id;
select id from a where k in (select k from b where b.n = a.n order by m) order by id;
select id from a where k in (select k from b where b.n = a.n order by id limit 1) order by id;
select id from a where k in (select a.n from b where b.id = a.id) order by id;
select id from a where k in (select k from b where b.id > a.id) order by id;
-- NOT IN is an anti-join only if neither side can be NULL.
select id from a where k not in (select k from b) order by id;
select id from a where k not in (select n from b) order by id;
select id from a where k not in (select n from b where id < 0) order by id;
select id from a where n not in (select k from b) order by id;
select id from a where n not in (select n from b) order by id;
select id from a where not n in (select n from b where b.k = a.k) order by id;
select id from a where not n not in (select n from b) order by id;
select id from a where (id, n) not in (select id, n from b) order by id;
select id from a where (k, n) not in (select k, n from b) order by id;
select id from a where n not in (select y.n from b x left join b y on y.id = x.id + 1) order by id;
select id from a where n not in (select n from b group by rollup (n)) order by id;
select a.id from a left join b on b.id = a.id where b.id not in (select n from a) order by 1;
select id from a where exists (select from b where b.k = a.k and b.id > a.id) order by id;
select id from a where not exists (select from b where b.k = a.k and b.id > a.id) order by id;
select id from a where not exists (select from b where b.k = a.k and a.n = 1) order by id;
select id from a where exists (select 1 from b where b.k = a.k and a.n = 1 limit 1) order by id;
select id from a where exists (select from b where b.k = a.k offset 2) order by id;
select id from a where exists (select count(*) from b where b.k = a.k) order by id;
select id from a where exists (select generate_series(1, b.n) from b where b.id = a.id) order by id;
select id from a where exists (select from b x left join b y on y.id = x.id + 6 where x.k = a.k and y.n is null) order by id;
select id from a where exists (select from b x left join b y on y.id = a.id where x.k = a.k and y.n is null) order by id;
select id from a where not exists (select from b where b.k = a.k and not exists (select from a c where c.id = b.id and c.n = a.n)) order by id;
prepare limited (int, int) as select id from a where not exists (select from b where b.k = a.k and b.n = $2 limit $1) order by id;
execute limited (1, 1);
execute limited (0, 1);
execute limited (null, 1);
execute limited (1, null);
-- Other items of the join
select a.id, b.id from a left join b on b.id = a.id where b.k in (select n from a) order by 1;
select a.id, b.id from a left join b on b.id = a.id where not exists (select from a c where c.id = b.k) order by 1;
select a.id, b.id from a left join b on b.id = a.id and b.k in (select n from b) order by 1;
select a.id, x.id from a left join (b x join b y on y.id = x.k) on x.id = a.id and (y.n, a.n) in (select n, k from b) order by 1;
select a.id, b.id from a full join b on b.id = a.id + 15 where coalesce(b.k, a.k) in (select n from b) order by 1, 2;
select a.id, b.id from a join b on b.n = a.n where (a.id, b.id) in (select id, k from b) order by 1, 2;
select id, (select count(*) from b where b.n = a.n and b.id in (select c.id from a c where c.k = a.k)) from a order by id;
select n, count(*) from a where k in (select k from b) and id not in (select id from b) group by n order by n;
-- Simple subqueries join their parent's tables.
select v.x, b.id from (select a.id + 1 as x, c.n from a join b c on c.id = a.id where a.n > 1) v join b on b.k = v.x order by 1, 2;
select b.id, v.one from b left join (select id, 1 as one from a where n = 1) v using (id) order by 1;
select v.one, b.id from (select id, 1 as one from a where n = 1) v left join b using (id) order by 2;
select v.one, count(*), sum(count(*)) over (partition by v.one) from (select 1 as one, k from a) v, b where b.k = v.k group by rollup (v.one) order by 1;
select v.id, g from (select id, n + 1 as top from a where id < 3) v, generate_series(1, v.top) g order by 1, 2;
select v.id, (select count(*) from b where b.k = v.q) from (select id, 4 / n as q from a where n <> 0) v join b using (id) order by 1;
select v.id from (select id, 4 / n as q from a where n <> 0) v join b using (id) where v.q > 1 order by 1;
-- A volatile subquery runs once, and completely.
create sequence counter;
select id from a where (id, n) in (select nextval('counter'), 1 from b) order by id limit 1;
select currval('counter');
select id from a where id in (select k from b where nextval('counter') > 0) order by id;
select currval('counter');
-- An outer row changes once, however many rows match it.
update a set n = n + 10 where id in (select k from b);
update a set n = n + 100 where (s, id) in (select s, id from a where k = 2 order by id limit 2 for update skip locked);
delete from a where not exists (select from b where b.k = a.k);
select * from a order by id;
-- The estimates are wrong, so these joins build their hash tables while they run.
create table big (id int primary key, k int, d int);
insert into big select i, i % 500, i - 1500 from generate_series(1, 1500) i;
create index on big (k);
analyze big;
select count(*) from generate_series(1, length(repeat('x', 1499))) g where exists (select from big where id = g and d % 2 = 0);
select count(*) from generate_series(1, length(repeat('x', 2000))) g where not exists (select from big where k = g % 600 and id > g);
select count(*), sum(t.n) from generate_series(1, length(repeat('x', 2000))) g left join (select k, sum(id) n from big group by k) t on t.k = g % 600;
with recursive walk (at, depth) as (select 1, 0 union all (with level as (select * from walk)
  select distinct big.id, x.depth + 1 from big, level x where big.k = x.at and x.depth < 6
  and not exists (select from level y where y.at = 77) and not exists (select from level y where y.at = big.id + 1)))
select max(depth), count(*), sum(at) from walk;
-- A correlated subquery reuses its results for equal outer values, and for no others.
select sum((select count(*) from big y where y.k < x.k % 9 and y.id < 40 + x.id % 2)) from big x where id <= 600;
select id, (select b.m::text from big where id < 50 order by d desc limit 1) from b order by id;
select count(*) from big x where id < 300 and (id < 0 or exists (select from big y where y.d + 1500 = nullif(x.k % 4, 0) * 500));
-- An empty inner side ends only an inner join or a semi-join, and only for the current outer values.
select count(*), count(b.id) from big left join b on b.n = big.d and b.id < 0;
select count(*) from big where not exists (select from b where b.n = big.d and b.id < 0);
select g, (select count(*) from big join (select id - 9 as d from b where id > g offset 0) v using (d)) from unnest(array[20, 3, 30, 8]) g order by 1;
-- A left join that nothing reads is removed only if it cannot multiply rows.
select count(*) from a left join b on b.id = a.k left join big on big.id = b.n;
select count(*) from a left join b on b.k = a.k;
select count(big.id) from a left join b on b.id = a.k left join big on big.id = b.n;
select count(*) from a left join b on b.id = a.k where b.id is null or exists (select from big where big.id = b.n);
select count(*) from a left join b on b.id = a.k, generate_series(1, b.n);
select a.id from a left join b on b.id = a.id where exists (select count(*) from big where big.id = b.id) order by 1;
select a.id from a left join b on b.id = a.id where exists (select from big where big.id = b.id) order by 1;
-- Several bounds on one column
select count(*), min(id), max(id) from big where id > 10 and id >= 20 and 15 < id and id < 90 and id <= 90;
select count(*), min(id), max(id) from big where id >= 20 and id > 20 and id <= 30 and id < 5000000000;
select count(*) from big where id > 10 and id > null::int;
-- EXISTS below OR and in the select list
select count(*) from big x where x.id = 7 or exists (select from big y join b on b.id = y.k where y.d = -x.id and b.n < x.id % 3 limit 1);
select count(*) filter (where not exists (select from b where b.k = nullif(x.k % 7, 2) and x.id > 9)) from big x;
select k, exists (select from b where b.id = big.k and b.n = 1) from big where k < 6 group by k order by k;
-- A left join stops at the first match only if WHERE rejects every match.
select a.id, b.* from a left join b on b.k = a.k where b.k is null order by 1;
select a.id, b from b right join a on b.n = a.k where b.id is null order by 1;
select a.id, coalesce(b.s, 'none') from a left join b on b.s = a.s and b.id > a.id where b.s is null order by 1;
select a.id from a left join b on b.id > a.id + 5 where b.id is null order by 1;
select a.id, b.id from a left join b on b.n = a.n where b.k is null order by 1, 2;
select a.id, b.id from a left join b on b.k = a.k or b.id = a.id where b.k is null order by 1, 2;
select a.id, b.id from a left join b on b.k is not distinct from a.k where b.k is null order by 1, 2;
select a.id, b.id from a left join b on coalesce(b.k, 1) = a.k where b.k is null order by 1, 2;
select a.id, b.id from a left join b on b.k = a.k where b.k is null or b.id = 3 order by 1, 2;
select a.id, b.id from a full join b on b.k = a.k where b.k is null order by 1, 2;
select a.id, b.id, c.id from a left join (b left join a c on c.id = b.k + 17) on b.n = a.n where c.id is null order by 1, 2;
select a.id, b.id, c.id from a left join (b join a c on c.id = b.k) on b.n = a.n where c.id is null order by 1, 2;
select a.id, b.id, c.id from a left join b on b.k = a.k left join a c on c.id = coalesce(b.id, a.k) where b.k is null order by 1;
select a.id, b.id, c.id from a left join b on b.k = a.k left join b c on c.n = a.n where b.id is null and c.id is null order by 1;
select a.id, b.id, c.id from a left join b on b.k = a.k join a c on c.id = a.n where b.k is null order by 1;
select a.id, v.* from a left join (select k, count(*), 1 as one from b group by k order by 2) v on v.k = a.k where v.k is null order by 1;
select a.id, v.k from a left join lateral (select k from b where b.n = a.n) v on v.k < a.k where v.k is null order by 1;
select a.id, g from a left join generate_series(1, 15) g on g = a.id where g is null order by 1;
select id, (select count(*) from a left join b on b.k = a.k and b.n = x.n where b.id is null) from a x where id < 6 order by 1;
select count(*), count(b.id), sum(b.m) from a left join b on b.k = a.k where b.k is null;
select count(*), count(y.id) from big x left join big y on y.k = x.k + 3 where y.k is null;
-- A row of NULLs satisfies IS NULL, although it is not NULL and has a match.
create type pair as (x int, y int);
create table pairs (id int primary key, p pair not null);
insert into pairs values (1, row(null, null)), (2, row(1, 2)), (3, row(null, null));
select x.id, y.id from pairs x left join pairs y on y.p = x.p where y.p is null order by 1, 2;
