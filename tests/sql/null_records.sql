-- A trigger's absent OLD or NEW, and an unassigned record variable, are NULL. That differs from a row of NULLs.
create table item (id int primary key, name text);
create table trail (id serial primary key, op text, data jsonb);
create function keep() returns trigger language plpgsql as $$
  begin insert into trail (op, data) values (tg_op, coalesce(to_jsonb(new), to_jsonb(old))); return null; end $$;
create trigger keep after insert or update or delete on item for each row execute function keep();
create trigger keep_all after delete on item for each statement execute function keep();
insert into item values (1, 'a');
update item set name = 'b';
delete from item;
select op, data from trail order by id;
drop trigger keep on item;
drop trigger keep_all on item;

create function show() returns trigger language plpgsql as $$ declare r record; c item; begin
  raise notice '% % % % %', tg_op, old, new, old.id, new.id; raise notice '% % % %',
  row_to_json(old), to_json(new.*), old::text, row(new.*); raise notice '% % %',
  old is null, new is not null, old is distinct from new; c := new; raise notice '% %', c, to_jsonb(c); r := old; if
  tg_op = 'INSERT' then raise notice '%', r; else raise notice '%', to_jsonb(r); end if; return null; end $$;
create trigger show after insert or delete on item for each row execute function show();
insert into item values (1, null);
delete from item;
drop trigger show on item;

-- Returning the absent row skips the operation.
create function give_new() returns trigger language plpgsql as 'begin return new; end';
create function give_old() returns trigger language plpgsql as 'begin return old; end';
create function give_either() returns trigger language plpgsql as 'begin return coalesce(old, new); end';
create trigger t before insert or delete on item for each row execute function give_new();
insert into item values (1, 'a');
delete from item;
drop trigger t on item;
create trigger t before insert on item for each row execute function give_old();
insert into item values (2, 'b');
drop trigger t on item;
create trigger t before insert or delete on item for each row execute function give_either();
insert into item values (3, 'c') returning *;
delete from item where id = 1 returning *;
drop trigger t on item;

-- Assigning a field makes the row exist; assigning NULL removes it.
create function fill() returns trigger language plpgsql as $$
  begin new.id := 0; raise notice '%', new; return new; end $$;
create trigger t before delete on item for each row execute function fill();
delete from item;
drop trigger t on item;
create function assign() returns trigger language plpgsql as $$ begin
  if new.id = 1 then new := old; elsif new.id = 2 then new := null; else
  new := jsonb_populate_record(new, '{"name": "set"}'); end if; return new; end $$;
create trigger t before insert on item for each row execute function assign();
insert into item values (1, 'a'), (2, 'b'), (3, 'c') returning *;

-- Variables.
do $$ declare a item; b item%rowtype; r record; begin
  raise notice '% % %', a, to_jsonb(b), r is null; select * into a from item where false; b.id
  := 1; raise notice '% %', a, b; end $$;

-- json_populate_record keeps what the base record has in nested rows.
create type part as (a text, b int);
create domain checked_part as part check ((value).b is not null);
create type whole as (r part, n int);
create type outermost as (w whole, list part[], c checked_part);
select json_populate_record(row(row('x', 3)::part, 1)::whole, '{"r": {"a": "y"}}');
select jsonb_populate_record(row(row('x', 3)::part, 1)::whole, '{"r": {"b": null}}');
select json_populate_record(row(row('x', 3)::part, 1)::whole, '{"r":  {} }');
select jsonb_populate_record(row(row('x', 3)::part, 1)::whole, '{"r": null}');
select json_populate_record(row(row('x', 3)::part, 1)::whole, '{"r": "(z,)"}');
select json_populate_record(row(null, 1)::whole, '{"r": {"a": "y"}}');
select json_populate_record(row(row('x', 3)::part, 1)::whole, '{"r": [1]}');
select jsonb_populate_record('("(""(x,3)"",1)","{""(l,1)""}","(c,2)")'::outermost,
  '{"w": {"r": {"a": "y"}}, "list": [{"a": "m"}], "c": {"a": "d"}}');
select * from json_populate_recordset(row(row('x', 3)::part, 1)::whole, '[{"r": {"a": "y"}}, {"r": {"b": 4}, "n": 2}]');
