//! RAISE, exception handlers and GET STACKED DIAGNOSTICS.

use cairn_sql_binder::plpgsql::{Op, Raise, condition};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, guard, user};

use super::Machine;

/// The routine that PostgreSQL names in an error from RAISE.
pub const RAISE_ROUTINE: &str = "exec_stmt_raise";

impl Machine<'_> {
    /// Adds the current instruction's CONTEXT line to an error. An error that is raised again already has its line.
    pub fn with_context(&self, error: SqlError) -> SqlError {
        match (&self.program.instructions[self.at].op, self.program.context_line(self.at)) {
            (Op::RaiseAgain(Some(_)), _) | (_, None) => error,
            (_, Some(line)) => error.within(|| line),
        }
    }

    /// Continues at the innermost handler for the error, and returns the error. Fails with it if there is no handler.
    ///
    /// If [`Self::savepoints`] then exceeds [`Self::handler_depth`], the driver must roll back to the savepoint at the
    /// latter position.
    pub fn catch(&mut self, error: SqlError, context: &EvalContext<'_>) -> Result<&SqlError, SqlError> {
        let (error, program) = (self.with_context(error), self.program);
        let handler = |(depth, number): (usize, &usize)| {
            let arm = program.handlers[*number].arms.iter().find(|(states, _)| catches(states, &error))?;
            Some((depth, *number, arm.1))
        };
        let Some((depth, number, start)) = self.active.iter().enumerate().rev().find_map(handler) else {
            return Err(error);
        };
        self.active.truncate(depth);
        self.at = start;
        self.values[program.handlers[number].state] = Datum::text(error.state().as_str());
        self.values[program.handlers[number].message] = with_type_names(&error.fields().message, context);
        self.caught.resize(program.handlers.len(), None);
        Ok(self.caught[number].insert(error))
    }

    /// Returns the error that these handlers caught. `what` names the statement if it is outside a handler.
    pub(super) fn handled_error(&self, handlers: Option<usize>, what: &str) -> Result<&SqlError, SqlError> {
        let message = || format!("{what} cannot be used outside an exception handler");
        let error = handlers.and_then(|number| self.caught.get(number)?.as_ref());
        error.ok_or_else(|| SqlError::new(SqlState::of(b"0Z002"), message()))
    }

    pub(super) fn error_item(
        &self,
        handlers: Option<usize>,
        item: &str,
        context: &EvalContext<'_>,
    ) -> Result<Datum, SqlError> {
        let fields = self.handled_error(handlers, "GET STACKED DIAGNOSTICS")?.fields();
        let text = match item {
            "returned_sqlstate" => Some(fields.state.as_str().to_owned()),
            "message_text" => Some(fields.message.clone()),
            "pg_exception_detail" => fields.detail.clone(),
            "pg_exception_hint" => fields.hint.clone(),
            "pg_exception_context" => {
                Some(fields.context.iter().chain(&self.callers).map(String::as_str).collect::<Vec<_>>().join("\n"))
            }
            "column_name" => fields.column.clone(),
            "constraint_name" => fields.constraint.clone(),
            "pg_datatype_name" => fields.data_type.clone(),
            "table_name" => fields.table.clone(),
            "schema_name" => fields.schema.clone(),
            item => return Err(SqlError::unsupported(format!("GET DIAGNOSTICS item \"{item}\""))),
        };
        Ok(with_type_names(&text.unwrap_or_default(), context))
    }

    /// Builds the error or notice of RAISE.
    pub(super) fn build_error(&self, raise: &Raise, context: &EvalContext<'_>) -> Result<SqlError, SqlError> {
        let text =
            |variable: &usize| if let Datum::Text(text) = &self.values[*variable] { Some(&**text) } else { None };
        let args = raise.args.iter().map(|arg| text(arg).unwrap_or("<NULL>")).chain([""]);
        let bytes: usize = raise.args.iter().filter_map(text).map(str::len).sum();
        if bytes > cairn_sql_types::large::LARGE_BYTES {
            guard::run(
                || context.host.limits(),
                || {
                    guard::reserve(bytes);
                    Ok(())
                },
            )?;
        }
        let formatted: String = raise.format.iter().zip(args).flat_map(|(piece, arg)| [piece.as_str(), arg]).collect();
        let mut message = Some(formatted).filter(|_| !raise.format.is_empty());
        let mut condition_name = raise.state.map(|state| SqlState(state).as_str().to_owned());
        let mut error = SqlError::new(SqlState::SUCCESSFUL_COMPLETION, "");
        let fields = error.fields_mut();
        for (name, variable) in &raise.options {
            let null = || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null");
            let value = text(variable).ok_or_else(null)?;
            let field = match name.as_str() {
                "errcode" => &mut condition_name,
                "message" => &mut message,
                "detail" => &mut fields.detail,
                "hint" => &mut fields.hint,
                "column" => &mut fields.column,
                "constraint" => &mut fields.constraint,
                "datatype" => &mut fields.data_type,
                "table" => &mut fields.table,
                "schema" => &mut fields.schema,
                name => return Err(SqlError::unsupported(format!("RAISE option \"{name}\""))),
            };
            if field.replace(value.to_owned()).is_some() {
                let message = format!("RAISE option already specified: {}", name.to_uppercase());
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
        let unknown = |name: &str| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{name}\""))
        };
        let state = condition_name.as_deref().map(|name| condition(name).ok_or_else(|| unknown(name))).transpose()?;
        fields.state = match (state.filter(|state| state != b"00000"), raise.level) {
            // This code is reserved for signals inside the server.
            (Some(state), _) if cairn_sql_types::large::offloaded().state().0 != state => SqlState(state),
            (_, None) => SqlState::of(b"P0001"),
            (_, Some("WARNING")) => SqlState::WARNING,
            (_, Some(_)) => SqlState::SUCCESSFUL_COMPLETION,
        };
        let message = message.or_else(|| raise.default_message.clone()).or(condition_name);
        fields.message = message.unwrap_or_else(|| fields.state.as_str().to_owned());
        fields.routine = Some(RAISE_ROUTINE);
        Ok(error)
    }
}

/// Returns whether a handler for these SQLSTATEs and classes, or for OTHERS if there are none, catches the error.
fn catches(states: &[[u8; 5]], error: &SqlError) -> bool {
    let state = error.state().0;
    let is_class = |known: &[u8; 5]| known[2..] == *b"000" && known[..2] == state[..2];
    match states {
        _ if error.fields().fatal => false,
        [] => !matches!(&state, b"57014" | b"P0004"),
        _ => states.iter().any(|known| *known == state || is_class(known)),
    }
}

/// Replaces the markers of user-defined types and enum labels in a message.
fn with_type_names(text: &str, context: &EvalContext<'_>) -> Datum {
    let name = |ty: TypeId, rank: Option<i64>| match rank {
        Some(rank) => Some(context.host.user_type(ty)?.labels()?.by_rank(rank)?.text.to_string()),
        None => context.host.reg_out(TypeId::REGTYPE, ty.0),
    };
    Datum::text(&*user::with_names(text, &name))
}
