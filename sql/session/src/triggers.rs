//! Writes to tables with triggers.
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
use cairn_sql_binder::procedure::{Block, parse_block};
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::{Triggered, Upsert};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{ForeignAction, ForeignKey, Table};
use cairn_sql_catalog::trigger::{Event, Trigger};
use cairn_sql_short::{ExecContext, PlanOptions};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::key::encode_key;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, Type, TypeId};

use crate::client::Client;
use crate::command::command_name;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::procedure::{Inside, Scope, Value, Variable};
use crate::rest::Held;
use crate::result::CollectSink;
use crate::run::{Completed, Wish};
use crate::session::Session;
use crate::stages::part;
use crate::write::{Found, Manner, execute};

/// The maximum number of parameters in a generated statement.
const PARAMETERS_MAX: usize = 60_000;

/// The maximum nesting depth of triggers.
const DEPTH_MAX: i32 = 100;

/// The number of attempts that ON CONFLICT makes when the conflicting row disappears.
const TRIES: usize = 10;

/// A row with the names and types of its columns.
type Fields = Vec<(String, Type, Datum)>;

/// The statement that fires the triggers.
struct Work<'w> {
    whole: &'w Prepared,
    params: &'w [Datum],
    deadline: Option<Instant>,
}

/// A trigger with its parsed function.
struct Hook {
    trigger: Arc<Trigger>,
    function: String,
    block: Block,
}

/// The triggers of one statement.
struct Hooks {
    event: Event,
    table: Arc<Table>,
    schema: Arc<str>,
    row_type: TypeId,
    all: Vec<Hook>,
}

impl Hooks {
    /// Returns the BEFORE or AFTER triggers that are FOR EACH ROW.
    fn of_rows(&self, before: bool) -> impl Iterator<Item = &Hook> {
        self.all.iter().filter(move |own| own.trigger.before == before && own.trigger.row)
    }

    /// Builds a row of the table's live columns from these values.
    fn fields(&self, columns: &[usize], values: &[Datum]) -> Fields {
        let value = |column: usize| {
            let at = columns.iter().position(|own| *own == column);
            at.and_then(|at| values.get(at)).cloned().unwrap_or(Datum::Null)
        };
        self.table.live_columns().map(|(at, column)| (column.name.to_string(), column.ty, value(at))).collect()
    }
}

impl Session {
    /// Returns whether a write fires triggers, on its target or through foreign key actions.
    pub(crate) fn calls_triggers(&self, prepared: &Prepared) -> bool {
        let Some(statement) = prepared.statement() else { return false };
        let Some((table, event)) = statement.writes() else { return false };
        if table.triggers.is_empty() && table.referenced_by.is_empty() {
            return false;
        }
        *prepared.calls_triggers.get_or_init(|| {
            let changed = match statement {
                Statement::Update(update) => update.assignments.iter().map(|(column, _)| *column).collect(),
                _ => Vec::new(),
            };
            let updates = matches!(statement, Statement::Insert(insert) if insert.upsert().is_some());
            table.calls_triggers(event)
                || updates && table.calls_triggers(Event::Update)
                || !self.catalog().keys_to_triggers(table, event, &changed).is_empty()
        })
    }

    /// Runs a write that fires triggers.
    pub(crate) async fn write_with_triggers(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        wish: Wish<'_>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let statement = prepared.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
        self.check_writes(command_name(statement), prepared.tables())?;
        wish.describe_to(prepared, client);
        let mut inside = Inside::default();
        let implicit = self.open_block();
        let work = Work { whole: prepared, params, deadline };
        let done = Box::pin(self.change_rows(&work, statement, true, &mut inside)).await;
        self.close_block(implicit);
        inside.tell(client);
        let rows = done?;
        self.finish_write(
            prepared,
            rows.len() as u64,
            Held { rows: rows.into(), ..Held::default() },
            wish,
            deadline,
            client,
        )
        .await
    }

