-- The objects of `feature_matrix.rs`. `:placed` stands for the placement clauses of a deployment.
CREATE EXTENSION pg_trgm;
CREATE EXTENSION vector;

CREATE TABLE collated (id text COLLATE "en_US" PRIMARY KEY, word text COLLATE "en_US") :placed;
INSERT INTO collated SELECT chr(65 + n % 26 + 32 * (n % 2)) || n, chr(65 + n % 26 + 32 * (n % 2))
FROM generate_series(1, 52) n;

CREATE TABLE plain_member (team int PRIMARY KEY, name text);
INSERT INTO plain_member VALUES (1, 'app'), (2, 'other');
CREATE TABLE secured (id int PRIMARY KEY, team int, secret text) :placed;
INSERT INTO secured SELECT n, n % 4 FROM generate_series(1, 40) n;
ALTER TABLE plain_member ENABLE ROW LEVEL SECURITY;
ALTER TABLE secured ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON plain_member USING (name = current_user);
CREATE POLICY team ON secured USING (team IN (SELECT team FROM plain_member));
CREATE VIEW all_teams AS SELECT DISTINCT team FROM secured;
GRANT SELECT ON plain_member, all_teams TO app;
GRANT SELECT (id, team), INSERT, UPDATE ON secured TO app;

CREATE TABLE event (id int, month int, PRIMARY KEY (id, month)) PARTITION BY LIST (month) :placed;
CREATE TABLE event_1 PARTITION OF event FOR VALUES IN (1);
CREATE TABLE event_2 PARTITION OF event FOR VALUES IN (2) PARTITION BY HASH (id);
CREATE TABLE event_2a PARTITION OF event_2 FOR VALUES WITH (MODULUS 1, REMAINDER 0);
INSERT INTO event SELECT n, 1 + n % 2 FROM generate_series(1, 40) n;

CREATE FUNCTION half(n int) RETURNS int IMMUTABLE LANGUAGE sql RETURN n / 2;
CREATE FUNCTION is_small(n int) RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN public.half(n) < 100; END';
CREATE FUNCTION plus(int, int) RETURNS int IMMUTABLE LANGUAGE wasm
AS 'AGFzbQEAAAABBwFgAn9/AX8DAgEABwgBBHBsdXMAAAoJAQcAIAAgAWoL';
CREATE DOMAIN small AS int CHECK (half(VALUE) < 100);
CREATE TABLE checked (
    id int PRIMARY KEY CHECK (is_small(id)), n small, g int GENERATED ALWAYS AS (half(id)) STORED
) :placed;
CREATE UNIQUE INDEX ON checked (half(n));
CREATE INDEX ON checked (n) WHERE is_small(g);
INSERT INTO checked SELECT n, 2 * n FROM generate_series(1, 40) n;

CREATE TABLE parent (id int PRIMARY KEY, n int) :placed;
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE CASCADE) :placed;
INSERT INTO parent SELECT n, 0 FROM generate_series(1, 10) n;
INSERT INTO child SELECT n, 1 + n % 10 FROM generate_series(1, 40) n;
CREATE FUNCTION doubled() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN new.n := 2 * new.n; RETURN new; END';
CREATE TRIGGER doubled BEFORE UPDATE ON parent FOR EACH ROW EXECUTE FUNCTION doubled();
CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql
AS 'BEGIN INSERT INTO parent SELECT 0, count(*) FROM added; RETURN NULL; END';
CREATE TRIGGER counted AFTER INSERT ON child REFERENCING NEW TABLE AS added EXECUTE FUNCTION counted();
CREATE PROCEDURE count_children(INOUT n bigint) LANGUAGE sql AS 'SELECT count(*) FROM child WHERE parent = n';

CREATE TABLE document (id int PRIMARY KEY, body text, embedding vector(2)) :placed;
CREATE INDEX ON document USING gin (body gin_trgm_ops);
CREATE INDEX ON document USING gin (to_tsvector('english', body));
CREATE INDEX ON document USING hnsw (embedding vector_l2_ops);
INSERT INTO document SELECT n, repeat('stones ', n) || 'number' || n, ARRAY[n, 0] FROM generate_series(1, 40) n;

CREATE TABLE expiring (id int PRIMARY KEY, until timestamptz) :placed;
ALTER TABLE expiring SET (expires = 'until');
INSERT INTO expiring SELECT n, 'infinity' FROM generate_series(1, 40) n;
