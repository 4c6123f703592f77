//! ALTER SEQUENCE, and changes to identity columns of existing tables.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Identity, Sequence, Table};
use cairn_sql_short::Stop;

use crate::ddl::{DdlContext, DdlResult, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn alter_sequence(&mut self, sequence: &Sequence, restart: Option<i64>) -> DdlResult {
        self.change_sequence(sequence, restart)?;
        Ok("ALTER SEQUENCE".to_owned())
    }

    fn change_sequence(&mut self, sequence: &Sequence, restart: Option<i64>) -> Result<(), Stop> {
        if let Some(start) = restart {
            return self.restart_sequence(sequence, start);
        }
        self.sequences.push((sequence.oid, sequence.place));
        let mut place = sequence.place;
        // Other transactions go on in the old direction until the commit, and one reservation cannot cover both.
        if self.before.sequence(sequence.oid).is_some_and(|old| (old.increment > 0) != (sequence.increment > 0)) {
            place = self.edit.new_oid().map_err(stop_from_catalog_error)?;
            self.copied_counters.push((sequence.place, place));
        }
        self.edit.put_sequence(Sequence { place, ..sequence.clone() }).map_err(stop_from_catalog_error).map(drop)
    }

    /// Restarts a sequence with a new counter. Other transactions use the old counter until the commit, and a rollback
    /// restores it.
    pub(crate) fn restart_sequence(&mut self, sequence: &Sequence, start: i64) -> Result<(), Stop> {
        self.sequences.push((sequence.oid, sequence.place));
        let place = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        self.new_counters.push((place, start));
        self.edit.put_sequence(Sequence { place, ..sequence.clone() }).map_err(stop_from_catalog_error).map(drop)
    }

    pub(crate) fn add_identity(
        &mut self,
        table: &Arc<Table>,
        column: usize,
        identity: Identity,
        sequence: &Sequence,
    ) -> Result<(), Stop> {
        self.check_name_free(sequence.schema, &sequence.name)?;
        self.new_sequence(Sequence { owned_by: Some((table.oid, column)), ..sequence.clone() })?;
        self.put_identity(table, column, Some(identity))
    }

    pub(crate) fn set_identity(
        &mut self,
        table: &Arc<Table>,
        column: usize,
        identity: Identity,
        sequence: &Sequence,
        restart: Option<i64>,
    ) -> Result<(), Stop> {
        // An earlier action may have created or restarted the sequence.
        let owned = self.owned_sequences(table.oid, Some(column));
        let now = owned.iter().filter_map(|oid| self.catalog().sequence(*oid)).find(|own| own.name == sequence.name);
        let Sequence { oid, place, owned_by, .. } = *now.map_or(sequence, |own| &**own);
        self.change_sequence(&Sequence { oid, place, owned_by, ..sequence.clone() }, restart)?;
        self.put_identity(table, column, Some(identity))
    }

    pub(crate) fn drop_identity(&mut self, table: &Arc<Table>, column: usize) -> Result<(), Stop> {
        for sequence in self.owned_sequences(table.oid, Some(column)) {
            self.drop_sequence(sequence)?;
        }
        self.put_identity(table, column, None)
    }

    fn put_identity(&mut self, table: &Table, column: usize, identity: Option<Identity>) -> Result<(), Stop> {
        let mut changed = table.clone();
        changed.columns[column].identity = identity;
        self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
    }
}
