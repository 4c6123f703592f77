//! Index maintenance: computes a row's tokens and writes the entries that a change adds or removes.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Index, Table};
use cairn_sql_types::inverted::{Class, Token};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Shard, Txn};

use crate::api::Stop;
use crate::eval::Source;
use crate::shape::{IndexShape, check_length};

/// The length of the column position and token that start an entry.
pub(super) const PREFIX_BYTES: usize = 9;

/// The common start of a posting list's entries.
pub(super) type Prefix = [u8; PREFIX_BYTES];

/// Returns the prefix of a token's entries for the index column at this position.
pub(super) fn prefix(position: usize, token: Token) -> Prefix {
    let mut prefix = [position as u8; PREFIX_BYTES];
    prefix[1..].copy_from_slice(&token.0.to_be_bytes());
    prefix
}

/// A version of a row with its primary key.
pub(crate) type KeyedRow<'a> = (&'a [u8], &'a Source<'a>);

/// An inverted index with its compiled expressions.
pub(crate) struct InvertedIndex {
    /// The keys and the predicate. The keys' encodings are not used.
    pub(super) shape: IndexShape,
    /// The operator class of each key, or `None` if the key has no entries.
    pub(super) classes: Vec<Option<Class>>,
}

impl InvertedIndex {
    /// Binds the index's expressions and predicate against the catalog.
    pub(crate) fn new(table: &Arc<Table>, index: &Arc<Index>, catalog: &Catalog) -> Self {
        let classes = index.inverted_classes(table).collect();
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
        (shard, txn): (&Shard, &mut Txn),
        context: &EvalContext<'_>,
        old: Option<KeyedRow<'_>>,
        new: Option<KeyedRow<'_>>,
    ) -> Result<(), Stop> {
        let prefixes = |row: Option<KeyedRow<'_>>| row.map_or(Ok(Vec::new()), |(_, row)| self.prefixes(row, context));
        let (before, after) = (prefixes(old)?, prefixes(new)?);
        let (old_key, new_key) = (old.map_or(&[][..], |row| row.0), new.map_or(&[][..], |row| row.0));
        let remains = |prefix: &Prefix, other: &[Prefix]| old_key == new_key && other.binary_search(prefix).is_ok();
        let index = &self.shape.index;
        let mut entry = [&[0; PREFIX_BYTES][..], old_key].concat();
        for prefix in before.iter().filter(|prefix| !remains(prefix, &after)) {
            entry[..PREFIX_BYTES].copy_from_slice(prefix);
            shard.delete_covered(txn, index.space, &entry)?;
        }
        entry.truncate(PREFIX_BYTES);
        entry.extend_from_slice(new_key);
        for prefix in after.iter().filter(|prefix| self.may_drift() || !remains(prefix, &before)) {
            check_length(entry.len(), &index.name)?;
            entry[..PREFIX_BYTES].copy_from_slice(prefix);
            shard.put_covered(txn, index.space, &entry, &[])?;
        }
        Ok(())
    }

    /// Returns the definition.
    pub(crate) fn index(&self) -> &Arc<Index> {
        &self.shape.index
    }

    /// Returns the prefixes of a row's entries in ascending order.
    pub(crate) fn prefixes(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Vec<Prefix>, SqlError> {
        let mut prefixes = Vec::new();
        if let Some(predicate) = self.shape.predicate()
            && !matches!(predicate.value(row, context)?, Datum::Bool(true))
        {
            return Ok(prefixes);
        }
        for (position, (part, class)) in self.shape.parts.iter().zip(&self.classes).enumerate() {
            let Some(class) = class else { continue };
            let value = match &self.shape.computed {
                Some(computed) => computed.part(part.column, row, context)?,
                None => row.column(part.column)?,
            };
            prefixes.extend(class.tokens(&value, context)?.into_iter().map(|token| prefix(position, token)));
        }
        Ok(prefixes)
    }
}
