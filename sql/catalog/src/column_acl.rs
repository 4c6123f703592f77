//! Column privileges. A role may use a column if it has the privilege on the column or on the whole relation.

use crate::acl::{Grant, Kind, ObjectAcl, Privileges};
use crate::comment::class;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::role::Identity;
use crate::schema::{Oid, Relation, Table};
use crate::snapshot::Catalog;

impl Privileges {
    /// The privileges that can be granted on a column.
    pub const ON_COLUMNS: Self = Self::INSERT.and(Self::SELECT).and(Self::UPDATE).and(Self::REFERENCES);
}

impl ObjectAcl {
    /// Returns the grants on one column, as in `pg_attribute.attacl`.
    pub fn column_grants(&self, column: usize) -> &[Grant] {
        self.columns.get(&column).map_or(&[], Vec::as_slice)
    }

    /// Replaces the grants on one column.
    pub fn set_column_grants(&mut self, column: usize, grants: Vec<Grant>) {
        match grants.is_empty() {
            true => self.columns.remove(&column),
            false => self.columns.insert(column, grants),
        };
    }

    /// Returns the columns that have grants.
    pub fn granted_columns(&self) -> Vec<usize> {
        self.columns.keys().copied().collect()
    }
}

impl Relation {
    /// Returns the position of a table's or view's column.
    pub fn column_position(&self, name: &str) -> Option<usize> {
        match self {
            Relation::Table(table) => table.column(name).map(|(at, _)| at),
            Relation::View(view) => view.columns.iter().position(|(own, _)| **own == *name),
            _ => None,
        }
    }

    /// Returns the name of a table's or view's column.
    pub fn column_name(&self, column: usize) -> &str {
        match self {
            Relation::Table(table) => table.columns.get(column).map_or("", |column| &column.name),
            Relation::View(view) => view.columns.get(column).map_or("", |(name, _)| name),
            _ => "",
        }
    }
}

impl Catalog {
    /// Returns [`Self::held`] for one column of a relation, or for any column if `column` is `None`.
    pub fn held_on_column(
        &self,
        who: &Identity,
        relation: Oid,
        column: Option<usize>,
        wanted: Privileges,
    ) -> (Privileges, Privileges) {
        let whole = self.held(who, Kind::Relation, relation, wanted);
        let Some(entry) = self.stored_acl(class::RELATION, relation) else { return whole };
        let columns = entry.columns.range(column.map_or(0..=usize::MAX, |column| column..=column));
        let grants = columns.flat_map(|(_, grants)| grants);
        grants.filter(|own| own.grantee == 0 || who.has(Oid(own.grantee))).fold(whole, |(held, grantable), own| {
            (held.and(own.privileges.within(wanted)), grantable.and(own.grantable.within(wanted)))
        })
    }

    /// Returns whether `who` has these privileges on one column of a relation, or on any if `column` is `None`.
    pub fn may_use_column(&self, who: &Identity, relation: Oid, column: Option<usize>, wanted: Privileges) -> bool {
        who.superuser || self.held_on_column(who, relation, column, wanted).0 == wanted
    }
}

impl Edit<'_> {
    /// Deletes the grants on a table's dropped columns.
    pub(crate) fn delete_grants_of_dropped_columns(&mut self, table: &Table) -> Result<(), CatalogError> {
        let is_dropped = |column: &usize| table.columns.get(*column).is_none_or(|column| column.dropped);
        let stored = self.catalog.stored_acl(class::RELATION, table.oid);
        let Some(mut entry) = stored.filter(|entry| entry.columns.keys().any(is_dropped)).cloned() else {
            return Ok(());
        };
        entry.columns.retain(|column, _| !is_dropped(column));
        self.put_acl(entry)
    }
}
