//! Scan execution: reads batches from a leaf's source and applies its filters.

use std::collections::VecDeque;
use std::ops::{Bound, Range};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_base::Timestamp;
use cairn_sql_binder::system_rows::listed_rows;
use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::functions::size::with_row_counts;
use cairn_sql_catalog::schema::{Sequence, Table};
use cairn_sql_parser::files::FileRelation;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};
use cairn_txn::bounds::OwnedRange;
use cairn_txn::{Direction, SnapshotView};
use datafusion::arrow::array::{Array, ArrayRef, NullArray};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{Schema, SchemaRef};

use super::catalog_filter;
use super::condition::Condition;
use super::dynamic_filter::DynamicFilter;
use super::estimate;
use super::file::FileScan;
use super::key::{Access, row_key};
use super::read_set;
use super::stored::{Opened, StoredRows};
use super::stripes::stripes;
use super::system_rows::Rows;
use crate::aggregate::size_of_datum;
use crate::column_cache::{Block, CacheReader, CacheScan, Part, Piece};
use crate::columns::{Batch, Program};
use crate::context::Run;
use crate::error;
use crate::eval::eval_once;
use crate::top_n::TopN;
use crate::value::Writer;

/// A batch ends at this many bytes of rows, even if it has few rows.
pub(super) const BYTES_MAX: usize = 4 << 20;

/// The source of a leaf's rows.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    /// A table. The hidden row id is numbered after its last column.
    Table(Arc<Table>),
    /// VALUES: one expression per column and row, without inputs.
    Values(Arc<Vec<Vec<Tree>>>),
    /// A system catalog, whose rows are generated when it is read.
    System(&'static cairn_sql_catalog::schema::SystemRelation),
    /// A sequence, as one row with its current state.
    Sequence(Arc<Sequence>),
    /// Files on the server.
    File(Arc<dyn FileRelation>),
}

impl Source {
    /// Replaces the parameters by their values.
    pub(super) fn bound(&self, run: &Run) -> Result<Self, SqlError> {
        let Source::Values(rows) = self else { return Ok(self.clone()) };
        let bound = |row: &Vec<Tree>| row.iter().map(|value| run.bound(value.clone())).collect();
        Ok(Source::Values(Arc::new(rows.iter().map(bound).collect::<Result<_, SqlError>>()?)))
    }

