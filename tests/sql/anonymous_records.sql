-- Built-in functions take and return anonymous records.
select jsonb_populate_record(row(1, 2), '{"f1": 5}'), json_populate_record(row(1, 2), null);
select to_json(json_populate_record(x, '{"b": "z"}')) from (select 1 a, 'y'::text b) x;
select jsonb_populate_recordset(row(1, 2), '[{"f1": 5}, {"f2": 6}]');
select jsonb_populate_record(null::record, '{"a": 5}');
select * from jsonb_populate_record(null::record, '{"a": 5}') x (a int, b text);
select * from json_populate_recordset(null::record, '[{"a": 5}, {}]') x (a int, b text);
select * from jsonb_populate_record(row(1, 2), '{"a": 5, "f2": 7}') x (a int, b int);
select * from jsonb_populate_recordset(row(1, 2), '[{"f2": 7}, {}]') x (a int, b int);
select * from unnest(array[(1, 'a'::text), null, (2, 'b'::text)]) x (a int, b text);
select * from rows from (unnest(array[(1, 2), (3, 4)]) as (a int, b int)) with ordinality;
select * from unnest(null::record[]) x (a int);
do $$ begin perform * from unnest(array[(1, 2)]) x (a int); raise 'accepted'; exception when datatype_mismatch then end $$;
do $$ begin perform * from unnest(array[(1, 2)]) x (a int, b date); raise 'accepted'; exception when datatype_mismatch then end $$;
select * from coalesce(row(1, 2)) x (a int, b int);
create table t (id int primary key);
insert into t select generate_series(1, 2000);
select sum(a * b) from t, unnest(array[(id, 1), (id, 2)]) x (a int, b int);
select sum(a) from unnest((select array_agg(r) from (select id, 1 one from t) r)) x (a int, b int);
