-- A view or routine depends on the columns that it uses, and not on others of the same name.
create table cu_a (id int primary key, name text, note text, v int);
create table cu_b (id int primary key, name text, a int, v int);
create view cu_join as select a.name, b.v as note from cu_a a join cu_b b on b.a = a.id;
create view cu_natural as select count(*) as note from cu_a natural join cu_b;
create view cu_nested as select j.note as name, b from cu_join j, cu_b b;
create view cu_renamed as select name from cu_a t(name, id);
create function cu_name(v int) returns text return (select b.name from cu_a a, cu_b b where a.id = b.a limit 1);
create view cu_uses as select view_name::text, table_name::text, string_agg(column_name, ',' order by column_name) from information_schema.view_column_usage where view_schema = current_schema and table_name like 'cu\_%' group by 1, 2;
select * from cu_uses order by 1, 2;
select refobjid::regclass::text, refobjsubid from pg_depend d join pg_rewrite r on r.oid = d.objid where ev_class = 'cu_nested'::regclass and refobjid in ('cu_join'::regclass, 'cu_a'::regclass) order by 1, 2;
select table_name::text, column_name::text from information_schema.routine_column_usage where routine_schema = current_schema and routine_name = 'cu_name' order by 1, 2;
alter table cu_a rename name to title;
create or replace view cu_join as select b.name, b.v as note from cu_a a join cu_b b on b.a = a.v;
select * from cu_uses order by 1, 2;
-- Vectors start at 0, even if they are empty.
select array_dims(proargtypes), array_length(proargtypes, 1), proargtypes = '', proargtypes::regtype[]::text, to_json(proargtypes), proargtypes[0], proargtypes[0:1], proargtypes::oid[] || 1::oid, array_to_string(proargtypes, ','), array(select unnest(proargtypes)) from pg_proc where proname = 'pi';
create trigger cu_some before update of v, a on cu_b for each row execute function suppress_redundant_updates_trigger();
create trigger cu_all before update on cu_b for each row execute function suppress_redundant_updates_trigger();
select tgattr, tgattr[0], array_dims(tgattr) from pg_trigger where tgrelid = 'cu_b'::regclass order by tgname;
select provolatile from pg_proc where proname = 'trigger_in';
