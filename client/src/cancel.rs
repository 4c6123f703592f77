//! Cancellation of a running statement from another thread.

use std::sync::Arc;

use bytes::BytesMut;
use postgres_protocol::message::frontend;

use crate::transport::Transport;
use crate::{Config, Result};

/// Cancels the statements of one connection.
#[derive(Clone, Debug)]
pub struct CancelHandle {
    pub(crate) config: Arc<Config>,
    pub(crate) backend_pid: i32,
    pub(crate) secret: i32,
}

impl CancelHandle {
    /// Asks the server to end the running statement with 57014. It has no effect on an idle connection.
    pub fn cancel(&self) -> Result<()> {
        let (mut transport, mut request) = (Transport::open(&self.config)?, BytesMut::new());
        frontend::cancel_request(self.backend_pid, self.secret, &mut request);
        transport.send(&request).map_err(|error| self.config.connection_lost(error))?;
        // The server closes the stream once it has handled the request, which then cannot hit a later statement.
        while transport.receive().is_ok() {
            transport.input.clear();
        }
        Ok(())
    }
}
