-- ON UPDATE actions when one statement changes several primary keys.
create table p (id int primary key, code text unique);
create table c (id int primary key, p int references p on update cascade);
create table by_code (id int primary key, code text references p (code) on update set null);
insert into p select g, 'c' || g from generate_series(1, 6) g;
insert into c select g, (g + 1) / 2 from generate_series(1, 12) g;
insert into by_code select g, 'c' || g from generate_series(1, 6) g;
-- Each row takes the key that the row before it has given up.
update p set id = id - 1;
select * from c order by id;
update p set id = -id where id > 3 returning *;
select * from c order by id;
update p set id = case when id = 2 then 20 else id end;
update p set id = new from (values (1, 101), (3, 103)) as v (old, new) where id = old;
with moved as (update p set id = id + 1000 where id > 100 returning id) select count(*) from moved;
update p set id = p.id - 100 from by_code where by_code.code = p.code and by_code.id > 4 returning p.id;
select c.id, p.id, code from c join p on p.id = c.p order by c.id;
select * from by_code order by id;
update p set id = 7;
select count(*), sum(p) from c;
-- MERGE
merge into p using (values (0, 200), (20, 220)) as v (old, new) on id = old when matched then update set id = new;
select * from c order by id;
