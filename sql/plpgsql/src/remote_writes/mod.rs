//! Writes that fire triggers and involve remote tables. The executor cannot suspend a write on another replica set, so the
//! coordinator splits it into steps:
//!
//! ```text
//!   BEFORE STATEMENT    rows found, locked    BEFORE ROW for each    written    AFTER ROW for each    AFTER STATEMENT
//! ```
//! A trigger function runs its own statements between the steps of the write, so each step is a separate statement of
//! the transaction. The rows are held in memory between steps.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::{Triggered, Upsert};
use cairn_sql_catalog::schema::{ForeignAction, ForeignKey, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, NullClient};
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::execute::modify::{self, InputRows};
use cairn_sql_exec::execute::stages::{self, statement_fragment};
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::execute::suspended::PendingRows;
use cairn_sql_exec::execute::{locality, select};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::control;
use cairn_sql_short::{PlanOptions, TriggerEvent};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::key::encode_key;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::frame::{self, Frame};
use crate::sql;
use crate::triggers::fire_in_frame;

/// The maximum number of parameters in a generated statement.
const PARAMETERS_MAX: usize = 60_000;

/// The number of attempts that ON CONFLICT makes when the conflicting row disappears.
const UPSERT_ATTEMPTS: usize = 10;

/// The statement that fires the triggers.
struct FiringStatement<'w> {
    statement: &'w Prepared,
    params: &'w [Datum],
    deadline: Option<Instant>,
}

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

/// Runs a write that fires triggers and involves remote tables.
pub async fn write_with_triggers(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let statement = prepared.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
    backend.check_tables_writable(command_name(statement), prepared.tables())?;
    options.describe_to(prepared, client);
    let mut frame = Frame::default();
    let implicit = control::enter_implicit_block(backend);
    let firing = FiringStatement { statement: prepared, params, deadline };
    let done = Box::pin(write_rows_with_triggers(backend, &firing, statement, true, &mut frame)).await;
    control::leave_implicit_block(backend, implicit);
    frame.flush_messages(client);
    let rows = done?;
    modify::finish_write(
        backend,
        prepared,
        rows.len() as u64,
        PendingRows { rows: rows.into(), ..PendingRows::default() },
        options,
        deadline,
        client,
    )
    .await
}

/// Runs a write that fires triggers as a stage of a larger statement. Returns the RETURNING rows.
pub async fn stage_with_triggers(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let statement = prepared.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
    let mut frame = Frame::default();
    let implicit = control::enter_implicit_block(backend);
    let stage_view = stages::save_stage_view(backend);
    let firing = FiringStatement { statement: prepared, params, deadline };
    let done = Box::pin(write_rows_with_triggers(backend, &firing, statement, true, &mut frame)).await;
    stages::restore_stage_view(backend, stage_view);
    control::leave_implicit_block(backend, implicit);
    frame::defer_frame_messages(backend, &mut frame);
    done
}

/// Inserts COPY rows into `columns` of a remote table. Returns the number of rows that the triggers did not skip.
pub async fn insert_with_triggers(
    backend: &mut Backend,
    table: &Table,
    columns: &[usize],
    rows: &[Vec<Datum>],
    deadline: Option<Instant>,
) -> Result<usize, Failure> {
    let names: Vec<String> = columns.iter().map(|at| quote_ident(&table.columns[*at].name)).collect();
    let types: Vec<TypeId> = columns.iter().map(|at| table.columns[*at].ty.id).collect();
    let insert = format!(
        "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES",
        backend.qualified_table_name(table),
        names.join(", ")
    );
    let mut frame = Frame::default();
    let implicit = control::enter_implicit_block(backend);
    let (mut done, mut written) = (Ok(()), 0);
    for rows in rows.chunks(PARAMETERS_MAX / columns.len().max(1)) {
        let places = |row: usize| {
            let places = (1..=columns.len()).map(|at| format!("${}", row * columns.len() + at));
            format!("({})", places.collect::<Vec<_>>().join(", "))
        };
        let text = format!("{insert} {}", (0..rows.len()).map(places).collect::<Vec<_>>().join(", "));
        let types: Vec<TypeId> = types.iter().copied().cycle().take(rows.len() * columns.len()).collect();
        let values: Vec<Datum> = rows.iter().flatten().cloned().collect();
        done = Box::pin(sql::run_nested_sql(backend, &text, &types, &values, 0, &mut frame)).await;
        written += frame.row_count();
        if done.is_ok() {
            done = backend.yield_and_check(deadline).await.map_err(Failure::from);
        }
        if done.is_err() {
            break;
        }
    }
    control::leave_implicit_block(backend, implicit);
    frame::defer_frame_messages(backend, &mut frame);
    done.map(|()| written)
}

