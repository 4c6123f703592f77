-- Built-in functions that are defined in SQL. mod.rs describes the format.

-- The functions behind system views.
2084 pg_show_all_settings() STABLE SETOF (name text, setting text, unit text, category text, short_desc text,
    extra_desc text, context text, vartype text, source text, min_val text, max_val text, enumvals _text, boot_val text,
    reset_val text, sourcefile text, sourceline int4, pending_restart bool)
    AS SELECT * FROM pg_settings
3329 pg_show_all_file_settings() VOLATILE SETOF (sourcefile text, sourceline int4, seqno int4, name text, setting text,
    applied bool, error text)
    AS SELECT * FROM pg_file_settings
3082 pg_available_extensions() STABLE SETOF (name name, default_version text, comment text)
    AS SELECT name, default_version, comment FROM pg_available_extensions
3083 pg_available_extension_versions() STABLE SETOF (name name, version text, superuser bool, trusted bool,
    relocatable bool, schema name, requires _name, comment text)
    AS SELECT name, version, superuser, trusted, relocatable, schema, requires, comment
    FROM pg_available_extension_versions
1371 pg_lock_status() VOLATILE SETOF (locktype text, database oid, relation oid, page int4, tuple int2, virtualxid text,
    transactionid xid, classid oid, objid oid, objsubid int2, virtualtransaction text, pid int4, mode text,
    granted bool, fastpath bool, waitstart timestamptz)
    AS SELECT * FROM pg_locks
1065 pg_prepared_xact() VOLATILE SETOF (transaction xid, gid text, prepared timestamptz, ownerid oid, dbid oid)
    AS SELECT x.transaction, x.gid, x.prepared, r.oid, d.oid FROM pg_prepared_xacts x
    LEFT JOIN pg_roles r ON r.rolname = x.owner LEFT JOIN pg_database d ON d.datname = x.database
2510 pg_prepared_statement() STABLE SETOF (name text, statement text, prepare_time timestamptz,
    parameter_types _regtype, from_sql bool, generic_plans int8, custom_plans int8)
    AS SELECT * FROM pg_prepared_statements
2511 pg_cursor() STABLE SETOF (name text, statement text, is_holdable bool, is_binary bool, is_scrollable bool,
    creation_time timestamptz)
    AS SELECT * FROM pg_cursors
2599 pg_timezone_abbrevs() STABLE SETOF (abbrev text, utc_offset interval, is_dst bool)
    AS SELECT * FROM pg_timezone_abbrevs
2856 pg_timezone_names() STABLE SETOF (name text, abbrev text, utc_offset interval, is_dst bool)
    AS SELECT * FROM pg_timezone_names
3781 pg_get_replication_slots() STABLE SETOF (slot_name name, plugin name, slot_type text, datoid oid, temporary bool,
    active bool, active_pid int4, xmin xid, catalog_xmin xid, restart_lsn pg_lsn, confirmed_flush_lsn pg_lsn,
    wal_status text, safe_wal_size int8, two_phase bool)
    AS SELECT slot_name, plugin, slot_type, datoid, temporary, active, active_pid, xmin, catalog_xmin, restart_lsn,
    confirmed_flush_lsn, wal_status, safe_wal_size, two_phase FROM pg_replication_slots
3078 pg_sequence_parameters(sequence_oid oid) STABLE (start_value int8, minimum_value int8, maximum_value int8,
    increment int8, cycle_option bool, cache_size int8, data_type oid)
    AS SELECT seqstart, seqmin, seqmax, seqincrement, seqcycle, seqcache, seqtypid FROM pg_sequence WHERE seqrelid = $1

