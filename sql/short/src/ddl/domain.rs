//! Validation of existing column values against their domain.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Check, Oid, Table};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::marked;
use cairn_sql_types::{SqlError, SqlState};

use super::{DataContext, ScanPosition, Step, check_rows};
use crate::api::Stop;

/// Raises 23514 or 23502 if a value of the column violates its domain. `altered` selects the messages of ALTER DOMAIN.
pub(super) fn check_domain(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    column: usize,
    altered: bool,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let definition = &table.columns[column];
    let Some(domain) = definition.domain else { return Ok(Step::Done) };
    // The condition is always true. It only serves to evaluate the cast to the domain, which raises the error.
    let name = quote_ident(&definition.name);
    let domain = match domain.element() {
        Some(element) => format!("{}[]", marked(element)),
        None => marked(domain),
    };
    let check = Check {
        oid: Oid(0),
        name: "".into(),
        expression: format!("(({name})::{domain} IS NULL) OR true").into(),
        not_valid: false,
        no_inherit: false,
    };
    let step = check_rows(data, table, &check, place);
    let Err(Stop::Error(error)) = &step else { return step };
    let what = match error.state() {
        SqlState::CHECK_VIOLATION => "values that violate the new constraint",
        SqlState::NOT_NULL_VIOLATION => "null values",
        _ => return step,
    };
    if !altered {
        return step;
    }
    let message = format!("column \"{}\" of table \"{}\" contains {what}", definition.name, table.name);
    Err(Stop::Error(SqlError::new(error.state(), message)))
}