    /// Runs a write that fires triggers as a stage of a larger statement. Returns the RETURNING rows.
    pub(crate) async fn stage_with_triggers(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let statement = prepared.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
        let mut inside = Inside::default();
        let implicit = self.open_block();
        let before_stages = self.before_stages.take();
        let work = Work { whole: prepared, params, deadline };
        let done = Box::pin(self.change_rows(&work, statement, true, &mut inside)).await;
        self.before_stages = before_stages;
        self.close_block(implicit);
        self.keep_word_of(&mut inside);
        done
    }

    /// Inserts COPY rows into `columns`. Returns the number of rows that the triggers did not skip.
    pub(crate) async fn insert_with_triggers(
        &mut self,
        table: &Table,
        columns: &[usize],
        rows: &[Vec<Datum>],
        deadline: Option<Instant>,
    ) -> Result<usize, Failure> {
        let names: Vec<String> = columns.iter().map(|at| quote_ident(&table.columns[*at].name)).collect();
        let types: Vec<TypeId> = columns.iter().map(|at| table.columns[*at].ty.id).collect();
        let insert =
            format!("INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES", self.full_name(table), names.join(", "));
        let mut inside = Inside::default();
        let implicit = self.open_block();
        let (mut done, mut written) = (Ok(()), 0);
        for rows in rows.chunks(PARAMETERS_MAX / columns.len().max(1)) {
            let places = |row: usize| {
                let places = (1..=columns.len()).map(|at| format!("${}", row * columns.len() + at));
                format!("({})", places.collect::<Vec<_>>().join(", "))
            };
            let text = format!("{insert} {}", (0..rows.len()).map(places).collect::<Vec<_>>().join(", "));
            let types: Vec<TypeId> = types.iter().copied().cycle().take(rows.len() * columns.len()).collect();
            let values: Vec<Datum> = rows.iter().flatten().cloned().collect();
            done = Box::pin(self.run_text(&text, &types, &values, 0, &mut inside)).await;
            written += inside.row_count();
            if done.is_ok() {
                done = self.breathe(deadline).await.map_err(Failure::from);
            }
            if done.is_err() {
                break;
            }
        }
        self.close_block(implicit);
        self.keep_word_of(&mut inside);
        done.map(|()| written)
    }

    /// Writes the rows and returns the RETURNING row of each. If `alone` is set, statement-level triggers fire too.
    async fn change_rows(
        &mut self,
        work: &Work<'_>,
        statement: &Statement,
        alone: bool,
        inside: &mut Inside,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let parts = statement.triggered().ok_or_else(|| SqlError::unsupported("triggers for this statement"))?;
        let hooks = self.hooks(&parts)?;
        if alone {
            self.call_for_whole(&hooks, true, work.deadline, inside).await?;
        }
        let rows = self.rows_for_triggers(work, &parts).await?;
        let given_columns = parts.rows.columns.len() - parts.old.len();
        let (mut given, mut old) = (Vec::with_capacity(rows.len()), Vec::with_capacity(rows.len()));
        for mut row in rows {
            let before = row.split_off(given_columns);
            if self.changed_before(&hooks, &parts, &mut row, &before, work.deadline, inside).await? {
                given.push(row);
                old.push(before);
            }
        }
        self.follow_keys(&parts, &old, work.deadline, inside).await?;
        let upsert = match statement {
            Statement::Insert(insert) if hooks.table.calls_triggers(Event::Update) => insert.upsert(),
            _ => None,
        };
        let written = match upsert {
            Some(upsert) => self.insert_or_update(work, &upsert, (&parts, &hooks), given, inside).await?,
            None => {
                let write = parts.write_of_changes(&mut given, &old);
                let written = self.write_given(work, write, given).await?;
                self.called_after(&hooks, &parts, written, &old, work.deadline, inside).await?
            }
        };
        if alone {
            self.call_for_whole(&hooks, false, work.deadline, inside).await?;
        }
        Ok(written)
    }

