//! Partitioning clauses: keys, bounds, the columns of a new partition, ATTACH and DETACH. The command evaluates the
//! bounds, and checks everything that depends on their values or on a partition's definition.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::partition::{BoundSpec, PartitionKey, RangeValue, Strategy};
use cairn_sql_catalog::schema::{IndexColumn, IndexKey, Method, Oid, Relation, Table, TableKey};
use cairn_sql_parser::ast::ddl::{Constraint, ConstraintKind, CreateTable as CreateTableSyntax, IndexItem};
use cairn_sql_parser::ast::partition::{PartitionAction as ActionSyntax, PartitionBound, PartitionBy, PartitionOf};
use cairn_sql_parser::ast::{self, ExprKind, Name, ObjectName};
use cairn_sql_parser::position::strip;
use cairn_sql_types::functions::has_partition_hash;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::{SqlError, SqlState, Type};

use super::choose_name::{
    UsedNames, choose_relation_name, first_free, is_constraint_label, is_constraint_name_used, join_column_names,
};
use super::columns::bind_default_definition;
use super::constraints::KeyColumn;
use super::exclusion::provisional_table;
use super::index::bind_index_column;
use crate::bind::expr::coerce::try_coerce;
use crate::bind::expr::{bind_expr, is_system_column};
use crate::bind::namespace::{resolve_relation, resolve_table, wrong_relation_kind};
use crate::bind::{Binder, Clause, error_at, type_name};
use crate::ddl::{AlterTable, CreateTable, Ddl, NewColumn};
use crate::partition::PartitionAction;
use crate::tree::Expr;

/// The maximum number of key columns, as in PostgreSQL.
const KEY_COLUMNS_MAX: usize = 32;

fn invalid_object(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message)
}

fn key_of(table: &Table) -> Result<&PartitionKey, SqlError> {
    table.partition_key().ok_or_else(|| invalid_object(format!("table \"{}\" is not partitioned", table.name)))
}

/// Generates the name of an index that a partition inherits. `label` is `pkey`, `key` or `idx`.
pub fn partition_index_name(catalog: &Catalog, table: &Table, columns: &[String], label: &str) -> String {
    let columns = join_column_names(columns.iter().map(String::as_str));
    first_free((&table.name, &columns), label, |name| {
        catalog.relation(table.schema, name).is_some()
            || is_constraint_label(label) && is_constraint_name_used(catalog, table.schema, &table.name, name)
    })
}

/// Copies the parent's columns into a new partition, and binds its bound. Returns the constraints written on columns.
pub(super) fn copy_parent_columns(
    binder: &mut Binder<'_>,
    syntax: &PartitionOf,
    table: &mut CreateTable,
) -> Result<Vec<Constraint>, SqlError> {
    let parent = resolve_table(binder, &syntax.parent).map_err(strip)?;
    if !parent.is_partitioned() {
        return Err(invalid_object(format!("\"{}\" is not partitioned", parent.name)));
    }
    binder.record_table_use(parent.oid, true);
    table.columns.extend(parent.live_columns().map(|(_, column)| NewColumn {
        domain: column.domain,
        not_null: column.not_null,
        default: column.default.as_deref().map(str::to_owned),
        generated: column.generated,
        notes: column.notes.clone(),
        ..NewColumn::plain(&column.name, column.ty)
    }));
    let rest = apply_column_options(binder, &syntax.columns, table)?;
    let bound = bind_bound(binder, &parent, &syntax.bound)?;
    table.partitioning.parent = Some((parent, bound));
    Ok(rest)
}

