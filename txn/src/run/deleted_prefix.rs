//! Deleted prefixes: the keys at the start of a scan that a large, unapplied record deletes.
//!
//! Until the engine has applied the record, every scan would step over these keys in both. Instead, the first scan of a
//! range measures the prefix, and later ones start after it. Only the engine's oldest unapplied record qualifies. Any
//! later write to the prefix is then in the overlay, where a scan still finds it.

use std::cell::RefCell;
use std::ops::Bound;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Cursor, Direction, KeyRange};

use crate::bounds::OwnedRange;
use crate::run::{Run, Visible};
use crate::window::overlay::OverlayScan;

/// The maximum number of prefixes in the cache.
const PREFIXES_MAX: usize = 8;

/// The arguments of a scan.
#[derive(Clone, Copy)]
pub(crate) struct ScanRequest<'a> {
    pub(crate) space: SpaceId,
    pub(crate) range: KeyRange<'a>,
    pub(crate) direction: Direction,
    pub(crate) at: Timestamp,
}

struct Prefix {
    /// The record's commit timestamp.
    record_at: Timestamp,
    space: SpaceId,
    range: OwnedRange,
    direction: Direction,
    /// The snapshot that measured the prefix. An older one may see more rows in the engine.
    measured_at: Timestamp,
    keys: usize,
}

impl Prefix {
    fn serves(&self, scan: ScanRequest<'_>) -> bool {
        (self.space, self.direction) == (scan.space, scan.direction)
            && self.range.as_range() == scan.range
            && self.measured_at <= scan.at
    }
}

/// A cache of the longest deleted prefixes.
#[derive(Default)]
pub(crate) struct DeletedPrefixes(RefCell<Vec<Prefix>>);

impl DeletedPrefixes {
    /// Advances `overlay` past the prefix that `oldest`, the engine's oldest unapplied record, deletes. Returns the
    /// range that the engine must still scan, or `None` if nothing was skipped. `open` scans the whole range there.
    pub(crate) fn skip<'a>(
        &self,
        scan: ScanRequest<'a>,
        oldest: &'a Run,
        overlay: &mut OverlayScan<'a>,
        open: impl FnOnce() -> Option<Box<dyn Cursor + 'a>>,
    ) -> Option<KeyRange<'a>> {
        let mut run = oldest.scan(scan.space, scan.range, scan.direction);
        run.clone().next().filter(|(_, first)| first.row.is_none())?;
        let mut cache = self.0.borrow_mut();
        cache.retain(|prefix| prefix.record_at == oldest.record.at);
        let keys = if let Some(prefix) = cache.iter().find(|prefix| prefix.serves(scan)) {
            prefix.keys
        } else {
            let ScanRequest { space, range, direction, at: measured_at } = scan;
            let keys = measure(run.clone(), &mut *open()?, direction)?;
            let (position, range) = (cache.partition_point(|prefix| prefix.keys > keys), OwnedRange::copy(range));
            cache.insert(position, Prefix { record_at: oldest.record.at, space, range, direction, measured_at, keys });
            cache.truncate(PREFIXES_MAX);
            keys
        };
        let (last, _) = run.nth(keys.checked_sub(1)?).expect("the prefix was measured in this range of this record");
        overlay.replace_run(oldest.record.index, run);
        Some(match scan.direction {
            Direction::Forward => KeyRange { start: Bound::Excluded(last), ..scan.range },
            Direction::Backward => KeyRange { end: Bound::Excluded(last), ..scan.range },
        })
    }
}

/// Counts the deletes that precede the first row of the record or the engine. Returns `None` if the engine fails, which
/// the scan itself then reports.
fn measure<'a>(
    run: impl Iterator<Item = (&'a [u8], Visible<'a>)>,
    engine: &mut dyn Cursor,
    direction: Direction,
) -> Option<usize> {
    let mut head = engine.next().ok()?;
    let mut keys = 0;
    for (key, _) in run.take_while(|(_, version)| version.row.is_none()) {
        match head.map(|row| row.key.cmp(key)) {
            Some(order) if order.is_eq() => head = engine.next().ok()?,
            Some(order) if order.is_lt() == (direction == Direction::Forward) => break,
            _ => {}
        }
        keys += 1;
    }
    Some(keys)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use cairn_base::LogIndex;
    use cairn_engine_api::{EngineError, Entry};

    use super::*;
    use crate::record::{Record, RecordWriter};
    use crate::run::Contents;
    use crate::window::Window;

    /// An engine's cursor over one-byte keys.
    struct Keys(std::slice::Chunks<'static, u8>);

    impl Cursor for Keys {
        fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
            Ok(self.0.next().map(|key| Entry { key, value: &[] }))
        }
    }

    #[test]
    fn a_prefix_ends_at_the_first_row_and_is_measured_once() {
        let (space, range) = (SpaceId(3), KeyRange::ALL);
        let mut record = RecordWriter::new(5 * RecordWriter::delete_len(1));
        b"abcef".chunks(1).for_each(|key| record.delete(space, key));
        let bytes = record.finish(Timestamp(7));
        let contents = Contents::of(&bytes);
        let run = Run::new(Record { bytes, at: Timestamp(7), index: LogIndex(3) }, contents);
        let (prefixes, empty, opened) = (DeletedPrefixes::default(), Window::new(Timestamp::ZERO, 1, 1), Cell::new(0));
        let skip = |at: u64, direction: Direction, keys: &'static [u8]| {
            let at = Timestamp(at);
            let mut overlay = empty.scan(space, range, at, direction);
            overlay.add_run(run.scan(space, range, direction));
            let rest = prefixes.skip(ScanRequest { space, range, direction, at }, &run, &mut overlay, || {
                opened.set(opened.get() + 1);
                Some(Box::new(Keys(keys.chunks(1))) as Box<dyn Cursor>)
            });
            let in_engine = keys.iter().filter(|key| rest.unwrap_or(range).contains(&[**key])).count();
            (overlay.count(), in_engine, opened.get())
        };
        assert_eq!(skip(8, Direction::Forward, b"bcdef"), (2, 3, 1));
        assert_eq!(skip(9, Direction::Forward, b"bcdef"), (2, 3, 1));
        assert_eq!(skip(7, Direction::Forward, b"0bcdef"), (5, 6, 2));
        assert_eq!(skip(9, Direction::Backward, b"fedcb"), (3, 3, 3));
    }
}
