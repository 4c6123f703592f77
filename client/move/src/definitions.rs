//! Drops, grants and changed definitions on the source of a move.
//!
//! PostgreSQL and Cairn may print one definition differently, and the user may have edited Cairn's schema. Each side is
//! therefore compared with its own *baseline*: what has changed on the source must also have changed on the target.

use std::collections::{BTreeMap, BTreeSet};

use cairn_client::{Result, quote_literal};
use cairn_subscriber::sql::{self, USER_SCHEMA};

use crate::apply_role::NAME_PATTERN;
use crate::database::{Database, relations};
use crate::{Link, digest, fence, inventory, roles};

const ROWS_PER_INSERT: usize = 500;

/// Digests by the description of an object, or of one of its aspects.
pub(crate) type Definitions = BTreeMap<String, String>;

/// Reads all definitions of a database.
pub(crate) fn read(database: &mut Database) -> Result<Definitions> {
    let (relations, fence) = (relations(), fence::NAME);
    let schemas = format!("(SELECT * FROM pg_namespace n WHERE {USER_SCHEMA} AND n.nspname <> '{fence}') n");
    let routines = format!(
        "pg_proc p JOIN {schemas} ON n.oid = pronamespace
        WHERE p.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 1255 AND deptype IN ('e', 'i'))"
    );
    let roles = roles::catalog(database)?;
    let queries = format!(
        "SELECT 'the definition of ' || c.name, concat_ws(' ', c.relrowsecurity, c.relforcerowsecurity,
                CASE WHEN c.relkind IN ('v', 'm') THEN concat(pg_get_viewdef(c.oid), c.reloptions)
                    WHEN c.relkind IN ('i', 'I') THEN pg_get_indexdef(c.oid) END,
                pg_get_expr(c.relpartbound, c.oid), seqincrement, seqmin, seqmax, seqcycle)
            FROM {relations} LEFT JOIN pg_sequence ON seqrelid = c.oid;
        SELECT format('default of %s.%I', c.name, attname), pg_get_expr(adbin, adrelid) FROM {relations}
            JOIN pg_attrdef ON adrelid = c.oid JOIN pg_attribute ON attrelid = adrelid AND attnum = adnum;
        SELECT format('the identity of %s.%I', c.name, attname), attidentity FROM {relations}
            JOIN pg_attribute ON attrelid = c.oid WHERE attidentity IN ('a', 'd') AND NOT c.relispartition;
        SELECT format('constraint %I on %s', conname, c.name), pg_get_constraintdef(k.oid) FROM {relations}
            JOIN pg_constraint k ON conrelid = c.oid WHERE contype <> 'n' AND conparentid = 0;
        SELECT format('trigger %I on %s', tgname, c.name), concat(pg_get_triggerdef(t.oid), tgenabled) FROM {relations}
            JOIN pg_trigger t ON tgrelid = c.oid WHERE NOT tgisinternal AND tgname <> '{fence}';
        SELECT format('policy %I on %I.%I', policyname, schemaname, tablename),
            ROW(permissive, roles, cmd, qual, with_check)::text FROM pg_policies;
        SELECT format('domain %s', t.oid::regtype), concat(typnotnull, typdefault, ARRAY(
                SELECT pg_get_constraintdef(k.oid) FROM pg_constraint k WHERE contypid = t.oid ORDER BY conname))
            FROM pg_type t JOIN {schemas} ON n.oid = typnamespace WHERE typtype = 'd';
        SELECT format('the definition of %s', p.oid::regprocedure), pg_get_functiondef(p.oid) FROM {routines}
            AND prokind <> 'a';
        SELECT format('role %I', rolname), ROW(rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin,
            rolreplication, rolbypassrls, rolconnlimit, rolpassword, rolvaliduntil)::text FROM {roles}
            WHERE rolname !~ '^pg_|{NAME_PATTERN}';
        SELECT format('the membership of %s in %s', member::regrole, roleid::regrole), bool_or(admin_option)
            FROM pg_auth_members WHERE member::regrole::text !~ '{NAME_PATTERN}' GROUP BY 1;
        SELECT 'the owner and privileges of ' || name, concat(owner::regrole, ARRAY(
                SELECT DISTINCT concat(grantee::regrole, privilege_type, is_grantable) COLLATE \"C\"
                FROM aclexplode(acl) WHERE grantee <> owner AND privilege_type <> 'MAINTAIN' ORDER BY 1))
            FROM (SELECT c.name, c.relowner, c.relacl FROM {relations} WHERE c.relkind NOT IN ('i', 'I', 'c')
                UNION ALL SELECT format('%s.%I', c.name, attname), c.relowner, attacl FROM {relations}
                    JOIN pg_attribute ON attrelid = c.oid WHERE cardinality(attacl) > 0 AND NOT attisdropped
                UNION ALL SELECT format('schema %I', nspname), nspowner, nspacl FROM {schemas}
                UNION ALL SELECT p.oid::regprocedure::text, proowner, coalesce(proacl, acldefault('f', proowner))
                    FROM {routines}
                UNION ALL SELECT format('future objects (%s) of %s in schema %s', defaclobjtype, defaclrole::regrole,
                    defaclnamespace::regnamespace), defaclrole, defaclacl FROM pg_default_acl
            ) objects (name, owner, acl)"
    );
    let mut rows: Vec<[String; 2]> =
        inventory::objects(database)?.into_iter().map(|object| [object, String::new()]).collect();
    rows.extend(database.rows::<2>(&queries, &[])?);
    let mut definitions = Definitions::new();
    for [name, text] in rows {
        definitions.insert(name, digest(&text));
    }
    Ok(definitions)
}

