-- Definitions show user-defined types, labels and relations by name, qualified where the search path requires it.
create type phase as enum ('new', 'in progress', 'a,"b''');
create type pair as (p phase, n int);
create domain open_phase as phase default 'new' check (value <> 'in progress');
create sequence numbers;
create table job (id int primary key, p phase default 'new' check (p <> all ('{new,"a,\"b''"}')), two pair default '("in progress",1)',
  many pair[] default '{"(\"in progress\",1)"}', is_new bool generated always as (p = 'new') stored,
  source regclass check (source <> 'numbers'::regclass));
create index waiting on job (id) where p = 'new';
create index by_state on job ((p = 'in progress'), id);
create statistics about on (p = 'new'), id from job;
create function pass() returns trigger language plpgsql as 'begin return new; end';
create trigger pass before update on job for each row when (new.p = 'new') execute function pass();
create function label(p phase default 'new') returns text language sql as 'select p::text';
create view fresh as select 'new'::phase as one, '{new,"in progress"}'::phase[] as many, 'new' = any ('{new}'::phase[]) as found;
create view definitions (kind, text) as
  select 'index', pg_get_indexdef(indexrelid) from pg_index where indrelid = 'corpus.job'::regclass and not indisprimary
  union all select 'key', pg_get_indexdef('corpus.by_state'::regclass, 1, false)
  union all select 'pg_indexes', indexdef from pg_indexes where schemaname = 'corpus' and indexname = 'waiting'
  union all select 'predicate', pg_get_expr(indpred, indrelid) from pg_index where indexrelid = 'corpus.waiting'::regclass
  union all select 'default', pg_get_expr(adbin, adrelid) from pg_attrdef where adrelid = 'corpus.job'::regclass
  union all select 'check', pg_get_constraintdef(oid) from pg_constraint where conname in ('job_p_check', 'job_source_check')
  union all select 'column', coalesce(column_default, generation_expression)::text from information_schema.columns
    where table_schema = 'corpus' and column_name in ('p', 'is_new') and table_name = 'job'
  union all select 'domain', pg_get_expr(typdefaultbin, 0) from pg_type where typname = 'open_phase'
  union all select 'trigger', action_condition::text from information_schema.triggers where trigger_schema = 'corpus'
  union all select 'statistics', (pg_get_statisticsobjdef_expressions(oid))[1] from pg_statistic_ext where stxname = 'about'
  union all select 'arguments', pg_get_function_arguments(oid) from pg_proc where proname = 'label';
select * from definitions order by 1, 2;
select pg_get_indexdef('waiting'::regclass, 0, true);
alter type phase rename value 'new' to 'queued';
set search_path = '';
select * from corpus.definitions order by 1, 2;
select * from corpus.fresh;
select corpus.label();
set search_path = corpus;

-- Every setting is listed once.
select name from pg_settings group by 1 having count(*) > 1;