/// Writes the rows and returns the RETURNING row of each. If `alone` is set, statement-level triggers fire too.
async fn write_rows_with_triggers(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    statement: &Statement,
    alone: bool,
    frame: &mut Frame,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let parts = statement.triggered().ok_or_else(|| SqlError::unsupported("MERGE with triggers and remote tables"))?;
    let triggers = TriggerSet::new(backend, &parts)?;
    if alone {
        fire_in_frame(backend, triggers.of_statement(true), firing.deadline, frame).await?;
    }
    let rows = rows_for_triggers(backend, firing, &parts).await?;
    let given_columns = parts.rows.columns.len() - parts.old.len();
    let (mut given, mut old) = (Vec::with_capacity(rows.len()), Vec::with_capacity(rows.len()));
    for mut row in rows {
        let before = row.split_off(given_columns);
        if fire_before_row(backend, &triggers, &parts, &mut row, &before, firing.deadline, frame).await? {
            given.push(row);
            old.push(before);
        }
    }
    run_foreign_key_actions(backend, &parts, &old, firing.deadline, frame).await?;
    let upsert = match statement {
        Statement::Insert(insert) if triggers.table.calls_triggers(Event::Update) => insert.upsert(),
        _ => None,
    };
    let written = match upsert {
        Some(upsert) => upsert_with_triggers(backend, firing, &upsert, (&parts, &triggers), given, frame).await?,
        None => {
            let write = parts.write_of_changes(&mut given, &old);
            let written = write_prepared_rows(backend, firing, write, given).await?;
            fire_after_row(backend, &triggers, &parts, written, &old, firing.deadline, frame).await?
        }
    };
    if alone {
        fire_in_frame(backend, triggers.of_statement(false), firing.deadline, frame).await?;
    }
    Ok(written)
}

/// Fires the AFTER ROW triggers. Returns the RETURNING rows.
async fn fire_after_row(
    backend: &mut Backend,
    triggers: &TriggerSet,
    parts: &Triggered,
    mut written: Vec<Vec<Datum>>,
    old: &[Vec<Datum>],
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let live: Vec<usize> = triggers.table.live_columns().map(|(at, _)| at).collect();
    for (at, row) in written.iter_mut().enumerate() {
        let now = row.split_off(parts.returned);
        let before = old.get(at).filter(|old| !old.is_empty()).map(|old| triggers.fields(&parts.old, old));
        let after = (parts.event != Event::Delete).then(|| triggers.fields(&live, &now));
        fire_in_frame(backend, triggers.of_statement(false).for_row(before, after), deadline, frame).await?;
    }
    Ok(written)
}

