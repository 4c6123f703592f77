-- The extension `ltree`.
select 'a'::ltree;
create extension ltree;
select ''::ltree, 'Top.a_1.7'::ltree, '{a.b,c}'::ltree[], to_json('a.b'::ltree), 'a.b'::text::ltree;
select 'a..b'::ltree;
select 'a.'::ltree;
select 'a-b'::ltree;
select repeat('x', 256)::ltree;
select repeat('a.', 65535)::ltree;
select q::lquery from unnest(array['a.*.b', '*{2}.*{1,}.*{,3}.*{1,4}.*{,}', '!a|b*@%.c{,}.d{2}.e@{0,1}']) q;
select ''::lquery;
select 'a|'::lquery;
select '!*'::lquery;
select '*{3,2}'::lquery;
select '*{}'::lquery;
select '*{70000}'::lquery;
select q::ltxtquery from unnest(array['a', '!a&b*@', 'a | b | c', 'a & (b | !(c & d%))', '!!a', 'a | b & c']) q;
select 'a &'::ltxtquery;
select '(a'::ltxtquery;
select 'a*b'::ltxtquery;
select nlevel(''), nlevel('a.b.c'), subltree('a.b.c.d', 1, 3), subltree('a.b', 1, 9), ltree2text('a.b'), text2ltree('a.b');
select o, subpath('a.b.c.d', o), subpath('a.b.c.d', o, 1), subpath('a.b.c.d', o, 0), subpath('a.b.c.d', o, -1) from unnest('{0,2,-1,-4,-5}'::int[]) o;
select subpath('a.b', 2);
select subltree('a.b', 1, 0);
select o, index('a.b.ab.a.b', 'a.b', o), index('a.b', '', o), index('a.ab', 'b') from unnest('{0,1,4,9,-2,-9}'::int[]) o;
select lca('a.b.c', 'a.b.d.e'), lca('a.b', 'a.b'), lca('a', 'b'), lca('a.b', ''), lca('a.b.c', 'a.b.d', 'a.x.y'), lca('{a.b.c}'::ltree[]), lca('{}'::ltree[]);
select 'a.b'::ltree || 'c'::ltree, 'a'::ltree || 'b.c'::text, 'z'::text || 'a'::ltree, ''::ltree || 'a';
select 'a'::ltree || 'b c'::text;
create table lt_node (path ltree primary key, others ltree[]);
set client_min_messages = warning;
create index on lt_node using gist (path);
create index on lt_node using gist (others);
reset client_min_messages;
insert into lt_node (path) values (''), ('Top'), ('Top.Art'), ('Top.Art_Deco'), ('Top.Art.Oil_paint'), ('Top.Art.Oil_paint.Old'),
  ('Top.Arts'), ('Top.Sea.Art'), ('Top0'), ('top.art');
select path from lt_node order by path;
select path from lt_node where path > 'Top.Art' and path <= 'Top.Arts' order by path desc;
select path, path @> 'Top.Art', path <@ 'Top.Art', path ? '{*.Old,Top0}'::lquery[] from lt_node order by path;
select q, (select string_agg(path::text, ' ' order by path) from lt_node where path ~ q) from unnest(array['*', '*.Art', '*.Art.*', 'Top.*{2}',
  'top@.art@*', '*.paint%.*', '*.pa_Oi%*', 'Top.!Art|Sea.*', '!Art{2,}', 'Top|Art{1,2}.*{,1}', '*.!Top.*.Old']::lquery[]) q;
select q, (select string_agg(path::text, ' ' order by path) from lt_node where path @ q)
from unnest(array['Art & !Sea', 'art@* & (Deco% | Old)', '!Top']::ltxtquery[]) q;
select a @> 'a.b.c'::ltree, a <@ 'x'::ltree, 'a.b.c'::ltree <@ a, 'q'::ltree @> a, a ~ '*.y'::lquery, a @ 'b & !a'::ltxtquery,
  a ? '{q,a.*}'::lquery[], a ?@> 'x.y.z', a ?<@ 'a', a ?~ 'z', a ?@ 'y' from cast('{a.b,x.y}' as ltree[]) a;
select '{a,null}'::ltree[] @> 'a'::ltree;
select '{{a}}'::ltree[] @> 'a'::ltree;
select 'a'::lquery order by 1;
update lt_node set path = 'New' || subpath(path, 1) where path <@ 'Top.Art';
select nlevel(path), count(*), count(distinct path) from lt_node where path <@ 'New' group by 1 order by 1;
drop table lt_node;
drop extension ltree;
