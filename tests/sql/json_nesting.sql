-- No key of a JSON object has a special meaning, and values can be nested deeply.
select '{"$serde_json::private::Number": "1"}'::jsonb, '[{"$serde_json::private::Number": "x", "a": 1}]'::jsonb;
select jsonb_build_object('$serde_json::private::Number', '1') = '1', '{"$serde_json::private::RawValue": "1"}'::jsonb;
select '{"b": 1, "a": {"k": 1, "k": 2, "k": 3}, "b": 2e1, "\u0062b": -0}'::jsonb;
create table nested (id int primary key, doc jsonb);
create index on nested (doc);
create index on nested using gin (doc);
insert into nested values (1, '1'), (2, '{"$serde_json::private::Number": "1"}');
insert into nested values (3, (repeat('[', 300) || '9' || repeat(']', 300))::jsonb);
insert into nested values (4, (repeat('[', 300) || '10' || repeat(']', 300))::jsonb);
insert into nested values (5, (repeat('[', 300) || '10.0' || repeat(']', 300))::jsonb);
select id from nested order by doc, id;
select count(distinct doc) from nested;
select id from nested where doc = (repeat('[', 300) || '10' || repeat(']', 300))::jsonb order by id;
select id from nested where doc @> (repeat('[', 300) || '9' || repeat(']', 300))::jsonb;
select length(jsonb_strip_nulls(doc)::text), length((doc || '{"b": 1}')::text), doc > doc -> 'a', doc @> doc
from (select (repeat('{"a":', 2000) || '1' || repeat('}', 2000))::jsonb as doc) deep;
select length((repeat('[', 10000) || repeat(']', 10000))::jsonb::text);
create function parses(levels int) returns bool language plpgsql as $$ begin return (repeat('[', levels) || repeat(']', levels))::jsonb is not null; exception when statement_too_complex then return false; end $$;
select parses(200), parses(100000);
drop function parses;
drop table nested;
