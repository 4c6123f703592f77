-- Row-level security and column privileges.
CREATE ROLE "a ""b";
CREATE ROLE keeper;
CREATE ROLE lead BYPASSRLS;
CREATE SCHEMA auth;
GRANT USAGE ON SCHEMA auth TO PUBLIC;
CREATE TYPE auth.level AS ENUM ('open', 'closed');
CREATE FUNCTION auth.uid() RETURNS int LANGUAGE sql STABLE AS $$ SELECT current_setting('app.uid', true)::int $$;
CREATE TABLE doc (id int PRIMARY KEY, gone int, "Author" int, level auth.level, body text);
CREATE TABLE share (doc int, reader int);
CREATE TABLE closed (id int);
ALTER TABLE doc DROP COLUMN gone;
ALTER TABLE doc OWNER TO keeper;
INSERT INTO doc VALUES (1, 1, 'open', 'a'), (2, 2, 'closed', 'b');
INSERT INTO share VALUES (2, 1);
INSERT INTO closed VALUES (1);
CREATE VIEW shared WITH (security_barrier, security_invoker) AS SELECT doc FROM share WHERE reader = auth.uid();

ALTER TABLE doc ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
ALTER TABLE closed ENABLE ROW LEVEL SECURITY;
CREATE POLICY "own ""rows" ON doc USING ("Author" = (SELECT auth.uid())) WITH CHECK ("Author" = auth.uid());
CREATE POLICY shared ON doc FOR SELECT TO "a ""b", keeper USING (EXISTS (SELECT FROM shared s WHERE s.doc = id));
CREATE POLICY open ON doc AS RESTRICTIVE FOR DELETE USING (level = 'open');
CREATE POLICY anything ON doc FOR INSERT TO lead WITH CHECK (true);
CREATE POLICY unused ON share;
COMMENT ON POLICY shared ON doc IS 'through the view';

GRANT SELECT (id, "Author"), UPDATE (body) ON doc TO "a ""b" WITH GRANT OPTION;
GRANT INSERT (id), REFERENCES (id) ON doc TO PUBLIC;
GRANT SELECT (doc) ON shared TO lead;
GRANT SELECT ON share TO keeper WITH GRANT OPTION;
SET ROLE "a ""b";
GRANT SELECT (id) ON doc TO lead;
SET ROLE keeper;
GRANT SELECT (reader) ON share TO lead;
RESET ROLE;
