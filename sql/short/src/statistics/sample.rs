//! The random sample of a table's rows. Taking one may read from the disk, so it never runs on a core.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_binder::tree::RelId;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::cumulative::{ColumnSummary, SampledTable};
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::kernel::EvalContext;
use cairn_txn::Engines;

use super::column::{ColumnBuilder, ColumnSample, distinct_values};
use super::keys::KeySampler;
use super::tokens::TokenSample;
use crate::catalog_context;
use crate::eval::Source;
use crate::inverted::InvertedIndex;
use crate::shape::{IndexRef, TableShape};

/// The rows of a sample at most, and its values over all columns.
const SAMPLE_ROWS_MAX: usize = 8_192;
const SAMPLE_VALUES_MAX: usize = 256 << 10;

/// The tokens after which no more rows are sampled for an inverted index.
const OCCURRENCES_MAX: usize = 100_000;

/// A prime above the size of any sample. Steps of it visit all rows in a scattered order.
const STRIDE: usize = 1_000_003;

/// What a sample has shown about a table.
#[derive(Debug)]
pub(crate) struct TableSample {
    /// The counted rows of the table, and the engine's estimate at that time.
    pub(super) rows: u64,
    pub(super) engine_rows: u64,
    /// The table's count of changed rows at that time.
    changes: u64,
    /// The table's number of columns and its spaces, on which the numbers of indexed expressions depend.
    definition: (usize, Vec<SpaceId>),
    /// The columns, followed by the indexed expressions.
    columns: Vec<Arc<ColumnSample>>,
    /// For each index and each length of a key prefix, from one on, the number of distinct prefixes.
    prefixes: Vec<(SpaceId, Vec<f64>)>,
    tokens: Vec<(SpaceId, TokenSample)>,
}

/// Holds the newest sample of a table for all cores.
#[derive(Debug, Default)]
pub struct SampleSlot {
    sample: Mutex<Option<Arc<TableSample>>>,
    version: AtomicU64,
}

impl SampleSlot {
    /// Returns the number of samples that it has received.
    #[inline]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(super) fn get(&self) -> Option<Arc<TableSample>> {
        self.sample.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns whether it lacks a sample of this definition, or a fifth of the rows have changed since. `rows` is the
    /// engine's count, and `changes` is the running count of changed rows.
    pub fn is_outdated(&self, table: &Table, rows: u64, changes: u64) -> bool {
        self.get().is_none_or(|sample| {
            // An engine's rough estimate also moves with compactions and with other tables, so it must double or halve.
            let is_rough = sample.engine_rows.abs_diff(sample.rows) > sample.rows / 20;
            let noise = if is_rough { rows.min(sample.engine_rows) } else { 0 };
            let changed = changes.abs_diff(sample.changes).max(rows.abs_diff(sample.engine_rows).saturating_sub(noise));
            !sample.has_definition(table) || changed > 50 + sample.rows / 5
        })
    }

    /// Samples the newest applied rows. The old sample stays if they cannot be read, or once `is_wanted` fails.
    pub fn refresh(
        &self,
        table: &Arc<Table>,
        catalog: &Catalog,
        engines: &Engines,
        changes: u64,
        is_wanted: &dyn Fn() -> bool,
    ) {
        let Some(engine) = engines.get(table.space.engine()) else { return };
        let (shape, source) =
            (TableShape::new(table, catalog), KeySampler { engine: &**engine, space: table.space, is_wanted });
        let sample = catalog_context::with(catalog, |context| {
            RowSampler { shape: &shape, source: &source, context }.sample(changes)
        });
        if let Some(sample) = sample {
            *self.sample.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(sample));
            self.version.fetch_add(1, Ordering::Release);
        }
    }
}

impl SampledTable for SampleSlot {
    fn summary(&self, table: &Table, column: usize, catalog: &Catalog) -> Option<ColumnSummary> {
        let sample = self.get()?;
        let column = sample.column(table, column)?;
        Some(catalog_context::with(catalog, |context| column.summary(context)))
    }
}

impl TableSample {
    fn has_definition(&self, table: &Table) -> bool {
        self.definition.0 == table.columns.len() && self.definition.1.iter().copied().eq(table.spaces())
    }

    /// Returns the sample of a column or an indexed expression, unless DDL has changed it.
    pub(crate) fn column(&self, table: &Table, column: usize) -> Option<&Arc<ColumnSample>> {
        let sample = self.columns.get(column).filter(|sample| !sample.ranks.is_empty())?;
        let is_valid = match table.columns.get(column) {
            Some(own) => column < self.definition.0 && own.ty.id == sample.ty,
            None => self.has_definition(table),
        };
        is_valid.then_some(sample)
    }

    /// Returns the numbers of distinct key prefixes of an index, by their length.
    pub(super) fn prefixes(&self, index: SpaceId) -> &[f64] {
        self.prefixes.iter().find(|(own, _)| *own == index).map_or(&[], |(_, counts)| counts.as_slice())
    }

