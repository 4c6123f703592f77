-- PL/pgSQL variables, assignments and control flow. `--` at the end of a line continues the statement.
create type pair as (a int, b text);
create domain positive as int check (value > 0);
create domain required as text not null;
create table item (id int primary key, name varchar(5), price numeric(6, 2), rank positive, tags text[]);
insert into item values (1, 'one', 1.5, 1, '{a}'), (2, 'two', 2.5, 2, '{b,c}'), (3, 'three', null, 3, null);
-- Reports the error of a statement without its position.
create function outcome(statement text) returns text language plpgsql as $f$
begin
  execute statement; --
  return 'ok'; --
exception when others or assert_failure then
  return sqlstate || ' ' || sqlerrm; --
end $f$;
-- Conversions use assignment casts, and otherwise text.
do $$ declare i int := 2.6; t text := true; b bool := 'yes'::text; d date := '2020-01-02'::text; n numeric(4, 1) := 1.26; c char(3) := 'a'; --
begin raise notice '% % % % % [%] %', i, t, b, d, n, c, b::text; i := '12'::text; b := 1; raise notice '% %', i, b; end $$;
do $$ declare v varchar(2); begin v := 'abc'; end $$;
do $$ declare p positive := 1; begin p := p - 1; end $$;
do $$ declare r required; begin null; end $$;
do $$ declare i int not null := 1; begin i := null; end $$;
do $$ declare r item.rank%type; begin r := 0; end $$;
do $$ declare r item%rowtype; begin r.rank := 0; end $$;
do $$ declare p item.price%type := 1.234; q p%type := 2.345; r item; n item.name%type := 'x'; a pair.a%type := 7.7; c pg_class%rowtype; --
begin select * into c from pg_class where relname = 'item'; raise notice '% % % % %', p, q, n, a, c.relname; end $$;
-- Scopes, labels and aliases.
create function scopes(x int, int) returns text language plpgsql as $$
<<top>> declare second alias for $2; y int := x + 1; s text; --
begin
  declare x int := x * 10; y int := y + 100; --
  begin s := concat_ws(' ', x, scopes.x, y, top.y, second, $1); top.y := 0; second := 5; end; --
  return s || ' ' || y || ' ' || $2; --
end top $$;
select scopes(1, 2);
do $$ begin for i in 1..2 loop declare fresh int; begin raise notice '%', fresh; fresh := i; end; end loop; end $$;
-- Rows.
do $$ declare p pair; q pair := (1, 'x'); r record; i item; --
begin
  raise notice '% % %', p, p is null, p.a; --
  p.b := 5; raise notice '% %', p, to_json(p); --
  r := q; r.a := r.a + 1; raise notice '% % %', r, q, pg_typeof(r); --
  r := row(1.5, 'y'); p := r; raise notice '% %', r.f1, p; --
  p := row(3); raise notice '%', p; --
  select 4 as a, 'z' as b, 9 as c into r; p := r; raise notice '% % %', p, r.c, row_to_json(r); --
  select price, name into p from item where id = 2; raise notice '%', p; --
  select * into i from item where id = 2; i.tags[3] := 'd'; i.price := 1.005; raise notice '%', i; --
  select * into i from item where false; raise notice '% %', i.id, found; --
  p := '(8,eight)'; raise notice '% %', p.b, p = (8, 'eight')::pair; --
  p := null; q := p; raise notice '%', q; --
end $$;
select outcome($$ do $b$ declare r record; begin r.a := 1; end $b$ $$);
select outcome($$ do $b$ declare r record; begin raise notice '%', r.a; end $b$ $$);
select outcome($$ do $b$ declare r record; begin select 1 as a into r; raise notice '%', r.b; end $b$ $$);
-- One expression is bound again for each type of row.
do $$ declare r record; q text; begin
  foreach q in array array['select 1 as v', 'select 0.5 as u, 3 as v', 'select 5 as v, 6 as u'] loop
    execute q into r; raise notice '%', r.v + 1; --
  end loop; --
end $$;
do $$ declare r record; j jsonb := '[]'; begin
  for r in select id, tags from item order by id loop j := j || to_jsonb(r); end loop; --
  raise notice '% % %', j, row_to_json(r.*), json_build_object('r', r); --
end $$;
-- A variable gives its name to a result column.
do $$ declare x int := 3; r record; p pair := (1, 'b'); begin
  select x, p.b into r; --
  select s.x + s.a into x from (select x, p.*) s; raise notice '% % %', r.x, r.b, x; --
