//! Replication connections (`replication=database`). They accept replication commands besides SQL, and never leave the
//! primary core of the catalog shard.

use std::io;

use cairn_sql_protocol::frontend::ProtocolError;
use cairn_sql_session::replication::{self, CopyBoth};
use cairn_sql_session::{CopyInput, FailedMessage, Failure};

use super::{Connection, ConnectionError};
use crate::ErasedFuture;
use crate::buffer::Buffered;
use crate::responses::{Responses, copy_message};

impl Connection {
    /// Runs a Query message if it is a replication command. Returns `false` if it is SQL.
    pub(super) async fn try_replication_command(&mut self, text: &str) -> Result<bool, ConnectionError> {
        let Some(state) = self.replication.as_deref_mut().filter(|_| replication::is_replication_command(text)) else {
            return Ok(false);
        };
        let mut responses = Responses::new(&mut self.buffered, &self.session);
        let outcome = match replication::run_command(&mut self.session, state, text, &mut responses).await {
            Ok(Some(sender)) => replication::stream(&self.session, sender, &mut self.buffered).await,
            done => done.map(drop),
        };
        if let Err(Failure::Sql(error)) = &outcome {
            self.session.audit_error(FailedMessage::Text(text), error);
        }
        self.report_outcome(outcome)?;
        self.ready();
        Ok(true)
    }
}

impl CopyBoth for Buffered {
    fn output(&mut self) -> &mut Vec<u8> {
        &mut self.output
    }

    fn send(&mut self) -> ErasedFuture<'_, io::Result<()>> {
        Box::pin(self.flush())
    }

    fn receive(&mut self) -> ErasedFuture<'_, io::Result<CopyInput>> {
        let violated = |error: ProtocolError| io::Error::new(io::ErrorKind::InvalidData, error);
        Box::pin(async move {
            loop {
                let (input, length) = match self.next().map_err(violated)? {
                    Some(frame) if frame.kind == b'X' => break,
                    Some(frame) => (copy_message(frame).map_err(violated)?, frame.length),
                    None => (None, 0),
                };
                self.consume(length);
                if let Some(input) = input {
                    return Ok(input);
                } else if length == 0 && !self.read().await? {
                    break;
                }
            }
            Err(io::ErrorKind::UnexpectedEof.into())
        })
    }
}
