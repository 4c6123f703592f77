//! The dependencies that need [object locks](crate::object_locks), although a catalog row does not contain their OIDs.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_types::TypeId;
use cairn_sql_types::extension::{UNACCENT, provider_of};
use cairn_sql_types::functions::trigger::MODDATETIME;

use crate::changes::RowId;
use crate::schema::{Oid, Table};
use crate::snapshot::Catalog;
use crate::spaces::Kind;

/// Returns the routines that the new or rebuilt indexes of a table may call. A body calls other routines by name.
pub(crate) fn indexed_routines(catalog: &Catalog, table: &Table, old: Option<&Arc<Table>>) -> BTreeSet<Oid> {
    let new = table.indexes.iter().filter(|index| old.is_none_or(|old| old.spaces().all(|space| space != index.space)));
    let (mut pending, mut found) = (Vec::from_iter(new.flat_map(|index| index.called_routines())), BTreeSet::new());
    while let Some(oid) = pending.pop() {
        if found.insert(oid)
            && let Some(caller) = catalog.routine(oid)
        {
            let body = caller.body.to_lowercase();
            pending.extend(caller.required_routines());
            pending
                .extend(catalog.routines().filter(|own| body.contains(&own.name.to_lowercase())).map(|own| own.oid()));
        }
    }
    found
}

/// Returns whether a row has SQL text that names relations: a query, a policy or a SQL-standard body.
fn has_stored_query(catalog: &Catalog, RowId { kind, oid, class }: RowId) -> bool {
    match kind {
        Kind::View => catalog.view(oid).is_some(),
        Kind::Table => catalog.table(oid).is_some_and(|own| own.materialized().is_some()),
        Kind::Routine => catalog.routine(oid).is_some_and(|own| own.standard_body.is_some()),
        Kind::Acl => catalog.stored_acl(class, oid).is_some_and(|own| !own.row_security.policies.is_empty()),
        _ => false,
    }
}

/// Returns the schemas whose renaming must rewrite a row. The text of a view can instead be updated at commit.
pub(crate) fn named_schemas(catalog: &Catalog, id: RowId, references: &BTreeSet<Oid>) -> BTreeSet<Oid> {
    if !has_stored_query(catalog, id) || catalog.view(id.oid).is_some_and(|view| view.source.is_some()) {
        return BTreeSet::new();
    }
    let named = references.iter().filter(|oid| id.kind == Kind::Acl || **oid != id.oid);
    named.filter_map(|oid| Some(catalog.relation_by_oid(*oid)?.identity().0)).collect()
}

/// Returns the relations on which a sequence or view depends as it did before a change. They need no locks, because
/// other transactions already see those dependencies.
pub(crate) fn kept_relations(before: &Catalog, after: &Catalog, id: RowId) -> BTreeSet<Oid> {
    let [old_owner, owner] = [before, after].map(|catalog| catalog.sequence(id.oid).and_then(|own| own.owned_by));
    let [old_source, source] = [before, after].map(|catalog| catalog.view(id.oid).and_then(|own| own.source.as_ref()));
    match (id.kind, owner, source) {
        (Kind::Sequence, Some((table, _)), _) if owner == old_owner => BTreeSet::from([table]),
        (Kind::View, _, Some(own)) if source == old_source => own.reads.iter().map(|read| read.oid).collect(),
        _ => BTreeSet::new(),
    }
}

/// Returns the extensions on which a row may depend.
pub(crate) fn used_extensions(catalog: &Catalog, id: RowId, references: &BTreeSet<Oid>) -> Vec<Oid> {
    let mut names = BTreeSet::from_iter(references.iter().filter_map(|oid| match oid.0 {
        MODDATETIME => Some("moddatetime"),
        UNACCENT => Some("unaccent"),
        other => TypeId(other).extension().or(provider_of(other)),
    }));
    if let Some(table) = catalog.table(id.oid).filter(|_| id.kind == Kind::Table) {
        for index in &table.indexes {
            names.extend(index.method.extension());
            names.extend(index.columns.iter().filter_map(|key| key.operator_class(table, index.method)?.extension()));
        }
    }
    // The OIDs of its views are too small to be among the references.
    names.extend(has_stored_query(catalog, id).then_some("pg_stat_statements"));
    names.extend(catalog.extension("earthdistance").filter(|own| own.oid == id.oid).map(|_| "cube"));
    names.into_iter().filter_map(|name| Some(catalog.extension(name)?.oid)).collect()
}
