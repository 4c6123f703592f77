-- The plugins of one database. This is a stored format: see docs/formats/plugins.md.
SET LOCAL search_path = pg_catalog;
SET LOCAL default_table_access_method = memtx;
CREATE SCHEMA cairn_plugin;
COMMENT ON SCHEMA cairn_plugin IS 'Plugins, format 1';

CREATE TABLE cairn_plugin.files (
    plugin text, version text, path text, piece int, bytes bytea NOT NULL,
    PRIMARY KEY (plugin, version, path, piece)
);
CREATE TABLE cairn_plugin.versions (
    plugin text, version text, enabled boolean NOT NULL, linked boolean NOT NULL, digest text NOT NULL,
    manifest jsonb NOT NULL, tiers jsonb NOT NULL, config jsonb NOT NULL,
    PRIMARY KEY (plugin, version)
);
CREATE TABLE cairn_plugin.migrations (
    plugin text, number int, path text NOT NULL, hash text NOT NULL, down text NOT NULL,
    PRIMARY KEY (plugin, number)
);
CREATE TABLE cairn_plugin.jobs (plugin text, job text, last_run timestamptz NOT NULL, PRIMARY KEY (plugin, job));

CREATE FUNCTION cairn_plugin.read_status() RETURNS TABLE (
    plugin text, version text, service text, instance text, tier text, state text, calls bigint, failures bigint,
    run_seconds float8, peak_memory_bytes bigint, counters jsonb, last_error text
) LANGUAGE plugin AS 'cairn.status';
CREATE VIEW cairn_plugin.status AS SELECT * FROM cairn_plugin.read_status();

-- These replace the empty system relations of the same names.
CREATE VIEW cairn_plugin._pico_plugin AS
SELECT plugin AS name, enabled,
    (SELECT coalesce(json_agg(s ->> 'name'), '[]') FROM jsonb_array_elements(manifest -> 'services') s) AS services,
    version, manifest ->> 'description' AS description, (manifest -> 'migration')::json AS migration_list
FROM cairn_plugin.versions;

CREATE VIEW cairn_plugin._pico_service AS
SELECT plugin AS plugin_name, s ->> 'name' AS name, version, coalesce(tiers -> (s ->> 'name'), '[]')::json AS tiers,
    s ->> 'description' AS description
FROM cairn_plugin.versions, jsonb_array_elements(manifest -> 'services') s;

CREATE VIEW cairn_plugin._pico_service_route AS
SELECT plugin AS plugin_name, version AS plugin_version, service AS service_name, instance AS instance_name,
    state <> 'running' AS poison
FROM cairn_plugin.status WHERE service IS NOT NULL AND state <> 'stopped';

CREATE VIEW cairn_plugin._pico_plugin_migration AS
SELECT plugin AS plugin_name, path AS migration_file, hash FROM cairn_plugin.migrations;

CREATE VIEW cairn_plugin._pico_plugin_config AS
SELECT plugin, version, section.key AS entity, setting.key, setting.value::json AS value
FROM cairn_plugin.versions, jsonb_each(config) section, jsonb_each(section.value) setting;

-- Default privileges must not open the tables, and settings may contain secrets.
REVOKE ALL ON ALL TABLES IN SCHEMA cairn_plugin FROM PUBLIC;
DO $$
DECLARE
    other text;
BEGIN
    FOR other IN SELECT DISTINCT grantee FROM information_schema.table_privileges
        WHERE table_schema = 'cairn_plugin' AND grantee <> grantor
    LOOP
        EXECUTE format('REVOKE ALL ON ALL TABLES IN SCHEMA cairn_plugin FROM %I', other);
    END LOOP;
END $$;
GRANT USAGE ON SCHEMA cairn_plugin TO PUBLIC;
GRANT SELECT ON cairn_plugin.status, cairn_plugin._pico_plugin, cairn_plugin._pico_service,
    cairn_plugin._pico_service_route, cairn_plugin._pico_plugin_migration TO PUBLIC;
