//! The FROM clause: tables, views, subqueries, functions, CTEs and joins.
//!
//! Binding an item yields a [`FromItem`] for the executor and the [`ScopeItem`]s through which expressions refer to its
//! columns.

pub(super) mod file;
mod function;
mod join;
pub(super) mod nullable_rows;
mod sample;
pub(super) mod transition_table;
pub(super) mod view;

use std::sync::Arc;

use cairn_sql_catalog::acl::Privileges;
use cairn_sql_catalog::collation::system_column_type;
use cairn_sql_catalog::inheritance;
use cairn_sql_catalog::schema::{Oid, Relation, Sequence, SystemRelation, Table};
use cairn_sql_catalog::system::activity::{LOCKS, shows_sessions};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use self::function::bind_function_item;
use self::join::bind_join;
use self::sample::bind_sample_item;
use self::view::{bind_view_dependency, bind_view_item, find_view_dependency, record_view_dependency};
use super::access::{check_columns, record_read};
use super::expr::row::columns_with_row_fields;
use super::namespace::resolve_relation;
use super::query::{QueryMode, bind_subquery};
use super::scope::{CteState, ScopeColumn, ScopeItem};
use super::{Binder, error_at};
use crate::bind::masks::mask_scope;
use crate::tree::{Expr, FromItem, OutputColumn, RelId};
use cairn_sql_parser::ast::{self, Alias, ObjectName, TableRef, TableRefKind};

/// Binds a FROM list and makes its items visible in the current query level.
pub(super) fn bind_from(binder: &mut Binder<'_>, refs: &[TableRef]) -> Result<Vec<FromItem>, SqlError> {
    let mut items = Vec::with_capacity(refs.len());
    let mut visible: Vec<ScopeItem> = Vec::new();
    for table in refs {
        let (item, scope) = bind_table_ref(binder, table, &visible)?;
        check_duplicate_names(&visible, &scope)?;
        items.push(item);
        visible.extend(scope);
    }
    binder.level().items = visible;
    binder.level().hidden.clear();
    Ok(items)
}

/// Binds one FROM item. `visible` lists the preceding items, for LATERAL references.
///
/// A chain of joins has one of its frames for each table, so the functions for the other items are never inlined.
fn bind_table_ref(
    binder: &mut Binder<'_>,
    table: &TableRef,
    visible: &[ScopeItem],
) -> Result<(FromItem, Vec<ScopeItem>), SqlError> {
    binder.stack.check()?;
    super::references::record_from_item(binder, table);
    match &table.kind {
        TableRefKind::Table(name) => {
            bind_named_item(binder, name, table.alias.as_ref()).map(|(item, scope)| (item, vec![scope]))
        }
        TableRefKind::Query(query) => {
            bind_subquery_item(binder, query, table, visible).map(|(item, scope)| (item, vec![scope]))
        }
        TableRefKind::Function { calls, ordinality } => {
            bind_function_item(binder, calls, *ordinality, table, visible).map(|(item, scope)| (item, vec![scope]))
        }
        TableRefKind::Sample(sample) => {
            bind_sample_item(binder, sample, table, visible).map(|(item, scope)| (item, vec![scope]))
        }
        TableRefKind::Join(join) => bind_join(binder, join, table.alias.as_ref(), visible),
    }
}

/// Runs `bind` with the preceding FROM items visible if `lateral`, and hidden otherwise.
pub(super) fn with_siblings<T>(
    binder: &mut Binder<'_>,
    visible: &[ScopeItem],
    lateral: bool,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T, SqlError>,
) -> Result<T, SqlError> {
    let level = binder.level();
    let outer_items = std::mem::take(&mut level.items);
    let outer_hidden = std::mem::take(&mut level.hidden);
    if lateral {
        level.items = visible.to_vec();
        level.hidden = outer_hidden.clone();
    } else {
        level.hidden = visible.to_vec();
    }
    let result = bind(binder);
    let level = binder.level();
    level.items = outer_items;
    level.hidden = outer_hidden;
    result
}