end $$;
-- A row expands to its fields.
create table copied (n int primary key, a int, b text);
do $$ declare p pair := (1, 'x'); r record; n int := 6; begin
  insert into copied values (1, p.*); --
  insert into copied (n, a, b) values (2, (p).*); --
  insert into copied select 3, (p).*; --
  execute 'insert into copied values (4, $1.*)' using p; --
  execute 'insert into copied select 5, ($1).*' using p; --
  insert into copied values (generate_series(n, 7), n); --
  select (p).* into r; insert into copied values (8, r.a, r.b); --
  insert into copied select (n) + 3, (p).a, (r.b); --
end $$;
select * from copied order by n;
-- Arrays.
do $$ declare a int[]; b int[]; m int[] := '{{1,2},{3,4}}'; ps pair[]; j jsonb := '{}'; --
begin
  a[2] := 5; a[3] := 6; a[6] := 9; a[0] := '1'; raise notice '%', a; --
  a := '{1}'; b := a; a := a || 2; a[1] := 7; a := a || a; a := array_append(a, null); raise notice '% %', a, b; --
  a[2:3] := '{8,9}'; a[(select 1)] := (select max(id) from item); raise notice '%', a; --
  m[2][1] := 0; m := m || array[5, 6]; raise notice '%', m; --
  ps[1].a := 1; ps[1].b := 'x'; ps[2] := (2, 'y'); raise notice '% %', ps, ps[2].b; --
  j['k']['l'] := '1'; j['m'] := to_jsonb(a); raise notice '%', j; --
  begin a[1] := 1 / 0; exception when others then raise notice '%', a; end; --
end $$;
do $$ declare m int[] := '{{1,2},{3,4}}'; begin m[3][1] := 0; end $$;
do $$ declare a int[] := '{1}'; begin a[null::int] := 0; end $$;
do $$ declare a int[] := '{}'; begin
  for i in 1..30000 loop a := a || i; end loop; --
  for i in 1..60000 loop a[i] := coalesce(a[i], 0) + 1; end loop; --
  raise notice '% % %', cardinality(a), a[30000], a[60000]; --
end $$;
-- Loops.
do $$ declare x int; s int[]; a int; b text; p pair; begin
  foreach x in array '{{1,2},{3,4}}'::int[] loop raise notice '%', x; end loop; --
  foreach s slice 1 in array '{{1,2},{3,4}}'::int[] loop raise notice '%', s; end loop; --
  foreach a, b in array array[(1, 'x'), (2, 'y')]::pair[] loop raise notice '% %', a, b; end loop; --
  foreach p in array array[(1, 'x'), null]::pair[] loop raise notice '%', p.b; end loop; --
  foreach x in array '{}'::int[] loop null; end loop; raise notice '%', found; --
  <<l>> for i in reverse 9..1 by 3 loop
    for j in 2147483646..2147483647 loop continue l when i = 6; exit l when i = 3; raise notice '% %', l.i, j; end loop; --
  end loop; raise notice '%', found; --
  <<b>> begin loop begin exit b; exception when others then null; end; end loop; end; --
  for a, b in select id, name from item order by id loop raise notice '% %', a, b; end loop; raise notice '%', a; --
end $$;
do $$ declare s int[]; begin foreach s slice 2 in array '{1}'::int[] loop null; end loop; end $$;
-- CASE evaluates its value once.
create sequence counter;
do $$ begin for i in 1..3 loop
  case nextval('counter') when 5, 2 then raise notice 'two'; when 1 then raise notice 'one'; else raise notice 'other'; end case; --
end loop; case when false then null; end case; end $$;
-- Names that are both a variable and a column.
do $$ #variable_conflict use_variable
declare id int := 2; n int; begin select count(*) into n from item where id = 2; raise notice '%', n; end $$;
do $$ #variable_conflict use_column
declare id int := 2; n int; begin select count(*) into n from item where id = 2; raise notice '%', n; end $$;
set plpgsql.variable_conflict = use_variable;
do $$ declare id int := 2; n int; begin select count(*) into n from item where id = 2; raise notice '%', n; end $$;
set plpgsql.variable_conflict = error;
do $$ declare a int := 1; begin create table checked (a int primary key check (a > 5)); end $$;
insert into checked values (2);
-- Errors that are found when a body is compiled.
select outcome(format('create function bad() returns %s language plpgsql as %L', result, body)) from (values
  ('int', 'begin x := 1; end'), ('int', 'declare c constant int := 1; begin c := 2; end'),
  ('void', 'begin return 1; end'), ('setof int', 'begin return 1; end'), ('int', 'begin return next 1; end'),
  ('int', 'begin return query select 1; end'), ('int', 'begin exit; end'), ('int', '<<b>> begin continue b; end'),
  ('int', 'begin raise notice ''% %'', 1; end'), ('int', 'declare a int; a int; begin end'),
  ('int', 'begin return 1 + * 2 2; end'), ('int', 'declare t text; begin get diagnostics t := message_text; end')
) v (result, body);
