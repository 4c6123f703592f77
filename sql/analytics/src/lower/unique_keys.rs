//! Keeps semi-joins and anti-joins linear. DataFusion's hash join visits every pair of rows with equal keys, although
//! these joins need only one, so the keys of one side must be distinct.

use std::any::Any;

use cairn_sql_types::SqlError;
use datafusion::common::{Column, JoinType};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};

use super::build::aggregate;
use crate::leaf::Leaf;
use crate::leaf::source::Source;

/// Returns the right input of such a join without duplicate keys, unless either input is known to have none.
pub(super) fn without_repeated_matches(
    left: &LogicalPlan,
    right: LogicalPlan,
    keys: &(Vec<Column>, Vec<Column>),
) -> Result<LogicalPlan, SqlError> {
    if keys.1.is_empty() || is_unique(left, &keys.0) || is_unique(&right, &keys.1) {
        return Ok(right);
    }
    let first_uses = keys.1.iter().enumerate().filter(|(at, key)| !keys.1[..*at].contains(key));
    aggregate(right, first_uses.map(|(_, key)| Expr::Column(key.clone())).collect(), Vec::new())
}

/// Returns whether no two rows of a plan are equal in these columns, unless one is NULL. Only speed depends on it.
fn is_unique(plan: &LogicalPlan, columns: &[Column]) -> bool {
    let is_listed = |name: &str| columns.iter().any(|column| column.name == name);
    match plan {
        LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Limit(_) => is_unique(plan.inputs()[0], columns),
        LogicalPlan::Join(join) => {
            matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti) && is_unique(&join.left, columns)
        }
        LogicalPlan::Projection(projection) => {
            let outputs = projection.expr.iter().zip(projection.schema.fields());
            let sources = outputs.filter(|(_, field)| is_listed(field.name())).filter_map(|(expr, _)| source_of(expr));
            is_unique(&projection.input, &sources.cloned().collect::<Vec<_>>())
        }
        LogicalPlan::Aggregate(groups) => {
            let is_plain = !groups.group_expr.iter().any(|key| matches!(key, Expr::GroupingSet(_)));
            is_plain && groups.schema.fields().iter().take(groups.group_expr.len()).all(|key| is_listed(key.name()))
        }
        LogicalPlan::TableScan(scan) => has_table_key(scan, &is_listed),
        _ => false,
    }
}

/// Returns the column that an expression renames or widens.
fn source_of(expr: &Expr) -> Option<&Column> {
    match expr {
        Expr::Column(column) => Some(column),
        Expr::Alias(alias) => source_of(&alias.expr),
        Expr::Cast(cast) => source_of(&cast.expr),
        _ => None,
    }
}

/// Returns whether the listed columns of a scan include a unique key of its table.
fn has_table_key(scan: &TableScan, is_listed: &dyn Fn(&str) -> bool) -> bool {
    let Ok(provider) = source_as_provider(&scan.source) else { return false };
    let any: &dyn Any = &*provider;
    let Some(Leaf { source: Source::Table(table), .. }) = any.downcast_ref() else { return false };
    let schema = provider.schema();
    let has = |key: &[usize]| !key.is_empty() && key.iter().all(|column| is_listed(schema.field(*column).name()));
    has(table.primary_key()) || table.indexes.iter().filter_map(|index| index.key()).any(|key| has(&key))
}
