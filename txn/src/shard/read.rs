//! Reading: own writes, then the overlay, then the engine.

use std::ops::Bound;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_engine_api::{Direction, KeyRange};

use super::{Shard, late};
use crate::bounds::OwnedRange;
use crate::column_read_set::ColumnReadSet;
use crate::cursor::TxnCursor;
use crate::error::TxnError;
use crate::fetch::ReadTask;
use crate::readset::Read;
use crate::txn::{State, Txn};
use crate::writeset::WriteMark;

impl Shard {
    /// Reads one row at the transaction's snapshot. On `Ok(true)` the row is appended to `out`; otherwise `out` is
    /// unchanged.
    #[inline]
    pub fn get(&self, txn: &Txn, space: SpaceId, key: &[u8], out: &mut Vec<u8>) -> Result<bool, TxnError> {
        self.get_seen(txn, space, key, None, out)
    }

    /// Like [`Self::get`], for a reader that uses only the columns in `columns`. Changes to other columns do not
    /// conflict with this read.
    pub fn get_seen(
        &self,
        txn: &Txn,
        space: SpaceId,
        key: &[u8],
        columns: Option<&Arc<dyn ColumnReadSet>>,
        out: &mut Vec<u8>,
    ) -> Result<bool, TxnError> {
        let state = self.reading(txn)?;
        if let Some(found) = own_row(state, state.view_mark(), space, key, out) {
            return Ok(found);
        }
        if state.records_reads() {
            state.reads.borrow_mut().point(space, key, columns);
        }
        if late::may_matter(self, state)
            && let Some(found) = late_row(self, state, space, key, out)?
        {
            return Ok(found);
        }
        self.store.get_at(state, space, key, state.read_timestamp(space), out)
    }

