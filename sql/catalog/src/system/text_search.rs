//! The text search catalogs, which list the built-in parser, templates, dictionaries and configurations.

use cairn_sql_types::Datum;
use cairn_sql_types::text_search::dictionary::{LANGUAGES, Language};
use cairn_sql_types::text_search::parser::{self, TOKEN_TYPES};

use super::{columns as c, relation};
use crate::schema::{Oid, SystemRelation};
use crate::snapshot::Catalog;

const NAMESPACE: Datum = Datum::Oid(Oid::PG_CATALOG.0);

/// The bootstrap superuser.
const OWNER: Datum = Datum::Oid(10);

const SIMPLE_TEMPLATE: u32 = 3727;
const SNOWBALL_TEMPLATE: u32 = 13150;

/// The relations of this module.
pub(super) static RELATIONS: &[SystemRelation] = &[
    relation(c::PG_TS_CONFIG, configurations),
    relation(c::PG_TS_CONFIG_MAP, mappings),
    relation(c::PG_TS_DICT, dictionaries),
    relation(c::PG_TS_PARSER, parsers),
    relation(c::PG_TS_TEMPLATE, templates),
];

fn configurations(_: &Catalog) -> Vec<Vec<Datum>> {
    let row =
        |own: &Language| vec![Datum::Oid(own.config), Datum::text(own.name), NAMESPACE, OWNER, Datum::Oid(parser::OID)];
    LANGUAGES.iter().map(row).collect()
}

fn mappings(_: &Catalog) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for language in &LANGUAGES {
        rows.extend(TOKEN_TYPES.iter().filter_map(|&(ty, ..)| {
            let dictionary = Datum::Oid(language.dictionary_for(ty)?.dictionary);
            Some(vec![Datum::Oid(language.config), Datum::Int4(ty as i32), Datum::Int4(1), dictionary])
        }));
    }
    rows
}

fn dictionaries(_: &Catalog) -> Vec<Vec<Datum>> {
    let row = |own: &Language| {
        let options = own.dictionary_options();
        let template = Datum::Oid(if options.is_some() { SNOWBALL_TEMPLATE } else { SIMPLE_TEMPLATE });
        let name = Datum::text(own.dictionary_name());
        vec![Datum::Oid(own.dictionary), name, NAMESPACE, OWNER, template, options.map_or(Datum::Null, Datum::text)]
    };
    LANGUAGES.iter().map(row).collect()
}

/// Builds the row of a parser or a template, which ends with its support functions.
fn with_functions(oid: u32, name: &str, functions: impl Iterator<Item = u32>) -> Vec<Datum> {
    [Datum::Oid(oid), Datum::text(name), NAMESPACE].into_iter().chain(functions.map(Datum::Oid)).collect()
}

fn parsers(_: &Catalog) -> Vec<Vec<Datum>> {
    vec![with_functions(parser::OID, "default", 3717..=3721)]
}

fn templates(_: &Catalog) -> Vec<Vec<Datum>> {
    vec![
        with_functions(SIMPLE_TEMPLATE, "simple", 3725..=3726),
        with_functions(SNOWBALL_TEMPLATE, "snowball", 13148..=13149),
    ]
}

/// Returns whether `pg_ts_config_is_visible` or a related function has an object with this OID.
pub(crate) fn exists(catalog: &Catalog, function: &str, oid: Oid) -> bool {
    let rows = match function {
        "pg_ts_config_is_visible" => configurations(catalog),
        "pg_ts_dict_is_visible" => dictionaries(catalog),
        "pg_ts_parser_is_visible" => parsers(catalog),
        _ => templates(catalog),
    };
    rows.iter().any(|row| matches!(row[0], Datum::Oid(own) if own == oid.0))
}
