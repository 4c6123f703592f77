-- The row that a cursor is on.
create table stand (id int primary key, t text);
insert into stand values (1, 'one'), (2, 'two'), (3, 'three'), (4, 'four');
begin;
declare c cursor for select * from stand order by id;
fetch 2 from c;
delete from stand where current of c;
select * from stand order by id;
fetch 1 from c;
update stand set t = 'drei' where current of c;
update stand set t = t || '!' where current of c returning *;
fetch 1 from c;
move 1 from c;
update stand set t = 'none' where current of c;
rollback;
begin;
declare c cursor for select t from stand where id > 1 for update;
-- scan order
fetch 1 from c;
-- scan order
update stand s set t = upper(t) where current of c returning t;
close c;
delete from stand where current of c;
rollback;
begin;
declare g cursor for select count(*) from stand;
fetch 1 from g;
delete from stand where current of g;
rollback;
begin;
declare o cursor for select 1 as x;
delete from stand where current of o;
rollback;
begin;
declare s scroll cursor for select id from stand;
-- scan order
fetch last from s;
-- scan order
fetch prior from s;
delete from stand where current of s;
-- scan order
select id from stand order by 1;
rollback;
drop table stand;
-- Storage parameters have their values.
create table stored (a int) with (autovacuum_analyze_scale_factor = -10.0);
create table stored (a int) with (fillfactor = 'string');
create table stored (a int) with (autovacuum_enabled = 12);
create table stored (a int) with (fillfactor);
create table stored (a int) with (fillfactor = 5);
