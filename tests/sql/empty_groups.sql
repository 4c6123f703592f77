-- Where a correlated subquery finds no rows, only the empty grouping set has a group.
create table item (id int primary key, part int, kind text);
insert into item values (1, 1, 'a'), (2, 1, null), (3, null, 'b');
create table n (id int primary key);
insert into n select generate_series(0, 4);
select id, array(select part from item where item.id > n.id group by rollup (part) order by 1) from n order by 1;
select id, array(select count(*) from item where item.id > n.id group by cube (part, kind) order by 1) from n order by 1;
select id, z.* from n, lateral (select part, grouping(part) g, count(*) c, sum(item.id) filter (where kind = 'a') s from item where item.id > n.id group by grouping sets ((), (part), ())) z order by 1, 2, 3;
select id, (select count(*) from (select kind from item where item.id > n.id group by grouping sets ((part), (kind))) z) from n order by 1;
select id from n where 7 not in (select part from item where false group by rollup (part) order by 1 offset n.id % 3) order by 1;
select id, exists (select from item where item.id > n.id group by rollup (part) having grouping(part) = 0) from n order by 1;
