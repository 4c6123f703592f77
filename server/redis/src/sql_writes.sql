-- What lets SQL write a Redis database. It runs after members.sql, also on the schemas of earlier releases.
-- The at sign stands for the name of the schema.

-- The keys whose members this transaction has written. It is empty at commit.
CREATE TABLE @.changed_keys (key bytea PRIMARY KEY);
GRANT SELECT, INSERT, UPDATE, DELETE ON @.changed_keys TO redis_user;

CREATE FUNCTION @.edit(bytea, bytea, bytea, float8, int) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO @.edits AS e (key, indexed, name, value, score, growth) VALUES ($1, @.indexed($2), $2, $3, $4, $5)
    ON CONFLICT (key, indexed) DO UPDATE SET value = $3, score = $4, growth = e.growth + $5;
END $$;

CREATE FUNCTION @.discard_members(key bytea, overflow bytea) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM @.edits e WHERE e.key = $1;
    IF overflow IS NOT NULL THEN
        INSERT INTO @.garbage VALUES ((@.decode_parts(overflow, 24))[1], @.decode_number(overflow, 0, 8));
    END IF;
END $$;

-- The trigger of the member tables or views. Each has the name of its type of key. For a view, it also does the work
-- of the table's constraints.
CREATE FUNCTION @.note_change() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET redis.packs_members = on AS $$
DECLARE
    kind text := TG_TABLE_NAME;
    is_view boolean := TG_WHEN = 'INSTEAD OF';
    is_new boolean;
    r record;
    parent record;
    stored record;
    whole bytea;
    content bytea;
    weight float8;
    place bigint;
    is_valid boolean;
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        PERFORM @.discard_members(key, overflow) FROM @.keys WHERE type = kind;
        UPDATE @.keys SET packed = NULL, overflow = NULL WHERE type = kind;
        INSERT INTO @.changed_keys SELECT key FROM @.keys WHERE type = kind ON CONFLICT DO NOTHING;
        RETURN NULL;
    END IF;
    FOREACH is_new IN ARRAY ARRAY[false, true] LOOP
        CONTINUE WHEN TG_OP = 'INSERT' AND NOT is_new OR TG_OP = 'DELETE' AND is_new;
        IF is_new THEN
            r := NEW;
        ELSE
            r := OLD;
        END IF;
        IF kind = 'hash' THEN
            whole := coalesce(r.long_field, r.field);
            content := r.value;
            is_valid := r.field = @.indexed(whole);
        ELSIF kind = 'list' THEN
            place := r.position;
            whole := @.encode_position(place);
            content := r.value;
            is_valid := place BETWEEN -4e18 AND 4e18;
        ELSIF kind = 'stream' THEN
            whole := r.id;
            content := @.encode_parts(r.fields);
            is_valid := length(r.id) = 16 AND cardinality(r.fields) % 2 = 0;
        ELSE
            whole := coalesce(r.long_member, r.member);
            content := '';
            is_valid := r.member = @.indexed(whole);
            IF kind = 'zset' THEN
                weight := r.score;
                is_valid := is_valid AND weight <> 'NaN';
            END IF;
        END IF;
        SELECT type, expires_at INTO parent FROM @.keys WHERE key = r.key FOR UPDATE;
        SELECT * INTO stored FROM @.member(r.key, whole);
        IF NOT is_new THEN
            -- Under READ COMMITTED, another transaction may have changed the member since the view returned it.
            IF parent.type IS DISTINCT FROM kind OR stored.value IS NULL THEN
                RETURN NULL;
            ELSIF is_view AND (stored.value <> content OR stored.score <> weight) THEN
                RAISE serialization_failure USING MESSAGE = 'could not serialize access due to concurrent update';
            END IF;
            content := NULL;
        ELSIF r.key IS NULL OR content IS NULL OR is_valid IS NULL THEN
            RAISE not_null_violation USING MESSAGE = format('null value in a member of a Redis %s', kind);
        ELSIF parent.type IS NULL THEN
            RAISE foreign_key_violation USING MESSAGE = format('Redis key "%s" does not exist', encode(r.key, 'escape'));
        ELSIF parent.type <> kind THEN
            RAISE wrong_object_type USING MESSAGE = format('Redis key "%s" is not a %s', encode(r.key, 'escape'), kind);
        ELSIF TG_OP = 'INSERT' AND parent.expires_at < now() THEN
            RAISE foreign_key_violation USING MESSAGE = format('Redis key "%s" has expired', encode(r.key, 'escape'));
        ELSIF NOT is_valid THEN
            RAISE check_violation USING MESSAGE = format('new row is not a valid member of a Redis %s', kind);
        ELSIF is_view AND stored.value IS NOT NULL THEN
            RAISE unique_violation USING MESSAGE = format('Redis key "%s" already has this member', encode(r.key, 'escape'));
        END IF;
        PERFORM @.edit(r.key, whole, content, weight, is_new::int - (stored.value IS NOT NULL)::int);
        UPDATE @.keys SET edited = true, head = least(head, place), tail = greatest(tail, place)
        WHERE key = r.key AND (edited IS NULL OR place NOT BETWEEN head AND tail);
    END LOOP;
    IF TG_OP = 'UPDATE' AND OLD.key <> NEW.key THEN
        INSERT INTO @.changed_keys VALUES (OLD.key) ON CONFLICT DO NOTHING;
    END IF;
    INSERT INTO @.changed_keys VALUES (r.key) ON CONFLICT DO NOTHING;
    RETURN r;