-- Storage. Cairn has no JIT compiler and no logging collector, and does not pause replay.
315 pg_jit_available() VOLATILE bool AS SELECT false
3800 pg_current_logfile() VOLATILE text AS SELECT NULL::text
3801 pg_current_logfile(text) VOLATILE text AS SELECT NULL::text
1137 pg_get_wal_replay_pause_state() VOLATILE text AS SELECT 'not paused'::text
2556 pg_tablespace_databases(oid) STABLE SETOF oid AS SELECT oid FROM pg_database WHERE dattablespace = $1
3454 pg_filenode_relation(oid, oid) STABLE regclass
    AS SELECT oid::regclass FROM pg_class WHERE relfilenode = $2 AND $2 <> 0 AND relpersistence <> 't' AND $1 IN (0, 1663)

-- Indexes. Properties describe the declared access method. No index has pending entries or range summaries.
636 pg_indexam_has_property(oid, text) STABLE bool
    AS SELECT CASE lower($2) WHEN 'can_order' THEN amname = 'btree' WHEN 'can_unique' THEN amname = 'btree'
        WHEN 'can_multi_col' THEN amname IN ('btree', 'gist', 'gin', 'brin')
        WHEN 'can_exclude' THEN amname NOT IN ('gin', 'brin')
        WHEN 'can_include' THEN amname IN ('btree', 'gist', 'spgist') END
    FROM pg_am WHERE oid = $1 AND amtype = 'i'
637 pg_index_has_property(regclass, text) STABLE bool
    AS SELECT CASE lower($2) WHEN 'clusterable' THEN amname IN ('btree', 'gist')
        WHEN 'index_scan' THEN amname NOT IN ('gin', 'brin') WHEN 'bitmap_scan' THEN amname NOT IN ('hnsw', 'ivfflat')
        WHEN 'backward_scan' THEN amname IN ('btree', 'hash') END
    FROM pg_class c JOIN pg_am m ON m.oid = relam WHERE c.oid = $1 AND amtype = 'i'
3789 gin_clean_pending_list(regclass) VOLATILE int8
    AS BEGIN
        IF NOT EXISTS (SELECT FROM pg_class WHERE oid = $1::oid AND relam = 2742::oid) THEN
            RAISE wrong_object_type USING MESSAGE = '"' || $1::text || '" is not a GIN index';
        END IF;
        RETURN 0;
    END
3952 brin_summarize_new_values(regclass) VOLATILE int4
    AS BEGIN
        IF NOT EXISTS (SELECT FROM pg_class WHERE oid = $1::oid AND relam = 3580::oid) THEN
            RAISE wrong_object_type USING MESSAGE = '"' || $1::text || '" is not a BRIN index';
        END IF;
        RETURN 0;
    END
3999 brin_summarize_range(regclass, int8) VOLATILE int4
    AS BEGIN
        IF $2 NOT BETWEEN 0 AND 4294967295 THEN
            RAISE numeric_value_out_of_range USING MESSAGE = 'block number out of range: ' || $2;
        END IF;
        RETURN brin_summarize_new_values($1);
    END
4014 brin_desummarize_range(regclass, int8) VOLATILE void AS BEGIN PERFORM brin_summarize_range($1, $2); END

-- Ranges. A discrete range is always stored in its canonical form.
3914 int4range_canonical(int4range) IMMUTABLE int4range AS SELECT $1
3928 int8range_canonical(int8range) IMMUTABLE int8range AS SELECT $1
3915 daterange_canonical(daterange) IMMUTABLE daterange AS SELECT $1
3922 int4range_subdiff(int4, int4) IMMUTABLE float8 AS SELECT $1::float8 - $2::float8
3923 int8range_subdiff(int8, int8) IMMUTABLE float8 AS SELECT $1::float8 - $2::float8
3924 numrange_subdiff(numeric, numeric) IMMUTABLE float8 AS SELECT ($1 - $2)::float8
3925 daterange_subdiff(date, date) IMMUTABLE float8 AS SELECT ($1 - $2)::float8
3929 tsrange_subdiff(timestamp, timestamp) IMMUTABLE float8 AS SELECT date_part('epoch', $1 - $2)
3930 tstzrange_subdiff(timestamptz, timestamptz) IMMUTABLE float8 AS SELECT date_part('epoch', $1 - $2)

