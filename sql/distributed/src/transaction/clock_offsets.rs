//! Measurement of clock offsets, which determine the commit wait.
//!
//! The catalog shard reads each shard's wall clock between two readings of its own, which bounds their offset. No two
//! clocks differ by more than the span of all those bounds. Every shard delays its acknowledgements by that span.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::cluster_version::Feature;
use cairn_sql_exec::core::{Core, from_postgres_micros, to_postgres_micros};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::lease::cluster_has;
use cairn_sql_exec::transaction::timestamps::{OFFSET_MAX, commit_wait_micros, set_commit_wait};
use cairn_sql_types::{SqlError, SqlState};
use futures::future::join_all;

use crate::participant::connection::RemoteSession;
use crate::state::CoreStateExt;
use crate::transaction::clock_round::request;
use crate::transaction::clock_steps::ClockStep;

/// The number of readings per measurement, and of those that are remembered. Older ones would be wrong by the drift.
const PROBES: usize = 4;
const SAMPLES: usize = 4 * PROBES;

/// A shard that does not answer within this time keeps its last bounds.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The least and the greatest possible lead of a clock over the catalog shard's, in microseconds.
type Bounds = (i64, i64);

/// What the catalog shard knows about the clocks of the other shards.
#[derive(Default)]
pub(crate) struct ClockOffsets(RefCell<BTreeMap<Arc<str>, ShardClock>>);

#[derive(Default)]
struct ShardClock {
    session: Option<RemoteSession>,
    /// The newest comes first.
    samples: VecDeque<Bounds>,
}

impl ShardClock {
    async fn measure(&mut self, core: &Rc<Core>, shard: &Arc<str>) -> Result<(), SqlError> {
        for _ in 0..PROBES {
            let sent = core.now();
            let [read] = request(core, shard, &mut self.session, None, ClockStep::WallClock).await?;
            let read = to_postgres_micros(read);
            self.samples.push_front((read - core.now() - 1, read - sent + 1));
            self.samples.truncate(SAMPLES);
        }
        Ok(())
    }

    /// Intersects the samples, back to one that contradicts them because a clock was set or the leader has changed.
    fn bounds(&self) -> Option<Bounds> {
        let (mut low, mut high) = *self.samples.front()?;
        for sample in &self.samples {
            if sample.0 > high || sample.1 < low {
                break;
            }
            (low, high) = (low.max(sample.0), high.min(sample.1));
        }
        Some((low, high))
    }
}

/// Returns the least and the greatest possible offset between the two clocks that differ most.
fn widest_offset(others: impl Iterator<Item = Bounds>) -> [Duration; 2] {
    let (mut outer, mut inner) = ((0, 0), (0, 0));
    for (low, high) in others {
        (outer, inner) = ((low.min(outer.0), high.max(outer.1)), (high.min(inner.0), low.max(inner.1)));
    }
    [inner, outer].map(|(low, high): Bounds| Duration::from_micros(high.abs_diff(low)))
}

/// Measures the offsets and sets the commit wait of all shards. The catalog shard calls this periodically.
/// The error is a warning for the operator.
pub async fn measure_clocks(core: &Rc<Core>) -> Result<(), SqlError> {
    measure_clocks_future(core).await
}

