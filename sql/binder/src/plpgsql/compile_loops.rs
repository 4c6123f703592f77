//! Compilation of loops, EXIT and CONTINUE.

use cairn_sql_parser::plpgsql::{CursorArgument, Direction, Over, Step, Target};
use cairn_sql_types::{Datum, TypeId};

use super::compile::{Compiled, Compiler, Enclosing, syntax_error};
use super::{Command, Destination, Items, Iteration, Op, Query, Source, TypeSpec, VariableId};

/// The start of a loop's iterations.
struct Head {
    /// The target of CONTINUE.
    next: usize,
    /// The jump that ends the loop.
    end: Option<usize>,
    cleanup: Vec<Op>,
}

impl<'b> Compiler<'b> {
    pub(super) fn loop_statement(&mut self, label: Option<&String>, over: &Over, steps: &'b [Step]) -> Compiled {
        let (outer, location, start) = (self.scope, (self.line, self.activity), self.program.instructions.len());
        let Head { next, end, cleanup } = self.head(label, over)?;
        let exits = end.into_iter().collect();
        self.enclosing.push(Enclosing { label: label.cloned(), next: Some(next), exits, cleanup });
        let ended_before = std::mem::take(&mut self.may_end_transaction);
        self.steps(steps)?;
        if self.may_end_transaction && matches!(over, Over::Cursor { .. }) {
            self.hold_cursor(start..next);
        }
        self.may_end_transaction |= ended_before;
        (self.line, self.activity) = location;
        self.emit(Op::Jump(next));
        let Enclosing { exits, cleanup, .. } = self.enclosing.pop().unwrap_or_default();
        exits.into_iter().for_each(|exit| self.land(exit));
        for op in cleanup {
            self.emit(op);
        }
        self.scope = outer;
        Ok(())
    }

    /// Makes the cursor that these instructions open survive the end of the transaction.
    fn hold_cursor(&mut self, instructions: std::ops::Range<usize>) {
        for instruction in &mut self.program.instructions[instructions] {
            if let Op::Command(Command::Run(_, Destination::Cursor { hold, .. })) = &mut instruction.op {
                *hold = true;
            }
        }
    }

    fn head(&mut self, label: Option<&String>, over: &Over) -> Compiled<Head> {
        let next = self.program.instructions.len();
        match over {
            Over::Nothing => Ok(Head { next, end: None, cleanup: Vec::new() }),
            Over::While(condition) => Ok(Head { next, end: Some(self.jump_unless(condition)), cleanup: Vec::new() }),
            Over::Numbers { variable, from, to, by, reverse } => {
                let bounds = [from.as_str(), to.as_str(), by.as_deref().unwrap_or("1")].map(|text| {
                    let bound = self.hidden(TypeId::INT4);
                    self.evaluate(text, bound)
                });
                let item = self.declare(variable, label, TypeSpec::Known(TypeId::INT4));
                Ok(self.iterate(Items::Range { bounds, reverse: *reverse }, item))
            }
            Over::Rows(targets, text) => {
                let query = self.static_query(text, self.scope);
                self.over_rows(query, targets)
            }
            Over::Dynamic(targets, dynamic) => {
                let query = self.dynamic_query(dynamic)?;
                self.over_rows(query, targets)
            }
            Over::Elements(target, array) => self.over_array(array, 0, std::slice::from_ref(target)),
            Over::Slices { targets, slice, array } => self.over_array(array, *slice, targets),
            Over::Cursor { variable, cursor, args } => {
                let (head, row) = self.over_cursor(cursor, args)?;
                let record = self.declare(variable, label, TypeSpec::Known(TypeId::RECORD));
                self.assign((record, Vec::new()), Source::Row(row))?;
                Ok(head)
            }
        }
    }

    fn iterate(&mut self, items: Items, item: VariableId) -> Head {
        let iteration = Iteration { items, count: self.hidden(TypeId::INT8), item };
        self.emit(Op::StartLoop(iteration));
        let next = self.emit(Op::Next(iteration, 0));
        Head { next, end: Some(next), cleanup: vec![Op::EndLoop(iteration.count)] }
    }

    /// Iterates over an array in a variable, which is released when the loop ends.
    fn iterate_array(&mut self, array: VariableId, slice: usize) -> (Head, VariableId) {
        let item = self.hidden(TypeId::ANY);
        let mut head = self.iterate(Items::Array(array, slice), item);
        head.cleanup.push(Op::Set(array, Datum::Null));
        (head, item)
    }

