-- Internal triggers of foreign keys and deferrable keys.
create table author (id int, region int, code int unique deferrable, primary key (id, region));
create table book (id int primary key, author int, region int,
    constraint by_author foreign key (region, author) references author (region, id) on delete cascade deferrable initially deferred);
create view internal as select tgrelid::regclass::text as on_table, conname, tgfoid::regproc::text, tgtype, tgenabled, tgdeferrable,
    tgconstrindid::regclass::text, tgparentid <> 0 as has_parent, regexp_replace(pg_get_triggerdef(t.oid, true), '_\d+', '') as definition
    from pg_trigger t join pg_constraint c on c.oid = tgconstraint where tgisinternal and connamespace = 'corpus'::regnamespace;
select * from internal order by 1, 2, 3;
alter table book disable trigger all;
select tgenabled, count(*) from pg_trigger where tgrelid = 'book'::regclass group by 1;
drop table book, author;

-- A foreign key has a constraint for each referenced partition.
create table pk (a int primary key, b int) partition by range (a);
create table pk1 partition of pk for values from (0) to (10) partition by range (a);
create table pk11 partition of pk1 for values from (0) to (5);
create table pk2 (b int, a int not null);
alter table pk attach partition pk2 for values from (10) to (20);
create table fk (a int primary key references pk on update restrict) partition by range (a);
create table fk1 (a int primary key constraint fk_a_fkey check (a > 0));
alter table fk attach partition fk1 for values from (0) to (20);
select pg_describe_object(tableoid, oid, 0), pg_describe_object(tableoid, conparentid, 0), pg_get_constraintdef(oid), confkey,
    conindid::regclass, conislocal, coninhcount, connoinherit from pg_constraint
    where contype = 'f' and connamespace = 'corpus'::regnamespace order by conname;
select on_table, conname, tgfoid, tgconstrindid, has_parent from internal order by 1, 2, 3;
select conname, pg_describe_object(refclassid, refobjid, refobjsubid), deptype from pg_depend join pg_constraint c on c.oid = objid
    where classid = c.tableoid and conname in ('fk1_a_fkey', 'fk_a_fkey3') order by 1, 2;
select relhastriggers from pg_class where oid = 'pk11'::regclass;
drop table fk;

-- An incomplete index has no children, and ATTACH PARTITION does not adopt it.
alter table pk detach partition pk1;
create index whole on pk (b);
create index incomplete on only pk1 (b);
alter table pk attach partition pk1 for values from (0) to (10);
select relname, relhassubclass, relispartition, indisvalid from pg_class join pg_index on indexrelid = oid
    where relnamespace = 'corpus'::regnamespace and not indisprimary order by 1;

-- relfilenode is the OID until the first rewrite.
create table item (id int not null, n int);
create index item_n on item (n);
alter table item add primary key (id);
insert into item values (1, 1);
create view nodes as select oid, relname, relfilenode from pg_class where relnamespace = 'corpus'::regnamespace and relname in ('item', 'item_n', 'item_pkey', 'earlier');
create table earlier as select * from nodes;
select relname, relfilenode = oid from earlier order by 1;
create view rewritten as select relname from nodes join earlier using (relname) where nodes.relfilenode <> earlier.relfilenode;
create type mood as enum ('sad', 'very happy');
alter table item add three int default 3, add words text[] default '{a,"b c"}', add feeling mood default 'very happy';
select attname, atthasmissing, attmissingval::text from pg_attribute where attrelid = 'item'::regclass and attnum > 0 order by attnum;
select * from rewritten order by 1;
reindex index item_n;
select * from rewritten order by 1;
begin;
truncate item;
select * from rewritten order by 1;
rollback;
select * from rewritten order by 1;
alter table item alter n type bigint;
select * from rewritten order by 1;
select pg_filenode_relation(0, pg_relation_filenode('item')), pg_relation_filenode('nodes'), pg_relation_filenode('pk');
select count(*) from pg_description where objoid = 'item'::regclass;

-- Dependencies of indexes and SQL-standard bodies.
create index item_abs on item (abs(n));
create index item_twice on item (n, n);
select objid::regclass::text, refobjsubid, deptype from pg_depend
    where classid = 'pg_class'::regclass and objid in ('item_abs'::regclass, 'item_twice'::regclass) order by 1, 2;
create function counted() returns bigint return (select count(three) from item);
select routine_name, table_name, column_name from information_schema.routine_column_usage where routine_schema = 'corpus';

-- LIKE copies the comments on statistics objects.
create statistics pairs on id, n from item;
comment on statistics pairs is 'correlated';
create table commented (like item including statistics including comments);
create table uncommented (like item including statistics);
select stxname, obj_description(oid, 'pg_statistic_ext') from pg_statistic_ext where stxnamespace = 'corpus'::regnamespace order by 1;

-- Enum labels are renumbered when no value lies between two of them.
do $$ begin for i in 1..26 loop execute format('alter type mood add value %L before %L', i, 'very happy'); end loop; end $$;
select array_agg(enumsortorder order by enumsortorder) from pg_enum where enumtypid = 'mood'::regtype;

-- An array type yields its name.
alter table uncommented rename to _commented;
select typname, oid::regtype, typname::text::regtype from pg_type where typname like '%commented' order by 1;

-- Views.
create view computed as select n + 1 as m from item;
create view above as select m from computed;
select table_name, is_updatable, is_insertable_into, pg_relation_is_updatable(table_name::text::regclass, false)
    from information_schema.views where table_name in ('computed', 'above', 'pg_tables') order by 1;
select schemaname, viewname from pg_views where viewname in ('pg_tables', 'columns') order by 1;
begin;
lock above in exclusive mode;
select relation::regclass::text from pg_locks where pid = pg_backend_pid() and mode = 'ExclusiveLock' and locktype = 'relation' order by 1;
commit;

create function preloading() returns int language sql set local_preload_libraries = 'A/b', 'c' as 'select 1';
select proconfig, pg_get_functiondef(oid) from pg_proc where proname = 'preloading';
select has_server_privilege('absent', 'usage');
select has_foreign_data_wrapper_privilege('absent', 'usage');

-- Properties that follow from operator families.
create table shape (id int primary key, p point, c circle, r int4range);
create index shapes on shape using gist (p, c, r);
select n, pg_index_column_has_property('shapes', n, 'returnable'), pg_index_column_has_property('shapes', n, 'distance_orderable')
    from generate_series(1, 3) n order by 1;
select oid::regoperator, oprcanmerge, oprcanhash from pg_operator where oid in (96, 97, 352, 900) order by 1;
select proname, proleakproof from pg_proc where proname in ('int4eq', 'int4div', 'textlike') order by 1;
