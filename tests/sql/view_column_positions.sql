-- A view that uses columns by position, and its definition, keep their meaning when its tables gain or lose columns.
create table l (a int primary key, unused int, b int);
create table r (a int primary key, c int);
insert into l values (1, 2, 3);
insert into r values (1, 4);
create view aliased as select w, y, z, c from (only l cross join r x) j(w, u, y, z);
create view starred (p, q, s, t, u) as select * from r full join r r2 using (a), r r3;
create function recreated(view regclass) returns setof text language plpgsql as $$
begin return query execute format('select v::text from (%s) v', rtrim(pg_get_viewdef(view), ';')); end $$;
alter table l add z int default 5;
alter table r add d int default 6;
select *, recreated('aliased') from aliased;
select *, recreated('starred') from starred;
alter table l drop unused;
alter table l rename b to renamed;
alter table r rename to moved;
select *, recreated('aliased') from aliased;
select *, recreated('starred') from starred;
alter table l drop renamed;
drop view aliased;
alter table moved drop c;
alter table moved drop d;
select *, recreated('starred') from starred;
