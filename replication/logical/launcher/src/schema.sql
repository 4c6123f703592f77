-- The subscriptions of one database. This is a stored format: see docs/formats/catalog.md.
CREATE SCHEMA pg_subscriber;
CREATE SEQUENCE pg_subscriber.next_id START 16384;

-- CREATE DATABASE copies these tables, so only the rows of the current database count.
CREATE TABLE pg_subscriber.subscription (
    id oid PRIMARY KEY, database oid NOT NULL, name text NOT NULL, version bigint NOT NULL, owner oid NOT NULL,
    enabled boolean NOT NULL, disable_on_error boolean NOT NULL, connection text NOT NULL,
    publications jsonb NOT NULL, options jsonb NOT NULL, skip text NOT NULL, UNIQUE (database, name)
);
CREATE TABLE pg_subscriber.progress (id oid PRIMARY KEY, worker bigint NOT NULL, position text NOT NULL);
CREATE TABLE pg_subscriber.relation (
    id oid, relid oid, state text NOT NULL, copied bigint NOT NULL DEFAULT 0, lsn text, PRIMARY KEY (id, relid)
);
CREATE TABLE pg_subscriber.status (
    id oid PRIMARY KEY, pid int, lag bigint, applied bigint NOT NULL DEFAULT 0, rejected bigint NOT NULL DEFAULT 0,
    apply_errors bigint NOT NULL DEFAULT 0, copy_errors bigint NOT NULL DEFAULT 0, error text,
    sent_at timestamptz, received_at timestamptz, version bigint
);
-- The objects that `cairn move` has left out, the state before `cairn copy --trial`, or a Kafka sink's producer ID.
CREATE TABLE pg_subscriber.baseline (id oid, kind text, name text, value text NOT NULL, PRIMARY KEY (id, kind, name));

CREATE VIEW pg_subscriber.overview AS
SELECT s.*, p.position, t.lag, t.applied, t.rejected, t.apply_errors, t.copy_errors, t.sent_at, t.received_at,
    CASE WHEN s.enabled AND t.version = s.version THEN t.pid END AS pid,
    CASE WHEN NOT s.enabled OR t.version = s.version THEN t.error END AS error,
    CASE WHEN s.connection LIKE 'kafka://%' THEN 'kafka' ELSE 'logical' END AS kind,
    substring(p.position FROM '^[0-9A-F]+/[0-9A-F]+$')::pg_lsn AS lsn,
    (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) AS shows_secrets
FROM pg_subscriber.subscription s JOIN pg_subscriber.progress p ON p.id = s.id
JOIN pg_subscriber.status t ON t.id = s.id
WHERE s.database = (SELECT oid FROM pg_database WHERE datname = current_database());

-- These replace the empty system relations of the same names. pg_dump reads `tableoid`, and cannot dump Kafka options.
CREATE VIEW pg_subscriber.pg_subscription AS
SELECT id AS oid, database AS subdbid, (CASE WHEN lsn > skip::pg_lsn THEN '0/0' ELSE skip END)::pg_lsn AS subskiplsn,
    name::name AS subname, owner AS subowner, enabled AS subenabled, false AS subbinary,
    coalesce((options ->> 'streaming')::boolean, false) AS substream, 'd'::"char" AS subtwophasestate,
    disable_on_error AS subdisableonerr, CASE WHEN shows_secrets THEN connection END AS subconninfo,
    nullif(options ->> 'slot_name', 'none')::name AS subslotname,
    coalesce(options ->> 'synchronous_commit', 'off') AS subsynccommit,
    ARRAY(SELECT jsonb_array_elements_text(publications)) AS subpublications, 6100::oid AS tableoid
FROM pg_subscriber.overview WHERE kind = 'logical' OR current_setting('application_name') <> 'pg_dump';

CREATE VIEW pg_subscriber.pg_subscription_rel AS
SELECT r.id AS srsubid, r.relid AS srrelid, replace(r.state, 'e', 'i')::"char" AS srsubstate, r.lsn::pg_lsn AS srsublsn
FROM pg_subscriber.relation r JOIN pg_subscriber.overview s ON s.id = r.id JOIN pg_class c ON c.oid = r.relid;

CREATE VIEW pg_subscriber.pg_stat_subscription AS
SELECT id AS subid, name::name AS subname, pid, NULL::oid AS relid, lsn AS received_lsn, sent_at AS last_msg_send_time,
    received_at AS last_msg_receipt_time, lsn AS latest_end_lsn, sent_at AS latest_end_time
FROM pg_subscriber.overview;

CREATE VIEW pg_subscriber.pg_stat_subscription_stats AS
SELECT id AS subid, name::name AS subname, apply_errors AS apply_error_count, copy_errors AS sync_error_count,
    NULL::timestamptz AS stats_reset
FROM pg_subscriber.overview;

CREATE VIEW pg_subscriber.pg_replication_origin AS
SELECT id AS roident, 'pg_' || id AS roname FROM pg_subscriber.overview WHERE kind = 'logical';

CREATE VIEW pg_subscriber.pg_replication_origin_status AS
SELECT id AS local_id, 'pg_' || id AS external_id, lsn AS remote_lsn, NULL::pg_lsn AS local_lsn
FROM pg_subscriber.overview WHERE kind = 'logical';

CREATE VIEW pg_subscriber.cairn_subscription AS
SELECT name, kind,
    CASE WHEN NOT enabled THEN 'disabled' WHEN error IS NOT NULL THEN 'failing' WHEN r.ready < r.total THEN 'copying'
        WHEN pid IS NULL THEN 'starting' ELSE 'following' END AS state,
    nullif(s.position, '') AS position, lag, applied, rejected, coalesce(r.total, 0) AS tables,
    coalesce(r.ready, 0) AS tables_copied, coalesce(r.copied, 0) AS rows_copied, apply_errors + copy_errors AS errors,
    CASE WHEN shows_secrets THEN error END AS last_error, received_at AS last_message_at,
    CASE WHEN shows_secrets THEN options::text END AS options
FROM pg_subscriber.overview s LEFT JOIN (
    SELECT r.id, count(*) AS total, count(*) FILTER (WHERE r.state = 'r') AS ready, sum(r.copied)::bigint AS copied
    FROM pg_subscriber.relation r JOIN pg_class c ON c.oid = r.relid GROUP BY r.id
) r ON r.id = s.id;

-- Default privileges must not open the schema. The binder reaches the views without USAGE on it.
DO $$
DECLARE
    other text;
BEGIN
    FOR other IN SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM pg_default_acl, aclexplode(defaclacl) WHERE grantee <> 10
    LOOP
        EXECUTE 'REVOKE ALL ON SCHEMA pg_subscriber FROM ' || other;
        EXECUTE 'REVOKE ALL ON ALL TABLES IN SCHEMA pg_subscriber FROM ' || other;
        EXECUTE 'REVOKE ALL ON SEQUENCE pg_subscriber.next_id FROM ' || other;
    END LOOP;
END $$;
GRANT SELECT ON pg_subscriber.pg_subscription, pg_subscriber.pg_subscription_rel, pg_subscriber.pg_stat_subscription,
    pg_subscriber.pg_stat_subscription_stats, pg_subscriber.pg_replication_origin,
    pg_subscriber.pg_replication_origin_status, pg_subscriber.cairn_subscription TO PUBLIC;
