//! The CopyBoth mode, in which a replication connection exchanges messages in both directions.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

use crate::{Connection, Diagnostic, Error, Result};

/// A connection in CopyBoth mode. Dropping it disconnects.
#[derive(Debug)]
pub struct CopyBoth(Connection);

impl Connection {
    /// Runs a command that enters CopyBoth mode, such as `START_REPLICATION`.
    #[doc(hidden)]
    pub fn copy_both(mut self, command: &str) -> Result<CopyBoth> {
        self.check(command)?;
        let mut output = BytesMut::new();
        frontend::query(command, &mut output).map_err(Error::unsendable)?;
        self.send(&output)?;
        loop {
            match self.receive()? {
                Message::CopyOutResponse(_) => return Ok(CopyBoth(self)),
                Message::NoticeResponse(_) => {}
                Message::ErrorResponse(body) => return Err(Error::server(Diagnostic::parse(body.fields()))),
                _ => return Err(Error::protocol("the command did not start a stream")),
            }
        }
    }
}

impl CopyBoth {
    /// Returns the next message, or `None` if the server is silent for `timeout`. The end of the stream is an error.
    pub fn receive(&mut self, timeout: Duration) -> Result<Option<Bytes>> {
        loop {
            return match self.0.receive_within(timeout)? {
                None => Ok(None),
                Some(Message::CopyData(body)) => Ok(Some(body.into_bytes())),
                Some(Message::NoticeResponse(_)) => continue,
                Some(Message::ErrorResponse(body)) => Err(Error::server(Diagnostic::parse(body.fields()))),
                Some(_) => Err(Error::new("08006", "the server ended the replication stream")),
            };
        }
    }

    /// Sends a message.
    pub fn send(&mut self, message: &[u8]) -> Result<()> {
        let mut output = BytesMut::new();
        frontend::CopyData::new(message).map_err(Error::unsendable)?.write(&mut output);
        self.0.send(&output)
    }
}
