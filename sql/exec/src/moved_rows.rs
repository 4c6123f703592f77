//! Writes that move existing rows between replica sets. They skip the CHECK constraints of tables and domains, which
//! apply only to new rows, and logical replication does not capture them.

use std::rc::Rc;

use crate::core::activity::SessionActivity;
use crate::settings::Settings;

/// The value of `cairn.witness` with which a participant receives moved rows. It reports no row changes.
pub const MOVED_ROWS: &str = "moves";

/// Like [`MOVED_ROWS`], and allows a bulk load into a table that the transaction has created.
pub const BULK_LOAD: &str = "fills";

/// Marks a coordinator's writes as moves until it is dropped.
pub struct MovingRows(Rc<SessionActivity>);

impl MovingRows {
    /// Starts a move. Moves do not nest.
    pub fn begin(session: &Rc<SessionActivity>) -> Self {
        session.moves_rows.set(true);
        Self(session.clone())
    }

    /// Returns whether a session is moving rows as a coordinator.
    pub fn is_active(session: &SessionActivity) -> bool {
        session.moves_rows.get()
    }
}

impl Drop for MovingRows {
    fn drop(&mut self) {
        self.0.moves_rows.set(false);
    }
}

/// Returns whether a coordinator or a participant is writing moved rows.
pub(crate) fn is_moving_rows(settings: &Settings, session: &SessionActivity) -> bool {
    MovingRows::is_active(session)
        || matches!(settings.decoded().captured_tables.as_deref(), Some(MOVED_ROWS | BULK_LOAD))
}
