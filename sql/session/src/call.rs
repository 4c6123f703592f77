//! The FunctionCall protocol, which calls one function by OID. libpq and pgjdbc use it for large objects.

use cairn_sql_types::functions::{by_oid, is_of_large_objects, quote_ident};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, io};

use crate::client::{Client, Format, Formats};
use crate::failure::Failure;
use crate::portal::read_params;
use crate::session::Session;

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
        self.cancel.lower();
        self.series_began = None;
        self.note_time();
        if self.is_failed() {
            return Err(crate::block::aborted().into());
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
        let params = self.with_eval(|context| read_params(context, &types, values, |index| formats.of(index)))?;
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        let deadline = self.deadline();
        if self.in_block() {
            Box::pin(self.open_moment(deadline)).await?;
        }
        let result = if found.strict && params.iter().any(Datum::is_null) {
            Datum::Null
        } else if is_of_large_objects(found.name) {
            self.large_object(found.name, &params, deadline).await?
        } else {
            let places: Vec<String> = (1..=params.len()).map(|place| format!("${place}")).collect();
            let text = format!("SELECT pg_catalog.{}({})", quote_ident(found.name), places.join(", "));
            let rows = self.run_own(&text, found.args, &params, deadline).await?;
            rows.into_iter().flatten().next().unwrap_or(Datum::Null)
        };
        self.end_statement(deadline, client).await?;
        let bytes = self.with_eval(|context| {
            let mut bytes = Vec::new();
            match result_format {
                Format::Text => io::output(context, found.result, &result, &mut bytes),
                Format::Binary => io::send(context, found.result, &result, &mut bytes),
            }
            Ok(bytes)
        })?;
        self.end_message(client).await?;
        Ok((!result.is_null()).then_some(bytes))
    }
}