-- Other names of arithmetic functions.
228 dround(float8) IMMUTABLE float8 AS SELECT round($1)
229 dtrunc(float8) IMMUTABLE float8 AS SELECT trunc($1)
233 dexp(float8) IMMUTABLE float8 AS SELECT exp($1)
234 dlog1(float8) IMMUTABLE float8 AS SELECT ln($1)
1339 dlog10(float8) IMMUTABLE float8 AS SELECT log($1)
766 int4inc(int4) IMMUTABLE int4 AS SELECT $1 + 1
1764 numeric_inc(numeric) IMMUTABLE numeric AS SELECT $1 + 1

-- The helpers of information_schema, which clients also call. Most take a type and its modifier.
266 nameconcatoid(name, oid) IMMUTABLE name
    AS SELECT (substr((repeat('_', length($2::text) + 1) || $1::text)::name::text, length($2::text) + 2)
        || '_' || $2::text)::name
2319 pg_encoding_max_length(int4) IMMUTABLE int4
    AS SELECT CASE WHEN $1 IN (4, 6, 7, 39) THEN 4 WHEN $1 IN (1, 2, 3, 5, 40) THEN 3 WHEN $1 BETWEEN 35 AND 41 THEN 2
        WHEN $1 BETWEEN 0 AND 34 THEN 1 END
13209 _pg_index_position(oid, int2) STABLE int4
    AS SELECT array_position(indkey::int2[], $2) + 1 FROM pg_index WHERE indexrelid = $1
13212 _pg_char_max_length(typid oid, typmod int4) IMMUTABLE int4
    AS SELECT nullif($2, -1) - CASE WHEN $1 IN (1042, 1043) THEN 4 WHEN $1 IN (1560, 1562) THEN 0 END
13213 _pg_char_octet_length(typid oid, typmod int4) IMMUTABLE int4
    AS SELECT CASE WHEN $1 IN (25, 1042, 1043) THEN coalesce(4 * (nullif($2, -1) - 4), 1 << 30) END
13215 _pg_numeric_precision(typid oid, typmod int4) IMMUTABLE int4
    AS SELECT CASE WHEN $1 = 1700 THEN (nullif($2, -1) - 4) / 65536
        ELSE ('{16,32,64,24,53}'::int4[])[array_position('{21,23,20,700,701}'::oid[], $1)] END
13216 _pg_numeric_precision_radix(typid oid, typmod int4) IMMUTABLE int4
    AS SELECT CASE WHEN $1 = 1700 THEN 10 WHEN $1 IN (20, 21, 23, 700, 701) THEN 2 END
13217 _pg_numeric_scale(typid oid, typmod int4) IMMUTABLE int4
    AS SELECT CASE WHEN $1 = 1700 THEN (nullif($2, -1) - 4) % 65536 WHEN $1 IN (20, 21, 23) THEN 0 END
13218 _pg_datetime_precision(typid oid, typmod int4) IMMUTABLE int4
    AS SELECT CASE WHEN $1 = 1082 THEN 0 WHEN $1 IN (1083, 1114, 1184, 1186, 1266) THEN least($2 & 65535, 6) END
13219 _pg_interval_type(typid oid, mod int4) STABLE text
    AS SELECT CASE WHEN $1 = 1186 THEN upper(substring(format_type($1, $2), ' (.*)')) END

