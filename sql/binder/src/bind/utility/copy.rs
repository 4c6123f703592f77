//! COPY: the source or target, the column list and the format options.

use std::sync::Arc;

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::role::{READ_SERVER_FILES, WRITE_SERVER_FILES};
use cairn_sql_catalog::schema::{Column, Relation, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::{SqlError, SqlState};

use crate::bind::access::{check_columns, check_file_access};
use crate::bind::ddl::constraints::first_subquery_pos;
use crate::bind::defaults::{bind_row_condition, unaliased_table_scope};
use crate::bind::dml::{resolve_target_table, table_column};
use crate::bind::namespace::{find_relation, resolve_table};
use crate::bind::query::bind_query;
use crate::bind::{Binder, Clause, error_at};
use crate::utility::{Copy, CopyFormat, CopySource};
use cairn_sql_parser::ast::ddl::{Copy as CopySyntax, CopyOption};
use cairn_sql_parser::ast::{Body, Name, ObjectName};
use cairn_sql_parser::utility::SkipInvalid;

pub(super) fn bind_copy(binder: &mut Binder<'_>, syntax: &CopySyntax) -> Result<Copy, SqlError> {
    let file: Option<Arc<str>> = syntax.file.as_deref().map(Arc::from);
    match syntax.from {
        _ if file.is_none() => {}
        true => check_file_access(binder, READ_SERVER_FILES, "COPY from a file")?,
        false => check_file_access(binder, WRITE_SERVER_FILES, "COPY to a file")?,
    }
    let source = match (&syntax.table, &syntax.query) {
        (Some(name), _) => {
            let table = match syntax.from {
                true if let Some(relation @ Relation::View(view)) = find_relation(binder, name)?
                    && view.has_instead_trigger(Event::Insert) =>
                {
                    check_columns(binder, relation, Privileges::INSERT, &[])?;
                    let table = view.as_table();
                    binder.flags.read_only = false;
                    table
                }
                // Execution admits this, and generated columns, only while a saved database is loaded.
                true if let Some(Relation::Table(table)) = find_relation(binder, name)?
                    && table.materialized().is_some() =>
                {
                    let table = table.clone();
                    binder.flags.read_only = false;
                    binder.record_table_use(table.oid, true);
                    table
                }
                true => {
                    binder.flags.read_only = false;
                    if let Some(relation) = find_relation(binder, name)? {
                        check_columns(binder, relation, Privileges::INSERT, &[])?;
                    }
                    let hint = "To enable copying to a view, provide an INSTEAD OF INSERT trigger.";
                    resolve_target_table(binder, name, "copy to").map_err(cairn_sql_parser::position::strip).map_err(
                        |mut error| {
                            if error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE {
                                error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, error.fields().message.clone())
                                    .hint(hint);
                            }
                            error
                        },
                    )?
                }
                false => {
                    let table = copied_table(binder, name)?;

                    binder.record_table_use(table.oid, false);
                    table
                }
            };
            let columns = copied_columns(&table, &syntax.columns)?;
            let wanted = if syntax.from { Privileges::INSERT } else { Privileges::SELECT };
            find_relation(binder, name)?
                .map(|relation| check_columns(binder, relation, wanted, &columns))
                .transpose()?;
            // COPY TO runs a SELECT, which applies the policies.
            if crate::bind::row_security::has_row_security(binder, &table)? && syntax.from {
                let error = SqlError::unsupported_message("COPY FROM not supported with row-level security");
                return Err(error.hint("Use INSERT statements instead."));
            }
            CopySource::Table(table, columns)
        }
        (None, Some(query)) if matches!(&query.body, Body::Select(select) if select.into.is_some()) => {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "COPY (SELECT INTO) is not supported"));
        }
        (None, Some(query)) => CopySource::Query(Box::new(bind_query(binder, query)?)),
        (None, None) => return Err(SqlError::internal("COPY has neither a table nor a query")),
    };
    let format = copy_format(syntax, &source)?;
    let filter = match (&syntax.filter, &source) {
        (Some(filter), CopySource::Table(table, _)) => {
            let rel = binder.new_rel();
            let scope = unaliased_table_scope(binder, table, rel)?;
            let condition = bind_row_condition(binder, filter, scope, Clause::CopyWhere, "WHERE")?;
            if condition.any(|part| part.is_subquery()) {
                let message = "cannot use subquery in COPY FROM WHERE condition";
                return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, first_subquery_pos(filter)));
            }
            let mut used = condition.columns().into_iter().filter_map(|(_, at, _)| table.columns.get(at));
            if let Some(column) = used.find(|column| column.generated) {
                let message = "generated columns are not supported in COPY FROM WHERE conditions";
                return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                    .detail(format!("Column \"{}\" is a generated column.", column.name)));
            }
            Some((rel, condition))
        }
        _ => None,
    };
    let names_columns = !syntax.columns.is_empty();
    Ok(Copy { source, names_columns, from: syntax.from, file, format, filter })
}

