//! The state of one call, and the instruction loop.

use std::sync::Arc;

use cairn_sql_binder::plpgsql::{BodyKind, Command, Input, Op, Program, Shape, Shapes, VariableId};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Array, Datum, SqlError, SqlState, TypeId, footprint, large};

use super::Assignment;

/// One call of a compiled body.
pub struct Machine<'a> {
    pub(super) program: &'a Program,
    /// The value of each variable.
    pub values: Vec<Datum>,
    /// The shape of each variable.
    pub shapes: Shapes<'a>,
    /// The current instruction.
    pub(super) at: usize,
    /// The active EXCEPTION clauses, innermost last.
    pub(super) active: Vec<usize>,
    /// The number of active clauses, from the outermost, that have a savepoint. The driver defines savepoints only
    /// before it runs SQL.
    pub savepoints: usize,
    /// The last error that each EXCEPTION clause caught.
    pub(super) caught: Vec<Option<SqlError>>,
    /// The CONTEXT lines of the callers, for `PG_EXCEPTION_CONTEXT`.
    pub callers: Option<String>,
    /// The rows of a set result, each as a record.
    pub rows: Vec<Datum>,
    /// The field types of a row of a scalar set.
    scalar_row: Option<Arc<[TypeId]>>,
}

/// The reason why [`Machine::run`] returned. The current instruction is unchanged unless stated otherwise.
#[derive(Debug)]
pub enum Request<'a> {
    /// The call has ended. [`Machine::into_result`] returns its result.
    Done,
    /// The driver asked for a pause.
    Pause,
    /// This assignment must be bound and compiled.
    Bind(usize),
    /// This assignment's query must run. The driver passes its value to [`Machine::answer`].
    Query(usize),
    /// This assignment may take long. The driver evaluates it on the pool and calls [`Machine::complete`].
    Offload(usize),
    /// The driver executes this command and calls [`Machine::advance`].
    Command(&'a Command),
    /// The driver sends a notice of this level. The machine has advanced.
    Notice(&'static str, SqlError),
    /// The driver releases the savepoint at position [`Machine::savepoints`]. The machine has advanced.
    Release,
}

impl<'a> Machine<'a> {
    /// Starts a call with these values of the input parameters. `declared` has the shape of each variable.
    pub fn new(program: &'a Program, declared: &'a [Arc<Shape>], args: &[Datum]) -> Self {
        let mut machine = Self {
            program,
            values: vec![Datum::Null; declared.len()],
            shapes: Shapes::new(declared),
            at: 0,
            active: Vec::new(),
            savepoints: 0,
            caught: Vec::new(),
            callers: None,
            rows: Vec::new(),
            scalar_row: None,
        };
        for (input, value) in program.signature.inputs.iter().zip(args) {
            machine.store(*input, value.clone(), &declared[*input]);
        }
        machine
    }

    /// Executes instructions. `should_pause` is called before each. On an error, the driver calls [`Self::catch`].
    pub fn run(
        &mut self,
        assignments: &[Option<Arc<Assignment>>],
        context: &EvalContext<'_>,
        mut should_pause: impl FnMut() -> bool,
    ) -> Result<Request<'a>, SqlError> {
        let program = self.program;
        while !should_pause() {
            let mut next = self.at + 1;
            match &program.instructions[self.at].op {
                Op::Assign(number) => match &assignments[*number] {
                    Some(assignment) if self.shapes.satisfy(&assignment.dependencies) => {
                        if assignment.assign_integer(&mut self.values) {
                            self.at = next;
                            continue;
                        }
                        if assignment.has_query {
                            return Ok(Request::Query(*number));
                        }
                        if assignment.reads_large_value(&self.values) {
                            return Ok(Request::Offload(*number));
                        }
                        match self.assign(assignment, context) {
                            Err(error) if large::is_offloaded(&error) => return Ok(Request::Offload(*number)),
                            done => done?,
                        }
                    }
                    _ => return Ok(Request::Bind(*number)),
                },
                Op::Set(variable, value) => self.values[*variable] = value.clone(),
                Op::Jump(to) => next = *to,
                Op::JumpUnless(condition, _) if matches!(self.values[*condition], Datum::Bool(true)) => {}
                Op::JumpUnlessOutput(row, at, _) if self.shapes.get(*row).field_types[*at] != TypeId::VOID => {}
                Op::JumpUnless(_, to) | Op::JumpUnlessOutput(_, _, to) => next = *to,
                Op::StartLoop(iteration) => self.start_loop(iteration)?,
                Op::Next(iteration, end) => {
                    if !self.next_item(iteration) {
                        next = *end;
                    }
                }
                Op::EndLoop(count) => {
                    self.values[program.found] = Datum::Bool(matches!(self.values[*count], Datum::Int8(1..)));
                }
                Op::Try(handlers) => self.active.push(*handlers),
                Op::EndTry => {
                    self.active.pop();
                    if self.savepoints > self.active.len() {
                        (self.savepoints, self.at) = (self.active.len(), next);
                        return Ok(Request::Release);
                    }
                }
                Op::ErrorItem(handlers, item, into) => {
                    self.values[*into] = self.error_item(*handlers, item, context)?
                }
                Op::Raise(raise) => {
                    let error = self.build_error(raise, context)?;
                    let Some(level) = raise.level else { return Err(error) };
                    self.at = next;
                    return Ok(Request::Notice(level, error));
                }
                Op::RaiseAgain(handlers) => {
                    return Err(self.handled_error(*handlers, "RAISE without parameters")?.clone());
                }
                Op::ReturnNext => self.return_next(),
                Op::Return => return Ok(Request::Done),
                Op::Command(command) => return Ok(Request::Command(command)),
            }
            self.at = next;
        }
        Ok(Request::Pause)
    }

    /// Returns the position of the current instruction.
    pub fn position(&self) -> usize {
        self.at
    }

    /// Returns the number of blocks with an EXCEPTION clause that are in progress.
    pub fn handler_depth(&self) -> usize {
        self.active.len()
    }

    /// Deactivates all EXCEPTION clauses, so that the next error ends the call.
    #[doc(hidden)]
    pub fn discard_handlers(&mut self) {
        self.active.clear();
    }

    /// Moves to the next instruction.
    pub fn advance(&mut self) {
        self.at += 1;
    }

    /// Finishes the current assignment with the value of its query.
    pub fn answer(&mut self, assignment: &Assignment, value: Datum, context: &EvalContext<'_>) -> Result<(), SqlError> {
        self.values[self.program.answer] = value;
        let done = self.assign(assignment, context);
        self.values[self.program.answer] = Datum::Null;
        done.map(|()| self.advance())
    }

    /// Finishes the current assignment with the result of [`Assignment::evaluate`].
    pub fn complete(&mut self, assignment: &Assignment, value: Datum) -> Result<(), SqlError> {
        self.store_assigned(assignment, value).map(|()| self.advance())
    }

    #[inline]
    fn assign(&mut self, assignment: &Assignment, context: &EvalContext<'_>) -> Result<(), SqlError> {
        if assignment.update_in_place(context, &mut self.values)? {
            return Ok(());
        }
        let value = assignment.evaluate(context, &self.values)?;
        self.store_assigned(assignment, value)
    }

    #[inline]
    fn store_assigned(&mut self, assignment: &Assignment, value: Datum) -> Result<(), SqlError> {
        let Input { variable, field } = assignment.target;
        if let Datum::Record(fields) = &value {
            footprint::check_nesting(fields)?;
        }
        if let Some(field) = field {
            return self.store_field(variable, field, value);
        }
        let declared = &self.program.variables[variable];
        if value.is_null() && declared.not_null {
            let message = format!("null value cannot be assigned to variable \"{}\" declared NOT NULL", declared.name);
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        match &assignment.shape {
            Some(shape) => self.store(variable, value, shape),
            None => self.values[variable] = value,
        }
        Ok(())
    }

    /// Replaces a field. A NULL row first becomes a row of NULLs.
    fn store_field(&mut self, variable: VariableId, field: usize, value: Datum) -> Result<(), SqlError> {
        let (row, types) = (&mut self.values[variable], &self.shapes.get(variable).field_types);
        if row.is_null() {
            *row = Datum::record(types.clone(), vec![Datum::Null; types.len()]);
        }
        let slot =
            if let Datum::Record(record) = row { Arc::make_mut(record).fields_mut().get_mut(field) } else { None };
        *slot.ok_or_else(|| SqlError::internal("record field number is out of range"))? = value;
        Ok(())
    }

    /// Stores a value and its shape. If the shape does not list a record's fields, the value determines them.
    #[inline]
    pub fn store(&mut self, variable: VariableId, value: Datum, shape: &Arc<Shape>) {
        match &value {
            Datum::Record(record) if shape.is_unknown_record() => self.shapes.set(variable, &Shape::of_record(record)),
            _ => self.shapes.set(variable, shape),
        }
        self.values[variable] = value;
    }

    /// Stores a row and its shape. If the variable's old row has no other owner, `fields` keeps its allocation.
    #[doc(hidden)]
    #[inline]
    pub fn store_row(&mut self, variable: VariableId, fields: &mut Vec<Datum>, shape: &Arc<Shape>) {
        if let Datum::Record(record) = &mut self.values[variable]
            && Arc::ptr_eq(&record.types, &shape.field_types)
            && record.names().is_none()
            && !shape.is_unknown_record()
            && let Some(record) = Arc::get_mut(record)
        {
            record.fields_mut().swap_with_slice(fields);
            fields.clear();
            return self.shapes.set(variable, shape);
        }
        self.store(variable, Datum::record(shape.field_types.clone(), std::mem::take(fields)), shape);
    }

    /// Returns the value of a variable or of a field.
    pub fn read(&self, input: Input) -> Datum {
        match (&self.values[input.variable], input.field) {
            (value, None) => value.clone(),
            (Datum::Record(record), Some(field)) => record.get(field).cloned().unwrap_or(Datum::Null),
            _ => Datum::Null,
        }
    }

    fn return_next(&mut self) {
        let result = self.program.result;
        let (value, shape) = (std::mem::replace(&mut self.values[result], Datum::Null), self.shapes.get(result));
        self.rows.push(match value {
            value if !shape.ty.id.is_record() => {
                Datum::record(self.scalar_row.get_or_insert_with(|| [shape.ty.id].into()).clone(), vec![value])
            }
            Datum::Null if !shape.is_unknown_record() => {
                Datum::record(shape.field_types.clone(), vec![Datum::Null; shape.fields.len()])
            }
            row => row,
        });
    }

    /// Returns the result of a call that has ended. A set is an array with one record per row.
    pub fn into_result(mut self) -> Datum {
        let signature = &self.program.signature;
        match signature.result {
            _ if signature.set => Datum::Array(Arc::new(Array::from_elements(TypeId::RECORD, self.rows))),
            TypeId::VOID if signature.kind == BodyKind::Function => Datum::text(""),
            _ => self.values.swap_remove(self.program.result),
        }
    }
}
