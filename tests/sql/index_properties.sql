-- Catalog functions that PostGraphile and postgres_exporter call.
CREATE TABLE pet (id int PRIMARY KEY, a int, b text, tags int[], during int4range);
CREATE INDEX pet_sorted ON pet (a DESC, lower(b) NULLS FIRST) INCLUDE (id);
CREATE INDEX pet_hashed ON pet USING hash (a);
CREATE INDEX pet_tags ON pet USING gin (tags);
SELECT name, n, array_agg(pg_index_column_has_property(name::regclass, n, property) ORDER BY place)
FROM unnest('{pet,pet_pkey,pet_sorted,pet_hashed,pet_tags}'::text[]) name, generate_series(0, 4) n,
    unnest('{ASC,desc,nulls_first,nulls_last,orderable,distance_orderable,returnable,search_array,search_nulls,other}'
        ::text[]) WITH ORDINALITY p (property, place)
GROUP BY 1, 2 ORDER BY 1, 2;
SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn) FROM pg_replication_slots;
