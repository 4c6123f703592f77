//! ALTER COLUMN TYPE. The table and its indexes are rewritten unless the stored values remain valid.

use std::sync::Arc;

use cairn_sql_binder::Binder;
use cairn_sql_binder::ddl::NewType;
use cairn_sql_binder::tree::RelId;
use cairn_sql_catalog::schema::{Relation, Sequence, Table};
use cairn_sql_exec::plan::prepare;
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::{NewValues, Task};
use cairn_sql_types::resolve::operator;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::ddl::views::{routine_uses, view_uses, views_near_column};
use crate::ddl::{DdlContext, stop_from_catalog_error};

impl DdlContext<'_> {
    pub(crate) fn set_types(
        &mut self,
        table: &Arc<Table>,
        rel: RelId,
        columns: &[NewType],
        checks: &[(String, String)],
        sequences: &[Sequence],
    ) -> Result<(), Stop> {
        for new in columns {
            if !new.keeps || new.ty.id != table.columns[new.column].ty.id {
                self.check_row_type_unused(table)?;
            }
            self.check_no_view_uses(table, new.column)?;
            self.check_no_policy_uses(table, new.column)?;
        }
        let mut changed = (**table).clone();
        for new in columns {
            changed.columns[new.column].ty = new.ty;
            changed.columns[new.column].domain = None;
            changed.columns[new.column].notes = new.notes.clone();
        }
        self.rebind_indexes(table, &mut changed, columns)?;
        let anew = |name: &str| checks.iter().find(|(check, _)| check == name).map(|(_, text)| text.as_str());
        for check in &mut changed.checks {
            if let Some(text) = anew(&check.name) {
                check.expression = text.into();
            }
        }
        for sequence in sequences {
            self.sequences.push((sequence.oid, sequence.place));
            self.edit.put_sequence(sequence.clone()).map_err(stop_from_catalog_error)?;
        }
        if columns.iter().all(|new| new.keeps) {
            changed.layout = Table::layout_of(&changed.columns);
            self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
            return self.check_keys(table, columns).map(drop);
        }
        // The rewrite stores every column, so no missing values remain.
        changed.columns.iter_mut().for_each(|column| column.missing = None);
        changed.layout = Table::layout_of(&changed.columns);
        for at in 0..changed.indexes.len() {
            let mut index = (*changed.indexes[at]).clone();
            index.sort_keys = self.catalog().sort_keys_for(&changed, &index);
            if index.has_entries() {
                self.choose_index_format(&mut index, &changed);
            }
            changed.indexes[at] = Arc::new(index);
        }
        self.give_new_spaces(&mut changed)?;
        let new = self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        let values = columns.iter().map(|new| (new.column, new.value.clone())).collect();
        let changes = NewValues { rel, values };
        let spaces = table.spaces().collect();
        self.tasks.push(Task::RetypeRows { old: table.clone(), new: new.clone(), changes, spaces });
        for check in new.checks.iter().filter(|check| anew(&check.name).is_some() && !check.not_valid) {
            self.tasks.push(Task::Check { table: new.clone(), check: check.clone() });
        }
        let again = self.check_keys(table, columns)?;
        self.tasks.extend(again);
        Ok(())
    }

    /// Binds the expressions and predicates of indexes that use the retyped columns again, with the new types.
    fn rebind_indexes(&self, old: &Table, changed: &mut Table, columns: &[NewType]) -> Result<(), Stop> {
        let (catalog, retyped) = (self.catalog(), Arc::new(changed.clone()));
        for index in &mut changed.indexes {
            let is_computed = index.predicate.is_some() || index.plain_columns().is_none();
            if is_computed && columns.iter().any(|new| index.uses(old, new.column)) {
                let rebound = Binder::new(catalog, self.bind, self.eval, Vec::new()).rebind_index(&retyped, index);
                *index = Arc::new(rebound.map_err(Stop::Error)?);
            }
        }
        Ok(())
    }

    /// Fails with 0A000 if a view or a SQL-standard body uses the column.
    fn check_no_view_uses(&self, table: &Arc<Table>, column: usize) -> Result<(), Stop> {
        if let Some(routine) = self.catalog().routines().find(|routine| routine_uses(self, routine, table.oid, column))
        {
            let (routine, name) = (self.describe_routine(routine.oid()), &table.columns[column].name);
            let error = SqlError::unsupported_message("cannot alter type of a column used by a function or procedure");
            return Err(error.detail(format!("{routine} depends on column \"{name}\"")).into());
        }
        let views = views_near_column(self, table, column);
        if views.is_empty() {
            return Ok(());
        }
        let mut without = (**table).clone();
        without.columns[column].dropped = true;
        let without = self.catalog().clone().with_relation(Relation::Table(Arc::new(without)));
        let uses = |view| !prepare::view_binds(&without, self.bind, self.eval, view);
        let Some(view) = views.iter().find(|view| uses(view) || view_uses(self, view, table.oid, column)) else {
            return Ok(());
        };
        let message = "cannot alter type of a column used by a view or rule";
        let detail = format!(
            "rule _RETURN on {} depends on column \"{}\"",
            self.describe_relation(view.oid),
            table.columns[column].name
        );
        Err(Stop::Error(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).detail(detail)))
    }

    /// Checks that foreign keys from and to the columns still have comparable types. Returns the tasks that revalidate
    /// their rows.
    fn check_keys(&self, table: &Arc<Table>, columns: &[NewType]) -> Result<Vec<Task>, Stop> {
        let retyped = |column: &usize| columns.iter().any(|new| new.column == *column);
        let table = self.table(table.oid)?;
        let mut tasks = Vec::new();
        for key in table.foreign_keys.iter().filter(|key| key.columns.iter().any(retyped)) {
            let target = self.table(key.target)?;
            check_comparable(&key.name, (&table, &key.columns), (&target, &key.target_columns))?;
            if !key.not_valid {
                tasks.push(Task::CheckForeignKey { table: table.clone(), key: key.clone() });
            }
        }
        for (other, key) in &table.referenced_by {
            let other = self.table(*other)?;
            let Some(key) = other.foreign_keys.iter().find(|foreign_key| foreign_key.oid == *key) else { continue };
            let known = other.oid == table.oid && key.columns.iter().any(retyped);
            if known || !key.target_columns.iter().any(retyped) {
                continue;
            }
            check_comparable(&key.name, (&other, &key.columns), (&table, &key.target_columns))?;
            if !key.not_valid {
                tasks.push(Task::CheckForeignKey { table: other.clone(), key: key.clone() });
            }
        }
        Ok(tasks)
    }
}

fn check_comparable(
    name: &str,
    (from, from_columns): (&Table, &[usize]),
    (to, to_columns): (&Table, &[usize]),
) -> Result<(), Stop> {
    for (referencing, other) in from_columns.iter().zip(to_columns) {
        let (referencing, other) = (&from.columns[*referencing], &to.columns[*other]);
        let (from_type, to_type): (TypeId, TypeId) = (referencing.ty.id, other.ty.id);
        if operator("=", Some(to_type), from_type).is_ok() {
            continue;
        }
        let message = format!("foreign key constraint \"{name}\" cannot be implemented");
        let detail = format!(
            "Key columns \"{}\" and \"{}\" are of incompatible types: {} and {}.",
            referencing.name,
            other.name,
            from_type.sql_name(),
            to_type.sql_name()
        );
        return Err(Stop::Error(SqlError::new(SqlState::DATATYPE_MISMATCH, message).detail(detail)));
    }
    Ok(())
}