    /// Fires the AFTER ROW triggers. Returns the RETURNING rows.
    async fn called_after(
        &mut self,
        hooks: &Hooks,
        parts: &Triggered,
        mut written: Vec<Vec<Datum>>,
        old: &[Vec<Datum>],
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let live: Vec<usize> = hooks.table.live_columns().map(|(at, _)| at).collect();
        for (at, row) in written.iter_mut().enumerate() {
            let now = row.split_off(parts.returned);
            for hook in hooks.of_rows(false) {
                let before = old.get(at).filter(|old| !old.is_empty()).map(|old| hooks.fields(&parts.old, old));
                let after = (parts.event != Event::Delete).then(|| hooks.fields(&live, &now));
                self.call_trigger(hooks, hook, before, after, deadline, inside).await?;
            }
        }
        Ok(written)
    }

    /// Returns the triggers that this statement fires, in firing order.
    fn hooks(&self, parts: &Triggered) -> Result<Hooks, SqlError> {
        let catalog = self.catalog();
        let as_replica = self.settings.decoded().replica;
        let is_asked = |own: &&Arc<Trigger>| {
            own.fires(parts.event, as_replica)
                && (parts.event != Event::Update
                    || own.columns.is_empty()
                    || own.columns.iter().any(|column| parts.assigned.contains(column)))
        };
        let mut all = Vec::new();
        for trigger in parts.table.triggers.iter().filter(is_asked) {
            let routine = catalog.routine(Oid(trigger.routine));
            let routine = routine.ok_or_else(|| SqlError::internal("trigger function is missing from the catalog"))?;
            all.push(Hook {
                trigger: trigger.clone(),
                function: routine.name.clone(),
                block: parse_block(&routine.body)?,
            });
        }
        let schema = catalog.schema_by_oid(parts.table.schema).map(|schema| schema.name.clone()).unwrap_or_default();
        let row_type = TypeId::user(cairn_sql_types::user::UserKind::Composite, parts.table.oid.0);
        let row_type = row_type.unwrap_or(TypeId::RECORD);
        Ok(Hooks { event: parts.event, table: parts.table.clone(), schema, row_type, all })
    }

    /// Fires the BEFORE or AFTER triggers that are FOR EACH STATEMENT.
    async fn call_for_whole(
        &mut self,
        hooks: &Hooks,
        before: bool,
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        for hook in hooks.all.iter().filter(|own| own.trigger.before == before && !own.trigger.row) {
            self.call_trigger(hooks, hook, None, None, deadline, inside).await?;
        }
        Ok(())
    }

