-- Composite types, and the row types that tables have.
create type point2 as (x int, y int);
create type place as (name varchar(8), at point2, tags text[]);
create type point2 as (a int);
create type broken as (a int, a int);
create type broken as (a nosuch);
create type nothing as ();
select row(1, 2)::point2, '(3,4)'::point2, (row(1, 2)::point2).y;
select row(1)::point2;
select row(1, 2, 3)::point2;
select '(1)'::point2;
select '(1,2,3)'::point2;
select '1,2'::point2;
select '(1,2'::point2;
select '(1,x)'::point2;
select '(,)'::point2, '(1,)'::point2 is null, '(,)'::point2 is null;
select ('("a ""b",(1),)'::place).name;
select '("a ""b","(1,2)","{x,""y,z""}")'::place;
select ('("a","(1,2)","{x}")'::place).at, (('("a","(1,2)","{x}")'::place).at).x;
select ('(1,2)'::point2).z;
select (1).x;
select row(1, 2)::point2 = row(1, 2)::point2, row(1, 2)::point2 < row(1, 3)::point2, row(1, 2)::point2 = row(1, 2);
create table visit (id int primary key, spot place, way point2[], p point2 default '(0,0)');
insert into visit values (1, row('home', row(1, 2), array['a']), array[row(1, 1)::point2, row(2, 2)::point2], row(7, 8));
insert into visit (id, spot) values (2, '("work","(5,6)",)');
insert into visit (id) values (3);
insert into visit values (4, row('much too long', null, null));
select * from visit order by id;
select id, (spot).name, ((spot).at).x, (p).x + (p).y from visit order by id;
select (p).* from visit order by id;
select way[2], (way[1]).x from visit where id = 1;
select id from visit where (spot).name = 'work';
select id from visit where p = row(7, 8)::point2;
select p, count(*) from visit group by p order by p;
update visit set p.x = 5 where id = 1;
update visit set p.x = 5, p.y = 6 where id = 2;
update visit set spot.at.x = 9, spot.name = 'new' where id in (1, 3);
update visit set p.z = 1;
update visit set id.x = 1;
update visit set p.x = 'a';
select * from visit order by id;
-- Rows of tables.
create table t (a int, b text);
insert into t values (1, 'one'), (2, null);
select t from t order by a;
select t.* from t order by a;
select (t).b from t order by a;
select pg_typeof(t) from t limit 1;
select array_agg(t order by a) from t;
select row(5, 'five')::t, '(6,six)'::t;
select (row(5, 'five')::t).b;
select count(t) from t;
-- in one place: rows of a table as values stay in the first cluster
create table holds (r t, rs t[]);
-- in one place: rows of a table as values stay in the first cluster
insert into holds select t, array[t] from t;
-- in one place: rows of a table as values stay in the first cluster
select (r).a, r, rs from holds order by (r).a;
-- JSON.
select to_json(p), row_to_json(p) from visit where id = 1;
select to_jsonb(spot) from visit where id = 1;
select * from json_populate_record(null::t, '{"a": 7, "b": "seven", "c": 1}');
select * from jsonb_populate_record(row(1, 'one')::t, '{"a": 7}');
select jsonb_populate_record(null::place, '{"name": "n", "at": {"x": 1, "y": null}, "tags": ["a", null, "b c"]}');
select * from jsonb_populate_recordset(null::t, '[{"a": 1, "b": "x"}, {"b": "y"}]');
select a, b from json_populate_recordset(null::t, '[{"a": 1, "b": "x"}, {"a": 2}]') r where a > 1;
select jsonb_populate_record(null::t, '[1]');
select jsonb_populate_record(null::t, '{"a": "x"}');
insert into t select * from jsonb_populate_recordset(null::t, '[{"a": 10, "b": "ten"}]');
select * from t where a = 10;
-- Changing.
alter type nothing add attribute a int;
alter type nothing add attribute b text, add attribute c int;
alter type nothing add attribute b int;
alter type nothing drop attribute b;
alter type nothing drop attribute nosuch;
alter type nothing drop attribute if exists nosuch;
alter type nothing alter attribute c type text;
alter type nothing rename attribute c to d;
alter type nothing rename attribute nosuch to d;
select '(1,x)'::nothing;
alter type point2 rename attribute x to xx;
select (p).xx from visit where id = 1;
-- What the catalog says.
select typname, typtype, typcategory, typrelid <> 0 from pg_type where typname in ('point2', 't', '_t') order by typname;
select relname, relkind, relnatts from pg_class where relname in ('point2', 'place') order by relname;
select attname, format_type(atttypid, atttypmod) from pg_attribute where attrelid = 'place'::regclass order by attnum;
select attname, format_type(atttypid, atttypmod) from pg_attribute where attrelid = 'visit'::regclass and attnum > 0 order by attnum;
-- Dropping.
drop type point2;
drop type t;
create table point2 (a int);
drop type nothing;
drop table visit;
drop type point2 cascade;
select '(1,2)'::point2;
-- refused
create type r as range (subtype = int4);
-- refused
create type shell;
