//! CREATE VIEW and materialized views. A view's text is stored with relation names qualified and `*` expanded, so that
//! its meaning does not change later.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Materialized, Oid, Relation, TableKind, View, ViewSource};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::ty::Collated;
use cairn_sql_types::{SqlError, SqlState, Type};

use super::create_table::{check_writable_schema, relation_creation_schema, table_from_query};
use super::placement::is_remote_tier;
use crate::bind::access::check_type_usage;
use crate::bind::dml::updatable_view::{NO_UPDATABLE_COLUMNS, writable_columns};
use crate::bind::expr::collation::indeterminate_collation;
use crate::bind::from::view::bind_view_query;
use crate::bind::namespace::{resolve_table, wrong_relation_kind};
use crate::bind::query::bind_query;
use crate::bind::references::ColumnSource;
use crate::bind::stored_text::apply_rewrites;
use crate::bind::{Binder, type_name};
use crate::ddl::Ddl;
use crate::tree::Query;
use cairn_sql_parser::ast::ddl::{CreateTable as CreateTableSyntax, CreateView as CreateViewSyntax, Span};
use cairn_sql_parser::ast::{self, Body, Name, ObjectName, Statement};

pub(super) fn create_view(binder: &mut Binder<'_>, syntax: &CreateViewSyntax) -> Result<Ddl, SqlError> {
    if syntax.recursive {
        return create_recursive_view(binder, syntax).map_err(cairn_sql_parser::position::strip);
    }
    let CreateViewSyntax { name, columns: names, or_replace, query, text, .. } = syntax;
    if matches!(&query.body, Body::Select(select) if select.into.is_some()) {
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "views must not contain SELECT INTO"));
    }
    let mut schema = relation_creation_schema(binder, name, syntax.temporary)?;
    check_writable_schema(schema)?;
    let (bound, source) = bind_stored_query(binder, query, *text)?;
    if source.reads.iter().any(|read| is_temporary(binder, read.oid)) && !schema.is_temporary_schema() {
        schema = binder.settings.temporary;
        binder.notice(format!("view \"{}\" will be a temporary view", name.last()));
        if name.parts.len() > 1 {
            let message = "cannot create temporary relation in non-temporary schema";
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
    }
    if names.len() > bound.columns.len() {
        let message = "CREATE VIEW specifies more column names than columns";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    let mut columns: Vec<(Arc<str>, Type)> = Vec::with_capacity(bound.columns.len());
    for (index, column) in bound.columns.iter().enumerate() {
        let name: Arc<str> = names.get(index).map_or_else(|| column.name.clone(), |name| Arc::from(&*name.text));
        if columns.iter().any(|(known, _)| *known == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        if column.ty.said.collation == Collated::Unknown {
            return Err(indeterminate_collation(&format!("view column \"{name}\"")));
        }
        check_type_usage(binder, column.ty)?;
        columns.push((name, column.ty));
    }
    let mut options = view_options(&syntax.options)?;
    if let Some(check) = syntax.check {
        options.push(("check_option".to_owned(), check.to_owned()));
    }
    let writable = writable_columns(binder, bound, &source);
    if let Err(why) = writable
        && options.iter().any(|(name, _)| name == "check_option")
    {
        let message = "WITH CHECK OPTION is supported only on automatically updatable views";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).hint(why));
    }
    let view = View {
        oid: Oid(0),
        schema,
        name: Arc::from(name.last()),
        query: display_text(&source, &columns)?,
        columns,
        source: Some(source),
        options,
        defaults: Vec::new(),
        writable: writable.unwrap_or_else(|why| (why == NO_UPDATABLE_COLUMNS).then(Vec::new)),
        triggers: Vec::new(),
    };
    let replaces = match binder.catalog.relation(schema, name.last()) {
        None => None,
        Some(Relation::View(old)) if *or_replace => {
            check_replacement(old, &view)?;
            if view.columns.len() > old.columns.len()
                && let Some((table, _)) = binder.catalog.holder_of(old.as_table().row_type())
            {
                let what = format!(
                    "adding a column to view \"{}\" while table \"{}\" uses its row type",
                    old.name, table.name
                );
                return Err(SqlError::unsupported(what));
            }
            Some(old.oid)
        }
        Some(_) if *or_replace => return Err(wrong_relation_kind("view", name)),
        Some(_) => {
            let message = format!("relation \"{}\" already exists", name.last());
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
        }
    };
    Ok(Ddl::CreateView { view, replaces })
}