/// Binds a name as a CTE, table, view, sequence or system relation.
#[inline(never)]
fn bind_named_item(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    alias: Option<&Alias>,
) -> Result<(FromItem, ScopeItem), SqlError> {
    if name.parts.len() == 1
        && let Some(found) = bind_cte_item(binder, name, alias)?
    {
        return Ok(found);
    }
    if let Some(found) = transition_table::bind_transition_table(binder, name, alias)? {
        return Ok(found);
    }
    if let Some(read) = find_view_dependency(binder, name) {
        return bind_view_dependency(binder, &read, name, alias);
    }
    let relation =
        resolve_relation(binder, name).map_err(|error| add_forward_reference_hint(binder, error, name))?.clone();
    record_relation_name(binder, &relation, name);
    bind_relation_item(binder, &relation, name, alias)
}

/// Binds a resolved relation, after checking the SELECT privilege.
fn bind_relation_item(
    binder: &mut Binder<'_>,
    relation: &Relation,
    name: &ObjectName,
    alias: Option<&Alias>,
) -> Result<(FromItem, ScopeItem), SqlError> {
    if let Relation::System(system) = relation
        && system.name.starts_with("_pico_")
        && binder.view_edits.is_none()
        && let Some(view) = binder.catalog.plugin_relation(&binder.settings.shared, system.name)
    {
        return bind_relation_item(binder, view, name, alias);
    }
    check_columns(binder, relation, Privileges::SELECT, &[])?;
    if let Relation::System(system) = relation
        && binder.view_edits.is_none()
        && let Some(view) = cairn_sql_catalog::subscriptions::relation(binder.catalog, system.name)
    {
        return bind_relation_item(binder, view, name, alias);
    }
    let (item, scope) = match relation {
        // Without its partition key, the table is scanned in its own spaces, which are empty.
        Relation::Table(table) if name.only && table.is_partitioned() => {
            bind_table_item(binder, &Arc::new(Table { partitioning: Default::default(), ..(**table).clone() }), alias)
        }
        Relation::Table(table) if !name.only && inheritance::is_parent(binder.catalog, table.oid) => {
            // The planners must not rely on the parent's keys.
            let key = cairn_sql_catalog::schema::TableKey::RowId;
            bind_table_item(binder, &Arc::new(Table { key, indexes: Vec::new(), ..inheritance::expand(table) }), alias)
        }
        Relation::Table(table) => bind_table_item(binder, table, alias),
        Relation::View(view) => bind_view_item(binder, view, alias),
        Relation::Sequence(sequence) => bind_sequence_item(binder, sequence, alias),
        Relation::System(system)
            if binder.view_edits.is_none()
                && let Some(view) = cairn_sql_catalog::sql_defined::view(system.oid) =>
        {
            bind_view_item(binder, view, alias)
        }
        Relation::System(relation) => bind_system_item(binder, relation, alias),
        Relation::Index(..) | Relation::PrimaryKey(_) => {
            let message = format!("\"{}\" is an index", name.last());
            Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, name.pos()))
        }
    }?;
    record_read(binder, relation, &item);
    if let Relation::Table(table) = relation {
        let table = match &item {
            FromItem::Table { table, .. } if table.partitioning.includes_children => table,
            _ => table,
        };
        super::row_security::reads::record_table(binder, table, &item)?;
    }
    Ok((item, scope))
}

/// Adds PostgreSQL's detail and hint to the error for a forward reference to a CTE.
fn add_forward_reference_hint(binder: &Binder<'_>, error: SqlError, name: &ObjectName) -> SqlError {
    let later = binder.levels.iter().flat_map(|level| &level.later_ctes).any(|later| **later == *name.last());
    if !later || name.parts.len() > 1 {
        return error;
    }
    let detail = format!(
        "There is a WITH item named \"{}\", but it cannot be referenced from this part of the query.",
        name.last()
    );
    error.detail(detail).hint("Use WITH RECURSIVE, or re-order the WITH items to remove forward references.")
}