    /// Fires the BEFORE ROW triggers, which may change the new row. Returns `false` if the row is to be skipped.
    async fn changed_before(
        &mut self,
        hooks: &Hooks,
        parts: &Triggered,
        given: &mut [Datum],
        old: &[Datum],
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<bool, Failure> {
        let new = parts.key..parts.key + parts.new.len();
        let before = (!parts.old.is_empty()).then(|| hooks.fields(&parts.old, old));
        let mut after = (parts.event != Event::Delete).then(|| hooks.fields(&parts.new, &given[new.clone()]));
        for hook in hooks.of_rows(true) {
            match self.call_trigger(hooks, hook, before.clone(), after.clone(), deadline, inside).await? {
                None => return Ok(false),
                Some(row) if after.is_some() => after = Some(row),
                Some(_) => {}
            }
        }
        let Some(after) = after else { return Ok(true) };
        let live = hooks.table.live_columns().zip(after);
        let values = live.filter(|((at, _), _)| parts.new.contains(at)).map(|(_, (.., value))| value);
        given[new].iter_mut().zip(values).for_each(|(place, value)| *place = value);
        Ok(true)
    }

    /// Finds and locks the rows of a write: see [`Triggered`]. If several match one target row, the first is used.
    async fn rows_for_triggers(&mut self, work: &Work<'_>, parts: &Triggered) -> Result<Vec<Vec<Datum>>, Failure> {
        let Work { whole, params, deadline } = *work;
        self.begin_statement()?;
        let mut source = part(whole, Statement::Query(Box::new(parts.rows.clone())))?;
        if let Some(bound) = &mut source.bound {
            bound.tables.iter_mut().filter(|used| used.table == parts.table.oid).for_each(|used| used.write = false);
        }
        let source = self.with_rows_locked(Rc::new(source), params, deadline).await?;
        let mut rows: Vec<Vec<Datum>> = self.collect_query(&source, params, deadline).await?.rows.into();
        self.keep_statement(deadline).await?;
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
    async fn keep_statement(&mut self, deadline: Option<Instant>) -> Result<(), Failure> {
        self.end_statement(deadline, &mut crate::own_statement::Nobody).await
    }

    /// Writes the given rows. Returns the statement's result rows.
    async fn write_given(
        &mut self,
        work: &Work<'_>,
        write: Statement,
        rows: Vec<Vec<Datum>>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let Work { whole, params, deadline } = *work;
        if rows.is_empty() {
            return Ok(rows);
        }
        self.begin_statement()?;
        let catalog = self.catalog();
        let is_same =
            |now: &Arc<Table>, table: &Table| now.space == table.space && now.columns.len() == table.columns.len();
        if let Some((table, _)) = write.writes()
            && !catalog.table(table.oid).is_some_and(|now| is_same(now, table))
        {
            let what = format!("cannot ALTER TABLE \"{}\"", table.name);
            let message = format!("{what} because it is being used by active queries in this session");
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).into());
        }
        let write = part(whole, write)?;
        if self.core.has_far_tiers() {
            self.note_writes(&write);
        }
        let done = match self.writes_there(&write) {
            true => Box::pin(self.write_found(&write, rows, params, deadline)).await?.rows,
            false => self.write_given_here(&write, rows, params, deadline).await?,
        };
        self.keep_statement(deadline).await?;
        Ok(done)
    }

    async fn write_given_here(
        &mut self,
        write: &Prepared,
        rows: Vec<Vec<Datum>>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let statement = write.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
        let options = PlanOptions { away: true, triggers_called: true, ..PlanOptions::default() };
        let plan = cairn_sql_short::plan(statement, &self.catalog(), options);
        let plan = plan.map_err(|reason| SqlError::unsupported(reason.0))?;
        let manner = Manner { whole: true, escalates: false };
        let attempt = |session: &mut Self, rows: &[Vec<Datum>]| {
            let attempt = |exec: &mut ExecContext<'_>, _: &EvalContext<'_>| {
                let mut sink = CollectSink::default();
                execute(&plan, exec, rows, manner, &mut sink).map(|_| sink.held.rows)
            };
            session.on_core(attempt, params)
        };
        let found = Found::given(rows);
        let done = self.carry_out_for(found, &plan, write, params, deadline, attempt).await?;
        Ok(done.ok_or_else(|| SqlError::internal("unexpected escalation of a write with triggers"))?.into())
    }

