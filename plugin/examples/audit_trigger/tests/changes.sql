CREATE TABLE accounts (id int PRIMARY KEY, balance numeric);
INSERT INTO accounts VALUES (1, 10);
CREATE TRIGGER audit AFTER INSERT OR UPDATE OR DELETE ON accounts FOR EACH ROW EXECUTE FUNCTION audit_row();
UPDATE accounts SET balance = 7.5;
BEGIN;
DELETE FROM accounts;
ROLLBACK;
DO $$ BEGIN
    ASSERT (SELECT concat_ws(' ', table_name, operation, column_name, old, new) FROM audit_changes)
        = 'public.accounts UPDATE balance 10 7.5';
END $$;