fn copied_table(binder: &Binder<'_>, name: &ObjectName) -> Result<Arc<Table>, SqlError> {
    if let Some(Relation::View(view)) = find_relation(binder, name)? {
        let message = format!("cannot copy from view \"{}\"", view.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).hint("Try the COPY (SELECT ...) TO variant."));
    }
    resolve_table(binder, name).map_err(cairn_sql_parser::position::strip)
}

fn copied_columns(table: &Table, names: &[Name]) -> Result<Vec<usize>, SqlError> {
    if names.is_empty() {
        let plain = |(index, column): (usize, &Column)| (!column.generated).then_some(index);
        return Ok(table.live_columns().filter_map(plain).collect());
    }
    let mut columns = Vec::with_capacity(names.len());
    for name in names {
        let index = table_column(table, name).map_err(cairn_sql_parser::position::strip)?;
        if columns.contains(&index) {
            let message = format!("column \"{}\" specified more than once", name.text);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        columns.push(index);
    }
    Ok(columns)
}

/// The options as written, before defaults apply.
#[derive(Default)]
struct CopyOptions {
    csv: Option<bool>,
    binary: bool,
    parquet: bool,
    delimiter: Option<String>,
    null: Option<String>,
    header: Option<(bool, bool)>,
    quote: Option<String>,
    escape: Option<String>,
    force_quote: Option<Vec<usize>>,
    force_not_null: Option<Vec<usize>>,
    force_null: Option<Vec<usize>>,
    freeze: Option<bool>,
    on_error: Option<String>,
    verbosity: Option<String>,
    reject_limit: Option<u64>,
    encoding: Option<Encoding>,
}

fn copy_format(syntax: &CopySyntax, source: &CopySource) -> Result<CopyFormat, SqlError> {
    let mut given = CopyOptions::default();
    for option in &syntax.options {
        apply_option(option, &mut given, source)?;
    }
    if given.binary || given.parquet {
        let mode = if given.binary { "BINARY" } else { "PARQUET" };
        let header = given.header.is_some_and(|(on, _)| on);
        for (present, what, state) in [
            (given.delimiter.is_some(), "DELIMITER", SqlState::SYNTAX_ERROR),
            (given.null.is_some(), "NULL", SqlState::SYNTAX_ERROR),
            (header, "HEADER", SqlState::FEATURE_NOT_SUPPORTED),
            (given.encoding.is_some() && given.parquet, "ENCODING", SqlState::FEATURE_NOT_SUPPORTED),
        ] {
            if present {
                return Err(SqlError::new(state, format!("cannot specify {what} in {mode} mode")));
            }
        }
    }
    if given.parquet && syntax.from && syntax.file.is_none() {
        let hint = "Put the file on the server and use COPY ... FROM 'file'.";
        return Err(SqlError::unsupported("COPY FROM STDIN with FORMAT parquet")
            .detail("Reading Parquet requires random access.")
            .hint(hint));
    }
    let csv = given.csv.unwrap_or(false);
    let only_csv = |present: bool, what: &str| match present && !csv {
        true => Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("COPY {what} available only in CSV mode"))),
        false => Ok(()),
    };
    only_csv(given.quote.is_some(), "quote")?;
    only_csv(given.escape.is_some(), "escape")?;
    only_csv(given.force_quote.is_some(), "force quote")?;
    only_csv(given.force_not_null.is_some(), "force not null")?;
    only_csv(given.force_null.is_some(), "force null")?;
    let only_one_way = |present: bool, wants_from: bool, what: &str| match present && syntax.from != wants_from {
        true => {
            let way = if wants_from { "COPY FROM" } else { "COPY TO" };
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("COPY {what} only available using {way}")))
        }
        false => Ok(()),
    };
    only_one_way(given.force_quote.is_some(), false, "force quote")?;
    only_one_way(given.force_not_null.is_some(), true, "force not null")?;
    only_one_way(given.force_null.is_some(), true, "force null")?;
    if given.freeze == Some(true) && !syntax.from {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "COPY freeze only available using COPY FROM"));
    }
    let mut format = if csv { CopyFormat::csv() } else { CopyFormat::text() };
    (format.binary, format.parquet) = (given.binary, given.parquet);
    format.on_error = skip_invalid(&given, syntax.from)?;
    format.encoding = given.encoding;
    if let Some(delimiter) = &given.delimiter {
        format.delimiter = one_byte(delimiter, "delimiter")?;
    }
    if let Some(null) = given.null {
        format.null = null;
    }
    if let Some(quote) = &given.quote {
        format.quote = one_byte(quote, "quote")?;
    }
    format.escape = match &given.escape {
        Some(escape) => one_byte(escape, "escape")?,
        None => format.quote,
    };
    check_characters(csv, format.delimiter, &format.null, format.quote)?;
    (format.header, format.header_match) = given.header.unwrap_or((false, false));
    if format.header_match && !syntax.from {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot use \"match\" with HEADER in COPY TO"));
    }
    format.force_quote = given.force_quote.unwrap_or_default();
    format.force_not_null = given.force_not_null.unwrap_or_default();
    format.force_null = given.force_null.unwrap_or_default();
    Ok(format)
}

