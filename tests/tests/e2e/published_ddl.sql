-- What published_ddl.rs runs on the publisher.

-- The role and the settings of the session.
CREATE ROLE ann;
CREATE SCHEMA shop AUTHORIZATION ann CREATE TABLE element (n int);
SET SESSION AUTHORIZATION ann;
SET search_path = shop;
SET DateStyle = 'SQL, DMY';
SET TimeZone = 'Asia/Kolkata';
SET default_table_access_method = vinyl;
SET app.tenant = 'seven';
CREATE TYPE mood AS ENUM ('calm');
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TABLE item (id serial PRIMARY KEY, at timestamp DEFAULT '01/02/2020', m mood, p positive, t text COLLATE "C");
INSERT INTO item (m, p) SELECT 'calm', n FROM generate_series(1, 600) n;
ALTER TABLE item ALTER at TYPE timestamptz;
CREATE FUNCTION one() RETURNS int SET app.tenant FROM CURRENT BEGIN ATOMIC SELECT 2; SELECT 1; END;
ALTER FUNCTION one OWNER TO SESSION_USER;
CREATE INDEX CONCURRENTLY "concurrently" ON item (p);
CREATE INDEX CONCURRENTLY dropped ON item (m);
DROP INDEX CONCURRENTLY dropped;
SET standard_conforming_strings = off;
COMMENT ON TABLE item IS 'it\'s; a\\b';
RESET standard_conforming_strings;
GRANT SELECT (id) ON item TO PUBLIC;

-- Computed values.
CREATE TABLE line (item int REFERENCES item ON DELETE CASCADE);
INSERT INTO line VALUES (1), (1), (2);
ALTER TABLE item ADD added timestamptz DEFAULT now(), ADD tenant text DEFAULT current_setting('app.tenant');
ALTER TABLE item ADD noise float8 DEFAULT random();
ALTER TABLE line ADD id int GENERATED ALWAYS AS IDENTITY, ADD stamp timestamp DEFAULT localtimestamp;
ALTER TABLE line ALTER stamp TYPE text USING clock_timestamp()::text;
CREATE TABLE sample WITH (fillfactor = 50) AS SELECT id, m, p, t, random()::numeric(9, 8) AS r FROM item;
CREATE TABLE IF NOT EXISTS sample AS SELECT 1;
CREATE TABLE empty AS TABLE item WITH NO DATA;
DO $$ DECLARE n int := 5;
BEGIN CREATE TABLE from_variable AS SELECT n AS v; ALTER TABLE from_variable ADD w int; END $$;
CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM item;
REFRESH MATERIALIZED VIEW total;
RESET ALL;
RESET SESSION AUTHORIZATION;
CREATE TABLE event (n int) PARTITION BY RANGE (n);
CREATE TABLE early PARTITION OF event FOR VALUES FROM (0) TO (5);
CREATE TABLE late PARTITION OF event FOR VALUES FROM (5) TO (10);
INSERT INTO event SELECT generate_series(0, 9);
ALTER TABLE event ADD id uuid DEFAULT gen_random_uuid();
ALTER TABLE event ADD at timestamptz DEFAULT now();
ALTER TABLE event DETACH PARTITION late CONCURRENTLY;
CREATE UNLOGGED TABLE staged AS SELECT 1 AS n;
ALTER TABLE staged SET LOGGED;

-- Temporary objects stay on the publisher.
CREATE TEMP TABLE early (n int CONSTRAINT small CHECK (n < 9));
INSERT INTO early VALUES (1);
COMMENT ON TABLE early IS 'temporary';
COMMENT ON CONSTRAINT small ON early IS 'temporary';
GRANT SELECT ON early TO ann;
SELECT * INTO from_temporary FROM early;
CREATE SEQUENCE lasting;
CREATE DOMAIN rate AS numeric(4, 1);
ALTER TABLE early ADD ticket bigint DEFAULT nextval('lasting'), ADD share rate;
CREATE TABLE like_early (LIKE early INCLUDING ALL);
CREATE FUNCTION is_short(text) RETURNS boolean IMMUTABLE LANGUAGE sql AS 'SELECT length($1) < 9';
CREATE TEMP TABLE "Stage" (
    id int GENERATED ALWAYS AS IDENTITY (START 5 MAXVALUE 900 CYCLE) PRIMARY KEY, gone int, n serial,
    name text COLLATE "C" NOT NULL DEFAULT 'x' UNIQUE CHECK (is_short(name)), twice int GENERATED ALWAYS AS (n * 2) STORED
);
ALTER TABLE "Stage" DROP gone;
CREATE INDEX by_name ON "Stage" (lower(name)) WHERE n > 0;
COMMENT ON COLUMN "Stage".name IS 'copied';
COMMENT ON INDEX by_name IS 'copied too';
CREATE TEMP VIEW totals AS SELECT 1.5::numeric(4, 1) AS total, 2::rate AS mean;
CREATE TABLE like_stage (LIKE pg_temp."Stage" INCLUDING ALL EXCLUDING DEFAULTS, LIKE totals, extra int);
CREATE TABLE IF NOT EXISTS like_stage (LIKE "Stage");
INSERT INTO like_stage (n, name) VALUES (1, 'a');
GRANT SELECT ON early, like_stage, "Stage" TO ann;
GRANT UPDATE (n) ON TABLE like_stage, early TO ann;
CREATE TABLE obsolete ();
DROP TABLE IF EXISTS "Stage", missing, public.obsolete, early CASCADE;

-- Transactions and sequences.
BEGIN;
CREATE TABLE log (id serial, n int);
SAVEPOINT first;
ALTER TABLE log ADD never int;
INSERT INTO log DEFAULT VALUES;
ROLLBACK TO first;
ALTER TABLE log ADD note text DEFAULT 'x';
INSERT INTO log (n) VALUES (1), (2);
ALTER TABLE log RENAME TO journal;
ALTER SEQUENCE log_id_seq RENAME TO journal_id;
UPDATE journal SET n = 3 WHERE n = 2;
COMMIT;
INSERT INTO journal (n) VALUES (4);
CREATE SEQUENCE bounded;
SELECT nextval('bounded');
ALTER SEQUENCE bounded MAXVALUE 10;
INSERT INTO shop.line DEFAULT VALUES;
ALTER TABLE shop.line ALTER id SET MAXVALUE 10;
CREATE TABLE restarted (id serial);
INSERT INTO restarted SELECT FROM generate_series(1, 100);
TRUNCATE restarted RESTART IDENTITY;
INSERT INTO restarted DEFAULT VALUES;
CREATE ROLE bob;
ALTER TABLE late OWNER TO bob;
DROP OWNED BY bob;
DROP ROLE bob;