    /// Raises 40001 if the table was rewritten after the snapshot.
    pub(crate) fn check(&self, run: &Run) -> Result<(), SqlError> {
        match self {
            // Each worker checks its own snapshot.
            Source::Table(table) if run.remote_rows.contains_key(&table.oid) => Ok(()),
            Source::Table(table) if run.view.as_ref().is_some_and(|view| is_newer(table, view.at())) => {
                Err(SqlError::new(
                    SqlState::SERIALIZATION_FAILURE,
                    format!("table \"{}\" was changed after the transaction's snapshot", table.name),
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Returns whether the table was rewritten after the snapshot. A rewrite by this transaction has no timestamp yet.
fn is_newer(table: &Table, snapshot: Timestamp) -> bool {
    table.rewritten_at != Timestamp::MAX && snapshot < table.rewritten_at
}

/// The projection, filters and limit of a scan.
#[derive(Clone, Debug)]
pub(crate) struct ScanSpec {
    /// The output columns in order; `types` has their types.
    pub(crate) columns: Vec<usize>,
    pub(crate) types: Vec<TypeId>,
    /// The columns that the conditions read.
    pub(crate) tested: Vec<usize>,
    pub(crate) tested_types: Vec<TypeId>,
    /// The conditions, on the leaf's columns.
    pub(crate) conditions: Vec<Condition>,
    /// The vectorized conditions, on the columns in `tested`.
    pub(crate) programs: Arc<[Program]>,
    /// The maximum number of rows to return.
    pub(crate) limit: Option<usize>,
    /// Dynamic filters on the output columns, which `schema` describes.
    offered: Vec<DynamicFilter>,
    schema: SchemaRef,
}

impl ScanSpec {
    /// Creates the specification. `types` has the types of all of the leaf's columns.
    pub(crate) fn new(
        columns: Vec<usize>,
        conditions: Vec<Condition>,
        limit: Option<usize>,
        types: &[TypeId],
    ) -> Result<Self, SqlError> {
        let mut tested: Vec<usize> = conditions.iter().flat_map(Condition::columns).collect();
        tested.sort_unstable();
        tested.dedup();
        let place = |column: usize| tested.binary_search(&column).unwrap_or_default();
        let programs = conditions.iter().map(|condition| condition.program(&place)).collect::<Result<_, _>>()?;
        let of = |columns: &[usize]| columns.iter().map(|column| types[*column]).collect();
        let (offered, schema) = (Vec::new(), SchemaRef::new(Schema::empty()));
        Ok(Self {
            types: of(&columns),
            columns,
            tested_types: of(&tested),
            tested,
            conditions,
            programs,
            limit,
            offered,
            schema,
        })
    }

    /// Adds dynamic filters on the output columns, which `schema` describes.
    pub(super) fn offered(self, offered: Vec<DynamicFilter>, schema: SchemaRef) -> Self {
        Self { offered, schema, ..self }
    }

    /// Returns whether it returns or tests a column.
    pub(crate) fn reads(&self, column: usize) -> bool {
        self.columns.contains(&column) || self.tested.contains(&column)
    }

    /// Keeps the rows that satisfy all conditions. Each condition is evaluated only for the remaining rows.
    pub(super) fn retain(&self, source: &dyn Rowset, rows: &mut Vec<u32>, run: &Run) -> Result<(), SqlError> {
        let none: ArrayRef = Arc::new(NullArray::new(0));
        for program in &*self.programs {
            if rows.is_empty() {
                break;
            }
            let test = |columns: &[ArrayRef], rows: usize| {
                let batch = Batch { columns, types: &self.tested_types, rows, run };
                program.holds(&batch, &BooleanBuffer::new_set(rows))
            };
            if let [only] = *program.inputs {
                let on_texts = |texts: &ArrayRef| {
                    let columns: Vec<ArrayRef> = self.tested.iter().map(|_| texts.clone()).collect();
                    test(&columns, texts.len())
                };
                if source.retain_coded(self.tested[only], rows, &on_texts)? {
                    continue;
                }
            }
            let column = |place: usize| match program.inputs.contains(&place) {
                true => source.column(self.tested[place], self.tested_types[place], rows),
                false => Ok(none.clone()),
            };
            let columns = (0..self.tested.len()).map(column).collect::<Result<Vec<_>, SqlError>>()?;
            let passed = test(&columns, rows.len())?;
            *rows = passed.set_indices().map(|row| rows[row]).collect();
        }
        let column = |place: usize, rows: &[u32]| source.column(self.columns[place], self.types[place], rows);
        self.offered.iter().try_for_each(|offered| offered.retain(&self.schema, rows, column, run))
    }

    /// Keeps the rows that pass a top-N filter.
    fn retain_top(&self, top: Option<&mut TopN>, source: &dyn Rowset, rows: &mut Vec<u32>) -> Result<(), SqlError> {
        let Some(top) = top else { return Ok(()) };
        let keys = source.column(self.columns[top.column], self.types[top.column], rows)?;
        if let Some(kept) = top.candidates(&keys) {
            *rows = kept.set_indices().map(|row| rows[row]).collect();
        }
        Ok(())
    }

    /// Decodes the output columns of these rows.
    fn columns(&self, source: &dyn Rowset, rows: &[u32]) -> Result<Columns, SqlError> {
        let columns = self.columns.iter().zip(&self.types);
        let arrays = columns.map(|(column, ty)| source.column(*column, *ty, rows)).collect::<Result<_, _>>()?;
        Ok(Columns { arrays, rows: rows.len() })
    }
}

/// A set of rows whose columns can be decoded.
pub(super) trait Rowset {
    /// Decodes one column of the given rows.
    fn column(&self, column: usize, ty: TypeId, rows: &[u32]) -> Result<ArrayRef, SqlError>;

    /// Filters `rows` by testing each value of the column's dictionary once. Returns `false` if that is not possible.
    fn retain_coded(&self, _column: usize, _rows: &mut Vec<u32>, _test: &OnTexts<'_>) -> Result<bool, SqlError> {
        Ok(false)
    }
}

pub(super) type OnTexts<'a> = dyn Fn(&ArrayRef) -> Result<BooleanBuffer, SqlError> + 'a;

impl Rowset for Opened<'_> {
    fn column(&self, column: usize, ty: TypeId, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        self.column(column, ty, rows)
    }
}

impl Rowset for Block {
    fn column(&self, column: usize, ty: TypeId, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        self.column(column, ty, rows)
    }

    fn retain_coded(&self, column: usize, rows: &mut Vec<u32>, test: &OnTexts<'_>) -> Result<bool, SqlError> {
        self.retain_coded(column, rows, test)
    }
}

/// A batch of rows in columnar form.
pub(crate) struct Columns {
    pub(crate) arrays: Vec<ArrayRef>,
    pub(crate) rows: usize,
}

/// A reader of the column cache, and the remaining rows of its current part.
struct CacheCursor {
    reader: CacheReader,
    part: Option<(Arc<Part>, VecDeque<u32>)>,
}

/// The state of a table scan that all of its threads share.
#[derive(Default)]
pub(super) struct Reading {
    /// The query's view, which records the scan's columns and filter with its reads.
    view: Option<SnapshotView>,
    /// Set for a full scan that uses the column cache.
    copy: Option<Arc<CacheScan>>,
    position: Mutex<Position>,
    is_expected: AtomicBool,
    /// The key ranges of a parallel scan of the engine, each with its own state, and how many threads have asked for one.
    stripes: Vec<(Access, Arc<Reading>)>,
    claims: AtomicUsize,
}

/// The position at which the next batch starts. No cursor stays open between batches.
#[derive(Default)]
struct Position {
    range: usize,
    /// The last key read in the current range.
    after: Option<Vec<u8>>,
}

impl Position {
    /// Returns the unread part of a range.
    fn rest(&self, range: &OwnedRange) -> OwnedRange {
        match &self.after {
            Some(after) => OwnedRange { start: Bound::Excluded(after.clone()), end: range.end.clone() },
            None => range.clone(),
        }
    }
}

impl Reading {
    pub(super) fn new(source: &Source, access: Option<&Access>, wanted: &ScanSpec, run: &Run) -> Self {
        let reads_all = access.is_some_and(Access::is_whole_table) && wanted.limit.is_none();
        let view = match (source, access) {
            (Source::Table(table), Some(access)) => read_set::view_for(table, access, wanted, run),
            _ => None,
        };
        let copy = match (source, &run.cache, &view) {
            (Source::Table(table), Some(cache), Some(view)) if reads_all => CacheScan::new(cache, view, table),
            _ => None,
        };
        if let (Source::Table(table), Some(access)) = (source, access) {
            access.count(table, run, 1, 0);
        }
        Self { view, copy: copy.map(Arc::new), ..Self::default() }
    }

    /// Splits a scan of a whole table into stripes, unless it uses the column cache.
    pub(super) fn striped(self, access: Option<&Access>, run: &Run) -> Self {
        let (Some(access), Ok(view), None) = (access, run.view(), &self.copy) else { return self };
        debug_assert!(access.is_whole_table());
        let stripe = |range| {
            let reading = Self { view: self.view.clone(), is_expected: AtomicBool::new(true), ..Self::default() };
            (Access { ranges: vec![range], ..access.clone() }, Arc::new(reading))
        };
        Self { stripes: stripes(view, access.space).into_iter().flatten().map(stripe).collect(), ..self }
    }

    /// Returns whether the scan reads enough cached parts for a prefetch thread.
    pub(super) fn is_long(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.is_long())
    }
}

/// One thread's share of a running scan.
pub(crate) struct Scan {
    source: Source,
    access: Option<Access>,
    wanted: ScanSpec,
    run: Arc<Run>,
    reading: Arc<Reading>,
    /// The state of the whole scan if it has stripes, in which case `access` and `reading` are those of one stripe.
    striped: Option<Arc<Reading>>,
    /// The stripes that it has helped to finish.
    helped: usize,
    /// The position of the next row in `computed`.
    place: usize,
    returned: usize,
    computed: Option<Rows>,
    copied: Option<CacheCursor>,
    /// The buffer for the current batch of stored rows.
    stored: StoredRows,
    /// The size of the last read, or 0 before the first.
    ahead: usize,
    file: Option<FileScan>,
    top: Option<TopN>,
}

impl Scan {
    pub(super) fn new(
        source: Source,
        access: Option<Access>,
        wanted: ScanSpec,
        run: Arc<Run>,
        reading: Arc<Reading>,
    ) -> Self {
        let copied = reading.copy.clone().map(|scan| CacheCursor { reader: CacheReader::new(scan), part: None });
        Self {
            source,
            access,
            wanted,
            run,
            striped: None,
            helped: 0,
            reading,
            place: 0,
            returned: 0,
            computed: None,
            copied,
            stored: StoredRows::default(),
            ahead: 0,
            file: None,
            top: None,
        }
    }

    /// Makes the scan drop the rows that a sort with a limit would.
    pub(super) fn with_top(self, top: Option<TopN>) -> Self {
        Self { top, ..self }
    }

    /// Adds the table's rows to the query's expected total, once per full scan.
    fn expect(&self) {
        if !self.reading.is_expected.swap(true, Ordering::Relaxed) {
            self.run.progress.expect(estimate::rows(&self.source, &self.run));
        }
    }

    /// Returns up to `rows` rows, or `None` at the end.
    pub(crate) fn batch(&mut self, rows: usize) -> Result<Option<Columns>, SqlError> {
        self.run.between_batches()?;
        let left = self.wanted.limit.map_or(usize::MAX, |limit| limit.saturating_sub(self.returned));
        if left == 0 {
            return Ok(None);
        }
        let columns = match &self.source {
            Source::Table(table) if self.copied.is_some() => self.cached_batch(&table.clone(), rows)?,
            Source::Table(table) => self.table_batch(&table.clone(), rows, left)?,
            Source::File(file) => {
                let scan = match &mut self.file {
                    Some(scan) => scan,
                    None => self.file.insert(FileScan::new(file, &self.wanted, &self.run)?),
                };
                scan.batch(&self.wanted, &self.run, rows.min(left))?
            }
            _ => {
                let values = match self.computed.take() {
                    Some(values) => values,
                    None => self.compute()?,
                };
                let columns = self.values_batch(&values, rows.min(left))?;
                self.computed = Some(values);
                columns
            }
        };
        self.returned += columns.as_ref().map_or(0, |columns| columns.rows);
        Ok(columns)
    }

    fn compute(&self) -> Result<Rows, SqlError> {
        let context = self.run.eval();
        match &self.source {
            Source::System(relation) => {
                let about = catalog_filter::relations(relation, &self.wanted.conditions, &self.run);
                let rows = |catalog: &Catalog| {
                    listed_rows(relation, catalog, &self.run.facts)
                        .unwrap_or_else(|| self.run.host.session_rows(relation.name))
                };
                let rows = match about {
                    Some(relations) => Arc::new(rows(&self.run.catalog.only(relations))),
                    None => self.run.computed.rows(relation.oid, || rows(&self.run.catalog)),
                };
                let reads = |column: usize| {
                    let tests = |condition: &Condition| condition.tree.columns().iter().any(|(_, at, _)| *at == column);
                    self.wanted.columns.contains(&column) || self.wanted.conditions.iter().any(tests)
                };
                let counted = with_row_counts((*relation, rows.as_slice()), &reads, &self.run.catalog, &self.run.facts);
                Ok(counted.map_or(rows, Arc::new))
            }
            Source::Sequence(sequence) => Ok(Arc::new(self.run.host.session_rows(&sequence.rows_name()))),
            Source::Values(rows) => {
                let row = |row: &Vec<Tree>| row.iter().map(|value| eval_once(value, &context, &[])).collect();
                rows.iter().map(row).collect::<Result<_, _>>().map(Arc::new)
            }
            Source::Table(_) | Source::File(_) => {
                Err(SqlError::internal("cannot generate the rows of a table or file"))
            }
        }
    }

    fn values_batch(&mut self, values: &[Vec<Datum>], rows: usize) -> Result<Option<Columns>, SqlError> {
        let context = self.run.eval();
        let mut writers: Vec<Writer> = self.wanted.types.iter().map(|ty| Writer::new(*ty, 64)).collect();
        let (mut found, mut bytes) = (0, 0);
        while found < rows && bytes < BYTES_MAX {
            let Some(row) = values.get(self.place) else {
                if found == 0 {
                    return Ok(None);
                }
                break;
            };
            self.place += 1;
            if !passes(&self.wanted.conditions, &context, row)? {
                continue;
            }
            for (writer, column) in writers.iter_mut().zip(&self.wanted.columns) {
                writer.push(&row[*column])?;
                bytes += size_of_datum(&row[*column]);
            }
            found += 1;
        }
        Ok(Some(Columns { arrays: writers.into_iter().map(Writer::finish).collect(), rows: found }))
    }

    /// Reads the next stored rows and returns those that satisfy the conditions.
    fn table_batch(&mut self, table: &Table, rows: usize, left: usize) -> Result<Option<Columns>, SqlError> {
        let reads_all = self.access.as_ref().is_some_and(Access::is_whole_table);
        if reads_all {
            self.expect();
        }
        // Under a small limit, start with few rows and double the amount until the limit is reached.
        self.ahead = rows.min(left.max(self.ahead * 2));
        let mut stored = std::mem::take(&mut self.stored);
        stored.clear();
        if self.reading.stripes.is_empty() {
            self.gather(table, self.ahead, &mut stored)?;
        } else {
            self.striped = Some(self.reading.clone());
        }
        while stored.len() == 0 && self.next_stripe() {
            self.gather(table, self.ahead, &mut stored)?;
        }
        if stored.len() == 0 {
            return Ok(None);
        }
        if reads_all {
            self.run.progress.read(stored.len());
        }
        self.access.iter().for_each(|access| access.count(table, &self.run, 0, stored.len()));
        let opened = stored.open(table, self.run.view()?)?;
        let mut picked = match self.picked(&opened, 0..stored.len()) {
            // The limit may be reached before the failing row, so retry without reading ahead.
            Err(_) if stored.len() > left => {
                let (mut picked, mut at) = (Vec::new(), 0);
                while at < stored.len() && picked.len() < left {
                    let end = stored.len().min(at + left - picked.len());
                    picked.extend(self.picked(&opened, at..end)?);
                    at = end;
                }
                picked
            }
            picked => picked?,
        };
        picked.truncate(left);
        self.wanted.retain_top(self.top.as_mut(), &opened, &mut picked)?;
        let columns = self.wanted.columns(&opened, &picked)?;
        self.stored = stored;
        Ok(Some(columns))
    }

    /// Moves to a stripe that no thread has started, or else joins the threads that are still reading theirs.
    fn next_stripe(&mut self) -> bool {
        let Some(whole) = &self.striped else { return false };
        let mut stripe = whole.stripes.get(whole.claims.fetch_add(1, Ordering::Relaxed));
        if stripe.is_none() {
            stripe = whole.stripes.get(self.helped);
            self.helped += 1;
        }
        let Some((access, reading)) = stripe.cloned() else { return false };
        (self.access, self.reading) = (Some(access), reading);
        true
    }

    /// Returns the rows in this range that satisfy all conditions.
    fn picked(&self, opened: &Opened<'_>, rows: Range<usize>) -> Result<Vec<u32>, SqlError> {
        let mut rows = rows.map(|row| row as u32).collect();
        self.wanted.retain(opened, &mut rows, &self.run)?;
        Ok(rows)
    }

    /// Returns the next rows of a full scan that uses the column cache.
    fn cached_batch(&mut self, table: &Table, batch: usize) -> Result<Option<Columns>, SqlError> {
        self.expect();
        let run = self.run.clone();
        let Some(copied) = &mut self.copied else { return Ok(None) };
        loop {
            if let Some((part, rows)) = &mut copied.part {
                let now: Vec<u32> = rows.drain(..rows.len().min(batch)).collect();
                if !now.is_empty() {
                    return self.wanted.columns(part.block(), &now).map(Some);
                }
            }
            copied.part = None;
            run.between_batches()?;
            match copied.reader.next(&run, &|column| self.wanted.reads(column))? {
                None => return Ok(None),
                Some(Piece::Packed(part, mut rows)) => {
                    run.progress.read(part.block().rows());
                    self.access.iter().for_each(|access| access.count(table, &run, 0, rows.len()));
                    self.wanted.retain(part.block(), &mut rows, &run)?;
                    self.wanted.retain_top(self.top.as_mut(), part.block(), &mut rows)?;
                    copied.part = Some((part, rows.into()));
                }
                Some(Piece::Stored(stored)) => {
                    self.access.iter().for_each(|access| access.count(table, &run, 0, stored.len()));
                    let opened = stored.open(table, run.view()?)?;
                    let mut rows = (0..stored.len() as u32).collect();
                    self.wanted.retain(&opened, &mut rows, &run)?;
                    return self.wanted.columns(&opened, &rows).map(Some);
                }
            }
        }
    }

    /// Reads the next stored rows.
    fn gather(&self, table: &Table, rows: usize, stored: &mut StoredRows) -> Result<(), SqlError> {
        let view = self.reading.view.as_ref().map_or_else(|| self.run.view(), Ok)?;
        let access = self.access.clone().ok_or_else(|| SqlError::internal("table scan has no access path"))?;
        let mut fetched = Vec::new();
        // The long values that the scan reads count towards the size of the batch.
        let (is_read, mut long) = (|column| self.wanted.reads(column), 0);
        let mut position = self.reading.position.lock().unwrap_or_else(PoisonError::into_inner);
        while let Some(range) = access.ranges.get(position.range) {
            if stored.len() >= rows || stored.bytes() + long >= BYTES_MAX {
                break;
            }
            let range = position.rest(range);
            let mut cursor = view.scan(access.space, range.as_range(), Direction::Forward).map_err(error::engine)?;
            let mut done = true;
            while let Some(entry) = cursor.next().map_err(error::engine)? {
                match &access.index {
                    None => stored.push(entry.key, entry.value),
                    Some(index) => {
                        let key = row_key(table, index, entry.key, entry.value)?;
                        fetched.clear();
                        match view.get(table.space, key, &mut fetched).map_err(error::engine)? {
                            true => stored.push(key, &fetched),
                            false => return Err(dangling(&index.name)),
                        }
                    }
                }
                long += super::long_bytes(table, stored.row(stored.len() - 1), is_read);
                if stored.len() >= rows || stored.bytes() + long >= BYTES_MAX {
                    position.after = Some(entry.key.to_vec());
                    done = false;
                    break;
                }
            }
            if done {
                position.range += 1;
                position.after = None;
            }
        }
        Ok(())
    }
}

fn dangling(index: &str) -> SqlError {
    SqlError::new(SqlState::DATA_CORRUPTED, format!("entry of index \"{index}\" points to a missing row"))
}

pub(super) fn passes(conditions: &[Condition], context: &EvalContext<'_>, row: &[Datum]) -> Result<bool, SqlError> {
    for condition in conditions {
        if !condition.holds(context, row)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Type of the hidden row id.
pub(crate) const ROW_ID: TypeId = TypeId::INT8;
