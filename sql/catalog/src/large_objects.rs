//! Large object storage. `pg_largeobject` and `pg_largeobject_metadata` are ordinary tables, with PostgreSQL's names,
//! OIDs and columns.
//!
//! A new database gets them at creation, and an older one when the leader opens it. Followers and databases without
//! large objects need no special handling.

use std::sync::Arc;

use cairn_base::{EngineCode, Timestamp};
use cairn_sql_types::{Type, TypeId};
use cairn_txn::{Shard, SpaceOptions, Txn};

use crate::counters;
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::notes::{ColumnNotes, ReplicaIdentity};
use crate::schema::{Column, Distribution, Oid, Table, TableKey, TableKind};
use crate::snapshot::Catalog;
use crate::system::columns::{Definition, PG_LARGEOBJECT, PG_LARGEOBJECT_METADATA};

/// The first OID that `lo_create` assigns. Lower ones are reserved by PostgreSQL.
const FIRST: u32 = 16_384;

/// Creates the tables in this engine if the database lacks them. The caller commits.
pub fn provide(
    shard: &mut Shard,
    txn: &mut Txn,
    catalog: Catalog,
    engine: &Arc<str>,
    code: EngineCode,
) -> Result<Catalog, CatalogError> {
    if catalog.table(PG_LARGEOBJECT.oid).is_some() {
        return Ok(catalog);
    }
    let mut edit = Edit::new(shard, txn, &catalog);
    let pages = (PG_LARGEOBJECT, vec![0, 1], Oid(2683), "pg_largeobject_loid_pn_index");
    let metadata = (PG_LARGEOBJECT_METADATA, vec![0], Oid(2996), "pg_largeobject_metadata_oid_index");
    for (definition, key, index, index_name) in [pages, metadata] {
        let columns = columns_of(&definition);
        let table = Table {
            oid: definition.oid,
            schema: definition.schema,
            name: definition.name.into(),
            layout: Table::layout_of(&columns),
            columns,
            space: edit.new_space(code, &SpaceOptions::default())?,
            distribution: Distribution::By(key.clone()),
            key: TableKey::Primary { oid: index, name: index_name.into(), columns: key },
            indexes: Vec::new(),
            checks: Vec::new(),
            foreign_keys: Vec::new(),
            referenced_by: Vec::new(),
            partitioning: Default::default(),
            engine: engine.clone(),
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
        };
        edit.put_table(table)?;
    }
    Ok(edit.into_catalog())
}

/// Builds a table's columns. All but the ACL are NOT NULL.
fn columns_of(definition: &Definition) -> Vec<Column> {
    let column = |(name, ty): &(&'static str, TypeId)| Column {
        name: (*name).into(),
        ty: Type::from(*ty),
        domain: None,
        not_null: *name != "lomacl",
        default: None,
        missing: None,
        identity: None,
        generated: false,
        dropped: false,
        notes: ColumnNotes::default(),
    };
    definition.columns.iter().map(column).collect()
}

/// Allocates an OID for a new large object. It may already be in use, because clients can choose OIDs.
pub fn new_number(shard: &mut Shard) -> Result<u32, CatalogError> {
    counters::take_cyclic(shard, b"largeobject.oid", FIRST, u32::MAX)
}