fn skip_invalid(given: &CopyOptions, is_input: bool) -> Result<Option<SkipInvalid>, SqlError> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    let mut skip = SkipInvalid::default();
    skip.limit = given.reject_limit;
    match given.verbosity.as_deref() {
        None | Some("default") => {}
        Some("silent") => skip.is_silent = true,
        Some("verbose") => skip.is_verbose = true,
        Some(other) => return invalid(&format!("COPY LOG_VERBOSITY \"{other}\" not recognized")),
    }
    match given.on_error.as_deref() {
        Some(_) if !is_input => invalid("COPY ON_ERROR cannot be used with COPY TO"),
        Some("ignore") if given.binary || given.parquet => {
            Err(SqlError::new(SqlState::SYNTAX_ERROR, "only ON_ERROR STOP is allowed in BINARY mode"))
        }
        Some("ignore") => Ok(Some(skip)),
        None | Some("stop") if skip.limit.is_some() => {
            invalid("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE")
        }
        None | Some("stop") => Ok(None),
        Some(other) => invalid(&format!("COPY ON_ERROR \"{other}\" not recognized")),
    }
}

fn apply_option(option: &CopyOption, given: &mut CopyOptions, source: &CopySource) -> Result<(), SqlError> {
    let text = || {
        option.value.clone().ok_or_else(|| {
            error_at(SqlState::SYNTAX_ERROR, format!("{} requires a parameter", option.name), option.pos)
        })
    };
    let clash = || error_at(SqlState::SYNTAX_ERROR, "conflicting or redundant options", option.pos);
    let repeated = match &*option.name {
        "format" => {
            let csv = match text()?.as_str() {
                "csv" => true,
                "text" => false,
                "binary" => {
                    given.binary = true;
                    false
                }
                "parquet" => {
                    given.parquet = true;
                    false
                }
                other => {
                    let message = format!("COPY format \"{other}\" not recognized");
                    return Err(error_at(SqlState::INVALID_PARAMETER_VALUE, message, option.pos));
                }
            };
            given.csv.replace(csv).is_some()
        }
        "delimiter" => given.delimiter.replace(text()?).is_some(),
        "null" => given.null.replace(text()?).is_some(),
        "quote" => given.quote.replace(text()?).is_some(),
        "escape" => given.escape.replace(text()?).is_some(),
        "header" => {
            let matches = option.value.as_deref() == Some("match");
            let wanted = || {
                let message = "header requires a Boolean value or \"match\"";
                SqlError::new(SqlState::SYNTAX_ERROR, message)
            };
            let on = matches || boolean_option(option).map_err(|_| wanted())?;
            given.header.replace((on, matches)).is_some()
        }
        // FREEZE is accepted and has no effect on visibility.
        "freeze" => given.freeze.replace(boolean_option(option)?).is_some(),
        "encoding" => {
            let name = text()?;
            let encoding = Encoding::named(&name).ok_or_else(|| {
                let message = "argument to option \"encoding\" must be a valid encoding name";
                error_at(SqlState::INVALID_PARAMETER_VALUE, message, option.pos)
            })?;
            if !encoding.is_supported() {
                return Err(SqlError::unsupported(format!("COPY in encoding {}", encoding.name())).at(option.pos + 1));
            }
            given.encoding.replace(encoding).is_some()
        }
        "on_error" => given.on_error.replace(text()?.to_lowercase()).is_some(),
        "log_verbosity" => given.verbosity.replace(text()?.to_lowercase()).is_some(),
        "reject_limit" => {
            let text = text()?;
            let limit = text.parse().ok().filter(|limit: &u64| *limit > 0).ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("REJECT_LIMIT ({text}) must be greater than zero"),
                )
            })?;
            given.reject_limit.replace(limit).is_some()
        }
        "default" => return Err(SqlError::unsupported("the DEFAULT option of COPY").at(option.pos + 1)),
        "force_quote" => given.force_quote.replace(option_columns(option, source)?).is_some(),
        "force_not_null" => given.force_not_null.replace(option_columns(option, source)?).is_some(),
        "force_null" => given.force_null.replace(option_columns(option, source)?).is_some(),
        other => {
            return Err(error_at(SqlState::SYNTAX_ERROR, format!("option \"{other}\" not recognized"), option.pos));
        }
    };
    if repeated { Err(clash()) } else { Ok(()) }
}