    /// Runs ON CONFLICT DO UPDATE with UPDATE triggers. Each row is inserted, or else the conflicting row is updated.
    async fn insert_or_update(
        &mut self,
        work: &Work<'_>,
        upsert: &Upsert,
        (parts, hooks): (&Triggered, &Hooks),
        rows: Vec<Vec<Datum>>,
        inside: &mut Inside,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let write = Statement::Insert(Box::new(upsert.insert.clone())).triggered();
        let write = write.ok_or_else(|| SqlError::internal("could not split INSERT for its triggers"))?.write;
        let nothing = Statement::Update(Box::new(upsert.update(Vec::new()))).triggered();
        let updates =
            self.hooks(&nothing.ok_or_else(|| SqlError::internal("could not split UPDATE for its triggers"))?)?;
        self.call_for_whole(&updates, true, work.deadline, inside).await?;
        let mut returned = Vec::with_capacity(rows.len());
        for row in rows {
            let mut proposed = vec![Datum::Null; hooks.table.columns.len()];
            parts.new.iter().zip(&row).for_each(|(column, value)| proposed[*column] = value.clone());
            for _ in 0..TRIES {
                let written = self.write_given(work, write.clone(), vec![row.clone()]).await?;
                if !written.is_empty() {
                    returned.extend(self.called_after(hooks, parts, written, &[], work.deadline, inside).await?);
                    break;
                }
                let update = Statement::Update(Box::new(upsert.update(proposed.clone())));
                let changed = Box::pin(self.change_rows(work, &update, false, inside)).await?;
                // Without a WHERE clause, the update matches no row only if the conflicting row has been deleted.
                let is_done = !changed.is_empty() || upsert.may_keep();
                returned.extend(changed);
                if is_done {
                    break;
                }
            }
        }
        self.call_for_whole(&updates, false, work.deadline, inside).await?;
        Ok(returned)
    }

    /// Runs foreign key actions on tables with triggers, before the referenced rows are deleted.
    async fn follow_keys(
        &mut self,
        parts: &Triggered,
        old: &[Vec<Datum>],
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<(), Failure> {
        if parts.event == Event::Insert || parts.table.referenced_by.is_empty() || old.is_empty() {
            return Ok(());
        }
        let catalog = self.catalog();
        let keys: Vec<(Arc<Table>, ForeignKey)> =
            { catalog.keys_to_triggers(&parts.table, parts.event, &parts.assigned) }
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
            let name = self.full_name(&child);
            let verb = match key.on_delete {
                ForeignAction::SetNull => format!("UPDATE {name} SET {}", set("NULL")),
                ForeignAction::SetDefault => format!("UPDATE {name} SET {}", set("DEFAULT")),
                _ => format!("DELETE FROM {name}"),
            };
            let places: Vec<String> = (1..=columns.len()).map(|place| format!("${place}")).collect();
            let text = format!("{verb} WHERE ({}) = ({})", columns.join(", "), places.join(", "));
            let types: Vec<TypeId> = key.target_columns.iter().map(|at| parts.table.columns[*at].ty.id).collect();
            for row in old {
                let value = |column: &usize| parts.old.iter().position(|own| own == column).map(|at| row[at].clone());
                let values: Vec<Datum> = key.target_columns.iter().filter_map(value).collect();
                if !values.iter().any(Datum::is_null) {
                    self.run_text(&text, &types, &values, 0, inside).await?;
                }
            }
            self.breathe(deadline).await?;
        }
        Ok(())
    }

