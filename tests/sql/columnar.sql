-- Window functions, aggregates, sort keys and top-N over generated rows, which the analytics executor computes on columns.
create table sample (id int primary key, k int, i int, b bigint, n numeric(9,2), mixed numeric, f float8, r real, t text,
    c char(6), d date, v interval, yes boolean);
insert into sample
select g, nullif(h % 7, 6), nullif(h % 41, 40) - 20,
    case h % 13 when 0 then 9223372036854775807 when 1 then -9223372036854775808 when 2 then null else h end,
    nullif(h % 997, 5) / 4.0 - 100,
    case h % 23 when 0 then 'NaN' when 1 then 'Infinity' when 2 then '-Infinity' when 3 then null when 4 then 0
        when 5 then 1e30 + h % 3 when 6 then -1e30 - h % 3 when 7 then 12345678901234567890 + h % 2 when 8 then 1e-140
        when 9 then (h % 5) / -3.0 else round((h % 50 - 25) / 8.0, h % 4) end,
    case h % 29 when 0 then 'NaN' when 1 then 'Infinity' when 2 then '-Infinity' when 3 then null else (h % 64 - 32) / 4.0::float8 end,
    nullif(h % 16, 3) / 2.0, nullif(repeat('longer text ', h % 2) || substr(md5((h % 150)::text), 1, h % 5), 'a'),
    nullif(substr(md5((h % 9)::text), 1, h % 3), 'c'), date '2020-01-01' + nullif(h % 90, 7), (h % 11) * interval '7 hours', nullif(h % 3, 2) = 1
from (select g, (g::bigint * g * 7919 % 100003)::int h from generate_series(1, 400) g) hashed;

-- Ranks, with each kind of sort key.
select md5(string_agg(x::text, ' ' order by id)) from (
    select id, row_number() over (partition by k order by n desc, id), rank() over (order by mixed),
        dense_rank() over (partition by yes order by f desc nulls last), percent_rank() over (partition by c order by t),
        cume_dist() over (partition by k order by v, r nulls first), ntile(5) over (partition by k order by b, d, id),
        rank() over (order by b desc, f, b, i, mixed desc, t)
    from sample) x;

-- Offsets and frame values.
select md5(string_agg(x::text, ' ' order by id)) from (
    select id, lag(t) over w, lead(mixed, 2) over w, lag(n, id % 4 - 1, -1) over w, lead(v, 3, v) over w, lag(d, i) over w,
        first_value(c) over w, last_value(t) over w, nth_value(f, 3) over w, nth_value(i, id % 3 + 1) over near,
        first_value(t) over ahead, last_value(t) over ahead
    from sample
    window w as (partition by k order by d, id), near as (w rows between 1 preceding and 2 following),
        ahead as (w rows between 2 following and 3 following)) x;

-- Aggregates over each kind of frame.
select md5(string_agg(x::text, ' ' order by id)) from (
    select id, count(*) over w, count(t) over w, sum(i) over w, sum(b) over w, sum(n) over w, avg(i) over w, avg(n) over w,
        avg(b) over w, min(n) over w, max(d) over w, min(f) over w, max(t) over w, sum(mixed) over w,
        sum(n) filter (where yes) over w, max(i) filter (where yes) over w, count(*) filter (where yes) over w
    from sample window w as (partition by k order by d)) x;
select md5(string_agg(x::text, ' ' order by id)) from (
    select id, count(i) over w, sum(i) over w, avg(n) over w, min(n) over w, max(r) over w, sum(n) over (partition by c),
        sum(i) over (order by id rows between 5 preceding and 3 preceding), max(i) over (order by id rows between 3 following and 2 following),
        min(i) over (partition by k order by d groups between 1 preceding and 1 following),
        avg(i) over (order by n desc range between 2.5 preceding and 1 following),
        max(n) over (order by d range between '3 days' preceding and '1 day' preceding),
        sum(i) over (order by d rows between unbounded preceding and unbounded following exclude ties)
    from sample window w as (partition by k order by id rows between 9 preceding and 2 following)) x;
select md5(string_agg(x::text, ' ' order by id)) from (
    select id, sum(n::float8 / 7) over w, avg(n::float8 / 7) over w, sum(f) over w, sum(-0.0::float8 * abs(i)) over w,
        avg(i / 3::float8) filter (where yes) over (w rows between 3 preceding and 1 preceding)
    from sample window w as (partition by k order by id)) x;

-- DISTINCT counts.
select k, count(distinct i), count(distinct b), count(distinct n), count(distinct mixed), count(distinct f), count(distinct r),
    count(distinct t), count(distinct c), count(distinct d) filter (where yes), count(distinct v)
from sample group by k order by k;
select k, yes, count(distinct t), count(distinct i), min(t), max(n) from sample where k < 2 group by rollup (k, yes) order by 1, 2, 3;
select count(distinct i), count(distinct t), min(t), avg(f), stddev(n), percentile_disc(0.5) within group (order by t) from sample where id < 0;
set force_parallel_mode = on;
select yes, count(distinct i), count(distinct mixed), count(distinct t), min(t), max(c), min(n), max(f), min(r) from sample group by 1 order by 1;
select count(distinct b), count(distinct t), max(mixed), min(mixed) from sample;
select id, n from sample order by n desc nulls last, id limit 4;
reset force_parallel_mode;

-- Statistics.
select k, stddev(n), var_pop(i), variance(b), avg(n), avg(i), sum(r::float8), avg(r), round(stddev_pop(r)::numeric, 9),
    round(var_samp(mixed) filter (where abs(mixed) < 100 and scale(mixed) < 4), 9)
from sample group by k order by k;
select sum(f * 1e307) from sample where f between 0 and 8;

-- Ordered aggregates.
select k, percentile_cont(0.3) within group (order by n), percentile_cont(0.5) within group (order by i desc),
    percentile_cont(1) within group (order by v), percentile_cont(0.33) within group (order by v),
    percentile_disc(0) within group (order by t), percentile_disc(0.75) within group (order by d) filter (where yes),
    percentile_disc(array[0.1, 0.9]) within group (order by n), percentile_cont(null::float8) within group (order by n),
    mode() within group (order by c)
from sample group by k order by k;
select percentile_cont(1.5) within group (order by n) from sample;
select k, md5(string_agg(t, ',' order by mixed desc, id)), md5(array_agg(i order by f nulls first, c desc, id)::text)
from sample group by k order by k;

-- Sort keys of numerics and floats.
select md5(string_agg(id::text, ' ')) from (select id from sample order by mixed, id offset 0) x;
select md5(string_agg(id::text, ' ')) from (select id from sample order by f desc, r, id offset 0) x;
select count(*), sum(rows * rows) from (select count(*) as rows from sample group by mixed) x;
select count(*) from sample a join sample b on a.mixed = b.n;
select count(*) from sample a join sample b on a.f = b.r;

-- Top-N, with ties and NULLs at the boundary.
select id, i from sample order by i, id desc limit 5;
select id, n from sample order by n desc, id limit 3 offset 1;
select id, f from sample order by f desc nulls last, id limit 3;
select id, b from sample order by b nulls first, id limit 2 offset 30;
select id, t from sample order by t desc nulls last, id limit 4;
select id, c from sample order by c, id limit 3;
select id, mixed from sample order by mixed, id limit 3;
select id from sample order by n * i, id limit 4;
select d, count(*) from sample group by d order by 2 desc, 1 limit 3;
drop table sample;