    /// Iterates over the batches of a query. The variable with the current batch also identifies the query as a cursor.
    fn over_rows(&mut self, query: Query, targets: &[Target]) -> Compiled<Head> {
        let rows = self.hidden(TypeId::ANY);
        self.emit(Op::Command(Command::Run(query, Destination::Rows(rows))));
        self.clear_targets_if_empty(rows, targets)?;
        let (first, found) = (self.emit(Op::Jump(0)), self.temporary(TypeId::BOOL, 0));
        let fetch = Command::Fetch { cursor: rows, direction: Direction::Forward, count: None, row: Some(rows), found };
        let refill = self.emit(Op::Command(fetch));
        let end = Some(self.emit(Op::JumpUnless(found, 0)));
        self.land(first);
        let (mut head, row) = self.iterate_array(rows, 0);
        if let Op::Next(_, exhausted) = &mut self.program.instructions[head.next].op {
            *exhausted = refill;
        }
        head.cleanup.push(Op::Command(Command::Close(rows)));
        self.assign_row(targets, row).map(|()| Head { end, ..head })
    }

    /// Assigns NULLs to the targets of a loop without rows. A relative fetch finds such a row only for an empty query.
    fn clear_targets_if_empty(&mut self, cursor: VariableId, targets: &[Target]) -> Compiled {
        let (nulls, found) = (self.temporary(TypeId::RECORD, 0), self.temporary(TypeId::BOOL, 0));
        let fetch = Command::Fetch { cursor, direction: Direction::Relative, count: None, row: Some(nulls), found };
        self.emit(Op::Command(fetch));
        let skip = self.emit(Op::JumpUnless(found, 0));
        self.assign_row(targets, nulls)?;
        self.land(skip);
        Ok(())
    }

    fn over_array(&mut self, text: &str, slice: usize, targets: &[Target]) -> Compiled<Head> {
        let array = self.hidden(TypeId::ANY);
        self.evaluate(text, array);
        let (head, item) = self.iterate_array(array, slice);
        match targets {
            [only] => self.assign(self.place(only)?, Source::Variable(item))?,
            _ => self.assign_row(targets, item)?,
        }
        Ok(head)
    }

    /// Opens a bound cursor and fetches from it. Also returns the variable that receives each row.
    fn over_cursor(&mut self, name: &Target, args: &[CursorArgument]) -> Compiled<(Head, VariableId)> {
        let cursor = self.cursor_variable(name)?;
        if !self.cursors.contains_key(&cursor) {
            return Err(syntax_error("cursor FOR loop must use a bound cursor variable"));
        }
        self.open_bound(cursor, args)?;
        let (iterations, one) = (self.hidden(TypeId::INT8), self.hidden(TypeId::INT8));
        let (row, found) = (self.temporary(TypeId::RECORD, 0), self.temporary(TypeId::BOOL, 0));
        self.emit(Op::Set(iterations, Datum::Int8(0)));
        self.emit(Op::Set(one, Datum::Int8(1)));
        let fetch = Command::Fetch { cursor, direction: Direction::Forward, count: Some(one), row: Some(row), found };
        let next = self.emit(Op::Command(fetch));
        let end = Some(self.emit(Op::JumpUnless(found, 0)));
        self.emit(Op::Set(iterations, Datum::Int8(1)));
        Ok((Head { next, end, cleanup: vec![Op::Command(Command::Close(cursor)), Op::EndLoop(iterations)] }, row))
    }

    /// Compiles EXIT, or CONTINUE if `again` is set.
    pub(super) fn leave(&mut self, label: Option<&String>, when: Option<&str>, again: bool) -> Compiled {
        let is_target =
            |outer: &Enclosing| if label.is_some() { outer.label.as_ref() == label } else { outer.next.is_some() };
        let target = self.enclosing.iter().rposition(is_target).ok_or_else(|| match label {
            Some(label) => syntax_error(format!(
                "there is no label \"{label}\" attached to any block or loop enclosing this statement"
            )),
            None if again => syntax_error("CONTINUE cannot be used outside a loop"),
            None => syntax_error("EXIT cannot be used outside a loop, unless it has a label"),
        })?;
        let next = self.enclosing[target].next;
        if let (Some(label), None, true) = (label, next, again) {
            return Err(syntax_error(format!("block label \"{label}\" cannot be used in CONTINUE")));
        }
        let skip = when.map(|condition| self.jump_unless(condition));
        self.unwind(target + 1);
        let jump = self.emit(Op::Jump(next.unwrap_or_default()));
        if !again {
            self.enclosing[target].exits.push(jump);
        }
        if let Some(skip) = skip {
            self.land(skip);
        }
        Ok(())
    }
}
