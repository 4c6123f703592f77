//! The condition that hides expired rows. It is placed like a policy for SELECT, but needs no security barrier.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_parser::grammar::parse_expression;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;

use super::bind_policy_condition;
use crate::bind::Binder;
use crate::bind::defaults::unaliased_table_scope;
use crate::tree::{Expr, RelId};

/// Binds the condition that the row `rel` has not expired. Returns `None` if the table's rows do not expire.
pub(super) fn bind_not_expired(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    rel: RelId,
) -> Result<Option<Expr>, SqlError> {
    let Some(column) = table.expiry_column() else { return Ok(None) };
    let now = match binder.catalog.expiry_time {
        Some(micros) => format!("'2000-01-01 00:00+00'::pg_catalog.timestamptz + interval '{micros} microseconds'"),
        None => "pg_catalog.now()".to_owned(),
    };
    let text = format!("({} <= {now}) IS NOT TRUE", quote_ident(&table.columns[column].name));
    let (syntax, scope) = (parse_expression(&text)?, unaliased_table_scope(binder, table, rel)?);
    let source = std::mem::replace(&mut binder.source, text.into());
    let outer = (source, binder.variables.take(), binder.conflict_rel.take());
    let bound = bind_policy_condition(binder, &syntax, scope);
    (binder.source, binder.variables, binder.conflict_rel) = outer;
    Ok(Some(bound?.0))
}