    /// Opens a forward or backward cursor over a range at the transaction's snapshot.
    pub fn scan<'a>(
        &'a self,
        txn: &'a Txn,
        space: SpaceId,
        range: KeyRange<'a>,
        direction: Direction,
    ) -> Result<TxnCursor<'a>, TxnError> {
        let state = self.reading(txn)?;
        let tracking = state.records_reads() && !state.writes.created(space);
        let at = state.read_timestamp(space);
        if !late::may_matter(self, state) {
            return self.store.scan_at(state, space, range, direction, at, tracking);
        }
        let runs = late::visible(self, state, space, Read::Range(range))?;
        let mut cursor = self.store.scan_at(state, space, range, direction, at, tracking)?;
        if !runs.is_empty() {
            let mut overlay = self.store.window.scan(space, range, at, direction);
            runs.into_iter().for_each(|run| overlay.add_run(run.scan(space, range, direction)));
            cursor.merge.set_overlay(overlay);
        }
        Ok(cursor)
    }

    /// Reads one row for a unique or foreign key check. Under SERIALIZABLE this is [`Self::get`]. At weaker levels it
    /// reads the newest committed version regardless of the snapshot, and the commit fails with 40001 if that has
    /// changed by then.
    pub fn constraint_get(&self, txn: &Txn, space: SpaceId, key: &[u8], out: &mut Vec<u8>) -> Result<bool, TxnError> {
        let state = self.reading(txn)?;
        if state.tracking {
            return self.get(txn, space, key, out);
        }
        if let Some(found) = own_row(state, None, space, key, out) {
            return Ok(found);
        }
        await_earlier_parts(self, state, space, Read::Point(key))?;
        let range = KeyRange { start: Bound::Included(key), end: Bound::Included(key) };
        state.remember_guard(space, range, self.last.at);
        self.store.get_at(state, space, key, self.last.at, out)
    }

    /// Opens a cursor for a constraint check. Under SERIALIZABLE this is [`Self::scan`]. At weaker levels it reads the
    /// newest committed versions, and the commit fails with 40001 if anything in the whole range has changed by then.
    pub fn constraint_scan<'a>(
        &'a self,
        txn: &'a Txn,
        space: SpaceId,
        range: KeyRange<'a>,
        direction: Direction,
    ) -> Result<TxnCursor<'a>, TxnError> {
        let state = self.reading(txn)?;
        if state.tracking {
            return self.scan(txn, space, range, direction);
        }
        await_earlier_parts(self, state, space, Read::Range(range))?;
        state.remember_guard(space, range, self.last.at);
        self.store.scan_at(state, space, range, direction, self.last.at, false)
    }

    /// Reads the newest version of a key, including own writes, at any isolation level and without recording the read.
    /// Use it for checks that one of this transaction's locks keeps true: uniqueness under `Update` on the key, or the
    /// existence of a referenced row under `KeyShare`. Recording such a read would only cause false conflicts.
    pub fn get_locked(&self, txn: &Txn, space: SpaceId, key: &[u8], out: &mut Vec<u8>) -> Result<bool, TxnError> {
        let state = self.reading(txn)?;
        #[cfg(feature = "policies")]
        super::policy::deferred::record_locked_read(self, state, space, Read::Point(key))?;
        state.remember_locked_read(space, Read::Point(key));
        match own_row(state, None, space, key, out) {
            Some(found) => Ok(found),
            None => self.store.get_at(state, space, key, self.last.at, out),
        }
    }

    /// Like [`Self::get_locked`], but ignores the transaction's own writes.
    pub fn get_committed(&self, txn: &Txn, space: SpaceId, key: &[u8], out: &mut Vec<u8>) -> Result<bool, TxnError> {
        let state = self.reading(txn)?;
        #[cfg(feature = "policies")]
        super::policy::deferred::record_locked_read(self, state, space, Read::Point(key))?;
        state.remember_locked_read(space, Read::Point(key));
        if state.writes.created(space) {
            return Ok(false);
        }
        self.store.get_at(state, space, key, self.last.at, out)
    }

    /// Reads the version of a key that starts with `prefix`, such as a digest of its content. It tries every version that
    /// another read can return: the transaction's own, those of its snapshots and the newest. The read is not recorded, so
    /// that of the row which gave the prefix must cover it. `out` is replaced.
    #[doc(hidden)]
    pub fn get_version(
        &self,
        txn: &Txn,
        (space, key): (SpaceId, &[u8]),
        prefix: &[u8],
        out: &mut Vec<u8>,
    ) -> Result<bool, TxnError> {
        let state = self.reading(txn)?;
        out.clear();
        if let Some(own) = state.writes.versions(space, key).flatten().find(|own| own.starts_with(prefix)) {
            out.extend_from_slice(own);
            return Ok(true);
        }
        if state.writes.has_whole(space) {
            return Ok(false);
        }
        if late::may_matter(self, state) && late_row(self, state, space, key, out)?.is_some() && out.starts_with(prefix)
        {
            return Ok(true);
        }
        for at in [state.read_timestamp(space), state.snapshot.at, self.last.at] {
            out.clear();
            if self.store.get_at(state, space, key, at, out)? && out.starts_with(prefix) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Like [`Self::get_locked`], for a range. The transaction must hold a lock that conflicts with every writer of
    /// that range.
    pub fn scan_locked<'a>(
        &'a self,
        txn: &'a Txn,
        space: SpaceId,
        range: KeyRange<'a>,
        direction: Direction,
    ) -> Result<TxnCursor<'a>, TxnError> {
        let state = self.reading(txn)?;
        #[cfg(feature = "policies")]
        super::policy::deferred::record_locked_read(self, state, space, Read::Range(range))?;
        state.remember_locked_read(space, Read::Range(range));
        await_earlier_parts(self, state, space, Read::Range(range))?;
        self.store.scan_at(state, space, range, direction, self.last.at, false)
    }

    /// Makes the commit fail with 40001, at any isolation level, if anything in `range` has changed since the snapshot.
    pub fn guard(&self, txn: &Txn, space: SpaceId, range: KeyRange<'_>) -> Result<(), TxnError> {
        let state = self.reading(txn)?;
        if state.tracking {
            state.reads.borrow_mut().range(space, range);
        } else {
            state.remember_guard(space, range, state.snapshot.at);
        }
        Ok(())
    }

    /// Returns a task that loads a range of rows into memory on a reader pool, for executors that know what they will
    /// read. Returns `None` if the engine holds everything in memory or has not created the space yet.
    pub fn prefetch(
        &self,
        txn: &Txn,
        space: SpaceId,
        range: KeyRange<'_>,
        direction: Direction,
    ) -> Result<Option<ReadTask>, TxnError> {
        let engine = self.store.engines.of(space)?;
        let in_engine = engine.resident && self.store.window.creation(space).is_none();
        let task = || {
            let engine = Arc::clone(&engine.engine);
            ReadTask::range(engine, space, OwnedRange::copy(range), direction, txn.state().read_timestamp(space))
        };
        Ok(in_engine.then(task))
    }

    /// Like [`Self::prefetch`], for a list of keys. Used by index scans, which know the rows that they will read next.
    pub fn prefetch_keys(&self, txn: &Txn, space: SpaceId, keys: Vec<Vec<u8>>) -> Result<Option<ReadTask>, TxnError> {
        let engine = self.store.engines.of(space)?;
        let in_engine = engine.resident && self.store.window.creation(space).is_none();
        let task = || ReadTask::keys(Arc::clone(&engine.engine), space, keys, txn.state().read_timestamp(space));
        Ok(in_engine.then(task))
    }

    #[inline]
    fn reading<'t>(&self, txn: &'t Txn) -> Result<&'t State, TxnError> {
        self.check_alive()?;
        let state = txn.state();
        assert!(state.statements > 0, "begin_statement comes before the first read");
        state.has_read.set(true);
        Ok(state)
    }
}

