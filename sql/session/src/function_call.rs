//! The FunctionCall protocol, which calls one function by OID. libpq and pgjdbc use it for large objects.

use cairn_sql_commands::{internal, large_object};
use cairn_sql_exec::audit::is_audited;
use cairn_sql_exec::client::{Client, Format, Formats};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::state;
use cairn_sql_types::functions::{by_oid, is_of_large_objects, quote_ident};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, io};

use crate::portal::read_params;
use crate::session::Session;
use crate::{audit, protocol};

impl Session {
    /// Handles a FunctionCall message. Returns the encoded result, or `None` for NULL.
    pub async fn call_function(
        &mut self,
        function: u32,
        arguments: &[Option<&[u8]>],
        formats: &Formats,
        result_format: Format,
        client: &mut impl Client,
    ) -> Result<Option<Vec<u8>>, Failure> {
        let backend = &mut self.backend;
        backend.begin_message()?;
        if is_audited(backend) {
            return Box::pin(audit::call_function(self, function, arguments, (formats, result_format), client)).await;
        }
        backend.end_pipeline();
        backend.record_statement_time();
        if backend.is_failed() {
            return Err(state::in_failed_transaction_error().into());
        }
        let found = by_oid(function).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function with OID {function} does not exist"))
        })?;
        if arguments.len() != found.args.len() {
            let (given, wanted) = (arguments.len(), found.args.len());
            let message = format!("function call message contains {given} arguments but function requires {wanted}");
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message).into());
        }
        let types: Vec<Type> = found.args.iter().map(|ty| (*ty).into()).collect();
        let values = arguments.iter().copied();
        let params = backend
            .with_eval_context(|context| read_params(context, &types, values, |index| formats.of(index), false))?;
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        let deadline = backend.statement_deadline();
        if backend.in_block() {
            backend.remote.open_distributed_snapshot(backend, deadline).await?;
        }
        let result = if found.strict && params.iter().any(Datum::is_null) {
            Datum::Null
        } else if is_of_large_objects(found.name) {
            large_object::call_large_object_function(backend, found.name, &params, deadline).await?
        } else {
            let places: Vec<String> = (1..=params.len()).map(|place| format!("${place}")).collect();
            let text = format!("SELECT pg_catalog.{}({})", quote_ident(found.name), places.join(", "));
            let rows = internal::run_internal(backend, &text, found.args, &params, deadline).await?;
            rows.into_iter().flatten().next().unwrap_or(Datum::Null)
        };
        backend.end_statement(deadline, client).await?;
        let bytes = backend.with_eval_context(|context| {
            let mut bytes = Vec::new();
            match result_format {
                Format::Text => io::output(context, found.result, &result, &mut bytes),
                Format::Binary => io::send(context, found.result, &result, &mut bytes),
            }
            Ok(bytes)
        })?;
        protocol::end_implicit_transaction(backend, client).await?;
        Ok((!result.is_null()).then_some(bytes))
    }
}
