//! What a schema dump lacks: roles with their passwords, the database's owner and privileges, and default settings.

use std::collections::HashSet;

use cairn_client::scanner::unquote;
use cairn_client::{Result, quote_identifier, quote_literal};
use cairn_subscriber::sql;

use crate::apply_role::NAME_PATTERN;
use crate::database::Database;
use crate::{Kind, Link, script};

/// Takes the FROM item `a` from [`catalog`]. With `$2` false, CREATEROLE is left out. Role `$3` has the password `$4`.
const ROLES: &str = "SELECT a.rolname, concat(format('CREATE ROLE %I', a.rolname),
        CASE WHEN a.rolcanlogin THEN ' LOGIN' END, CASE WHEN a.rolsuper THEN ' SUPERUSER' END,
        CASE WHEN NOT a.rolinherit THEN ' NOINHERIT' END, CASE WHEN a.rolcreaterole AND $2::text::boolean THEN ' CREATEROLE' END,
        CASE WHEN a.rolcreatedb THEN ' CREATEDB' END, CASE WHEN a.rolreplication THEN ' REPLICATION' END,
        CASE WHEN a.rolbypassrls THEN ' BYPASSRLS' END, ' CONNECTION LIMIT ' || a.rolconnlimit,
        ' VALID UNTIL ' || quote_literal(a.rolvaliduntil::text),
        CASE r.rolpassword WHEN 'ldap' THEN ' USING LDAP' ELSE ' PASSWORD ' || quote_literal(coalesce(
            nullif(a.rolpassword, '********'), CASE WHEN a.rolname = $3 THEN nullif($4, '') END)) END,
        format('; COMMENT ON ROLE %I IS ', a.rolname) || quote_literal(shobj_description(a.oid, 'pg_authid')))
    FROM {catalog} a JOIN pg_roles r ON r.oid = a.oid WHERE a.rolname !~ '^pg_' AND a.rolname !~ $1 ORDER BY a.oid";

/// Since PostgreSQL 16, a membership can confer nothing but the right to administer the role.
const MEMBERSHIPS: &str = "SELECT concat(format('GRANT %s TO %s', roleid::regrole, member::regrole),
        CASE WHEN admin_option THEN ' WITH ADMIN OPTION' END), roleid::regrole, member::regrole
    FROM pg_auth_members m WHERE member >= 16384 AND member::regrole::text !~ $1
        AND NOT to_jsonb(m) @> '{\"inherit_option\": false, \"set_option\": false}'";

/// The memberships that mean something else in Cairn, where each allows SET ROLE and follows the member's INHERIT.
const CHANGED_MEMBERSHIPS: &str = "SELECT DISTINCT format('%s in %s', member::regrole, roleid::regrole)
    FROM pg_auth_members m JOIN pg_roles r ON r.oid = member WHERE member >= 16384
        AND (to_jsonb(m) @> '{\"inherit_option\": true, \"set_option\": false}'
            OR to_jsonb(m) @> jsonb_build_object('inherit_option', NOT rolinherit, 'set_option', true))";

/// The privileges on the database of PUBLIC, and those that other roles have beyond them.
const PRIVILEGES: &str = "SELECT format(CASE WHEN has_database_privilege('public', current_database(), p)
        THEN 'GRANT %s ON DATABASE %s TO PUBLIC' ELSE 'REVOKE %s ON DATABASE %s FROM PUBLIC' END, p, $1::text)
    FROM unnest(ARRAY['CONNECT', 'CREATE', 'TEMPORARY']) p
    UNION ALL SELECT format('GRANT %s ON DATABASE %s TO %I', p, $1::text, r.rolname)
    FROM unnest(ARRAY['CONNECT', 'CREATE', 'TEMPORARY']) p, pg_roles r
    WHERE r.oid >= 16384 AND NOT r.rolsuper AND r.rolname !~ $2
        AND has_database_privilege(r.oid, current_database(), p)
        AND NOT has_database_privilege('public', current_database(), p)
        AND NOT EXISTS (SELECT FROM pg_auth_members m WHERE m.member = r.oid AND r.rolinherit
            AND has_database_privilege(m.roleid, current_database(), p))
    UNION ALL SELECT format('ALTER DATABASE %s OWNER TO %s', $1::text, datdba::regrole)
    FROM pg_database WHERE datname = current_database() AND datdba <> 10";