/// While a view is being defined, records the dependency on a relation and qualifies its name in the stored text.
pub(super) fn record_relation_name(binder: &mut Binder<'_>, relation: &Relation, name: &ObjectName) {
    let schema = match relation {
        Relation::Table(table) => table.schema,
        Relation::View(view) => view.schema,
        Relation::Sequence(sequence) => sequence.schema,
        Relation::System(view) => match binder.catalog.extension_view_schema(view.oid) {
            Some(schema) => schema,
            None if view.schema != Oid::PG_CATALOG && name.parts.len() == 1 => view.schema,
            None => return,
        },
        Relation::Index(..) | Relation::PrimaryKey(_) => return,
    };
    let Some(schema) = binder.catalog.schema_by_oid(schema).map(|schema| schema.name.clone()) else { return };
    if binder.view_edits.is_some() {
        record_view_dependency(binder, relation, &schema);
    }
    if name.parts.len() == 1
        && let Some(rewrites) = &mut binder.view_edits
    {
        rewrites.push((name.pos(), name.pos(), format!("{}.", quote_ident(&schema))));
    }
}

fn bind_table_item(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    alias: Option<&Alias>,
) -> Result<(FromItem, ScopeItem), SqlError> {
    if table.materialized().is_some_and(|query| !query.populated) && binder.view_edits.is_none() {
        let message = format!("materialized view \"{}\" has not been populated", table.name);
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .hint("Use the REFRESH MATERIALIZED VIEW command."));
    }
    binder.record_table_use(table.oid, false);
    let rel = binder.new_rel();
    if table.partitioning.includes_children {
        record_children(binder, table.oid, rel, false);
    }
    let scope = table_scope(binder, table, rel, alias)?;
    let scope = mask_scope(binder, table, scope)?;
    let shown = scope.name.clone().unwrap_or_else(|| table.name.clone());
    Ok((FromItem::Table { rel, table: table.clone(), alias: shown }, scope))
}

/// Records that `rel` also reads or writes the inheritance descendants of a table.
fn record_children(binder: &mut Binder<'_>, table: Oid, rel: RelId, write: bool) {
    binder.expanded_rels.insert(rel);
    for child in inheritance::descendants(binder.catalog, table) {
        binder.record_table_use(child.oid, write);
    }
}

/// Returns the target of a write. Without `only`, it includes the table's inheritance descendants.
pub(super) fn target_with_children(binder: &mut Binder<'_>, table: Arc<Table>, rel: RelId, only: bool) -> Arc<Table> {
    let catalog = binder.catalog;
    let Some(parent) = catalog.table(table.oid).filter(|own| inheritance::is_parent(catalog, own.oid)) else {
        return table;
    };
    if only {
        binder.expanded_rels.remove(&rel);
        return parent.clone();
    }
    record_children(binder, parent.oid, rel, true);
    Arc::new(inheritance::expand(parent))
}

/// Returns a table as `rel` scans it: with or without its inheritance descendants.
pub(super) fn scanned_table(binder: &Binder<'_>, oid: Oid, rel: RelId) -> Option<Arc<Table>> {
    let table = binder.catalog.table(oid)?;
    Some(if binder.expanded_rels.contains(&rel) { Arc::new(inheritance::expand(table)) } else { table.clone() })
}

/// Returns the scope item of a table.
pub(super) fn table_scope(
    binder: &Binder<'_>,
    table: &Arc<Table>,
    rel: RelId,
    alias: Option<&Alias>,
) -> Result<ScopeItem, SqlError> {
    let columns = table.columns.iter().enumerate().filter(|(_, column)| !column.dropped);
    let columns = columns
        .map(|(index, column)| ScopeColumn {
            name: column.name.clone(),
            expr: match Expr::Column(rel, index, binder.catalog.column_type(column)) {
                // The stored grants of large objects name roles by OID.
                stored if table.schema == Oid::PG_CATALOG && &*column.name == "lomacl" => {
                    let function = cairn_sql_types::functions::by_name("cairn_acl_names")[0];
                    Expr::Call { function, args: vec![stored], ty: column.ty }
                }
                value => value,
            },
            source: Some((table.oid, index as i16 + 1)),
        })
        .collect();
    let mut scope = make_scope_item(binder, rel, &table.name, Some(table.schema), columns, alias)?;
    scope.table = Some(table.oid);
    Ok(scope)
}