END $$;

-- The trigger of `keys`, for the columns that describe a key's members.
CREATE FUNCTION @.note_key() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET redis.packs_members = on AS $$
BEGIN
    IF NEW.type <> OLD.type THEN
        RAISE wrong_object_type USING MESSAGE = format('cannot change the type of Redis key "%s"', encode(OLD.key, 'escape')),
            HINT = 'Delete the key and insert it again.';
    ELSIF TG_OP = 'UPDATE' AND (NEW.packed, NEW.overflow, NEW.edited) IS DISTINCT FROM (OLD.packed, OLD.overflow, OLD.edited) THEN
        RAISE check_violation USING MESSAGE = 'cannot change the packed members of a Redis key';
    ELSIF NEW.type = 'string' THEN
        IF NEW.count <> 0 THEN
            RAISE check_violation USING MESSAGE = 'the count of a Redis string must be 0';
        END IF;
        RETURN NULL;
    ELSIF NEW.key <> OLD.key THEN
        RAISE foreign_key_violation USING MESSAGE = format('cannot rename Redis key "%s", which has members', encode(OLD.key, 'escape'));
    ELSIF NEW.head > OLD.head OR NEW.tail < OLD.tail THEN
        UPDATE @.keys SET head = least(head, OLD.head), tail = greatest(tail, OLD.tail) WHERE key = NEW.key;
    ELSIF TG_OP = 'INSERT' AND NEW.overflow IS NOT NULL THEN
        -- A dump restores keys before nodes.
        PERFORM FROM @.nodes
        WHERE origin = (@.decode_parts(NEW.overflow, 24))[1] AND collection = @.decode_number(NEW.overflow, 0, 8) LIMIT 1;
        IF FOUND THEN
            RAISE check_violation USING MESSAGE = 'cannot copy the packed members of a Redis key';
        END IF;
    END IF;
    INSERT INTO @.changed_keys VALUES (NEW.key) ON CONFLICT DO NOTHING;
    RETURN NULL;
END $$;

