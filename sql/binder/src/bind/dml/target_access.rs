//! The privileges and policies that apply to the target of a write.

use std::sync::Arc;

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_types::SqlError;

use crate::bind::Binder;
use crate::bind::access::check_columns_for;
use crate::bind::row_security::SecuredTable;
use crate::bind::row_security::writes::TargetPolicies;
use crate::tree::RelId;

/// The relations through which a statement writes: its base table, then each view above it.
#[derive(Default)]
pub(crate) struct TargetAccess {
    layers: Vec<Layer>,
    secured: Option<SecuredTable>,
}

struct Layer {
    relation: Relation,
    /// The role that needs privileges on the relation.
    role: Identity,
    /// For a view, the base table's column that each of its columns exposes.
    columns: Option<Vec<Option<usize>>>,
}

impl Layer {
    /// Returns the relation's columns that expose these columns of the base table.
    fn own_columns(&self, base: &[usize]) -> Vec<usize> {
        let Some(columns) = &self.columns else { return base.to_vec() };
        (0..columns.len()).filter(|at| columns[*at].is_some_and(|own| base.contains(&own))).collect()
    }
}

impl TargetAccess {
    /// Starts with a base table that the text being bound names.
    pub(crate) fn of_table(binder: &mut Binder<'_>, table: &Arc<Table>) -> Result<Self, SqlError> {
        let layer =
            Layer { relation: Relation::Table(table.clone()), role: binder.checked_role().clone(), columns: None };
        Ok(Self { layers: vec![layer], secured: SecuredTable::of(binder, table)? })
    }

    /// Adds a view that the text being bound names.
    pub(crate) fn add_view(&mut self, binder: &Binder<'_>, relation: Relation, columns: Vec<Option<usize>>) {
        self.layers.push(Layer { relation, role: binder.checked_role().clone(), columns: Some(columns) });
    }

    /// Requires INSERT or UPDATE on these columns of the base table, in every layer.
    pub(crate) fn check_written(
        &self,
        binder: &Binder<'_>,
        wanted: Privileges,
        columns: impl IntoIterator<Item = usize>,
    ) -> Result<(), SqlError> {
        let columns: Vec<usize> = columns.into_iter().collect();
        let mut layers = self.layers.iter().rev().filter(|layer| !layer.role.superuser);
        layers
            .try_for_each(|own| check_columns_for(binder, &own.role, &own.relation, wanted, &own.own_columns(&columns)))
    }

    /// Requires SELECT on the target's columns that the current query level reads, and returns the policies that apply.
    /// `rels` are the changed row, then the proposed row of ON CONFLICT. `implied` are further columns that are read.
    pub(crate) fn check_read(
        &self,
        binder: &mut Binder<'_>,
        rels: &[RelId],
        implied: &[usize],
    ) -> Result<Option<TargetPolicies>, SqlError> {
        let Some(top) = self.layers.last() else { return Ok(None) };
        let (level, oid) = (binder.level(), top.relation.identity().2);
        // The columns of a view may be expressions, so they are recognized by their source.
        let by_position = &rels[usize::from(top.columns.is_some())..];
        let used = level.uses.iter().filter(|(rel, ..)| by_position.contains(rel)).map(|(_, column, _)| *column);
        let mut read = top.own_columns(&used.chain(implied.iter().copied()).collect::<Vec<_>>());
        let sources = level.sources.iter().filter(|(of, _)| top.columns.is_some() && *of == oid);
        read.extend(sources.map(|(_, number)| *number as usize - 1));
        if !read.is_empty() {
            check_columns_for(binder, &top.role, &top.relation, Privileges::SELECT, &read)?;
        }
        Ok(self.secured.clone().map(|table| TargetPolicies { table, rel: rels[0], is_read: !read.is_empty() }))
    }
}
