-- The variables and results of trigger functions. `--` at the end of a line continues the statement.
create table a (id int primary key, n int, gone int, tags text[]);
alter table a drop column gone;
create table b (label text, id int8 primary key, n numeric);
create function bump() returns trigger language plpgsql as $$
declare row_new alias for new; --
begin
  row_new.n := new.n + coalesce(tg_argv[0]::int, 0); --
  raise notice '% % % % % % %', tg_name, tg_op, tg_table_name, tg_nargs, tg_argv, old.id, to_jsonb(new); --
  return new; --
end $$;
create trigger t before insert or update on a for each row when (new.n > 0) execute function bump(10);
create trigger t before insert on b for each row execute function bump();
insert into a values (1, 1), (2, 0);
insert into b values ('x', 1, 1.5);
update a set n = n + 1 where id = 1;
alter table b add column extra int default 7;
insert into b values ('y', 2, 2.5);
create or replace function bump() returns trigger language plpgsql as $$ begin new.tags[2] := tg_op; return coalesce(new, old); end $$;
update a set n = 5 where id = 2;
select * from a order by id;
insert into b values ('z', 3, 0);
create or replace function bump() returns trigger language plpgsql as $$ declare r record; begin select new.id, 99, null::text[] into r; return r; end $$;
insert into a values (3, 3);
select * from a order by id;
insert into b values ('z', 3, 0);
create or replace function bump() returns trigger language plpgsql as $$ begin end $$;
insert into a values (4, 4);
