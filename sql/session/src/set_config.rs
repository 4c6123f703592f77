//! What calls of `set_config` ask for. Settings change when the statement has ended or calls a function in PL/pgSQL, and not at all if it fails.

use std::sync::{Arc, Mutex};

/// Name, value (`None`: the default), local.
pub(crate) type SettingWish = (String, Option<String>, bool);

/// The wishes of a query on the pool: they become the statement's when it has ended.
pub(crate) type SetConfig = Arc<Mutex<Vec<SettingWish>>>;

/// The wishes of the running statement.
#[derive(Debug, Default)]
pub(crate) struct SettingWishes {
    all: Vec<SettingWish>,
    /// So many stand, also when the statement starts again.
    kept: usize,
}

impl SettingWishes {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(crate) fn add(&mut self, wishes: impl IntoIterator<Item = SettingWish>) {
        self.all.extend(wishes);
    }

    /// Those so far stand.
    pub(crate) fn keep(&mut self) {
        self.kept = self.all.len();
    }

    /// The statement starts again: those that were not kept are forgotten.
    pub(crate) fn forget(&mut self) {
        self.all.truncate(self.kept);
    }

    pub(crate) fn into_all(self) -> Vec<SettingWish> {
        self.all
    }
}
