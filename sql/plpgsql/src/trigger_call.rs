//! Calls of trigger functions. The session caches the compiled function and WHEN condition of each trigger.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::plpgsql::{Shape, Signature};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::{Column, Table};
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::functions::transition_tables::TransitionTables;
use cairn_sql_parser::plpgsql::{Block, Step};
use cairn_sql_short::TriggerEvent;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId, functions};

use crate::cache::{self, Body, ENTRIES_MAX};
use crate::call::enter_routine;
use crate::frame::Frame;
use crate::interpreter::Driver;
use crate::tsvector_trigger;

/// A trigger's function and condition, compiled for its table.
pub(crate) struct CompiledTrigger {
    trigger: Arc<Trigger>,
    table: Arc<Table>,
    /// The version of the catalog that it was built from.
    version: u64,
    /// `None` for a built-in function.
    routine: Option<Arc<Routine>>,
    /// The bodies are compiled on first use, because the function may run with another role and search path.
    function: RefCell<Option<Rc<Body>>>,
    condition: RefCell<Option<Rc<Body>>>,
    /// The shape of NEW and OLD.
    row: Arc<Shape>,
    /// `TG_WHEN` and the variables after it, which are the same for every firing.
    fixed: Vec<Datum>,
}

impl CompiledTrigger {
    /// Returns the session's cached form of a trigger.
    pub(crate) fn get(backend: &Backend, trigger: &Arc<Trigger>, table: &Arc<Table>) -> Result<Rc<Self>, SqlError> {
        let (mut triggers, key) =
            (cache::routines(&backend.routine_cache).triggers.borrow_mut(), (table.oid.0, trigger.oid));
        let (catalog, version) = (backend.catalog(), backend.catalog().version);
        let routine = catalog.routine(Oid(trigger.routine));
        if routine.is_none() && functions::by_oid(trigger.routine).is_none() {
            return Err(SqlError::internal("trigger function is missing from the catalog"));
        }
        let is_current = |known: &&Rc<Self>| {
            Arc::ptr_eq(&known.trigger, trigger)
                && known.routine.as_ref().map(Arc::as_ptr) == routine.map(Arc::as_ptr)
                && known.version == version
                && is_same_relation(&known.table, table)
        };
        if let Some(known) = triggers.get(&key).filter(is_current) {
            return Ok(known.clone());
        }
        let fields = table.live_columns().map(|(_, column)| (column.name.clone(), catalog.column_type(column)));
        let elements: Vec<Datum> = trigger.args.iter().map(|arg| Datum::text(arg.as_str())).collect();
        let count = elements.len() as i32;
        // `TG_ARGV` is indexed from 0, and is NULL without arguments.
        let args = Array { element: TypeId::TEXT, dimensions: vec![(count, 0)], elements };
        let fixed = vec![
            Datum::text(trigger.timing()),
            Datum::text(trigger.level()),
            Datum::text(trigger.name.as_str()),
            Datum::Oid(table.oid.0),
            Datum::text(&*table.name),
            Datum::text(&*table.name),
            Datum::text(catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name)),
            Datum::Int4(count),
            if count > 0 { Datum::Array(Arc::new(args)) } else { Datum::Null },
        ];
        let compiled = Rc::new(Self {
            trigger: trigger.clone(),
            table: table.clone(),
            version,
            routine: routine.cloned(),
            function: RefCell::default(),
            condition: RefCell::default(),
            row: Shape::new(table.row_type().into(), fields.collect()),
            fixed,
        });
        if triggers.len() >= ENTRIES_MAX {
            triggers.clear();
        }
        triggers.insert(key, compiled.clone());
        Ok(compiled)
    }

    /// Returns whether the WHEN condition holds for an event, or there is none.
    pub(crate) async fn holds(
        &self,
        backend: &mut Backend,
        event: &TriggerEvent,
        deadline: Option<Instant>,
        frame: &mut Frame,
    ) -> Result<bool, Failure> {
        let Some(text) = &self.trigger.condition else { return Ok(true) };
        let known = self.condition.borrow().clone().filter(|body| body.is_current(backend));
        let body = match known {
            Some(body) => body,
            None => {
                let text = cairn_sql_binder::with_builtins_qualified(text)?;
                let block = Block { steps: vec![Step::Return(Some(text))], ..Block::default() };
                let signature = Signature { result: TypeId::BOOL, ..Signature::inline("").with_trigger_variables() };
                let body = Box::pin(Body::new(backend, &block, signature, false, deadline)).await?;
                self.condition.borrow_mut().insert(body).clone()
            }
        };
        Ok(matches!(self.run(backend, &body, event, deadline, frame).await?, Datum::Bool(true)))
    }

    /// Calls the function. Returns the row that a BEFORE ROW or INSTEAD OF trigger returned. The results of other
    /// triggers are ignored.
    pub(crate) async fn call(
        &self,
        backend: &mut Backend,
        event: &TriggerEvent,
        deadline: Option<Instant>,
        frame: &mut Frame,
    ) -> Result<Option<Vec<Datum>>, Failure> {
        let Some(routine) = &self.routine else {
            if self.trigger.routine == functions::trigger::SUPPRESS_REDUNDANT_UPDATES {
                return Ok(crate::redundant_updates::fire(&self.trigger, event)?);
            }
            return Ok(Some(backend.with_eval_context(|context| match self.trigger.routine {
                functions::trigger::MODDATETIME => crate::moddatetime::fire(&self.trigger, event, context.settings),
                _ => tsvector_trigger::fire(&self.trigger, event, context),
            })?));
        };
        let call = enter_routine(backend, routine, deadline).await?;
        let rows = event.transition_rows.as_ref().filter(|_| self.trigger.has_transition_tables()).cloned();
        let visible =
            |rows| Box::new(TransitionTables { trigger: self.trigger.clone(), table: self.table.clone(), rows });
        backend.activity.transition_tables.replace(rows.map(visible));
        let depth = backend.activity.trigger_depth.get();
        backend.activity.trigger_depth.set(depth + 1);
        let result = self.run_function(backend, routine, event, deadline, frame).await;
        backend.activity.trigger_depth.set(depth);
        call.leave(backend, routine);
        result
    }

    async fn run_function(
        &self,
        backend: &mut Backend,
        routine: &Arc<Routine>,
        event: &TriggerEvent,
        deadline: Option<Instant>,
        frame: &mut Frame,
    ) -> Result<Option<Vec<Datum>>, Failure> {
        if routine.language.is_external() {
            cairn_sql_exec::transaction::replay::forbid(backend);
            return Ok(backend.core.plugins()?.fire(backend, routine, &self.trigger, event, deadline).await?);
        }
        let known = self.function.borrow().clone().filter(|body| body.is_current(backend));
        let body = match known {
            Some(body) => body,
            None => {
                let body = Box::pin(Body::of_routine(backend, routine, deadline)).await?;
                self.function.borrow_mut().insert(body).clone()
            }
        };
        match self.run(backend, &body, event, deadline, frame).await? {
            Datum::Record(row) if event.row && event.before => {
                self.check_returned_row(&body, row.typed())?;
                Ok(Some(row.to_vec()))
            }
            _ => Ok(None),
        }
    }

    async fn run(
        &self,
        backend: &mut Backend,
        body: &Rc<Body>,
        event: &TriggerEvent,
        deadline: Option<Instant>,
        frame: &mut Frame,
    ) -> Result<Datum, Failure> {
        let mut driver = Driver::new(backend, body, &[], deadline, frame);
        for (variable, row) in [&event.new, &event.old].into_iter().enumerate() {
            let value = row.clone().map_or(Datum::Null, |row| Datum::record(self.row.field_types.clone(), row));
            driver.machine.store(variable, value, &self.row);
        }
        let others = std::iter::once(Datum::text(event.event.word())).chain(self.fixed.iter().cloned());
        driver.machine.values.iter_mut().skip(2).zip(others).for_each(|(variable, value)| *variable = value);
        driver.run(backend).await.map(|()| driver.machine.into_result())
    }

    /// Fails with 42804 unless the fields match the table's columns.
    fn check_returned_row<'d>(
        &self,
        function: &Body,
        fields: impl ExactSizeIterator<Item = (TypeId, &'d Datum)>,
    ) -> Result<(), SqlError> {
        let (given, wanted) = (fields.len(), &self.row.field_types);
        let mut pairs = fields.zip(wanted.iter()).enumerate();
        let detail = match pairs.find(|(_, ((ty, value), column))| ty != *column && !value.is_null()) {
            Some((at, ((ty, _), column))) => {
                let (ty, column) = (ty.sql_name(), column.sql_name());
                format!("Returned type {ty} does not match expected type {column} in column {}.", at + 1)
            }
            None if given == wanted.len() => return Ok(()),
            None => {
                format!("Number of returned columns ({given}) does not match expected column count ({}).", wanted.len())
            }
        };
        let message = "returned row structure does not match the structure of the triggering table";
        let name = &function.program.signature.shown_name;
        let error = SqlError::new(SqlState::DATATYPE_MISMATCH, message).detail(detail);
        Err(error.context(|| format!("PL/pgSQL function {name} during function exit")))
    }
}

/// Returns whether two definitions are the same. Each plan has its own description of a view, so those are compared by
/// value.
fn is_same_relation(a: &Arc<Table>, b: &Arc<Table>) -> bool {
    let same = |(a, b): (&Column, &Column)| (&a.name, a.ty, a.domain) == (&b.name, b.ty, b.domain);
    Arc::ptr_eq(a, b)
        || a.has_instead_triggers()
            && (a.schema, &a.name, a.columns.len()) == (b.schema, &b.name, b.columns.len())
            && a.columns.iter().zip(&b.columns).all(same)
}
