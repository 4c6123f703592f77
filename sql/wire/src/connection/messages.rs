//! Translates Parse, Bind, Describe, Close and FunctionCall messages into calls of the session.

use std::sync::Arc;

use cairn_sql_protocol::backend;
use cairn_sql_protocol::frontend::{self, Bind, Fields, Frame, Frontend, ProtocolError, Values};
use cairn_sql_session::{Client, FailedMessage, Failure, Format, Formats, Session, forwarded};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::responses::describe;

/// Reports the error of a Parse or Bind to the audit log.
#[cold]
pub(super) fn audit_error(session: &mut Session, frame: &Frame<'_>, error: &SqlError) {
    match frame.decode() {
        Ok(Frontend::Parse { query, .. }) => session.audit_error(FailedMessage::Text(query), error),
        Ok(Frontend::Bind(bind)) => session.audit_error(FailedMessage::Bind(bind.statement), error),
        _ => {}
    }
}

/// Processes an extended-protocol message that never waits.
pub(super) fn extended(session: &mut Session, message: Frontend<'_>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match message {
        Frontend::Parse { name, query, types } => {
            let types: Vec<TypeId> = types.iter().map(TypeId).collect();
            session.try_parse(name, query, &types)?;
            backend::bare(out, backend::PARSE_COMPLETE);
        }
        Frontend::Bind(message) => {
            bind(session, &message)?;
            backend::bare(out, backend::BIND_COMPLETE);
        }
        Frontend::Describe { statement: true, name } => {
            let (parameters, columns) = session.describe_statement(name)?;
            backend::parameter_description(out, parameters.iter().map(|ty| ty.id.0));
            describe(out, columns.as_deref(), &Formats::default(), session.encoding());
        }
        Frontend::Describe { statement: false, name } => {
            let (columns, formats) = session.describe_portal(name)?;
            describe(out, columns.as_deref(), &formats, session.encoding());
        }
        Frontend::Close { statement, name } => {
            if statement {
                session.close_statement(name)
            } else {
                session.close_portal(name)
            }
            backend::bare(out, backend::CLOSE_COMPLETE);
        }
        // These are left over from a failed COPY. PostgreSQL ignores them too.
        Frontend::CopyData(_) | Frontend::CopyDone | Frontend::CopyFail(_) => {}
        Frontend::Query(_)
        | Frontend::Execute { .. }
        | Frontend::Sync
        | Frontend::Flush
        | Frontend::Terminate
        | Frontend::FunctionCall(_)
        | Frontend::Password(_) => unreachable!("`Connection::step` handles these messages"),
    }
    Ok(())
}

/// Processes a Parse or Bind on the worker pool. Returns the type byte of the response.
pub(super) async fn long(session: &mut Session, message: &Arc<Vec<u8>>) -> Result<u8, SqlError> {
    let violated = |error: ProtocolError| SqlError::new(error.state(), error.to_string());
    let frame = frontend::next(message).map_err(violated)?.expect("the message is complete");
    match frame.decode().map_err(violated)? {
        Frontend::Parse { name, query, types } => {
            let types: Vec<TypeId> = types.iter().map(TypeId).collect();
            session.parse_long(name, query, &types).await?;
            Ok(backend::PARSE_COMPLETE)
        }
        Frontend::Bind(bind) => {
            let parameter_formats = parameter_formats(&bind)?;
            let range = |value: &[u8]| {
                let start = value.as_ptr().addr() - message.as_ptr().addr();
                start..start + value.len()
            };
            let values = bind.parameters.iter().map(|value| value.map(range)).collect();
            let result_formats = formats(&bind.result_formats)?;
            let (portal, statement) = (bind.portal, bind.statement);
            let message = message.clone();
            session.bind_long(portal, statement, message, values, &parameter_formats, result_formats).await?;
            Ok(backend::BIND_COMPLETE)
        }
        _ => unreachable!("the caller checked the message type"),
    }
}

/// Returns the arguments of a FunctionCall that is a coordinator's forwarded request.
pub(super) fn forwarded_arguments<'m>(session: &mut Session, message: &'m [u8]) -> Option<Values<'m>> {
    let Frontend::FunctionCall(call) = frontend::next(message).ok()??.decode().ok()? else { return None };
    (call.function == forwarded::FUNCTION && session.backend_mut().is_participant()).then_some(call.arguments)
}

/// Processes a FunctionCall.
pub(super) async fn call(
    session: &mut Session,
    message: &[u8],
    client: &mut impl Client,
) -> Result<Option<Vec<u8>>, Failure> {
    let violated = |error: ProtocolError| SqlError::new(error.state(), error.to_string());
    let frame = frontend::next(message).map_err(violated)?.expect("the message is complete");
    let Frontend::FunctionCall(call) = frame.decode().map_err(violated)? else {
        unreachable!("the caller checked the message type")
    };
    let arguments: Vec<Option<&[u8]>> = call.arguments.iter().collect();
    let argument_formats = formats(&call.argument_formats)?;
    let result_format = if call.result_format == 0 { Format::Text } else { Format::Binary };
    session.call_function(call.function, &arguments, &argument_formats, result_format, client).await
}

#[inline]
fn parameter_formats(message: &Bind<'_>) -> Result<Formats, SqlError> {
    let parameter_formats = formats(&message.parameter_formats)?;
    match parameter_formats.count() {
        Some(given) if given != message.parameters.len() => {
            let count = message.parameters.len();
            let message = format!("bind message has {given} parameter formats but {count} parameters");
            Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message))
        }
        _ => Ok(parameter_formats),
    }
}

#[inline]
pub(super) fn bind(session: &mut Session, message: &Bind<'_>) -> Result<(), SqlError> {
    let parameter_formats = parameter_formats(message)?;
    let result_formats = formats(&message.result_formats)?;
    let values = message.parameters.iter();
    session.bind(
        message.portal,
        message.statement,
        message.parameters.len(),
        values,
        &parameter_formats,
        result_formats,
    )
}

#[inline]
fn formats(codes: &Fields<'_, i16>) -> Result<Formats, SqlError> {
    match (codes.len(), codes.iter().next()) {
        (0, _) | (1, Some(0)) => Ok(Formats::All(Format::Text)),
        (1, Some(1)) => Ok(Formats::All(Format::Binary)),
        _ => format_list(codes),
    }
}

fn format_list(codes: &Fields<'_, i16>) -> Result<Formats, SqlError> {
    let format = |code| match code {
        0 => Ok(Format::Text),
        1 => Ok(Format::Binary),
        other => {
            let message = format!("unsupported format code: {other}");
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    };
    codes.iter().map(format).collect::<Result<_, _>>().map(Formats::Each)
}
