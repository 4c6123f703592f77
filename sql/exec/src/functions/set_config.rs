//! Calls of `set_config`. An expression cannot change its session, so a call suspends the statement, and the driver makes
//! the change before it resumes. A call that cannot suspend is queued until the statement ends or calls a routine.

use std::sync::{Arc, Mutex};

use cairn_sql_types::{Datum, SqlError, large};

use crate::backend::Backend;
use crate::client::{Client, NullClient, Severity};
use crate::settings::{assign, definition};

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
    /// Whether a call can suspend the running statement.
    pub(crate) can_suspend: bool,
    /// The change for which the statement is suspended.
    pub(crate) requested: Option<SettingChange>,
    /// The result of the call that has suspended the statement.
    pub(crate) result: Option<Datum>,
}

impl PendingSettings {
    /// Returns whether no change is pending.
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Requests or queues the change of a call that returns `result`.
    pub(crate) fn call(&mut self, change: SettingChange, result: Datum) -> Result<Datum, SqlError> {
        // All rows of a result have one encoding.
        if !self.can_suspend || change.0.eq_ignore_ascii_case("client_encoding") {
            self.all.push(change);
            return Ok(result);
        }
        (self.requested, self.result) = (Some(change), Some(result));
        Err(large::offloaded())
    }

    /// Returns the last queued change of a setting.
    pub(crate) fn queued(&self, name: &str) -> Option<SettingChange> {
        self.all.iter().rfind(|(own, ..)| own.eq_ignore_ascii_case(name)).cloned()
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
        (self.requested, self.result) = (None, None);
    }

    pub(crate) fn into_all(self) -> Vec<SettingChange> {
        self.all
    }
}

/// Makes the change of one call.
pub(crate) fn apply(backend: &mut Backend, change: &SettingChange, client: &mut impl Client) -> Result<(), SqlError> {
    let (name, value, local) = change;
    match name.to_ascii_lowercase().as_str() {
        who @ ("role" | "session_authorization") => assign::set_role(backend, who, value.as_deref(), *local, client),
        _ => assign::set_parameter(backend, name, value.as_deref(), *local, client),
    }
}

/// Makes the change for which the statement is suspended. The client receives its messages after the statement.
pub(crate) fn apply_requested(backend: &mut Backend, change: &SettingChange) -> Result<(), SqlError> {
    let reported = definition(&change.0).filter(|definition| definition.reported);
    let before = reported.map(|definition| backend.settings.get(definition.name)).transpose()?;
    apply(backend, change, &mut NullClient)?;
    if let Some(definition) = reported.filter(|definition| backend.settings.get(definition.name).ok() != before) {
        assign::defer_parameter_status(backend, definition.name);
    }
    let notice = backend.settings.no_effect_notice(&change.0);
    backend.statement.deferred_notices.extend(notice.map(|notice| (Severity::Notice, notice)));
    Ok(())
}
