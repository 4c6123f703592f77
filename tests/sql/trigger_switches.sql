-- A WHEN condition that only compares a setting is tested for each row, also by a cached plan.
create table t (n int primary key);
create table fired (name text, n int);
create function note() returns trigger language plpgsql as 'begin insert into fired values (tg_name, new.n); return null; end';
create trigger switched after insert on t for each row when (current_setting('app.quiet', true) is distinct from 'on') execute function note();
insert into t values (1);
set app.quiet = 'on';
insert into t values (2);
set app.quiet = 'off';
insert into t values (3);
set app.quiet = 'on';
create trigger by_row after insert on t for each row when (new.n > 4 and current_setting('app.quiet') = 'on') execute function note();
insert into t values (4), (5);
drop trigger by_row on t;
create trigger unknown after insert on t for each row when (current_setting('app.missing') = 'on') execute function note();
insert into t values (6);
select * from fired order by n;
