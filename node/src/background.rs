//! A node on a background thread.

use std::os::unix::net::UnixStream;
use std::thread::JoinHandle;

use tokio::sync::oneshot;

use crate::lifecycle::{Stop, run};
use crate::{Clients, Error, Handle, Options};

/// An open database. Dropping it shuts the node down and discards the result.
#[derive(Debug)]
pub struct Node {
    handle: Handle,
    /// Dropping it requests the shutdown.
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<Result<Stop, Error>>>,
}

impl Node {
    /// Locks the data directory, recovers, and returns when the node accepts connections.
    ///
    /// A new cluster member blocks until the cluster has admitted it and sent a snapshot.
    pub fn open(options: Options) -> Result<Self, Error> {
        let ((handle, inbox), (stop, stopped)) = (Handle::channel(), oneshot::channel::<()>());
        let (ready, is_ready) = std::sync::mpsc::channel();
        let frontend = move |clients: Clients| {
            inbox.serve_until(clients, async move {
                // `open` holds the receiver until this message arrives.
                let _ = ready.send(());
                let _ = stopped.await;
                Ok(())
            })
        };
        let thread = std::thread::Builder::new().name("core-1".to_owned()).spawn(move || run(options, frontend));
        let thread = thread.map_err(|error| Error::io("cannot start the primary core", error))?;
        let node = Self { handle, stop: Some(stop), thread: Some(thread) };
        match is_ready.recv() {
            Ok(()) => Ok(node),
            Err(_) => Err(node.shutdown().err().unwrap_or(Error::Stopped)),
        }
    }

    /// Returns the handle through which other threads reach this node.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns a new connection, as [`Handle::connect`] does.
    ///
    /// Fails with [`Error::Stopped`] if the node has stopped by itself; [`Self::shutdown`] then returns the reason.
    pub fn connect(&self) -> Result<UnixStream, Error> {
        self.handle.connect()
    }

    /// Terminates the sessions, writes a checkpoint, joins the threads, closes the engines and unlocks the data
    /// directory. If the node has already stopped by itself, returns the reason.
    pub fn shutdown(mut self) -> Result<Stop, Error> {
        self.stop()
    }

    fn stop(&mut self) -> Result<Stop, Error> {
        self.stop = None;
        self.thread.take().ok_or(Error::Stopped)?.join().map_err(|_| Error::ThreadExited("primary core"))?
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The next start recovers from a failed shutdown.
        let _ = self.stop();
    }
}
