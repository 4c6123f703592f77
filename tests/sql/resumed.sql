-- Statements that are suspended by their function calls.
create table counter (id int primary key, n int not null);
insert into counter select g, 0 from generate_series(1, 4) g;
create function bump(k int) returns int language plpgsql as $$ begin update counter set n = n + 1 where id = k; return k; end $$;
create function total_stable() returns bigint language plpgsql stable as $$ begin return (select sum(n) from counter); end $$;
create function total_volatile() returns bigint language plpgsql as $$ begin return (select sum(n) from counter); end $$;
create function add_row(k int) returns int language plpgsql as $$ begin insert into counter values (k + 100, 0); return k; end $$;
-- A STABLE function and the statement itself read the statement's snapshot. A VOLATILE function sees earlier calls.
select bump(id), n, total_stable(), total_volatile() from counter order by id;
update counter set n = n + 10 returning id, total_stable(), total_volatile();
-- A scan does not meet the rows that its calls insert.
select count(add_row(id)) from counter;
select count(*) from counter;
delete from counter where id > 100;
-- Each call runs once, wherever it is.
select c.id, (select bump(c.id) from counter d where d.id = c.id) from counter c order by 1;
select * from counter c, lateral (select bump(c.id) as b) l where l.b < 3 order by 1;
with recursive r(k) as (select 1 union all select bump(k) + 1 from r where k < 4) select * from r;
select sum(bump(id)) filter (where id > 2), max(bump(1)) from counter;
select id, sum(bump(id)) over (order by id) from counter order by 1;
select bump(id) from counter order by id limit 2 offset 1;
select bump(1) union all select bump(2) limit 1;
select * from counter order by id;
-- A failure undoes the earlier calls.
select bump(id), 1 / (id - 3) from counter order by id;
select * from counter order by id;
drop function bump, total_stable, total_volatile, add_row;
-- A partial index serves a query only if the query implies its predicate.
create table flagged (id int primary key, a bool, b bool);
insert into flagged values (1, true, true), (2, true, false), (3, false, true), (4, false, false), (5, null, false);
create index on flagged (id) where not a;
create index on flagged (id) where a or b;
select id from flagged where not (a and b) order by id;
select id from flagged where not (a or b) order by id;
select id from flagged where a is not true and id > 0 order by id;
select id from flagged where b and id > 0 order by id;
