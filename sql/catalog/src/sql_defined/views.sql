-- System views that are defined in SQL. mod.rs describes the format.

12085 pg_available_extension_versions(name name, version text, installed bool, superuser bool, trusted bool,
    relocatable bool, schema name, requires _name, comment text)
    AS SELECT name, default_version, installed_version IS NOT NULL, true, true, name <> 'plpgsql', CASE name WHEN
        'plpgsql' THEN 'pg_catalog' END, CASE name WHEN 'earthdistance' THEN '{cube}' END, comment
    FROM pg_available_extensions

12122 pg_timezone_abbrevs(abbrev text, utc_offset interval, is_dst bool)
    AS SELECT abbrev, timezone(abbrev, now()) - timezone('UTC', now()), is_dst FROM cairn_timezone_abbreviations()

12271 pg_stat_database_conflicts(datid oid, datname name, confl_tablespace int8, confl_lock int8, confl_snapshot int8,
    confl_bufferpin int8, confl_deadlock int8)
    AS SELECT oid, datname, 0, 0, 0, 0, 0 FROM pg_database

13255 check_constraint_routine_usage(constraint_catalog name, constraint_schema name, constraint_name name,
    specific_catalog name, specific_schema name, specific_name name)
    AS SELECT DISTINCT current_database(), cn.nspname, conname, current_database(), rn.nspname, nameconcatoid(r.proname,
        r.oid)
    FROM pg_depend JOIN pg_constraint c ON classid = 2606 AND c.oid = objid JOIN pg_namespace cn ON cn.oid =
        c.connamespace
    JOIN pg_proc r ON refclassid = 1255 AND r.oid = refobjid JOIN pg_namespace rn ON rn.oid = r.pronamespace
    WHERE contype = 'c' AND pg_has_role(r.proowner, 'USAGE')

13473 view_routine_usage(table_catalog name, table_schema name, table_name name, specific_catalog name,
    specific_schema name, specific_name name)
    AS SELECT DISTINCT current_database(), cn.nspname, relname, current_database(), rn.nspname, nameconcatoid(r.proname,
        r.oid)
    FROM pg_depend JOIN pg_rewrite w ON classid = 2618 AND w.oid = objid
    JOIN pg_class c ON c.oid = ev_class JOIN pg_namespace cn ON cn.oid = c.relnamespace
    JOIN pg_proc r ON refclassid = 1255 AND r.oid = refobjid JOIN pg_namespace rn ON rn.oid = r.pronamespace
    WHERE relkind = 'v' AND pg_has_role(r.proowner, 'USAGE')

13362 routine_routine_usage(specific_catalog name, specific_schema name, specific_name name, routine_catalog name,
    routine_schema name, routine_name name)
    AS SELECT DISTINCT current_database(), pn.nspname, nameconcatoid(p.proname, p.oid), current_database(), rn.nspname,
        nameconcatoid(r.proname, r.oid)
    FROM pg_depend JOIN pg_proc p ON classid = 1255 AND p.oid = objid JOIN pg_namespace pn ON pn.oid = p.pronamespace
    JOIN pg_proc r ON refclassid = 1255 AND r.oid = refobjid JOIN pg_namespace rn ON rn.oid = r.pronamespace
    WHERE p.prokind IN ('f', 'p') AND r.prokind IN ('f', 'p') AND pg_has_role(r.proowner, 'USAGE')

13372 routine_table_usage(specific_catalog name, specific_schema name, specific_name name, routine_catalog name,
    routine_schema name, routine_name name, table_catalog name, table_schema name, table_name name)
    AS SELECT DISTINCT current_database(), pn.nspname, nameconcatoid(p.proname, p.oid), current_database(), pn.nspname,
        proname, current_database(), cn.nspname, relname
    FROM pg_depend JOIN pg_proc p ON classid = 1255 AND p.oid = objid JOIN pg_namespace pn ON pn.oid = p.pronamespace
    JOIN pg_class c ON refclassid = 1259 AND c.oid = refobjid JOIN pg_namespace cn ON cn.oid = c.relnamespace
    WHERE relkind IN ('r', 'v', 'p') AND pg_has_role(relowner, 'USAGE')

13348 routine_column_usage(specific_catalog name, specific_schema name, specific_name name, routine_catalog name,
    routine_schema name, routine_name name, table_catalog name, table_schema name, table_name name, column_name name)
    AS SELECT DISTINCT current_database(), pn.nspname, nameconcatoid(p.proname, p.oid), current_database(), pn.nspname,
        proname, current_database(), cn.nspname, relname, attname
    FROM pg_depend JOIN pg_proc p ON classid = 1255 AND p.oid = objid JOIN pg_namespace pn ON pn.oid = p.pronamespace
    JOIN pg_class c ON refclassid = 1259 AND c.oid = refobjid JOIN pg_namespace cn ON cn.oid = c.relnamespace
    JOIN pg_attribute ON attrelid = c.oid AND attnum = refobjsubid
    WHERE relkind IN ('r', 'v', 'p') AND pg_has_role(relowner, 'USAGE')

13367 routine_sequence_usage(specific_catalog name, specific_schema name, specific_name name, routine_catalog name,
    routine_schema name, routine_name name, sequence_catalog name, sequence_schema name, sequence_name name)
    AS SELECT DISTINCT current_database(), pn.nspname, nameconcatoid(p.proname, p.oid), current_database(), pn.nspname,
        proname, current_database(), cn.nspname, relname
    FROM pg_depend JOIN pg_proc p ON classid = 1255 AND p.oid = objid JOIN pg_namespace pn ON pn.oid = p.pronamespace
    JOIN pg_class c ON refclassid = 1259 AND c.oid = refobjid JOIN pg_namespace cn ON cn.oid = c.relnamespace
    WHERE relkind = 'S' AND pg_has_role(relowner, 'USAGE')

