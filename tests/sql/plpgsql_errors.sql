-- RAISE, diagnostics and CONTEXT lines. `--` at the end of a line continues the statement.
create table item (id int primary key, name text not null);
insert into item values (1, 'one'), (2, 'two');
do $$ declare s text; m text; d text; h text; c text; k text; y text; t text; n text; begin
  raise using errcode = 'unique_violation', message = 'm' || 1, detail = 'd', hint = 'h', column = 'c', constraint = 'k', datatype = 'y', table = 't', schema = 'n'; --
exception when integrity_constraint_violation then
  get stacked diagnostics s := returned_sqlstate, m := message_text, d := pg_exception_detail, h := pg_exception_hint, c := column_name,
    k := constraint_name, y := pg_datatype_name, t := table_name, n := schema_name; --
  raise notice '% % % % % % % % %', s, m, d, h, c, k, y, t, n; --
end $$;
do $$ declare c text; t text; begin insert into item values (3, null); --
exception when not_null_violation then get stacked diagnostics c := column_name, t := table_name; raise notice '% %', c, t; end $$;
do $$ begin raise division_by_zero; end $$;
do $$ begin raise division_by_zero using message = 'custom'; end $$;
do $$ begin raise sqlstate 'U0001'; end $$;
do $$ begin raise using errcode = 'no_data_found'; end $$;
do $$ begin raise 'a' using message = 'b'; end $$;
do $$ begin raise 'a' using hint = null; end $$;
do $$ begin raise warning '100%% of %, %, %', true, null, array[row(1, 'a b')]; end $$;
do $$ begin raise; end $$;
do $$ declare t text; begin get stacked diagnostics t := message_text; end $$;
do $$ begin begin raise 'first'; exception when others then begin raise 'second'; exception when others then null; end; raise; end; end $$;
do $$ begin assert 1 = 1; assert null, 'value ' || 5; end $$;
set plpgsql.check_asserts = off;
do $$ begin assert false; end $$;
reset plpgsql.check_asserts;
-- INTO.
do $$ declare n int; begin select id into strict n from item; end $$;
do $$ declare n int; begin execute 'select id from item where false' into strict n; end $$;
do $$ declare n int; begin update item set name = name returning id into n; end $$;
do $$ declare n int; begin n := id from item; end $$;
do $$ declare n int; begin n := id from item where name = 'two'; perform 1 from item where false; execute 'select 1'; raise notice '% %', n, found; end $$;
do $$ declare n int; begin execute 'select * from generate_series(1, 5)' into n; get diagnostics n := row_count; raise notice '%', n; end $$;
do $$ begin select 1; end $$;
-- CONTEXT.
create function inner_step(n int) returns int language plpgsql as $$
declare stack text; --
begin
  get diagnostics stack := pg_context; --
  raise notice '%', stack; --
  return 1 / n; --
end $$;
create function outer_step(n int) returns void language plpgsql as $$
begin
  if n = 0 then
    perform inner_step(n); --
  end if; --
end $$;
do $$
declare lines text; --
begin
  execute 'select outer_step(0)'; --
exception when others then
  get stacked diagnostics lines := pg_exception_context; --
  raise notice '%', lines; --
end $$;
-- A handler undoes its block's writes, but not its assignments.
do $$ declare n int := 0; begin
  insert into item values (3, 'kept'); --
  begin
    n := 1; --
    begin insert into item values (4, 'undone'); n := 2; perform 1 / (n - 2); exception when unique_violation then null; end; --
  exception when division_by_zero then insert into item values (5, n); --
  end; --
  for i in 6..8 loop
    begin insert into item values (i, 'loop'); continue when i = 6; n := 1 / (i - 7); exception when others then null; end; --
  end loop; --
end $$;
select * from item order by id;
-- A loop ends at the statement timeout, wherever it runs.
create function forever() returns int language plpgsql as $$ begin loop null; end loop; end $$;
set statement_timeout = 100;
do $$ begin loop null; end loop; end $$;
select forever();
update item set name = forever() where id = 1;
reset statement_timeout;
