-- Cursors in PL/pgSQL. `--` at the end of a line continues the statement.
create table item (id int primary key, name text);
insert into item select g, 'n' || g from generate_series(1, 5) g;
do $$ declare c cursor (low int, high int) for select * from item where id between low and high order by id; r record; a int; b text; --
begin
  open c(2, 3); fetch c into r; fetch next from c into a, b; raise notice '% % % % %', c, r, a, b, found; --
  fetch c into r; raise notice '% %', r, found; close c; --
  for x in c(high := 2, low := 1) loop raise notice '%', x.name; end loop; --
  for x in c(4, 9) loop exit; end loop; raise notice '%', found; --
  for x in c(8, 9) loop null; end loop; raise notice '%', found; --
end $$;
do $$ declare c refcursor; n int; k int := 2; begin
  open c scroll for select id from item order by id; --
  fetch last from c into n; raise notice '%', n; --
  fetch prior from c into n; raise notice '%', n; --
  fetch absolute k from c into n; raise notice '%', n; --
  move forward all in c; get diagnostics n := row_count; raise notice '% %', n, found; --
  move backward k + 1 from c; fetch relative 0 from c into n; raise notice '%', n; --
  close c; --
  open c for execute 'select id from item where id > $1 order by id' using 4; move c; fetch c into n; raise notice '% %', n, found; --
end $$;
do $$ declare c refcursor; n int; begin fetch c into n; end $$;
do $$ declare c refcursor := 'missing'; begin close c; end $$;
do $$ declare c cursor for select 1; begin open c; open c; end $$;
do $$ declare c refcursor; begin open c for delete from item; end $$;
-- The failed block has left no cursor behind.
select count(*) from pg_cursors where name <> '';
-- A cursor can be returned to the client.
create function opened(c refcursor, low int) returns refcursor language plpgsql as $$ begin open c for select * from item where id >= low order by id; return c; end $$;
begin;
select opened('mine', 4);
fetch all from mine;
commit;
-- Statements other than SELECT.
prepare two as select 2;
do $$ declare c refcursor; n int; begin
  open c for execute 'execute two'; fetch c into n; close c; raise notice '%', n; --
  open c for insert into item values (6, 'n6') returning id; fetch c into n; raise notice '%', n; --
end $$;
-- A handler closes the cursors that its block opened.
do $$ declare c cursor for select 1; begin
  begin open c; raise exception 'undo'; exception when others then null; end; --
  open c; --
end $$;
do $$ declare c cursor for select * from item for update; begin
  for r in c loop
    if r.id % 2 = 0 then delete from item where current of c; else update item set name = name || '!' where current of c; end if; --
  end loop; --
end $$;
select * from item order by id;
