//! The conversion of rows and column positions between a partitioned table and one of its partitions.

use std::sync::Arc;

use cairn_sql_types::{Datum, SqlError};

use crate::schema::{Column, Table};

/// The correspondence between the columns of a partition and those of an ancestor.
#[derive(Clone, Debug)]
pub struct ColumnMap {
    /// The ancestor.
    pub parent: Arc<Table>,
    /// The partition.
    pub partition: Arc<Table>,
    /// Each live column's positions in the parent and in the partition. `None` if their stored rows have one format.
    pairs: Option<Box<[(usize, usize)]>>,
}

fn has_same_format(a: &Column, b: &Column) -> bool {
    let has_same_missing = match (&a.missing, &b.missing) {
        (Some(a), Some(b)) => a.is_same_as(b),
        (a, b) => a.is_none() && b.is_none(),
    };
    a.name == b.name && (a.ty.id, a.ty.modifier) == (b.ty.id, b.ty.modifier) && has_same_missing
}

impl ColumnMap {
    /// Matches the columns by name.
    pub fn new(parent: &Arc<Table>, partition: &Arc<Table>) -> Self {
        let is_same = parent.columns.len() == partition.columns.len()
            && parent.columns.iter().zip(&partition.columns).all(|(a, b)| has_same_format(a, b));
        let pair = |(at, column): (usize, &Column)| Some((at, partition.column(&column.name)?.0));
        let pairs = (!is_same).then(|| parent.live_columns().filter_map(pair).collect());
        Self { parent: parent.clone(), partition: partition.clone(), pairs }
    }

    /// Returns whether the parent's layout can read the partition's stored rows.
    pub fn is_identity(&self) -> bool {
        self.pairs.is_none()
    }

    /// Returns the partition's position of a live column of the parent.
    pub fn position(&self, column: usize) -> usize {
        let pairs = self.pairs.as_deref().unwrap_or_default();
        pairs.binary_search_by_key(&column, |(own, _)| *own).map_or(column, |at| pairs[at].1)
    }

    /// Returns the partition's positions of live columns of the parent.
    pub fn positions(&self, columns: &[usize]) -> Vec<usize> {
        columns.iter().map(|column| self.position(*column)).collect()
    }

    /// Converts a row with one value for each column of the parent.
    pub fn to_partition(&self, row: Vec<Datum>) -> Vec<Datum> {
        let Some(pairs) = &self.pairs else { return row };
        reordered(row, pairs.iter().copied(), self.partition.columns.len())
    }

    /// Converts a row with one value for each column of the partition.
    pub fn to_parent(&self, row: Vec<Datum>) -> Vec<Datum> {
        let Some(pairs) = &self.pairs else { return row };
        reordered(row, pairs.iter().map(|(parent, own)| (*own, *parent)), self.parent.columns.len())
    }

    /// Decodes a stored row of the partition into one value for each column of the parent.
    pub fn decode(&self, row: &[u8]) -> Result<Vec<Datum>, SqlError> {
        let mut values = Vec::with_capacity(self.partition.columns.len());
        self.partition.layout.decode_all(row, &mut values)?;
        Ok(self.to_parent(values))
    }

    /// Replaces `out` with a stored row of the partition in the parent's format.
    pub fn convert(&self, row: &[u8], out: &mut Vec<u8>) -> Result<(), SqlError> {
        out.clear();
        if self.is_identity() {
            out.extend_from_slice(row);
            return Ok(());
        }
        Ok(self.parent.layout.encode(&self.decode(row)?, out)?)
    }
}

fn reordered(mut row: Vec<Datum>, moves: impl Iterator<Item = (usize, usize)>, width: usize) -> Vec<Datum> {
    let mut out = vec![Datum::Null; width];
    moves.for_each(|(from, to)| std::mem::swap(&mut row[from], &mut out[to]));
    out
}
