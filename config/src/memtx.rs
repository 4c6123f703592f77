//! The key `instance.memtx.overflow`. The fields of [`Config`] are released, so it is stored among the settings.

use crate::Config;

const SETTING: &str = "memtx.overflow";

impl Config {
    /// Returns whether tables move to vinyl when memtx fills up.
    #[doc(hidden)]
    pub fn memtx_overflows(&self) -> bool {
        self.settings.iter().any(|setting| setting.0 == SETTING)
    }
}

pub(crate) fn set_overflow(config: &mut Config, text: &str) -> Result<(), String> {
    config.settings.retain(|setting| setting.0 != SETTING);
    match text {
        "error" => {}
        "vinyl" => config.settings.push((SETTING.to_owned(), text.to_owned())),
        _ => return Err("must be error or vinyl".to_owned()),
    }
    Ok(())
}
