-- DISTINCT, ORDER BY and GROUP BY recognize equal window calls, aggregates and calls of GROUPING.
create table t (id int primary key, k int, v int);
insert into t select g, g % 3, g from generate_series(1, 9) g;
select distinct on (sum(v) over (partition by k)) k from t order by sum(v) over (partition by k), k;
select distinct k, rank() over (order by k desc) from t order by rank() over (order by k desc);
select distinct 1 + max(v) over w from t window w as (partition by k) order by 1 + max(v) over w;
select distinct sum(v) filter (where v > 3) over (order by id rows 1 preceding) from t order by sum(v) filter (where v > 3) over (order by id rows 1 preceding);
select distinct sum(v) over (order by id rows 1 preceding) from t order by sum(v) over (order by id rows 2 preceding);
select distinct sum(v) over (order by k) from t order by sum(v) over (order by k desc);
select distinct sum(v) over (order by k) from t order by sum(v) over (order by k groups unbounded preceding exclude ties);
select count(*) over () c, count(*) over () c from t where id = 1 order by c;
select distinct sum((select v)) over (partition by k) from t order by sum((select v)) over (partition by k);
select distinct count(random()) over (partition by k) from t order by count(random()) over (partition by k);
select distinct sum(sum(v)) over (order by k) from t group by k order by sum(sum(v)) over (order by k);
select distinct sum((select v)) from t group by k order by sum((select v));
select distinct count(random()) from t group by k order by count(random());
select distinct grouping(k) from t group by rollup (k) order by grouping(k);
select distinct on (grouping(k) + 1) count(*) from t group by rollup (k) order by grouping(k) + 1, 1;
select distinct rank(4) within group (order by v) from t group by k order by rank(4) within group (order by v);
select distinct percentile_disc(0.5) within group (order by v) from t group by k order by percentile_disc(0.5) within group (order by v);
select count(*) from t group by rollup ((select k)), (select k) order by 1;
create aggregate total(int) (sfunc = int4pl, stype = int);
select distinct total(v) over (partition by k) from t order by total(v) over (partition by k);
-- Two volatile calls in the select list stay apart.
create sequence s;
select a + b from (select sum(nextval('s')) over () a, sum(nextval('s')) over () b from t) x limit 1;
