-- Vectorized functions whose method depends on the whole batch.
create table b (id int primary key, k int, ascii text, mixed text, padded char(12), n numeric(12, 3), f float8, d date);
insert into b select i, i % 5, nullif(repeat(substr('abABaBxa_b', 1 + i % 7, i % 4), i % 9), 'x'),
    (array['Größe AB', 'ab', '', 'xA', 'Bx', 'long enough to need a buffer: é aB', null])[1 + i % 7],
    'same prefix' || substr(' a!', 1 + i % 3, 1), nullif((i * 7919 % 2003 - 1000) / 8.0, 0),
    (array['NaN', '-0', '-Infinity', i::text, null])[1 + i % 11]::float8, date '2019-12-20' + nullif(i % 80, 3)
from generate_series(1, 2000) i;
-- A literal that spans two rows matches neither.
select p, count(*) filter (where ascii ilike p), count(*) filter (where mixed not ilike p) from b, (values ('%ab%')) v (p) group by p;
select sum(id) filter (where ascii || id ilike '%1AB%'), sum(id) filter (where id || ascii ilike '%a1%'),
    sum(id) filter (where id || ascii ilike '%aBa%b'), sum(id) filter (where id || ascii not ilike '%a\_b%'),
    sum(id) filter (where id || ascii ilike '%%'), sum(id) filter (where id || mixed ilike '%e ab'),
    sum(id) filter (where id || mixed ilike '%ö_E%'), sum(id) filter (where id || mixed ilike '') from b;
select sum(length(ascii || id)), sum(length(mixed || id)), md5(string_agg(substr(ascii || id, 3, k * 4), ',' order by id)),
    md5(string_agg(substr(mixed || id, k, 4), ',' order by id)), count(distinct substr(ascii || id, 20, 2147483647)) from b;
select substr(ascii || id, 1, k - 1) from b;
select k, min(n), max(n), min(f), max(f), min(ascii), max(ascii), min(padded), max(padded), max(padded || id),
    min(n) filter (where id > 1990) from b group by k order by k;
select extract(year from d), extract(week from d), sum(extract(dow from d)), count(*) from b group by 1, 2 order by 1, 2;
select sum(round(n / nullif(k, 0), 2)), sum(floor(n / -7)), sum(ceil(id / n)), sum(trunc(n / 0.3, 1)), sum(round(n / 2.5)),
    sum(case when k > 0 then round(n / k) end), max(n::float8), min((n * 1e12)::float8) from b;
select sum(round(n / k)) from b;
select k, percentile_cont(0.37) within group (order by n), percentile_cont(0.5) within group (order by id desc),
    percentile_disc(0.9) within group (order by f), percentile_disc(0.5) within group (order by ascii desc),
    percentile_disc(1) within group (order by d) filter (where k <> 2), percentile_cont(0.5) within group (order by k)
from b group by k order by k;
select sum(median) from (select percentile_cont(0.5) within group (order by n) median from b group by id / 3) g;