/// Builds a scope item and applies the table and column aliases.
pub(super) fn make_scope_item(
    binder: &Binder<'_>,
    rel: RelId,
    own_name: &Arc<str>,
    schema: Option<Oid>,
    columns: Vec<ScopeColumn>,
    alias: Option<&Alias>,
) -> Result<ScopeItem, SqlError> {
    let is_relation = schema.is_some();
    let schema = schema.and_then(|oid| binder.catalog.schema_by_oid(oid)).map(|schema| schema.name.clone());
    let mut scope = ScopeItem {
        name: Some(own_name.clone()),
        schema: if alias.is_none() { schema } else { None },
        original: alias.map(|_| own_name.clone()),
        columns,
        qualified: true,
        unqualified: true,
        rel: Some(rel),
        table: None,
        row: None,
        scalar_function: false,
        nullable: false,
    };
    let Some(alias) = alias else { return Ok(scope) };
    scope.name = Some(Arc::from(&*alias.name.text));
    if alias.columns.len() > scope.columns.len() {
        let message = format!(
            "table \"{}\" has {} columns available but {} columns specified",
            alias.name.text,
            scope.columns.len(),
            alias.columns.len()
        );
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    scope.row = (is_relation && !alias.columns.is_empty()).then(|| scope.columns.as_slice().into());
    for (column, name) in scope.columns.iter_mut().zip(&alias.columns) {
        column.name = Arc::from(&*name.text);
    }
    Ok(scope)
}

fn bind_system_item(
    binder: &mut Binder<'_>,
    relation: &'static SystemRelation,
    alias: Option<&Alias>,
) -> Result<(FromItem, ScopeItem), SqlError> {
    binder.flags.system = true;
    binder.flags.sequences |= relation.name == "pg_sequences";
    binder.flags.sessions |= shows_sessions(relation);
    binder.flags.clusters |= cairn_sql_catalog::system::cluster::reads_other_sets(relation.name);
    binder.flags.sizes |= cairn_sql_catalog::functions::size::tells_sizes(relation.name);
    binder.flags.relation_counts |= cairn_sql_catalog::functions::uses_relation_counts(relation.name);
    binder.flags.locks |= relation.name == LOCKS;
    binder.flags.waits |= [LOCKS, "pg_stat_activity", "pg_stat_ssl", "cairn_stat_shards"].contains(&relation.name);
    binder.flags.shares |= relation.name == cairn_sql_catalog::system::cluster::SHARES;
    let rel = binder.new_rel();
    let columns = relation.columns.iter().enumerate();
    let columns = columns
        .map(|(index, (name, ty))| ScopeColumn {
            name: Arc::from(*name),
            expr: Expr::Column(rel, index, system_column_type(binder.catalog, relation, *ty)),
            source: Some((relation.oid, index as i16 + 1)),
        })
        .collect();
    let mut scope = make_scope_item(binder, rel, &Arc::from(relation.name), Some(relation.schema), columns, alias)?;
    scope.table = Some(relation.oid);
    Ok((FromItem::System { rel, relation }, scope))
}

fn bind_sequence_item(
    binder: &mut Binder<'_>,
    sequence: &Arc<Sequence>,
    alias: Option<&Alias>,
) -> Result<(FromItem, ScopeItem), SqlError> {
    binder.flags.sequences = true;
    let rel = binder.new_rel();
    let columns = [("last_value", TypeId::INT8), ("log_cnt", TypeId::INT8), ("is_called", TypeId::BOOL)];
    let columns = columns
        .iter()
        .enumerate()
        .map(|(index, (name, ty))| ScopeColumn {
            name: Arc::from(*name),
            expr: Expr::Column(rel, index, Type::plain(*ty)),
            source: Some((sequence.oid, index as i16 + 1)),
        })
        .collect();
    let scope = make_scope_item(binder, rel, &sequence.name, Some(sequence.schema), columns, alias)?;
    Ok((FromItem::Sequence { rel, sequence: sequence.clone() }, scope))
}

#[inline(never)]
fn bind_subquery_item(
    binder: &mut Binder<'_>,
    query: &ast::Query,
    table: &TableRef,
    visible: &[ScopeItem],
) -> Result<(FromItem, ScopeItem), SqlError> {
    let subquery =
        with_siblings(binder, visible, table.lateral, |binder| bind_subquery(binder, query, QueryMode::default()))?;
    let rel = binder.new_rel();
    let columns = output_scope(rel, &columns_with_row_fields(binder, &subquery.query));
    let name: Arc<str> = Arc::from(table.alias.as_ref().map_or("unnamed_subquery", |alias| &*alias.name.text));
    let mut scope = make_scope_item(binder, rel, &name, None, columns, table.alias.as_ref())?;
    if table.alias.is_none() {
        (scope.name, scope.qualified) = (None, false);
    }
    let lateral = table.lateral && !subquery.outer.is_empty();
    Ok((FromItem::Subquery { rel, subquery: Box::new(subquery), lateral, alias: name }, scope))
}

/// Binds a reference to the innermost CTE of this name. Returns `None` if none is in scope.
fn bind_cte_item(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    alias: Option<&Alias>,
) -> Result<Option<(FromItem, ScopeItem)>, SqlError> {
    let found =
        binder.levels.iter().enumerate().skip(binder.outermost_visible_level()).rev().find_map(|(number, level)| {
            let place = level.ctes.iter().rposition(|cte| *cte.name == *name.last())?;
            Some((number, place))
        });
    let Some((level, place)) = found else { return Ok(None) };
    let cte = &mut binder.levels[level].ctes[place];
    cte.references += 1;
    if cte.state == CteState::NonRecursive {
        // This is the non-recursive term. Without RECURSIVE, the name would refer to an outer CTE or a relation.
        return Err(refused_reference(name));
    }
    if cte.state == CteState::NoReturning {
        let message = format!("WITH query \"{}\" does not have a RETURNING clause", cte.name);
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, name.pos()));
    }
    if cte.state == CteState::Recursive {
        cte.self_references += 1;
        if cte.self_references > 1 {
            let message = format!("recursive reference to query \"{}\" must not appear more than once", cte.name);
            return Err(error_at(SqlState::INVALID_RECURSION, message, name.pos()));
        }
    }
    let (id, own_name, own_columns, outer) = (cte.id, cte.name.clone(), cte.columns.clone(), cte.outer.clone());
    // Every query level between the CTE and this reference inherits the CTE's outer references.
    for level in &mut binder.levels[level + 1..] {
        let new = outer.iter().filter(|column| !level.outer.contains(column)).copied().collect::<Vec<_>>();
        level.outer.extend(new);
    }
    let rel = binder.new_rel();
    let types = own_columns.iter().map(|(_, ty)| *ty).collect();
    let columns = own_columns
        .into_iter()
        .enumerate()
        .map(|(index, (name, ty))| ScopeColumn { name, expr: Expr::Column(rel, index, ty), source: None })
        .collect();
    let scope = make_scope_item(binder, rel, &own_name, None, columns, alias)?;
    Ok(Some((FromItem::Cte { rel, cte: id, columns: types, outer }, scope)))
}

