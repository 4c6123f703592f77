//! The comparison of a cross-shard foreign key's values. The coordinator converts the values of both tables to the
//! [compared](KeyTypes::compared) types, in which two values are equal only if they reference the same row.

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_exec::backend::Backend;
use cairn_sql_router::moving::LockedCursors;
use cairn_sql_router::sharding::parameter_rows;
use cairn_sql_short::foreign_key::{KeyTypes, cast, cast_exactly, compared_columns};
use cairn_sql_types::key::KeyColumn;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::dml::keyed::set_with_values;

/// The types of a foreign key's columns.
pub(crate) struct KeyComparison {
    pub(crate) child: Vec<TypeId>,
    pub(crate) parent: Vec<TypeId>,
    pub(crate) compared: Vec<TypeId>,
    /// The SQL list of the referencing columns in the compared types.
    pub(crate) columns: String,
}

impl KeyComparison {
    pub(crate) fn new(catalog: &Catalog, child: &Table, key: &ForeignKey) -> Result<Self, SqlError> {
        let parent = catalog.table(key.target).ok_or_else(|| SqlError::internal("referenced table does not exist"))?;
        let types = KeyTypes::of(child, key, parent);
        Ok(Self {
            child: types.iter().map(|types| types.child).collect(),
            parent: types.iter().map(|types| types.parent).collect(),
            compared: types.iter().map(|types| types.compared()).collect(),
            columns: compared_columns(catalog, child, key, parent),
        })
    }

    /// Converts referencing values to the compared types, and returns them after their encoding.
    pub(crate) fn child_entry(&self, backend: &Backend, values: &[Datum]) -> Result<(Vec<u8>, Vec<Datum>), SqlError> {
        self.entry(&convert(backend, values, &self.child, &self.compared)?)
    }

    /// Returns values of the compared types after their encoding.
    pub(crate) fn entry(&self, values: &[Datum]) -> Result<(Vec<u8>, Vec<Datum>), SqlError> {
        let mut bytes = Vec::new();
        for (ty, value) in self.compared.iter().zip(values) {
            let part = KeyColumn { ty: *ty, order: KeyOrder::ASC, nullable: false };
            part.encode(value, &mut KeyWriter::new(&mut bytes))?;
        }
        Ok((bytes, values.to_vec()))
    }

    /// Builds the condition that matches the child rows of `keys` parameter rows.
    pub(crate) fn condition(&self, keys: usize) -> String {
        let rows = parameter_rows(keys, self.compared.len(), 0);
        if keys == 1 { format!("({}) = {rows}", self.columns) } else { format!("({}) IN ({rows})", self.columns) }
    }

    /// Returns the position of the only replica set that can have child rows for these keys.
    pub(crate) fn shard_of(
        &self,
        cursors: &LockedCursors,
        child: &Table,
        key: &ForeignKey,
        keys: &[Vec<Datum>],
    ) -> Option<usize> {
        let mut sets = keys
            .iter()
            .filter(|_| self.compared == self.child)
            .map(|values| set_with_values(cursors, child, &key.columns, values));
        sets.next()?.filter(|first| sets.all(|set| set == Some(*first)))
    }
}

/// Casts values to other types.
pub(crate) fn convert(
    backend: &Backend,
    values: &[Datum],
    from: &[TypeId],
    to: &[TypeId],
) -> Result<Vec<Datum>, SqlError> {
    if from == to {
        return Ok(values.to_vec());
    }
    let typed = values.iter().cloned().zip(from.iter().zip(to));
    backend.with_eval_context(|context| typed.map(|(value, (from, to))| cast(value, *from, *to, context)).collect())
}

/// Casts values to other types, if those can represent them exactly.
pub(crate) fn convert_exactly(
    backend: &Backend,
    values: &[Datum],
    from: &[TypeId],
    to: &[TypeId],
) -> Result<Option<Vec<Datum>>, SqlError> {
    if from == to {
        return Ok(Some(values.to_vec()));
    }
    let typed = values.iter().cloned().zip(from.iter().zip(to));
    backend.with_eval_context(|context| {
        typed.map(|(value, (from, to))| cast_exactly(value, *from, *to, context)).collect()
    })
}