/// Applies the constraints that are written for given columns, and returns those that become table constraints.
pub(super) fn apply_column_options(
    binder: &mut Binder<'_>,
    columns: &[(Name, Vec<Constraint>)],
    table: &mut CreateTable,
) -> Result<Vec<Constraint>, SqlError> {
    let mut rest = Vec::new();
    for (at, (name, constraints)) in columns.iter().enumerate() {
        if columns[..at].iter().any(|(other, _)| other.text == name.text) {
            let message = format!("column \"{}\" specified more than once", name.text);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        let Some(column) = table.columns.iter_mut().find(|column| *column.name == *name.text) else {
            let message = format!("column \"{}\" does not exist", name.text);
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        for constraint in constraints {
            rest.extend(apply_column_constraint(binder, column, name, constraint)?);
        }
    }
    Ok(rest)
}

/// Applies NOT NULL or DEFAULT to an inherited column. Returns any other constraint as a table constraint.
fn apply_column_constraint(
    binder: &mut Binder<'_>,
    column: &mut NewColumn,
    name: &Name,
    constraint: &Constraint,
) -> Result<Option<Constraint>, SqlError> {
    let mut constraint = constraint.clone();
    match &mut constraint.kind {
        ConstraintKind::Null => {}
        ConstraintKind::NotNull => column.not_null = true,
        ConstraintKind::Default(value) if !column.generated => {
            column.default = bind_default_definition(binder, value, column.ty, &name.text)?.0;
        }
        ConstraintKind::Default(_) | ConstraintKind::Generated(_) => {
            return Err(SqlError::unsupported_message("generated columns are not supported on partitions"));
        }
        ConstraintKind::Identity { .. } => {
            return Err(SqlError::unsupported_message("identity columns are not supported on partitions"));
        }
        ConstraintKind::PrimaryKey(columns) | ConstraintKind::Unique(columns) => {
            *columns = vec![name.clone()];
            return Ok(Some(constraint));
        }
        ConstraintKind::Foreign(foreign) => {
            foreign.columns = vec![name.clone()];
            return Ok(Some(constraint));
        }
        ConstraintKind::Check(_) | ConstraintKind::Exclude(_) => return Ok(Some(constraint)),
    }
    Ok(None)
}

/// Completes a new table that is partitioned or is a partition.
pub(super) fn finish_partitioning(
    binder: &mut Binder<'_>,
    syntax: &CreateTableSyntax,
    table: &mut CreateTable,
    used_names: &mut UsedNames,
) -> Result<(), SqlError> {
    // Starting with the parent's primary key saves a rewrite when the partition is attached.
    if let Some((parent, _)) = &table.partitioning.parent
        && let TableKey::Primary { columns, .. } = &parent.key
        && table.primary_key.is_none()
    {
        let position = |column: &usize| parent.live_columns().take_while(|(at, _)| at < column).count();
        let name = choose_relation_name(binder, table.schema, (&table.name, ""), "pkey", used_names);
        table.primary_key = Some((name, columns.iter().map(position).collect()));
    }
    let Some(by) = &syntax.partition_by else { return Ok(()) };
    if syntax.engine.is_some() {
        let message = "specifying a table access method is not supported on a partitioned table";
        return Err(SqlError::unsupported_message(message));
    }
    let is_inherited = |name: &str| cairn_sql_catalog::cold_tier::PARAMETERS.contains(&&*name.to_lowercase());
    if let Some((name, _)) = syntax.options.iter().find(|(name, _)| !is_inherited(&name.text)) {
        let message = format!("unrecognized parameter \"{}\"", name.text);
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let columns: Vec<KeyColumn> = table.columns.iter().map(KeyColumn::from).collect();
    let key = bind_key(binder, &provisional_table(table.schema, &table.name, &columns), by)?;
    table.partitioning.key = Some(Arc::new(key));
    Ok(())
}

fn bind_key(binder: &mut Binder<'_>, table: &Arc<Table>, syntax: &PartitionBy) -> Result<PartitionKey, SqlError> {
    let Some(strategy) = Strategy::named(&syntax.strategy.text) else {
        let message = format!("unrecognized partitioning strategy \"{}\"", syntax.strategy.text);
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    if syntax.keys.len() > KEY_COLUMNS_MAX {
        let message = format!("cannot partition using more than {KEY_COLUMNS_MAX} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    if strategy == Strategy::List && syntax.keys.len() > 1 {
        return Err(invalid_object("cannot use \"list\" partition strategy with more than one column"));
    }
    let columns = syntax.keys.iter().map(|item| bind_key_column(binder, table, strategy, item));
    Ok(PartitionKey { strategy, columns: columns.collect::<Result<_, _>>()? })
}

fn bind_key_column(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    strategy: Strategy,
    item: &IndexItem,
) -> Result<IndexColumn, SqlError> {
    let pos = item.expr.pos;
    if item.descending.is_some() || item.nulls_first.is_some() {
        return Err(error_at(SqlState::SYNTAX_ERROR, "a partition key cannot specify a sort order", pos));
    }
    if let ExprKind::Column(parts) = &item.expr.kind
        && let [name] = parts.as_slice()
        && table.column(&name.text).is_none()
    {
        return Err(match is_system_column(&name.text) {
            true => invalid_object(format!("cannot use system column \"{}\" in partition key", name.text)).at(pos + 1),
            false => {
                let message = format!("column \"{}\" named in partition key does not exist", name.text);
                error_at(SqlState::UNDEFINED_COLUMN, message, pos)
            }
        });
    }
    let method = if strategy == Strategy::Hash { Method::Hash } else { Method::Btree };
    let hashed = super::operator_family::hashed_key(binder, table, method, item)?;
    let column = bind_index_column(binder, table, method, hashed.as_ref().unwrap_or(item)).map_err(|mut error| {
        let message = &mut error.fields_mut().message;
        *message = message.replace("index expressions", "partition key expressions");
        *message = message.replace("index expression", "partition key expression");
        error
    })?;
    super::index::check_class_compares_type(&column, column.ty(table).id)?;
    if column.collation.is_some_and(|oid| Oid(oid) >= Oid::FIRST_USER) {
        return Err(SqlError::unsupported("COLLATE with a user-defined collation in a partition key"));
    }
    if column.class.is_some_and(|class| class.name == "record_image_ops") {
        return Err(SqlError::unsupported("record_image_ops in a partition key"));
    }
    let ty = column.ty(table).id;
    if strategy == Strategy::Hash && !has_partition_hash(ty) {
        return Err(SqlError::unsupported(format!("hash partitioning by a value of type {}", type_name(ty))));
    }
    let column = IndexColumn { class: column.class.filter(|class| !class.default), ..column };
    let key = PartitionKey { strategy, columns: vec![column.clone()] };
    let used: Vec<_> = table.live_columns().filter(|(at, _)| key.uses(table, *at)).collect();
    if let Some((_, generated)) = used.iter().find(|(_, own)| own.generated) {
        let detail = format!("Column \"{}\" is a generated column.", generated.name);
        return Err(invalid_object("cannot use generated column in partition key").detail(detail).at(pos + 1));
    }
    if used.is_empty() && matches!(column.key, IndexKey::Expression(_)) {
        return Err(invalid_object("cannot use constant expression as partition key"));
    }
    Ok(column)
}

fn bind_bound(binder: &mut Binder<'_>, parent: &Table, syntax: &PartitionBound) -> Result<BoundSpec<Expr>, SqlError> {
    let (key, invalid) = (key_of(parent)?, |message: &str| SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    match (&syntax.spec, key.strategy) {
        (BoundSpec::Default, Strategy::Hash) => {
            return Err(invalid("a hash-partitioned table may not have a default partition"));
        }
        (BoundSpec::Hash { modulus: 0, .. }, Strategy::Hash) => {
            return Err(invalid("modulus for hash partition must be an integer value greater than zero"));
        }
        (BoundSpec::Hash { modulus, remainder }, Strategy::Hash) if remainder >= modulus => {
            return Err(invalid("remainder for hash partition must be less than modulus"));
        }
        (BoundSpec::Range(from, to), Strategy::Range) => {
            for (word, values) in [("FROM", from), ("TO", to)] {
                if values.len() != key.columns.len() {
                    return Err(invalid(&format!("{word} must specify exactly one value per partitioning column")));
                }
                check_unbounded_tail(values)?;
            }
        }
        (BoundSpec::Default, _) | (BoundSpec::List(_), Strategy::List) | (BoundSpec::Hash { .. }, Strategy::Hash) => {}
        (_, strategy) => {
            let message = format!("invalid bound specification for a {} partition", strategy.name());
            return Err(invalid(&message).at(syntax.pos + 1));
        }
    }
    syntax.spec.try_map(|at, value| {
        let column = &key.columns[at];
        bind_bound_value(binder, value, column.ty(parent), column.name(parent))
    })
}

/// Checks that MINVALUE and MAXVALUE are followed only by their own kind.
fn check_unbounded_tail(values: &[RangeValue<ast::Expr>]) -> Result<(), SqlError> {
    for pair in values.windows(2) {
        let word = match pair {
            [RangeValue::Value(_), _] | [RangeValue::Min, RangeValue::Min] | [RangeValue::Max, RangeValue::Max] => {
                continue;
            }
            [RangeValue::Min, _] => "MINVALUE",
            _ => "MAXVALUE",
        };
        let message = format!("every bound following {word} must also be {word}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    Ok(())
}

fn bind_bound_value(binder: &mut Binder<'_>, syntax: &ast::Expr, ty: Type, column: &str) -> Result<Expr, SqlError> {
    let unsupported = |what: &str| error_at(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot use {what}"), syntax.pos);
    if matches!(syntax.kind, ExprKind::Column(_)) {
        return Err(unsupported("column reference in partition bound expression"));
    }
    let value =
        binder.isolated(|binder| binder.in_clause(Clause::PartitionBound, |binder| bind_expr(binder, syntax)))?;
    if value.expr.any(Expr::is_subquery) {
        return Err(unsupported("subquery in partition bound"));
    }
    if value.expr.any(Expr::needs_query) {
        return Err(SqlError::unsupported("a function that runs statements in a partition bound"));
    }
    try_coerce(binder, value, ty, CastContext::Assignment)?.ok_or_else(|| {
        let message = format!("specified value cannot be cast to type {} for column \"{column}\"", type_name(ty.id));
        error_at(SqlState::DATATYPE_MISMATCH, message, syntax.pos)
    })
}

/// Binds ATTACH PARTITION or DETACH PARTITION.
pub(super) fn bind_partition_action(
    binder: &mut Binder<'_>,
    parent: &Table,
    name: &ObjectName,
    action: &ActionSyntax,
) -> Result<AlterTable, SqlError> {
    if !matches!(action, ActionSyntax::Inherit(_)) {
        key_of(parent)?;
    }
    let partition = resolve_table(binder, name).map_err(strip)?;
    if partition.materialized().is_some() {
        return Err(wrong_relation_kind("table", name));
    }
    binder.record_table_use(partition.oid, true);
    Ok(AlterTable::Partition(match action {
        ActionSyntax::Inherit(true) => {
            PartitionAction::Inherit(super::inheritance::resolve_parent(binder, name, parent.is_temporary())?)
        }
        ActionSyntax::Inherit(false) => PartitionAction::NoInherit(partition),
        ActionSyntax::Attach(_) if !cairn_sql_catalog::inheritance::parents(binder.catalog, &partition).is_empty() => {
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot attach inheritance child as partition"));
        }
        ActionSyntax::Attach(bound) => PartitionAction::Attach(partition, bind_bound(binder, parent, bound)?),
        ActionSyntax::Detach { concurrently } => PartitionAction::Detach { partition, concurrently: *concurrently },
    }))
}

/// Binds ALTER INDEX ATTACH PARTITION.
pub(super) fn bind_attach_index(
    binder: &mut Binder<'_>,
    index: &ObjectName,
    attached: &ObjectName,
) -> Result<Ddl, SqlError> {
    let resolve = |name: &ObjectName| -> Result<(Arc<Table>, Oid), SqlError> {
        match resolve_relation(binder, name).map_err(strip)? {
            own @ (Relation::Index(table, _) | Relation::PrimaryKey(table)) => Ok((table.clone(), own.identity().2)),
            _ => Err(invalid_object(format!("\"{}\" is not an index", name.last()))),
        }
    };
    let ((table, oid), (partition, attached)) = (resolve(index)?, resolve(attached)?);
    if !table.is_partitioned() {
        let message = format!("ALTER action ATTACH PARTITION cannot be performed on relation \"{}\"", index.last());
        let detail = "This operation is not supported for indexes.";
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).detail(detail));
    }
    binder.record_table_use(table.oid, true);
    let action = PartitionAction::AttachIndex { index: oid, partition, attached };
    Ok(Ddl::AlterTable { table, actions: vec![AlterTable::Partition(action)], tag: "ALTER INDEX" })
}
