//! The replica sets' copies of types and routines, by OID, and the durable records of those that no table may need.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use cairn_sql_types::user::UserType;
use cairn_txn::{Access, Direction, Isolation, KeyRange, Shard, Txn};

pub use super::locks::{RemoteLock, excludes_other_ddl};
use super::routines::Dependencies;
use super::{RemoteSchema, literal};
use crate::error::CatalogError;
use crate::routine::Routine;
use crate::schema::{Oid, Table};
use crate::snapshot::Catalog;
use crate::spaces::COUNTERS;

const PREFIX: &[u8] = b"copy.";
const PREFIX_END: &[u8] = b"copy/";

/// States that a replica set may have a copy of an object without a table that needs it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopyRecord {
    /// The object's database.
    pub database: Oid,
    /// The type or routine.
    pub object: Oid,
    /// The name of the replica set.
    pub set: Arc<str>,
}

impl CopyRecord {
    fn key(&self) -> Vec<u8> {
        [PREFIX, &self.database.0.to_be_bytes(), &self.object.0.to_be_bytes(), self.set.as_bytes()].concat()
    }

    fn parse(key: &[u8]) -> Option<Self> {
        let (database, rest) = key.strip_prefix(PREFIX)?.split_first_chunk()?;
        let (object, set) = rest.split_first_chunk()?;
        let [database, object] = [database, object].map(|bytes| Oid(u32::from_be_bytes(*bytes)));
        Some(Self { database, object, set: std::str::from_utf8(set).ok()?.into() })
    }

    /// Returns all records.
    pub fn all(shard: &mut Shard) -> Result<Vec<Self>, CatalogError> {
        let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
        let mut scan = || {
            shard.begin_statement(&mut txn)?;
            let range = KeyRange { start: Bound::Excluded(PREFIX), end: Bound::Excluded(PREFIX_END) };
            let (mut cursor, mut found) = (shard.scan(&txn, COUNTERS, range, Direction::Forward)?, Vec::new());
            while let Some(entry) = cursor.next()? {
                found.extend(Self::parse(entry.key));
            }
            Ok::<_, CatalogError>(found)
        };
        let found = scan();
        shard.abort(txn);
        found
    }

    /// Stores records. It writes a row even if there are none, so that the commit needs a quorum.
    pub fn store(records: &[Self], shard: &Shard, txn: &mut Txn) -> Result<(), CatalogError> {
        for key in records.iter().map(Self::key).chain([PREFIX.to_vec()]) {
            shard.put_covered(txn, COUNTERS, &key, &[])?;
        }
        Ok(())
    }

    /// Deletes records.
    pub fn delete(records: &[Self], shard: &Shard, txn: &mut Txn) -> Result<(), CatalogError> {
        Ok(records.iter().try_for_each(|own| shard.delete_covered(txn, COUNTERS, &own.key()))?)
    }
}

/// Returns the types and routines that a replica set needs for these tables.
pub fn needed_objects<'a>(catalog: &Catalog, tables: impl IntoIterator<Item = &'a Arc<Table>>) -> BTreeSet<Oid> {
    match catalog.user_types().next().is_some() || catalog.routines().next().is_some() {
        true => Dependencies::of(catalog, tables).objects(),
        false => BTreeSet::new(),
    }
}

/// Returns whether the object that defines a type is among `objects`.
pub fn has_type(objects: &BTreeSet<Oid>, ty: &UserType) -> bool {
    ty.id.object().is_some_and(|object| objects.contains(&Oid(object)))
}

/// Returns the definitions of types and routines, each in dependency order.
pub fn definitions(catalog: &Catalog, objects: &BTreeSet<Oid>) -> (Vec<Arc<UserType>>, Vec<Arc<Routine>>) {
    let Dependencies { mut types, mut routines, .. } =
        Dependencies::of_objects(catalog, &Vec::from_iter(objects.iter().copied()));
    types.retain(|ty| has_type(objects, ty));
    routines.retain(|own| objects.contains(&own.oid()));
    (types, routines)
}

impl RemoteSchema<'_> {
    /// Returns the types and routines that the replica set's tables need.
    #[doc(hidden)]
    pub fn needed_objects(self) -> BTreeSet<Oid> {
        needed_objects(self.catalog, self.tables())
    }

    /// Builds the command that drops the copy of an object, if it exists and has the ownership `mark`.
    #[doc(hidden)]
    pub fn drop_copy(self, object: Oid, mark: &str) -> Option<String> {
        let (kind, lookup, class, name) = match self.catalog.routine(object) {
            Some(routine) => ("ROUTINE", "to_regprocedure", "pg_proc", self.signature(routine)),
            None => {
                let ty = self.catalog.types.by_object.get(&object)?;
                let range = ty.id.range().and_then(|range| self.catalog.user_type(range));
                ("TYPE", "to_regtype", "pg_type", self.type_name(range.as_ref().unwrap_or(ty)))
            }
        };
        let block = format!(
            "BEGIN IF obj_description({lookup}({}), '{class}') = {} THEN EXECUTE {}; END IF; \
             EXCEPTION WHEN undefined_object OR invalid_schema_name THEN NULL; END",
            literal(&name),
            literal(mark),
            literal(&format!("DROP {kind} {name} CASCADE"))
        );
        Some(format!("DO {}", literal(&block)))
    }

    /// Builds the conditions under which the replica set lacks one of these schemas, or a collation.
    #[doc(hidden)]
    pub fn absence_conditions(self, schemas: &BTreeSet<Oid>) -> Vec<String> {
        let schemas = schemas.iter().map(|schema| ("namespace", self.schema(*schema)));
        let collations =
            self.catalog.user_collations().map(|own| ("collation", self.name_in(Oid(own.schema), &own.name)));
        schemas.chain(collations).map(|(kind, name)| format!("to_reg{kind}({}) IS NULL", literal(&name))).collect()
    }
}
