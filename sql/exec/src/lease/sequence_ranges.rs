//! Sequence ranges. An instance reserves durable values from the catalog shard, so that `nextval` sends no message.
//!
//! The catalog shard draws from the ranges of its own process too, and takes their rest back before it shows or changes
//! a position, so per-core shards leave no gaps. Other instances drop their ranges whenever their cache is revoked.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use cairn_base::LogIndex;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Sequence;
use cairn_sql_catalog::sequence::{Position, Sequences};
use cairn_sql_types::SqlError;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use crate::core::Core;
use crate::failure::serialization_failure;
use crate::functions::sequences::sequence_exhausted_error;
use crate::lease::cache::{CatalogCache, lock};
use crate::lease::requests::{CatalogReply, CatalogRequest};
use crate::lease::rules::LEASE;
use crate::settings::Settings;

const RANGE_VALUES_MAX: u32 = 65_536;
/// The next range is twice as large if one lasts less than this, and half as large if it lasts ten times as long.
const SHORT_LIFE: Duration = Duration::from_secs(1);

/// A request for values of a sequence.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RangeRequest {
    database: u32,
    sequence: u32,
    wanted: u32,
}

/// Consecutive unused values of a sequence.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ValueRange {
    /// It may have wrapped around if the range is empty.
    next: i64,
    count: u32,
    increment: i64,
}

impl ValueRange {
    fn value_at(&self, offset: i64) -> i64 {
        self.next.wrapping_add(self.increment.wrapping_mul(offset))
    }

    /// Returns the values to the sequence, unless it has allocated later ones.
    fn take_back(&mut self, place: Oid, sequences: &mut Sequences) {
        let position = |offset| Position { last: self.value_at(offset), called: true };
        if self.count > 0 {
            sequences.take_back(place, position(-1), position(i64::from(self.count) - 1));
        }
        self.count = 0;
    }
}

struct Reservation {
    range: ValueRange,
    wanted: u32,
    made: Instant,
}

#[derive(Default)]
struct Reservations {
    /// By position key.
    ranges: FxHashMap<Oid, Reservation>,
    /// Changes when ranges are revoked, which also invalidates a request in flight.
    epoch: u64,
}

/// The ranges of one process.
#[derive(Default)]
pub(crate) struct SequenceRanges {
    reservations: Mutex<Reservations>,
    /// Sessions that find a range empty share one request.
    requesting: tokio::sync::Mutex<()>,
}

fn cache_of(core: &Core) -> Option<&CatalogCache> {
    if !core.has_remote_tiers() {
        return None;
    }
    core.catalog_cache().or_else(|| core.shared_snapshot.get().map(|snapshot| &snapshot.cache)).map(|cache| &**cache)
}

fn reservations(cache: &CatalogCache) -> MutexGuard<'_, Reservations> {
    let mut reservations = lock(&cache.sequences.reservations);
    if cache.is_remote() && reservations.epoch != cache.generation() {
        *reservations = Reservations { ranges: FxHashMap::default(), epoch: cache.generation() };
    }
    reservations
}

/// Takes a value from the process's range. A session's values must not go backwards, so a range that precedes the
/// session's `previous` value, from another instance, is dropped.
#[inline]
pub(crate) fn take(core: &Core, sequence: &Sequence, previous: impl FnOnce() -> Option<i64>) -> Option<i64> {
    let cache = cache_of(core)?;
    let mut reservations = reservations(cache);
    let range = &mut reservations.ranges.get_mut(&sequence.place)?.range;
    let value = range.next;
    if previous().is_some_and(|previous| (value < previous) == (range.increment > 0)) || !cache.has_lease(&*core.clock)
    {
        if !core.is_coordinator() {
            range.take_back(sequence.place, &mut core.sequences.borrow_mut());
        }
        range.count = 0;
    }
    range.count = range.count.checked_sub(1)?;
    range.next = range.value_at(1);
    Some(value)
}

/// Undoes [`take`] for a statement that restarts, unless later values have been taken.
pub(crate) fn put_back(core: &Core, place: Oid, value: i64) {
    if let Some(cache) = cache_of(core)
        && let Some(Reservation { range, .. }) = reservations(cache).ranges.get_mut(&place)
        && range.value_at(-1) == value
    {
        (range.next, range.count) = (value, range.count + 1);
    }
}

