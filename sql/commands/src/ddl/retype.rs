//! ALTER COLUMN TYPE. The table is rewritten unless its rows and their keys remain valid. Even then, the indexes and
//! constraints on a column whose values compare differently are rebuilt and validated.

use std::sync::Arc;

use cairn_sql_binder::Binder;
use cairn_sql_binder::ddl::{Indexes, NewType, check_foreign_key_types};
use cairn_sql_binder::tree::RelId;
use cairn_sql_catalog::schema::{Relation, Sequence, Table};
use cairn_sql_exec::plan::prepare;
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::{NewValues, Task};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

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
            check_no_trigger_uses(table, new)?;
        }
        let mut changed = (**table).clone();
        columns.iter().for_each(|new| new.apply_to(&mut changed.columns[new.column]));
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
        let keeps_rows = columns.iter().all(|new| new.keeps && keeps_row_keys(table, new));
        let new = match keeps_rows {
            true => relabel_columns(self, table, changed, columns)?,
            false => convert_rows(self, table, changed, rel, columns)?,
        };
        let foreign_keys = self.check_keys(table, columns)?;
        if columns.iter().all(|new| new.compares_like(&table.columns[new.column])) {
            return Ok(());
        }
        for check in new.checks.iter().filter(|check| anew(&check.name).is_some() && !check.not_valid) {
            self.tasks.push(Task::Check { table: new.clone(), check: check.clone() });
        }
        self.tasks.extend(foreign_keys);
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

/// Stores a definition under which the existing rows are valid, and rebuilds the indexes that are not.
fn relabel_columns(
    ddl: &mut DdlContext<'_>,
    old: &Table,
    mut changed: Table,
    columns: &[NewType],
) -> Result<Arc<Table>, Stop> {
    for new in columns {
        let missing = &mut changed.columns[new.column].missing;
        *missing = missing.take().map(|value| relabel(value, new.ty.id));
    }
    changed.update_layout();
    let table = ddl.edit.put_table(changed).map_err(stop_from_catalog_error)?;
    for index in &old.indexes {
        if columns.iter().any(|new| index.uses(old, new.column) && !new.compares_like(&old.columns[new.column])) {
            ddl.reindex(&Indexes { table: table.clone(), only: Some(index.oid) })?;
        }
    }
    ddl.table(table.oid)
}

/// Rewrites the table and all its indexes.
fn convert_rows(
    ddl: &mut DdlContext<'_>,
    table: &Arc<Table>,
    mut changed: Table,
    rel: RelId,
    columns: &[NewType],
) -> Result<Arc<Table>, Stop> {
    // The rewrite stores every column, so no missing values remain.
    changed.columns.iter_mut().for_each(|column| column.missing = None);
    changed.update_layout();
    for at in 0..changed.indexes.len() {
        let mut index = (*changed.indexes[at]).clone();
        index.sort_keys = ddl.catalog().sort_keys_for(&changed, &index);
        if index.has_entries() {
            ddl.choose_index_format(&mut index, &changed);
        }
        changed.indexes[at] = Arc::new(index);
    }
    ddl.give_new_spaces(&mut changed)?;
    let new = ddl.edit.put_table(changed).map_err(stop_from_catalog_error)?;
    let values = columns.iter().map(|new| (new.column, new.value.clone())).collect();
    let changes = NewValues { rel, values };
    let spaces = table.spaces().collect();
    ddl.tasks.push(Task::RetypeRows { old: table.clone(), new: new.clone(), changes, spaces });
    Ok(new)
}

/// Returns whether the keys of the rows stay the same when a column keeps its bytes. Those of `citext` and `char(n)`
/// are normalized.
fn keeps_row_keys(table: &Table, new: &NewType) -> bool {
    let types = [table.columns[new.column].ty.id, new.ty.id];
    types[0] == types[1]
        || !table.primary_key().contains(&new.column)
        || !types.iter().any(|ty| matches!(*ty, TypeId::CITEXT | TypeId::BPCHAR))
}

/// Returns the value of type `ty` that is stored as the same bytes.
fn relabel(value: Datum, ty: TypeId) -> Datum {
    match (value, ty) {
        (Datum::Timestamp(micros), TypeId::TIMESTAMPTZ) => Datum::Timestamptz(micros),
        (Datum::Timestamptz(micros), TypeId::TIMESTAMP) => Datum::Timestamp(micros),
        (Datum::Packed(_, bytes), _) => Datum::Packed(ty, bytes),
        (value, _) => value,
    }
}

/// Fails with 0A000 if a trigger names the column. SET EXPRESSION, which converts it to its own type, is allowed.
fn check_no_trigger_uses(table: &Table, new: &NewType) -> Result<(), SqlError> {
    let column = &table.columns[new.column];
    let sets_expression = column.generated && !new.keeps && new.ty == column.ty;
    let Some(trigger) = table.triggers.iter().find(|own| !sets_expression && own.uses(table, new.column)) else {
        return Ok(());
    };
    let detail = format!("trigger {} on table {} depends on column \"{}\"", trigger.name, table.name, column.name);
    Err(SqlError::unsupported_message("cannot alter type of a column used in a trigger definition").detail(detail))
}

fn check_comparable(
    name: &str,
    (from, from_columns): (&Table, &[usize]),
    (to, to_columns): (&Table, &[usize]),
) -> Result<(), SqlError> {
    from_columns.iter().zip(to_columns).try_for_each(|(referencing, other)| {
        let [referencing, other] =
            [&from.columns[*referencing], &to.columns[*other]].map(|own| (&*own.name, own.ty.id));
        check_foreign_key_types(name, referencing, other)
    })
}
