-- Routines in pg_temp.
CREATE TABLE person (id serial PRIMARY KEY, name text UNIQUE);
INSERT INTO person (name) VALUES ('Ada');
DROP FUNCTION IF EXISTS pg_temp.twice(int);
-- Sequelize's findOrCreate.
BEGIN;
CREATE OR REPLACE FUNCTION pg_temp.testfunc(OUT response person, OUT caught text) RETURNS record AS $f$ BEGIN INSERT INTO person (id, name) VALUES (DEFAULT, 'Bo') RETURNING * INTO response; EXCEPTION WHEN unique_violation THEN GET STACKED DIAGNOSTICS caught = PG_EXCEPTION_DETAIL; END $f$ LANGUAGE plpgsql;
SELECT (testfunc.response).name, testfunc.caught FROM pg_temp.testfunc();
SELECT (testfunc.response).name, testfunc.caught FROM pg_temp.testfunc();
DROP FUNCTION IF EXISTS pg_temp.testfunc();
COMMIT;
SELECT count(*) FROM pg_proc WHERE proname = 'testfunc';
-- Only a qualified name finds them.
CREATE FUNCTION pg_temp.twice(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 2 * n; END';
CREATE FUNCTION pg_temp.lower(name) RETURNS text LANGUAGE sql AS $$ SELECT 'captured' $$;
SELECT pg_temp.twice(2), lower('A'::name), pg_temp.lower('A');
SELECT twice(2);
BEGIN;
CREATE OR REPLACE FUNCTION pg_temp.twice(n int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN 3 * n; END';
SELECT pg_temp.twice(2);
ROLLBACK;
SELECT pg_temp.twice(2);
CREATE FUNCTION lasting() RETURNS int LANGUAGE sql AS 'SELECT 1';
ALTER FUNCTION lasting() SET SCHEMA pg_temp;
ALTER FUNCTION pg_temp.twice(int) SET SCHEMA public;
-- Temporary objects can call them.
CREATE TEMP TABLE scratch (n int DEFAULT pg_temp.twice(4));
CREATE FUNCTION pg_temp.bump() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n := NEW.n + 1; RETURN NEW; END';
CREATE TRIGGER bump BEFORE INSERT ON scratch FOR EACH ROW EXECUTE FUNCTION pg_temp.bump();
CREATE PROCEDURE pg_temp.fill() LANGUAGE sql AS 'INSERT INTO scratch DEFAULT VALUES';
CALL pg_temp.fill();
TABLE scratch;
CREATE ROLE temporary_author;
SET ROLE temporary_author;
CREATE FUNCTION pg_temp.mine() RETURNS int LANGUAGE sql AS 'SELECT 1';
CREATE OR REPLACE FUNCTION pg_temp.mine() RETURNS int LANGUAGE sql AS 'SELECT 2';
SELECT pg_temp.mine();
DROP FUNCTION pg_temp.mine();
RESET ROLE;
DROP ROLE temporary_author;
DISCARD TEMP;
SELECT count(*) FROM pg_proc WHERE proname IN ('twice', 'bump', 'fill');
