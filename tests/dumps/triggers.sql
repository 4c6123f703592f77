-- TRUNCATE, INSTEAD OF and constraint triggers, and transition tables. A restore must fire none of them.
CREATE TABLE account (id int PRIMARY KEY, balance int);
CREATE TABLE entry (id int PRIMARY KEY, account int REFERENCES account);
CREATE VIEW summary AS SELECT count(*) AS accounts FROM account;
INSERT INTO account VALUES (1, 10);
INSERT INTO entry VALUES (1, 1);
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''fired''; END';

CREATE TRIGGER emptied BEFORE TRUNCATE ON account EXECUTE FUNCTION refuse();
CREATE TRIGGER redirected INSTEAD OF INSERT OR DELETE ON summary FOR EACH ROW EXECUTE FUNCTION refuse('a');
COMMENT ON TRIGGER redirected ON summary IS 'on a view';
CREATE CONSTRAINT TRIGGER balanced AFTER INSERT OR UPDATE ON entry DEFERRABLE INITIALLY DEFERRED
    FOR EACH ROW WHEN (NEW.id > 0) EXECUTE FUNCTION refuse();
ALTER TABLE entry ENABLE ALWAYS TRIGGER balanced;
CREATE TRIGGER changed AFTER UPDATE ON account REFERENCING OLD TABLE AS before NEW TABLE AS after
    EXECUTE FUNCTION refuse();
