-- A STABLE function in a cursor or loop does not see the writes made after the query was opened.
create table job (id int primary key);
insert into job select generate_series(1, 20);
create function jobs() returns bigint stable language plpgsql as 'begin return (select count(*) from job); end';
begin;
declare c cursor for select jobs() from job where id < 4;
declare d cursor for select jobs() from generate_series(1, 3);
fetch c;
delete from job where id > 10;
fetch c;
fetch d;
rollback;
create function drain() returns bigint language plpgsql as $$ declare r record; total bigint := 0; begin for r in select g, jobs() from generate_series(1, 15) g loop delete from job where id = r.g; total := total + r.jobs; end loop; return total; end $$;
select drain();