impl Link {
    /// Replaces the baseline in the target's open transaction, or in one of its own.
    pub(crate) fn record_definitions(&mut self, oid: &str, source: &Definitions) -> Result<()> {
        let (target, oid) = (read(&mut self.target)?, quote_literal(oid));
        let row = |(name, own): (&String, &String)| {
            let other = target.get(name).map_or("", String::as_str);
            format!("({oid}, 'definition', {}, '{own} {other}')", quote_literal(name))
        };
        let mut statements = format!("DELETE FROM pg_subscriber.baseline WHERE id = {oid} AND kind = 'definition'");
        for rows in source.iter().map(row).collect::<Vec<String>>().chunks(ROWS_PER_INSERT) {
            statements += "; INSERT INTO pg_subscriber.baseline VALUES ";
            statements += &sql::list(rows);
        }
        self.target.execute(&statements)
    }

    /// Describes the changes of the source that the target lacks. Returns `None` if the source equals its baseline.
    pub(crate) fn unrepeated_changes(&mut self, oid: &str, source: &Definitions) -> Result<Option<Vec<String>>> {
        let query = "SELECT name, split_part(value, ' ', 1), split_part(value, ' ', 2) FROM pg_subscriber.baseline
            WHERE id = $1 AND kind = 'definition'";
        let (mut old_source, mut old_target) = (Definitions::new(), Definitions::new());
        for [name, own, other] in self.target.rows::<3>(query, &[oid])? {
            if !other.is_empty() {
                old_target.insert(name.clone(), other);
            }
            old_source.insert(name, own);
        }
        if old_source == *source {
            return Ok(None);
        } else if old_source.is_empty() {
            // The user has deleted the baseline in order to accept the differences.
            return Ok(Some(Vec::new()));
        }
        let (target, mut problems) = (read(&mut self.target)?, Vec::new());
        for name in source.keys().chain(old_source.keys()).collect::<BTreeSet<&String>>() {
            let (before, target_before) = (old_source.get(name), old_target.get(name));
            // Both servers print privileges alike.
            let must_be_equal = name.starts_with("the owner and privileges") && before == target_before;
            match (source.get(name), target.get(name)) {
                (now, target_now) if now == before || now == target_now => {}
                (None, _) => problems.push(format!("{} still has {name}", self.target)),
                // The move has left the object out.
                (_, None) if before.is_some() && target_before.is_none() => {}
                (_, None) => problems.push(format!("{} lacks {name}", self.target)),
                (_, target_now) if must_be_equal || target_now == target_before => {
                    problems.push(format!("{} lacks a change to {name}", self.target));
                }
                _ => self.print(format!("warning: both sides have changed {name}, but print it differently")),
            }
        }
        Ok(Some(problems))
    }
}
