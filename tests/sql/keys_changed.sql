-- Migrations that change what a row is known by, and the types of columns. Where tables are spread, rows go to other clusters for that.
create table author (id int primary key, name text unique);
create table book (id int primary key, author int references author on delete cascade, title varchar(8));
insert into author select i, 'a' || i from generate_series(1, 40) i;
insert into book select i, i, 'b' || i from generate_series(1, 40) i;
alter table author alter id type bigint;
alter table book alter author type bigint, alter id type bigint using id + 100;
select count(*) from generate_series(1, 8) i where exists (select from author where id = i);
select name from author where id = 1;
select name from author where id = 2;
select name from author where id = 3;
select name from author where id = 4;
select title from book where id in (101, 102, 103, 104, 5) order by 1;
select title from book where id = any (array[105, 106, null]) order by 1;
select title from book where id = 5000000000000 or title = 'far too long for it';
insert into author values (5, 'again');
insert into author values (6, 'again');
insert into author values (41, 'a7');
insert into book values (1, 99, 'none');
delete from author where id in (1, 2, 3);
select count(*), min(id) from book;
alter table book alter title type varchar(2);
alter table book drop column id;
alter table book add column id serial primary key;
select count(*), count(distinct id), max(id) from book;
insert into book (author, title) values (4, 'new') returning id;
create table tag (name varchar(3) primary key, uses int);
insert into tag values ('a', 1), ('b', 2), ('c', 3), ('d', 4);
select uses from tag where name = 'c';
select uses from tag where name = 'longer';

-- Rows without a key.
create table visit (page text, times int);
insert into visit select 'a' || i % 5, i from generate_series(1, 10) i;
update visit set times = times + id from author where name = page;
delete from visit where page in (select name from author) and times > 10 returning *;
delete from visit where ctid not in (select min(ctid) from visit group by page);
select page, count(*) from visit group by 1 order by 1;

-- A queue.
create type state as enum ('new', 'taken');
create table job (id int primary key, state state not null default 'new', seen state[]);
insert into job (id) select generate_series(1, 9);
-- any order
with next as (select id from job where state = 'new' order by id limit 2 for update skip locked) update job set state = 'taken', seen = array[state] from next where job.id = next.id returning job.*;
update job set state = 'taken' where id = (select id from job where state = 'new' order by id limit 1 for update skip locked) returning id;
alter type state add value 'done' after 'new';
alter type state rename value 'taken' to 'running';
alter type state rename to phase;
update job set state = 'done' where id in (select id from job where state = 'running' order by id desc limit 1 for update) returning id, state;
select state, count(*), max(seen) from job group by 1 order by 1;
with gone as (delete from job where state = 'running' returning id) select (select count(*) from gone), count(*) from job;
select job.id, name from job join author on author.id = job.id where state = 'new' order by 1 limit 2 for update;
