//! The key of the concurrency control policy. The fields of [`Config`] are released, so it is stored among the settings.

use crate::Config;

const SETTING: &str = "debug.concurrency_control";
pub(crate) const DEFAULT: &str = "default";

impl Config {
    /// Returns the name of the concurrency control policy, unless it is the default.
    #[doc(hidden)]
    pub fn concurrency_control(&self) -> Option<&str> {
        self.settings.iter().find(|setting| setting.0 == SETTING).map(|setting| setting.1.as_str())
    }
}

/// Stores the name. The node checks it at startup, because the policies depend on its Cargo features.
pub(crate) fn set(config: &mut Config, name: &str) -> Result<(), String> {
    config.settings.retain(|setting| setting.0 != SETTING);
    config.settings.extend((name != DEFAULT).then(|| (SETTING.to_owned(), name.to_owned())));
    Ok(())
}
