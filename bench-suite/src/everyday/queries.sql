-- 1 top-N by a numeric
select l_orderkey, l_linenumber, l_extendedprice from lineitem order by l_extendedprice desc, l_orderkey, l_linenumber limit 100;
-- 2 top-N of wide rows
select * from orders order by o_orderdate desc, o_orderkey limit 20;
-- 3 top-N by an expression
select l_orderkey, l_linenumber from lineitem order by l_extendedprice * (1 - l_discount) desc, 1, 2 limit 10 offset 10;
-- 4 top three of each group
select count(*) from (select row_number() over (partition by o_custkey order by o_totalprice desc) n from orders) t where n <= 3;
-- 5 running total
select max(total), min(total)
from (select sum(o_totalprice) over (partition by o_custkey order by o_orderdate, o_orderkey) total from orders) t;
-- 6 gap to the previous row
select avg(gap), max(gap)
from (select o_orderdate - lag(o_orderdate) over (partition by o_custkey order by o_orderdate) gap from orders) t;
-- 7 moving average
select max(mean)
from (select avg(o_totalprice) over (order by o_orderdate, o_orderkey rows between 6 preceding and current row) mean from orders) t;
-- 8 share of the group
select count(*)
from (select l_extendedprice, sum(l_extendedprice) over (partition by l_orderkey) total from lineitem) t
where l_extendedprice * 2 > total;
-- 9 DISTINCT ON
select count(*), sum(o_totalprice)
from (select distinct on (o_custkey) o_totalprice from orders order by o_custkey, o_orderdate desc, o_orderkey) t;
-- 10 median by group
select l_returnflag, percentile_cont(0.5) within group (order by l_extendedprice::float8) from lineitem group by 1;
-- 11 discrete percentile
select o_orderpriority, percentile_disc(0.9) within group (order by o_totalprice) from orders group by 1;
-- 12 distinct count by month
select date_trunc('month', o_orderdate)::date, count(distinct o_custkey) from orders group by 1 order by 1;
-- 13 several distinct counts
select l_shipmode, count(*), count(distinct l_partkey), count(distinct l_suppkey) from lineitem group by 1;
-- 14 summary statistics
select l_linestatus, min(l_extendedprice), max(l_extendedprice), round(stddev(l_quantity), 3), avg(l_tax::float8)::numeric(12, 5)
from lineitem group by 1;
-- 15 histogram
select floor(o_totalprice / 10000), count(*) from orders group by 1 order by 1;
-- 16 division and rounding
select l_returnflag, sum(round(l_extendedprice / l_quantity, 2)) from lineitem group by 1;
-- 17 date parts
select extract(year from l_shipdate), extract(dow from l_shipdate), count(*) from lineitem group by 1, 2;
-- 18 date differences
select l_shipmode, avg(l_receiptdate - l_shipdate), count(*) filter (where l_receiptdate > l_commitdate + 30) from lineitem group by 1;
-- 19 ILIKE
select count(*) from lineitem where l_comment ilike '%Furious%';
-- 20 regular expression
select count(*) from lineitem where l_comment ~ 'iron(ic|y) (deposits|packages)';
-- 21 text functions
select upper(substring(l_comment, 1, 2)), count(*), sum(length(l_comment)) from lineitem group by 1;
-- 22 split and concatenate
select split_part(p_name, ' ', 1) || '/' || lower(p_type), count(*) from part group by 1 order by 2 desc, 1 limit 20;
-- 23 COALESCE, NULLIF and remainder
select l_orderkey % 10, sum(coalesce(nullif(l_discount, 0), 0.50)), sum(abs(l_partkey - l_suppkey)) from lineitem group by 1;
-- 24 long IN list
select count(*), sum(l_quantity) from lineitem where l_suppkey in (3, 14, 15, 92, 65, 35, 89, 79, 32, 38, 46, 26);
-- 25 least and greatest text
select l_shipmode, min(l_comment), max(l_comment) from lineitem group by 1;
-- 26 ordered string aggregate
select sum(length(parts))
from (select string_agg(l_partkey::text, ',' order by l_linenumber) parts from lineitem where l_orderkey % 4 = 0 group by l_orderkey) t;
-- 27 rollup over a join
select c_mktsegment, extract(year from o_orderdate), sum(o_totalprice)
from orders join customer on c_custkey = o_custkey group by rollup (1, 2);
-- 28 floating-point arithmetic
select round(sum(sqrt(l_quantity::float8) * l_discount::float8 / 3)::numeric, 0) from lineitem where l_tax::float8 > 0.015;
-- 29 regular expression with a group
select regexp_replace(o_comment, '^[^a-z]*([a-z]+).*$', '\1'), count(*) from orders group by 1 order by 2 desc, 1 limit 20;
