-- A FOR loop over no rows sets its targets to NULL. After other loops they keep the last row.
create table item (id int primary key, name text);
insert into item select g, 'n' || g from generate_series(1, 10) g;
create function targets(n int) returns text language plpgsql as $$ declare a int := 7; b text := 'b'; r record; i item := (7, 'i'); begin for a, b in select * from item where id <= n order by id loop end loop; for r in execute 'select name, id from item where id <= $1 order by id' using n loop end loop; for i in update item set name = name where id = n returning * loop end loop; return format('%L %L %L %L %L %s', a, b, r, r.name, i, found); end $$;
select targets(0);
select targets(1);
select targets(10);
select targets(0);
do $$ declare a int not null := 1; begin for a in select 1 where false loop end loop; end $$;
do $$ declare a int := 1; begin foreach a in array '{}'::int[] loop end loop; raise notice '%', a; end $$;
