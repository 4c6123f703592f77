-- What lets SQL read the members of keys. It runs after encoding.sql, also on the schemas of earlier releases.
-- The at sign stands for the name of the schema.
CREATE TABLE @.nodes (
    origin bytea,
    collection bigint,
    node bigint,
    items bytea NOT NULL,
    PRIMARY KEY (origin, collection, node)
);

-- The collections whose nodes maintenance has yet to delete.
CREATE TABLE @.garbage (origin bytea, collection bigint, PRIMARY KEY (origin, collection));
GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON @.nodes, @.garbage, @.edits TO redis_user;

-- Reads the node that an inner item refers to. The caller needs no privilege on `nodes`, because only a reader of the
-- key knows the random number in `overflow`.
CREATE FUNCTION @.read_node(overflow bytea, child bytea) RETURNS bytea
LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    first_key bytea := (@.decode_parts(overflow, 24))[1];
    collection_id bigint := @.decode_number(overflow, 0, 8);
    node_id bigint := @.decode_number(child, 0, 8);
BEGIN
    RETURN (SELECT items FROM @.nodes WHERE origin = first_key AND collection = collection_id AND node = node_id);
END $$;

-- Returns the members below a node, in order.
CREATE FUNCTION @.unpack(kind text, items bytea, overflow bytea) RETURNS TABLE (name bytea, value bytea, score float8)
LANGUAGE plpgsql STABLE AS $$
DECLARE
    parts bytea[] := @.decode_parts(items, 1);
BEGIN
    FOR i IN 2..coalesce(cardinality(parts), 0) BY 2 LOOP
        name := parts[i - 1];
        value := parts[i];
        IF get_byte(items, 0) = 1 THEN
            RETURN QUERY SELECT * FROM @.unpack(kind, @.read_node(overflow, parts[i]), overflow);
            CONTINUE;
        ELSIF kind = 'zset' THEN
            score := @.decode_score(name, value);
            name := substring(name FROM 9);
            value := '';
        END IF;
        RETURN NEXT;
    END LOOP;
END $$;

-- Finds one member in logarithmic time. `value` is NULL if it does not exist.
CREATE FUNCTION @.member(key bytea, name bytea, OUT value bytea, OUT score float8) LANGUAGE plpgsql STABLE AS $$
DECLARE
    parent record;
    items bytea;
    parts bytea[];
    child bytea;
BEGIN
    SELECT e.value, e.score INTO value, score FROM @.edits e WHERE e.key = $1 AND e.indexed = @.indexed($2);
    IF FOUND THEN
        RETURN;
    END IF;
    SELECT k.type, k.packed, k.overflow INTO parent FROM @.keys k WHERE k.key = $1;
    IF parent.overflow IS NULL THEN
        SELECT m.value, m.score INTO value, score FROM @.unpack(parent.type, parent.packed, NULL) m WHERE m.name = $2;
        RETURN;
    END IF;
    items := CASE WHEN parent.type = 'zset' THEN (@.decode_parts(parent.overflow, 24))[2] ELSE parent.packed END;
    WHILE get_byte(items, 0) = 1 LOOP
        parts := @.decode_parts(items, 1);
        FOR i IN 2..cardinality(parts) BY 2 LOOP
            EXIT WHEN i > 2 AND parts[i - 1] > name;
            child := parts[i];
        END LOOP;
        items := @.read_node(parent.overflow, child);
    END LOOP;
    SELECT m.value INTO value FROM @.unpack('hash', items, NULL) m WHERE m.name = $2;
    IF FOUND AND parent.type = 'zset' THEN
        score := @.decode_float(@.decode_number(value, 0, 8));
        value := '';
    END IF;
END $$;

CREATE VIEW @.members AS
SELECT k.key, k.type, m.name, m.value, m.score FROM @.keys k, LATERAL @.unpack(k.type, k.packed, k.overflow) m
WHERE k.edited IS NULL OR NOT EXISTS (SELECT FROM @.edits e WHERE e.key = k.key AND e.indexed = @.indexed(m.name))
UNION ALL
SELECT e.key, k.type, e.name, e.value, e.score FROM @.edits e JOIN @.keys k ON k.key = e.key WHERE e.value IS NOT NULL;

CREATE PROCEDURE @.create_triggers(relation text, is_view boolean) LANGUAGE plpgsql AS $$
DECLARE
    action text := 'EXECUTE FUNCTION @.note_change()';
    condition text := 'WHEN (current_setting(''redis.packs_members'', true) IS DISTINCT FROM ''on'')';
