//! The part of the message loop that decodes messages, and processes those that never wait.

use cairn_sql_protocol::backend;
use cairn_sql_protocol::frontend::{self, Execution, Frontend, ProtocolError, SYNC};
use cairn_sql_session::{LONG_BYTES, describe_new_portal};
use cairn_sql_types::SqlError;
use cairn_sql_types::large::is_offloaded;

use super::messages::{audit_error, bind, extended};
use super::{Action, Connection, ConnectionError};
use crate::encoding::incoming;
use crate::responses::describe;

impl Connection {
    /// Processes messages until one may have to wait, and returns the remaining work. Returns `None` when no complete
    /// message is left.
    #[inline]
    pub(super) fn step(&mut self) -> Result<Option<Action>, ConnectionError> {
        (self.step_start, self.buffered.can_roll_back) = (self.buffered.mark(), true);
        match self.buffered.pending() {
            [] => Ok(None),
            pending if pending.starts_with(SYNC) => {
                self.buffered.consume(SYNC.len());
                Ok(Some(Action::Sync))
            }
            _ => self.process_messages(),
        }
    }

    fn process_messages(&mut self) -> Result<Option<Action>, ConnectionError> {
        loop {
            let bind_error = match self.start_execution() {
                Some(Ok(action)) => return Ok(Some(action)),
                Some(Err(error)) => Some(error),
                None if self.buffered.next()?.is_none() => return Ok(None),
                None => None,
            };
            if let Some(action) = self.process_message(bind_error)? {
                return Ok(Some(action));
            }
        }
    }

    /// Processes Bind, Describe and Execute as one, if they come next. An error is that of the Bind, which is still in
    /// the input.
    #[inline]
    fn start_execution(&mut self) -> Option<Result<Action, SqlError>> {
        let ((pending, output), encoding) = (self.buffered.input_and_output(), self.session.encoding());
        let Execution { bind: message, describes, rows_max, length } = frontend::execution(pending)?;
        let is_allowed = self.session.backend_mut().settings.decoded().uses_fast_paths;
        if self.skipping || length > LONG_BYTES || !encoding.is_plain() || !is_allowed {
            return None;
        }
        if let Err(error) = bind(&mut self.session, &message) {
            return Some(Err(error));
        }
        backend::bare(output, backend::BIND_COMPLETE);
        if describes {
            describe_new_portal(&self.session, output, |out, columns, formats| {
                describe(out, columns, formats, encoding)
            });
        }
        let last = pending.get(length) == Some(&b'S');
        self.buffered.consume(length);
        Some(Ok(Action::Execute { portal: String::new(), rows_max, last }))
    }

    /// Processes the next message, which is complete. `bind_error` is its outcome if it is a Bind that has been tried.
    #[inline(never)]
    fn process_message(&mut self, bind_error: Option<SqlError>) -> Result<Option<Action>, ConnectionError> {
        let (pending, output) = self.buffered.input_and_output();
        let Some(frame) = frontend::next(pending)? else { return Ok(None) };
        let length = frame.length;
        if self.skipping && !matches!(frame.kind, b'S' | b'X') {
            self.buffered.consume(length);
            return Ok(None);
        }
        let encoding = self.session.encoding();
        if length > LONG_BYTES && matches!(frame.kind, b'P' | b'B') && encoding.is_plain() {
            let message = pending[..length].to_vec();
            self.buffered.consume(length);
            return Ok(Some(Action::Long(message)));
        }
        let is_extended = frame.is_extended();
        let recoded = if encoding.is_plain() { None } else { Some(incoming(&frame, encoding)) };
        let frame = match &recoded {
            Some(Ok(body)) => frame.with_body(body),
            _ => frame,
        };
        let done = match frame.decode() {
            _ if matches!(recoded, Some(Err(_))) => Err(recoded.and_then(Result::err).expect("an error")),
            Ok(Frontend::Query(text)) => Ok(Some(Action::Simple(text.to_owned()))),
            Ok(Frontend::Execute { portal, rows_max }) => {
                let last = pending.get(length) == Some(&b'S');
                Ok(Some(Action::Execute { portal: portal.to_owned(), rows_max, last }))
            }
            Ok(Frontend::Sync) => Ok(Some(Action::Sync)),
            Ok(Frontend::Flush) => Ok(Some(Action::Flush)),
            Ok(Frontend::Terminate) => Ok(Some(Action::End)),
            Ok(Frontend::Password(_)) => return Err(ProtocolError::UnknownType(frame.kind).into()),
            Ok(Frontend::FunctionCall(_)) => Ok(Some(Action::Call(pending[..length].to_vec()))),
            Ok(other) => match bind_error.map_or_else(|| extended(&mut self.session, other, output), Err) {
                // A copy's errors may be due to what it lacks. The message has had no effect.
                Err(_) if self.session.is_copy() => return Ok(Some(Action::HandOver)),
                Err(error) if is_offloaded(&error) => Ok(Some(Action::Long(frame.to_message()))),
                done => done.map(|()| None).inspect_err(|error| audit_error(&mut self.session, &frame, error)),
            },
            Err(error) => Err(SqlError::new(error.state(), error.to_string())),
        };
        self.buffered.consume(length);
        Ok(done.unwrap_or_else(|error| {
            self.fail(&error);
            self.skipping = is_extended;
            if !is_extended {
                self.ready();
            }
            None
        }))
    }
}
