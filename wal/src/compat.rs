//! Former names of public items.

use cairn_base::CommitOutcome;

use crate::WalError;

impl WalError {
    /// The former name of [`Self::outcome`].
    #[deprecated(note = "renamed to `outcome`")]
    pub fn fate(&self) -> CommitOutcome {
        self.outcome()
    }
}
