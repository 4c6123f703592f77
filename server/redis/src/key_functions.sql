-- Long keys, and the functions that access one key. It runs last, also on the schemas of earlier releases.
-- The at sign stands for the name of the schema.
ALTER TABLE @.keys ADD long_key bytea;

-- Returns the value of the column `key`. A zero byte counts twice, because an index escapes it.
CREATE FUNCTION @.stored_key(key bytea) RETURNS bytea LANGUAGE plpgsql IMMUTABLE STRICT AS $$
DECLARE
    size int := length(key);
BEGIN
    IF size BETWEEN 4096 AND 8190 THEN
        FOR i IN 0..length(key) - 1 LOOP
            size := size + (get_byte(key, i) = 0)::int;
        END LOOP;
    END IF;
    RETURN CASE WHEN size > 8190 THEN substring(key FOR 2048) || sha256(key) ELSE key END;
END $$;

-- Text has no zero bytes, so this needs no call of PL/pgSQL.
CREATE OR REPLACE FUNCTION @.get(key text) RETURNS text LANGUAGE sql STABLE AS $$
    SELECT convert_from(k.value, 'UTF8') FROM @.keys k
    WHERE k.key = CASE WHEN octet_length($1) <= 8190 THEN convert_to($1, 'UTF8')
        ELSE substring(convert_to($1, 'UTF8') FOR 2048) || sha256(convert_to($1, 'UTF8')) END
    AND k.type = 'string' AND (k.expires_at IS NULL OR k.expires_at >= now())
$$;

CREATE OR REPLACE FUNCTION @.del(key text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    name bytea := @.stored_key(convert_to($1, 'UTF8'));
    expiry timestamptz;
BEGIN
    DELETE FROM @.keys k WHERE k.key = name RETURNING k.expires_at INTO expiry;
    RETURN FOUND AND (expiry IS NULL OR expiry >= now());
END $$;

CREATE OR REPLACE FUNCTION @.set(key text, value text, ttl interval DEFAULT NULL) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    whole bytea := convert_to($1, 'UTF8');
    name bytea := @.stored_key(whole);
BEGIN
    PERFORM @.del($1);
    INSERT INTO @.keys (key, version, value, long_key) VALUES (name, random() * 1e18, convert_to($2, 'UTF8'), nullif(whole, name));
    -- The time counts from the end of any wait for the key.
    IF ttl IS NOT NULL THEN
        UPDATE @.keys k SET expires_at = clock_timestamp() + ttl WHERE k.key = name;
    END IF;
END $$;

CREATE OR REPLACE FUNCTION @.push(list text, element text, at_head boolean DEFAULT false) RETURNS bigint
LANGUAGE plpgsql SET redis.packs_members = on AS $$
DECLARE
    whole bytea := convert_to(list, 'UTF8');
    name bytea := @.stored_key(whole);
    expired bytea;
    pushed record;
BEGIN
    PERFORM FROM @.keys WHERE key = name FOR UPDATE;
    DELETE FROM @.keys WHERE key = name AND expires_at < clock_timestamp() RETURNING overflow INTO expired;
    IF FOUND THEN
        PERFORM @.discard_members(name, expired);
        DELETE FROM @.stream_group WHERE key = name;
    END IF;
    INSERT INTO @.keys AS k (key, type, version, count, long_key) VALUES (name, 'list', random() * 1e18, 1, nullif(whole, name))
    ON CONFLICT (key) DO UPDATE SET version = excluded.version, count = k.count + 1, edited = true,
        head = k.head - 65536 * at_head::int, tail = k.tail + 65536 * (NOT at_head)::int
    WHERE k.type = 'list'
    RETURNING count, CASE WHEN at_head THEN head ELSE tail END AS position INTO pushed;
    IF NOT FOUND THEN
        RAISE wrong_object_type USING MESSAGE = format('Redis key "%s" is not a list', list);
    END IF;
    PERFORM @.edit(name, @.encode_position(pushed.position), convert_to(element, 'UTF8'), NULL, 1);
    IF to_regclass('@.list_pkey') IS NOT NULL THEN
        INSERT INTO @.list VALUES (name, pushed.position, convert_to(element, 'UTF8'));
    END IF;
    PERFORM pg_notify('redis_ready', '@ ' || encode(substring(name FOR 1024), 'hex'));
    PERFORM @.invalidate(name);
    RETURN pushed.count;
END $$;
