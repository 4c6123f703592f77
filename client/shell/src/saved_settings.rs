//! The session's settings before a dump. A dump changes `search_path` and others for its own statements only.

use cairn_client::{Connection, Result, Row};

const SETTINGS: &str = "SELECT name, pg_catalog.current_setting(name) FROM pg_catalog.pg_settings
    WHERE context IN ('user', 'superuser')
        AND name NOT IN ('transaction_isolation', 'transaction_read_only', 'transaction_deferrable')";

pub(crate) struct SavedSettings {
    /// The number of open scripts, including the dump.
    pub(crate) depth: usize,
    rows: Vec<Row>,
}

impl SavedSettings {
    pub(crate) fn read(connection: &mut Connection, depth: usize) -> Result<Self> {
        Ok(Self { depth, rows: connection.query_text(SETTINGS, &[])? })
    }

    pub(crate) fn restore(self, connection: &mut Connection) -> Result<()> {
        for now in connection.query_text(SETTINGS, &[])? {
            if let Some(saved) = self.rows.iter().find(|row| row.raw(0) == now.raw(0) && row.raw(1) != now.raw(1)) {
                connection
                    .query_text("SELECT pg_catalog.set_config($1, $2, false)", &[saved.text(0), saved.text(1)])?;
            }
        }
        Ok(())
    }
}
