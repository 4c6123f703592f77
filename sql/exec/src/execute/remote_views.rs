//! Read views on other replica sets. A STABLE routine must not see the writes made since its calling statement began,
//! although a participant receives all of them as unrelated statements of one transaction.
//!
//! The coordinator numbers each statement that can both write and call such a routine. With every request, the setting
//! `cairn.views` tells the participant the newest number and the number to read at. The participant records its position
//! in the write set when it first sees a number, so it needs no message when a statement begins.

use crate::backend::Backend;
use crate::execute::remote_routines;
use crate::plan::prepared::Prepared;
use crate::settings::Settings;
use crate::transaction::state::TransactionState;

/// The view numbers of a coordinator's session. Zero means no view, so that reads see all writes.
#[derive(Debug, Default)]
pub struct RemoteViews {
    pub(crate) newest: u64,
    /// The view of the running statement.
    pub(crate) own: u64,
    /// The view of the statement that called the running STABLE or IMMUTABLE routine.
    inherited: u64,
}

impl RemoteViews {
    /// Returns the setting for a participant, unless the session has never numbered a statement.
    pub fn participant_setting(&self) -> Option<(String, String)> {
        (self.newest != 0).then(|| ("cairn.views".to_owned(), format!("{} {}", self.newest, self.inherited)))
    }

    /// Starts a routine, which may share the running statement's view. Returns the argument for [`Self::resume`].
    pub(crate) fn suspend(&mut self, shares_view: bool) -> [u64; 2] {
        [self.own, std::mem::replace(&mut self.inherited, if shares_view { self.own } else { 0 })]
    }

    pub(crate) fn resume(&mut self, saved: [u64; 2]) {
        [self.own, self.inherited] = saved;
    }
}

/// Starts a statement. A participant records the view for a number that it has not seen.
pub(crate) fn begin_statement(views: &mut RemoteViews, settings: &Settings, state: &mut TransactionState) {
    views.own = views.inherited;
    let (newest, _) = settings.decoded().views;
    if let Some(active) = state.active()
        && newest > active.numbered_views.last().map_or(0, |(number, _)| *number)
    {
        active.numbered_views.push((newest, active.txn.current_view()));
    }
}

/// Gives the running statement a view if it needs one.
pub fn number_statement(backend: &mut Backend, prepared: &Prepared) {
    let writes = prepared.tables().iter().any(|used| used.write);
    if writes {
        // A routine that is declared STABLE but writes must see its own writes.
        (backend.remote_views.own, backend.remote_views.inherited) = (0, 0);
    }
    let calls = remote_routines::routine_calls(backend, prepared);
    if backend.remote_views.own == 0 && calls.shares_view && (writes || calls.may_see_writes) {
        backend.remote_views.newest += 1;
        backend.remote_views.own = backend.remote_views.newest;
    }
}

/// Makes a participant's query read at the number that the coordinator has asked for. The participant has written
/// nothing between that number and the first one at or above it that it has recorded.
#[cold]
#[doc(hidden)]
pub fn use_numbered_view(backend: &mut Backend) {
    let (_, read @ 1..) = backend.settings.decoded().views else { return };
    let views = backend.state.active_ref().map_or(&[][..], |active| &active.numbered_views);
    if let Some((_, view)) = views.get(views.partition_point(|(number, _)| *number < read)) {
        backend.statement.scratch.view = Some(*view);
    }
}