-- Cumulative statistics. A backend's ID is its process ID.
1936 pg_stat_get_backend_idset() STABLE SETOF int4 AS SELECT pid FROM pg_stat_activity
1937 pg_stat_get_backend_pid(int4) STABLE int4 AS SELECT pid FROM pg_stat_activity WHERE pid = $1
1938 pg_stat_get_backend_dbid(int4) STABLE oid AS SELECT datid FROM pg_stat_activity WHERE pid = $1
1939 pg_stat_get_backend_userid(int4) STABLE oid AS SELECT usesysid FROM pg_stat_activity WHERE pid = $1
1940 pg_stat_get_backend_activity(int4) STABLE text AS SELECT query FROM pg_stat_activity WHERE pid = $1
2094 pg_stat_get_backend_activity_start(int4) STABLE timestamptz
    AS SELECT query_start FROM pg_stat_activity WHERE pid = $1
2857 pg_stat_get_backend_xact_start(int4) STABLE timestamptz AS SELECT xact_start FROM pg_stat_activity WHERE pid = $1
1391 pg_stat_get_backend_start(int4) STABLE timestamptz AS SELECT backend_start FROM pg_stat_activity WHERE pid = $1
1392 pg_stat_get_backend_client_addr(int4) STABLE inet AS SELECT client_addr FROM pg_stat_activity WHERE pid = $1
1393 pg_stat_get_backend_client_port(int4) STABLE int4 AS SELECT client_port FROM pg_stat_activity WHERE pid = $1
2853 pg_stat_get_backend_wait_event(int4) STABLE text AS SELECT wait_event FROM pg_stat_activity WHERE pid = $1
2788 pg_stat_get_backend_wait_event_type(int4) STABLE text
    AS SELECT wait_event_type FROM pg_stat_activity WHERE pid = $1
2758 pg_stat_get_db_tuples_returned(oid) STABLE int8
    AS SELECT coalesce(max(tup_returned), 0) FROM pg_stat_database WHERE datid = $1
2759 pg_stat_get_db_tuples_fetched(oid) STABLE int8
    AS SELECT coalesce(max(tup_fetched), 0) FROM pg_stat_database WHERE datid = $1
2760 pg_stat_get_db_tuples_inserted(oid) STABLE int8
    AS SELECT coalesce(max(tup_inserted), 0) FROM pg_stat_database WHERE datid = $1
2761 pg_stat_get_db_tuples_updated(oid) STABLE int8
    AS SELECT coalesce(max(tup_updated), 0) FROM pg_stat_database WHERE datid = $1
2762 pg_stat_get_db_tuples_deleted(oid) STABLE int8
    AS SELECT coalesce(max(tup_deleted), 0) FROM pg_stat_database WHERE datid = $1
3152 pg_stat_get_db_deadlocks(oid) STABLE int8
    AS SELECT coalesce(max(deadlocks), 0) FROM pg_stat_database WHERE datid = $1
3151 pg_stat_get_db_temp_bytes(oid) STABLE int8
    AS SELECT coalesce(max(temp_bytes), 0) FROM pg_stat_database WHERE datid = $1
3150 pg_stat_get_db_temp_files(oid) STABLE int8
    AS SELECT coalesce(max(temp_files), 0) FROM pg_stat_database WHERE datid = $1
1945 pg_stat_get_db_blocks_hit(oid) STABLE int8
    AS SELECT coalesce(max(blks_hit), 0) FROM pg_stat_database WHERE datid = $1
1944 pg_stat_get_db_blocks_fetched(oid) STABLE int8
    AS SELECT coalesce(max(blks_read + blks_hit), 0) FROM pg_stat_database WHERE datid = $1
3074 pg_stat_get_db_stat_reset_time(oid) STABLE timestamptz
    AS SELECT stats_reset FROM pg_stat_database WHERE datid = $1
2879 pg_stat_get_dead_tuples(oid) STABLE int8
    AS SELECT coalesce(max(n_dead_tup), 0) FROM pg_stat_all_tables WHERE relid = $1
1972 pg_stat_get_tuples_hot_updated(oid) STABLE int8
    AS SELECT coalesce(max(n_tup_hot_upd), 0) FROM pg_stat_all_tables WHERE relid = $1