#[inline(never)]
fn measure_clocks_future(core: &Rc<Core>) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        core.databases.borrow().values().for_each(|database| database.release_catalogs(core));
        let (shards, offsets) = (core.sets_with_rows(), &core.remote_state.get().clock_offsets.0);
        let mut known = offsets.take();
        let is_one_machine = shards.iter().all(|shard| core.services.has_shard(shard));
        for (shard, mut clock) in known.extract_if(.., |shard, _| is_one_machine || !shards.contains(shard)) {
            if clock.session.is_some() {
                // An unreachable shard keeps its wait, which only costs time.
                let _ = core
                    .timeout(TIMEOUT, request::<0>(core, &shard, &mut clock.session, None, ClockStep::CommitWait(0)))
                    .await;
            }
        }
        if is_one_machine {
            set_commit_wait(core, 0);
            return Ok(());
        }
        let mut clocks: BTreeMap<Arc<str>, ShardClock> =
            shards.iter().map(|shard| (shard.clone(), known.remove(shard).unwrap_or_default())).collect();
        join_all(clocks.iter_mut().map(|(shard, clock)| core.timeout(TIMEOUT, clock.measure(core, shard)))).await;
        let [least, mut greatest] = widest_offset(clocks.values().filter_map(ShardClock::bounds));
        if clocks.values().any(|clock| clock.samples.is_empty()) {
            // An earlier leader may have measured that shard.
            greatest = greatest.max(Duration::from_micros(commit_wait_micros(core)));
        }
        let fixed = core.settings.get("cairn.commit_wait")?.parse::<u64>().ok().map(Duration::from_millis);
        let wait = fixed.unwrap_or(greatest.min(OFFSET_MAX)).as_micros() as u64;
        set_commit_wait(core, wait);
        let reachable = clocks.iter_mut().filter(|(_, clock)| clock.session.is_some());
        let step = ClockStep::CommitWait(wait);
        join_all(
            reachable
                .map(|(shard, clock)| core.timeout(TIMEOUT, request::<0>(core, shard, &mut clock.session, None, step))),
        )
        .await;
        let lead = cluster_has(core, Feature::TIMESTAMP_LEAD).then(|| choose_meeting_time(core, greatest)).flatten();
        share_meeting_time(core, &mut clocks).await;
        offsets.replace(clocks);
        if let Some(seconds) = lead.map(|lead| lead.as_secs()) {
            let message = format!("timestamps are {seconds} s ahead of all clocks, and now advance at half speed");
            return Err(SqlError::new(SqlState::WARNING, message));
        }
        if least > OFFSET_MAX {
            let message = format!("the clocks of the replica sets differ by more than {} ms", OFFSET_MAX.as_millis());
            return Err(SqlError::new(SqlState::WARNING, message));
        }
        Ok(())
    })
}

/// Sets a meeting time if the timestamps are ahead of every clock, and then returns by how much.
fn choose_meeting_time(core: &Core, offset: Duration) -> Option<Duration> {
    let (own, wall) = (core.shared_clock(), from_postgres_micros(core.now()));
    let now = own.now().micros();
    // A new leader starts somewhat ahead, at the ceiling. A clock that is still wrong shows in the offset.
    (now > own.physical_micros(wall) + (offset + OFFSET_MAX).as_micros() as u64).then(|| {
        own.raise_meeting_time(2 * now - wall);
        Duration::from_micros(now - wall)
    })
}

/// Gives all shards the same meeting time. Their physical times then differ by no more than their wall clocks do, so
/// the commit wait stays sufficient.
async fn share_meeting_time(core: &Rc<Core>, clocks: &mut BTreeMap<Arc<str>, ShardClock>) {
    let (own, wall) = (core.shared_clock(), from_postgres_micros(core.now()));
    let meeting_time = own.raise_meeting_time(0);
    if meeting_time <= wall {
        return;
    }
    // It is not stored, so a shard may have restarted without it, or have a later one from an earlier catalog leader.
    let step = ClockStep::MeetingTime(meeting_time);
    let reachable = clocks.iter_mut().filter(|(_, clock)| clock.session.is_some());
    let asked =
        reachable.map(|(shard, clock)| core.timeout(TIMEOUT, request(core, shard, &mut clock.session, None, step)));
    for [theirs] in join_all(asked).await.into_iter().flatten().flatten() {
        own.raise_meeting_time(theirs);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_before_a_clock_step_are_ignored() {
        let clock = ShardClock { session: None, samples: [(90, 130), (70, 110), (-5, 5), (95, 100)].into() };
        assert_eq!(clock.bounds(), Some((90, 110)));
    }

    #[test]
    fn the_widest_offset_may_lie_between_two_other_shards() {
        assert_eq!(widest_offset([(90, 110), (-60, -40)].into_iter()), [130, 170].map(Duration::from_micros));
        assert_eq!(widest_offset([(-20, 30)].into_iter()), [0, 50].map(Duration::from_micros));
    }
}