    /// Fires one trigger if its WHEN condition holds. Returns the resulting row.
    async fn call_trigger(
        &mut self,
        hooks: &Hooks,
        hook: &Hook,
        old: Option<Fields>,
        new: Option<Fields>,
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Option<Fields>, Failure> {
        let unchanged = new.clone().or_else(|| old.clone());
        let scope = scope(hooks, hook, old, new);
        let outer = std::mem::replace(&mut inside.scope, scope);
        let result = self.call_in_scope(hook, deadline, inside).await;
        inside.scope = outer;
        let is_row = hook.trigger.row;
        Ok(match result? {
            None => unchanged,
            Some(_) if !is_row => None,
            Some(value) if value.is_null() => None,
            Some(value) => Some(returned_row(&hooks.table, hook, value)?),
        })
    }

    /// Runs the trigger's function. Returns `None` if its WHEN condition does not hold.
    async fn call_in_scope(
        &mut self,
        hook: &Hook,
        deadline: Option<Instant>,
        inside: &mut Inside,
    ) -> Result<Option<Value>, Failure> {
        if let Some(condition) = &hook.trigger.condition
            && !self.holds(condition, inside).await?
        {
            return Ok(None);
        }
        let depth = self.presence.trigger_depth.get();
        if depth >= DEPTH_MAX {
            let hint = "Check the triggers for infinite recursion.";
            return Err(SqlError::new(SqlState::of(b"54001"), "stack depth limit exceeded").hint(hint).into());
        }
        (inside.returns, inside.returned) = (true, None);
        self.presence.trigger_depth.set(depth + 1);
        let done = Box::pin(self.run_whole(&hook.block, deadline, inside)).await;
        self.presence.trigger_depth.set(depth);
        done?;
        match inside.returned.take() {
            Some(value) => Ok(Some(value)),
            None => {
                let message = "control reached end of trigger procedure without RETURN";
                let error = SqlError::new(SqlState::of(b"2F005"), message);
                Err(error.context(|| format!("PL/pgSQL function {}()", hook.function)).into())
            }
        }
    }
}

/// Builds the variables of a trigger function: NEW, OLD and `TG_*`.
fn scope(hooks: &Hooks, hook: &Hook, old: Option<Fields>, new: Option<Fields>) -> Scope {
    let mut scope = Scope::default();
    let trigger = &hook.trigger;
    let text = |name: &str, text: &str| Variable::plain(name, TypeId::TEXT, Datum::text(text));
    scope.declare(text("tg_name", &trigger.name));
    scope.declare(text("tg_when", trigger.timing()));
    scope.declare(text("tg_level", trigger.level()));
    scope.declare(text("tg_op", hooks.event.word()));
    scope.declare(text("tg_relname", &hooks.table.name));
    scope.declare(text("tg_table_name", &hooks.table.name));
    scope.declare(text("tg_table_schema", &hooks.schema));
    scope.declare(Variable::plain("tg_relid", TypeId::OID, Datum::Oid(hooks.table.oid.0)));
    scope.declare(Variable::plain("tg_nargs", TypeId::INT4, Datum::Int4(trigger.args.len() as i32)));
    let elements: Vec<Datum> = trigger.args.iter().map(|arg| Datum::text(arg.as_str())).collect();
    // `TG_ARGV` is indexed from 0, as in PostgreSQL.
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 0)] };
    let args = Datum::Array(Arc::new(Array { element: TypeId::TEXT, dimensions, elements }));
    scope.declare(Variable::plain("tg_argv", TypeId::TEXT.array().unwrap_or(TypeId::TEXT), args));
    for (name, row) in [("old", old), ("new", new)] {
        let columns = hooks.table.live_columns().map(|(_, column)| (column.name.to_string(), column.ty));
        let row =
            row.map_or_else(|| Value::null_row(hooks.row_type, columns), |fields| Value::row(hooks.row_type, fields));
        scope.declare(Variable::new(name, row));
    }
    scope
}

/// Converts a trigger function's result to a row of the table, or fails with 42804.
fn returned_row(table: &Table, hook: &Hook, value: Value) -> Result<Fields, SqlError> {
    let wrong = || {
        let message = "returned row structure does not match the structure of the triggering table";
        SqlError::new(SqlState::DATATYPE_MISMATCH, message).context(|| format!("PL/pgSQL function {}()", hook.function))
    };
    let values: Vec<(TypeId, Datum)> = match value {
        Value::Row(row) => row.fields.into_iter().map(|(_, ty, value)| (ty.id, value)).collect(),
        Value::Plain(_, Datum::Record(record)) => record.typed().map(|(ty, value)| (ty, value.clone())).collect(),
        Value::Plain(..) => return Err(wrong()),
    };
    let columns: Vec<_> = table.live_columns().map(|(_, column)| column).collect();
    if values.len() != columns.len()
        || values.iter().zip(&columns).any(|((ty, value), own)| *ty != own.ty.id && !value.is_null())
    {
        return Err(wrong());
    }
    Ok(columns.into_iter().zip(values).map(|(own, (_, value))| (own.name.to_string(), own.ty, value)).collect())
}
