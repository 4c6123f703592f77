//! The role as which PostgreSQL 15 applies Cairn's changes after a switch.
//!
//! Later versions apply each row as its table's owner. Version 15 runs the code of all tables as the subscription's
//! owner. If an ordinary role controls any such code, the subscription therefore passes to a role that has only the
//! privileges of the tables' owners. That is safe if the controlling role has those privileges too. Ordinary roles can
//! then run no DDL, so they can neither add code nor alter the subscription.

use cairn_client::Result;
use cairn_subscriber::sql;

use crate::Kind;
use crate::database::{Database, relations};

/// Matches the names of these roles. They end with the OID of their database.
pub(crate) const NAME_PATTERN: &str = "^cairn_move_[0-9]+$";
const NAME: &str = "SELECT 'cairn_move_' || oid FROM pg_database WHERE datname = current_database()";

/// Whether the function `p` can neither run SQL nor use the privileges of its caller.
const IS_HARMLESS: &str = "has_function_privilege('public', p.oid, 'EXECUTE')
    AND (p.oid < 16384 OR p.prolang IN (SELECT oid FROM pg_language WHERE lanname IN ('c', 'internal')))
    AND CASE p.provolatile WHEN 'i' THEN true
        WHEN 's' THEN p.oid < 16384 AND p.proname !~ '^pg_|_to_xml|^current_setting$'
        ELSE p.proname ~ '^(nextval|clock_timestamp|timeofday|random|gen_random_uuid|uuid_generate_v(1|1mc|4))$' END";

/// Whether the owner of the table `c` may do all that the apply worker does.
pub(crate) const OWNER_MAY_APPLY: &str = "has_schema_privilege(c.relowner, c.relnamespace, 'USAGE') AND (
    SELECT bool_and(has_table_privilege(c.relowner, c.oid, privilege))
    FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE', 'TRUNCATE']) privilege)";

/// Whether policies apply to the owner of the table `c`. The apply worker refuses such a table.
const RESTRICTS_OWNER: &str = "c.relkind = 'r' AND c.relrowsecurity AND c.relforcerowsecurity
    AND c.relowner IN (SELECT oid FROM pg_roles WHERE NOT rolsuper AND NOT rolbypassrls)";

/// Returns whether a database applies a subscription as the subscription's owner.
pub(crate) fn is_needed_by(database: &Database) -> bool {
    !database.is_cairn && database.is_superuser && sql::major_version(&database.connection) < 16
}

/// Lists the code that applying a change can reach and that an ordinary role controls. Each row has the object, a
/// function that it calls and the role, and then a table on which that role lacks privileges, if there is one.
pub(crate) fn user_code(database: &mut Database) -> Result<Vec<[String; 4]>> {
    let relations = relations();
    // Defaults count, because they fill a column that has been dropped on Cairn.
    let query = format!(
        "WITH code (name, owner, tree) AS (
            SELECT 'table ' || c.name, c.relowner, tree FROM {relations}, LATERAL (
                SELECT conbin::text FROM pg_constraint WHERE conrelid = c.oid
                UNION ALL SELECT concat(indexprs, indpred) FROM pg_index WHERE indrelid = c.oid
                UNION ALL SELECT adbin::text FROM pg_attrdef WHERE adrelid = c.oid
                UNION ALL SELECT partexprs::text FROM pg_partitioned_table WHERE partrelid = c.oid
                UNION ALL SELECT concat(':funcid ', tgfoid, tgqual) FROM pg_trigger
                    WHERE tgrelid = c.oid AND tgenabled IN ('A', 'R') AND NOT tgisinternal
            ) e (tree) WHERE c.relkind IN ('r', 'p')
            UNION ALL SELECT 'type ' || t.oid::regtype, typowner, concat(typdefaultbin,
                ARRAY(SELECT conbin::text FROM pg_constraint WHERE contypid = t.oid),
                (SELECT ':funcid ' || rngsubdiff::oid FROM pg_range WHERE rngtypid = t.oid))
            FROM pg_type t WHERE typtype IN ('d', 'r')
        ), controlled AS (
            SELECT name, min(p.oid::regprocedure::text) AS function, controller
            FROM code, regexp_matches(tree, ':(?:op)?funcid ([0-9]+)', 'g') call, pg_proc p,
                unnest(ARRAY[owner, p.proowner]) controller
            WHERE p.oid = call[1]::oid AND NOT ({IS_HARMLESS})
                AND NOT EXISTS (SELECT FROM pg_roles r WHERE rolsuper AND pg_has_role(controller, r.oid, 'MEMBER'))
            GROUP BY name, controller
        ), roles AS MATERIALIZED (
            SELECT controller, (SELECT min(c.name) FROM {relations} WHERE c.relkind = 'r'
                AND NOT (pg_has_role(controller, c.relowner, 'USAGE') AND {OWNER_MAY_APPLY})) AS other
            FROM controlled GROUP BY controller
        )
        SELECT name, function, controller::regrole, other FROM controlled JOIN roles USING (controller) ORDER BY 1, 3"
    );
    database.rows(&query, &[])
}

