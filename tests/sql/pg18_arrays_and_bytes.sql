-- JSON_ARRAY over arrays, the extremes of rows, and casts between integers and bytea.
select json_array(select v from (values (array[1, 2]), (null), (array[3]), ('{}')) t (v) returning jsonb);
select json_array(select array[g, null] from generate_series(1, 3) g order by g desc returning jsonb);
select max(row(1, 'a'));
select min(row(a, b)), max(row(a, b)) from (values (1, 'x'), (2, 'a'), (2, 'b'), (1, null)) t (a, b);
create table score (id int primary key, who text, points int);
insert into score values (1, 'a', 5), (2, 'a', 7), (3, 'b', 1);
select who, max(row(points, id)), min(score) from score group by who order by who;
select max(score) from score where false;
select 5::bytea, (-2)::smallint::bytea, 258::bigint::bytea;
select '\x0102'::bytea::int, '\xfffe'::bytea::smallint, '\xfffe'::bytea::bigint, ''::bytea::int;
select '\x010203'::bytea::smallint;