13275 column_column_usage(table_catalog name, table_schema name, table_name name, column_name name,
    dependent_column name)
    AS SELECT current_database(), nspname, relname, used.attname, own.attname
    FROM pg_depend JOIN pg_attrdef d ON classid = 2604 AND d.oid = objid AND refobjid = adrelid AND deptype = 'n'
    JOIN pg_attribute own ON own.attrelid = adrelid AND own.attnum = adnum
    JOIN pg_attribute used ON used.attrelid = adrelid AND used.attnum = refobjsubid
    JOIN pg_class c ON c.oid = adrelid JOIN pg_namespace cn ON cn.oid = c.relnamespace
    WHERE pg_has_role(relowner, 'USAGE')

13463 user_defined_types(user_defined_type_catalog name, user_defined_type_schema name, user_defined_type_name name,
    user_defined_type_category varchar, is_instantiable varchar, is_final varchar, ordering_form varchar,
    ordering_category varchar, ordering_routine_catalog name, ordering_routine_schema name, ordering_routine_name name,
    reference_type varchar, data_type varchar, character_maximum_length int4, character_octet_length int4,
    character_set_catalog name, character_set_schema name, character_set_name name, collation_catalog name,
    collation_schema name, collation_name name, numeric_precision int4, numeric_precision_radix int4,
    numeric_scale int4, datetime_precision int4, interval_type varchar, interval_precision int4,
    source_dtd_identifier name, ref_dtd_identifier name)
    AS SELECT current_database(), nspname, relname, 'STRUCTURED', 'YES', NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL,
        NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL
    FROM pg_class c JOIN pg_namespace cn ON cn.oid = c.relnamespace
    WHERE relkind = 'c' AND (pg_has_role(relowner, 'USAGE') OR has_type_privilege(reltype, 'USAGE'))

13445 udt_privileges(grantor name, grantee name, udt_catalog name, udt_schema name, udt_name name,
    privilege_type varchar, is_grantable varchar)
    AS SELECT pg_get_userbyid(grantor), CASE grantee WHEN 0 THEN 'PUBLIC' ELSE pg_get_userbyid(grantee) END,
        current_database(), nspname, typname, 'TYPE USAGE',
    CASE WHEN is_grantable OR pg_has_role(nullif(grantee, 0), typowner, 'USAGE') THEN 'YES' ELSE 'NO' END
    FROM pg_type t JOIN pg_namespace tn ON tn.oid = t.typnamespace, aclexplode(coalesce(typacl, acldefault('T',
        typowner)))
    WHERE typtype = 'c' AND (grantee = 0 OR pg_has_role(grantor, 'USAGE') OR pg_has_role(nullif(grantee, 0), 'USAGE'))

13454 usage_privileges(grantor name, grantee name, object_catalog name, object_schema name, object_name name,
    object_type varchar, privilege_type varchar, is_grantable varchar)
    AS SELECT pg_get_userbyid(grantor), CASE grantee WHEN 0 THEN 'PUBLIC' ELSE pg_get_userbyid(grantee) END,
        current_database(), nspname, name, kind, privilege_type,
    CASE WHEN is_grantable OR pg_has_role(nullif(grantee, 0), owner, 'USAGE') THEN 'YES' ELSE 'NO' END
    FROM (SELECT typnamespace, typname, 'DOMAIN', typowner, coalesce(typacl, acldefault('T', typowner)) FROM pg_type
        WHERE typtype = 'd'
    UNION ALL SELECT relnamespace, relname, 'SEQUENCE', relowner, relacl FROM
        pg_class WHERE relkind = 'S'
    UNION ALL SELECT collnamespace, collname, 'COLLATION', collowner, ARRAY[makeaclitem(0, collowner, 'USAGE', false)]
        FROM pg_collation) o (namespace, name, kind, owner, acl)
    JOIN pg_namespace n ON n.oid = namespace, aclexplode(acl)
    WHERE privilege_type = 'USAGE' AND (grantee = 0 OR pg_has_role(grantor, 'USAGE') OR pg_has_role(nullif(grantee, 0),
        'USAGE'))

13450 role_udt_grants(grantor name, grantee name, udt_catalog name, udt_schema name, udt_name name,
    privilege_type varchar, is_grantable varchar)
    AS SELECT * FROM information_schema.udt_privileges
    WHERE ARRAY[grantor, grantee] && ARRAY(SELECT role_name FROM information_schema.enabled_roles)

13459 role_usage_grants(grantor name, grantee name, object_catalog name, object_schema name, object_name name,
    object_type varchar, privilege_type varchar, is_grantable varchar)
    AS SELECT * FROM information_schema.usage_privileges
    WHERE ARRAY[grantor, grantee] && ARRAY(SELECT role_name FROM information_schema.enabled_roles)

13488 data_type_privileges(object_catalog name, object_schema name, object_name name, object_type varchar,
    dtd_identifier name)
    AS SELECT udt_catalog, udt_schema, udt_name, 'USER-DEFINED TYPE', dtd_identifier FROM information_schema.attributes
    UNION ALL SELECT table_catalog, table_schema, table_name, 'TABLE', dtd_identifier FROM information_schema.columns
    UNION ALL SELECT domain_catalog, domain_schema, domain_name, 'DOMAIN', dtd_identifier FROM
        information_schema.domains
    UNION ALL SELECT specific_catalog, specific_schema, specific_name, 'ROUTINE', dtd_identifier FROM
        information_schema.parameters
    UNION ALL SELECT specific_catalog, specific_schema, specific_name, 'ROUTINE', dtd_identifier FROM
        information_schema.routines
