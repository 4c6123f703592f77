-- CHECK OPTION with a subquery, and the proposed row of an upsert through a view.
create table shop (id int primary key);
insert into shop values (1), (2);
create table stock (id int primary key, shop int, note text);
create view positive as select note, shop, id, id * 2 as twice from stock where id > 0;
create view stocked as select * from positive p where exists (select from shop s where s.id = p.shop) with check option;
insert into stocked (id, shop) values (1, 1);
do $$ begin insert into stocked (id, shop) values (2, 3); exception when with_check_option_violation then raise notice '%', sqlerrm; end $$;
do $$ begin update stocked set shop = 3; exception when with_check_option_violation then raise notice '%', sqlerrm; end $$;
update stocked set shop = 2 returning *;
insert into positive values ('new', 7, 1) on conflict (id) do update set note = excluded::text, shop = excluded.twice;
select * from stock;
delete from stocked returning id;
-- An upsert checks the row that it writes, and not a proposed row that conflicts.
create table level (id int primary key, depth int check (depth < 100));
create view shallow as select * from level where depth < 10 with check option;
insert into shallow values (1, 1);
insert into shallow values (1, 50) on conflict do nothing;
insert into shallow values (1, 50) on conflict (id) do update set depth = 5 returning *;
insert into shallow select id, 50 from level on conflict (id) do update set depth = 6 returning *;
insert into shallow values (1, 50), (2, 2) on conflict do nothing returning *;
insert into shallow values (3, 50) on conflict do nothing;
insert into shallow values (1, 2) on conflict (id) do update set depth = 50;
insert into shallow values (1, 500) on conflict do nothing;
select * from level order by id;
