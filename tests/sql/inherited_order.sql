-- The order of a subquery or a function in FROM reaches LIMIT, aggregates and windows.
create table item (id int primary key, tags int[]);
insert into item select g, array[7, g % 5, 9, 1] from generate_series(0, 299) g;
create table price (item int, version int, primary key (item, version));
insert into price select g % 300, g / 300 from generate_series(0, 899) g;
create table label (id int primary key, name text);
insert into label select g, 'l' || g from generate_series(0, 4) g where g <> 2;
create function latest(i int) returns int stable language sql as 'select version from price where item = i order by version desc';
create function versions(i int) returns setof int stable strict language sql as 'select version from price where item = i order by 1 desc';
select sum(latest(id)) from item;
select sum(v) from item, latest(id) v;
select distinct array(select * from versions(id)) from item;
select distinct (select jsonb_agg(version) from (select version from price where item = id order by 1 desc) p) from item;
select distinct (select string_agg(v::text, ',') from (select version + 1 v from (select * from price where item = id order by version desc limit 2) p) q) from item;
select distinct (select version from (select version from price where item = id order by 1 desc) p offset 2) from item;
select distinct array(select version from (select version from price where item = id order by 1 desc) p limit (select 2)) from item;
select distinct (with p as (select version from price where item = id order by 1 desc) select array_agg(version) from p) from item;
select distinct (select array_agg(version) from (select * from price order by version desc) p where item = id) from item;
select distinct array(select version * 10 + row_number() over () from (select version from price where item = id order by 1 desc) p) from item;
select distinct array(select lag(version) over (partition by item) from (select * from price where item = id order by version desc) p) from item;
select distinct (select distinct on (item) version from (select * from price where item = id order by version desc) p) from item;
select distinct array((select version from price where item = id order by 1 desc) union all (select version from price where item = id order by 1)) from item;
select distinct array(select generate_series(version, 2) from (select version from price where item = id order by 1 desc) p) from item;
select distinct array_agg(version) from item, lateral (select version from price where item = id order by 1 desc) p group by id;
select id, version from item left join lateral (select version from price where item = id order by 1 desc limit 2) p on true where id < 3 order by id;
select array_agg(id * 10 + version) from (select id from item order by id desc limit 3) i, lateral (select version from price where item = id order by 1 desc) p;
-- A subquery in an expression does not reorder the rows.
select distinct array(select (select name from label where label.id = version) from (select version from price where item = item.id order by 1 desc) p) from item;
select distinct array(select (select name from label where label.id = tag) from unnest(tags) tag) from item order by 1;
select distinct array_agg((select name from label where label.id = tag)) from item, unnest(tags) tag group by item.id order by 1;
select array_agg((select name from label where id = x)) from (values (9), (3), (2), (0)) v (x);
select id, (select name from label where label.id = i.id % 5) from (select id from item order by id desc) i limit 4;
with i as materialized (select id from item order by id desc) select id, (select name from label where label.id = i.id % 5) from i limit 4;
select array_agg(id) from ((select id from label order by id desc) union all (select id from label order by id % 2, id)) u;
select distinct array(with recursive r (n) as (select id union all select n + 1 from r where n < id + 3) select (select name from label where id = n - item.id) from r) from item;
-- A correlated subquery returns its rows in the order of its window.
create table lap as select g % 50 as runner, (g * 7) % 200 as seconds from generate_series(0, 199) g;
select sum(array_position(places, 1::bigint)), count(distinct places)
from (select array(select row_number() over (order by seconds desc) from lap where runner = r) as places
      from generate_series(0, 49) r) s;
select sum(best) from generate_series(0, 49) r,
    lateral (select seconds as best, rank() over (order by seconds desc) from lap where runner = r limit 1) s
where rank > 0;
