-- tsvector and tsquery: formats, order, operators and the functions that need no configuration.
set client_min_messages = warning;
select ''::tsvector, 'b a b'::tsvector, $$'it''s':3 a\ b:2B,1,2c '\\':20000 x:1*$$::tsvector;
select length(('w:' || string_agg(g::text, ','))::tsvector::text) from generate_series(1, 300) g;
select 'a:0'::tsvector;
select 'a:1AB'::tsvector;
select 'a:'::tsvector;
select $$'open$$::tsvector;
select $$''$$::tsvector;
select 'a\'::tsvector;
select repeat('x', 2047)::tsvector;
select ''::tsquery, 'a|b&!c'::tsquery, '(a|b)&!(c<->d)'::tsquery, 'a<->(b<3>c)<0>d'::tsquery, $$'x y':*ba & !!z:D$$::tsquery;
select 'a b'::tsquery;
select 'a &'::tsquery;
select '(a'::tsquery;
select 'a)'::tsquery;
select 'a <16385> b'::tsquery;
select tsvectorsend('a:1A,2 bc'), tsquerysend('a:*B & !(b <2> c)'), tsquerysend('');
select array['a:1'::tsvector, null], '{"a & b",c}'::tsquery[], to_json('a:1'::tsvector), row('a|b'::tsquery);
-- Order
create table ts_value (id int primary key, v tsvector, q tsquery);
insert into ts_value values (1, 'a', 'a'), (2, 'b', 'b'), (3, 'a:1', 'a:*'), (4, 'a:2', 'a & b'), (5, 'a:1A', 'a | b'),
  (6, 'ab', '!a'), (7, 'a b', 'a <-> b'), (8, '', ''), (9, null, null), (10, 'a:1,2', 'a <2> b'), (11, 'a', 'cat');
create index on ts_value (v);
select id, v from ts_value order by v, id;
select id, q from ts_value order by q, id;
select count(distinct v), count(distinct q) from ts_value;
select min(id), count(*) from ts_value group by q order by 1;
select id from ts_value where v = 'a' or v > 'a:1' order by id;
select id from ts_value where q in ('a:A', 'b | a', 'a | b') order by id;
select a.id, b.id from ts_value a join ts_value b on a.q = b.q and a.id < b.id;
select a.id, string_agg(b.id::text, ',' order by b.id) from ts_value a join ts_value b on a.v @@ b.q group by 1 order by 1;
-- Vector functions
select 'a:1 b:3A c'::tsvector || 'b:1 c:2 d', length('a b b'::tsvector), strip('a:1A b'), setweight('a:1,2B b', 'c');
select setweight('a:1 b:2', 'A', array['b', null, 'z']), ts_delete('a:1 b:2 c'::tsvector, 'b'), ts_delete('a b c'::tsvector, array['a', 'c', null]);
select ts_filter('a:1A,2B b:3 c', '{a,d}'), tsvector_to_array('b:1 a'), array_to_tsvector('{z,a,z}');
select * from unnest('a:1A,2 b'::tsvector);
select ts_filter('a:1', '{x}');
select ts_filter('a:1', '{null}');
select array_to_tsvector('{a,null}');
select array_to_tsvector('{""}');
-- Query functions
select 'a|b'::tsquery && 'c', 'a'::tsquery || '', !! 'a&b'::tsquery, 'a'::tsquery <-> 'b|c', tsquery_phrase('a', 'b', 7);
select tsquery_phrase('a', 'b', -1);
select numnode('a & !(b | c)'), querytree('a & !b'), querytree('a | !b'), querytree(''), 'a & b'::tsquery @> 'b', 'c'::tsquery <@ 'a';
select ts_rewrite('a & b & c', 'c & a', 'x | y'), ts_rewrite('!a | b <-> a', 'a', ''), ts_rewrite('a & b', 'z', 'y');
-- Matching
select q, 'a:1 b:2A c:3,5 abc:4B'::tsvector @@ q, q @@ 'a b c'::tsvector
from unnest('{a & z,a | z,!z,a <-> b,b <-> a,a <2> c,a <-> !b,!z <-> a,(a | c) <-> ab:*,b:A,b:BC,ab:*B,a <-> (b & !c),
  (a <-> b) <-> (c <-> abc),!(a <-> c),!a <-> !b,a <0> a,""}'::tsquery[]) q;
-- Ranking
select q, ts_rank(v, q), ts_rank_cd(v, q), ts_rank(strip(v), q), ts_rank_cd(strip(v), q)
from cast('a:1,9A b:2B,14 c:3,5,200 abc:4C' as tsvector) v, unnest('{a,a | c,a & b,a <-> b,ab:* & c,z,a & z,!a,b:B & c,""}'::tsquery[]) q;
select n, ts_rank(v, 'a & b', n), ts_rank_cd(v, 'a & b', n), ts_rank_cd('{0.3,-1,0.5,0.9}', v, 'a | c', n)
from cast('a:1,9A b:2B,14 c:3,5,200' as tsvector) v, unnest('{1,2,4,8,16,32,63}'::int[]) n;
select ts_rank('{0.1,0.2}', 'a'::tsvector, 'a');
select ts_rank('{0.1,0.2,0.3,2}', 'a'::tsvector, 'a');
select ts_rank_cd('{0.1,0.2,0.3,null}', 'a:1'::tsvector, 'a');
-- A long chain of operators
select numnode(q), length(q::text), 'w4000'::tsvector @@ q, q = q::text::tsquery
from (select string_agg('w' || g, '|' order by g)::tsquery q from generate_series(1, 4000) g) s;
-- refused
create index on ts_value (q);
reset client_min_messages;
