//! Declarative partitioning: partition keys, partition bounds and the tree that they form.
//!
//! A partitioned table has the definition and the spaces of an ordinary table, but its spaces stay empty. Each
//! partition records its parent and its bound. The catalog derives each parent's sorted [`Partitions`] from those
//! records.
//!
//! **Invariants**
//! - A partition has the same live columns as its parent, by name and type, but possibly at other positions. A
//!   [`ColumnMap`] converts between them.
//! - A statement [locks] each local partition that it reaches. In a sharded tree it locks only the table that it names,
//!   so with shards any change of a partition also locks and rewrites the catalog rows of all its ancestors.

mod bound;
mod column_map;
#[doc(hidden)]
pub mod locks;
mod prune;
pub(crate) mod stored;

use std::sync::Arc;

use cairn_sql_types::functions::PRECOMPUTED_HASH;
use cairn_sql_types::{Datum, SqlError, TypeId};

pub use self::bound::{Bound, BoundSpec, Partitions, RangeValue};
pub use self::column_map::ColumnMap;
pub use self::prune::{KeyName, Restriction};
use crate::operator_family::hash_class;
use crate::schema::{Index, IndexColumn, IndexKey, Method, Oid, Table};
use crate::snapshot::Catalog;

/// The maximum number of levels below a partitioned table, which bounds every recursion over the tree.
pub const LEVELS_MAX: usize = 32;

/// The place of a table in a partition tree. The default describes a table outside any tree.
#[derive(Clone, Debug, Default)]
pub struct Partitioning {
    /// PARTITION BY
    pub key: Option<Arc<PartitionKey>>,
    /// PARTITION OF
    pub parent: Option<Arc<PartitionOf>>,
    /// INHERITS
    #[doc(hidden)]
    pub inheritance: Option<Arc<crate::inheritance::Inheritance>>,
    /// OF: the composite type that determines the columns.
    #[doc(hidden)]
    pub of_type: Option<cairn_sql_types::TypeId>,
    /// Set in the copy that [`crate::inheritance::expand`] returns.
    #[doc(hidden)]
    pub includes_children: bool,
}

/// A partitioning method.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Strategy {
    /// RANGE
    Range,
    /// LIST
    List,
    /// HASH
    Hash,
}

/// The columns and expressions by which a table is partitioned.
#[derive(Clone, Debug)]
pub struct PartitionKey {
    /// The method.
    pub strategy: Strategy,
    /// The key columns, each in ascending order.
    pub columns: Vec<IndexColumn>,
}

/// A partition's link to its parent.
#[derive(Clone, Debug)]
pub struct PartitionOf {
    /// The partitioned table.
    pub parent: Oid,
    /// The keys that the partition accepts.
    pub bound: Arc<Bound>,
    /// The OID of each index, foreign key and trigger that is attached to one of the parent, with the OID of that one.
    /// CHECK constraints correspond by name.
    pub inherited: Vec<(Oid, Oid)>,
}

impl Strategy {
    /// Returns the method's SQL name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Strategy::Range => "range",
            Strategy::List => "list",
            Strategy::Hash => "hash",
        }
    }

    /// Returns the access method of the key's operator classes.
    pub(crate) fn access_method(self) -> Method {
        if self == Strategy::Hash { Method::Hash } else { Method::Btree }
    }

    /// Returns the method of this name.
    pub fn named(name: &str) -> Option<Self> {
        [Strategy::Range, Strategy::List, Strategy::Hash].into_iter().find(|strategy| strategy.name() == name)
    }
}

impl PartitionKey {
    fn as_index(&self) -> Index {
        Index { columns: self.columns.clone(), ..Index::default() }
    }

    /// Returns whether the key depends on this column of its table.
    pub fn uses(&self, table: &Table, column: usize) -> bool {
        self.as_index().uses(table, column)
    }

    /// Returns the key with a table column renamed in its expressions.
    #[must_use]
    pub fn with_column_renamed(&self, old: &str, new: &str) -> Self {
        Self { strategy: self.strategy, columns: self.as_index().with_column_renamed(old, new).columns }
    }

    /// Returns the types of the key columns. That of a finished hash is [`PRECOMPUTED_HASH`].
    pub fn types<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = TypeId> + Clone + 'a {
        self.columns.iter().map(|column| match self.strategy == Strategy::Hash && hash_class(column).is_some() {
            true => PRECOMPUTED_HASH,
            false => column.ty(table).id,
        })
    }

    /// Returns the table column and the class of a key column that a user-defined class hashes.
    pub(crate) fn hashed_column(&self, table: &Table, column: &IndexColumn) -> Option<(usize, Oid)> {
        let (class, alone) = (hash_class(column)?, Self { strategy: self.strategy, columns: vec![column.clone()] });
        table.live_columns().find(|(at, _)| alone.uses(table, *at)).map(|(at, _)| (at, class))
    }

    /// Returns whether the key has COLLATE or an operator class, or hashes arrays. Earlier releases cannot use such a key.
    #[doc(hidden)]
    pub fn is_extended(&self, table: &Table) -> bool {
        self.columns.iter().any(|own| own.collation.is_some() || own.class.is_some())
            || self.strategy == Strategy::Hash && self.types(table).any(|ty| ty.element().is_some())
    }

    /// Returns the SQL text of each key expression.
    pub fn expressions(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter_map(|column| match &column.key {
            IndexKey::Column(_) => None,
            IndexKey::Expression(expression) => Some(&*expression.text),
        })
    }
}

