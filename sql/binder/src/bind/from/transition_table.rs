//! The transition tables of a trigger. They are bound as a function scan over rows that the session holds.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Column, Table};
use cairn_sql_parser::ast::{Alias, ObjectName};
use cairn_sql_types::functions::procedure::{RESULT_ROWS, TRANSITION_ROWS};
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::user::Attribute;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::make_scope_item;
use crate::bind::Binder;
use crate::bind::expr::user_types::attribute_of;
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::tree::{Expr, FromItem};

/// Resolves the name of a transition table. Returns the trigger's table, and whether the name is that of NEW TABLE. The
/// views and inlined functions that a statement uses do not see these names.
pub(crate) fn find_transition_table(binder: &Binder<'_>, name: &ObjectName) -> Option<(Arc<Table>, bool)> {
    let (trigger, table) = binder.settings.transition_tables.as_ref()?;
    let is_visible = name.parts.len() == 1
        && binder.view_bindings.is_none()
        && binder.view_edits.is_none()
        && binder.parameter_level.is_none();
    let is_new = trigger.new_table.as_deref() == Some(name.last());
    (is_visible && (is_new || trigger.old_table.as_deref() == Some(name.last()))).then(|| (table.clone(), is_new))
}

/// Binds a reference to a transition table. Returns `None` if none has this name.
pub(super) fn bind_transition_table(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    alias: Option<&Alias>,
) -> Result<Option<(FromItem, ScopeItem)>, SqlError> {
    let Some((table, is_new)) = find_transition_table(binder, name) else { return Ok(None) };
    binder.flags.on_core = true;
    binder.record_volatility(Volatility::Stable);
    let (rel, ty) = (binder.new_rel(), Type::plain(table.row_type()));
    let rows = Expr::Call {
        function: &TRANSITION_ROWS,
        args: vec![Expr::Const(Datum::Bool(is_new), Type::plain(TypeId::BOOL))],
        ty: Type::plain(TypeId::RECORD.array().unwrap_or(TypeId::RECORD)),
    };
    let column = |(at, (_, column)): (usize, (usize, &Column))| {
        let attribute =
            Attribute { name: column.name.clone(), ty: binder.catalog.column_type(column), domain: column.domain };
        ScopeColumn { expr: attribute_of(Expr::Column(rel, 0, ty), at, &attribute), name: attribute.name, source: None }
    };
    let columns = table.live_columns().enumerate().map(column).collect();
    let scope = make_scope_item(binder, rel, &Arc::from(name.last()), None, columns, alias)?;
    let calls = vec![Expr::SetCall { function: &RESULT_ROWS, args: vec![rows], ty }];
    Ok(Some((FromItem::Function { rel, calls, columns: vec![ty], ordinality: false, lateral: false }, scope)))
}
