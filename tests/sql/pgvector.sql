-- The extension `vector`. The results are those of pgvector 0.8.1; `make record` skips this file unless
-- the PostgreSQL in PG_BIN has the extension, as that of conda-forge's packages `postgresql` and `pgvector` does.
create extension vector;
select extversion from pg_extension where extname = 'vector';
select amname from pg_am where amname in ('hnsw', 'ivfflat') order by 1;
-- Text formats
select '[1,2,3]'::vector, ' [ -1.5 , +2e3,.5, 1. ] '::vector, '[1.23456789,1e-46,1e15,123456789,1e-5]'::vector;
select '[1.23456,65504,1e-8,-1e-7,6e-8,65519,0.1]'::halfvec, '[1e-46]'::halfvec;
select '{3:1.5,1:-2}/5'::sparsevec, ' { 2 : 0 , 1:1e-3 } / 2 '::sparsevec, '{}/1000000000'::sparsevec, '{1:-0}/1'::sparsevec;
select '{"[1,2]","[3,4]"}'::vector(2)[], array['[1]'::halfvec, null], to_json('[1,2]'::vector), row('{1:1}/2'::sparsevec);
select ''::vector;
select '1,2'::vector;
select '['::vector;
select '[]'::vector;
select '[ ]'::vector;
select '[1'::vector;
select '[1,'::vector;
select '[1,]'::vector;
select '[1 2]'::vector;
select '[a]'::vector;
select '[1a]'::vector;
select '[1]x'::vector;
select '[NaN]'::vector;
select '[-Infinity]'::vector;
select '[inf]'::vector;
select '[4e38]'::vector;
select '[1e]'::vector;
select '[]'::halfvec;
select '[65520]'::halfvec;
select '[4e38]'::halfvec;
select '[nan]'::halfvec;
select '[inf]'::halfvec;
select '(1)'::halfvec;
select ''::sparsevec;
select '[1]'::sparsevec;
select '{'::sparsevec;
select '{1}'::sparsevec;
select '{1:}'::sparsevec;
select '{:1}/1'::sparsevec;
select '{1:1'::sparsevec;
select '{1:1,}/2'::sparsevec;
select '{1:1}'::sparsevec;
select '{1:1}/'::sparsevec;
select '{1:1}/1x'::sparsevec;
select '{1:1}/0'::sparsevec;
select '{}/-1'::sparsevec;
select '{}/1000000001'::sparsevec;
select '{}/99999999999999999999'::sparsevec;
select '{0:1}/1'::sparsevec;
select '{2:1}/1'::sparsevec;
select '{-99999999999:1}/1'::sparsevec;
select '{1:1,1:2}/2'::sparsevec;
select '{1:0,1:2}/2'::sparsevec;
select '{5:0}/2'::sparsevec;
select '{1:nan}/1'::sparsevec;
select '{1:inf}/1'::sparsevec;
select '{1:4e38}/1'::sparsevec;
select '{1:1e-46}/1'::sparsevec;
-- Dimensions
select '[1,2,3]'::vector(2);
select '[1,2,3]'::vector(0);
select '[1,2,3]'::vector(1000000001);
select '[1,2,3]'::vector(3,2);
select '[1,2,3]'::halfvec(2);
select '[1,2,3]'::halfvec(0);
select '[1,2,3]'::halfvec(1000000001);
select '[1,2,3]'::halfvec(3,2);
select '{1:1}/3'::sparsevec(2);
select '{1:1}/3'::sparsevec(0);
select '{1:1}/3'::sparsevec(1000000001);
select '{1:1}/3'::sparsevec(3,2);
select '{"[1,2]"}'::vector(3)[];
select vector_dims(array_fill(1, array[16000])::vector), vector_dims(array_fill(1, array[16000])::halfvec);
select array_fill(1, array[16001])::vector;
select ('[' || repeat('1,', 16000) || '1]')::halfvec;
select ('{' || repeat('1:1,', 16000) || '1:1}/2')::sparsevec;
select array_fill(1, array[16000])::vector || '[1]';
select '{}/16001'::sparsevec::vector;
select 'vector(3)'::regtype, to_regtype('halfvec (2)[]'), format_type('vector[]'::regtype, 3);
-- Binary formats
select vector_send('[1,-2.5]'), halfvec_send('[1,-2.5]'), sparsevec_send('{1:1,3:-2.5}/4');
-- Casts
select array[1, 2]::vector, array[1.5, 2]::vector, array[1.5::real]::halfvec, array[0, 2.5::float8, 0]::sparsevec, '[1,2]'::vector::real[];
select '[1,0.1]'::vector::halfvec, '[1,0.1]'::halfvec::vector, '[0,2]'::vector::sparsevec, '{2:3}/3'::sparsevec::vector;
select '[0,2]'::halfvec::sparsevec, '{2:0.1}/2'::sparsevec::halfvec, '[0.1]'::halfvec::real[], '[1]'::text::vector, '[1]'::vector::text;
select '{}'::real[]::vector;
select '{}'::real[]::sparsevec;
select '{{1}}'::real[]::vector;
select '{1,null}'::real[]::halfvec;
select '{NaN}'::real[]::vector;
select '{NaN}'::real[]::sparsevec;
select '{1e300}'::float8[]::vector;
select '{1e40}'::numeric[]::vector;
select '{Infinity}'::real[]::halfvec;
select '[65520]'::vector::halfvec;
select '{1:1e10}/1'::sparsevec::halfvec;
select array[1, 2]::vector(3);
select array[1::int8]::vector;
-- Distances
select a, b, a <-> b, a <#> b, a <=> b, a <+> b, inner_product(a, b), vector_l2_squared_distance(a, b), vector_spherical_distance(a, b)
from (values ('[1,2,3]'::vector, '[4,6,3]'::vector), ('[0,0]', '[1,1]'), ('[1,1]', '[-1,-1]'), ('[3e38]', '[-3e38]'), ('[1]', null),
    ('[1,2,3,4,5,6,7,8,9,1,2,3,4,5,6,7,8,9]', '[9,8,7,6,5,4,3,2,1,0,0,0,0,0,0,0,0,1]')) t (a, b);
