//! The value of `instance.failure_domain`: `key=value, ...`, a JSON object, or a mapping in the YAML file.

use std::collections::BTreeMap;

/// Parses a failure domain into its pairs.
pub(crate) fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    if text.trim_start().starts_with('{') && text.contains('"') {
        // JSON is a subset of YAML, and the YAML parser also reads numbers as text.
        let object: BTreeMap<String, String> =
            serde_norway::from_str(text).map_err(|error| format!("must be a JSON object of strings: {error}"))?;
        return object.into_iter().map(|(key, value)| pair(key, value)).collect();
    }
    let pairs = text.trim_matches(['{', '}']).split(',').map(str::trim).filter(|pair| !pair.is_empty());
    let split = |pair: &str| pair.split_once(['=', ':']).map(|(key, value)| (key.trim().into(), value.trim().into()));
    pairs.map(split).collect::<Option<_>>().ok_or_else(|| "must be key=value, ... or a JSON object".to_owned())
}

/// Checks that a pair can be written as `key=value`, the form in which instances report their failure domains.
pub(crate) fn pair(key: String, value: String) -> Result<(String, String), String> {
    if key.is_empty() || key.contains([',', '=', ':']) || value.contains(',') {
        return Err(format!("\"{key}\" must be a name without ',', '=' or ':', with a value without ','"));
    }
    Ok((key, value))
}
