-- pico.UP
CREATE TABLE audit_changes (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    changed_at timestamptz NOT NULL DEFAULT now(),
    changed_by text NOT NULL DEFAULT session_user,
    table_name text NOT NULL, operation text NOT NULL, column_name text NOT NULL, old text, new text
);
-- As its definer, the trigger writes a table that its callers cannot change.
CREATE FUNCTION audit_row() RETURNS trigger SECURITY DEFINER SET search_path = public, pg_temp
    LANGUAGE plugin AS 'audit_trigger.record';

-- pico.DOWN
DROP FUNCTION audit_row;
DROP TABLE audit_changes;
