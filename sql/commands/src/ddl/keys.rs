//! Creation and alteration of indexes and constraints.

use std::sync::Arc;

use cairn_base::Timestamp;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Deferral, Index, Table};
use cairn_sql_catalog::spaces::engine_options;
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::inverted::Class;
use cairn_sql_types::{SqlError, SqlState};

use crate::ddl::{DdlContext, DdlResult, stop_from_catalog_error};

impl DdlContext<'_> {
    /// Allocates the OIDs and the space of a new index.
    pub(crate) fn new_index(&mut self, table: &Table, index: &Index, constraint: bool) -> Result<Index, Stop> {
        self.check_name_free(table.schema, &index.name)?;
        let engine = table.space.engine();
        let options = engine_options(&table.engine, &table.options);
        let space = self.edit.new_space(engine, &options).map_err(stop_from_catalog_error)?;
        let oid = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        let constraint = constraint.then(|| self.edit.new_oid()).transpose().map_err(stop_from_catalog_error)?;
        let mut index = Index { oid, space, constraint, ..index.clone() };
        self.choose_index_format(&mut index, table);
        Ok(index)
    }

    /// Chooses the format of an index that is about to be built. During a rolling upgrade, it is the one that the
    /// earlier release would choose.
    pub(crate) fn choose_index_format(&mut self, index: &mut Index, table: &Table) {
        index.choose_format(table);
        index.sort_keys = self.catalog().sort_keys_for(table, index);
        if index.key_format <= self.key_format_max {
            return;
        }
        let has_tokens = |class| matches!(class, Some(Class::Trigram | Class::Hstore | Class::Tsvector));
        let is_inverted = index.inverted && index.inverted_classes(table).any(has_tokens);
        let omits_included = index.stores_included();
        (index.key_format, index.inverted) = (1, is_inverted);
        index.sort_keys = self.catalog().sort_keys_for(table, index);
        if omits_included || !index.has_entries() {
            let extent = if omits_included { "without its included columns" } else { "only as a definition" };
            let message = format!("index \"{}\" is stored {extent}", index.name);
            let notice = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message)
                .detail("A replica runs an earlier release.")
                .hint("Run REINDEX after upgrading all instances.");
            self.notices.push(notice);
        }
    }

    pub(crate) fn create_index(&mut self, table: &Arc<Table>, index: &Index, exists: bool) -> DdlResult {
        if !exists {
            let table = self.table(table.oid)?;
            self.add_index(&table, index, false)?;
            self.propagate(&table)?;
        }
        Ok("CREATE INDEX".to_owned())
    }

    /// Creates an index and fills it from the table's rows.
    pub(crate) fn add_index(
        &mut self,
        table: &Arc<Table>,
        index: &Index,
        constraint: bool,
    ) -> Result<Arc<Table>, Stop> {
        let is_compatible = self.edit.is_compatible(table.oid);
        let created_at = if is_compatible { Timestamp::MAX } else { Timestamp::ZERO };
        let index = Arc::new(Index { created_at, ..self.new_index(table, index, constraint)? });
        if index.has_entries() {
            self.tasks.push(Task::FillIndex { table: table.clone(), index: index.clone() });
        }
        let mut changed = (**table).clone();
        changed.indexes.push(index);
        if !is_compatible {
            self.edit.mark_rewritten(&mut changed);
        }
        self.edit.put_table(changed).map_err(stop_from_catalog_error)
    }

    /// ADD PRIMARY KEY | UNIQUE USING INDEX
    pub(crate) fn add_key_using(
        &mut self,
        table: &Arc<Table>,
        index: Oid,
        name: &str,
        primary: bool,
        deferral: Deferral,
    ) -> Result<(), Stop> {
        let mut changed = (**table).clone();
        let at = changed.indexes.iter().position(|existing| existing.oid == index);
        let at = at.ok_or_else(|| Stop::Error(SqlError::internal("index is missing from the catalog")))?;
        if primary && !deferral.is_deferrable() && changed.indexes[at].can_be_row_key() {
            // Rewrite the table in key order, as if it had been created with this primary key.
            let index = changed.indexes.remove(at);
            self.edit.drop_space(index.space).map_err(stop_from_catalog_error)?;
            let table = self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
            return self.add_primary_key(&table, name, &index.plain_columns().unwrap_or_default());
        }
        if *changed.indexes[at].name != *name {
            self.check_name_free(table.schema, name)?;
        }
        if deferral.is_deferrable() {
            // Rebuild the index, because a deferrable key uses another entry format.
            let old = changed.indexes.remove(at);
            self.edit.drop_space(old.space).map_err(stop_from_catalog_error)?;
            let table = self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
            let index = Index { name: name.into(), primary, deferral, ..(*old).clone() };
            return self.add_index(&table, &index, true).map(drop);
        }
        let constraint = self.edit.new_oid().map_err(stop_from_catalog_error)?;
        let index = Arc::make_mut(&mut changed.indexes[at]);
        (index.name, index.constraint, index.primary) = (name.into(), Some(constraint), primary);
        self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
    }

    /// ALTER CONSTRAINT
    pub(crate) fn alter_constraint(&mut self, table: &Arc<Table>, name: &str, deferral: Deferral) -> Result<(), Stop> {
        let mut changed = (**table).clone();
        changed.foreign_keys.iter_mut().filter(|key| *key.name == *name).for_each(|key| key.deferral = deferral);
        self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
    }

    /// Executes VALIDATE CONSTRAINT, which checks the existing rows.
    pub(crate) fn validate_constraint(&mut self, table: &Arc<Table>, name: &str) -> Result<(), Stop> {
        let mut changed = (**table).clone();
        for check in changed.checks.iter_mut().filter(|check| *check.name == *name && check.not_valid) {
            check.not_valid = false;
            self.tasks.push(Task::Check { table: table.clone(), check: check.clone() });
        }
        for key in changed.foreign_keys.iter_mut().filter(|key| *key.name == *name && key.not_valid) {
            key.not_valid = false;
            self.tasks.push(Task::CheckForeignKey { table: table.clone(), key: key.clone() });
        }
        self.edit.put_table(changed).map_err(stop_from_catalog_error).map(drop)
    }

    /// Executes CLUSTER ON, or SET WITHOUT CLUSTER if `index` is `None`.
    pub(crate) fn cluster(&mut self, table: &Arc<Table>, index: Option<Oid>) -> DdlResult {
        let mut changed = (*self.table(table.oid)?).clone();
        changed.clustered_on = index;
        self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        Ok("CLUSTER".to_owned())
    }

    /// ALTER INDEX SET, RESET
    pub(crate) fn set_index_options(
        &mut self,
        table: &Arc<Table>,
        index: Oid,
        options: &[(String, String)],
    ) -> DdlResult {
        let mut changed = (*self.table(table.oid)?).clone();
        if let Some(existing) = changed.indexes.iter_mut().find(|existing| existing.oid == index) {
            Arc::make_mut(existing).options = options.to_vec();
        }
        self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        Ok("ALTER INDEX".to_owned())
    }
}
