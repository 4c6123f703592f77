//! Finds the target rows of UPDATE and DELETE.

use cairn_base::key::KeyWriter;
use cairn_sql_types::comparison::KeyValue;
use cairn_sql_types::{Datum, SqlError};

use super::turns::Clock;
use crate::api::{ExecContext, Flow, Stop};
use crate::eval::SubqueryResults;
use crate::exec::{CachedSpans, Run, encode_single, holds};
use crate::plan::Step;
use crate::row_ids;
use crate::scratch::StepBuffers;
use crate::shape::{IndexRef, TableShape};

/// Row keys, concatenated in one buffer.
#[derive(Default)]
pub(crate) struct Keys {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Keys {
    /// Adds a key.
    pub(crate) fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
    }

    /// Returns the memory used.
    fn bytes(&self) -> usize {
        self.bytes.len() + self.ends.len() * size_of::<usize>()
    }

    /// Keeps only the first `count` keys.
    fn truncate(&mut self, count: usize) {
        self.ends.truncate(count);
        self.bytes.truncate(self.ends.last().copied().unwrap_or(0));
    }

    /// Returns the number of keys.
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns the key at this position.
    pub(crate) fn get(&self, at: usize) -> &[u8] {
        let start = if at == 0 { 0 } else { self.ends[at - 1] };
        &self.bytes[start..self.ends[at]]
    }
}

/// The result of the search for target rows.
pub(crate) enum Found {
    /// No row can match.
    Nothing,
    /// The condition gives one full primary key. The caller locks the row, reads it, and tests `Step::matches`.
    Key(Vec<u8>),
    /// These rows matched when they were read.
    Rows(Keys),
}

/// Finds the matching rows of one table in a single pass.
pub(crate) fn find(
    context: &mut ExecContext<'_>,
    one_time_filters: &[crate::eval::Code],
    step: &Step,
    subs: &SubqueryResults,
) -> Result<Found, Stop> {
    let mut buffers = std::mem::take(&mut context.scratch.steps);
    let run = Run::new(context, false);
    let frame = run.frame(subs);
    let result = (|| {
        if !holds(one_time_filters, &frame)? {
            return Ok(Found::Nothing);
        }
        if step.access.which == IndexRef::Primary && step.access.is_single() {
            let mut key = std::mem::take(&mut buffers[0].key);
            key.clear();
            let possible = encode_single(&step.access, &step.shape, &frame, &mut key)?;
            return Ok(if possible { Found::Key(key) } else { Found::Nothing });
        }
        let mut keys = Keys::default();
        run.each_row(&step.access, &step.shape, &frame, &mut buffers[0], &mut |source| {
            let sources = [source];
            if holds(&step.matches, &frame.with_sources(&sources))? {
                let key = source.key().ok_or_else(|| SqlError::internal("scanned row has no key"))?;
                run.hold(key.len() + size_of::<usize>())?;
                keys.push(key);
            }
            Ok(Flow::More)
        })?;
        Ok(Found::Rows(keys))
    })();
    context.scratch.steps = buffers;
    result
}

/// Returns whether the scan can be suspended and resumed. It must be a forward scan that reads table rows.
pub(crate) fn can_search(step: &Step) -> bool {
    !step.access.backward && !step.access.is_single() && !step.access.covering
}

/// Rows visited between two checks of the clock.
const ROWS_PER_CLOCK_CHECK: usize = 16;

/// A resumable search for target rows.
#[derive(Default)]
pub(crate) struct Search {
    /// The keys found so far.
    pub(crate) keys: Keys,
    /// The index key of the last visited row.
    last: Option<Vec<u8>>,
    spans: CachedSpans,
}

impl Search {
    /// Visits up to `rows` more rows and returns whether any may remain. After an error, the state is unchanged.
    pub(crate) fn resume(
        &mut self,
        context: &mut ExecContext<'_>,
        one_time_filters: &[crate::eval::Code],
        step: &Step,
        subs: &SubqueryResults,
        rows: usize,
    ) -> Result<bool, Stop> {
        let mut buffers = std::mem::take(&mut context.scratch.steps);
        let before = self.keys.len();
        let result = self.look(context, one_time_filters, step, subs, &mut buffers[0], rows);
        context.scratch.steps = buffers;
        match result {
            Ok(last) => {
                self.last = last;
                Ok(self.last.is_some())
            }
            Err(stop) => {
                self.keys.truncate(before);
                Err(stop)
            }
        }
    }

    /// Scans one batch, and returns the index key of its last row if more may follow.
    fn look(
        &mut self,
        context: &ExecContext<'_>,
        one_time_filters: &[crate::eval::Code],
        step: &Step,
        subs: &SubqueryResults,
        buffers: &mut StepBuffers,
        rows: usize,
    ) -> Result<Option<Vec<u8>>, Stop> {
        let run = Run::new(context, false);
        let frame = run.frame(subs);
        if !holds(one_time_filters, &frame)? {
            return Ok(None);
        }
        let Search { keys, last, spans } = self;
        run.hold(keys.bytes())?;
        let clock = Clock::start(&context.limits);
        let (mut seen, mut stopped_at) = (0, None);
        run.each_row_after((last.as_deref(), spans), &step.access, &step.shape, &frame, buffers, &mut |source| {
            let sources = [source];
            let key = source.key().ok_or_else(|| SqlError::internal("scanned row has no key"))?;
            if holds(&step.matches, &frame.with_sources(&sources))? {
                run.hold(key.len() + size_of::<usize>())?;
                keys.push(key);
            }
            seen += 1;
            if seen < rows && (seen % ROWS_PER_CLOCK_CHECK != 0 || !clock.is_over()) {
                return Ok(Flow::More);
            }
            let mut place = Vec::new();
            match step.access.which {
                IndexRef::Primary => place.extend_from_slice(key),
                IndexRef::Index(index) => {
                    step.shape.indexes[index].entry(&source, key, context.eval, &mut place)?;
                }
            }
            stopped_at = Some(place);
            Ok(Flow::Enough)
        })?;
        Ok(stopped_at)
    }
}

/// Appends the key encoded from the leading values of a row-query row.
pub(crate) fn encode_given(shape: &TableShape, row: &[Datum], out: &mut Vec<u8>) -> Result<(), SqlError> {
    let missing = || SqlError::internal("input row does not start with the key of the target table");
    if shape.has_row_id() {
        let Some(Datum::Int8(id)) = row.first() else { return Err(missing()) };
        row_ids::encode(*id, out);
        return Ok(());
    }
    for (at, part) in shape.key.iter().enumerate() {
        let value = row.get(at).ok_or_else(missing)?;
        let KeyValue::Exact(value) = KeyValue::of(value.clone(), part.encoding.ty) else { return Err(missing()) };
        part.encoding.encode(&value, &mut KeyWriter::new(out))?;
    }
    Ok(())
}
