//! Interrupts a shell from another thread.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_client::{CancelHandle, Error, Result};
use nix::sys::termios::{SetArg, Termios, tcgetattr, tcsetattr};

const BRACKETED_PASTE_OFF: &[u8] = b"\x1b[?2004l\n";

/// A handle to a running shell, for the thread that receives signals.
#[derive(Clone, Default)]
pub struct Control(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    statement: Option<CancelHandle>,
    /// The terminal's own mode, while a line is being edited.
    normal_mode: Option<Termios>,
    is_interactive: bool,
    is_cancelled: bool,
    is_stopped: bool,
}

impl Control {
    /// Returns whether the shell reads a terminal, where Ctrl-C returns to the prompt.
    pub fn is_interactive(&self) -> bool {
        self.state().is_interactive
    }

    /// Cancels the running statement or command.
    pub fn cancel(&self) {
        let mut state = self.state();
        state.is_cancelled = true;
        if let Some(statement) = state.statement.clone() {
            // The server may not answer. The statement reports a lost connection itself.
            let _ = std::thread::Builder::new().spawn(move || statement.cancel());
        }
    }

    /// Cancels the running statement, restores the terminal, and keeps the shell from running anything else. The
    /// shell's thread may stay blocked on its input.
    pub fn stop(&self) {
        let mut state = self.state();
        state.is_stopped = true;
        if let Some(mode) = state.normal_mode.take() {
            // The terminal may be gone.
            let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, &mode);
            let _ = io::stdout().write_all(BRACKETED_PASTE_OFF);
        }
        drop(state);
        self.cancel();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.state().is_stopped
    }

    /// Fails if the current input has been cancelled.
    pub(crate) fn check(&self) -> Result<()> {
        let state = self.state();
        if state.is_cancelled || state.is_stopped { Err(Error::new("57014", "canceled by the user")) } else { Ok(()) }
    }

    /// Records that the shell waits for a line from its terminal.
    pub(crate) fn begin_editing(&self) -> io::Result<()> {
        let mut state = self.state();
        (state.is_interactive, state.is_cancelled) = (true, false);
        if state.is_stopped {
            return Err(io::ErrorKind::Interrupted.into());
        }
        state.normal_mode = Some(tcgetattr(io::stdin())?);
        Ok(())
    }

    pub(crate) fn end_editing(&self) {
        self.state().normal_mode = None;
    }

    pub(crate) fn set_connection(&self, statement: CancelHandle) {
        self.state().statement = Some(statement);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for Control {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Control").finish_non_exhaustive()
    }
}
