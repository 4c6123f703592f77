//! Index maintenance: computes a row's tokens and writes the entries that a change adds or removes.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_catalog::schema::{Index, Table};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Shard, Txn};
use smallvec::SmallVec;

use super::region::Reading;
use super::tokens::each_token;
use super::vector::{self, StoredEntry, VectorTree};
use crate::api::Stop;
use crate::eval::Source;
use crate::shape::{IndexShape, check_length};

/// The common start of a posting list's entries: the position of the index column, and a token.
pub(crate) type Prefix = SmallVec<[u8; 24]>;

/// A version of a row with its primary key.
pub(crate) type KeyedRow<'a> = (&'a [u8], &'a Source<'a>);

/// An inverted index with its compiled expressions.
pub(crate) struct InvertedIndex {
    /// The keys and the predicate. The keys' encodings are not used.
    pub(super) shape: IndexShape,
    /// The operator class of each key, or `None` if the key has no entries.
    pub(super) classes: Vec<Option<KeyClass>>,
}

impl InvertedIndex {
    /// Binds the index's expressions and predicate against the catalog.
    pub(crate) fn new(table: &Arc<Table>, index: &Arc<Index>, catalog: &Catalog) -> Self {
        let classes = index.key_classes(table);
        Self { shape: IndexShape::new(table, index, catalog, &mut Vec::new()), classes }
    }

    /// Returns whether a change of this column can change the entries.
    pub(crate) fn depends_on(&self, column: usize) -> bool {
        self.shape.depends_on(column)
    }

    /// Returns whether a row may have had other tokens when it was written. Their entries then outlive the row.
    pub(crate) fn may_drift(&self) -> bool {
        self.shape.may_drift()
    }

    /// Replaces the entries of `old` by those of `new`, writing only the difference. The transaction must have locked
    /// both keys, or have created the index's space.
    pub(crate) fn replace(
        &self,
        (shard, txn): (&mut Shard, &mut Txn),
        context: &EvalContext<'_>,
        old: Option<KeyedRow<'_>>,
        new: Option<KeyedRow<'_>>,
    ) -> Result<(), Stop> {
        if let Some(tree) = self.vector_tree() {
            return self.replace_vector(tree, (shard, txn), context, [old, new]);
        }
        let prefixes = |row: Option<KeyedRow<'_>>| row.map_or(Ok(Vec::new()), |(_, row)| self.prefixes(row, context));
        let (before, after) = (prefixes(old)?, prefixes(new)?);
        let (old_key, new_key) = (old.map_or(&[][..], |row| row.0), new.map_or(&[][..], |row| row.0));
        let remains = |prefix: &Prefix, other: &[Prefix]| old_key == new_key && other.binary_search(prefix).is_ok();
        let (index, mut entry) = (&self.shape.index, Vec::new());
        for prefix in before.iter().filter(|prefix| !remains(prefix, &after)) {
            shard.delete_covered(txn, index.space, joined(&mut entry, prefix, old_key))?;
        }
        for prefix in after.iter().filter(|prefix| self.may_drift() || !remains(prefix, &before)) {
            check_length(prefix.len() + new_key.len(), &index.name)?;
            shard.put_covered(txn, index.space, joined(&mut entry, prefix, new_key), &[])?;
        }
        Ok(())
    }

    fn replace_vector(
        &self,
        tree: VectorTree,
        (shard, txn): (&mut Shard, &mut Txn),
        context: &EvalContext<'_>,
        [old, new]: [Option<KeyedRow<'_>>; 2],
    ) -> Result<(), Stop> {
        if let Some((key, row)) = old
            && let Some(value) = self.vector(row, context)?
        {
            let (entry, _) = tree.find((&*shard, &*txn), Reading::Locked, key, &value)?;
            shard.delete_covered(txn, tree.space, &entry)?;
        }
        if let Some((key, row)) = new
            && let Some(value) = self.vector(row, context)?
        {
            check_length(vector::PREFIX_BYTES_MAX + key.len(), &self.shape.index.name)?;
            tree.insert(shard, txn, key, &value)?;
        }
        Ok(())
    }

    /// Returns whether it is a vector index. Its entries depend on those before them, and have no [`Self::prefixes`].
    pub(crate) fn is_vector(&self) -> bool {
        self.vector_tree().is_some()
    }

    pub(super) fn vector_tree(&self) -> Option<VectorTree> {
        let [Some(KeyClass::Vector(metric))] = self.classes[..] else { return None };
        Some(VectorTree { space: self.shape.index.space, metric })
    }

    /// Returns the indexed value of a vector index, if the row has an entry.
    pub(super) fn vector(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Option<Datum>, SqlError> {
        self.covers(row, context)?.then(|| self.shape.value(self.shape.parts[0].column, row, context)).transpose()
    }

    fn covers(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<bool, SqlError> {
        let Some(predicate) = self.shape.predicate() else { return Ok(true) };
        Ok(matches!(predicate.value(row, context)?, Datum::Bool(true)))
    }

    /// Returns the entries that a row should have at the transaction's snapshot.
    pub(crate) fn expected_entries(
        &self,
        reader: (&Shard, &Txn),
        context: &EvalContext<'_>,
        (key, row): KeyedRow<'_>,
    ) -> Result<Vec<StoredEntry>, Stop> {
        let Some(tree) = self.vector_tree() else {
            return Ok(self.prefixes(row, context)?.iter().map(|own| ([&own[..], key].concat(), Vec::new())).collect());
        };
        self.vector(row, context)?.iter().map(|value| tree.find(reader, Reading::Snapshot, key, value)).collect()
    }

    /// Returns whether a key of the index's space belongs to a row.
    pub(crate) fn is_entry(&self, key: &[u8]) -> bool {
        !self.is_vector() || key.first() != Some(&vector::CENTROIDS)
    }

    /// Returns the definition.
    pub(crate) fn index(&self) -> &Arc<Index> {
        &self.shape.index
    }

    /// Returns the prefixes of a row's entries in ascending order.
    pub(crate) fn prefixes(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Vec<Prefix>, SqlError> {
        let mut prefixes = Vec::new();
        if self.is_vector() || !self.covers(row, context)? {
            return Ok(prefixes);
        }
        for (position, (part, class)) in (0u8..).zip(self.shape.parts.iter().zip(&self.classes)) {
            let Some(class) = *class else { continue };
            each_token(class, &self.shape.value(part.column, row, context)?, context, &mut |token| {
                let mut prefix = Prefix::from_slice(&[position]);
                prefix.extend_from_slice(token);
                prefixes.push(prefix);
            })?;
        }
        prefixes.sort_unstable();
        prefixes.dedup();
        Ok(prefixes)
    }
}

/// Builds an entry in a reused buffer.
fn joined<'e>(entry: &'e mut Vec<u8>, prefix: &[u8], key: &[u8]) -> &'e [u8] {
    entry.clear();
    entry.extend_from_slice(prefix);
    entry.extend_from_slice(key);
    entry
}
