//! View expansion. A view is stored as text, together with the OIDs and column positions that its names referred to.
//! Later renames and new columns therefore do not affect it.
//!
//! ```text
//!   CREATE VIEW v AS SELECT a FROM t     text   SELECT a FROM public.t
//!                                        reads  public.t = 16385, its columns 0 a, 1 b
//!   ALTER TABLE t RENAME a TO x          `a` still resolves to column 0 of relation 16385
//!   ALTER TABLE t ADD COLUMN c           only a whole-row reference sees c
//! ```

use std::sync::Arc;

use cairn_sql_catalog::schema::{Relation, View, ViewRead};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::{bind_relation_item, make_scope_item};
use crate::bind::Binder;
use crate::bind::query::bind_query;
use crate::bind::scope::{ScopeColumn, ScopeItem};
use crate::tree::{Expr, FromItem, Query, Subquery};
use cairn_sql_parser::ast::{Alias, Name, ObjectName, Statement};

/// Records a relation that the view being defined depends on.
pub(crate) fn record_view_dependency(binder: &mut Binder<'_>, relation: &Relation, schema: &Arc<str>) {
    let (_, name, oid) = relation.identity();
    if binder.view_reads.iter().any(|read| read.oid == oid) {
        return;
    }
    let columns = match relation {
        Relation::Table(table) => table.live_columns().map(|(at, column)| (at, column.name.clone())).collect(),
        Relation::View(view) => view.columns.iter().enumerate().map(|(at, (name, _))| (at, name.clone())).collect(),
        _ => Vec::new(),
    };
    binder.view_reads.push(ViewRead { schema: schema.clone(), name, oid, columns, by_key: false });
}

/// Returns the relation that a name referred to when the view being expanded was defined.
pub(super) fn find_view_dependency(binder: &Binder<'_>, name: &ObjectName) -> Option<ViewRead> {
    let [.., schema, relation] = name.parts.as_slice() else { return None };
    let reads = binder.view_bindings.as_ref()?;
    reads.iter().find(|read| *read.schema == *schema.text && *read.name == *relation.text).cloned()
}

/// Binds a relation under the relation and column names that the view's text uses.
pub(super) fn bind_view_dependency(
    binder: &mut Binder<'_>,
    read: &ViewRead,
    name: &ObjectName,
    alias: Option<&Alias>,
) -> Result<(FromItem, ScopeItem), SqlError> {
    let relation = binder.catalog.relation_by_oid(read.oid).cloned().ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation \"{}\" does not exist", name.display()))
    })?;
    let own = Alias { name: Name { text: (&*read.name).into(), pos: name.pos() }, columns: Vec::new() };
    let (item, mut scope) = bind_relation_item(binder, &relation, name, Some(&own))?;
    if let Relation::Table(_) | Relation::View(_) = relation {
        // Match columns by position, and restore their old names and order.
        let position = |column: &ScopeColumn| match (&relation, &column.source) {
            (_, Some((_, number))) => usize::try_from(*number - 1).ok(),
            _ => None,
        };
        let mut known = Vec::with_capacity(read.columns.len());
        for (number, (at, name)) in read.columns.iter().enumerate() {
            let alias = alias.and_then(|alias| alias.columns.get(number));
            let name = alias.map_or_else(|| name.clone(), |alias| Arc::from(&*alias.text));
            if let Some(column) = scope.columns.iter().find(|column| position(column) == Some(*at)) {
                known.push(ScopeColumn { name, ..column.clone() });
            } else if binder.level().in_join_with_aliases {
                // A dropped column keeps its place, so that the join's aliases do not shift.
                known.push(ScopeColumn {
                    name,
                    expr: Expr::Const(Datum::Null, Type::plain(TypeId::TEXT)),
                    source: None,
                });
            }
        }
        scope.row = Some(std::mem::replace(&mut scope.columns, known).into());
    } else if let Some(alias) = alias {
        for (column, name) in scope.columns.iter_mut().zip(&alias.columns) {
            column.name = Arc::from(&*name.text);
        }
    }
    match alias {
        None => {
            scope.schema = Some(read.schema.clone());
            scope.original = None;
        }
        Some(alias) => scope.name = Some(Arc::from(&*alias.name.text)),
    }
    Ok((item, scope))
}

