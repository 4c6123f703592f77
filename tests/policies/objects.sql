-- The bootstrap superuser runs each line in the database `matrix`. No policy shows a row with id 9.
GRANT CREATE ON SCHEMA public TO PUBLIC
SET ROLE r_owner
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO users, r_noinherit
CREATE FUNCTION peek(id int) RETURNS boolean LANGUAGE plpgsql COST 0.0001 AS $$ BEGIN IF id = 9 THEN RAISE 'saw row 9'; END IF; RETURN true; END $$
CREATE FUNCTION pure_peek(id int) RETURNS boolean LANGUAGE plpgsql IMMUTABLE COST 0.0001 AS $$ BEGIN IF id = 9 THEN RAISE 'saw row 9'; END IF; RETURN true; END $$
CREATE FUNCTION me() RETURNS text LANGUAGE sql STABLE AS 'SELECT current_user::text'
CREATE TABLE plain (id int PRIMARY KEY, n int)
INSERT INTO plain VALUES (1, 1), (2, 2), (3, 3), (7, 7), (9, 9)
GRANT SELECT ON plain TO PUBLIC

-- Policies for each command, permissive and restrictive.
CREATE TABLE doc (id int PRIMARY KEY, author text DEFAULT current_user, level int DEFAULT 0 CHECK (level >= 0), body text UNIQUE, tags int[])
CREATE INDEX ON doc (level)
CREATE INDEX ON doc USING gin (tags)
INSERT INTO doc VALUES (1, 'r_alice', 0, 'a1', '{1}'), (2, 'r_bob', 0, 'b2', '{1}'), (3, 'r_alice', 5, 'a3', '{2}'), (4, 'all', 0, 'p4', '{1}'), (5, 'r_columns', 1, 'c5', '{}'), (6, NULL, NULL, NULL, NULL), (9, 'nobody', 9, 'hidden', '{1}')
ALTER TABLE doc ENABLE ROW LEVEL SECURITY
CREATE POLICY reads ON doc FOR SELECT USING (author IN (current_user, 'all'))
CREATE POLICY inserts ON doc FOR INSERT WITH CHECK (author IN (current_user, 'inbox'))
CREATE POLICY updates ON doc FOR UPDATE USING (author = current_user OR id = 6) WITH CHECK (author IN (current_user, 'inbox'))
CREATE POLICY deletes ON doc FOR DELETE USING (author = current_user AND level = 0 OR id = 6)
CREATE POLICY manages ON doc TO managers USING (id <> 9)
CREATE POLICY low ON doc AS RESTRICTIVE TO r_bob, managers USING (level < 5)
CREATE POLICY short ON doc AS RESTRICTIVE FOR INSERT WITH CHECK (length(body) < 9 OR body IS NULL)
GRANT SELECT (id, level), INSERT (id, level), UPDATE (level), DELETE ON doc TO r_columns

-- A forced policy with a subquery, on a table without a key, whose subquery has a policy itself.
CREATE TABLE member (who text, id int, PRIMARY KEY (who, id))
INSERT INTO member VALUES ('r_alice', 1), ('r_alice', 7), ('r_bob', 2), ('r_owner', 3), ('r_manager', 1), ('r_manager', 2), ('r_columns', 1)
ALTER TABLE member ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY
CREATE POLICY mine ON member USING (who = (SELECT me()))
CREATE TABLE team (id int, n int)
INSERT INTO team VALUES (1, 10), (2, 20), (3, 30), (9, 90)
ALTER TABLE team ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY
CREATE POLICY joined ON team USING (EXISTS (SELECT FROM member m WHERE m.id = team.id))
GRANT ALL ON team TO r_columns

-- No policy; only a restrictive one; a disabled one; a recursive one; one on a setting; one on the whole row.
CREATE TABLE denied (id int PRIMARY KEY, n int)
CREATE TABLE restricted (id int PRIMARY KEY, n int)
CREATE TABLE disabled (id int PRIMARY KEY, n int)
CREATE TABLE circular (id int PRIMARY KEY, n int)
CREATE TABLE tenant (id int PRIMARY KEY, n int)
CREATE TABLE whole (id int PRIMARY KEY, n int, twice int GENERATED ALWAYS AS (n * 2) STORED)
INSERT INTO denied TABLE plain; INSERT INTO restricted TABLE plain; INSERT INTO disabled TABLE plain; INSERT INTO circular TABLE plain; INSERT INTO tenant TABLE plain; INSERT INTO whole TABLE plain
ALTER TABLE denied ENABLE ROW LEVEL SECURITY
ALTER TABLE restricted ENABLE ROW LEVEL SECURITY
ALTER TABLE circular ENABLE ROW LEVEL SECURITY
ALTER TABLE tenant ENABLE ROW LEVEL SECURITY
ALTER TABLE whole ENABLE ROW LEVEL SECURITY
CREATE POLICY p ON restricted AS RESTRICTIVE USING (true)
CREATE POLICY p ON disabled USING (false)
CREATE POLICY p ON circular USING (id IN (SELECT id FROM circular))
GRANT ALL ON circular TO PUBLIC
CREATE POLICY p ON tenant USING (n = nullif(current_setting('app.tenant', true), '')::int)
CREATE FUNCTION is_small(w whole) RETURNS boolean LANGUAGE sql AS 'SELECT w.twice < 6'
CREATE POLICY p ON whole USING (is_small(whole))

