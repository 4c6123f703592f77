-- Stored expressions print VARIADIC and SQL/XML calls in standard syntax, and keep their values.
create function lists(a text default concat_ws(',', variadic array[1, 2]), b int default num_nulls(variadic array[1]),
  c int4multirange default int4multirange(int4range(1, 2), int4range(5, 6))) returns text return concat(a, b, c);
select lists(), pg_get_function_arguments('lists'::regproc);
create function markup(a xml default xmlelement(name "a b", xmlattributes(1 as x, 2 as _xy), 3),
  b xml default xmlconcat('<a/>', xmlforest(1 as a, 2 as "B")), c xml default xmlpi(name php, 'x'),
  d xml default xmlroot('<a/>', version no value, standalone no value),
  e text default xmlserialize(document '<a/>' as text)) returns text return concat(a, b, c, d, e);
select markup(), pg_get_function_arguments('markup'::regproc);
create table page (id int primary key, body xml default xmlparse(document '<a/>') check (body is document),
  short text default xmlserialize(content '<b/>' as varchar(9)),
  spans int4multirange default int4multirange(int4range(1, 2), int4range(5, 6)));
insert into page (id) values (1) returning *;
insert into page (id, body) values (2, 'text');
select pg_get_constraintdef(oid) like '%body IS DOCUMENT%' from pg_constraint where conrelid = 'page'::regclass and contype = 'c';
