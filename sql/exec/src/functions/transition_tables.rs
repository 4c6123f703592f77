//! The transition tables of the running trigger. Only the statements of the trigger's own function can read them.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_types::{Datum, SqlError};

use crate::core::activity::SessionActivity;

/// The OLD TABLE and NEW TABLE of one firing.
#[derive(Debug)]
pub struct TransitionTables {
    /// The trigger, which names them.
    pub trigger: Arc<Trigger>,
    /// The table, whose live columns they have.
    pub table: Arc<Table>,
    /// The old and the new rows, each as an array of records.
    pub rows: [Datum; 2],
}

impl SessionActivity {
    /// Hashes the names and the table of the visible transition tables, on which binding depends. It is 0 without any.
    #[inline]
    pub(crate) fn transition_stamp(&self) -> u64 {
        self.transition_tables.borrow().as_deref().map_or(0, TransitionTables::stamp)
    }

    /// Evaluates `procedure::TRANSITION_ROWS`.
    pub(crate) fn transition_rows(&self, args: &[Datum]) -> Result<Datum, SqlError> {
        match (&*self.transition_tables.borrow(), args) {
            (Some(visible), [Datum::Bool(is_new)]) => Ok(visible.rows[usize::from(*is_new)].clone()),
            _ => Err(SqlError::unsupported("reading a transition table outside its trigger function")),
        }
    }
}

impl TransitionTables {
    #[cold]
    fn stamp(&self) -> u64 {
        let mut hasher = rustc_hash::FxHasher::default();
        (self.table.oid, &self.trigger.old_table, &self.trigger.new_table).hash(&mut hasher);
        hasher.finish()
    }
}