1929 pg_stat_get_tuples_returned(oid) STABLE int8
    AS SELECT coalesce((SELECT seq_tup_read FROM pg_stat_all_tables WHERE relid = $1),
        (SELECT idx_tup_read FROM pg_stat_all_indexes WHERE indexrelid = $1), 0)
1930 pg_stat_get_tuples_fetched(oid) STABLE int8
    AS SELECT coalesce(max(idx_tup_fetch), 0) FROM pg_stat_all_indexes WHERE indexrelid = $1
2781 pg_stat_get_last_vacuum_time(oid) STABLE timestamptz
    AS SELECT last_vacuum FROM pg_stat_all_tables WHERE relid = $1
2782 pg_stat_get_last_autovacuum_time(oid) STABLE timestamptz
    AS SELECT last_autovacuum FROM pg_stat_all_tables WHERE relid = $1
2783 pg_stat_get_last_analyze_time(oid) STABLE timestamptz
    AS SELECT last_analyze FROM pg_stat_all_tables WHERE relid = $1
2784 pg_stat_get_last_autoanalyze_time(oid) STABLE timestamptz
    AS SELECT last_autoanalyze FROM pg_stat_all_tables WHERE relid = $1

-- Objects. Each extension has one version, and so no update paths.
3084 pg_extension_update_paths(name name) STABLE SETOF (source text, target text, path text)
    AS SELECT ''::text, ''::text, ''::text WHERE false
6315 pg_basetype(regtype) STABLE regtype
    AS DECLARE
        base oid := (SELECT typbasetype FROM pg_type WHERE oid = $1::oid);
    BEGIN
        RETURN CASE WHEN base = 0 THEN $1 ELSE pg_basetype(base) END;
    END