const SETTINGS: &str = "SELECT r.rolname, setdatabase, unnest(setconfig) FROM pg_db_role_setting
    LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase
    WHERE setdatabase = 0 OR datname = current_database() ORDER BY setdatabase";

/// Returns `pg_authid` if the user may read it, and otherwise the view that hides the passwords.
pub(crate) fn catalog(database: &mut Database) -> Result<&'static str> {
    let may_read = "SELECT has_table_privilege('pg_catalog.pg_authid', 'SELECT')";
    Ok(if database.is_superuser || database.value(may_read, &[])? == "t" { "pg_authid" } else { "pg_roles" })
}

/// Returns whether roles move with CREATEROLE. Since PostgreSQL 16 it allows less than in Cairn. A superuser must decide
/// about each such role, but the administrator of a hosted service is one, and cannot give the attribute up.
fn keeps_createrole(source: &Database) -> bool {
    source.is_superuser || sql::major_version(&source.connection) < 16
}

/// Statements for the target.
pub(crate) struct Globals {
    roles: Vec<String>,
    pub(crate) settings: Vec<String>,
}

impl Link {
    /// Roles that the target already has keep their attributes and passwords.
    pub(crate) fn read_globals(&mut self) -> Result<Globals> {
        let present: HashSet<String> = self.target.column("SELECT rolname FROM pg_roles", &[])?.into_iter().collect();
        let (source, database) = (&mut self.source, self.target.name.as_str());
        let (query, login) = (ROLES.replace("{catalog}", catalog(source)?), source.endpoint.config.clone());
        // The URL has the one password that is known without `pg_authid`.
        let password = login.password.as_deref().filter(|_| !source.is_superuser).unwrap_or_default();
        let all =
            source.rows::<2>(&query, &[NAME_PATTERN, &keeps_createrole(source).to_string(), &login.user, password])?;
        let missing = all.into_iter().filter(|[name, _]| !present.contains(name));
        let mut roles: Vec<String> = missing.map(|[_, create]| create).collect();
        let memberships = source.rows::<3>(MEMBERSHIPS, &[NAME_PATTERN])?.into_iter();
        roles.extend(memberships.filter(|[_, role, _]| !is_unknown(role, &present)).map(|[grant, ..]| grant));
        roles.extend(source.column(PRIVILEGES, &[database, NAME_PATTERN])?);
        let mut settings = Vec::new();
        for [role, scope, setting] in source.rows(SETTINGS, &[])? {
            let subject = match (role.is_empty(), scope == "0" && (self.kind == Kind::Copy || !present.contains(&role)))
            {
                (true, _) => format!("DATABASE {database}"),
                (false, true) => format!("ROLE {}", quote_identifier(&role)),
                (false, false) => format!("ROLE {} IN DATABASE {database}", quote_identifier(&role)),
            };
            let (name, value) = setting.split_once('=').unwrap_or_default();
            let value = if name == "search_path" { sql::literals(&schemas_of(value)) } else { quote_literal(value) };
            settings.push(format!("ALTER {subject} SET {} = {value}", quote_identifier(name)));
        }
        Ok(Globals { roles, settings })
    }

    /// Lists the roles that would gain privileges. Since PostgreSQL 16, CREATEROLE needs ADMIN OPTION on each role.
    pub(crate) fn widened_roles(&mut self) -> Result<Vec<String>> {
        if sql::major_version(&self.source.connection) < 16 || !keeps_createrole(&self.source) {
            return Ok(Vec::new());
        }
        let present = self.target.column("SELECT quote_ident(rolname) FROM pg_roles", &[])?;
        let creators = "SELECT quote_ident(rolname) FROM pg_roles WHERE rolcreaterole AND NOT rolsuper ORDER BY 1";
        let problem = |role: String| {
            format!(
                "role {role} has CREATEROLE, which in Cairn, as in PostgreSQL 15, lets it grant or alter every role but \
                 a superuser: run ALTER ROLE {role} NOCREATEROLE, or create the role in Cairn first"
            )
        };
        Ok(self.source.column(creators, &[])?.into_iter().filter(|role| !present.contains(role)).map(problem).collect())
    }

