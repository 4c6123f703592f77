-- Definitions that need qualified names, because a dump is restored with an empty search path.
CREATE SCHEMA ext;
CREATE EXTENSION pg_trgm;
CREATE EXTENSION hstore SCHEMA ext;
CREATE EXTENSION citext;
CREATE EXTENSION btree_gist;
SET search_path = public, ext;

CREATE TYPE phase AS ENUM ('new', 'in progress', 'a,"b''');
CREATE TYPE pair AS (p phase, n int);
CREATE DOMAIN open_phase AS phase DEFAULT 'new' CHECK (VALUE <> 'in progress');
CREATE DOMAIN a_label AS text CHECK (VALUE::phase <> 'in progress');
CREATE DOMAIN address AS citext CHECK (VALUE ~ '^[a-z@.]+$');
CREATE SEQUENCE numbers;
CREATE TABLE job (
    id int PRIMARY KEY,
    p phase DEFAULT 'new' CHECK (p <> ALL ('{"in progress","a,\"b''"}')),
    two pair DEFAULT '("in progress",1)',
    is_new bool GENERATED ALWAYS AS (p = 'new') STORED,
    name text CHECK (replace(name, ' ', '') <> ''),
    mail citext CHECK (mail NOT IN ('root', 'admin') AND strpos(mail, 'spam'::citext) = 0),
    tags hstore CHECK (NOT tags ? 'secret'),
    EXCLUDE USING btree (mail WITH =) WHERE (p = 'new')
);
CREATE TABLE origin (source regclass CHECK (source <> 'numbers'::regclass));
CREATE INDEX waiting ON job (id) WHERE p = 'new';
CREATE INDEX several ON job (id) WHERE p IN ('new', 'in progress');
CREATE INDEX by_state ON job ((p = 'new'), id);
CREATE INDEX by_name ON job USING gin (name gin_trgm_ops);
CREATE INDEX by_lower_name ON job USING gist (lower(name) gist_trgm_ops);
CREATE INDEX by_tag ON job ((tags -> 'team'), replace(name, 'a', 'b')) WHERE exist(tags, 'team');
CREATE INDEX by_mail ON job (mail citext_pattern_ops);
CREATE STATISTICS about ON (p = 'new'), id FROM job;
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER pass BEFORE UPDATE ON job FOR EACH ROW WHEN (NEW.p = 'new' AND NEW.tags ? 'x') EXECUTE FUNCTION pass();
CREATE FUNCTION label(p phase DEFAULT 'new'::phase) RETURNS text LANGUAGE sql AS 'SELECT p::text';
CREATE VIEW fresh AS SELECT id, tags->'team' AS team, name % 'jobs' AS alike, similarity(name, 'jobs') > 0 AS near
    FROM job WHERE p = ANY ('{new,"a,\"b''"}') AND mail = 'ANN@EXAMPLE.ORG';
-- A dump sorts objects by kind and name, unless pg_depend requires another order.
CREATE TABLE archive (job job, jobs job[]);
CREATE FUNCTION jobs() RETURNS SETOF job LANGUAGE sql AS 'SELECT * FROM public.job';
CREATE VIEW all_jobs AS SELECT id FROM jobs();
CREATE VIEW ticket AS SELECT nextval('numbers') AS n;
INSERT INTO job (id, name, mail, tags) VALUES (1, 'job', 'ann@example.org', 'team => red');

-- The default distribution key follows the primary key.
CREATE TABLE new_key (a int PRIMARY KEY, b int NOT NULL);
ALTER TABLE new_key DROP CONSTRAINT new_key_pkey;
ALTER TABLE new_key ADD PRIMARY KEY (b);
CREATE TABLE no_key (a int PRIMARY KEY, b int);
ALTER TABLE no_key DROP CONSTRAINT no_key_pkey;
CREATE TABLE no_key_column (a int PRIMARY KEY, b int);
ALTER TABLE no_key_column DROP a;

CREATE EXTENSION ltree SCHEMA ext;
CREATE TABLE article (
    id int PRIMARY KEY,
    body text,
    config regconfig DEFAULT 'german',
    words tsvector,
    stems tsvector GENERATED ALWAYS AS (setweight(to_tsvector(config, body), 'A')) STORED,
    alert tsquery DEFAULT 'a:* & !b',
    topic ltree CHECK (topic ~ 'top.*' AND nlevel(topic) < 5)
);
CREATE INDEX ON article USING gin (to_tsvector('english', body)) WHERE words @@ 'cat';
CREATE INDEX ON article USING gist (words);
CREATE INDEX ON article USING gist (topic);
CREATE TRIGGER words BEFORE INSERT OR UPDATE ON article FOR EACH ROW
    EXECUTE FUNCTION tsvector_update_trigger(words, 'pg_catalog.english', body);
INSERT INTO article (id, body, topic) VALUES (1, 'It''s cats\ and dogs', 'top.pets');
