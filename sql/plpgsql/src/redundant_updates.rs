//! The built-in trigger function `suppress_redundant_updates_trigger`.

use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_short::TriggerEvent;
use cairn_sql_types::{Datum, SqlError, SqlState};

/// Returns the new row, or `None` if it is identical to the old one.
pub(crate) fn fire(trigger: &Trigger, event: &TriggerEvent) -> Result<Option<Vec<Datum>>, SqlError> {
    let problem = match (&event.old, &event.new) {
        _ if !event.before || trigger.instead => "before update",
        _ if !event.row => "for each row",
        // `Debug` distinguishes values that only compare as equal, such as `1.0` and `1.00`.
        (Some(old), Some(new)) => return Ok((format!("{old:?}") != format!("{new:?}")).then(|| new.clone())),
        _ => "on update",
    };
    Err(SqlError::new(SqlState::of(b"39P01"), format!("suppress_redundant_updates_trigger: must be called {problem}")))
}