/// Fires the BEFORE ROW triggers, which may change the new row. Returns `false` if the row is to be skipped.
async fn fire_before_row(
    backend: &mut Backend,
    triggers: &TriggerSet,
    parts: &Triggered,
    given: &mut [Datum],
    old: &[Datum],
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<bool, Failure> {
    let new = parts.key..parts.key + parts.new.len();
    let before = (!parts.old.is_empty()).then(|| triggers.fields(&parts.old, old));
    let after = (parts.event != Event::Delete).then(|| triggers.fields(&parts.new, &given[new.clone()]));
    let event = triggers.of_statement(true).for_row(before, after);
    let Some(after) = fire_in_frame(backend, event, deadline, frame).await? else { return Ok(false) };
    let live = triggers.table.live_columns().zip(after);
    let values = live.filter(|((at, _), _)| parts.new.contains(at)).map(|(_, value)| value);
    given[new].iter_mut().zip(values).for_each(|(place, value)| *place = value);
    Ok(true)
}

/// Finds and locks the rows of a write: see [`Triggered`]. If several match one target row, the first is used.
async fn rows_for_triggers(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    parts: &Triggered,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let FiringStatement { statement: whole, params, deadline } = *firing;
    backend.begin_statement()?;
    let mut source = statement_fragment(whole, Statement::Query(Box::new(parts.rows.clone())))?;
    if let Some(bound) = &mut source.bound {
        bound.tables.iter_mut().filter(|used| used.table == parts.table.oid).for_each(|used| used.write = false);
    }
    let source = stages::fetch_and_lock_rows(backend, Rc::new(source), params, deadline).await?;
    let mut rows: Vec<Vec<Datum>> = select::collect_query(backend, &source, params, deadline).await?.rows.into();
    end_trigger_step(backend, deadline).await?;
    if parts.key > 0 {
        let types: Vec<TypeId> = parts.rows.columns.iter().take(parts.key).map(|column| column.ty.id).collect();
        let mut seen = BTreeSet::new();
        let mut keys = Vec::with_capacity(rows.len());
        for row in &rows {
            let mut key = Vec::new();
            for (ty, value) in types.iter().zip(row) {
                encode_key(value, *ty, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
            }
            keys.push(seen.insert(key));
        }
        let mut keys = keys.into_iter();
        rows.retain(|_| keys.next().unwrap_or_default());
    }
    Ok(rows)
}

/// Ends one step and applies its deferred side effects, without output to the client.
async fn end_trigger_step(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), Failure> {
    backend.end_statement(deadline, &mut NullClient).await
}

/// Writes the given rows. Returns the statement's result rows.
async fn write_prepared_rows(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    write: Statement,
    rows: Vec<Vec<Datum>>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let FiringStatement { statement: whole, params, deadline } = *firing;
    if rows.is_empty() {
        return Ok(rows);
    }
    backend.begin_statement()?;
    let catalog = backend.catalog();
    let is_same =
        |now: &Arc<Table>, table: &Table| now.space == table.space && now.columns.len() == table.columns.len();
    if let Some((table, _)) = write.writes()
        && !catalog.table(table.oid).is_some_and(|now| is_same(now, table))
    {
        let what = format!("cannot ALTER TABLE \"{}\"", table.name);
        let message = format!("{what} because it is being used by active queries in this session");
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).into());
    }
    let write = statement_fragment(whole, write)?;
    if backend.core.has_remote_tiers() {
        backend.remote.prepare_write_capture(backend, &write);
    }
    let done = match locality::writes_remote_table(&write) {
        true => backend.remote.write_selected_rows(backend, &write, rows, params, deadline).await?.rows,
        false => write_prepared_rows_locally(backend, &write, rows, params, deadline).await?,
    };
    end_trigger_step(backend, deadline).await?;
    Ok(done)
}

async fn write_prepared_rows_locally(
    backend: &mut Backend,
    write: &Prepared,
    rows: Vec<Vec<Datum>>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let statement = write.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
    let options = PlanOptions { away: true, triggers_called: true, ..PlanOptions::default() };
    let plan = cairn_sql_short::plan(statement, &backend.catalog(), options);
    let plan = plan.map_err(|reason| SqlError::unsupported(reason.0))?;
    Ok(modify::collect_write(backend, &plan, write, params, Some(InputRows::from_rows(rows)), deadline).await?.rows)
}

