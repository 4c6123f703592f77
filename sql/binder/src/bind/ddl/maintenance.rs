//! REINDEX, CLUSTER and ALTER INDEX. CLUSTER does not reorder rows: it only records the index.

use std::sync::Arc;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{Method, Relation, Table, TableKey};
use cairn_sql_catalog::shared::FIRST_DATABASE;
use cairn_sql_types::{SqlError, SqlState};

use super::index_options::{check_tablespace, merge_index_options};
use crate::bind::Binder;
use crate::bind::namespace::{find_relation, missing_relation, system_catalog_denied};
use crate::ddl::{Ddl, Indexes};
use cairn_sql_parser::ast::ddl::{AlterIndex, Reindex, ReindexWhat};
use cairn_sql_parser::ast::{Name, ObjectName};

pub(super) fn bind_reindex(binder: &mut Binder<'_>, syntax: &Reindex) -> Result<Ddl, SqlError> {
    let name = &syntax.name;
    let wrong = |what: &str| {
        let message = format!("\"{}\" is not {what}", name.last());
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
    };
    let mut alone = syntax.concurrently.then_some("REINDEX CONCURRENTLY");
    let all = |table: &Arc<Table>| Indexes { table: table.clone(), only: None };
    let lasting = binder.catalog.tables().filter(|table| !table.is_temporary());
    let mut tables = match syntax.what {
        ReindexWhat::Index => match maintenance_target(binder, name)? {
            Relation::Index(table, index) => vec![Indexes { table: table.clone(), only: Some(index.oid) }],
            Relation::PrimaryKey(_) => Vec::new(),
            _ => return wrong("an index"),
        },
        ReindexWhat::Table => match maintenance_target(binder, name)? {
            Relation::Table(table) => vec![all(table)],
            Relation::System(_) => Vec::new(),
            _ => return wrong("a table or materialized view"),
        },
        ReindexWhat::Schema => {
            let Some(schema) = binder.catalog.schema(name.last()) else {
                let message = format!("schema \"{}\" does not exist", name.last());
                return Err(SqlError::new(SqlState::INVALID_SCHEMA_NAME, message));
            };
            alone = Some("REINDEX SCHEMA");
            lasting.filter(|table| table.schema == schema.oid).map(all).collect()
        }
        ReindexWhat::Database | ReindexWhat::System => {
            // The first database also has the names `postgres` and `cairn`.
            let is_first = binder.catalog.home.database == FIRST_DATABASE;
            let names_first =
                matches!(name.last(), "postgres" | "cairn") && binder.settings.shared.database(name.last()).is_none();
            if !(name.last().is_empty() || name.last() == binder.settings.database || is_first && names_first) {
                return Err(SqlError::unsupported_message("can only reindex the currently open database"));
            }
            let is_system = matches!(syntax.what, ReindexWhat::System);
            alone = Some(if is_system { "REINDEX SYSTEM" } else { "REINDEX DATABASE" });
            lasting.filter(|_| !is_system).map(all).collect()
        }
    };
    let mut at = 0;
    while matches!(syntax.what, ReindexWhat::Index | ReindexWhat::Table) && at < tables.len() {
        let (parent, index) = (tables[at].table.clone(), tables[at].only);
        for partition in binder.catalog.partitions(&parent) {
            let only = index.and_then(|index| partition.attached_object(index));
            if only.is_some() == index.is_some() {
                tables.push(Indexes { table: partition.clone(), only });
            }
        }
        at += 1;
    }
    tables.retain(|one| one.table.schema != Oid::PG_CATALOG && !one.table.indexes.is_empty());
    tables.sort_by_key(|one| one.table.oid);
    Ok(Ddl::Reindex { tables, alone })
}