/// Reserves a new range for a coordinator, unless another session has done so meanwhile.
pub(crate) async fn refill(
    core: &Core,
    database: Oid,
    settings: &Settings,
    sequence: &Sequence,
) -> Result<(), SqlError> {
    let cache = cache_of(core).ok_or_else(|| SqlError::internal("this core is not a coordinator"))?;
    let requesting = core.timeout(LEASE, cache.sequences.requesting.lock()).await;
    let _requesting = requesting.map_err(|_| serialization_failure("could not reserve sequence values"))?;
    let (wanted, epoch) = {
        let reservations = reservations(cache);
        let last = reservations.ranges.get(&sequence.place);
        let wanted = match last.map(|last| (last, core.instant().saturating_duration_since(last.made))) {
            Some((last, _)) if last.range.count > 0 => return Ok(()),
            // A forced hand-over must not change any answer, but it would leave the rest of a range as a gap.
            _ if cache.is_remote() && settings.decoded().handover_position > 0 => 1,
            Some((last, life)) if life < SHORT_LIFE => RANGE_VALUES_MAX.min(last.wanted * 2),
            Some((last, life)) if life < 10 * SHORT_LIFE => last.wanted,
            Some((last, _)) => last.wanted.div_ceil(2),
            None => 1,
        };
        (wanted, reservations.epoch)
    };
    let request = RangeRequest { database: database.0, sequence: sequence.oid.0, wanted };
    let CatalogReply::SequenceRange(range) = core.ask_catalog_shard(CatalogRequest::SequenceRange(request)).await?
    else {
        return Err(SqlError::internal("unexpected reply to a request for sequence values"));
    };
    let mut reservations = reservations(cache);
    if reservations.epoch == epoch {
        reservations.ranges.insert(sequence.place, Reservation { range, wanted, made: core.instant() });
    }
    Ok(())
}

/// Allocates a range on the catalog shard, and waits until no crash can repeat its values.
pub(super) async fn grant(core: &Core, request: RangeRequest) -> Result<ValueRange, SqlError> {
    let catalog = core.databases.borrow().get(&Oid(request.database)).map(|database| database.catalog());
    let sequence = catalog.and_then(|catalog| catalog.sequence(Oid(request.sequence)).cloned());
    let sequence = sequence.ok_or_else(|| serialization_failure("the sequence was dropped concurrently"))?;
    let allocated = core.sequences.borrow_mut().next_range(&sequence, request.wanted);
    let (next, count) = allocated.map_err(|end| sequence_exhausted_error(&sequence, end))?;
    core.store_sequences()?;
    core.services.kick();
    let durable = core.wait_until_durable(core.last_definition.get()).await;
    durable.map_err(|_| serialization_failure("could not reserve sequence values"))?;
    Ok(ValueRange { next, count, increment: sequence.increment })
}

/// Takes back this process's range of a sequence that is about to change. Runs on the catalog shard.
pub(crate) fn revoke(core: &Core, place: Oid) {
    let Some(mut reservations) = cache_of(core).map(reservations) else { return };
    reservations.epoch += 1;
    if let Some(mut reservation) = reservations.ranges.remove(&place) {
        reservation.range.take_back(place, &mut core.sequences.borrow_mut());
    }
}

/// Takes back the unused values of this process, so that positions show the last value returned. Runs on the catalog
/// shard.
pub(crate) fn settle(core: &Core) {
    let Some(mut reservations) = cache_of(core).map(reservations) else { return };
    for (place, mut reservation) in reservations.ranges.drain() {
        reservation.range.take_back(place, &mut core.sequences.borrow_mut());
    }
}

/// Stores the exact position of each sequence, so that a restart skips no value. Returns the log index of that commit,
/// if there is one. A later `nextval` reserves values again, so sessions may still be running.
#[doc(hidden)]
pub fn release_reservations(core: &Core) -> Result<Option<LogIndex>, SqlError> {
    settle(core);
    core.sequences.borrow_mut().release_reservations();
    let commit = core.store_sequences()?;
    core.services.kick();
    Ok(commit.and_then(|commit| commit.wait))
}
