-- Values that the coordinator computes for a table, wherever its rows are stored. First, large values.
create table b (id int primary key, body text, doc jsonb, pad text default repeat('p', 70000));
insert into b (id, body) values (1, repeat('x', 70000));
insert into b (id, body) values (2, upper(repeat('y', 100000))), (3, md5(repeat('z', 100000))), (4, 'note: ' || lpad('', 80000, 'ab'));
prepare large(int, text) as insert into b values ($1, upper($2), ('"' || $2 || '"')::varchar::jsonb, md5($2));
execute large(5, repeat('q', 100000));
deallocate large;
copy b (id, body) from stdin;
6	copied
\.
create view b_view as select * from b where length(upper(body)) > 3 with check option;
insert into b_view (id, body) values (7, repeat('v', 70000)) returning md5(body);
create table source (id int primary key, word text);
insert into source values (1, 's'), (8, 't');
update b set body = repeat(word, 70000) from source where source.id = b.id + 7 returning md5(body), length(repeat(word, 90000));
merge into b using source on b.id = source.id when matched then update set body = upper(body) when not matched then insert (id, body) values (source.id, repeat(word, 70000));
select id, length(body), md5(body), length(doc::text), length(pad) from b order by id;
-- A sequence advances once for each row, also when a large value interrupts the row.
create sequence s;
create table drawn (id bigint primary key, body text, other bigint default nextval('s') + length(repeat('c', 70000)));
insert into drawn (id, body, other) values (nextval('s'), repeat('a', 70000), 0), (nextval('s'), repeat('b', 70000), 0);
insert into drawn (id) values (10), (11);
select id, length(body), other from drawn order by id;
-- Sequence functions beside a table.
create table t (id serial primary key, n int);
insert into t select g, g from generate_series(1, 20) g;
select * from t where id = currval('t_id_seq');
select setval('t_id_seq', (select max(id) from t));
select setval(pg_get_serial_sequence('t', 'id'), coalesce((select max(id) from t), 0) + 1, false);
select setval('t_id_seq', (select max(id) from t), exists (select from t)), (select count(*) from t);
insert into t (n) values (0);
select * from t where id = currval('t_id_seq');
select * from t where id = lastval();
select count(*) from t where id < currval(pg_get_serial_sequence('t', 'id')) - 10;
select t.id, word from t join source on source.id = t.id - currval('t_id_seq') + 1 order by 1;
update t set n = 5 where id = currval('t_id_seq') returning *;
update t set n = nextval('s') where id = currval('t_id_seq') returning *;
select id from t where id = lastval() for update;
insert into source select id, 'last' from t where id = currval('t_id_seq') returning *;
with new as (insert into t (n) values (1) returning id) select count(*) from new;
delete from t where id = lastval() returning *;
-- ON CONFLICT DO UPDATE with values that only the coordinator has.
create table counter (id int primary key, word text unique, version bigint, is_own bool);
insert into counter values (1, 'a', 0), (2, 'b', 0), (3, 'c', 0);
insert into counter values (1, 'x'), (4, 'd'), (3, 'y') on conflict (id) do update set version = nextval('s'), word = excluded.word returning *;
insert into counter values (9, 'b'), (5, 'e') on conflict (word) do update set version = nextval('s'), is_own = current_user = session_user;
insert into counter values (1, 'z'), (2, 'z2') on conflict (id) do update set version = nextval('s') where counter.word = 'b';
insert into counter values (6, 'f'), (6, 'g') on conflict (id) do update set version = currval('s');
insert into counter values (1, 'z') on conflict (id) do update set version = currval('s'), word = 'b';
select * from counter order by id;
-- New columns that are filled from a sequence.
alter table counter add number int generated always as identity;
alter table counter add other serial;
select count(distinct number), max(number), count(distinct other) from counter;
select count(distinct number), count(distinct other) from counter join t on t.id = counter.id;
insert into counter (id) values (7) returning number, other;
