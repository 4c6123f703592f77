//! The columns that views and SQL-standard bodies use. The catalog stores only their text, so the binder resolves them.

use std::sync::{Mutex, PoisonError};

use cairn_sql_types::Datum;
use rustc_hash::FxHashMap;

use super::columns::{INFO_VIEW_COLUMN_USAGE, PG_DEPEND};
use super::{dependencies, keys, usage, visible_rows};
use crate::check_text::uses;
use crate::functions::Facts;
use crate::routine::Routine;
use crate::schema::{Oid, Relation, SystemRelation, View, ViewSource};
use crate::snapshot::Catalog;

/// Columns, each as a relation and an attribute number.
pub type Columns = Vec<(Oid, i16)>;

/// A definition that is stored as SQL text.
#[derive(Clone, Copy, Debug)]
pub enum Definition<'a> {
    /// The query of a view.
    View(&'a ViewSource),
    /// A routine with a SQL-standard body.
    Routine(&'a Routine),
}

/// Returns the columns that a definition uses, or `None` if it cannot be bound.
pub type Resolver = fn(&Catalog, Definition<'_>) -> Option<Columns>;

/// The resolved columns of each view. They depend only on its source, so all versions of a catalog share one cache.
#[derive(Debug, Default)]
pub(crate) struct ViewColumns(Mutex<FxHashMap<Oid, (ViewSource, Columns)>>);

/// Like [`keys::listed_rows`], but finds the columns of definitions with `resolve` instead of matching their names.
pub fn resolved_rows(
    relation: &SystemRelation,
    catalog: &Catalog,
    facts: &Facts,
    resolve: Resolver,
) -> Option<Vec<Vec<Datum>>> {
    if relation.oid == PG_DEPEND.oid {
        Some(dependencies::rows(catalog, resolve))
    } else if relation.oid == INFO_VIEW_COLUMN_USAGE.oid {
        Some(visible_rows(relation, catalog, facts, usage::view_columns(catalog, facts, resolve)))
    } else {
        keys::listed_rows(relation, catalog, facts)
    }
}

/// Returns the columns that a view uses.
pub(super) fn of_view(catalog: &Catalog, view: &View, resolve: Resolver) -> Option<Columns> {
    let source = view.source.as_ref()?;
    let lock = || catalog.view_columns.0.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, columns)) = lock().get(&view.oid).filter(|known| known.0 == *source) {
        return Some(columns.clone());
    }
    let columns = resolve(catalog, Definition::View(source))?;
    let mut cache = lock();
    if cache.len() == cache.capacity() {
        cache.retain(|view, _| catalog.relation_by_oid(*view).is_some());
    }
    cache.insert(view.oid, (source.clone(), columns.clone()));
    Some(columns)
}

/// Returns the position and name of each column of a relation that a definition uses. If the definition is not resolved,
/// these are the columns whose names occur in its text.
pub(super) fn columns_read(read: &Relation, text: &str, resolved: Option<&Columns>) -> Vec<(usize, String)> {
    let mut columns: Vec<(usize, String)> = match read {
        Relation::Table(table) => table.live_columns().map(|(at, column)| (at, column.name.to_string())).collect(),
        Relation::View(view) => view.columns.iter().map(|(name, _)| name.to_string()).enumerate().collect(),
        _ => Vec::new(),
    };
    let oid = read.identity().2;
    columns
        .retain(|(at, name)| resolved.map_or_else(|| uses(text, name), |used| used.contains(&(oid, *at as i16 + 1))));
    columns
}