    /// Estimates the entries per row of an inverted index whose token is in `first..=last`.
    pub(crate) fn token_share(&self, index: SpaceId, first: &[u8], last: &[u8]) -> Option<f64> {
        self.tokens.iter().find(|(own, _)| *own == index).map(|(_, tokens)| tokens.share(first, last))
    }
}

struct RowSampler<'a> {
    shape: &'a TableShape,
    source: &'a KeySampler<'a>,
    context: &'a EvalContext<'a>,
}

impl RowSampler<'_> {
    fn sample(&self, changes: u64) -> Option<TableSample> {
        let (shape, table) = (self.shape, &self.shape.table);
        let engine_rows = self.source.engine.stats(Some(table.space)).rows;
        let (keys, rows) = self.source.sample(SAMPLE_ROWS_MAX.min(SAMPLE_VALUES_MAX / table.columns.len().max(1)))?;
        let columns = self.columns(&keys, rows.max(1) as f64)?;
        let total = shape.all_indexes().filter(|which| shape.is_total(*which));
        let prefixes = total.map(|which| (shape.space(which), self.prefixes(which, &columns, rows))).collect();
        let tokens = shape.inverted.iter().map(|index| Some((index.index().space, self.tokens(index, &keys)?)));
        let (tokens, definition) = (tokens.collect::<Option<_>>()?, (table.columns.len(), table.spaces().collect()));
        Some(TableSample { rows, engine_rows, changes, definition, columns, prefixes, tokens })
    }

    /// Visits a row, unless it has been deleted since its key was chosen.
    fn read(&self, key: &[u8], visit: impl FnOnce(&Source<'_>)) -> Option<()> {
        let mut row = Vec::new();
        if self.source.engine.get(self.source.space, key, Timestamp::MAX, &mut row).ok()? {
            self.attach_indexed_values(key, &mut row);
            visit(&Source::Row { layout: &self.shape.layout, key, row: &row });
        }
        (self.source.is_wanted)().then_some(())
    }

    /// Attaches the long values from which indexes are computed. Any other, and one that has just changed, is sampled as
    /// an unknown value.
    fn attach_indexed_values(&self, key: &[u8], row: &mut Vec<u8>) {
        let (Some(space), Ok(tail)) = (self.shape.layout.value_space(), self.shape.layout.tail(row)) else { return };
        for reference in Vec::from_iter(tail.references().filter(|own| self.shape.is_indexed(own.column))) {
            let mut stored = Vec::new();
            if matches!(self.source.engine.get(space, &reference.key(key), Timestamp::MAX, &mut stored), Ok(true)) {
                drop(reference.attach(&stored, row));
            }
        }
    }

    fn columns(&self, keys: &[Vec<u8>], rows: f64) -> Option<Vec<Arc<ColumnSample>>> {
        let (columns, expressions) = (&self.shape.table.columns, &self.shape.expressions);
        let types = columns.iter().map(|own| own.ty.id).chain(expressions.iter().map(|own| own.over(RelId(0)).ty().id));
        let mut builders: Vec<ColumnBuilder> = types.map(ColumnBuilder::new).collect();
        for key in keys {
            self.read(key, |row| {
                for (at, builder) in builders.iter_mut().enumerate() {
                    builder.push(match columns.get(at) {
                        Some(column) if column.dropped => None,
                        Some(_) => row.column(at).ok(),
                        None => expressions[at - columns.len()].value(row, self.context).ok(),
                    });
                }
            })?;
        }
        Some(builders.into_iter().map(|builder| Arc::new(builder.finish(rows))).collect())
    }

    /// Estimates the distinct prefixes of an index, as far as the values of its columns were kept.
    fn prefixes(&self, index: IndexRef, columns: &[Arc<ColumnSample>], rows: u64) -> Vec<f64> {
        let parts = self.shape.parts(index).iter();
        let parts: Vec<_> =
            parts.map_while(|part| columns.get(part.column).filter(|own| own.has_all_values())).collect();
        let sampled = parts.first().map_or(0, |first| first.ranks.len());
        let mut keys: Vec<Vec<u16>> =
            (0..sampled).map(|row| parts.iter().map(|own| own.ranks[row]).collect()).collect();
        keys.sort_unstable();
        let distinct = |length: usize| {
            let counts: Vec<usize> = keys.chunk_by(|a, b| a[..length] == b[..length]).map(<[_]>::len).collect();
            distinct_values(&counts, sampled as f64 / rows.max(1) as f64).0.max(1.0)
        };
        (1..=parts.len()).map(distinct).collect()
    }

    fn tokens(&self, index: &InvertedIndex, keys: &[Vec<u8>]) -> Option<TokenSample> {
        let (mut occurrences, mut rows, mut at) = (Vec::new(), 0, 0);
        while rows < keys.len() && occurrences.len() < OCCURRENCES_MAX {
            self.read(&keys[at], |row| {
                let prefixes = index.prefixes(row, self.context).unwrap_or_default();
                occurrences.extend(prefixes.iter().map(|prefix| Box::<[u8]>::from(&prefix[..])));
            })?;
            (rows, at) = (rows + 1, (at + STRIDE) % keys.len());
        }
        Some(TokenSample::new(occurrences, rows))
    }
}
