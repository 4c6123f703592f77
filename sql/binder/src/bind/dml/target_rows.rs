//! The clauses that UPDATE and DELETE share: the target table, FROM or USING, and WHERE.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::updatable_view::{WriteTarget, resolve_write_target};
use crate::bind::expr::bind_condition;
use crate::bind::from::{bind_from, check_duplicate_names};
use crate::bind::{Binder, Clause};
use crate::tree::{Expr, FromItem, RelId};
use cairn_sql_parser::ast::{self, Alias, Name, ObjectName, TableRef};

/// The rows that an UPDATE or a DELETE changes.
pub(crate) struct TargetRows {
    pub(crate) table: Arc<Table>,
    /// The relation that represents the old row.
    pub(crate) rel: RelId,
    /// The target as the statement names it, which may be a view.
    pub(crate) written: WriteTarget,
    /// The target's alias, or its name.
    pub(crate) alias: Arc<str>,
    /// FROM of an UPDATE, USING of a DELETE. For a view with an INSTEAD OF trigger, the view itself comes first.
    pub(crate) others: Vec<FromItem>,
    /// The WHERE condition, combined with those of any views.
    pub(crate) filter: Option<Expr>,
}

/// Binds the target, FROM or USING, and WHERE. `verb` is `update` or `delete from`.
pub(super) fn bind_target_rows(
    binder: &mut Binder<'_>,
    verb: &str,
    name: &ObjectName,
    alias: Option<&Name>,
    others: &[TableRef],
    filter: Option<&ast::Expr>,
) -> Result<TargetRows, SqlError> {
    let mut written = resolve_write_target(binder, name, verb)?;
    let alias = alias.map(|name| Alias { name: name.clone(), columns: Vec::new() });
    let target = written.scope(binder, alias.as_ref())?;
    let alias = target.name.clone().unwrap_or_else(|| written.table.name.clone());
    let mut others = bind_from(binder, others)?;
    check_duplicate_names(std::slice::from_ref(&target), &binder.level().items)?;
    binder.level().items.insert(0, target);
    let filter = match filter {
        Some(filter) => Some(binder.in_clause(Clause::Where, |binder| bind_condition(binder, filter, "WHERE"))?),
        None => None,
    };
    let no_rows =
        (name.only && written.table.is_partitioned()).then(|| Expr::Const(Datum::Bool(false), TypeId::BOOL.into()));
    let filter = written.filter(no_rows.or(filter));
    others.splice(..0, written.view.as_mut().and_then(|view| view.old_rows.take()));
    Ok(TargetRows { table: written.table.clone(), rel: written.rel, written, alias, others, filter })
}
