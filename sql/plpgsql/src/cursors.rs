//! Cursor variables. A variable holds the name of one of the session's cursors, so SQL can use the cursor too.

use std::sync::Arc;

use cairn_sql_binder::plpgsql::Shape;
use cairn_sql_binder::plpgsql::VariableId;
use cairn_sql_binder::utility::FetchDirection;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::dispatcher::StoredCursor;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::pool_bind;
use cairn_sql_exec::plan::revalidate::params_of;
use cairn_sql_parser::plpgsql::Direction;
use cairn_sql_parser::position::strip;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::interpreter::Driver;
use crate::statements::{Ready, no_rows_error};

impl Driver<'_> {
    fn check_cursor_variable(&self, variable: VariableId) -> Result<(), SqlError> {
        let name = &self.body.program.variables[variable].name;
        let message = || format!("variable \"{name}\" must be of type cursor or refcursor");
        let is_cursor = self.body.shapes[variable].ty.id == TypeId::REFCURSOR;
        is_cursor.then_some(()).ok_or_else(|| SqlError::new(SqlState::DATATYPE_MISMATCH, message()))
    }

    /// Returns the name in a cursor variable, or fails with 22004.
    pub(crate) fn cursor_name(&self, variable: VariableId) -> Result<Arc<str>, SqlError> {
        self.check_cursor_variable(variable)?;
        let Datum::Text(name) = &self.machine.values[variable] else {
            let message = format!("cursor variable \"{}\" is null", self.body.program.variables[variable].name);
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        };
        Ok(name.clone())
    }

    /// Executes OPEN. A NULL variable receives a generated name.
    pub(crate) async fn open_cursor(
        &mut self,
        backend: &mut Backend,
        variable: VariableId,
        ready: Ready,
        scroll: Option<bool>,
        hold: bool,
    ) -> Result<(), Failure> {
        backend.require_catalog_shard()?;
        self.check_cursor_variable(variable)?;
        let name = match &self.machine.values[variable] {
            Datum::Text(name) if backend.dispatcher.has_cursor(backend, name) => {
                return Err(
                    SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")).into()
                );
            }
            Datum::Text(name) => name.clone(),
            _ => self.unused_cursor_name(backend),
        };
        let prepared = ready.prepared.clone();
        if prepared.query().is_some_and(|query| query.with.iter().all(|item| item.write.is_none())) && !hold {
            let option = scroll.map_or("", |scroll| if scroll { " SCROLL" } else { " NO SCROLL" });
            let text = format!("DECLARE {}{option} CURSOR FOR {}", quote_ident(&name), prepared.text);
            let prepared = pool_bind::prepare_async(backend, &text, &params_of(&prepared)).await.map_err(strip)?;
            self.execute(backend, Ready { prepared, shape: None, ..ready }, 0, None).await?;
        } else {
            // DECLARE cannot suspend such a statement, so it runs to its end now.
            self.execute(backend, ready, usize::MAX, None).await?;
            let columns = self.frame.result.columns.as_deref().or(prepared.columns());
            let columns = columns.ok_or_else(|| no_rows_error(&prepared))?.into();
            let (rows, scroll) = (std::mem::take(&mut self.frame.result.rows), scroll != Some(false));
            backend.dispatcher.store_cursor(
                backend,
                &name,
                StoredCursor { prepared: &prepared, columns, rows, scroll, hold },
            )?;
            self.held_cursors.extend(hold.then(|| (name.clone(), self.machine.handler_depth())));
        }
        self.machine.values[variable] = Datum::Text(name);
        Ok(())
    }

    fn unused_cursor_name(&self, backend: &Backend) -> Arc<str> {
        loop {
            let count = &self.routines.unnamed_cursors;
            count.set(count.get() + 1);
            let name = format!("<unnamed portal {}>", count.get());
            if !backend.dispatcher.has_cursor(backend, &name) {
                return name.into();
            }
        }
    }

    pub(crate) fn fetch_direction(
        &self,
        direction: Direction,
        count: Option<VariableId>,
    ) -> Result<FetchDirection, SqlError> {
        Ok(match (direction, count.map(|count| &self.machine.values[count])) {
            (Direction::Backward, None) => FetchDirection::BackwardAll,
            (_, None) => FetchDirection::All,
            (Direction::Forward, Some(Datum::Int8(count))) => FetchDirection::Forward(*count),
            (Direction::Backward, Some(Datum::Int8(count))) => FetchDirection::Forward(count.saturating_neg()),
            (Direction::Absolute, Some(Datum::Int8(row))) => FetchDirection::Absolute(*row),
            (Direction::Relative, Some(Datum::Int8(offset))) => FetchDirection::Relative(*offset),
            (_, Some(_)) => {
                let message = "relative or absolute cursor position is null";
                return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
            }
        })
    }

    /// Executes FETCH into `row`, or MOVE if that is `None`. Returns whether the cursor passed a row.
    pub(crate) async fn fetch(
        &mut self,
        backend: &mut Backend,
        cursor: VariableId,
        direction: FetchDirection,
        row: Option<VariableId>,
    ) -> Result<bool, Failure> {
        let name = self.cursor_name(cursor)?;
        self.define_savepoints(backend)?;
        self.frame.begin(1);
        let client = ClientRef::new(&mut *self.frame);
        let done = backend.dispatcher.fetch_cursor(backend, &name, direction, row.is_none(), client).await?;
        self.frame.finish(&done);
        self.routines.until_check.set(0);
        if let Some(row) = row {
            let shape = Shape::of_columns(self.frame.result.columns.as_deref().unwrap_or_default());
            let values = self.frame.result.rows.pop();
            self.store_row(row, values, &shape);
        }
        self.machine.values[self.body.program.row_count] = Datum::Int8(self.frame.row_count() as i64);
        Ok(self.frame.row_count() > 0)
    }

    pub(crate) fn close_cursor(&mut self, backend: &mut Backend, variable: VariableId) -> Result<(), Failure> {
        let name = self.cursor_name(variable)?;
        self.held_cursors.retain(|(held, _)| *held != name);
        backend.dispatcher.close_cursor(backend, &name)
    }
}
