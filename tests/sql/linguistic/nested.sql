-- Rows and jsonb values sort by the default collation of their strings.
create type person as (name text, age int);
create type team as (leader person, tags text[], doc jsonb, login name);
create table item (id int primary key, p person, j jsonb);
insert into item values (1, ('Zoo', 1), '"Zoo"'), (2, ('apple', 2), '"apple"'), (3, ('Birne', 3), '["b", "A"]'), (4, ('apple', 1), '["C", "a"]'),
  (5, (null, 1), '{"B": 1}'), (6, null, '{"a": 1.0}'), (7, ('Äpfel', 9), '{"a": 1}'), (8, ('apple', null), '{"a": "Z", "B": "a"}'), (9, ('b', 0), null), (10, ('', 0), '[]');
select id from item order by p, id;
select id from item order by j, id;
select id from item order by j desc nulls last, id;
select id, dense_rank() over (order by j) from item order by id;
select id from item order by array[j], id;
select id from item order by array[p], id;
select id from item order by (p, j), id;
select id from item order by row(p, array[(p).name], j, 'x')::team, id;
select id from item order by row(null, null, null, (p).name)::team, id;
select id from item where p < ('b', 5)::person order by id;
select id from item where j > '"b"' order by id;
select id from item where j between '{"a": 1}' and '{"a": 1.00}' order by id;
select id from item where p < any (array[('B', 0)::person]) order by id;
select greatest(p, ('B', 1)::person), least(j, '"b"') from item order by id;
select array_agg(distinct p) from item where id < 5;
select jsonb_agg(distinct j) from item where id < 5;
select max(array[p]), min(array[j]) from item where id < 5;
select s from (select (p).name, id from item) s order by s;
select r from (select row((p).name, id) r from item) s order by r;
select distinct row((p).name) from item order by 1;
select p from item union select ('c', 1)::person order by 1;
create table node (id int primary key, up int, name text);
insert into node values (1, null, 'root'), (2, 1, 'Zoo'), (3, 1, 'apple'), (4, 3, 'b'), (5, 3, 'A'), (6, 3, 'C');
with recursive tree as (select * from node where up is null union all select n.* from node n join tree on n.up = tree.id) search depth first by name set place select id from tree order by place;
with recursive tree as (select * from node where up is null union all select n.* from node n join tree on n.up = tree.id) search breadth first by name set place select id from tree order by place;
select id from node order by (name collate "C", name), id;
create table mixed (id int primary key, a text, b text collate "C");
insert into mixed values (1, 'a', 'a'), (2, 'a', 'B'), (3, 'B', 'a');
select m from (select a, b from mixed) m order by m;
select m, count(*) from (select (p).name from item) m group by m order by m;
create type pair as (a text, b text collate "C");
select p, greatest(p, ('a', 'Z')::pair) from (select unnest(array[('a', 'a'), ('a', 'B'), ('B', 'a')]::pair[]) p) s order by p;
select max(array[p]) from (select unnest(array[('a', 'a'), ('a', 'B')]::pair[]) p) s;
create type pairs as (one pair, two pair);
-- refused
select greatest(p, p) from (select null::pairs p) s;
-- refused
create type words as range (subtype = text);
create type bytewise_words as range (subtype = text, collation = "C");
select 'b'::text <@ bytewise_words('A', 'C');
