-- The pattern operators sort bytewise under any collation.
create table word (id int primary key, s text collate "en-x-icu", plain text);
insert into word values (1, 'a', 'a'), (2, 'B', 'B'), (3, 'c', 'c'), (4, null, null);
select s from word order by s using <;
select s from word order by s using ~<~;
select s as alias from word order by alias using ~>~ nulls last;
select s, count(*) from word group by s order by 1 using ~<~;
select id from word order by s || 'x' using ~<~ limit 1;
select array_agg(s order by s using ~<~) from word;
select id, rank() over (order by s using ~<~) from word order by id;
select distinct plain from word order by 1 using ~<~;
select plain from word union select 'A' order by plain using ~<~;
-- refused
select distinct s from word order by s using ~<~;