fn refused_reference(name: &ObjectName) -> SqlError {
    let message =
        format!("recursive reference to query \"{}\" must not appear within its non-recursive term", name.last());
    error_at(SqlState::INVALID_RECURSION, message, name.pos())
}

/// Returns the scope columns of a subquery in FROM.
fn output_scope(rel: RelId, columns: &[OutputColumn]) -> Vec<ScopeColumn> {
    let columns = columns.iter().enumerate();
    columns
        .map(|(index, column)| ScopeColumn {
            name: column.name.clone(),
            expr: Expr::Column(rel, index, column.ty),
            source: column.source,
        })
        .collect()
}

/// Raises 42712 `table name "t" specified more than once`.
pub(super) fn check_duplicate_names(visible: &[ScopeItem], added: &[ScopeItem]) -> Result<(), SqlError> {
    for item in added.iter().filter(|item| item.qualified && item.name.is_some()) {
        let clash = visible.iter().any(|other| {
            other.qualified
                && other.name == item.name
                && (other.schema == item.schema || other.schema.is_none() || item.schema.is_none())
        });
        if clash {
            let name = item.name.as_deref().unwrap_or_default();
            return Err(SqlError::new(
                SqlState::DUPLICATE_ALIAS,
                format!("table name \"{name}\" specified more than once"),
            ));
        }
    }
    Ok(())
}
