-- COMMIT and ROLLBACK in procedures and DO, and CALL in PL/pgSQL. `--` at the end of a line continues the statement.
create table log (n int primary key);
do $$ begin for i in 1..4 loop insert into log values (i); if i % 2 = 0 then commit; else rollback; end if; end loop; insert into log values (9); raise 'stop'; end $$;
select * from log order by n;
create procedure add(n int, inout total int8, out label text) language plpgsql as $$ begin insert into log values (n); commit; total := total + n; label := 'added'; end $$;
call add(10, 1, null);
create procedure add_two() language plpgsql as $$ declare t int8 := 0; l text; k constant int := 12; --
begin call add(11, t, l); call add(label => l, total => t, n => k); raise notice '% %', t, l; insert into log values (13); rollback; end $$;
call add_two();
select * from log order by n;
do $$ declare l text; begin call add(14, 1, l); end $$;
-- Not inside a transaction block, a function or a block with a handler.
begin;
call add(15, 0, null);
rollback;
create function commits() returns void language plpgsql as $$ begin commit; end $$;
select commits();
create function calls() returns void language plpgsql as $$ begin call add_two(); end $$;
delete from log where n > 10;
select calls();
do $$ begin commit; exception when division_by_zero then null; end $$;
do $$ begin rollback; exception when division_by_zero then null; end $$;
do $$ begin execute 'commit'; end $$;
do $$ begin execute 'call add(16, 0, null)'; end $$;
do $$ begin savepoint s; end $$;
do $$ begin raise 'x'; exception when others then insert into log values (17); commit; insert into log values (18); rollback; end $$;
select * from log order by n;
-- Loops continue after the transaction ends.
do $$ declare r record; c cursor for select n from log where n < 10 order by n; begin
  for r in select n from log where n < 10 order by n loop insert into log values (r.n + 100); commit; end loop; --
  for x in c loop insert into log values (x.n + 200); if x.n = 2 then rollback; else commit; end if; end loop; --
end $$;
select * from log order by n;
do $$ declare c cursor for select n from log; begin for x in c loop commit; raise 'stop'; end loop; end $$;
select count(*) from pg_cursors where name <> '';
do $$ begin
  commit; --
  set transaction isolation level repeatable read; --
  commit and chain; --
  raise notice '%', current_setting('transaction_isolation'); --
  set local application_name = 'inner'; --
  do $b$ begin commit; end $b$; --
  raise notice '%', current_setting('application_name') = 'inner'; --
end $$;
