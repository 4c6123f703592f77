//! The loop over the rows of a write.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::{Expr, Statement};
use cairn_sql_binder::{RowCalls, Triggered, Upsert};
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::remote_routines::{self, PostponedTriggers, TableWatch};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_short::{TriggerEvent, distributed};
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::{Datum, SqlError};

use super::steps::Fragments;
use super::{FiringStatement, Rows, actions, batching, steps};
use crate::frame::Frame;
use crate::triggers::{fire_in_frame, select_triggers};

/// The number of attempts that ON CONFLICT makes when the conflicting row disappears.
const UPSERT_ATTEMPTS: usize = 10;

/// The trigger events of one statement.
struct TriggerSet {
    event: Event,
    table: Arc<Table>,
    assigned: Arc<[usize]>,
}

impl TriggerSet {
    /// Fails with 0A000 if a trigger needs transition tables, which the steps do not collect.
    fn new(backend: &Backend, parts: &Triggered) -> Result<Self, SqlError> {
        let replica = backend.settings.decoded().replica;
        if parts.table.triggers.iter().any(|own| own.has_transition_tables() && own.fires(parts.event, replica)) {
            return Err(SqlError::unsupported(
                "a trigger with transition tables in a write that involves remote tables",
            ));
        }
        Ok(Self { event: parts.event, table: parts.table.clone(), assigned: parts.assigned[..].into() })
    }

    /// Returns the BEFORE or AFTER event of the statement.
    fn of_statement(&self, before: bool) -> TriggerEvent {
        TriggerEvent::of_statement(self.table.clone(), self.event, before, self.assigned.clone())
    }

    /// Builds a row of the table's live columns from these values.
    fn fields(&self, columns: &[usize], values: &[Datum]) -> Vec<Datum> {
        let value = |column: usize| {
            let at = columns.iter().position(|other| *other == column);
            at.and_then(|at| values.get(at)).cloned().unwrap_or(Datum::Null)
        };
        self.table.live_columns().map(|(at, _)| value(at)).collect()
    }
}

/// A statement split into its steps.
struct Write<'w> {
    statement: &'w Statement,
    parts: Rc<Triggered>,
    fragments: Rc<Fragments>,
    triggers: TriggerSet,
    /// Present for ON CONFLICT DO UPDATE.
    upsert: Option<Upsert>,
}

impl<'w> Write<'w> {
    fn new(backend: &Backend, statement: &'w Statement) -> Result<Self, SqlError> {
        Self::with_parts(backend, statement, statement.triggered().map(Rc::new), Rc::default())
    }

    /// Splits the statement of `prepared`, which retains the parts for its next execution.
    fn cached(backend: &Backend, statement: &'w Statement, prepared: &Prepared) -> Result<Self, SqlError> {
        let parts = Option::clone(&*prepared.attachment(|| statement.triggered().map(Rc::new)));
        Self::with_parts(backend, statement, parts, prepared.attachment(Fragments::default))
    }

    fn with_parts(
        backend: &Backend,
        statement: &'w Statement,
        parts: Option<Rc<Triggered>>,
        fragments: Rc<Fragments>,
    ) -> Result<Self, SqlError> {
        let parts = parts.ok_or_else(|| SqlError::unsupported("MERGE with triggers and remote tables"))?;
        let upsert = if let Statement::Insert(insert) = statement { insert.upsert() } else { None };
        Ok(Self { statement, triggers: TriggerSet::new(backend, &parts)?, parts, fragments, upsert })
    }

    /// Returns the ON CONFLICT DO UPDATE whose updates fire triggers, so that the coordinator must run them itself.
    fn triggered_upsert(&self) -> Option<&Upsert> {
        self.upsert.as_ref().filter(|_| self.parts.table.calls_triggers(Event::Update))
    }

    /// Returns whether the WHERE clause calls a VOLATILE routine for each row.
    fn filter_calls_routines(&self) -> bool {
        let filter = match self.statement {
            Statement::Update(update) => update.filter.as_ref(),
            Statement::Delete(delete) => delete.filter.as_ref(),
            _ => None,
        };
        let is_volatile = |expr: &Expr| matches!(expr.routine_call(), Some((_, Volatility::Volatile)));
        filter.is_some_and(|filter| filter.any(is_volatile))
    }
}

/// The state of one client statement's steps.
struct Writer<'w> {
    firing: &'w FiringStatement<'w>,
    frame: &'w mut Frame,
    /// The AFTER ROW events of the written rows.
    after: Vec<TriggerEvent>,
    /// The AFTER events of foreign key actions.
    postponed: PostponedTriggers,
    /// The arbiter keys of the rows that ON CONFLICT DO UPDATE has inserted or updated.
    affected: BTreeSet<Vec<u8>>,
}

