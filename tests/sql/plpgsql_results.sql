-- Results of PL/pgSQL functions: sets, rows and output parameters. `--` at the end of a line continues the statement.
create type pair as (a int, b text);
create table item (id int primary key, name text);
insert into item values (1, 'one'), (2, 'two'), (3, 'three');
create function upto(n int) returns setof int language plpgsql as $$ begin for i in 1..n loop return next i * 1.0; end loop; return next null; end $$;
select * from upto(2);
select upto(1), 'x';
create function items(low int) returns setof item language plpgsql stable strict as $$
declare r item; n int; --
begin
  return query select * from item where id >= low order by id; --
  get diagnostics n := row_count; --
  r.id := n; r.name := found; return next r; --
  return query execute 'select $1, $2' using 9, 'nine'; --
  return next null; --
  return; --
  return next r; --
end $$;
select * from items(2);
select * from items(null);
create function listed(out n int, out label text) returns setof record language plpgsql as $$ begin n := 1; return next; label := 'x'; return next; end $$;
select * from listed();
select listed();
create function tabled(k int) returns table (id int, twice int8) language plpgsql as $$ begin return query select i.id, i.id * 2::int8 from item i where i.id <= k order by 1; end $$;
select * from tabled(2);
create function anonymous() returns setof record language plpgsql as $$ declare r record; begin for r in select * from item order by id loop return next r; end loop; end $$;
select * from anonymous() t (x int, y text);
create function wrong_type() returns setof int8 language plpgsql as $$ begin return query select 1; end $$;
select * from wrong_type();
create function wrong_count() returns setof item language plpgsql as $$ begin return query select 1; end $$;
select * from wrong_count();
-- Output parameters and rows.
create function divide(a int, inout b int, out remainder int) language plpgsql as $$ begin remainder := a % b; b := a / b; end $$;
select * from divide(7, 2);
select divide(9, 4), (divide(9, 5)).remainder;
create function single(a int, out doubled int) language plpgsql as $$ begin if a > 5 then return; end if; $2 := a * 2; end $$;
select single(2), single(6);
do $$ declare r record := divide(7, 2); p pair; begin raise notice '% %', r.b, r.remainder; p := divide(7, 2); raise notice '%', p; end $$;
create function find(k int) returns item language plpgsql as $$ declare r record; begin select * into r from item where id = k; if not found then return null; end if; return r; end $$;
select find(1), (find(2)).name, find(9) is null;
select * from find(3);
create function make(a int) returns pair language plpgsql as $$ begin return (a, a::text); end $$;
select (make(id)).b from item order by id;
create function too_short() returns pair language plpgsql as $$ begin return row(1); end $$;
select too_short();
create function no_row() returns pair language plpgsql as $$ begin return 1; end $$;
select no_row();
create function nothing() returns int language plpgsql as $$ begin null; end $$;
select nothing();
-- Polymorphic and variadic parameters.
create function total(variadic xs anyarray) returns anyelement language plpgsql as $$ declare x $0%type; s alias for $0; begin s := 0; foreach x in array xs loop s := s + x; end loop; return s; end $$;
select total(1, 2, 3), total(1.5, 2.25), total(variadic array[4::int8]);
create function described(r record) returns text language plpgsql as $$ begin return r.name || '!'; end $$;
select described(item) from item order by id;
-- Recursion.
create function fib(n int) returns int language plpgsql immutable as $$ begin if n < 2 then return n; end if; return fib(n - 1) + fib(n - 2); end $$;
select fib(18);
create function depth(n int) returns int language plpgsql as $$ begin perform 1; if n = 0 then return 0; end if; return depth(n - 1) + 1; end $$;
select depth(250);
create function endless(n int) returns int language plpgsql as $$ begin return endless(n + 1); end $$;
do $$ begin perform endless(0); exception when statement_too_complex then raise notice '%', sqlerrm; end $$;
-- A pure function can be called wherever a built-in one can.
create function twice(n int) returns int language plpgsql immutable strict as $$ begin return n * 2; end $$;
create function to_int(t text) returns int language plpgsql as $$ begin return t::int; exception when invalid_text_representation then return -1; end $$;
create function late_cast(t text) returns int language plpgsql as $$ begin return t; exception when others then return -1; end $$;
select late_cast('x');
select sum(twice(g)), count(*) filter (where twice(g) > 10), twice(null) from generate_series(1, 5000) g;
select to_int(t), rank() over (order by to_int(t)) from unnest(array['5', 'x']) t order by 1;
select id, (select max(twice(o.id)) from item o where o.id < i.id) from item i order by id;
create function sum_to(n int) returns int8 language plpgsql as $$ declare s int8 := 0; begin for i in 1..n loop s := s + i; end loop; return s; end $$;
select sum_to(200000);
update item set name = sum_to(id * 50000) where id < 3;
select * from item order by id;
do $$ begin raise notice '%', sum_to(100000) + length(repeat('x', 1000000)); end $$;
create domain small as int check (twice(value) < 9);
select 4::small;
prepare doubled as select twice(4);
execute doubled;
create or replace function twice(n int) returns int language plpgsql immutable strict as $$ begin return n + n + 1; end $$;
execute doubled;
select 4::small;
create function changes() returns void language plpgsql stable as $$ begin delete from item; end $$;
select changes();
create table indexed (id int primary key, n int default twice(3) check (twice(n) < 100));
create unique index on indexed (twice(n));
insert into indexed values (1, default), (2, 4);
insert into indexed values (3, 4);
insert into indexed values (3, 50);
select * from indexed where twice(n) = 9;
