//! Index storage parameters. They are validated as in PostgreSQL, stored and shown, but have no effect.

use cairn_sql_catalog::schema::{Index, Method, Table};
use cairn_sql_types::{SqlError, SqlState, TypeId};

use cairn_sql_parser::ast::Name;
use cairn_sql_parser::ast::ddl::KeyOptions;

/// The valid values of a parameter.
enum OptionType {
    Boolean,
    /// An inclusive range.
    Integer(i64, i64),
    Word(&'static [&'static str]),
}

/// Returns whether the name is one of `col1` to `col32`, the bits per column of a bloom index.
fn is_bloom_column(name: &str) -> bool {
    name.strip_prefix("col").is_some_and(|number| (1..=32).any(|own: u32| own.to_string() == number))
}

fn option_type(method: Method, name: &str) -> Option<OptionType> {
    Some(match (method, name) {
        (Method::Btree | Method::Hash | Method::Gist | Method::Spgist, "fillfactor") => OptionType::Integer(10, 100),
        (Method::Btree, "deduplicate_items") | (Method::Gin, "fastupdate") | (Method::Brin, "autosummarize") => {
            OptionType::Boolean
        }
        (Method::Gin, "gin_pending_list_limit") => OptionType::Integer(64, i64::from(i32::MAX)),
        (Method::Brin, "pages_per_range") => OptionType::Integer(1, 131_072),
        (Method::Bloom, "length") => OptionType::Integer(1, 4096),
        (Method::Bloom, name) if is_bloom_column(name) => OptionType::Integer(1, 4095),
        (Method::Hnsw, "m") => OptionType::Integer(2, 100),
        (Method::Hnsw, "ef_construction") => OptionType::Integer(4, 1000),
        (Method::Ivfflat, "lists") => OptionType::Integer(1, 32_768),
        (Method::Gist, "buffering") => OptionType::Word(&["on", "off", "auto"]),
        _ => return None,
    })
}

/// Validates the tablespace and storage parameters of a new index, and returns the parameters.
pub(super) fn bind_index_options(method: Method, options: &KeyOptions) -> Result<Vec<(String, String)>, SqlError> {
    if let Some(space) = &options.tablespace {
        check_tablespace(space)?;
    }
    merge_index_options(method, Vec::new(), &options.storage)
}

/// Applies pgvector's limits to an `hnsw` or `ivfflat` index, so that PostgreSQL can restore a dump of it.
pub(super) fn check_vector_index(index: &Index, table: &Table) -> Result<(), SqlError> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    for key in index.columns.iter().map(|column| column.ty(table)) {
        let most = match key.id {
            _ if key.modifier < 0 => return invalid("column does not have dimensions"),
            TypeId::VECTOR => 2000,
            TypeId::HALFVEC => 4000,
            TypeId::BIT => 64_000,
            _ => continue,
        };
        if key.modifier > most {
            let message = format!("column cannot have more than {most} dimensions for {} index", index.method.name());
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
    }
    let option = |name: &str| index.options.iter().find(|(own, _)| own == name)?.1.parse::<i64>().ok();
    match option("ef_construction").unwrap_or(64) < 2 * option("m").unwrap_or(16) {
        true => invalid("ef_construction must be greater than or equal to 2 * m"),
        false => Ok(()),
    }
}

/// Raises 42704 for any tablespace other than `pg_default`.
pub(super) fn check_tablespace(name: &Name) -> Result<(), SqlError> {
    if &*name.text == "pg_default" {
        return Ok(());
    }
    Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("tablespace \"{}\" does not exist", name.text)))
}

/// Validates the parameters in `new` and merges them into `known`.
pub(super) fn merge_index_options(
    method: Method,
    mut known: Vec<(String, String)>,
    new: &[(Name, Option<String>)],
) -> Result<Vec<(String, String)>, SqlError> {
    let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    for (at, (name, value)) in new.iter().enumerate() {
        let name = name.text.to_lowercase();
        let Some(takes) = option_type(method, &name) else {
            return invalid(format!("unrecognized parameter \"{name}\""));
        };
        if new[..at].iter().any(|(other, _)| other.text.to_lowercase() == name) {
            return invalid(format!("parameter \"{name}\" specified more than once"));
        }
        let value = value.as_deref().unwrap_or("true");
        match takes {
            OptionType::Boolean if !is_boolean(value) => {
                return invalid(format!("invalid value for boolean option \"{name}\": {value}"));
            }
            OptionType::Integer(least, most) => match value.parse::<i64>() {
                Err(_) => return invalid(format!("invalid value for integer option \"{name}\": {value}")),
                Ok(number) if !(least..=most).contains(&number) => {
                    let message = format!("value {value} out of bounds for option \"{name}\"");
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                        .detail(format!("Valid values are between \"{least}\" and \"{most}\".")));
                }
                Ok(_) => {}
            },
            OptionType::Word(words) if !words.contains(&value) => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("invalid value for enum option \"{name}\": {value}"),
                )
                .detail("Valid values are \"on\", \"off\", and \"auto\"."));
            }
            OptionType::Boolean | OptionType::Word(_) => {}
        }
        known.retain(|(own, _)| *own != name);
        known.push((name, value.to_owned()));
    }
    Ok(known)
}

fn is_boolean(value: &str) -> bool {
    matches!(value.to_lowercase().as_str(), "true" | "false" | "on" | "off" | "yes" | "no" | "1" | "0")
}
