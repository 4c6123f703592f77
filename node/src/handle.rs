//! A node on a background thread.

use std::os::unix::net::UnixStream;
use std::thread::JoinHandle;

use tokio::sync::mpsc;

use crate::lifecycle::{Stop, run};
use crate::{Clients, Error, Options};

/// An open database. Dropping it shuts the node down and discards the result.
#[derive(Debug)]
pub struct Node {
    /// Carries the node's end of each new connection. Closing it requests the shutdown.
    connections: Option<mpsc::UnboundedSender<UnixStream>>,
    thread: Option<JoinHandle<Result<Stop, Error>>>,
}

impl Node {
    /// Locks the data directory, recovers, and returns when the node accepts connections.
    ///
    /// A new cluster member blocks until the cluster has admitted it and sent a snapshot.
    pub fn open(options: Options) -> Result<Self, Error> {
        let (connections, mut incoming) = mpsc::unbounded_channel::<UnixStream>();
        let (ready, is_ready) = std::sync::mpsc::channel();
        let frontend = move |clients: Clients| async move {
            // `open` holds the receiver until this message arrives.
            let _ = ready.send(());
            while let Some(stream) = incoming.recv().await {
                match tokio::net::UnixStream::from_std(stream) {
                    Ok(stream) => clients.serve_unix(stream),
                    Err(error) => tracing::warn!(%error, "cannot accept a connection"),
                }
            }
            Ok(())
        };
        let thread = std::thread::Builder::new().name("core-1".to_owned()).spawn(move || run(options, frontend));
        let thread = thread.map_err(|error| Error::io("cannot start the primary core", error))?;
        let node = Self { connections: Some(connections), thread: Some(thread) };
        match is_ready.recv() {
            Ok(()) => Ok(node),
            Err(_) => Err(node.shutdown().err().unwrap_or(Error::Stopped)),
        }
    }

    /// Returns a new connection that speaks the PostgreSQL protocol, starting with the startup packet. Authentication
    /// and connection limits apply as for any client.
    ///
    /// Fails with [`Error::Stopped`] if the node has stopped by itself; [`Self::shutdown`] then returns the reason.
    pub fn connect(&self) -> Result<UnixStream, Error> {
        let failed = |error| Error::io("cannot create a connection", error);
        let (client, server) = UnixStream::pair().map_err(failed)?;
        server.set_nonblocking(true).map_err(failed)?;
        self.connections.as_ref().ok_or(Error::Stopped)?.send(server).map_err(|_| Error::Stopped)?;
        Ok(client)
    }

    /// Terminates the sessions, writes a checkpoint, closes the engines and unlocks the data directory. If the node has
    /// already stopped by itself, returns the reason.
    pub fn shutdown(mut self) -> Result<Stop, Error> {
        self.stop()
    }

    fn stop(&mut self) -> Result<Stop, Error> {
        self.connections = None;
        self.thread.take().ok_or(Error::Stopped)?.join().map_err(|_| Error::ThreadExited("primary core"))?
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The next start recovers from a failed shutdown.
        let _ = self.stop();
    }
}
