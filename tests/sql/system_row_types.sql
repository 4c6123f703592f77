-- System relations have row types.
select count(*) from pg_class c where relkind in ('r', 'v') and not exists (select from pg_type t where t.oid = c.reltype and t.typrelid = c.oid);
select reltype::regtype from pg_class where oid in ('pg_class'::regclass, 'information_schema.tables'::regclass) order by relname;
create function schemas() returns setof pg_namespace language sql as 'select * from pg_namespace';
select nspname from schemas() where oid = 11;
create function schema_name() returns name language plpgsql as 'declare n pg_namespace%rowtype; begin select * into n from pg_namespace where oid = 11; return n.nspname; end';
select schema_name();
-- refused
create table saved (n pg_namespace);
