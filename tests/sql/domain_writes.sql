-- Every kind of write checks the domains of its columns, also through a parent.
create domain positive as int not null check (value > 0);
create table tree (id int primary key, n positive, list positive[]) partition by range (id);
create table low partition of tree for values from (0) to (10);
create table high (list positive[], n positive, id int primary key);
alter table tree attach partition high for values from (10) to (20);
create view seen as select * from tree;
insert into tree values (1, 1), (11, 1);
insert into tree values (2, -1);
insert into tree values (12, null);
insert into tree (id) values (12);
insert into tree values (12, 1, array[1, -1]);
insert into tree select id + 1, n - 1 from tree;
insert into seen values (12, -1);
insert into tree values (11, -1) on conflict do nothing;
insert into tree values (11, 1) on conflict (id) do update set n = tree.n - 1;
copy tree (id, n) from stdin;
12	-1
\.
update tree set n = n - 1 where id = 1;
update tree set n = null where id = 11;
update tree set id = 12, n = n - 1 where id = 1;
update seen set n = n - 1;
merge into tree using (values (11)) s (id) on tree.id = s.id when matched then update set n = n - 1;
merge into tree using (values (12)) s (id) on tree.id = s.id when not matched then insert values (s.id, s.id - 12);
update tree set n = n + id;
select id, n from tree order by id;
-- A row that conflicts is checked too.
create table coded (id int primary key, code int unique, n positive);
insert into coded values (1, 1, 1);
insert into coded select i, 1, -i from generate_series(2, 9) i on conflict (code) do nothing;
select * from coded;
-- The values of a new column are checked, however they are computed.
create sequence numbers;
create domain drawn as bigint default nextval('numbers') check (value < 0);
alter table coded add a drawn;
alter table coded add a positive default -nextval('numbers');
alter table coded add a positive default nullif(nextval('numbers') * 0, 0);
alter table coded add a positive default -(random() + 1)::int;
alter table coded add a positive generated always as (-id) stored;
alter table tree add a positive default -nextval('numbers');
alter table tree add a positive generated always as (-id) stored;
alter table tree add a positive generated always as (id) stored, add b positive default nextval('numbers');
select id, a, b > 0 from tree order by id;
select * from coded;
