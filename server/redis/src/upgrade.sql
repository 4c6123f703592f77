-- Brings the tables of an earlier release to the state of schema.sql. It runs after encoding.sql.
-- The at sign stands for the name of the schema.
ALTER TABLE @.keys ADD packed bytea, ADD overflow bytea, ADD edited boolean;
ALTER TABLE @.stream_group ADD entries_read bigint, DROP CONSTRAINT stream_group_key_fkey;
DROP TABLE IF EXISTS @.changed_keys;
DROP FUNCTION IF EXISTS @.note_change, @.note_key, @.update_key CASCADE;

-- Every member becomes an edit. Unlike INSERT, this statement has no size limit.
CREATE TABLE @.edits AS
SELECT key, m.indexed, m.name, m.value, m.score, 1 AS growth FROM (
    SELECT key, 'hash', field, coalesce(long_field, field), value, NULL::float8 FROM @.hash
    UNION ALL SELECT key, 'list', @.encode_position(position), @.encode_position(position), value, NULL FROM @.list
    UNION ALL SELECT key, 'set', member, coalesce(long_member, member), '', NULL FROM @.set
    UNION ALL SELECT key, 'zset', member, coalesce(long_member, member), '', score FROM @.zset
    UNION ALL SELECT key, 'stream', id, id, @.encode_parts(fields), NULL FROM @.stream
) m (key, type, indexed, name, value, score) JOIN @.keys USING (key, type);
ALTER TABLE @.edits ADD PRIMARY KEY (key, indexed), ALTER name SET NOT NULL, ALTER growth SET NOT NULL;
