-- What lets SQL write a Redis database. It runs after schema.sql, also on the schemas of earlier releases.
-- The at sign stands for the name of the schema.

-- The keys whose members this transaction has written. It is empty at commit.
CREATE TABLE @.changed_keys (key bytea PRIMARY KEY);
GRANT SELECT, INSERT, UPDATE, DELETE ON @.changed_keys TO redis_user;

-- The trigger of the member tables. Each table has the name of its type of key.
CREATE FUNCTION @.note_change() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    parent record;
    indexed bytea;
    whole bytea;
    is_valid boolean := true;
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        INSERT INTO @.changed_keys SELECT key FROM @.keys WHERE type = TG_TABLE_NAME::text ON CONFLICT DO NOTHING;
        RETURN NULL;
    END IF;
    IF TG_OP <> 'INSERT' THEN
        PERFORM FROM @.keys WHERE key = OLD.key FOR UPDATE;
        IF FOUND THEN
            INSERT INTO @.changed_keys VALUES (OLD.key) ON CONFLICT DO NOTHING;
        END IF;
    END IF;
    IF TG_OP = 'DELETE' THEN
        RETURN NULL;
    END IF;
    SELECT type, expires_at INTO parent FROM @.keys WHERE key = NEW.key FOR UPDATE;
    IF parent.type <> TG_TABLE_NAME::text THEN
        RAISE wrong_object_type USING MESSAGE = format('Redis key "%s" is not a %s', encode(NEW.key, 'escape'), TG_TABLE_NAME);
    ELSIF TG_OP = 'INSERT' AND parent.expires_at < now() THEN
        RAISE foreign_key_violation USING MESSAGE = format('Redis key "%s" has expired', encode(NEW.key, 'escape'));
    END IF;
    IF TG_TABLE_NAME = 'hash' THEN
        indexed := NEW.field;
        whole := coalesce(NEW.long_field, indexed);
    ELSIF TG_TABLE_NAME IN ('set', 'zset') THEN
        indexed := NEW.member;
        whole := coalesce(NEW.long_member, indexed);
    END IF;
    IF TG_TABLE_NAME = 'zset' THEN
        is_valid := NEW.score <> 'NaN';
    ELSIF TG_TABLE_NAME = 'list' THEN
        is_valid := NEW.position BETWEEN -4e18 AND 4e18;
    ELSIF TG_TABLE_NAME = 'stream' THEN
        is_valid := length(NEW.id) = 16 AND cardinality(NEW.fields) % 2 = 0;
    END IF;
    IF length(whole) > 1024 THEN
        whole := substring(whole FOR 1024) || sha256(whole);
    END IF;
    IF NOT is_valid OR indexed <> whole THEN
        RAISE check_violation USING MESSAGE = format('new row is not a valid member of a Redis %s', TG_TABLE_NAME);
    END IF;
    INSERT INTO @.changed_keys VALUES (NEW.key) ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

-- The trigger of `keys`, for the columns that describe a key's members.
CREATE FUNCTION @.note_key() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NEW.type <> OLD.type THEN
        RAISE wrong_object_type USING MESSAGE = format('cannot change the type of Redis key "%s"', encode(OLD.key, 'escape')),
            HINT = 'Delete the key and insert it again.';
    ELSIF NEW.type <> 'string' THEN
        INSERT INTO @.changed_keys VALUES (NEW.key) ON CONFLICT DO NOTHING;
    ELSIF NEW.count <> 0 THEN
        RAISE check_violation USING MESSAGE = 'the count of a Redis string must be 0';
    END IF;
    RETURN NULL;
END $$;