-- Constraints and triggers.
CREATE TABLE child (id int PRIMARY KEY, doc int REFERENCES doc ON DELETE CASCADE ON UPDATE CASCADE, during int4range, EXCLUDE USING gist (during WITH &&))
INSERT INTO child VALUES (1, 1, '[1,2)'), (9, 1, '[9,10)')
ALTER TABLE child ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY
CREATE POLICY p ON child USING (id <> 9)
CREATE TABLE stamped (id int PRIMARY KEY, author text NOT NULL)
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.author := CASE NEW.id WHEN 1 THEN current_user ELSE 'other' END; RETURN NEW; END $$
CREATE TRIGGER stamp BEFORE INSERT OR UPDATE ON stamped FOR EACH ROW EXECUTE FUNCTION stamp()
ALTER TABLE stamped ENABLE ROW LEVEL SECURITY
CREATE POLICY p ON stamped USING (author = current_user)

-- Column privileges without policies.
CREATE TABLE person (id int PRIMARY KEY, name text NOT NULL DEFAULT '', salary int CHECK (salary > 0), code int UNIQUE, boss int REFERENCES person)
INSERT INTO person VALUES (1, 'Ann', 10, 1, NULL), (2, 'Bo', 20, 2, 1)
REVOKE ALL ON person FROM users, r_noinherit
GRANT SELECT (id, name), INSERT (id, salary, boss), UPDATE (salary, code), REFERENCES (id) ON person TO r_columns
GRANT SELECT (salary) ON person TO managers WITH GRANT OPTION
GRANT SELECT (id) ON person TO users
GRANT UPDATE (name), DELETE ON person TO r_alice
GRANT INSERT, UPDATE ON person TO r_bob

-- A partitioned table. Its policies and column privileges apply, unless a statement names a partition.
CREATE TABLE parted (id int PRIMARY KEY, author text DEFAULT current_user, n int CHECK (n >= 0)) PARTITION BY RANGE (id)
CREATE TABLE parted_low PARTITION OF parted FOR VALUES FROM (0) TO (5)
CREATE TABLE parted_high (n int CONSTRAINT parted_n_check CHECK (n >= 0), author text, id int NOT NULL)
ALTER TABLE parted ATTACH PARTITION parted_high FOR VALUES FROM (5) TO (20)
INSERT INTO parted VALUES (1, 'r_alice', 1), (2, 'r_columns', 2), (6, 'r_bob', 6), (7, 'r_alice', 7), (9, 'nobody', 9)
ALTER TABLE parted ENABLE ROW LEVEL SECURITY
ALTER TABLE parted_high ENABLE ROW LEVEL SECURITY
CREATE POLICY p ON parted USING (author = current_user) WITH CHECK (author = (SELECT me()) AND id <> 8)
CREATE POLICY p ON parted_high USING (id = 6)
GRANT SELECT (id), INSERT (id), UPDATE (id, n), DELETE ON parted TO r_columns

-- Views and routines.
CREATE VIEW by_owner AS SELECT id, author, level FROM doc
CREATE VIEW by_invoker WITH (security_invoker) AS SELECT id, author, level FROM doc
CREATE VIEW over_invoker AS SELECT * FROM by_invoker
CREATE VIEW barrier WITH (security_barrier) AS SELECT id, n FROM plain WHERE id::text || '' <> '9'
CREATE VIEW team_view AS SELECT * FROM team
CREATE VIEW person_view AS SELECT id, salary FROM person
CREATE VIEW person_invoker WITH (security_invoker) AS SELECT id, name FROM person
GRANT SELECT (id), UPDATE (salary) ON person_view TO r_columns
GRANT SELECT ON person_invoker TO PUBLIC
CREATE FUNCTION docs() RETURNS SETOF int LANGUAGE sql STABLE AS 'SELECT id FROM doc'
CREATE FUNCTION owner_docs() RETURNS SETOF int LANGUAGE sql STABLE SECURITY DEFINER AS 'SELECT id FROM doc'
CREATE FUNCTION loop_docs() RETURNS SETOF int LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN FOR r IN SELECT id FROM doc LOOP RETURN NEXT r.id; END LOOP; END $$
CREATE FUNCTION strict_docs() RETURNS SETOF int LANGUAGE sql SET row_security = off AS 'SELECT id FROM doc'
SET ROLE r_bob
CREATE VIEW by_bob AS SELECT id, author, level FROM doc
GRANT ALL ON by_bob TO PUBLIC
CREATE FUNCTION bob_docs() RETURNS SETOF int LANGUAGE sql STABLE SECURITY DEFINER AS 'SELECT id FROM doc'
CREATE FUNCTION bob_is_limited() RETURNS boolean LANGUAGE sql STABLE SECURITY DEFINER AS $$ SELECT row_security_active('doc') $$
RESET ROLE
