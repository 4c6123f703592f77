//! A device for simulated disks. It runs on the calling thread, and tests can delay its completions with a gate.

use std::io;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::{LogDevice, LogWrite, LogWritten};

/// Writes to a simulated disk on the calling thread. The data reaches the file in `submit`. While the gate is shut, the
/// sync and the completion are delayed, so a crash can tear the write.
#[derive(Debug, Default)]
pub struct SimDevice {
    gate: SimGate,
    under_way: Option<(io::Result<()>, LogWrite)>,
}

/// Delays the syncs of a [`SimDevice`]. Clones share the same gate, which is initially open.
#[derive(Clone, Debug, Default)]
pub struct SimGate {
    shut: Arc<AtomicBool>,
}

impl SimGate {
    /// Delays all completions until the gate is opened or the log calls `wait`.
    pub fn shut(&self) {
        self.shut.store(true, Relaxed);
    }

    /// Allows writes to complete again.
    pub fn open(&self) {
        self.shut.store(false, Relaxed);
    }
}

impl SimDevice {
    /// Creates a device whose writes complete at the next poll.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the gate that delays this device's syncs.
    pub fn gate(&self) -> SimGate {
        self.gate.clone()
    }

    fn end(&mut self) -> Option<LogWritten> {
        let (written, write) = self.under_way.take()?;
        let result = written.and_then(|()| if write.sync { write.file.sync_data() } else { Ok(()) });
        Some(LogWritten { result, buffer: write.buffer })
    }
}

impl LogDevice for SimDevice {
    fn submit(&mut self, write: LogWrite) -> io::Result<()> {
        assert!(self.under_way.is_none(), "one write at a time");
        self.under_way = Some((write.file.write_at(write.bytes(), write.offset), write));
        Ok(())
    }

    fn poll(&mut self) -> Option<LogWritten> {
        if self.gate.shut.load(Relaxed) { None } else { self.end() }
    }

    fn wait(&mut self) -> LogWritten {
        self.end().expect("no write to wait for")
    }

    fn wake_fd(&self) -> Option<RawFd> {
        None
    }
}