/// Records that a statement reads a view, or writes through it.
pub(crate) fn record_expansion(binder: &mut Binder<'_>, view: &View) {
    // These views stand in for system catalogs, which pg_dump reads under the restriction.
    let schema = binder.catalog.schema_by_oid(view.schema);
    let is_internal = schema.is_some_and(|schema| &*schema.name == cairn_sql_catalog::subscriptions::SUBSCRIBER_SCHEMA);
    if binder.first_view.is_none() && view.oid >= cairn_sql_catalog::schema::Oid::FIRST_USER && !is_internal {
        binder.first_view = Some(view.name.clone());
    }
}

/// Raises 55000 if a statement would run a view's query although `restrict_nonsystem_relation_kind` forbids it.
pub(crate) fn check_restriction(binder: &mut Binder<'_>, statement: &crate::tree::Statement) -> Result<(), SqlError> {
    use crate::tree::{Ddl, Statement, Utility};
    let Some(view) = binder.first_view.take() else { return Ok(()) };
    let runs_query = match statement {
        Statement::Ddl(ddl) => {
            matches!(**ddl, Ddl::CreateTableAs { query: Some(_), .. } | Ddl::Refresh { query: Some(_), .. })
        }
        Statement::Utility(utility) => !matches!(**utility, Utility::LockTable { .. }),
        _ => true,
    };
    let has_value = |value: &&str| binder.context.host.has_setting("restrict_nonsystem_relation_kind", value);
    if !runs_query || binder.is_unchecked() || !["view", "view, foreign-table"].iter().any(has_value) {
        return Ok(());
    }
    let message = format!("access to non-system view \"{view}\" is restricted");
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
}

/// Binds a view's query, with no enclosing query visible.
pub(crate) fn bind_view_query(binder: &mut Binder<'_>, view: &View) -> Result<Query, SqlError> {
    let (text, reads) = match &view.source {
        Some(source) => (&source.text, Some(source.reads.clone())),
        None => (&view.query, None),
    };
    let parsed = cairn_sql_parser::grammar::parse_statements(text)?;
    let [located] = parsed.as_slice() else {
        return Err(SqlError::internal("view definition is not a single statement"));
    };
    let Statement::Query(syntax) = &located.statement else {
        return Err(SqlError::internal("view definition is not a query"));
    };
    let outer = std::mem::replace(&mut binder.view_bindings, reads);
    let enclosing = (binder.view_edits.take(), binder.variables.take());
    let source = std::mem::replace(&mut binder.source, text.clone());
    let query = binder.isolated(|binder| bind_query(binder, syntax));
    binder.source = source;
    (binder.view_edits, binder.variables) = enclosing;
    binder.view_bindings = outer;
    query
}

/// Binds a view as a subquery. The enclosing query is not visible to it.
pub(crate) fn bind_view_item(
    binder: &mut Binder<'_>,
    view: &Arc<View>,
    alias: Option<&Alias>,
) -> Result<(FromItem, ScopeItem), SqlError> {
    /// Bounds the planner's work, which cannot be interrupted.
    const VIEW_REFERENCES_MAX: usize = 4096;
    binder.view_references += 1;
    record_expansion(binder, view);
    if binder.view_references > VIEW_REFERENCES_MAX {
        return Err(cairn_sql_parser::stack::too_complex());
    }
    if binder.views.contains(&view.oid) {
        let message = format!("infinite recursion detected in rules for relation \"{}\"", view.name);
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    let query = binder.in_view(view, |binder| {
        let rewrites = binder.view_edits.take();
        binder.views.push(view.oid);
        let query = bind_view_query(binder, view);
        binder.views.pop();
        binder.view_edits = rewrites;
        query
    });
    let mut query = query.map_err(cairn_sql_parser::position::strip)?;
    if crate::bind::access::has_view_option(view, "security_barrier") && binder.view_edits.is_none() {
        query.set_security_barrier();
    }
    let rel = binder.new_rel();
    let named = query.columns.iter().zip(&view.columns).enumerate();
    let columns = named
        .map(|(index, (column, (name, _)))| ScopeColumn {
            name: name.clone(),
            expr: Expr::Column(rel, index, column.ty),
            source: Some((view.oid, index as i16 + 1)),
        })
        .collect();
    let scope = make_scope_item(binder, rel, &view.name, Some(view.schema), columns, alias)?;
    let shown = scope.name.clone().unwrap_or_else(|| view.name.clone());
    let subquery = Box::new(Subquery { query, outer: Vec::new() });
    Ok((FromItem::Subquery { rel, subquery, lateral: false, alias: shown }, scope))
}
