//! What a move needs on PostgreSQL from a user who is not a superuser.

use cairn_client::Result;

use crate::Link;
use crate::apply_role::OWNER_MAY_APPLY;
use crate::database::{Database, relations};
use crate::fence::MAY_TERMINATE;

/// Describes the privileges that the user lacks.
pub(crate) fn problems(source: &mut Database) -> Result<Vec<String>> {
    if source.is_superuser {
        return Ok(Vec::new());
    }
    let relations = relations();
    // Amazon RDS grants a role in place of the attribute.
    let query = format!(
        "SELECT format('user %I cannot replicate: run ALTER ROLE %1$I REPLICATION, or on Amazon RDS GRANT \
                rds_replication TO %1$I', rolname)
            FROM pg_roles WHERE rolname = current_user AND NOT rolreplication
                AND NOT coalesce(pg_has_role(to_regrole('rds_replication')::oid, 'MEMBER'), false);
        SELECT format('role %s owns %s: run GRANT %1$s TO %3$I', owner::regrole, min(name), current_user)
            FROM (SELECT c.relowner, c.name FROM {relations} WHERE c.relkind IN ('r', 'p', 'S', 'm')
                UNION ALL SELECT datdba, 'the database' FROM pg_database WHERE datname = current_database()
            ) objects (owner, name) WHERE NOT pg_has_role(owner, 'USAGE') GROUP BY owner ORDER BY 1;
        SELECT format('the owner of table %s lacks privileges on it or its schema: grant them to %s', c.name,
                c.relowner::regrole)
            FROM {relations} WHERE c.relkind IN ('r', 'p')
                AND NOT ({OWNER_MAY_APPLY} AND has_table_privilege(c.relowner, c.oid, 'TRIGGER'));
        SELECT format('table %s forces row-level security on its owner, which would hide rows: run ALTER TABLE %1$s NO \
                FORCE ROW LEVEL SECURITY, or give %2$I BYPASSRLS', c.name, current_user)
            FROM {relations} WHERE c.relkind = 'r' AND c.relrowsecurity AND c.relforcerowsecurity
                AND NOT (SELECT rolbypassrls FROM pg_roles WHERE rolname = current_user)"
    );
    source.column(&query, &[])
}

impl Link {
    /// Names the roles whose sessions a switch cannot end.
    pub(crate) fn warn_of_lasting_sessions(&mut self) -> Result<()> {
        let query = format!(
            "SELECT format('the switch cannot end the sessions of %s, whose writes will fail instead: run GRANT \
                pg_signal_backend TO %I', string_agg(quote_ident(r.rolname), ', ' ORDER BY r.rolname), current_user)
            FROM pg_roles r WHERE r.rolcanlogin AND NOT r.rolsuper AND NOT ({MAY_TERMINATE}) HAVING count(*) > 0"
        );
        self.source.column(&query, &[])?.iter().for_each(|warning| self.print(format!("warning: {warning}")));
        Ok(())
    }
}