select a <-> b, a <#> b, a <=> b, a <+> b, l2_distance(a, b), inner_product(a, b), cosine_distance(a, b), l1_distance(a, b), l2_norm(a)
from (values ('[1,2,3]'::halfvec, '[4,6,3]'::halfvec), ('[0,0]', '[1,1]')) t (a, b);
select a <-> b, a <#> b, a <=> b, a <+> b, inner_product(a, b), l2_norm(a), l2_normalize(a)
from (values ('{1:3,4:4}/5'::sparsevec, '{2:1,4:2,5:2}/5'::sparsevec), ('{}/2', '{1:1}/2'), ('{1:3e37,2:1e-30}/2', '{}/2')) t (a, b);
select '[1,2]'::vector <-> '[3,4]'::halfvec, '[1,2]'::vector <-> '{1:1}/2'::sparsevec;
select b'1100' <~> b'1010', b'1100' <%> b'1010', hamming_distance('', ''), jaccard_distance('000', '000'), b'11'::varbit <~> '10';
select '[1,2]'::vector <-> '[1]';
select '[1,2]'::halfvec <=> '[1]';
select '{}/2'::sparsevec <#> '{}/1';
select b'11' <~> b'1';
select l2_distance('[1]', '[2]');
-- Other functions
select a + b, a - b, a * b, a || b, vector_norm(a), l2_normalize(a), binary_quantize(b), subvector(a, 2, 5), subvector(a, -1, 3)
from (values ('[3,4]'::vector, '[-1,0.5]'::vector), ('[0,0]', '[0,1]')) t (a, b);
select a + b, a - b, a * b, a || b, l2_normalize(a), binary_quantize(b), subvector(a, 2, 2147483647)
from (values ('[3,4]'::halfvec, '[-1,0.1]'::halfvec)) t (a, b);
select '[3e38]'::vector + '[3e38]';
select '[1e-30]'::vector * '[1e-30]';
select '[65504]'::halfvec - '[-65504]';
select '[1e-7]'::halfvec * '[1e-7]';
select '[1]'::vector + '[1,2]';
select subvector('[1,2]'::vector, 1, 0);
select subvector('[1,2]'::vector, 3, 1);
select subvector('[1,2]'::halfvec, -5, 2);
-- Order
select v, v = '[1,2]', v < '[1,2]', v >= '[1]', vector_cmp(v, '[0]') from unnest('{"[1,2]","[1]","[-1,5]","[-2]","[0]","[1,2,0]","[1,-3]"}'::vector[]) v order by v;
select v, v <> '[1]' from unnest('{"[1,2]","[1]","[-1,5]","[-2]","[0]"}'::halfvec[]) v order by v desc;
select v, v <= '{}/2' from unnest('{"{}/2","{}/1","{1:1}/2","{1:-1}/2","{2:1}/2","{2:-1}/2","{1:1,2:-1}/2","{1:1,2:1}/2","{1:2}/2"}'::sparsevec[]) v order by v;
select '[-0,1]'::vector = '[0,1]', '{}/1'::sparsevec < '{3:-1}/3', '{3:-1}/3'::sparsevec < '{}/3';
-- Tables
create table item (id int primary key, kind int, embedding vector(3), half halfvec(3), sparse sparsevec(3), loose vector);
select attname, format_type(atttypid, atttypmod) from pg_attribute where attrelid = 'item'::regclass and attnum > 0 order by attnum;
insert into item select g, g % 3, v, v, v from generate_series(1, 200) g, lateral (select array[g % 7, g % 11 - 5, g / 8.0]::vector v) t;
insert into item (id) values (0);
insert into item (id, embedding) values (-1, '[1,2]');
update item set half = array[1, 2] where id = 1;
copy item (id, embedding) from stdin;
-1	[1,2]
\.
select id, embedding, embedding <-> '[3,1,2]' from item order by embedding <-> '[3,1,2]', id limit 4;
select id, half <#> '[3,1,2]', sparse <+> '{1:1}/3' from item where kind = 1 order by half <#> '[3,1,2]', id limit 3;
select id, round((1 - (embedding <=> (select embedding from item where id = 9)))::numeric, 5) from item order by 2 desc nulls last, 1 limit 3;
select a.id, b.id from item a, lateral (select id from item where id <> a.id order by embedding <-> a.embedding, id limit 1) b where a.id in (5, 50) order by 1;
select count(*) from item where embedding <-> embedding * '[1,1,0]' < 2;
select id from item order by embedding <-> '[1]' limit 1;
select kind, avg(embedding), sum(embedding), avg(half), count(distinct embedding) from item group by 1 order by 1;
select sum(half), avg(loose) from item where id < 5;
select avg(v) from (values ('[1]'::vector), ('[1,2]')) t (v);
select sum(v) from (values ('[1]'::vector), ('[1,2]')) t (v);
select avg(v) from (values ('[3e38]'::vector), ('[3e38]')) t (v);
create view near as select id, (embedding::halfvec(3) <-> '[1,1,1]')::real as distance from item;
select * from near order by distance, id limit 2;
drop view near;
-- Indexes. Cairn sends a notice that search is exact.
set client_min_messages = warning;
create index item_l2 on item using hnsw (embedding vector_l2_ops) with (m = 8, ef_construction = 32);
create index item_lists on item using ivfflat (embedding) with (lists = 2);
create index item_half on item using ivfflat (half halfvec_cosine_ops) with (lists = 2) where kind = 1;
create index item_sparse on item using hnsw (sparse sparsevec_ip_ops);
create index item_bits on item using hnsw ((binary_quantize(embedding)::bit(3)) bit_hamming_ops);
create index item_cast on item using hnsw ((loose::halfvec(3)) halfvec_l1_ops);
create index item_btree on item (embedding);
select indexdef from pg_indexes where tablename = 'item' and schemaname = current_schema and indexname !~ 'pkey|bits' order by 1;
select id from item where embedding = '[1,-4,0.125]';
create index on item using hnsw (embedding);
create index on item using hnsw (half vector_l2_ops);
create index on item using ivfflat (embedding vector_l1_ops);
create index on item using hnsw (loose vector_l2_ops);
create index on item using hnsw ((loose::vector(2001)) vector_l2_ops);
create index on item using ivfflat ((loose::halfvec(4001)) halfvec_l2_ops);
create index on item using hnsw (embedding vector_l2_ops) with (m = 1);
create index on item using hnsw (embedding vector_l2_ops) with (m = 40);
create index on item using ivfflat (embedding) with (lists = 32769);
create index on item using ivfflat (embedding) with (m = 4);
create unique index on item using hnsw (embedding vector_l2_ops);
create index on item using hnsw (embedding vector_l2_ops, half halfvec_l2_ops);
create index on item using hnsw (embedding vector_l2_ops) include (id);
alter index item_l2 set (m = 16);
-- Settings
select current_setting('hnsw.ef_search'), current_setting('ivfflat.probes'), current_setting('hnsw.iterative_scan');
set hnsw.ef_search = 100;
set hnsw.iterative_scan = relaxed_order;
set ivfflat.probes = 2;
show hnsw.ef_search;
select id from item order by embedding <-> '[3,1,2.1]' limit 3;
set hnsw.ef_search = 1001;
set ivfflat.iterative_scan = strict_order;
reset hnsw.ef_search;
reset hnsw.iterative_scan;
reset ivfflat.probes;
show hnsw.ef_search;
drop table item;
drop extension vector;
select '[1]'::vector;
select b'1' <~> b'1';
select l2_distance('[1]', '[2]');
