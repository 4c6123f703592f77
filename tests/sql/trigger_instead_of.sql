-- INSTEAD OF triggers and statement triggers on views.
create table log (n serial primary key, line text);
create function note() returns trigger language plpgsql as $$ begin
  insert into log (line) values (concat_ws(' ', tg_name, tg_when, tg_level, tg_op, tg_table_name, old::text, new::text)); if tg_op = 'DELETE' then return old; end if; return new; end $$;
create table person (id int primary key, name text);
create table phone (person int primary key, number text);
create view contact as select id, name, number from person left join phone on person = id;
alter view contact alter number set default 'none';
create function write_contact() returns trigger language plpgsql as $$ begin
  if coalesce(new.name, old.name) = 'skip' then return null; end if; if tg_op <> 'INSERT' then delete from phone where person = old.id; delete from person where id = old.id; end if; if tg_op = 'DELETE' then return old; end if; new.name := upper(new.name); insert into person values (new.id, new.name); insert into phone values (new.id, new.number); return new; end $$;
create trigger a_write instead of insert or update or delete on contact for each row execute function write_contact();
create trigger b_note instead of insert or update or delete on contact for each row execute function note();
create trigger bs before insert or update or delete on contact execute function note();
create trigger zs after insert or update of name or delete on contact execute function note();
insert into contact values (1, 'ann', '11'), (2, 'skip', '22'), (3, 'cy', default) returning *;
with taken as (delete from log returning *) select line from taken order by n;
insert into contact (name, id) select 'p' || g, g from generate_series(4, 5) g;
delete from log;
update contact c set number = c.number || '!' where id = 1 returning c::text, number;
with taken as (delete from log returning *) select line from taken order by n;
update contact set name = s.name from (values (3, 'di'), (4, 'skip')) s (id, name) where s.id = contact.id returning contact.*, s.name;
with taken as (delete from log returning *) select line from taken order by n;
delete from contact using person p where p.id = contact.id and p.name = 'P4' returning contact.*, p.id;
with taken as (delete from log returning *) select line from taken order by n;
update contact set name = (select max(name) from contact) where false;
with taken as (delete from log returning *) select line from taken order by n;
with gone as (delete from contact where id = 5 returning *) insert into contact select id + 1, name || 'x', number from gone returning *;
prepare rename (int, text) as update contact set name = $2 where id = $1;
execute rename (6, 'flo');
deallocate rename;
insert into contact values (7, 'gus') on conflict do nothing;
insert into contact values (7, 'gus') on conflict (id) do nothing;
copy contact (id, name) from stdin;
8	hal
9	skip
\.
select * from contact order by id;
delete from log;
-- An automatically updatable view above it.
create view low as select name as who, id from contact where id < 5 with check option;
insert into low values ('bo', 2) returning *;
insert into low values ('far', 50);
update low set who = who || 'y' where id = 2 returning *;
delete from low where id in (2, 6) returning *;
with taken as (delete from log returning *) select line from taken order by n;
-- Without a trigger for the command, a simple view is rewritten and its statement triggers do not fire.
create view plain as select * from person;
create trigger only_delete instead of delete on plain for each row execute function note();
create trigger bs before insert or delete on plain execute function note();
insert into plain values (20, 'x');
delete from plain where id = 20;
select * from plain where id = 20;
with taken as (delete from log returning *) select line from taken order by n;
-- The catalog.
select pg_get_triggerdef(oid, true), tgtype from pg_trigger where tgrelid = 'contact'::regclass order by tgname;
select relhastriggers from pg_class where oid in ('contact'::regclass, 'low'::regclass) order by relname;
select table_name, is_updatable, is_trigger_updatable, is_trigger_deletable, is_trigger_insertable_into from information_schema.views where table_schema = current_schema order by 1;
select trigger_name, event_manipulation, action_timing, action_order from information_schema.triggers where event_object_schema = current_schema and event_object_table = 'contact' order by 1, 2;
select pg_relation_is_updatable('contact'::regclass, false), pg_relation_is_updatable('contact'::regclass, true), pg_column_is_updatable('contact'::regclass, 1::int2, true);
create trigger wrong instead of insert on person for each row execute function note();
create trigger wrong instead of insert on contact execute function note();
create trigger wrong instead of update of name on contact for each row execute function note();
create trigger wrong instead of update on contact for each row when (true) execute function note();
create trigger wrong before update on contact for each row execute function note();
create trigger wrong before truncate on contact execute function note();
comment on trigger a_write on contact is 'writes both tables';
alter trigger b_note on contact rename to c_note;
create or replace view contact as select id, name, number, 1 as one from person left join phone on person = id;
alter view contact rename to card;
update card set one = 2 where id = 1 returning *;
with taken as (delete from log returning *) select line from taken order by n;
select tgname, obj_description(oid, 'pg_trigger') from pg_trigger where tgrelid = 'card'::regclass order by 1;
drop function write_contact();
drop function write_contact() cascade;
drop trigger c_note on card;
delete from card;