3954 pg_get_object_address(type text, object_names _text, object_args _text) STABLE (classid oid, objid oid, objsubid int4)
    AS DECLARE
        catalog text := CASE
            WHEN $1 ~ '^((table|(materialized )?view)( column)?|index|sequence)$' THEN 'class'
            WHEN $1 IN ('function', 'procedure', 'aggregate') THEN 'proc'
            WHEN $1 IN ('table constraint', 'domain constraint') THEN 'constraint'
            WHEN $1 IN ('cast', 'collation', 'database', 'event trigger', 'extension', 'language', 'operator', 'policy',
                'publication', 'subscription', 'tablespace', 'trigger', 'type') THEN replace($1, ' ', '_')
            ELSE '{"schema": "namespace", "role": "authid", "default value": "attrdef", "rule": "rewrite",
                "statistics object": "statistic_ext", "access method": "am", "server": "foreign_server",
                "foreign-data wrapper": "foreign_data_wrapper", "large object": "largeobject"}'::json ->> $1 END;
        -- The column with the name of an object that is in no schema.
        key text := '{"am": "amname", "database": "datname", "event_trigger": "evtname", "extension": "extname",
            "foreign_data_wrapper": "fdwname", "foreign_server": "srvname", "language": "lanname",
            "publication": "pubname", "subscription": "subname", "tablespace": "spcname"}'::json ->> catalog;
        is_column bool := $1 LIKE '% column';
        names text[] := object_names[:cardinality($2) - is_column::int4];
        qualified text := (SELECT string_agg(quote_ident(part), '.' ORDER BY n) FROM unnest(names) WITH ORDINALITY u (part, n));
    BEGIN
        IF cardinality(names) = 0 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'name list length must be at least ' || 1 + is_column::int4;
        ELSIF array_position($2 || $3, NULL) > 0 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'name or argument lists may not contain nulls';
        ELSIF cardinality($2) > 1 AND (key IS NOT NULL OR catalog IN ('authid', 'cast', 'largeobject', 'namespace', 'type')) THEN
            RAISE invalid_parameter_value USING MESSAGE = 'name list length must be exactly 1';
        ELSIF catalog IS NULL THEN
            RAISE feature_not_supported USING MESSAGE = format('object type "%s" is not supported', $1);
        END IF;
        classid := ('pg_catalog.pg_' || catalog)::regclass;
        objsubid := 0;
        CASE (CASE WHEN key IS NULL THEN catalog ELSE '' END)
        WHEN '' THEN EXECUTE format('SELECT oid FROM %s WHERE %I = $1', classid::regclass, key) INTO objid USING names[1];
        WHEN 'namespace' THEN objid := qualified::regnamespace;
        WHEN 'largeobject' THEN
            objid := names[1];
            objid := (SELECT oid FROM pg_largeobject_metadata WHERE oid = objid);
        WHEN 'class' THEN objid := qualified::regclass;
        WHEN 'type' THEN objid := names[1]::regtype;
        WHEN 'authid' THEN objid := qualified::regrole;
        WHEN 'proc' THEN objid := (qualified || '(' || array_to_string($3::regtype[], ',') || ')')::regprocedure;
        WHEN 'cast' THEN
            objid := (SELECT oid FROM pg_cast WHERE castsource = names[1]::regtype AND casttarget = object_args[1]::regtype);
        ELSE
            EXECUTE format('SELECT o.oid FROM %s o, pg_identify_object_as_address($1, o.oid, 0) a
                WHERE a.type = $2 AND a.object_args = $4 AND (a.object_names = $3
                    OR a.object_names[2:] = $3 AND a.object_names[1] = ANY ($5))
                ORDER BY array_position($5, a.object_names[1])', classid::regclass)
                INTO objid USING classid, $1, $2, $3, current_schemas(true)::text[];
        END CASE;
        IF is_column THEN
            objsubid := (SELECT attnum FROM pg_attribute WHERE attrelid = objid AND attname = object_names[cardinality($2)]);
        END IF;
        IF objid IS NULL OR objsubid IS NULL THEN
            RAISE undefined_object USING MESSAGE = format('%s "%s" does not exist', $1, array_to_string($2, '.'));
        ELSIF catalog IN ('class', 'proc') AND (SELECT i.type FROM pg_identify_object(classid, objid, objsubid) i) <> $1 THEN
            RAISE wrong_object_type USING MESSAGE = format('"%s" is not of type %s', qualified, $1);
        END IF;
    END

-- Input validation, from PostgreSQL 16.
6211 pg_input_error_info(value text, type_name text) STABLE (message text, detail text, hint text, sql_error_code text)
    AS BEGIN
        -- The name becomes part of a statement.
        IF $2::regtype IS NULL OR $2 !~ '^([\w\s.\[\]]|"[^"]+"|\([-\d\s,]+\))+$' THEN
            RAISE syntax_error USING MESSAGE = 'invalid type name "' || $2 || '"';
        END IF;
        BEGIN
            EXECUTE pg_catalog.format('SELECT %L::%s', $1, $2);
            -- A cast truncates a string that is too long.
            IF (SELECT typcategory IN ('S', 'V', 'A') FROM pg_type WHERE oid = $2::regtype::oid) THEN
                EXECUTE 'SELECT v FROM "pg_catalog".json_to_record($1) AS r (v ' || $2 || ')'
                    USING pg_catalog.json_build_object('v', $1);
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            RAISE;
        WHEN data_exception OR integrity_constraint_violation OR syntax_error_or_access_rule_violation THEN
            GET STACKED DIAGNOSTICS message = MESSAGE_TEXT, detail = PG_EXCEPTION_DETAIL, hint = PG_EXCEPTION_HINT,
                sql_error_code = RETURNED_SQLSTATE;
            detail := nullif(detail, '');
            hint := nullif(hint, '');
        END;
    END
6210 pg_input_is_valid(text, text) STABLE bool
    AS BEGIN RETURN (pg_catalog.pg_input_error_info($1, $2)).sql_error_code IS NULL; END
