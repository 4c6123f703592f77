//! Pending `set_config` calls. They take effect when the statement ends or calls a PL/pgSQL function, and are discarded
//! if it fails.

use std::sync::{Arc, Mutex};

/// A setting's name, its value (`None` for the default), and whether the change is local.
pub(crate) type SettingChange = (String, Option<String>, bool);

/// The pending changes of an analytical query. They pass to its statement when the query ends.
pub(crate) type SharedSettingChanges = Arc<Mutex<Vec<SettingChange>>>;

/// The pending changes of the running statement.
#[derive(Debug, Default)]
pub(crate) struct PendingSettings {
    all: Vec<SettingChange>,
    /// The number of changes that survive a restart of the statement.
    retained: usize,
}

impl PendingSettings {
    /// Returns whether no change is pending.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Appends changes, in call order.
    pub(crate) fn add(&mut self, changes: impl IntoIterator<Item = SettingChange>) {
        self.all.extend(changes);
    }

    /// Makes the changes so far survive a restart.
    pub(crate) fn retain(&mut self) {
        self.retained = self.all.len();
    }

    /// Discards the changes since the last `retain`, for a restart of the statement.
    pub(crate) fn undo(&mut self) {
        self.all.truncate(self.retained);
    }

    pub(crate) fn into_all(self) -> Vec<SettingChange> {
        self.all
    }
}