fn boolean_option(option: &CopyOption) -> Result<bool, SqlError> {
    match option.value.as_deref() {
        None | Some("true" | "on" | "1") => Ok(true),
        Some("false" | "off" | "0") => Ok(false),
        Some(_) => {
            Err(error_at(SqlState::SYNTAX_ERROR, format!("{} requires a Boolean value", option.name), option.pos))
        }
    }
}

/// Returns the positions of an option's columns in the table or in the query's output.
fn option_columns(option: &CopyOption, source: &CopySource) -> Result<Vec<usize>, SqlError> {
    match source {
        CopySource::Table(table, copied) => {
            if option.star {
                return Ok(copied.clone());
            }
            option
                .columns
                .iter()
                .map(|name| {
                    let index = table_column(table, name).map_err(cairn_sql_parser::position::strip)?;
                    match copied.contains(&index) {
                        true => Ok(index),
                        false => {
                            let message = format!(
                                "{} column \"{}\" not referenced by COPY",
                                option.name.to_uppercase(),
                                name.text
                            );
                            Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message))
                        }
                    }
                })
                .collect()
        }
        CopySource::Query(query) => {
            if option.star {
                return Ok((0..query.columns.len()).collect());
            }
            let position = |name: &Name| query.columns.iter().position(|column| *column.name == *name.text);
            option
                .columns
                .iter()
                .map(|name| {
                    position(name).ok_or_else(|| {
                        SqlError::new(SqlState::UNDEFINED_COLUMN, format!("column \"{}\" does not exist", name.text))
                    })
                })
                .collect()
        }
    }
}

fn one_byte(text: &str, what: &str) -> Result<u8, SqlError> {
    match text.as_bytes() {
        [byte] => Ok(*byte),
        _ => {
            let message = format!("COPY {what} must be a single one-byte character");
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
    }
}

fn check_characters(csv: bool, delimiter: u8, null: &str, quote: u8) -> Result<(), SqlError> {
    let refuse = |message: &str| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    if matches!(delimiter, b'\n' | b'\r') {
        return refuse("COPY delimiter cannot be newline or carriage return");
    }
    if null.contains(['\n', '\r']) {
        return refuse("COPY null representation cannot use newline or carriage return");
    }
    if !csv && b"\\.abcdefghijklmnopqrstuvwxyz0123456789".contains(&delimiter) {
        return refuse(&format!("COPY delimiter cannot be \"{}\"", delimiter as char));
    }
    if csv && delimiter == quote {
        return refuse("COPY delimiter and quote must be different");
    }
    if null.as_bytes().contains(&delimiter) {
        return refuse("COPY delimiter character must not appear in the NULL specification");
    }
    if csv && null.as_bytes().contains(&quote) {
        return refuse("CSV quote character must not appear in the NULL specification");
    }
    Ok(())
}
