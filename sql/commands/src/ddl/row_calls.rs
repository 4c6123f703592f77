//! Calls of user-defined functions for the existing rows of a table that ALTER TABLE changes. A DDL task cannot be
//! suspended for a function's statements, so a query makes the calls before or after the tasks.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::AlterTable;
use cairn_sql_binder::tree::{Body, Distinct, Expr, FromItem, OutputColumn, Query, RelId, Select, Target};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::inheritance::is_parent;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::auth::table_owner;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::stages;
use cairn_sql_exec::failure::{Failure, txn_error};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_types::functions::record;
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use crate::capture::computed::use_sent_value;
use crate::ddl::apply::require_all_rows_visible;
use crate::internal::run_internal;

/// Returns the actions with each new column's default replaced by its values, if the default runs statements. A
/// volatile default becomes a list with one value per row, which the task that fills the column reads by row number.
pub(super) async fn evaluate_defaults(
    backend: &mut Backend,
    prepared: &Prepared,
    table: &Arc<Table>,
    actions: &[AlterTable],
    deadline: Option<Instant>,
) -> Result<Vec<AlterTable>, Failure> {
    let mut actions = actions.to_vec();
    for (position, action) in actions.iter_mut().enumerate() {
        let AlterTable::AddColumn { column, exists: false } = action else { continue };
        use_sent_value(backend, position, column)?;
        let Some(default) = column.default_expr.take_if(|default| default.any(Expr::needs_query)) else { continue };
        let ty = default.ty();
        let is_volatile = default
            .any(|part| matches!(part, Expr::Call { function, .. } if function.volatility == Volatility::Volatile));
        if is_volatile && (table.is_partitioned() || is_parent(&backend.catalog(), table.oid)) {
            return Err(SqlError::unsupported(
                "a new column of a partitioned or parent table whose volatile default runs statements",
            )
            .into());
        }
        require_all_rows_visible(backend, table.oid)?;
        // The rows of a remote table get their values when the change is propagated.
        let rows = match is_volatile && !table.clusters.is_empty() {
            true => Vec::new(),
            false => {
                let query = select(default, is_volatile.then_some(table));
                stages::run_distributed_query(backend, query, prepared, &[], deadline).await?
            }
        };
        // The catalog change may restart, which must not undo what the default's statements have written.
        backend.retain_side_effects();
        backend.with_txn(|shard, txn| shard.begin_part(txn)).map_err(txn_error)?;
        let mut values: Vec<Datum> = rows.into_iter().flatten().collect();
        column.default_expr = Some(match is_volatile {
            false => Expr::Const(values.pop().unwrap_or(Datum::Null), ty),
            true => {
                let values = Expr::Const(Datum::record(vec![ty.id; values.len()], values), Type::plain(TypeId::RECORD));
                Expr::Call {
                    function: &record::FIELD,
                    args: vec![values, Expr::Param(0, Type::plain(TypeId::INT4))],
                    ty,
                }
            }
        });
    }
    Ok(actions)
}

/// Builds `SELECT value [FROM table]`.
fn select(value: Expr, table: Option<&Arc<Table>>) -> Query {
    let item = |table: &Arc<Table>| FromItem::Table { rel: RelId(0), table: table.clone(), alias: table.name.clone() };
    let columns = vec![OutputColumn { name: "value".into(), ty: value.ty(), source: None }];
    let select = Select {
        from: table.map(item).into_iter().collect(),
        filter: None,
        grouping: None,
        having: None,
        windows: Vec::new(),
        targets: vec![Target { expr: value, hidden: false }],
        distinct: Distinct::No,
    };
    Query::of(Body::Select(Box::new(select)), columns)
}

/// Raises 23514 if a row violates a CHECK constraint that the statement has added.
pub async fn validate_check(
    backend: &mut Backend,
    table: Oid,
    check: Oid,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    validate_check_future(backend, table, check, deadline).await
}

#[inline(never)]
fn validate_check_future(
    backend: &mut Backend,
    table: Oid,
    check: Oid,
    deadline: Option<Instant>,
) -> BoxFuture<'_, Result<(), Failure>> {
    Box::pin(async move {
        let catalog = backend.catalog();
        let Some(table) = catalog.table(table) else { return Ok(()) };
        let Some(check) = table.checks.iter().find(|own| own.oid == check) else { return Ok(()) };
        if catalog
            .active_row_security(&backend.shared_catalog(), &backend.session_identity().identity, table.oid)
            .is_some()
        {
            let error = SqlError::unsupported(
                "validating a CHECK constraint that calls a function under forced row-level security",
            );
            return Err(error.hint("Use ALTER TABLE ... NO FORCE ROW LEVEL SECURITY in the same transaction.").into());
        }
        let only = if is_parent(&catalog, table.oid) { "ONLY " } else { "" };
        let text = format!(
            "SELECT 1 FROM {only}{} WHERE NOT ({}) LIMIT 1",
            backend.qualified_table_name(table),
            check.expression
        );
        let owner = table_owner::enter_table(backend, table);
        let find_violations = async {
            if table.clusters.is_empty() {
                return run_internal(backend, &text, &[], &[], deadline).await;
            }
            let prepared = prepare::prepare_one(backend, &text, &[])?;
            let query =
                prepared.query().cloned().ok_or_else(|| SqlError::internal("validation query is not a query"))?;
            stages::run_distributed_query(backend, query, &prepared, &[], deadline).await
        };
        let violations = find_violations.await;
        if let Some(owner) = owner {
            owner.leave(backend);
        }
        if violations?.is_empty() {
            return Ok(());
        }
        let message =
            format!("check constraint \"{}\" of relation \"{}\" is violated by some row", check.name, table.name);
        let mut error = SqlError::new(SqlState::CHECK_VIOLATION, message);
        let fields = error.fields_mut();
        fields.schema = catalog.schema_by_oid(table.schema).map(|schema| schema.name.to_string());
        (fields.table, fields.constraint) = (Some(table.name.to_string()), Some(check.name.to_string()));
        Err(error.into())
    })
}
