//! Removal of row values from constraint violations, for a user without SELECT on their columns or under row-level
//! security.
//!
//! A violation carries its columns and values, because a shard that detects it does not know the user's privileges. The
//! session removes values and then formats DETAIL. If the error's table cannot be identified, all values are removed.

use std::sync::Arc;

use cairn_sql_binder::tree::{ConflictAction, Expr, Statement};
use cairn_sql_binder::utility::{Copy, CopySource, Utility};
use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::error::ErrorFields;
use cairn_sql_types::error_cause::{Cause, Violation, ViolationKind};

use crate::backend::Backend;
use crate::failure::Failure;
use crate::plan::prepared::Prepared;

/// Removes the values that the current user may not read from a failure's DETAIL. `prepared` is the failed statement;
/// deferred constraints have none.
#[cold]
pub fn redact(backend: &Backend, prepared: Option<&Prepared>, failure: Failure) -> Failure {
    let Failure::Sql(mut error) = failure else { return failure };
    let Some(Cause::Violation(mut violation)) = error.cause_data().cloned() else { return Failure::Sql(error) };
    let reader = Reader {
        who: backend.session_identity().identity,
        catalog: backend.catalog(),
        shared: backend.shared_catalog(),
    };
    if !reader.who.superuser && !reader.may_see(&violation, error.fields(), prepared) {
        let table = named_table(&reader.catalog, error.fields());
        let target = prepared.and_then(Prepared::statement).and_then(assigned_columns).filter(|(target, _)| {
            let is_target = table.map_or(error.fields().table.is_none(), |table| table.oid == target.oid);
            is_target && !reader.has_policies(target.oid)
        });
        violation.redact(|name| {
            target.as_ref().is_some_and(|(target, assigned)| {
                target.column(name).is_some_and(|(at, _)| assigned.contains(&at))
                    || reader.may_read_column(target, name)
            })
        });
        error.fields_mut().detail = violation.detail();
    }
    Failure::Sql(error.with_cause(Cause::CheckedViolation(violation)))
}

/// The role that receives an error.
struct Reader {
    who: Identity,
    catalog: Arc<Catalog>,
    shared: Arc<Shared>,
}

impl Reader {
    fn has_policies(&self, table: Oid) -> bool {
        self.catalog.active_row_security(&self.shared, &self.who, table).is_some()
    }

    fn may_read(&self, table: Oid) -> bool {
        self.catalog.may(&self.who, Kind::Relation, table, Privileges::SELECT) && !self.has_policies(table)
    }

    fn may_read_column(&self, table: &Table, name: &str) -> bool {
        let may_use = |at| self.catalog.may_use_column(&self.who, table.oid, Some(at), Privileges::SELECT);
        table.column(name).is_some_and(|(at, _)| may_use(at)) && !self.has_policies(table.oid)
    }

    /// Returns whether the role may see all values of a violation.
    fn may_see(&self, violation: &Violation, fields: &ErrorFields, prepared: Option<&Prepared>) -> bool {
        let used = prepared.iter().flat_map(|prepared| prepared.tables());
        let written: Vec<Oid> = used.filter(|used| used.write).map(|used| used.table).collect();
        let Some(table) = named_table(&self.catalog, fields) else {
            // WITH CHECK OPTION names no table.
            return fields.table.is_none() && !written.is_empty() && written.iter().all(|own| self.may_read(*own));
        };
        // A row that is written through a partitioned table is also subject to that table's privileges and policies.
        let may_read_parents = written
            .iter()
            .filter_map(|own| self.catalog.table(*own))
            .all(|own| !own.is_partitioned() || own.oid == table.oid || self.may_read(own.oid));
        let may_read_key = |table: &Arc<Table>| {
            let mut columns = violation.values.iter().map(|value| value.column.as_deref());
            self.may_read(table.oid) || columns.all(|name| name.is_some_and(|name| self.may_read_column(table, name)))
        };
        let key = table.foreign_keys.iter().find(|key| Some(&*key.name) == fields.constraint.as_deref());
        match violation.kind {
            ViolationKind::Row | ViolationKind::PartialRow => may_read_parents && self.may_read(table.oid),
            ViolationKind::PartitionKey => may_read_parents && may_read_key(table),
            // This error names the referencing table and shows the key of the referenced one.
            ViolationKind::StillReferenced(_) => {
                key.and_then(|key| self.catalog.table(key.target)).is_some_and(may_read_key)
            }
            ViolationKind::Unknown => {
                may_read_parents && self.may_read(table.oid) && key.is_none_or(|key| self.may_read(key.target))
            }
            _ => may_read_key(table),
        }
    }
}

fn named_table<'c>(catalog: &'c Catalog, fields: &ErrorFields) -> Option<&'c Arc<Table>> {
    match catalog.relation(catalog.schema(fields.schema.as_deref()?)?.oid, fields.table.as_deref()?)? {
        Relation::Table(table) => Some(table),
        _ => None,
    }
}

/// The table that a statement writes, and the columns for which it supplies values.
fn assigned_columns(statement: &Statement) -> Option<(&Table, Vec<usize>)> {
    let positions = |assignments: &[(usize, Expr)]| assignments.iter().map(|(at, _)| *at).collect::<Vec<_>>();
    match statement {
        Statement::Insert(insert) => {
            let updated = match insert.on_conflict.as_ref().map(|conflict| &conflict.action) {
                Some(ConflictAction::Update { assignments, .. }) => positions(assignments),
                _ => Vec::new(),
            };
            Some((&insert.table, [insert.columns.clone(), updated].concat()))
        }
        Statement::Update(update) => Some((&update.table, positions(&update.assignments))),
        Statement::Utility(utility) => match &**utility {
            Utility::Copy(Copy { source: CopySource::Table(table, columns), .. }) => Some((table, columns.clone())),
            _ => None,
        },
        _ => None,
    }
}