/// Runs a write with all of its triggers, and returns the RETURNING row of each written row.
pub(super) async fn write_statement(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    statement: &Statement,
    frame: &mut Frame,
) -> Result<Rows, Failure> {
    let write = Write::cached(backend, statement, firing.statement)?;
    let mut events = vec![write.triggers.of_statement(true)];
    if let Some(upsert) = write.triggered_upsert() {
        let update = Statement::Update(Box::new(upsert.update(Vec::new())));
        events.push(Write::new(backend, &update)?.triggers.of_statement(true));
    }
    let (after, postponed, affected) = Default::default();
    let mut writer = Writer { firing, frame, after, postponed, affected };
    for event in &mut events {
        if writer.postponed.admit(event.clone()).is_some() {
            let event = event.clone();
            fire_in_frame(backend, event, firing.deadline, writer.frame).await?;
        }
        event.before = false;
    }
    let returned = writer.write_rows(backend, &write).await?;
    events.reverse();
    for event in writer.after.into_iter().chain(writer.postponed.into_events(events)) {
        fire_in_frame(backend, event, firing.deadline, writer.frame).await?;
    }
    Ok(returned)
}

impl Writer<'_> {
    /// Finds the rows, runs the routines and BEFORE ROW triggers of each, and writes them.
    async fn write_rows(&mut self, backend: &mut Backend, write: &Write<'_>) -> Result<Rows, Failure> {
        let Write { statement, parts, triggers, .. } = write;
        let has_calls = remote_routines::routine_calls(backend, self.firing.statement).may_see_writes;
        let calls = match has_calls && batching::can_write_singly(statement, parts, None)? {
            true => parts.row_calls(statement),
            false => None,
        };
        let watch = TableWatch::begin(backend, &parts.table);
        let rows = match &calls {
            Some(RowCalls::Values(queries)) => vec![Vec::new(); queries.len()],
            Some(RowCalls::Query(split)) => {
                steps::find_rows(
                    backend,
                    self.firing,
                    parts,
                    steps::row_source(self.firing.statement, parts, split.rows.clone())?,
                )
                .await?
            }
            None => {
                steps::find_rows(backend, self.firing, parts, write.fragments.rows(self.firing.statement, parts)?)
                    .await?
            }
        };
        let are_several = rows.len() > 1;
        if are_several && (calls.is_none() || write.filter_calls_routines()) {
            watch.refuse_access(backend, if calls.is_none() { "this statement" } else { "a WHERE clause" })?;
        }
        let before_row = triggers.of_statement(true).for_row(None, None);
        let after_row = triggers.of_statement(false).for_row(None, None);
        let is_single = calls.is_some()
            || are_several
                && (has_calls || batching::triggers_access_tables(backend, &before_row, &after_row))
                && batching::can_write_singly(statement, parts, Some(&rows))?;
        let (mut given, mut old, mut returned) = (Rows::new(), Rows::new(), Rows::new());
        let (since_found, mut watch) = (TableWatch::begin(backend, &parts.table), None);
        for (at, row) in rows.into_iter().enumerate() {
            let mut row = match &calls {
                Some(RowCalls::Values(queries)) => {
                    steps::compute_row(backend, self.firing, queries[at].clone()).await?
                }
                Some(RowCalls::Query(split)) => steps::compute_row(backend, self.firing, split.over(&[row])).await?,
                None => row,
            };
            let before = row.split_off(parts.rows.columns.len() - parts.old.len());
            if !self.fire_before_row(backend, write, &mut row, &before).await? {
                continue;
            }
            if since_found.is_written(backend) {
                steps::check_unchanged(backend, self.firing, parts, &row[..parts.key], &before).await?;
            }
            if is_single {
                returned.extend(self.write_batch(backend, write, vec![row], vec![before]).await?);
                continue;
            }
            given.push(row);
            old.push(before);
            watch.get_or_insert_with(|| TableWatch::begin(backend, &parts.table));
        }
        let Some(watch) = watch else { return Ok(returned) };
        let place = "a statement that must write its rows together";
        watch.refuse_access(backend, place)?;
        let returned = self.write_batch(backend, write, given, old).await?;
        if has_calls && returned.len() > 1 && write.triggered_upsert().is_none() {
            watch.refuse_access(backend, place)?;
        }
        Ok(returned)
    }

    /// Fires the BEFORE ROW triggers, which may change the new row. Returns `false` if the row is to be skipped.
    async fn fire_before_row(
        &mut self,
        backend: &mut Backend,
        Write { parts, triggers, .. }: &Write<'_>,
        given: &mut [Datum],
        old: &[Datum],
    ) -> Result<bool, Failure> {
        let new = parts.key..parts.key + parts.new.len();
        let before = (!parts.old.is_empty()).then(|| triggers.fields(&parts.old, old));
        let after = (parts.event != Event::Delete).then(|| triggers.fields(&parts.new, &given[new.clone()]));
        let event = triggers.of_statement(true).for_row(before, after);
        let Some(after) = fire_in_frame(backend, event, self.firing.deadline, self.frame).await? else {
            return Ok(false);
        };
        let live = triggers.table.live_columns().zip(after);
        let values = live.filter(|((at, _), _)| parts.new.contains(at)).map(|(_, value)| value);
        given[new].iter_mut().zip(values).for_each(|(place, value)| *place = value);
        Ok(true)
    }

    /// Writes rows and queues their AFTER ROW events. Returns the RETURNING rows.
    async fn write_batch(
        &mut self,
        backend: &mut Backend,
        write: &Write<'_>,
        mut given: Rows,
        old: Rows,
    ) -> Result<Rows, Failure> {
        let (parts, deadline) = (&write.parts, self.firing.deadline);
        if let Some(upsert) = write.triggered_upsert().or(write.upsert.as_ref().filter(|_| given.len() == 1)) {
            let mut returned = Rows::new();
            for row in given {
                returned.extend(self.upsert_row(backend, write, upsert, row).await?);
            }
            return Ok(returned);
        }
        actions::run_foreign_key_actions(backend, parts, &old, &mut self.postponed, deadline, self.frame).await?;
        let statement =
            write.fragments.write(self.firing.statement, parts, parts.remove_unchanged_keys(&mut given, &old))?;
        let written = steps::write_prepared_rows(backend, self.firing, &statement, given).await?;
        self.queue_after_row(backend, write, written, &old).await
    }

    /// Queues the AFTER ROW events of written rows, and returns their RETURNING rows.
    async fn queue_after_row(
        &mut self,
        backend: &mut Backend,
        Write { parts, triggers, .. }: &Write<'_>,
        mut written: Rows,
        old: &[Vec<Datum>],
    ) -> Result<Rows, Failure> {
        let live: Vec<usize> = triggers.table.live_columns().map(|(at, _)| at).collect();
        let (any_row, replica) = (triggers.of_statement(false).for_row(None, None), backend.settings.decoded().replica);
        let has_conditions = any_row.triggers(replica).any(|trigger| trigger.condition.is_some());
        for (at, row) in written.iter_mut().enumerate() {
            let now = row.split_off(parts.returned);
            if any_row.triggers(replica).next().is_none() {
                continue;
            }
            let before = old.get(at).filter(|old| !old.is_empty()).map(|old| triggers.fields(&parts.old, old));
            let after = (parts.event != Event::Delete).then(|| triggers.fields(&live, &now));
            let mut event = any_row.clone().for_row(before, after);
            if has_conditions {
                event.selected = Some(select_triggers(backend, event.clone(), self.firing.deadline).await?);
            }
            self.after.push(event);
        }
        Ok(written)
    }

    /// Inserts one row of ON CONFLICT DO UPDATE, or else updates the conflicting row.
    async fn upsert_row(
        &mut self,
        backend: &mut Backend,
        write: &Write<'_>,
        upsert: &Upsert,
        row: Vec<Datum>,
    ) -> Result<Rows, Failure> {
        let Write { parts, .. } = write;
        let mut proposed = vec![Datum::Null; parts.table.columns.len()];
        parts.new.iter().zip(&row).for_each(|(column, value)| proposed[*column] = value.clone());
        let arbiter = || upsert.arbiter_columns().iter().map(|at| (parts.table.columns[*at].ty.id, &proposed[*at]));
        let key = arbiter().all(|(_, value)| !value.is_null()).then(|| steps::key_of(arbiter())).transpose()?;
        if key.as_ref().is_some_and(|key| self.affected.contains(key)) {
            return Err(distributed::affects_row_twice().into());
        }
        let returned = match write.triggered_upsert() {
            Some(_) => self.insert_or_update(backend, write, upsert, row, proposed).await?,
            None => {
                let insert = write.fragments.write(self.firing.statement, parts, Vec::new())?;
                let written = steps::write_prepared_rows(backend, self.firing, &insert, vec![row]).await?;
                self.queue_after_row(backend, write, written, &[]).await?
            }
        };
        self.affected.extend(key.filter(|_| !returned.is_empty()));
        Ok(returned)
    }

    async fn insert_or_update(
        &mut self,
        backend: &mut Backend,
        write: &Write<'_>,
        upsert: &Upsert,
        row: Vec<Datum>,
        proposed: Vec<Datum>,
    ) -> Result<Rows, Failure> {
        let parts = Write::new(backend, &Statement::Insert(Box::new(upsert.insert.clone())))?.parts;
        let insert = Fragments::default().write(self.firing.statement, &parts, Vec::new())?;
        let update = Statement::Update(Box::new(upsert.update(proposed)));
        let update = Write::new(backend, &update)?;
        for _ in 0..UPSERT_ATTEMPTS {
            let written = steps::write_prepared_rows(backend, self.firing, &insert, vec![row.clone()]).await?;
            if !written.is_empty() {
                return self.queue_after_row(backend, write, written, &[]).await;
            }
            let changed = Box::pin(self.write_rows(backend, &update)).await?;
            // Without a WHERE clause, the update matches no row only if the conflicting row has been deleted.
            if !changed.is_empty() || upsert.may_keep() {
                return Ok(changed);
            }
        }
        Ok(Rows::new())
    }
}
