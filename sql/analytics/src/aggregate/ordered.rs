//! Aggregates with ORDER BY or WITHIN GROUP. The input of all groups is buffered as columns and sorted once, by group
//! and then by the call's keys. A [percentile](super::percentile) needs no sort.

use cairn_base::key::KeyOrder;
use cairn_sql_types::{Datum, SqlError, guard};
use datafusion::arrow::array::{ArrayRef, UInt32Array};
use datafusion::arrow::compute::take;
use datafusion::logical_expr::EmitTo;

use super::typed::{Rows, Slots};
use super::{Call, Group, collect, percentile};
use crate::columns::arrow;
use crate::memory::bytes_of_array;
use crate::sort::{SortKeys, selected, sort, whole_column};
use crate::value::{Reader, Writer};

/// The working memory per row for its group number and for sorting.
const SORT_BYTES: usize = 48;

/// A column that needs no more bytes per row is buffered without a copy.
const COMPACT_ROW_BYTES: usize = 17;

/// The sorted rows that are copied at a time.
const BATCH_ROWS: usize = 8192;

pub(super) fn slots(call: &Call) -> Box<dyn Slots> {
    let parts = vec![Vec::new(); call.types().len()];
    Box::new(Buffered { call: call.clone(), parts, groups: Vec::new(), count: 0, bytes: 0 })
}

struct Buffered {
    call: Call,
    /// The parts of each input column.
    parts: Vec<Vec<ArrayRef>>,
    /// The group of each buffered row.
    groups: Vec<u32>,
    /// The number of groups.
    count: usize,
    bytes: usize,
}

impl Buffered {
    /// Buffers these rows of all inputs.
    fn keep(&mut self, columns: &[ArrayRef], rows: Vec<u32>) -> Result<(), SqlError> {
        let rows = UInt32Array::from(rows);
        for (parts, column) in self.parts.iter_mut().zip(columns) {
            // A slice of a large buffer is copied too, or it would keep all of that buffer.
            let is_compact = column.get_buffer_memory_size() <= COMPACT_ROW_BYTES * rows.len();
            let part = if is_compact && rows.len() == column.len() { column.clone() } else { selected(column, &rows)? };
            self.bytes += bytes_of_array(&part).map_err(crate::error::unwrap)?;
            parts.push(part);
        }
        Ok(())
    }

    /// Computes the results of the first `count` groups by passing their sorted rows to the aggregate.
    fn consume_in_order(&self, columns: &[ArrayRef], groups: &[u32], count: usize) -> Result<ArrayRef, SqlError> {
        let mut keys = SortKeys::default();
        keys.push_codes(groups.iter().map(|group| u64::from(*group)).collect());
        let key_columns = columns.iter().skip(self.call.args.len() + usize::from(self.call.filtered));
        for (column, (ty, descending, nulls_first)) in key_columns.zip(self.call.order.iter().copied()) {
            self.call.run.between_batches()?;
            keys.push(column, ty, KeyOrder { descending, nulls_first })?;
        }
        let mut rows: Vec<u32> =
            (0..groups.len() as u32).filter(|row| (groups[*row as usize] as usize) < count).collect();
        sort(&[&keys], &mut rows, self.call.run.threads.count);
        let plain = Call { filtered: false, order: Vec::new(), ..self.call.clone() };
        let input = Sorted { call: &plain, columns, rows: &rows, groups, count };
        collect::slots(&plain).map_or_else(|| input.by_rows(), |slots| input.by_columns(slots))
    }
}

impl Slots for Buffered {
    fn grow(&mut self, groups: usize) {
        self.count = groups;
    }

    fn update(&mut self, _: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        let mut kept = Vec::new();
        rows.each(|row, group| {
            kept.push(row as u32);
            self.groups.push(group as u32);
        });
        self.keep(rows.columns, kept)
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        let emitted = if let EmitTo::First(count) = emit { count } else { self.count };
        let parts = self.parts.iter_mut().map(std::mem::take).filter(|parts| !parts.is_empty());
        let columns = parts.map(|parts| whole_column(&parts)).collect::<Result<Vec<_>, _>>()?;
        let groups = std::mem::take(&mut self.groups);
        let results = match percentile::of_groups(&self.call, &columns, &groups, emitted)? {
            Some(results) => results,
            None => self.consume_in_order(&columns, &groups, emitted)?,
        };
        (self.count, self.bytes) = (self.count - emitted, 0);
        if self.count > 0 {
            let rest: Vec<u32> =
                (0..groups.len() as u32).filter(|row| groups[*row as usize] as usize >= emitted).collect();
            self.groups = rest.iter().map(|row| groups[*row as usize] - emitted as u32).collect();
            self.keep(&columns, rest)?;
        }
        Ok(results)
    }

    fn bytes(&self) -> usize {
        // The parts are copied into whole columns.
        2 * self.bytes + self.groups.len() * SORT_BYTES
    }
}

/// The sorted input of the first `count` groups.
struct Sorted<'a> {
    call: &'a Call,
    columns: &'a [ArrayRef],
    rows: &'a [u32],
    /// The group of each row of `columns`.
    groups: &'a [u32],
    count: usize,
}

impl Sorted<'_> {
    /// Passes the rows in batches to the aggregate's columnar states.
    fn by_columns(&self, mut slots: Box<dyn Slots>) -> Result<ArrayRef, SqlError> {
        slots.grow(self.count);
        for rows in self.rows.chunks(BATCH_ROWS) {
            self.call.run.between_batches()?;
            let groups: Vec<usize> = rows.iter().map(|row| self.groups[*row as usize] as usize).collect();
            let rows = UInt32Array::from(rows.to_vec());
            let args = self.columns[..self.call.args.len()].iter().map(|column| arrow(take(column, &rows, None)));
            let args = args.collect::<Result<Vec<_>, _>>()?;
            self.call.run.guarded(|| slots.update(&args[0], &Rows::new(self.call, &args, &groups)))?;
        }
        slots.finish(EmitTo::All)
    }

    fn by_rows(&self) -> Result<ArrayRef, SqlError> {
        let call = self.call;
        let readers = self.columns.iter().zip(&call.args).map(|(column, ty)| Reader::new(column, *ty));
        let readers = readers.collect::<Result<Vec<_>, _>>()?;
        let (mut out, mut rest) = (Writer::new(call.ty, self.count), self.rows);
        for group in 0..self.count as u32 {
            call.run.check_cancel()?;
            let rows;
            (rows, rest) = rest.split_at(rest.iter().take_while(|row| self.groups[**row as usize] == group).count());
            out.push(&call.run.guarded(|| consumed(call, &readers, rows))?)?;
        }
        Ok(out.finish())
    }
}

/// Passes sorted rows to the aggregate's own state.
fn consumed(call: &Call, readers: &[Reader<'_>], rows: &[u32]) -> Result<Datum, SqlError> {
    if !rows.is_empty() {
        call.run.note_row_wise(call.name());
    }
    let (mut state, mut args) = (Group::new(call), vec![Datum::Null; readers.len()]);
    for row in rows {
        for (arg, reader) in args.iter_mut().zip(readers) {
            *arg = reader.get(*row as usize)?;
        }
        guard::work(50);
        state.update(call, &args)?;
    }
    state.finish(call)
}
