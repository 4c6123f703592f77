//! NOT VALID checks, which the source's rows may violate. As in `pg_restore`, they are added after the rows.
//!
//! Those of a domain wait for the switch, because an update sends the columns that it has not changed too. Meanwhile
//! the target's baseline has the statements that add them.

use std::collections::HashSet;

use cairn_client::Result;
use cairn_subscriber::sql::USER_SCHEMA;

use crate::database::{Database, relations};
use crate::{Kind, Link};

/// LIKE patterns for the statements that add constraints.
pub(crate) const ALL: &str = "ALTER %";
pub(crate) const OF_TABLES: &str = "ALTER TABLE %";

/// Returns the checks that meet a condition: the name in the baseline, the subject of ALTER, the quoted name, the
/// definition, the quoted comment, and whether the check is inherited.
fn constraints(database: &mut Database, condition: &str) -> Result<Vec<[String; 6]>> {
    let query = format!(
        "SELECT format('constraint %I on %s', conname, o.name), o.kind || o.name, quote_ident(conname),
            pg_get_constraintdef(k.oid), quote_nullable(obj_description(k.oid, 'pg_constraint')), coninhcount > 0
        FROM (SELECT c.oid, 0::oid, c.name, 'TABLE ' FROM {}
            UNION ALL SELECT 0::oid, t.oid, format('%I.%I', nspname, typname), 'DOMAIN ' FROM pg_type t
                JOIN pg_namespace n ON n.oid = typnamespace WHERE typtype = 'd' AND {USER_SCHEMA}
        ) o (relid, typid, name, kind)
        JOIN pg_constraint k ON conrelid = relid AND contypid = typid WHERE contype = 'c' AND {condition}",
        relations()
    );
    database.rows(&query, &[])
}

fn names(database: &mut Database) -> Result<HashSet<String>> {
    Ok(constraints(database, "true")?.into_iter().map(|[key, ..]| key).collect())
}

impl Link {
    /// Names the domains whose old values PostgreSQL would reject on the way back.
    pub(crate) fn warn_of_unvalidated_domains(&mut self) -> Result<()> {
        for [_, domain, name, ..] in constraints(&mut self.source, "NOT convalidated AND contypid <> 0")? {
            self.print(format!(
                "warning: the way back stops at an update of a row that violates constraint {name}: correct such rows, \
                 and run ALTER {domain} VALIDATE CONSTRAINT {name}"
            ));
        }
        Ok(())
    }

    /// Returns the subscription's OID if the target delays constraints. A live copy evaluates none.
    fn delaying_subscription(&mut self) -> Result<Option<String>> {
        let delays = self.kind == Kind::Move && self.target.is_cairn;
        Ok(if delays { self.subscription()?.map(|subscription| subscription.oid) } else { None })
    }

    /// Drops the constraints in the target's open transaction.
    pub(crate) fn delay_constraints(&mut self) -> Result<()> {
        let Some(oid) = self.delaying_subscription()? else { return Ok(()) };
        let on_source = names(&mut self.source)?;
        let mut drops = String::new();
        for [key, object, name, definition, comment, is_inherited] in constraints(&mut self.target, "NOT convalidated")?
        {
            if !on_source.contains(&key) {
                continue;
            }
            // The parent's statement also drops and adds an inherited constraint.
            let mut add = String::new();
            if is_inherited == "f" {
                drops += &format!("ALTER {object} DROP CONSTRAINT {name};");
                add = format!(
                    "ALTER {object} ADD CONSTRAINT {name} {definition};
                    COMMENT ON CONSTRAINT {name} ON {} IS {comment}",
                    object.trim_start_matches("TABLE ")
                );
            }
            let insert = "INSERT INTO pg_subscriber.baseline VALUES ($1, 'delayed', $2, $3)
                ON CONFLICT (id, kind, name) DO UPDATE SET value = excluded.value";
            self.target.column(insert, &[&oid, &key, &add])?;
        }
        if drops.is_empty() { Ok(()) } else { self.target.execute(&drops) }
    }

    /// Adds the delayed constraints whose statements match `pattern`. No transaction may be open.
    pub(crate) fn add_delayed_constraints(&mut self, pattern: &str) -> Result<()> {
        let Some(oid) = self.delaying_subscription()? else { return Ok(()) };
        let delayed =
            "FROM pg_subscriber.baseline WHERE id = $1 AND kind = 'delayed' AND (value LIKE $2 OR value = '')";
        let statements = self.target.rows::<2>(&format!("SELECT name, value {delayed}"), &[&oid, pattern])?;
        if statements.is_empty() {
            return Ok(());
        }
        // The source may have dropped a constraint meanwhile.
        let on_source = names(&mut self.source)?;
        // A constant in a definition must not run a domain's checks as the superuser.
        self.target.execute("BEGIN; SET LOCAL cairn.restoring = on")?;
        for [_, statement] in statements.iter().filter(|[key, add]| on_source.contains(key) && !add.is_empty()) {
            match self.target.execute(&format!("SAVEPOINT s; {statement}; RELEASE s")) {
                // The user has repeated a schema change that replaces the constraint.
                Err(error) if error.code().starts_with("42") => {
                    self.target.execute("ROLLBACK TO s; RELEASE s")?;
                    self.print(format!("warning: {} {error}", statement.lines().next().unwrap_or_default()));
                }
                added => added.inspect_err(|_| self.target.connection.rollback())?,
            }
        }
        self.target.column(&format!("DELETE {delayed}"), &[&oid, pattern])?;
        self.target.execute("COMMIT")
    }
}