    /// Warns of the passwords, attributes and memberships that are not carried over.
    pub(crate) fn warn_of_roles(&mut self) -> Result<()> {
        let present: HashSet<String> = self.target.column("SELECT rolname FROM pg_roles", &[])?.into_iter().collect();
        let superusers = self.target.column("SELECT rolname FROM pg_roles WHERE rolsuper", &[])?;
        let query = format!(
            "SELECT rolname, CASE WHEN rolcanlogin THEN left(rolpassword, 3) END, rolcreaterole, rolsuper FROM {}
            WHERE rolname !~ '^pg_' AND rolname !~ $1 ORDER BY 1",
            catalog(&mut self.source)?
        );
        for [role, password, creates_roles, is_superuser] in self.source.rows(&query, &[NAME_PATTERN])? {
            let login = &self.source.endpoint.config;
            let is_known = role == login.user && login.password.is_some();
            let warn = |text: &str| self.print(format!("warning: role {role} {text}"));
            let remedy = "run ALTER ROLE ... PASSWORD in Cairn before the switch";
            if present.contains(&role) {
                if is_superuser == "f" && superusers.contains(&role) {
                    warn("is a superuser in Cairn, but not on PostgreSQL: its members can become superusers");
                }
                continue;
            } else if password == "md5" {
                warn(&format!("has an MD5 password, and Cairn accepts only SCRAM: {remedy}"));
            } else if password == "***" && !is_known {
                warn(&format!("moves without its password, which {} cannot read: {remedy}", login.user));
            }
            if creates_roles == "t" && !keeps_createrole(&self.source) {
                warn("moves without CREATEROLE, which in Cairn would let it alter every role but a superuser");
            }
        }
        for [_, role, member] in self.source.rows(MEMBERSHIPS, &[NAME_PATTERN])? {
            if is_unknown(&role, &present) {
                self.print(format!("warning: the membership of {member} in {role} is left out: Cairn lacks that role"));
            }
        }
        for membership in self.source.column(CHANGED_MEMBERSHIPS, &[])? {
            self.print(format!(
                "warning: the membership of {membership} loses its INHERIT and SET options: it allows SET ROLE, and \
                 the member's INHERIT attribute applies"
            ));
        }
        Ok(())
    }

    /// Loads globals and a schema in the target's open transaction. Returns the failures, and those of mere settings.
    pub(crate) fn load(&mut self, globals: &Globals, schema: &[String]) -> Result<(Vec<String>, Vec<String>)> {
        let (target, bar) = (&mut self.target, (self.console.progress_bar)("creating the schema"));
        let mut failures = script::load(target, &globals.roles, &|_, _| {})?;
        // The tables are empty. A constant in a definition must not run a domain's checks as the superuser.
        target.execute("SET LOCAL cairn.restoring = on")?;
        failures.extend(script::load(target, schema, &*bar)?);
        target.execute("SET LOCAL cairn.restoring = off")?;
        Ok((failures, script::load(target, &globals.settings, &|_, _| {})?))
    }
}

/// Returns whether a role is a predefined one that the target lacks.
fn is_unknown(role: &str, present: &HashSet<String>) -> bool {
    role.starts_with("pg_") && !present.contains(role)
}

/// Splits a stored search path.
fn schemas_of(path: &str) -> Vec<String> {
    let mut is_quoted = false;
    let names = path.split(|character: char| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    });
    let name = |text: &str| if text.starts_with('"') { unquote(text, "\"") } else { text.to_ascii_lowercase() };
    names.map(str::trim).map(name).collect()
}
