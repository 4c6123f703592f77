//! Executions of different prepared statements in one round trip.

use bytes::BytesMut;
use postgres_protocol::message::frontend;

use crate::statement::Encoded;
use crate::{Connection, Error, Response, Result, Statement};

/// Executions that have not been sent yet. The statements must return no rows, and must live until [`Self::send`].
#[derive(Default, Debug)]
pub struct Pipeline(BytesMut);

impl Pipeline {
    /// Appends an execution with text parameters.
    pub fn push(&mut self, statement: &Statement, params: &[Option<&str>]) -> Result<()> {
        Encoded::text(params).write_bind(&statement.name, true, &mut self.0)?;
        frontend::execute("", 0, &mut self.0).map_err(Error::unsendable)
    }

    /// Sends the executions to the connection that prepared them. The response completes each in turn.
    pub fn send(self, connection: &mut Connection) -> Result<Response<'_>> {
        connection.send_with_sync(self.0)?;
        Ok(Response::extended(connection, true))
    }
}
