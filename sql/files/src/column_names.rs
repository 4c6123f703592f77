//! Column names from files as SQL identifiers: not empty, unique, without NUL, and at most 63 bytes long.

use std::collections::{HashMap, HashSet};

use cairn_sql_parser::Notice;
use cairn_sql_types::SqlState;
use cairn_sql_types::io::{NAME_BYTES_MAX, truncate_name};

/// `name_too_long`
const NAME_TOO_LONG: SqlState = SqlState::of(b"42622");

/// Returns an identifier for each name, and a notice for each name that was truncated.
///
/// An empty name becomes `column` and its position. A repeated name gets the first free suffix of `_1`, `_2`, ...
pub(crate) fn identifiers<'a>(written: impl Iterator<Item = &'a str> + Clone) -> (Vec<String>, Vec<Notice>) {
    let valid = |(position, name): (usize, &str)| match name {
        "" => format!("column{}", position + 1),
        name => truncate_name(name).replace('\0', "_"),
    };
    let mut names: Vec<String> = written.clone().enumerate().map(valid).collect();
    let mut taken: HashSet<String> = names.iter().cloned().collect();
    // The last suffix that was tried for each name seen so far.
    let mut suffixes: HashMap<String, usize> = HashMap::new();
    for name in &mut names {
        let Some(number) = suffixes.get_mut(name.as_str()) else {
            suffixes.insert(name.clone(), 0);
            continue;
        };
        *name = loop {
            *number += 1;
            let suffix = format!("_{number}");
            let candidate = format!("{}{suffix}", &name[..name.floor_char_boundary(NAME_BYTES_MAX - suffix.len())]);
            if taken.insert(candidate.clone()) {
                break candidate;
            }
        };
    }
    let truncated = written.zip(&names).filter(|(written, _)| written.len() > NAME_BYTES_MAX);
    let notices = truncated.map(|(written, name)| {
        let written = written.replace('\0', "_");
        Notice { state: NAME_TOO_LONG, message: format!("identifier \"{written}\" will be truncated to \"{name}\"") }
    });
    let notices = notices.collect();
    (names, notices)
}
