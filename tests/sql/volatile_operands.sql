-- An operand that is written once is computed once, however often its expression looks at it.
create table rows_of (id int primary key);
insert into rows_of select generate_series(1, 200);
select count(case floor(random() * 2)::int when 0 then 'a' when 1 then 'b' end) from rows_of;
select count(case floor(random() * 2) when 0 then id when 1 then (select 1) end) from rows_of;
select count(case floor(random() * 2)::int when 0 then case floor(random() * 2)::int + 5 when 5 then 1 when 6 then 2 end when 1 then 3 end) from rows_of;
select count(case (select floor(random() * 2 + id * 0)) when 0 then 1 when 1 then 1 end) from rows_of;
select count(*) from rows_of where nullif(floor(random() * 2)::int, 0) = 0;
select count(*) from rows_of where floor(random() * 2)::int <> all (array[0, 1]);
select count(*) from rows_of where floor(random() * 2)::int = any (array[id * 0, id * 0 + 1]);
select count(*) from rows_of where case floor(random() * 2)::int when 0 then 1 when 1 then 2 end in (select id from rows_of);
select count(k) from (select case floor(random() * 2)::int when 0 then 'a' when 1 then 'b' end k from rows_of group by 1) s;
select case (random() * 0)::int::text collate "C" when '0' then 'x' end collate "C", nullif((random() * 0)::int::text, 'x');
select nullif((random() * 0)::int + generate_series(1, 2), 1) order by 1;
-- Each call has its effect.
create sequence calls;
select case nextval('calls') when 3 then 'three' when 2 then 'two' when 1 then 'one' end;
select nullif(nextval('calls'), 0);
select nextval('calls') = any (array[5, 4, 3]);
select currval('calls');
-- A stored definition keeps the form.
create table coins (id int, side text default case floor(random() * 2)::int when 0 then 'head' when 1 then 'tail' end, prize int default nullif(floor(random() * 2)::int, 0), known bool default (floor(random() * 2)::int = any (array[0, 1])));
insert into coins (id) select id from rows_of;
select count(side), count(*) filter (where prize = 0), bool_and(known) from coins;
