//! Pending `set_config` calls. They take effect when the statement ends or calls a PL/pgSQL function, and are discarded
//! if it fails.

use std::sync::{Arc, Mutex};

/// A setting's name, its value (`None` for the default), and whether the change is local.
pub(crate) type SettingWish = (String, Option<String>, bool);

/// The pending changes of an analytical query. They pass to its statement when the query ends.
pub(crate) type SetConfig = Arc<Mutex<Vec<SettingWish>>>;

/// The pending changes of the running statement.
#[derive(Debug, Default)]
pub(crate) struct SettingWishes {
    all: Vec<SettingWish>,
    /// The number of changes that survive a restart of the statement.
    kept: usize,
}

impl SettingWishes {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn add(&mut self, wishes: impl IntoIterator<Item = SettingWish>) {
        self.all.extend(wishes);
    }

    /// Makes the changes so far survive a restart.
    pub(crate) fn keep(&mut self) {
        self.kept = self.all.len();
    }

    /// Discards the changes since the last `keep`, for a restart of the statement.
    pub(crate) fn forget(&mut self) {
        self.all.truncate(self.kept);
    }

    pub(crate) fn into_all(self) -> Vec<SettingWish> {
        self.all
    }
}
