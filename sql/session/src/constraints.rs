//! Deferrable constraints of the running transaction: SET CONSTRAINTS, and the check before the commit.
//!
//! ```text
//!   statement -> Deferrals: "constraint c is due"      SET CONSTRAINTS ... IMMEDIATE, COMMIT -> DueCheck, step by step
//! ```

use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Deferral, Table};
use cairn_sql_short::ddl::Step;
use cairn_sql_short::{Due, DueCheck, Stop};
use cairn_sql_types::{SqlError, SqlState};

use crate::facts::search_path;
use crate::failure::Failure;
use crate::session::Session;

impl Session {
    /// Executes SET CONSTRAINTS. Constraints that become immediate are checked at once for the transaction's earlier
    /// writes.
    pub(crate) async fn set_constraints(
        &mut self,
        names: Option<&[Vec<String>]>,
        deferred: bool,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let constraints = names.map(|names| self.constraints_named(names, deferred)).transpose()?;
        let Some(active) = self.state.active() else { return Ok(()) };
        active.deferrals.set(constraints.as_deref(), deferred);
        if deferred {
            return Ok(());
        }
        self.settle_constraints(false, deadline).await?;
        self.settle_due_apart(false, deadline).await
    }

    /// Runs the pending constraint checks, including the deferred ones if `at_end` is set. Violations raise the usual
    /// errors, such as 23503 and 23505.
    pub(crate) async fn settle_constraints(&mut self, at_end: bool, deadline: Option<Instant>) -> Result<(), Failure> {
        while let Some(due) = self.state.active_ref().and_then(|active| active.deferrals.next_due(at_end)) {
            while !self.try_settle(&due, deadline).await? {}
            if let Some(active) = self.state.active() {
                active.deferrals.settled(&due);
            }
        }
        Ok(())
    }

    /// Runs one pending check. Returns `false` if it had to wait for a lock and must be retried.
    async fn try_settle(&mut self, due: &Due, deadline: Option<Instant>) -> Result<bool, Failure> {
        self.begin_statement()?;
        let Some(mut check) = DueCheck::new(due, &self.catalog())? else { return Ok(true) };
        loop {
            self.keep_progress();
            match self.on_core(|exec, _| check.step(exec), &[]) {
                Ok(Step::Done) => return Ok(true),
                Ok(Step::More) => self.breathe(deadline).await?,
                Err(stop @ (Stop::Fetch(_) | Stop::Busy(_))) => {
                    self.wait_out(stop, deadline).await?;
                    if !self.resume_statement()? {
                        self.restart_statement()?;
                        return Ok(false);
                    }
                }
                Err(stop) => {
                    self.pause(stop, deadline).await?;
                    return Ok(false);
                }
            }
        }
    }

    /// Fails with 55006 if DDL would change a table that has pending constraint checks.
    pub(crate) fn check_nothing_due(&self, command: &str, table: &Table) -> Result<(), SqlError> {
        match self.state.active_ref() {
            Some(active) if active.deferrals.concern(table.oid) || self.far.has_due(table) => Err(SqlError::new(
                SqlState::OBJECT_IN_USE,
                format!("cannot {command} \"{}\" because it has pending trigger events", table.name),
            )),
            _ => Ok(()),
        }
    }

    /// Resolves constraint names. An unqualified name means all matches in the first schema of the search path that has
    /// any.
    pub(crate) fn constraints_named(&self, names: &[Vec<String>], deferred: bool) -> Result<Vec<Oid>, SqlError> {
        let catalog = self.catalog();
        let path = search_path(&self.settings, &self.presence, &catalog);
        let mut found = Vec::new();
        for parts in names {
            let Some((name, schema)) = parts.split_last() else { continue };
            let schemas = match schema.last() {
                None => path.clone(),
                Some(schema) => match catalog.schema(schema) {
                    Some(schema) => vec![schema.oid],
                    None => {
                        let message = format!("schema \"{schema}\" does not exist");
                        return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
                    }
                },
            };
            let in_schema = |schema: &Oid| -> Vec<(Oid, Deferral)> {
                let tables = catalog.tables().filter(|table| table.schema == *schema);
                tables.flat_map(|table| constraints_of(table, name)).collect()
            };
            let own = schemas.iter().map(in_schema).find(|own| !own.is_empty()).ok_or_else(|| {
                SqlError::new(SqlState::UNDEFINED_OBJECT, format!("constraint \"{name}\" does not exist"))
            })?;
            for (constraint, deferral) in own {
                if deferral.is_deferrable() {
                    found.push(constraint);
                } else if deferred {
                    let message = format!("constraint \"{name}\" is not deferrable");
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
            }
        }
        Ok(found)
    }
}

/// Returns the table's constraints with this name.
fn constraints_of(table: &Table, name: &str) -> Vec<(Oid, Deferral)> {
    use cairn_sql_catalog::schema::TableKey;
    let primary = match &table.key {
        TableKey::Primary { oid, name: own, .. } if **own == *name => Some((*oid, Deferral::Never)),
        _ => None,
    };
    let unique = table.indexes.iter().filter(|index| *index.name == *name);
    let unique = unique.filter_map(|index| Some((index.constraint?, index.deferral)));
    let check = table.checks.iter().filter(|check| *check.name == *name).map(|check| (check.oid, Deferral::Never));
    let foreign = table.foreign_keys.iter().filter(|key| *key.name == *name).map(|key| (key.oid, key.deferral));
    primary.into_iter().chain(unique).chain(check).chain(foreign).collect()
}
