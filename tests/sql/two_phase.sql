-- Two-phase commit by name, in one session. Others that wait, and restarts: tests/two_phase.rs.
create table held (id int primary key, v int);
begin;
insert into held values (1, 1), (2, 2);
savepoint inner_one;
update held set v = 20 where id = 2;
-- in one place
prepare transaction 'corpus one';
select * from held;
select gid, owner = current_user, database = current_database(), transaction is not null, prepared <= now() from pg_prepared_xacts;
commit prepared 'corpus one';
select * from held order by id;
select count(*) from pg_prepared_xacts;
begin;
delete from held;
-- in one place
prepare transaction 'corpus two';
rollback prepared 'corpus two';
select * from held order by id;
-- A transaction that changed nothing is prepared like any other.
begin read only;
select count(*) from held;
-- in one place
prepare transaction 'only read';
select gid from pg_prepared_xacts;
commit prepared 'only read';
-- Errors.
prepare transaction 'outside';
commit prepared 'nothing';
rollback prepared 'nothing';
begin;
commit prepared 'nothing';
select 1;
rollback;
begin;
rollback prepared 'nothing';
rollback;
begin;
select 1 / 0;
commit prepared 'nothing';
prepare transaction 'failed';
select count(*) from pg_prepared_xacts;
begin;
update held set v = 3 where id = 1;
-- in one place
prepare transaction 'taken';
begin;
select 1;
prepare transaction 'taken';
select 2;
rollback prepared 'taken';
begin;
prepare transaction '0123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678';
rollback prepared '0123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678';
begin;
prepare transaction '01234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789';
-- What a transaction cannot leave behind.
create temporary table own (id int);
begin;
select * from own;
prepare transaction 'temporary';
begin;
create temporary table another (id int);
prepare transaction 'temporary';
drop table own;
begin;
listen corpus;
prepare transaction 'listens';
begin;
notify corpus;
prepare transaction 'notifies';
begin;
declare kept cursor with hold for select 1;
prepare transaction 'keeps a cursor';
begin;
declare lost cursor for select 1;
prepare transaction 'loses a cursor';
fetch lost;
rollback prepared 'loses a cursor';
select pg_advisory_lock(77);
begin;
select pg_advisory_xact_lock(77);
prepare transaction 'locks twice';
select pg_advisory_unlock(77);
begin;
select pg_advisory_xact_lock(78);
prepare transaction 'locks';
select pg_try_advisory_lock(78);
commit prepared 'locks';
select pg_try_advisory_lock(78), pg_advisory_unlock(78);
-- Settings of the transaction stay as if it had committed.
begin;
set application_name to 'prepared';
set local statement_timeout to 12345;
prepare transaction 'settings';
show application_name;
show statement_timeout;
rollback prepared 'settings';
show application_name;
reset application_name;
-- Constraints are checked before.
create table late (id int primary key deferrable initially deferred);
begin;
insert into late values (1), (1);
-- in one place
prepare transaction 'late';
select count(*) from pg_prepared_xacts;
PREPARE TRANSACTION 5;
commit prepared;
end prepared 'x';
begin;
insert into held values (9, 9);
-- in one place
prepare transaction 'it''s';
commit prepared 'it''s';
select * from held where id = 9;