/// Describes the tables and the code for which the way back would have no suitable role.
pub(crate) fn problems(database: &mut Database) -> Result<Vec<String>> {
    if database.is_cairn {
        return Ok(Vec::new());
    } else if !is_needed_by(database) {
        let describe = |table: String| {
            format!(
                "table {table} forces row-level security on its owner, as whom PostgreSQL would apply changes after the \
                 switch: run ALTER TABLE {table} NO FORCE ROW LEVEL SECURITY, or give the owner BYPASSRLS"
            )
        };
        return Ok(database.relations_where(RESTRICTS_OWNER)?.into_iter().map(describe).collect());
    }
    let describe = |[object, function, role, other]: [String; 4]| {
        format!(
            "{object} calls {function}, which role {role} controls, and after the switch PostgreSQL 15 would run it \
             with privileges on table {other} that the role lacks: make {role} the owner of every table, with all \
             privileges, or give {object} and its functions to a superuser"
        )
    };
    Ok(user_code(database)?.into_iter().filter(|[.., other]| !other.is_empty()).map(describe).collect())
}

/// Takes the superuser's privileges from the subscription, if it would run the code of an ordinary role.
pub(crate) fn assign(database: &mut Database) -> Result<()> {
    if user_code(database)?.is_empty() {
        return Ok(());
    }
    let (role, tables) = (database.value(NAME, &[])?, format!("{} WHERE c.relkind = 'r'", relations()));
    let owners = database.column(&format!("SELECT DISTINCT c.relowner::regrole FROM {tables}"), &[])?;
    let grants: String = owners.iter().map(|owner| format!("GRANT {owner} TO {role};")).collect();
    // The worker refuses a table whose policies apply to it. An owner could lift them anyway.
    let forced = database.column(&format!("SELECT 1 FROM {tables} AND c.relforcerowsecurity"), &[])?;
    let bypass = if forced.is_empty() { "" } else { "BYPASSRLS" };
    // Only a superuser can become the owner. The connection limit refuses clients, but not workers.
    database.execute(&format!(
        "CREATE ROLE {role} SUPERUSER LOGIN CONNECTION LIMIT 0 {bypass}; {grants}
        ALTER SUBSCRIPTION {} OWNER TO {role}; ALTER ROLE {role} NOSUPERUSER",
        Kind::Move.name()
    ))?;
    if database.value("SELECT has_database_privilege($1::name, current_database(), 'CONNECT')", &[&role])? != "t" {
        database.execute(&format!("GRANT CONNECT ON DATABASE {} TO {role}", database.name))?;
    }
    Ok(())
}

/// Returns the statements that drop the role after its subscription, if it exists.
pub(crate) fn removal(database: &mut Database) -> Result<String> {
    let query =
        format!("SELECT format('DROP OWNED BY %I; DROP ROLE %1$I', rolname) FROM pg_roles WHERE rolname = ({NAME})");
    if is_needed_by(database) { database.value(&query, &[]) } else { Ok(String::new()) }
}