/// Binds `CREATE RECURSIVE VIEW v (n) AS query` as `CREATE VIEW v (n) AS WITH RECURSIVE v (n) AS (query) SELECT n
/// FROM v`.
fn create_recursive_view(binder: &mut Binder<'_>, syntax: &CreateViewSyntax) -> Result<Ddl, SqlError> {
    let (start, end) = syntax.text;
    let query = binder.source.get(start as usize..end as usize).unwrap_or_default();
    let columns: Vec<String> = syntax.columns.iter().map(|name| quote_ident(&name.text)).collect();
    let (name, columns) = (quote_ident(syntax.name.last()), columns.join(", "));
    let text = format!("WITH RECURSIVE {name} ({columns}) AS ({query}) SELECT {columns} FROM {name}");
    let parsed = cairn_sql_parser::grammar::parse_statements(&text)?;
    let [located] = parsed.as_slice() else {
        return Err(SqlError::internal("view definition is not a single statement"));
    };
    let Statement::Query(query) = &located.statement else {
        return Err(SqlError::internal("view definition is not a query"));
    };
    binder.source = Arc::from(text.as_str());
    let text = (located.start, located.end);
    create_view(binder, &CreateViewSyntax { query: query.clone(), text, recursive: false, ..syntax.clone() })
}

fn is_temporary(binder: &Binder<'_>, relation: Oid) -> bool {
    binder.catalog.relation_by_oid(relation).is_some_and(|found| found.identity().0.is_temporary_schema())
}

/// Binds a view's query. Also returns its stored text and the relations that it depends on.
fn bind_stored_query(binder: &mut Binder<'_>, query: &ast::Query, text: Span) -> Result<(Query, ViewSource), SqlError> {
    let params = binder.params.count();
    binder.view_edits = Some(Vec::new());
    let bound = bind_query(binder, query);
    let rewrites = binder.view_edits.take().unwrap_or_default();
    let bound = bound?;
    if binder.params.count() > params {
        return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
    }
    let text = Arc::from(apply_rewrites(&binder.source, text, rewrites));
    Ok((bound, ViewSource { text, reads: std::mem::take(&mut binder.view_reads).into() }))
}

