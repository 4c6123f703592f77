//! Exclusion constraints: the supported operators and the backing index.

use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_catalog::notes::ReplicaIdentity;
use cairn_sql_catalog::operator_class::{self, OperatorClass};
use cairn_sql_catalog::schema::{Column, Distribution, Index, Method, Oid, Table, TableKey, TableKind};
use cairn_sql_types::{SqlError, SqlState, TypeId, resolve};

use super::choose_name::{UsedNames, choose_relation_name, join_column_names};
use super::constraints::{KeyColumn, check_key_width, choose_key_name};
use super::index::{bind_index_column, bind_index_predicate, included_columns};
use super::index_options::bind_index_options;
use crate::bind::Binder;
use cairn_sql_parser::ast::ExprKind;
use cairn_sql_parser::ast::ddl::{Constraint, Exclude};

/// Defines the index of an EXCLUDE constraint.
pub(super) fn bind_exclusion_constraint(
    binder: &mut Binder<'_>,
    (schema, name): (Oid, &str),
    columns: &[KeyColumn],
    constraint: &Constraint,
    exclude: &Exclude,
    used_names: &mut UsedNames,
) -> Result<Index, SqlError> {
    let method = match &exclude.method {
        None => Method::Btree,
        Some(name) => Method::named(&name.text).ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("access method \"{}\" does not exist", name.text))
        })?,
    };
    if matches!(method, Method::Gin | Method::Brin | Method::Hnsw | Method::Ivfflat) {
        let message = format!("access method \"{}\" does not support exclusion constraints", method.name());
        return Err(SqlError::unsupported_message(message));
    }
    check_key_width(exclude.items.len() + constraint.options.include.len())?;
    let table = provisional_table(schema, name, columns);
    let (mut own, mut operators) = (Vec::new(), Vec::new());
    for (item, operator) in &exclude.items {
        if let ExprKind::Column(parts) = &item.expr.kind
            && let [column] = parts.as_slice()
            && table.column(&column.text).is_none()
        {
            let message = format!("column \"{}\" named in key does not exist", column.text);
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        }
        let column = bind_index_column(binder, &table, method, item)?;
        let ty = column.ty(&table).id;
        super::index::check_class_compares_type(&column, ty)?;
        check_operator(method, ty, column.class, &operator.symbol)?;
        operators.push(Arc::from(&*operator.symbol));
        own.push(column);
    }
    let predicate = match &exclude.predicate {
        Some(predicate) => Some(bind_index_predicate(binder, &table, predicate)?),
        None => None,
    };
    let mut index = Index {
        method,
        columns: own,
        include: included_columns(&table, &constraint.options.include)?,
        options: bind_index_options(method, &constraint.options)?,
        predicate,
        exclusion: operators,
        deferral: constraint.attributes.deferral,
        ..Index::default()
    };
    index.name = match &constraint.name {
        Some(_) => choose_key_name(binder, schema, name, constraint, None, used_names)?.into(),
        None => {
            let label = join_column_names(index.column_names(&table).iter().map(String::as_str));
            choose_relation_name(binder, schema, (name, &label), "excl", used_names).into()
        }
    };
    Ok(index)
}

/// Requires an operator that is commutative and belongs to the index's operator family.
fn check_operator(
    method: Method,
    ty: TypeId,
    class: Option<&'static OperatorClass>,
    symbol: &str,
) -> Result<(), SqlError> {
    let found = resolve::operator(symbol, Some(ty), ty)?;
    let shown = || {
        let side = |ty: TypeId| ty.sql_name();
        format!("{symbol}({},{})", side(found.operator.left.unwrap_or(ty)), side(found.operator.right))
    };
    let refuse = |message: String, detail: &str| {
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).detail(detail.to_owned()))
    };
    if found.operator.commutator != Some(symbol) {
        let detail = "Only commutative operators can be used in exclusion constraints.";
        return refuse(format!("operator {} is not commutative", shown()), detail);
    }
    let class = class.or_else(|| operator_class::default_of(method, ty));
    let ranges = ty.subtype().is_some() || ty.is_multirange();
    let known = match method {
        Method::Btree | Method::Hash => symbol == "=",
        _ if ranges => matches!(symbol, "=" | "&&" | "-|-"),
        _ if matches!(ty, TypeId::BOX | TypeId::CIRCLE | TypeId::POLYGON) => matches!(symbol, "&&" | "~="),
        _ if ty == TypeId::POINT => symbol == "~=",
        _ if class.is_some_and(|class| class.name == "inet_ops") => matches!(symbol, "=" | "<>" | "&&"),
        _ => class.is_some_and(|class| class.extension() == Some("btree_gist")) && matches!(symbol, "=" | "<>"),
    };
    if known {
        return Ok(());
    }
    let family = class.map_or("", |class| operator_class::family_name(class.family));
    refuse(
        format!("operator {} is not a member of operator family \"{family}\"", shown()),
        "The exclusion operator must be related to the index operator class for the constraint.",
    )
}

/// Builds a placeholder table for binding index expressions, because the real table may not exist yet.
pub(super) fn provisional_table(schema: Oid, name: &str, columns: &[KeyColumn]) -> Arc<Table> {
    let column = |column: &KeyColumn| Column {
        name: column.name.clone(),
        ty: column.ty,
        domain: None,
        not_null: false,
        default: None,
        missing: None,
        identity: None,
        generated: column.generated,
        dropped: column.dropped,
        notes: column.notes.clone(),
    };
    let columns: Vec<Column> = columns.iter().map(column).collect();
    Arc::new(Table {
        oid: Oid::default(),
        schema,
        name: name.into(),
        layout: Table::layout_of(&columns),
        columns,
        space: SpaceId(0),
        key: TableKey::RowId,
        indexes: Vec::new(),
        checks: Vec::new(),
        foreign_keys: Vec::new(),
        referenced_by: Vec::new(),
        partitioning: Default::default(),
        engine: "".into(),
        distribution: Distribution::Globally,
        tier: None,
        options: Vec::new(),
        clustered_on: None,
        replica_identity: ReplicaIdentity::default(),
        statistics: Vec::new(),
        clusters: Vec::new(),
        spread: None,
        copies: Vec::new(),
        triggers: Vec::new(),
        references_off: false,
        rewritten_at: Timestamp::ZERO,
        kind: TableKind::Plain,
    })
}
