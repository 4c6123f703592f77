-- setup
CREATE EXTENSION pg_trgm; CREATE EXTENSION vector; CREATE EXTENSION ltree;
CREATE TABLE member (id int PRIMARY KEY, name text NOT NULL UNIQUE, profile jsonb NOT NULL, banned boolean NOT NULL);
CREATE TABLE topic (id int PRIMARY KEY, board int NOT NULL, title text NOT NULL, state text NOT NULL, bumped timestamptz NOT NULL, path ltree, open tstzrange, place point);
CREATE TABLE post (id uuid PRIMARY KEY, seq int NOT NULL, topic_id int NOT NULL REFERENCES topic ON DELETE CASCADE, author int NOT NULL REFERENCES member, at timestamptz NOT NULL, deleted_at timestamptz, score int NOT NULL, body text NOT NULL);
CREATE TABLE follow (follower int, followed int, PRIMARY KEY (follower, followed));
CREATE TABLE passage (id int PRIMARY KEY, embedding vector(128));
CREATE TABLE visit (at timestamptz NOT NULL, member int, ms int) PARTITION BY RANGE (at);
DO $$ BEGIN FOR d IN 0..59 LOOP EXECUTE format('CREATE TABLE visit_%s PARTITION OF visit FOR VALUES FROM (%L) TO (%L)', d, date '2026-01-01' + d, date '2026-01-02' + d); END LOOP; END $$;
INSERT INTO member SELECT i, 'm' || substr(md5(i::text), 1, 12), jsonb_build_object('kind', 'person', 'city', 'c' || i % 2000, 'badges', jsonb_build_array(i % 7, i % 11)), i % 500 = 0 FROM generate_series(1, {50000}) i;
INSERT INTO topic SELECT i, CASE WHEN i % 10 < 8 THEN 1 ELSE i % 997 END, 'about ' || md5(i::text), CASE WHEN i % 5000 = 0 THEN 'flagged' ELSE 'open' END, timestamptz '2025-01-01' + (i::bigint * 7919 % 100003) * interval '1 min', ('r.a' || i % 100 || '.b' || i % {20000})::ltree, tstzrange(timestamptz '2025-01-01' + i * interval '1 h', timestamptz '2025-01-01' + (i + 5) * interval '1 h'), point(i::bigint * 7919 % 100003, i * 613 % 99991) FROM generate_series(1, {100000}) i;
INSERT INTO follow SELECT i, 1 + (i * 31 + j * 977) % {50000} FROM generate_series(1, {20000}) i, generate_series(1, 15) j;
INSERT INTO passage SELECT i, ARRAY(SELECT sin(i % 300 * j) + sin(i * j * 0.37::float8) / 4 FROM generate_series(1, 128) j)::vector FROM generate_series(1, {30000}) i;
-- once: INSERT SELECT with foreign keys
INSERT INTO post SELECT md5(i::text)::uuid, i, CASE WHEN i % 10 = 0 THEN 1 ELSE 1 + i::bigint * 7919 % {100000} END, CASE WHEN i % 4 = 0 THEN 1 + i % least(40, {50000}) ELSE 1 + i * 31 % {50000} END, timestamptz '2025-01-01' + i * interval '1 min', CASE WHEN i % 50 = 1 THEN timestamptz '2026-06-01' END, i * 37 % 1001, concat_ws(' ', 'people discussing databases would like', 'w' || i % 10, 'x' || i % 101, 'y' || i % 1009, 'z' || i % 20011, 'because running quickly matters') FROM generate_series(1, {500000}) i;
-- setup
INSERT INTO visit SELECT timestamptz '2026-01-01' + i % 518400 * interval '10 s', i * 31 % {50000}, i % 900 FROM generate_series(1, {500000}) i;
-- once: three B-tree indexes
CREATE INDEX ON post (topic_id, at); CREATE INDEX ON post (author, at DESC); CREATE UNIQUE INDEX ON post (seq);
-- once: text search index
CREATE INDEX ON post USING gin (to_tsvector('english', body));
-- setup
CREATE INDEX ON topic USING gin (title gin_trgm_ops);
-- setup
CREATE INDEX ON topic (board); CREATE INDEX ON topic (state); CREATE INDEX ON topic (bumped); CREATE INDEX ON topic USING gist (path); CREATE INDEX ON topic USING gist (open); CREATE INDEX ON topic USING gist (place);
CREATE INDEX ON member USING gin (profile); CREATE INDEX ON follow (followed); CREATE INDEX ON visit (at); CREATE INDEX ON post USING brin (at); CREATE INDEX ON passage USING hnsw (embedding vector_cosine_ops);
-- setup
VACUUM ANALYZE;
-- memory
-- page of a topic
SELECT p.seq, m.name FROM post p JOIN member m ON m.id = p.author WHERE p.topic_id = {n} AND p.deleted_at IS NULL ORDER BY p.at LIMIT 20;
-- deep page of the largest topic
SELECT seq FROM post WHERE topic_id = 1 ORDER BY at LIMIT 20 OFFSET {n};
-- frequent value with ORDER BY and LIMIT
SELECT id FROM topic WHERE board = 1 ORDER BY bumped DESC LIMIT 30;
-- rare value with ORDER BY and LIMIT
SELECT id FROM topic WHERE state = 'flagged' ORDER BY bumped DESC LIMIT 30;
-- home timeline
SELECT seq FROM post WHERE author IN (SELECT followed FROM follow WHERE follower = {n}) ORDER BY at DESC LIMIT 40;
-- order with a tie-breaker
SELECT id FROM topic ORDER BY bumped DESC, title LIMIT 30;
-- grouped page
SELECT t.id, count(p.id) FROM topic t LEFT JOIN post p ON p.topic_id = t.id WHERE t.id > {n} GROUP BY t.id ORDER BY t.id LIMIT 25;
-- UNION ALL feed
SELECT * FROM (SELECT at FROM post WHERE topic_id = 1 UNION ALL SELECT bumped FROM topic) f ORDER BY 1 DESC LIMIT 20;
-- a thousand keys
SELECT sum(score) FROM post WHERE id = ANY (ARRAY(SELECT md5(i::text)::uuid FROM generate_series({n}, {n} + 999) i));
-- text search, rare and frequent word
SELECT seq FROM post WHERE to_tsvector('english', body) @@ websearch_to_tsquery('english', 'database z{n}') ORDER BY seq;
-- text search, count of a common word
SELECT count(*) FROM post WHERE to_tsvector('english', body) @@ to_tsquery('english', 'x7');
-- jsonpath by GIN
SELECT count(*) FROM member WHERE profile @@ '$.city == "c77"';
-- range contains, GiST
SELECT id FROM topic WHERE open @> timestamptz '2025-01-01' + {n} * interval '1 h' ORDER BY id;
-- nearest points, GiST
SELECT id FROM topic ORDER BY place <-> point({n}.1, {n}.3) LIMIT 3;
-- an hour by BRIN
SELECT count(*) FROM post WHERE at BETWEEN timestamptz '2025-02-01' + {n} * interval '1 min' AND timestamptz '2025-02-01 01:00' + {n} * interval '1 min';
-- nearest vectors, HNSW
SELECT count(*) FROM (SELECT id FROM passage ORDER BY embedding <=> (SELECT embedding FROM passage WHERE id = {n}) LIMIT 10) x;
-- newest rows over partitions
SELECT member FROM visit ORDER BY at DESC LIMIT 20;
-- a day by hours
SELECT date_trunc('hour', at), max(ms) FROM visit WHERE at >= '2026-01-20' AND at < '2026-01-21' GROUP BY 1 ORDER BY 1;
-- report over jsonb
SELECT profile ->> 'city', count(*) FROM member GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 5;
-- upsert of 1,000 rows
INSERT INTO follow SELECT {n}, i FROM generate_series(1, 1000) i ON CONFLICT DO NOTHING;
-- once: COPY out
COPY post TO '{directory}/post.csv' WITH (FORMAT csv);
-- setup
CREATE TABLE archive (LIKE post, PRIMARY KEY (seq));
-- once: COPY in
COPY archive FROM '{directory}/post.csv' WITH (FORMAT csv);
-- once: add a column with a default
ALTER TABLE archive ADD COLUMN likes int NOT NULL DEFAULT 0;
-- once: backfill a column
UPDATE archive SET likes = score / 2;
-- once: delete old rows
DELETE FROM post WHERE seq < {100000};
-- oldest row after that
SELECT min(seq) FROM post;
-- once: a migration of 1,000 tables
DO $$ BEGIN FOR i IN 1..greatest(77, {1000}) LOOP EXECUTE format('CREATE TABLE t%s (id serial PRIMARY KEY, a text UNIQUE, b int DEFAULT 0, c timestamptz, d jsonb)', i); END LOOP; END $$;
-- columns of one table among 1,000
SELECT a.attname, format_type(a.atttypid, a.atttypmod), pg_get_expr(d.adbin, d.adrelid) FROM pg_attribute a LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum WHERE a.attrelid = 't77'::regclass AND a.attnum > 0 ORDER BY a.attnum;
-- information_schema after DDL
COMMENT ON TABLE t5 IS '{n}'; SELECT column_name::text FROM information_schema.columns WHERE table_name = 't5' ORDER BY 1;
-- create and drop a table among 1,000
CREATE TABLE scratch (id int PRIMARY KEY); DROP TABLE scratch;