CREATE TRIGGER note_key AFTER INSERT OR UPDATE OF key, type, count, head, tail ON @.keys FOR EACH ROW
WHEN (current_setting('redis.maintains_keys', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION @.note_key();

-- Derives a key's row from its members. It runs at commit, so it agrees with a writer that maintains the row itself.
CREATE FUNCTION @.update_key() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    k @.keys;
    members bigint;
    zero bytea := decode(repeat('00', 16), 'hex');
    added bigint;
BEGIN
    SELECT * INTO k FROM @.keys WHERE key = NEW.key FOR UPDATE;
    IF k.type = 'hash' THEN
        SELECT count(*) INTO members FROM @.hash WHERE key = NEW.key;
    ELSIF k.type = 'set' THEN
        SELECT count(*) INTO members FROM @.set WHERE key = NEW.key;
    ELSIF k.type = 'zset' THEN
        SELECT count(*) INTO members FROM @.zset WHERE key = NEW.key;
    ELSIF k.type = 'list' THEN
        SELECT count(*), min(position), max(position) INTO members, k.head, k.tail FROM @.list WHERE key = NEW.key;
    ELSIF k.type = 'stream' THEN
        SELECT count(*) INTO members FROM @.stream WHERE key = NEW.key;
        k.value := k.value || zero || zero || zero || zero;
        added := greatest(members - k.count, 0);
        FOR i IN 0..7 LOOP
            added := added + (get_byte(k.value, 63 - i)::bigint << 8 * i);
        END LOOP;
        k.value := zero
            || greatest(substring(k.value FROM 17 FOR 16), (SELECT id FROM @.stream WHERE key = NEW.key ORDER BY id DESC LIMIT 1))
            || substring(k.value FROM 33 FOR 16) || decode(lpad(to_hex(added), 32, '0'), 'hex');
    END IF;
    IF members = 0 AND k.type <> 'stream' THEN
        DELETE FROM @.keys WHERE key = NEW.key;
    ELSIF members IS NOT NULL THEN
        UPDATE @.keys SET version = random() * 1e18, count = members, value = k.value, head = k.head, tail = k.tail
        WHERE key = NEW.key;
        IF k.type IN ('list', 'zset', 'stream') AND pg_has_role('redis_user', 'USAGE') THEN
            PERFORM pg_notify('redis_ready', '@ ' || encode(substring(NEW.key FOR 1024), 'hex'));
        END IF;
    END IF;
    -- The key stays listed until here, so that the update above does not list it again.
    DELETE FROM @.changed_keys WHERE key = NEW.key;
    RETURN NULL;
END $$;

CREATE CONSTRAINT TRIGGER update_key AFTER INSERT ON @.changed_keys INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION @.update_key();

DO $$
DECLARE
    members text;
    action text := 'WHEN (current_setting(''redis.maintains_keys'', true) IS DISTINCT FROM ''on'') EXECUTE FUNCTION @.note_change()';
BEGIN
    FOREACH members IN ARRAY ARRAY['hash', 'list', 'set', 'zset', 'stream'] LOOP
        EXECUTE format('CREATE TRIGGER note_change AFTER INSERT OR UPDATE OR DELETE ON @.%s FOR EACH ROW %s', members, action);
        EXECUTE format('CREATE TRIGGER note_truncate AFTER TRUNCATE ON @.%s FOR EACH STATEMENT %s', members, action);
    END LOOP;
END $$;

CREATE OR REPLACE FUNCTION @.set(key text, value text, ttl interval DEFAULT NULL) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM @.del($1);
    INSERT INTO @.keys VALUES (convert_to($1, 'UTF8'), 'string', NULL, random() * 1e18, 0, convert_to($2, 'UTF8'));
    -- The time counts from the end of any wait for the key.
    IF ttl IS NOT NULL THEN
        UPDATE @.keys k SET expires_at = clock_timestamp() + ttl WHERE k.key = convert_to($1, 'UTF8');
    END IF;
END $$;

CREATE OR REPLACE FUNCTION @.push(list text, element text, at_head boolean DEFAULT false) RETURNS bigint
LANGUAGE plpgsql SET redis.maintains_keys = on AS $$
DECLARE
    name bytea := convert_to(list, 'UTF8');
    pushed record;
BEGIN
    PERFORM FROM @.keys WHERE key = name FOR UPDATE;
    DELETE FROM @.keys WHERE key = name AND expires_at < clock_timestamp();
    INSERT INTO @.keys AS k VALUES (name, 'list', NULL, random() * 1e18, 1)
    ON CONFLICT (key) DO UPDATE SET version = excluded.version, count = k.count + 1,
        head = k.head - 65536 * at_head::int, tail = k.tail + 65536 * (NOT at_head)::int
    WHERE k.type = 'list'
    RETURNING count, CASE WHEN at_head THEN head ELSE tail END AS position INTO pushed;
    IF NOT FOUND THEN
        RAISE wrong_object_type USING MESSAGE = format('Redis key "%s" is not a list', list);
    END IF;
    INSERT INTO @.list VALUES (name, pushed.position, convert_to(element, 'UTF8'));
    PERFORM pg_notify('redis_ready', '@ ' || encode(substring(name FOR 1024), 'hex'));
    RETURN pushed.count;
END $$;
