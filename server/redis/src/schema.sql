-- The tables of a new Redis database. docs/formats/redis.md specifies them.
-- The at sign stands for the name of the schema.
CREATE SCHEMA @;

CREATE TABLE @.keys (
    key bytea PRIMARY KEY,
    type text NOT NULL DEFAULT 'string' CHECK (type IN ('string', 'hash', 'list', 'set', 'zset', 'stream')),
    expires_at timestamptz,
    version bigint NOT NULL DEFAULT 0,
    count bigint NOT NULL DEFAULT 0 CHECK (count >= 0),
    value bytea NOT NULL DEFAULT '',
    head bigint NOT NULL DEFAULT 0,
    tail bigint NOT NULL DEFAULT 0,
    packed bytea,
    overflow bytea,
    edited boolean
);
CREATE INDEX ON @.keys (expires_at) WHERE expires_at IS NOT NULL;

-- The members that SQL has written since their key was last packed. A removed member has no value.
CREATE TABLE @.edits (
    key bytea,
    indexed bytea,
    name bytea NOT NULL,
    value bytea,
    score float8,
    growth int NOT NULL,
    PRIMARY KEY (key, indexed)
);

CREATE TABLE @.stream_group (
    key bytea,
    group_name bytea,
    last_id bytea NOT NULL,
    entries_read bigint,
    PRIMARY KEY (key, group_name)
);

CREATE TABLE @.stream_consumer (
    key bytea,
    group_name bytea,
    consumer bytea,
    seen_at timestamptz NOT NULL,
    PRIMARY KEY (key, group_name, consumer),
    FOREIGN KEY (key, group_name) REFERENCES @.stream_group ON DELETE CASCADE
);

CREATE TABLE @.stream_pending (
    key bytea,
    group_name bytea,
    id bytea,
    consumer bytea NOT NULL,
    delivered_at timestamptz NOT NULL,
    deliveries bigint NOT NULL,
    PRIMARY KEY (key, group_name, id),
    FOREIGN KEY (key, group_name) REFERENCES @.stream_group ON DELETE CASCADE
);

CREATE FUNCTION @.utf8(bytes bytea) RETURNS text LANGUAGE plpgsql IMMUTABLE STRICT AS $$
BEGIN
    RETURN convert_from(bytes, 'UTF8');
EXCEPTION WHEN character_not_in_repertoire THEN
    RETURN NULL;
END $$;

CREATE VIEW @.text WITH (security_invoker = true) AS
SELECT @.utf8(key) AS key, @.utf8(value) AS value, expires_at
FROM @.keys
WHERE type = 'string' AND (expires_at IS NULL OR expires_at >= now()) AND @.utf8(key) IS NOT NULL;

GRANT USAGE ON SCHEMA @ TO redis_user;
GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON ALL TABLES IN SCHEMA @ TO redis_user;