impl Txn {
    /// Returns whether its reads enter a read set that has room for another filter.
    #[doc(hidden)]
    #[inline]
    pub fn accepts_filters(&self) -> bool {
        self.state().records_reads() && self.state().reads.borrow().accepts_filters()
    }

    /// Records the read of a row that the caller has read ahead, through an unrecorded view of the same snapshot.
    #[doc(hidden)]
    #[inline]
    pub fn record_read(&self, space: SpaceId, key: &[u8], columns: Option<&Arc<dyn ColumnReadSet>>) {
        let state = self.state();
        if state.records_reads() && own_row(state, state.view_mark(), space, key, &mut Vec::new()).is_none() {
            state.reads.borrow_mut().point(space, key, columns);
        }
    }
}

/// Reads the transaction's own write of `key`, as of `mark` if one is given. Returns `None` if the committed
/// state must be read instead.
#[inline]
fn own_row(state: &State, mark: Option<&WriteMark>, space: SpaceId, key: &[u8], out: &mut Vec<u8>) -> Option<bool> {
    if state.writes.is_empty() {
        return None;
    }
    match state.writes.get_as_of(mark, space, key) {
        Some(written) => {
            out.extend_from_slice(written.unwrap_or_default());
            Some(written.is_some())
        }
        None => state.writes.has_whole(space).then_some(false),
    }
}

/// Reads a late commit's write of `key`. Returns `None` if the snapshot includes none.
#[inline(never)]
fn late_row(
    shard: &Shard,
    state: &State,
    space: SpaceId,
    key: &[u8],
    out: &mut Vec<u8>,
) -> Result<Option<bool>, TxnError> {
    let runs = late::visible(shard, state, space, Read::Point(key))?;
    let Some(version) = runs.into_iter().rev().find_map(|run| run.get(space, key)) else { return Ok(None) };
    state.depends_on(version.index);
    out.extend_from_slice(version.row.unwrap_or_default());
    Ok(Some(version.row.is_some()))
}

/// Makes a read of the newest versions wait for the parts that may have committed before the statement began.
#[inline]
fn await_earlier_parts(shard: &Shard, state: &State, space: SpaceId, read: Read<'_>) -> Result<(), TxnError> {
    if late::may_matter(shard, state) { late::check_decided(shard, space, read, state.began) } else { Ok(()) }
}
