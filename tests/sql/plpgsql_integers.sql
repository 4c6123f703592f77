-- Integer arithmetic in PL/pgSQL at its limits.
create function step(a int, b int, what text) returns bigint language plpgsql as $$ declare n int := 0; big bigint := 0; begin case what when 'add' then n := a + b; when 'sub' then n := a - b; when 'mul' then n := a * b; when 'div' then n := a / b; when 'mod' then n := a % b; when 'wide' then big := a * b::bigint; when 'late' then big := a * b; when 'narrow' then n := a::bigint + b; when 'cube' then big := a::bigint * a * b; end case; return n + big; end $$;
select what, step(-7, 2, what), step(null, 2, what) from unnest(array['add', 'sub', 'mul', 'div', 'mod', 'wide', 'late', 'narrow', 'cube']) what;
select step(2147483647, 1, 'add');
select step(-2147483647, 2, 'sub');
select step(65536, 65536, 'mul');
select step(65536, 65536, 'wide');
select step(65536, 65536, 'late');
select step(2147483647, 1, 'narrow');
select step(2147483647, 3, 'cube');
select step(-2147483647 - 1, -1, 'div');
select step(-2147483647 - 1, -1, 'mod');
select step(1, 0, 'div');
select step(1, 0, 'mod');
create function collatz(n bigint) returns int language plpgsql as $$ declare steps int := 0; begin while n <> 1 loop if n % 2 = 0 then n := n / 2; else n := 3 * n + 1; end if; steps := steps + 1; exit when steps >= 100; end loop; return steps; end $$;
select collatz(n) from unnest(array[1, 6, 27, null]) n;
do $$ declare n int not null := 0; m int; begin for i in 1..3 loop n := n + i; i := null; end loop; raise notice '%', n; n := n + m; end $$;
drop function step, collatz;