BEGIN
    IF is_view THEN
        EXECUTE format('CREATE TRIGGER note_change INSTEAD OF INSERT OR UPDATE OR DELETE ON @.%I FOR EACH ROW %s', relation, action);
    ELSE
        EXECUTE format('CREATE TRIGGER note_change AFTER INSERT OR UPDATE OR DELETE ON @.%I FOR EACH ROW %s %s', relation, condition, action);
        EXECUTE format('CREATE TRIGGER note_truncate AFTER TRUNCATE ON @.%I FOR EACH STATEMENT %s %s', relation, condition, action);
    END IF;
END $$;

-- Makes `hash`, `list`, `set`, `zset` and `stream` tables (format 1) or views (format 2), and keeps their grants.
CREATE PROCEDURE @.set_format(number int) LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    r record;
    old regclass;
    query text;
    grants text[];
BEGIN
    IF number IS NULL OR number NOT IN (1, 2) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'the format of a Redis keyspace must be 1 or 2';
    END IF;
    LOCK TABLE @.keys;
    IF obj_description('@'::regnamespace, 'pg_namespace') = 'Redis keyspace, format ' || number THEN
        RETURN;
    END IF;
    FOR r IN SELECT * FROM (VALUES
        ('hash', 'field', 'value', '@.indexed(name) AS field, @.if_long(name) AS long_field, value'),
        ('list', 'position', 'value', '@.decode_position(name) AS position, value'),
        ('set', 'member', 'shuffle', '@.indexed(name) AS member, @.if_long(name) AS long_member, '
            || '@.decode_number(sha256(name), 0, 4)::float8 / 4294967296 AS shuffle'),
        ('zset', 'member', 'score', '@.indexed(name) AS member, @.if_long(name) AS long_member, score'),
        ('stream', 'id', 'fields', 'name AS id, @.decode_parts(value, 0) AS fields')
    ) v (relation, name_column, value_column, select_list) LOOP
        old := to_regclass('@.' || r.relation);
        grants := ARRAY[format('GRANT SELECT, INSERT, UPDATE, DELETE, TRUNCATE ON @.%I TO redis_user', r.relation)];
        IF old IS NOT NULL THEN
            IF EXISTS (SELECT FROM pg_trigger WHERE tgrelid = old AND NOT tgisinternal AND tgname NOT IN ('note_change', 'note_truncate'))
                OR EXISTS (SELECT FROM pg_class WHERE oid = old AND relrowsecurity)
                OR EXISTS (SELECT FROM pg_publication_rel WHERE prrelid = old)
            THEN
                RAISE dependent_objects_still_exist
                USING MESSAGE = format('%s has a trigger or row-level security, or is in a publication', old);
            END IF;
            grants := ARRAY(
                SELECT format('GRANT %s ON @.%I TO %s %s', a.privilege_type, r.relation,
                    CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END,
                    CASE WHEN a.is_grantable THEN 'WITH GRANT OPTION' END)
                FROM pg_class c, aclexplode(c.relacl) a WHERE c.oid = old AND a.grantee <> c.relowner);
            EXECUTE format('DROP %s %s', CASE number WHEN 1 THEN 'VIEW' ELSE 'TABLE' END, old);
        END IF;
        EXECUTE format('CREATE %s @.%I AS SELECT key, %s FROM @.members WHERE type = %L',
            CASE number WHEN 1 THEN 'TABLE' ELSE 'VIEW' END, r.relation, r.select_list, r.relation);
        IF number = 1 THEN
            EXECUTE format('ALTER TABLE @.%I ADD PRIMARY KEY (key, %I), ALTER %I SET NOT NULL, '
                || 'ADD FOREIGN KEY (key) REFERENCES @.keys ON DELETE CASCADE', r.relation, r.name_column, r.value_column);
        END IF;
        CALL @.create_triggers(r.relation, number = 2);
        FOREACH query IN ARRAY grants LOOP
            EXECUTE query;
        END LOOP;
    END LOOP;
    IF number = 1 THEN
        ALTER TABLE @.set ALTER shuffle SET DEFAULT random();
        CREATE INDEX ON @.set (key, shuffle);
        CREATE INDEX ON @.zset (key, score, member);
    END IF;
    EXECUTE format('COMMENT ON SCHEMA @ IS %L', 'Redis keyspace, format ' || number);
END $$;
