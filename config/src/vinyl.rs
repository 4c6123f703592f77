//! The key `instance.vinyl.options`. The fields of [`Config`] are released, so it is stored among the settings.

use crate::Config;

const SETTING: &str = "vinyl.options";

impl Config {
    /// Returns the names and values of vinyl's options. The engine checks them when it opens.
    #[doc(hidden)]
    pub fn vinyl_options(&self) -> Vec<(String, String)> {
        let setting = self.settings.iter().find(|setting| setting.0 == SETTING);
        setting.and_then(|setting| parse(&setting.1)).unwrap_or_default()
    }
}

pub(crate) fn set_options(config: &mut Config, text: &str) -> Result<(), String> {
    config.settings.retain(|setting| setting.0 != SETTING);
    if !text.is_empty() {
        parse(text).ok_or("must be name=value pairs, separated by commas")?;
        config.settings.push((SETTING.to_owned(), text.to_owned()));
    }
    Ok(())
}

fn parse(text: &str) -> Option<Vec<(String, String)>> {
    let trim = |(name, value): (&str, &str)| (name.trim().to_owned(), value.trim().to_owned());
    text.split(',').map(|pair| pair.split_once('=').map(trim)).collect()
}