/// Binds CREATE MATERIALIZED VIEW, which creates a table that stores its query.
pub(super) fn create_materialized_view(
    binder: &mut Binder<'_>,
    syntax: &CreateTableSyntax,
    names: &[Name],
    query: &ast::Query,
    text: Span,
    with_data: bool,
) -> Result<Ddl, SqlError> {
    let (mut bound, source) = bind_stored_query(binder, query, text)?;
    if source.reads.iter().any(|read| is_temporary(binder, read.oid)) {
        let message = "materialized views must not use temporary tables or views";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    if with_data {
        // The definition was bound without privilege checks. The query that fills the view needs them.
        let notices = binder.notices.len();
        bound = bind_query(binder, query)?;
        binder.notices.truncate(notices);
    }
    let mut table = table_from_query(binder, syntax, names, &bound)?;
    if table.tier.take_if(|tier| is_remote_tier(binder, tier)).is_some() && syntax.tier.is_some() {
        return Err(SqlError::unsupported("a materialized view in a remote tier"));
    }
    let columns: Vec<_> = table.columns.iter().map(|column| (Arc::from(column.name.as_str()), column.ty)).collect();
    let view = View {
        oid: Oid(0),
        schema: table.schema,
        name: table.name.as_str().into(),
        query: display_text(&source, &columns)?,
        columns,
        source: Some(source),
        options: Vec::new(),
        defaults: Vec::new(),
        writable: None,
        triggers: Vec::new(),
    };
    table.kind = TableKind::Materialized(Arc::new(Materialized { view: Arc::new(view), populated: with_data }));
    Ok(Ddl::CreateTableAs { table, query: with_data.then(|| Box::new(bound)) })
}

/// Binds REFRESH MATERIALIZED VIEW.
pub(super) fn refresh_materialized_view(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    concurrently: bool,
    with_data: bool,
) -> Result<Ddl, SqlError> {
    let table = resolve_table(binder, name).map_err(cairn_sql_parser::position::strip)?;
    let Some(materialized) = table.materialized().cloned() else {
        // PostgreSQL raises 0A000 for this command, not the usual 42809.
        let message = format!("\"{}\" is not a materialized view", table.name);
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    };
    if concurrently {
        if !with_data {
            let message = "REFRESH options CONCURRENTLY and WITH NO DATA cannot be used together";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        if !materialized.populated {
            let message = "CONCURRENTLY cannot be used when the materialized view is not populated";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        if !table.indexes.iter().any(|index| index.unique) {
            let schema = binder.catalog.schema_by_oid(table.schema).map(|schema| schema.name.clone());
            let shown = format!("{}.{}", schema.unwrap_or_default(), table.name);
            let message = format!("cannot refresh materialized view \"{shown}\" concurrently");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .hint("Create a unique index with no WHERE clause on one or more columns of the materialized view."));
        }
    }
    binder.record_table_use(table.oid, true);
    let query = match with_data {
        true => Some(Box::new(
            binder.in_materialized_view(table.oid, |binder| bind_view_query(binder, &materialized.view))?,
        )),
        false => None,
    };
    Ok(Ddl::Refresh { table, query })
}

impl Binder<'_> {
    /// Resolves the relations that a view's stored text refers to.
    pub fn view_source(&mut self, text: &Arc<str>) -> Result<ViewSource, SqlError> {
        let parsed = cairn_sql_parser::grammar::parse_statements(text)?;
        let [located] = parsed.as_slice() else {
            return Err(SqlError::internal("view definition is not a single statement"));
        };
        let Statement::Query(query) = &located.statement else {
            return Err(SqlError::internal("view definition is not a query"));
        };
        self.source = text.clone();
        let (_, source) = self.unchecked(|binder| bind_stored_query(binder, query, (located.start, located.end)))?;
        Ok(ViewSource { text: text.clone(), ..source })
    }

    /// Returns a view's stored text in the form that this release stores. Also returns the relation and attribute number
    /// of each column that it uses.
    #[doc(hidden)]
    pub fn analyze_view(&mut self, source: &ViewSource) -> Result<(Arc<str>, Vec<ColumnSource>), SqlError> {
        let parsed = cairn_sql_parser::grammar::parse_statements(&source.text)?;
        let Some(Statement::Query(query)) = parsed.first().map(|located| &located.statement) else {
            return Err(SqlError::internal("view definition is not a query"));
        };
        (self.source, self.view_bindings) = (source.text.clone(), Some(source.reads.clone()));
        let (_, stored) = self.unchecked(|binder| bind_stored_query(binder, query, (0, source.text.len() as u32)))?;
        Ok((stored.text, std::mem::take(&mut self.references.columns)))
    }

    /// Checks that a view's query can still be bound.
    pub fn check_view(&mut self, view: &View) -> Result<(), SqlError> {
        self.unchecked(|binder| bind_view_query(binder, view)).map(drop)
    }
}

/// Returns the view's text with its column names as output labels.
fn display_text(source: &ViewSource, columns: &[(Arc<str>, Type)]) -> Result<Arc<str>, SqlError> {
    let names: Vec<Arc<str>> = columns.iter().map(|(name, _)| name.clone()).collect();
    crate::labels::labelled(source.text.to_string(), &names).map(Arc::from)
}

/// Validates view options, as in `WITH (security_barrier, check_option = local)`.
pub(super) fn view_options(written: &[(Name, Option<String>)]) -> Result<Vec<(String, String)>, SqlError> {
    let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    let mut options: Vec<(String, String)> = Vec::with_capacity(written.len());
    for (name, value) in written {
        let value = value.clone().unwrap_or_else(|| "true".to_owned()).to_lowercase();
        if options.iter().any(|(known, _)| *known == *name.text) {
            return invalid(format!("parameter \"{}\" specified more than once", name.text));
        }
        match &*name.text {
            "security_barrier" | "security_invoker" => {
                let known = ["true", "false", "on", "off", "yes", "no", "1", "0"];
                if !known.contains(&&*value) {
                    return invalid(format!("invalid value for boolean option \"{}\": {value}", name.text));
                }
            }
            "check_option" => {
                if !matches!(&*value, "local" | "cascaded") {
                    let message = "invalid value for enum option \"check_option\": ".to_owned() + &value;
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
                        .detail("Valid values are \"local\" and \"cascaded\"."));
                }
            }
            other => return invalid(format!("unrecognized parameter \"{other}\"")),
        }
        options.push((name.text.to_string(), value));
    }
    Ok(options)
}

/// Checks CREATE OR REPLACE VIEW, which must keep the existing columns and may append new ones.
fn check_replacement(old: &View, new: &View) -> Result<(), SqlError> {
    let refuse = |message: String| Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    if new.columns.len() < old.columns.len() {
        return refuse("cannot drop columns from view".to_owned());
    }
    for ((old_name, old_type), (new_name, new_type)) in old.columns.iter().zip(&new.columns) {
        if old_name != new_name {
            let message = format!("cannot change name of view column \"{old_name}\" to \"{new_name}\"");
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
                .hint("Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead."));
        }
        if old_type != new_type {
            return refuse(format!(
                "cannot change data type of view column \"{old_name}\" from {} to {}",
                type_name(old_type.id),
                type_name(new_type.id)
            ));
        }
    }
    Ok(())
}
