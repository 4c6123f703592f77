//! Row movement after an update of the distribution key.
//!
//! The statement updates the rows in place, and their replica set reports the changes. The coordinator then moves the
//! rows to their new owners in the same transaction.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::gather::ROWS_MAX;
use super::moved::Load;
use super::refused;
use super::spread::{columns, names, parameters};
use crate::failure::Failure;
use crate::session::Session;

/// Maximum number of rows per DELETE.
const ROWS_AT_ONCE: usize = 500;

/// The distribution keys of misplaced rows, by table and current replica set.
pub(super) type Strayed = BTreeMap<(Oid, Arc<str>), Vec<Vec<Datum>>>;

/// Fails with 0A000 if changing a table's distribution key could break a foreign key that its replica sets enforce
/// locally.
pub(super) fn check_free(table: &Table, session: &Session) -> Result<(), SqlError> {
    let catalog = session.catalog();
    let refers = |(other, key): &(Oid, Oid)| {
        catalog.table(*other).is_some_and(|other| other.foreign_keys.iter().any(|own| own.oid == *key && !own.apart))
    };
    let to_rows_there = |target: Oid| catalog.table(target).is_some_and(|target| target.copies.is_empty());
    match table.foreign_keys.iter().any(|key| !key.apart && to_rows_there(key.target))
        || table.referenced_by.iter().any(refers)
    {
        true => Err(refused("changing a DISTRIBUTED BY column that is part of a foreign key")
            .hint("Delete the rows and insert them again.")),
        false => Ok(()),
    }
}

impl Session {
    /// Moves misplaced rows to the replica sets that own them.
    pub(super) async fn relocate(&mut self, strayed: Strayed, deadline: Option<Instant>) -> Result<(), Failure> {
        // Delete all rows before inserting any, because one may take the key that another had.
        let mut loads = Vec::new();
        for ((table, cluster), keys) in strayed {
            let Some(table) = self.catalog().table(table).cloned() else { continue };
            check_free(&table, self)?;
            let by = columns(&table);
            let all = Load::columns_of(&table);
            let types = |columns: &[usize]| -> Vec<TypeId> {
                columns.iter().map(|column| table.columns[*column].ty.id).collect()
            };
            for keys in keys.chunks(ROWS_AT_ONCE) {
                let text = format!(
                    "DELETE FROM {} WHERE ({}) IN ({}) RETURNING {}",
                    self.full_name(&table),
                    names(&table, by),
                    parameters(keys.len(), by.len(), 0),
                    names(&table, &all)
                );
                let key_types = types(by).into_iter().cycle();
                let values = self.binary(key_types.zip(keys.iter().flatten()))?;
                let rows = self.answers_of(&cluster, (&text, &values), &types(&all), ROWS_MAX, deadline).await?;
                loads.push((Load::of(table.clone()), rows));
            }
        }
        for (load, rows) in loads {
            self.load(&load, rows, deadline).await?;
        }
        // Moving rows needs no constraint checks.
        self.far.heard.clear();
        Ok(())
    }
}
