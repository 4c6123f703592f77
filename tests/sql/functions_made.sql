-- Functions in language SQL.
CREATE TABLE item (id int PRIMARY KEY, name text, price numeric, of_order int);
INSERT INTO item VALUES (1, 'pen', 10, 1), (2, 'ink', 20, 1), (3, 'desk', 30, 2);
CREATE FUNCTION half(gross numeric) RETURNS numeric LANGUAGE sql IMMUTABLE AS 'SELECT gross / 2';
CREATE FUNCTION plus(a int, b int DEFAULT 10) RETURNS int LANGUAGE sql AS $$ SELECT $1 + b; $$;
CREATE FUNCTION items(o int) RETURNS SETOF item LANGUAGE sql STABLE AS 'SELECT * FROM item WHERE of_order = o';
CREATE FUNCTION total(o int) RETURNS numeric LANGUAGE sql STABLE AS $$ SELECT sum(price) FROM item WHERE of_order = o $$;
CREATE FUNCTION first_name() RETURNS text LANGUAGE sql AS 'SELECT name FROM item ORDER BY id';
CREATE FUNCTION up_to(a int) RETURNS TABLE (x int, y text) LANGUAGE sql AS $$ SELECT a, name FROM item WHERE id <= a $$;
CREATE FUNCTION two(OUT a int, OUT b text) LANGUAGE sql AS $$ SELECT 1, 'x'::text $$;
CREATE FUNCTION strictly(a int, b int) RETURNS int LANGUAGE sql STRICT AS 'SELECT coalesce(a, 0) + coalesce(b, 0)';
CREATE FUNCTION nobody(a int) RETURNS SETOF text LANGUAGE sql STRICT AS 'SELECT name FROM item';
CREATE FUNCTION highest(a int) RETURNS int LANGUAGE sql AS 'SELECT max(a) FROM item';
CREATE FUNCTION above(a int) RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM item WHERE id > $1 AND of_order >= above.a';
CREATE FUNCTION wrong(a int DEFAULT 1, b int) RETURNS int LANGUAGE sql AS 'SELECT 1';
CREATE FUNCTION plus(int, int) RETURNS int LANGUAGE sql AS 'SELECT 1';
SELECT half(price), plus(id), plus(1, 2), plus(b => 5, a => 1) FROM item ORDER BY id;
SELECT * FROM items(1) ORDER BY id;
SELECT * FROM items(2) AS i WHERE price > 3;
SELECT t.o, i.name FROM (VALUES (1), (2)) t (o), items(t.o) i ORDER BY 1, 2;
SELECT total(1), total(7), first_name();
SELECT o, total(o) FROM (VALUES (1), (2), (3)) t (o) ORDER BY 1;
SELECT * FROM up_to(2) ORDER BY y;
SELECT x FROM up_to(3) u WHERE y = 'desk';
SELECT * FROM two();
SELECT strictly(1, NULL), strictly(1, 2), half(NULL);
SELECT * FROM nobody(NULL);
SELECT count(*) FROM nobody(1);
SELECT sum(half(price)) FROM item;
SELECT half(sum(price)), of_order, total(of_order) FROM item GROUP BY of_order ORDER BY 2;
SELECT id, highest(id), above(id) FROM item ORDER BY id;
SELECT * FROM half(3);
SELECT plus('x');
SELECT plus(1, 2, 3);
SELECT plus(DISTINCT 1);
UPDATE item SET price = half(price) WHERE plus(id, 0) = 3 RETURNING price;
-- Views keep to the function that they mean.
CREATE VIEW halves AS SELECT id, half(price) AS h FROM item;
SELECT * FROM halves ORDER BY id;
DROP FUNCTION half(numeric);
ALTER FUNCTION plus(int, int) RENAME TO add_up;
CREATE OR REPLACE FUNCTION add_up(a int, b int DEFAULT 10) RETURNS text LANGUAGE sql AS 'SELECT a - b';
PREPARE p AS SELECT add_up(2);
EXECUTE p;
CREATE OR REPLACE FUNCTION add_up(a int, b int DEFAULT 10) RETURNS int LANGUAGE sql STABLE AS 'SELECT a * b';
EXECUTE p;
DEALLOCATE p;
COMMENT ON FUNCTION add_up(int, int) IS 'times';
SELECT proname, provolatile, proisstrict, proretset, pg_get_function_arguments(oid), pg_get_function_result(oid), obj_description(oid) FROM pg_proc WHERE pronamespace = 'corpus'::regnamespace ORDER BY 1;
SELECT pg_get_functiondef('add_up(int, int)'::regprocedure);
-- Who may call it, and in whose name it reads.
CREATE ROLE caller_of_functions;
GRANT USAGE ON SCHEMA corpus TO caller_of_functions;
ALTER FUNCTION total(int) SECURITY DEFINER;
REVOKE EXECUTE ON FUNCTION add_up(int, int) FROM PUBLIC;
SELECT has_function_privilege('caller_of_functions', 'add_up(int, int)', 'EXECUTE');
SELECT has_function_privilege('caller_of_functions', 'total(int)', 'EXECUTE');
SELECT has_function_privilege('caller_of_functions', 'pg_reload_conf()', 'EXECUTE');
SELECT routine_name, grantee FROM information_schema.routine_privileges
  WHERE routine_name = 'add_up' AND routine_schema = current_schema;
