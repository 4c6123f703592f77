//! PostgreSQL's remaining settings, most of which have no effect in Cairn. They are read once from `others.tsv`, whose
//! header describes its fields.

use std::sync::OnceLock;

use rustc_hash::FxHashMap;

use crate::settings::number::Unit;
use crate::settings::table::{Definition, Kind};

struct Others {
    definitions: Vec<Definition>,
    names: FxHashMap<String, usize>,
    /// Names of the settings with the mark `N`.
    with_notice: Vec<&'static str>,
}

fn others() -> &'static Others {
    static OTHERS: OnceLock<Others> = OnceLock::new();
    OTHERS.get_or_init(|| {
        let lines = include_str!("others.tsv").lines().filter(|line| !line.starts_with('#'));
        let definitions: Vec<Definition> = lines.clone().map(read).collect();
        let has_notice = |line: &&str| line.split('\t').nth(1).is_some_and(|marks| marks.contains('N'));
        let with_notice = lines.filter(has_notice).filter_map(|line| line.split('\t').next()).collect();
        let names = definitions.iter().enumerate().map(|(at, definition)| (definition.name.to_lowercase(), at));
        Others { names: names.collect(), definitions, with_notice }
    })
}

/// Returns all settings of the file.
pub(crate) fn all() -> &'static [Definition] {
    &others().definitions
}

/// Finds a setting by its lower-case name.
pub(crate) fn named(name: &str) -> Option<&'static Definition> {
    let others = others();
    others.names.get(name).map(|at| &others.definitions[*at])
}

/// Finds a setting by its lower-case name, if changing it sends a notice that it has no effect.
pub(crate) fn with_notice(name: &str) -> Option<&'static Definition> {
    named(name).filter(|definition| others().with_notice.contains(&definition.name))
}

fn read(line: &'static str) -> Definition {
    let fields: Vec<&'static str> = line.split('\t').collect();
    let [name, marks, context, kind, unit, min, max, words, default, category, description] = fields[..] else {
        panic!("others.tsv has a line with {} fields", fields.len());
    };
    let unit = (!unit.is_empty()).then(|| Unit::named(unit).expect("the table names units that exist"));
    let whole = |text: &str| text.parse().expect("the table has the range of whole numbers");
    let number = |text: &str| text.parse().expect("the table has the range of numbers");
    Definition {
        name,
        default,
        kind: match kind {
            "bool" => Kind::Bool,
            "integer" => Kind::Counted(unit, whole(min), whole(max)),
            "real" => Kind::Real(unit, number(min), number(max)),
            "enum" => Kind::Words(words.split('|').collect()),
            _ => Kind::Text,
        },
        reported: false,
        hidden: marks.contains('H'),
        only_default: marks.contains('='),
        context,
        category,
        description,
    }
}