pub(super) fn bind_cluster(
    binder: &mut Binder<'_>,
    table: Option<&ObjectName>,
    index: Option<&Name>,
) -> Result<Ddl, SqlError> {
    binder.notice("CLUSTER has no effect in Cairn on the order of rows");
    let Some(name) = table else { return Ok(Ddl::Maintained { tag: "CLUSTER", alone: Some("CLUSTER") }) };
    let table = match maintenance_target(binder, name)? {
        Relation::Table(table) => table.clone(),
        Relation::System(relation) => return Err(system_catalog_denied(relation.name)),
        _ => {
            let message = format!("\"{}\" is not a table or materialized view", name.last());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    };
    match index {
        Some(index) => {
            binder.record_table_use(table.oid, true);
            let index = clusterable_index(&table, index)?;
            Ok(Ddl::Cluster { table, index })
        }
        None if table.clustered_on.is_some() => Ok(Ddl::Maintained { tag: "CLUSTER", alone: None }),
        None => {
            let message = format!("there is no previously clustered index for table \"{}\"", table.name);
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
        }
    }
}

/// Binds ALTER INDEX with SET, RESET or SET TABLESPACE.
pub(super) fn alter_index(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    if_exists: bool,
    action: &AlterIndex,
) -> Result<Ddl, SqlError> {
    if if_exists && find_relation(binder, name)?.is_none() {
        let notice = format!("relation \"{}\" does not exist, skipping", name.last());
        let notice = cairn_sql_parser::Notice::new(SqlState::SUCCESSFUL_COMPLETION, notice);
        return Ok(Ddl::Nothing { notice, tag: "ALTER INDEX" });
    }
    let (table, index) = match maintenance_target(binder, name)? {
        Relation::Index(table, index) => (table.clone(), Some(index.clone())),
        Relation::PrimaryKey(table) => (table.clone(), None),
        _ => {
            let message = format!("\"{}\" is not an index", name.last());
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    };
    let method = index.as_ref().map_or(Method::Btree, |index| index.method);
    let known = index.as_ref().map(|index| index.options.clone()).unwrap_or_default();
    let options = match action {
        AlterIndex::Attach(attached) => return super::partition::bind_attach_index(binder, name, attached),
        AlterIndex::Tablespace(space) => {
            check_tablespace(space)?;
            return Ok(Ddl::Maintained { tag: "ALTER INDEX", alone: None });
        }
        AlterIndex::Set(new) => merge_index_options(method, known, new)?,
        AlterIndex::Reset(names) => {
            let gone = |own: &str| names.iter().any(|(name, _)| name.text.to_lowercase() == own);
            known.into_iter().filter(|(own, _)| !gone(own)).collect()
        }
    };
    let Some(index) = index else {
        binder.notice(format!("storage parameters of primary key \"{}\" are ignored", name.last()));
        return Ok(Ddl::Maintained { tag: "ALTER INDEX", alone: None });
    };
    binder.record_table_use(table.oid, true);
    Ok(Ddl::SetIndexOptions { table, index: index.oid, options })
}

fn maintenance_target<'b>(binder: &'b Binder<'_>, name: &ObjectName) -> Result<&'b Relation, SqlError> {
    find_relation(binder, name)?.ok_or_else(|| cairn_sql_parser::position::strip(missing_relation(name)))
}

/// Resolves the index of CLUSTER, which must be a non-partial btree or GiST index.
pub(super) fn clusterable_index(table: &Table, name: &Name) -> Result<Oid, SqlError> {
    if let TableKey::Primary { oid, name: own, .. } = &table.key
        && **own == *name.text
    {
        return Ok(*oid);
    }
    let index = table.indexes.iter().find(|index| *index.name == *name.text).ok_or_else(|| {
        let message = format!("index \"{}\" for table \"{}\" does not exist", name.text, table.name);
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })?;
    let message = match (index.method, &index.predicate) {
        (Method::Btree | Method::Gist, None) => return Ok(index.oid),
        (Method::Btree | Method::Gist, Some(_)) => format!("cannot cluster on partial index \"{}\"", name.text),
        _ => format!("cannot cluster on index \"{}\" because access method does not support clustering", name.text),
    };
    Err(SqlError::unsupported_message(message))
}
