//! WHEN conditions that only compare settings, with which a session switches a trigger off. The writer tests them
//! itself, which saves suspending the statement for each row.

use std::sync::Arc;

use cairn_sql_binder::tree::Expr;
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::routine::called_routines;
use cairn_sql_catalog::schema::{Check, Table};
use cairn_sql_catalog::trigger::Trigger;
use cairn_sql_types::TypeId;
use cairn_sql_types::kernel::Volatility;

use crate::catalog_context;
use crate::eval::{Code, compile};

/// Returns such conditions of the table's AFTER ROW triggers, by the trigger's OID.
pub(super) fn of(table: &Arc<Table>, catalog: &Catalog) -> Vec<(u32, Code)> {
    let after_row = table.triggers.iter().filter(|trigger| trigger.row && !trigger.before);
    after_row.filter_map(|trigger| Some((trigger.oid, compile_switch(trigger, table, catalog)?))).collect()
}

fn compile_switch(trigger: &Trigger, table: &Arc<Table>, catalog: &Catalog) -> Option<Code> {
    let text = trigger.condition.as_deref().filter(|text| called_routines(text).next().is_none())?;
    // A condition that mentions OLD or NEW does not bind as a CHECK constraint.
    let check =
        Check { oid: trigger.oid(), name: "".into(), expression: text.into(), not_valid: false, no_inherit: false };
    let settings = BindSettings::default();
    let bound = catalog_context::with(catalog, |context| {
        Binder::new(catalog, &settings, context, Vec::new()).table_check(table, &check)
    });
    let condition = bound.ok()?.1.expr;
    // Values of other types can depend on the session's formats or on its role.
    let needs_session = |part: &Expr| {
        ![TypeId::TEXT, TypeId::BOOL].contains(&part.ty().id)
            || matches!(part, Expr::Call { function, .. }
                if function.volatility != Volatility::Immutable && function.name != "current_setting")
    };
    if condition.any(needs_session) || !condition.columns().is_empty() { None } else { compile(&condition, None).ok() }
}