CREATE TRIGGER note_key AFTER INSERT OR UPDATE OF key, type, count, head, tail, packed, overflow, edited ON @.keys FOR EACH ROW
WHEN (current_setting('redis.packs_members', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION @.note_key();

-- Deletes what belongs to deleted keys. Like a foreign key's action, it needs no privileges of the caller.
CREATE FUNCTION @.note_deletion() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        TRUNCATE @.nodes, @.garbage, @.edits;
        DELETE FROM @.stream_group;
    ELSIF OLD.type <> 'string' THEN
        PERFORM @.discard_members(OLD.key, OLD.overflow);
        DELETE FROM @.stream_group WHERE key = OLD.key;
    END IF;
    RETURN NULL;
END $$;
REVOKE EXECUTE ON FUNCTION @.note_deletion() FROM PUBLIC;

CREATE TRIGGER note_deletion AFTER DELETE ON @.keys FOR EACH ROW
WHEN (current_setting('redis.packs_members', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION @.note_deletion();
CREATE TRIGGER note_truncate AFTER TRUNCATE ON @.keys FOR EACH STATEMENT
WHEN (current_setting('redis.packs_members', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION @.note_deletion();

-- Invalidates the caches of clients. A notification rules out PREPARE TRANSACTION, so none is sent until a client has
-- used CLIENT TRACKING.
CREATE FUNCTION @.invalidate(key bytea) RETURNS void LANGUAGE plpgsql STRICT AS $$
BEGIN
    IF has_table_privilege(to_regclass('redis.settings'), 'SELECT') THEN
        PERFORM pg_notify('redis_changed', encode(substring(key FOR 2048), 'hex')) FROM redis.settings WHERE name = 'tracking';
    END IF;
END $$;

CREATE FUNCTION @.note_write() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF TG_OP = 'TRUNCATE' THEN
        -- A name of the greatest length stands for all keys.
        PERFORM @.invalidate(decode(repeat('00', 2048), 'hex'));
    ELSE
        PERFORM @.invalidate(OLD.key), @.invalidate(nullif(NEW.key, OLD.key));
    END IF;
    RETURN NULL;
END $$;
REVOKE EXECUTE ON FUNCTION @.note_write() FROM PUBLIC;

CREATE TRIGGER note_write AFTER INSERT OR UPDATE OR DELETE ON @.keys FOR EACH ROW
WHEN (current_setting('redis.packs_members', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION @.note_write();
CREATE TRIGGER note_flush AFTER TRUNCATE ON @.keys FOR EACH STATEMENT
WHEN (current_setting('redis.packs_members', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION @.note_write();

-- Stands for a foreign key, which would slow down the deletion of every key.
CREATE FUNCTION @.check_group() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM FROM @.keys WHERE key = NEW.key AND type = 'stream' FOR UPDATE;
    IF NOT FOUND THEN
        RAISE foreign_key_violation USING MESSAGE = format('Redis key "%s" is not a stream', encode(NEW.key, 'escape'));
    END IF;
    RETURN NULL;
END $$;

CREATE TRIGGER check_group AFTER INSERT OR UPDATE OF key ON @.stream_group FOR EACH ROW
WHEN (current_setting('redis.packs_members', true) IS DISTINCT FROM 'on') EXECUTE FUNCTION @.check_group();

-- Derives a key's row from its members. It runs at commit, so it agrees with a writer that maintains the row itself.
CREATE FUNCTION @.update_key() RETURNS trigger LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET redis.packs_members = on AS $$
DECLARE
    k record;
    members bigint;
    zero bytea := decode(repeat('00', 16), 'hex');
    header bytea;
BEGIN
    DELETE FROM @.changed_keys WHERE key = NEW.key;
    SELECT * INTO k FROM @.keys WHERE key = NEW.key AND type <> 'string' FOR UPDATE;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    PERFORM @.invalidate(NEW.key);
    SELECT coalesce(sum(growth), 0) INTO members FROM @.edits WHERE key = NEW.key;
    members := members + coalesce(@.count_members(k.packed), 0);
    IF k.type = 'stream' THEN
        header := k.value || zero || zero || zero || zero;
        header := zero
            || greatest(substring(header FROM 17 FOR 16),
                (SELECT name FROM @.edits WHERE key = NEW.key AND value IS NOT NULL ORDER BY indexed DESC LIMIT 1))
            || substring(header FROM 33 FOR 16)
            || decode(lpad(to_hex(@.decode_number(header, 56, 8) + greatest(members - k.count, 0)), 32, '0'), 'hex');
    ELSIF members = 0 THEN
        DELETE FROM @.keys WHERE key = NEW.key;
        PERFORM @.discard_members(k.key, k.overflow);
        RETURN NULL;
    END IF;
    UPDATE @.keys SET version = random() * 1e18, count = members, value = coalesce(header, value) WHERE key = NEW.key;
    IF k.type IN ('list', 'zset', 'stream') AND pg_has_role('redis_user', 'USAGE') THEN
        PERFORM pg_notify('redis_ready', '@ ' || encode(substring(NEW.key FOR 1024), 'hex'));
    END IF;
    RETURN NULL;
END $$;

CREATE CONSTRAINT TRIGGER update_key AFTER INSERT ON @.changed_keys INITIALLY DEFERRED
FOR EACH ROW EXECUTE FUNCTION @.update_key();

-- Deletes all keys at once, unless another transaction keeps using the tables. Returns whether it did.
CREATE FUNCTION @.try_truncate() RETURNS boolean LANGUAGE plpgsql SET lock_timeout = 50 SET redis.packs_members = on AS $$
BEGIN
    EXECUTE 'TRUNCATE @.keys, @.nodes, @.garbage, @.edits, @.stream_group, @.stream_consumer, @.stream_pending'
        || CASE WHEN to_regclass('@.list_pkey') IS NULL THEN '' ELSE ', @.hash, @.list, @.set, @.zset, @.stream' END;
    RETURN true;
EXCEPTION WHEN lock_not_available THEN
    RETURN false;
END $$;

-- FLUSHDB. It never waits for readers.
CREATE FUNCTION @.flush() RETURNS void LANGUAGE plpgsql SET redis.packs_members = on AS $$
DECLARE
    k record;
BEGIN
    IF NOT has_table_privilege('@.keys', 'TRUNCATE') THEN
        RAISE insufficient_privilege USING MESSAGE = 'permission denied for table keys';
    END IF;
    IF NOT @.try_truncate() THEN
        FOR k IN WITH deleted AS (DELETE FROM @.keys RETURNING key, type, overflow, edited OR packed IS NULL AS edited)
            SELECT * FROM deleted WHERE type = 'stream' OR type <> 'string' AND (edited OR overflow IS NOT NULL)
        LOOP
            PERFORM @.discard_members(k.key, k.overflow);
            DELETE FROM @.stream_group WHERE key = k.key;
        END LOOP;
    END IF;
END $$;
