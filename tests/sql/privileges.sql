-- Privilege checks that depend on the executor or on where the rows are. tests/privileges covers all commands.
CREATE ROLE clerk;
CREATE ROLE keeper;
GRANT ALL ON SCHEMA corpus TO clerk, keeper;
SET ROLE keeper;
CREATE TABLE account (id int PRIMARY KEY, code int UNIQUE, balance int CHECK (balance >= 0), note text NOT NULL);
CREATE TABLE entry (id int PRIMARY KEY, account int REFERENCES account);
CREATE TABLE late (id int PRIMARY KEY, account int REFERENCES account INITIALLY DEFERRED);
CREATE TABLE ticket (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, who text);
CREATE SEQUENCE counter;
INSERT INTO account VALUES (1, 11, 5, 'hidden');
INSERT INTO entry VALUES (1, 1);
GRANT INSERT, UPDATE, DELETE, TRUNCATE ON account TO clerk;
GRANT INSERT ON entry, late, ticket TO clerk;
-- A constraint violation shows only the values that the role supplied or may read.
UPDATE account SET balance = -1;
SET ROLE clerk;
UPDATE account SET balance = -1;
UPDATE account SET note = NULL;
INSERT INTO account (id, code) VALUES (2, 12);
INSERT INTO account VALUES (1, 12, 0, 'x');
INSERT INTO account VALUES (2, 11, 0, 'x');
COPY account FROM STDIN;
1	12	0	x
\.
INSERT INTO entry VALUES (2, 9);
INSERT INTO late VALUES (2, 9);
BEGIN;
INSERT INTO late VALUES (2, 9);
COMMIT;
DELETE FROM account;
SET client_min_messages = warning;
TRUNCATE account CASCADE;
RESET client_min_messages;
CREATE SEQUENCE intruder OWNED BY account.id;
-- An identity column needs no privilege on its sequence, but a direct call does.
INSERT INTO ticket (who) VALUES ('a'), ('b');
INSERT INTO ticket (who) SELECT 'c' FROM generate_series(1, 2);
COPY ticket (who) FROM STDIN;
d
\.
SELECT nextval('ticket_id_seq');
SELECT setval('ticket_id_seq', 1);
-- SECURITY DEFINER changes the current user for the body, but not for the arguments.
SET ROLE keeper;
SELECT * FROM ticket ORDER BY id;
CREATE FUNCTION both_users(caller text) RETURNS text SECURITY DEFINER LANGUAGE sql AS $$ SELECT caller || ' ' || current_user $$;
CREATE FUNCTION draw() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS $$ SELECT nextval('counter') $$;
CREATE FUNCTION tickets() RETURNS TABLE (id int, who text) SECURITY DEFINER LANGUAGE sql AS $$ SELECT id, current_user::text FROM ticket WHERE current_user = 'keeper' $$;
CREATE FUNCTION note_of(wanted int) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RETURN current_user || ' ' || (SELECT note FROM account WHERE id = wanted); END $$;
CREATE FUNCTION shown_note(int) RETURNS text SECURITY DEFINER LANGUAGE sql AS $$ SELECT note_of($1) $$;
CREATE MATERIALIZED VIEW refreshed AS SELECT note_of(1), current_user AS who WITH NO DATA;
CREATE VIEW invoker WITH (security_invoker = on) AS SELECT * FROM account;
GRANT ALL ON invoker TO clerk;
SET ROLE clerk;
SELECT both_users(current_user), current_user;
SELECT draw();
SELECT draw() FROM generate_series(1, 2);
SELECT * FROM tickets() ORDER BY id;
SELECT shown_note(1), current_user;
SELECT note_of(1);
SELECT * FROM invoker;
INSERT INTO ticket (who) VALUES (both_users(current_user));
CREATE TEMP VIEW peek AS SELECT * FROM account;
SELECT * FROM peek;
DROP VIEW peek;
RESET ROLE;
SELECT who FROM ticket WHERE id = 6;
ALTER VIEW invoker SET (security_invoker = off);
SET ROLE clerk;
SELECT * FROM invoker;
RESET ROLE;
REFRESH MATERIALIZED VIEW refreshed;
SELECT * FROM refreshed;
-- A function in a view runs with the privileges of the role that reads the view.
SET ROLE clerk;
CREATE FUNCTION harmless() RETURNS text LANGUAGE sql AS $$ SELECT 'x' $$;
RESET ROLE;
CREATE VIEW report AS SELECT harmless();
GRANT SELECT ON report TO clerk;
SET ROLE clerk;
SELECT * FROM report;
CREATE OR REPLACE FUNCTION harmless() RETURNS text LANGUAGE sql AS $$ SELECT max(note) FROM account $$;
SELECT * FROM report;
RESET ROLE;
ALTER FUNCTION note_of(int) SECURITY DEFINER;
DROP VIEW report;
SET client_min_messages = warning;
DROP OWNED BY clerk, keeper CASCADE;
RESET client_min_messages;
DROP ROLE clerk, keeper;
