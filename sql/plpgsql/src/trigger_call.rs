//! Calls of trigger functions. The session caches the compiled function and WHEN condition of each trigger.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::plpgsql::{Shape, Signature};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_parser::plpgsql::{Block, Step};
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId};

use crate::cache::{self, Body, ENTRIES_MAX};
use crate::frame::Frame;
use crate::interpreter::Driver;

/// One firing of a trigger.
#[derive(Clone, Copy)]
pub(crate) struct TriggerCall<'a> {
    pub(crate) trigger: &'a Arc<Trigger>,
    pub(crate) table: &'a Arc<Table>,
    /// `TG_OP`
    pub(crate) operation: &'a str,
    /// `TG_WHEN`
    pub(crate) timing: &'a str,
    /// `TG_LEVEL`
    pub(crate) level: &'a str,
    /// The values of the live columns.
    pub(crate) old: Option<&'a [Datum]>,
    pub(crate) new: Option<&'a [Datum]>,
}

/// A trigger's function and condition, compiled for its table.
pub(crate) struct CompiledTrigger {
    trigger: Arc<Trigger>,
    table: Arc<Table>,
    function: Rc<Body>,
    condition: Option<Rc<Body>>,
    /// The shape of NEW and OLD.
    row: Arc<Shape>,
    /// `TG_NAME` and the variables after it, which are the same for every firing.
    fixed: Vec<Datum>,
}

/// Fires a trigger if its WHEN condition holds. Returns the row that the function returned, or the unchanged row if
/// the condition does not hold. The results of AFTER and statement-level triggers are ignored.
pub(crate) async fn fire_trigger(
    backend: &mut Backend,
    call: TriggerCall<'_>,
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<Option<Vec<Datum>>, Failure> {
    let compiled = compiled_trigger(backend, call, deadline).await?;
    if let Some(condition) = &compiled.condition
        && !matches!(compiled.run(backend, condition, call, deadline, frame).await?, Datum::Bool(true))
    {
        return Ok(call.new.or(call.old).map(<[Datum]>::to_vec));
    }
    let depth = backend.activity.trigger_depth.get();
    backend.activity.trigger_depth.set(depth + 1);
    let result = compiled.run(backend, &compiled.function, call, deadline, frame).await;
    backend.activity.trigger_depth.set(depth);
    match result? {
        Datum::Record(row) if call.level == "ROW" && call.timing != "AFTER" => {
            compiled.check_returned_row(row.typed())?;
            Ok(Some(row.to_vec()))
        }
        _ => Ok(None),
    }
}

async fn compiled_trigger(
    backend: &Backend,
    call: TriggerCall<'_>,
    deadline: Option<Instant>,
) -> Result<Rc<CompiledTrigger>, SqlError> {
    let (triggers, key) = (&cache::routines(backend).triggers, (call.table.oid.0, call.trigger.oid));
    let known = triggers.borrow().get(&key).cloned().filter(|known| {
        Arc::ptr_eq(&known.trigger, call.trigger)
            && Arc::ptr_eq(&known.table, call.table)
            && known.function.is_current(backend)
    });
    if let Some(known) = known {
        return Ok(known);
    }
    let compiled = Rc::new(Box::pin(CompiledTrigger::new(backend, call.trigger, call.table, deadline)).await?);
    let mut triggers = triggers.borrow_mut();
    if triggers.len() >= ENTRIES_MAX {
        triggers.clear();
    }
    triggers.insert(key, compiled.clone());
    Ok(compiled)
}

impl CompiledTrigger {
    async fn new(
        backend: &Backend,
        trigger: &Arc<Trigger>,
        table: &Arc<Table>,
        deadline: Option<Instant>,
    ) -> Result<Self, SqlError> {
        let catalog = backend.catalog();
        let routine = catalog.routine(Oid(trigger.routine));
        let routine = routine.ok_or_else(|| SqlError::internal("trigger function is missing from the catalog"))?;
        let function = Body::of_routine(backend, routine, deadline).await?;
        let mut condition = None;
        if let Some(text) = &trigger.condition {
            let block = Block { steps: vec![Step::Return(Some(text.clone()))], ..Block::default() };
            let signature = Signature { result: TypeId::BOOL, ..Signature::inline("").with_trigger_variables() };
            condition = Some(Body::new(backend, &block, signature, false, deadline).await?);
        }
        let fields = table.live_columns().map(|(_, column)| (column.name.clone(), column.ty.of_domain(column.domain)));
        let row = Shape::new(table.row_type().into(), fields.collect());
        let elements: Vec<Datum> = trigger.args.iter().map(|arg| Datum::text(arg.as_str())).collect();
        let count = elements.len() as i32;
        // `TG_ARGV` is indexed from 0, and is NULL without arguments.
        let args = Array { element: TypeId::TEXT, dimensions: vec![(count, 0)], elements };
        let fixed = vec![
            Datum::text(trigger.name.as_str()),
            Datum::Oid(table.oid.0),
            Datum::text(&*table.name),
            Datum::text(&*table.name),
            Datum::text(catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name)),
            Datum::Int4(count),
            if count > 0 { Datum::Array(Arc::new(args)) } else { Datum::Null },
        ];
        Ok(Self { trigger: trigger.clone(), table: table.clone(), function, condition, row, fixed })
    }

    async fn run(
        &self,
        backend: &mut Backend,
        body: &Rc<Body>,
        call: TriggerCall<'_>,
        deadline: Option<Instant>,
        frame: &mut Frame,
    ) -> Result<Datum, Failure> {
        let mut driver = Driver::new(backend, body, &[], deadline, frame);
        for (variable, row) in [call.new, call.old].into_iter().enumerate() {
            let value = row.map_or(Datum::Null, |row| Datum::record(self.row.field_types.clone(), row.to_vec()));
            driver.machine.store(variable, value, &self.row);
        }
        let others =
            [call.operation, call.timing, call.level].map(Datum::text).into_iter().chain(self.fixed.iter().cloned());
        driver.machine.values.iter_mut().skip(2).zip(others).for_each(|(variable, value)| *variable = value);
        driver.run(backend).await.map(|()| driver.machine.into_result())
    }

    /// Fails with 42804 unless the fields match the table's columns.
    fn check_returned_row<'d>(
        &self,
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
        let name = &self.function.program.signature.shown_name;
        let error = SqlError::new(SqlState::DATATYPE_MISMATCH, message).detail(detail);
        Err(error.context(|| format!("PL/pgSQL function {name} during function exit")))
    }
}
