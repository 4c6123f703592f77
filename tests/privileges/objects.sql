-- Objects of the privilege matrix, in database `matrix`. The bootstrap superuser runs each line.
REVOKE TEMPORARY ON DATABASE matrix FROM PUBLIC
GRANT TEMPORARY ON DATABASE matrix TO r_owner, r_grantee, r_reader, r_outsider
GRANT CREATE ON DATABASE matrix TO r_grantee, heir
GRANT CREATE ON DATABASE matrix TO r_delegate WITH GRANT OPTION
-- r_owner may create objects in app and open, but not in locked or closed. r_outsider may use only open.
CREATE SCHEMA app AUTHORIZATION r_schemaowner
CREATE SCHEMA locked
CREATE SCHEMA open
CREATE SCHEMA closed
CREATE SCHEMA modest AUTHORIZATION r_stranger
CREATE SCHEMA vacant AUTHORIZATION r_owner
GRANT USAGE ON SCHEMA app, locked TO r_owner, r_noinherit, r_schemaowner, r_dbowner, r_grantee, r_delegate, r_reader, r_writer, r_stranger, r_createrole, r_createdb
GRANT CREATE ON SCHEMA app, locked, closed TO r_owner
GRANT CREATE ON SCHEMA app TO r_grantee, heir
GRANT ALL ON SCHEMA app TO r_delegate WITH GRANT OPTION
GRANT ALL ON SCHEMA open TO PUBLIC
CREATE TABLE app.secret (id int PRIMARY KEY, note text)
INSERT INTO app.secret VALUES (1, 'classified')
SET ROLE r_owner
CREATE TABLE t (id int PRIMARY KEY, code int CONSTRAINT t_code_key UNIQUE, amount int CONSTRAINT positive CHECK (amount > 0), note text NOT NULL)
CREATE INDEX t_note ON t (note)
INSERT INTO t VALUES (1, 1, 1, 'hidden'), (2, 2, 2, 'hidden too')
CREATE TABLE parent (id int PRIMARY KEY)
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent)
INSERT INTO parent VALUES (1), (2)
INSERT INTO child VALUES (1, 1)
CREATE TABLE booking (id int PRIMARY KEY, during int4range, EXCLUDE USING gist (during WITH &&))
INSERT INTO booking VALUES (1, '[1,5)')
CREATE TABLE counted (id int GENERATED ALWAYS AS IDENTITY, x int)
CREATE TABLE numbered (id serial, x int)
CREATE SEQUENCE s
SELECT nextval('s')
CREATE VIEW v AS SELECT * FROM t WHERE id < 100 WITH CHECK OPTION
CREATE VIEW invoker WITH (security_invoker) AS SELECT * FROM t
CREATE VIEW over_invoker AS SELECT * FROM invoker
CREATE VIEW over_secret AS SELECT * FROM secret
CREATE MATERIALIZED VIEW m AS SELECT id FROM t
CREATE TYPE e AS ENUM ('a', 'b')
CREATE TYPE c AS (x int)
CREATE DOMAIN d AS int CONSTRAINT small CHECK (VALUE < 10)
CREATE COLLATION coll FROM "C"
CREATE STATISTICS st ON id, code FROM t
CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1'
CREATE FUNCTION pl() RETURNS text LANGUAGE plpgsql AS 'BEGIN RETURN current_user; END'
CREATE FUNCTION tf() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END'
CREATE TRIGGER tr BEFORE UPDATE ON numbered FOR EACH ROW EXECUTE FUNCTION tf()
CREATE FUNCTION count_t() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM app.t'
CREATE FUNCTION pl_count_t() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM app.t); END'
CREATE FUNCTION pl_reset_role() RETURNS int LANGUAGE plpgsql AS 'BEGIN RESET ROLE; RETURN 1; END'
CREATE FUNCTION def_count() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS 'SELECT count(*) FROM app.t'
CREATE FUNCTION def_user() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user || '' '' || session_user'
CREATE FUNCTION def_next() RETURNS boolean SECURITY DEFINER LANGUAGE sql AS 'SELECT nextval(''app.s'') > 0'
CREATE FUNCTION def_may() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT has_table_privilege(''app.t'', ''select'') || '' '' || has_table_privilege(''app.secret'', ''select'')'
CREATE FUNCTION def_pl() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT app.pl() || app.pl_count_t()'
CREATE FUNCTION def_secret() RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT note FROM app.secret'
CREATE FUNCTION def_reset_role() RETURNS int SECURITY DEFINER LANGUAGE sql AS 'SELECT app.pl_reset_role()'
CREATE FUNCTION def_set(text, text) RETURNS text SECURITY DEFINER LANGUAGE sql AS 'SELECT set_config($1, $2, true)'
CREATE FUNCTION def_rows() RETURNS TABLE (who text, n bigint) SECURITY DEFINER LANGUAGE sql AS 'SELECT current_user::text, count(*) FROM app.t'
CREATE VIEW calls_f AS SELECT f()
CREATE VIEW calls_count AS SELECT count_t()
CREATE VIEW calls_pl AS SELECT pl(), current_user AS who
CREATE VIEW calls_def AS SELECT def_count()
CREATE MATERIALIZED VIEW m_user AS SELECT pl(), current_user AS who
CREATE FUNCTION pl_run() RETURNS int LANGUAGE plpgsql AS 'BEGIN EXECUTE current_setting(''test.command''); RETURN 1; END'
CREATE MATERIALIZED VIEW m_run AS SELECT pl_run() WITH NO DATA
CREATE TABLE locked.lt (id int, x int)
CREATE FUNCTION locked.lf() RETURNS int LANGUAGE sql AS 'SELECT 1'
CREATE TYPE locked.le AS ENUM ('a')
CREATE COLLATION locked.lcoll FROM "C"
CREATE STATISTICS locked.lst ON id, x FROM locked.lt
CREATE EXTENSION unaccent SCHEMA open
REVOKE EXECUTE ON FUNCTION f(), tf() FROM PUBLIC
REVOKE USAGE ON TYPE e, c, d FROM PUBLIC
RESET ROLE
REVOKE CREATE ON SCHEMA locked, closed FROM r_owner
CREATE FUNCTION closed.hidden() RETURNS int LANGUAGE sql AS 'SELECT 1'
CREATE VIEW open.calls_hidden AS SELECT closed.hidden()
CREATE FUNCTION open.peek() RETURNS text LANGUAGE sql AS 'SELECT note FROM app.secret'
CREATE VIEW open.calls_peek AS SELECT open.peek()
CREATE FUNCTION open.admin_queries() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS 'SELECT count(*) FROM pg_stat_activity WHERE datname = ''matrix'' AND query LIKE ''<insuff%'''
GRANT ALL ON t, parent, child, booking, counted, numbered, v, m TO r_grantee
GRANT ALL ON s, numbered_id_seq, counted_id_seq TO r_grantee
GRANT ALL ON FUNCTION f(), tf() TO r_grantee
GRANT ALL ON TYPE e, c, d TO r_grantee
GRANT SELECT ON t, v, m, s TO r_delegate WITH GRANT OPTION
GRANT TRIGGER ON numbered TO r_delegate
GRANT EXECUTE ON FUNCTION f() TO r_delegate WITH GRANT OPTION
GRANT USAGE ON TYPE e TO r_delegate WITH GRANT OPTION
GRANT SELECT, INSERT ON t TO r_createrole
GRANT SELECT ON t, parent, v, m, s TO r_reader
GRANT INSERT, UPDATE, DELETE, TRUNCATE ON t, parent, booking, counted, numbered, v TO r_writer
GRANT INSERT ON child TO r_writer
GRANT UPDATE ON s TO r_writer
GRANT ALL ON invoker, over_invoker, over_secret, calls_f, calls_count, calls_pl, calls_def, m_user, open.calls_hidden, open.calls_peek TO PUBLIC
