-- A cursor WITH HOLD calls volatile functions at FETCH, and for its remaining rows at COMMIT.
create table hc (id int primary key);
create table hc_log (id int primary key);
insert into hc values (1), (2), (3);
create function hc_note(n int) returns bigint language plpgsql as $$ begin insert into hc_log values (n); return (select count(*) from hc); end $$;
begin;
declare c no scroll cursor with hold for select g, hc_note(g) from generate_series(1, 3) g;
select count(*) from hc_log;
fetch c;
insert into hc values (4);
select count(*) from hc_log;
commit;
select count(*) from hc_log;
delete from hc where id = 4;
fetch all c;
close c;
-- The cursor's own scan keeps its snapshot.
begin;
declare c scroll cursor with hold for select id, hc_note(id + 10) from hc order by id;
insert into hc values (4);
commit;
fetch last c;
fetch backward all c;
close c;
-- A closed cursor calls nothing.
begin;
declare c cursor with hold for select hc_note(20);
close c;
commit;
select count(*) from hc_log;
-- An error in the remaining rows fails the commit.
begin;
declare c cursor with hold for select hc_note(1);
insert into hc values (5);
commit;
fetch c;
select count(*) from hc;