/// Runs ON CONFLICT DO UPDATE with UPDATE triggers. Each row is inserted, or else the conflicting row is updated.
async fn upsert_with_triggers(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    upsert: &Upsert,
    (parts, triggers): (&Triggered, &TriggerSet),
    rows: Vec<Vec<Datum>>,
    frame: &mut Frame,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let write = Statement::Insert(Box::new(upsert.insert.clone())).triggered();
    let write = write.ok_or_else(|| SqlError::internal("could not split INSERT for its triggers"))?.write;
    let nothing = Statement::Update(Box::new(upsert.update(Vec::new()))).triggered();
    let updates = TriggerSet::new(
        backend,
        &nothing.ok_or_else(|| SqlError::internal("could not split UPDATE for its triggers"))?,
    )?;
    fire_in_frame(backend, updates.of_statement(true), firing.deadline, frame).await?;
    let mut returned = Vec::with_capacity(rows.len());
    for row in rows {
        let mut proposed = vec![Datum::Null; triggers.table.columns.len()];
        parts.new.iter().zip(&row).for_each(|(column, value)| proposed[*column] = value.clone());
        for _ in 0..UPSERT_ATTEMPTS {
            let written = write_prepared_rows(backend, firing, write.clone(), vec![row.clone()]).await?;
            if !written.is_empty() {
                returned.extend(fire_after_row(backend, triggers, parts, written, &[], firing.deadline, frame).await?);
                break;
            }
            let update = Statement::Update(Box::new(upsert.update(proposed.clone())));
            let changed = Box::pin(write_rows_with_triggers(backend, firing, &update, false, frame)).await?;
            // Without a WHERE clause, the update matches no row only if the conflicting row has been deleted.
            let is_done = !changed.is_empty() || upsert.may_keep();
            returned.extend(changed);
            if is_done {
                break;
            }
        }
    }
    fire_in_frame(backend, updates.of_statement(false), firing.deadline, frame).await?;
    Ok(returned)
}

/// Runs foreign key actions on tables with triggers, before the referenced rows are deleted.
async fn run_foreign_key_actions(
    backend: &mut Backend,
    parts: &Triggered,
    old: &[Vec<Datum>],
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<(), Failure> {
    if parts.event == Event::Insert || parts.table.referenced_by.is_empty() || old.is_empty() {
        return Ok(());
    }
    let catalog = backend.catalog();
    let keys: Vec<(Arc<Table>, ForeignKey)> = { catalog.keys_to_triggers(&parts.table, parts.event, &parts.assigned) }
        .into_iter()
        .map(|(child, key, _)| (child.clone(), key.clone()))
        .collect();
    if parts.event == Event::Update && !keys.is_empty() {
        return Err(SqlError::unsupported("ON UPDATE of a foreign key of a table with triggers").into());
    }
    for (child, key) in keys {
        let columns: Vec<String> = key.columns.iter().map(|at| quote_ident(&child.columns[*at].name)).collect();
        let set = |word: &str| {
            let only = if key.set_on_delete.is_empty() { &key.columns } else { &key.set_on_delete };
            let one = |at: &usize| format!("{} = {word}", quote_ident(&child.columns[*at].name));
            only.iter().map(one).collect::<Vec<_>>().join(", ")
        };
        let name = backend.qualified_table_name(&child);
        let verb = match key.on_delete {
            ForeignAction::SetNull => format!("UPDATE {name} SET {}", set("NULL")),
            ForeignAction::SetDefault => format!("UPDATE {name} SET {}", set("DEFAULT")),
            _ => format!("DELETE FROM {name}"),
        };
        let places: Vec<String> = (1..=columns.len()).map(|place| format!("${place}")).collect();
        let text = format!("{verb} WHERE ({}) = ({})", columns.join(", "), places.join(", "));
        let types: Vec<TypeId> = key.target_columns.iter().map(|at| parts.table.columns[*at].ty.id).collect();
        for row in old {
            let value = |column: &usize| parts.old.iter().position(|other| other == column).map(|at| row[at].clone());
            let values: Vec<Datum> = key.target_columns.iter().filter_map(value).collect();
            if !values.iter().any(Datum::is_null) {
                sql::run_nested_sql(backend, &text, &types, &values, 0, frame).await?;
            }
        }
        backend.yield_and_check(deadline).await?;
    }
    Ok(())
}