impl Table {
    /// Returns the partition key of a partitioned table.
    #[inline]
    pub fn partition_key(&self) -> Option<&PartitionKey> {
        self.partitioning.key.as_deref()
    }

    /// Returns whether the table has a partition key, and therefore no rows of its own.
    #[inline]
    pub fn is_partitioned(&self) -> bool {
        self.partitioning.key.is_some()
    }

    /// Returns the link to the parent of a partition.
    #[inline]
    pub fn partition_of(&self) -> Option<&PartitionOf> {
        self.partitioning.parent.as_deref()
    }

    /// Returns whether the table is partitioned or is a partition.
    #[inline]
    pub fn is_in_partition_tree(&self) -> bool {
        self.is_partitioned() || self.partitioning.parent.is_some()
    }

    /// Returns the parent's index, foreign key or trigger to which the one with this OID is attached.
    pub fn parent_object(&self, own: Oid) -> Option<Oid> {
        self.partition_of()?.inherited.iter().find(|(known, _)| *known == own).map(|(_, parent)| *parent)
    }

    /// Returns the index, foreign key or trigger that is attached to the parent's one with this OID.
    pub fn attached_object(&self, parent: Oid) -> Option<Oid> {
        self.partition_of()?.inherited.iter().find(|(_, known)| *known == parent).map(|(own, _)| *own)
    }
}

impl Catalog {
    /// Returns the direct partitions of a table, in the order of their bounds.
    pub fn partitions(&self, table: &Table) -> Vec<&Arc<Table>> {
        let oids = self.partition_bounds(table).map(Partitions::tables).unwrap_or_default();
        oids.into_iter().filter_map(|oid| self.table(oid)).collect()
    }

    /// Returns the sorted bounds of a table's partitions, if it has any.
    pub fn partition_bounds(&self, table: &Table) -> Option<&Partitions> {
        table.partition_key().and_then(|_| self.partitions.get(&table.oid)).map(|partitions| &**partitions)
    }

    /// Returns the partitions of a table at all levels, each before its own partitions.
    pub fn descendants(&self, table: &Table) -> Vec<&Arc<Table>> {
        let mut all = Vec::new();
        for partition in self.partitions(table) {
            all.push(partition);
            all.extend(self.descendants(partition));
        }
        all
    }

    /// Returns the parent of a partition, then that table's parent, and so on.
    pub fn ancestors<'a>(&'a self, table: &Table) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
        let parent = move |table: &Table| self.table(table.partition_of()?.parent);
        std::iter::successors(parent(table), move |table| parent(table)).take(LEVELS_MAX + 1)
    }

    /// Returns the index, foreign key or trigger of a partition that is attached, at any distance, to one of an
    /// ancestor.
    pub fn inherited_object(&self, partition: &Table, of_ancestor: Oid) -> Option<Oid> {
        let link = partition.partition_of()?;
        partition
            .attached_object(of_ancestor)
            .or_else(|| partition.attached_object(self.inherited_object(self.table(link.parent)?, of_ancestor)?))
    }

    /// Returns whether every partition, at all levels, has an index that is attached to this index of the table.
    pub fn is_index_valid(&self, table: &Table, index: Oid) -> bool {
        self.partitions(table)
            .into_iter()
            .all(|partition| partition.attached_object(index).is_some_and(|own| self.is_index_valid(partition, own)))
    }

    /// Returns the direct partition of a table that accepts these values of its partition key.
    pub fn partition_for(&self, table: &Table, values: &[Datum]) -> Result<Option<&Arc<Table>>, SqlError> {
        let (Some(key), Some(bounds)) = (table.partition_key(), self.partition_bounds(table)) else { return Ok(None) };
        Ok(bounds.route(key.strategy, key.types(table), values)?.and_then(|oid| self.table(oid)))
    }

    /// Adds a partition to the bounds of its parent, unless it is listed already.
    pub(crate) fn link_partition(&mut self, table: &Table) {
        if let Some(link) = table.partition_of() {
            Arc::make_mut(self.partitions.entry(link.parent)).insert(table.oid, &link.bound);
        }
    }

    /// Removes a partition from the bounds of its parent.
    pub(crate) fn unlink_partition(&mut self, table: &Table) {
        let Some(link) = table.partition_of() else { return };
        let bounds = Arc::make_mut(self.partitions.entry(link.parent));
        bounds.remove(table.oid);
        if bounds.is_empty() {
            self.partitions.remove(&link.parent);
        }
    }
}
