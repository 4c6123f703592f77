//! The state of a session that the pools of the embedded library give to all their calls.

use crate::backend::Backend;
use crate::settings::definition;

/// Asks for the reports. Other servers accept it as a custom parameter.
pub(super) const STARTUP_PARAMETER: &str = "cairn_client.pooled";

#[doc(hidden)]
impl Backend {
    /// Returns whether the client has asked for reports of the session's state.
    #[inline]
    pub fn is_pooled(&self) -> bool {
        self.settings.is_pooled
    }

    /// Returns the parameters that the session has set.
    pub fn session_settings(&self) -> impl Iterator<Item = (&String, &String)> {
        // A custom parameter remains as an empty string after SET LOCAL or RESET.
        self.settings.session.iter().filter(|(name, value)| !value.is_empty() || definition(name).is_some())
    }

    /// Returns whether the session has temporary objects or advisory locks.
    pub fn has_private_objects(&self) -> bool {
        self.temporary_objects().is_some_and(|own| !own.relations.is_empty() || !own.routines.is_empty())
            || self.core.advisory.is_holder(self.process)
    }
}