SELECT routine_name, data_type, routine_body, is_deterministic, security_type FROM information_schema.routines
  WHERE routine_schema = current_schema AND routine_name IN ('add_up', 'total') ORDER BY 1;
SELECT ordinal_position, parameter_mode, parameter_name, data_type, udt_name, parameter_default
  FROM information_schema.parameters WHERE specific_name LIKE 'add_up%' AND specific_schema = current_schema ORDER BY 1;
SET ROLE caller_of_functions;
CREATE FUNCTION corpus.tight() RETURNS int LANGUAGE sql LEAKPROOF AS 'SELECT 1';
SELECT total(1);
SELECT first_name();
SELECT add_up(1);
DROP FUNCTION total(int);
RESET ROLE;
DROP OWNED BY caller_of_functions;
DROP ROLE caller_of_functions;
DROP FUNCTION half(numeric) CASCADE;
DROP FUNCTION half(numeric);
DROP FUNCTION IF EXISTS half(numeric);
-- Types that stand for what a call gives.
CREATE FUNCTION pair_of(anyelement) RETURNS anyarray LANGUAGE sql AS 'SELECT ARRAY[$1, $1]';
CREATE FUNCTION first_of(list anyarray, otherwise anyelement DEFAULT NULL) RETURNS anyelement LANGUAGE sql
  AS 'SELECT coalesce(list[1], otherwise)';
CREATE FUNCTION parts_of(anyarray) RETURNS SETOF anyelement LANGUAGE sql
  AS 'SELECT $1[s] FROM generate_subscripts($1, 1) s';
CREATE FUNCTION least_of(anycompatible, anycompatible) RETURNS anycompatible LANGUAGE sql AS 'SELECT least($1, $2)';
CREATE FUNCTION twice_named(a anyelement, OUT b anyelement, OUT c anyarray) LANGUAGE sql AS 'SELECT $1, ARRAY[$1]';
SELECT pair_of(1), pair_of('a'::text), pair_of(true);
SELECT pg_typeof(pair_of(1.5)), pg_typeof(first_of(ARRAY['x', 'y']));
SELECT first_of('{}'::int[], 7), first_of(ARRAY['x', 'y']);
SELECT first_of(ARRAY[1], 'x'::text);
SELECT pair_of('a');
SELECT * FROM parts_of(ARRAY[3, 4]) p;
SELECT least_of(1, 2.5), pg_typeof(least_of(1, 2.5));
SELECT * FROM twice_named(3);
SELECT proname, pg_get_function_arguments(oid), pg_get_function_result(oid) FROM pg_proc
  WHERE pronamespace = current_schema::regnamespace AND proname IN ('pair_of', 'parts_of', 'least_of', 'twice_named')
  ORDER BY 1;
CREATE FUNCTION unknown_result(int) RETURNS anyelement LANGUAGE sql AS 'SELECT $1';
CREATE FUNCTION unknown_result(int) RETURNS anyrange LANGUAGE sql AS 'SELECT $1';
CREATE FUNCTION unknown_result(int) RETURNS anycompatible LANGUAGE sql AS 'SELECT $1';
CREATE TYPE two_parts AS (x int, y text);
CREATE FUNCTION x_of(two_parts) RETURNS int LANGUAGE sql AS 'SELECT $1.x';
SELECT x_of(ROW(3, 'c')::two_parts);
CREATE FUNCTION x_of_all(two_parts[], numeric, timestamptz) RETURNS int LANGUAGE sql AS 'SELECT 1';
SELECT oid::regprocedure FROM pg_proc WHERE proname IN ('x_of', 'x_of_all') ORDER BY proname;
SELECT 'x_of(two_parts)'::regprocedure, 'x_of_all(corpus.two_parts[], numeric(10, 2), timestamp with time zone)'::regprocedure;
SELECT 'x_of(two_parts[])'::regprocedure;
SELECT 'abs(two_parts)'::regprocedure;
SELECT 'x_of(no_such_type)'::regprocedure;
SELECT to_regprocedure('x_of(int)'), has_function_privilege('x_of(two_parts)', 'execute');
DROP FUNCTION x_of_all;
DROP FUNCTION x_of, pair_of(anyelement), first_of(anyarray, anyelement), parts_of, least_of, twice_named;
DROP TYPE two_parts;
