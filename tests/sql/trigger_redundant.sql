-- suppress_redundant_updates_trigger skips an update only if every value stays identical.
create table t (id int primary key, n numeric, tags text[], doc jsonb);
insert into t values (1, 1.0, '{a}', '{"a": 1}'), (2, null, null, null);
create trigger skip before insert or update on t for each row execute function suppress_redundant_updates_trigger();
update t set n = n + 0;
update t set tags = '{a}', doc = '{"a":1}' returning id;
update t set n = 1.00 where id = 1 returning n;
update t set tags = '{A}' where id = 1 returning tags;
insert into t values (3);
