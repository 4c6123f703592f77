-- Procedures, aggregates, function properties, and the objects that call user-defined functions.
CREATE SCHEMA calc;
CREATE ROLE analyst;
CREATE TABLE calc.log (id int PRIMARY KEY, note text);
CREATE PROCEDURE calc.record(n int, INOUT note text DEFAULT 'none') LANGUAGE plpgsql
    AS 'BEGIN INSERT INTO calc.log VALUES (n, note); END';
COMMENT ON PROCEDURE calc.record IS 'writes a note';
REVOKE ALL ON PROCEDURE calc.record FROM PUBLIC;
GRANT EXECUTE ON PROCEDURE calc.record TO analyst;
CALL calc.record(1);

CREATE FUNCTION calc.notes(VARIADIC ids int[]) RETURNS TABLE (id int, note text) LANGUAGE plpgsql STABLE
    SECURITY DEFINER SET search_path = calc, pg_temp SET work_mem = '8MB'
    AS 'BEGIN RETURN QUERY SELECT * FROM log WHERE log.id = ANY (ids); END';
ALTER FUNCTION calc.notes OWNER TO analyst;
CREATE FUNCTION calc.half(n int, OUT low int, OUT high int) LANGUAGE sql IMMUTABLE STRICT AS 'SELECT n / 2, n - n / 2';

CREATE TYPE calc.state AS (total numeric, count int);
CREATE FUNCTION calc.z_step(s calc.state, n numeric) RETURNS calc.state LANGUAGE sql IMMUTABLE
    AS 'SELECT ROW((s).total + n, (s).count + 1)::calc.state';
CREATE FUNCTION calc.z_final(s calc.state) RETURNS numeric LANGUAGE sql AS 'SELECT (s).total / nullif((s).count, 0)';
CREATE AGGREGATE calc.mean(numeric) (SFUNC = calc.z_step, STYPE = calc.state, INITCOND = '(0,0)', FINALFUNC = calc.z_final);
CREATE FUNCTION calc.z_add(n bigint) RETURNS bigint LANGUAGE sql AS 'SELECT n + 1';
CREATE AGGREGATE calc.rows(*) (SFUNC = calc.z_add, STYPE = bigint, INITCOND = '0', PARALLEL = SAFE);
CREATE AGGREGATE calc.largest(n int) (SFUNC = int4larger, STYPE = int);
COMMENT ON AGGREGATE calc.rows(*) IS 'counts';
ALTER AGGREGATE calc.mean(numeric) OWNER TO analyst;
GRANT EXECUTE ON FUNCTION calc.rows(), calc.largest(int) TO analyst;
CREATE VIEW calc.a_summary AS SELECT calc.mean(id), calc.rows(*) FROM calc.log;

CREATE FUNCTION calc.is_even(n int) RETURNS bool LANGUAGE sql IMMUTABLE AS 'SELECT n % 2 = 0';
CREATE FUNCTION calc.next_id() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT 2 * count(*) FROM calc.evens); END';
CREATE DOMAIN calc.even AS int CHECK (calc.is_even(VALUE));
CREATE TABLE calc.evens (
    n calc.even DEFAULT calc.next_id() CHECK (calc.is_even(n)),
    next_is_even bool GENERATED ALWAYS AS (calc.is_even(n + 1)) STORED
);
CREATE INDEX ON calc.evens (calc.is_even(n));
INSERT INTO calc.evens DEFAULT VALUES;
