//! Recovery target check for `cairn restore --until`. A restore succeeds only if the archive shows that no commit up
//! to the target is missing.

use std::path::Path;
use std::time::Duration;

use cairn_base::Timestamp;
use cairn_cluster::backup_points::BackupPoint;

use crate::Error;
use crate::archiver::IDLE_POINT_INTERVAL;
use crate::generation::{Generation, generations};
use crate::plan::{Plan, is_restorable};
use crate::restore::time;

/// With several replica sets, the restored backup point may precede the target by this much. Backup points are normally
/// one second apart.
const GAP_MAX: Duration = Duration::from_secs(10);

/// The state that a restore has produced.
pub(crate) struct Reached {
    /// The last commit on the primary replica set.
    pub(crate) at: Timestamp,
    /// The WAL of the primary replica set continues after that commit.
    pub(crate) has_later_commit: bool,
}

/// Fails, naming the last reachable time, unless the restored state is the state at `target`.
pub(crate) fn check(archive: &Path, plan: &Plan, reached: &Reached, target: Timestamp) -> Result<(), Error> {
    if plan.point.is_none() && reached.has_later_commit {
        return Ok(());
    }
    let is_restored_state = |point: &BackupPoint| match &plan.point {
        Some(restored) => point.has_same_state(restored),
        None => point.primary.at == reached.at.0 && point.others.is_empty(),
    };
    let mut remaining = generations(archive)?;
    remaining.retain(|generation| generation.at() >= plan.primary.generation.at());

    // An idle database commits nothing, but its backup points show that the archiver was running.
    let mut reachable = plan.point.as_ref().map_or(reached.at.micros(), |point| point.at);
    let mut next: Option<(BackupPoint, &Generation)> = None;
    for generation in &remaining {
        for point in generation.points()?.into_iter().chain(generation.latest_point()) {
            if is_restored_state(&point) {
                reachable = reachable.max(point.at);
            } else if point.at >= target.micros() && next.as_ref().is_none_or(|(first, _)| point.at < first.at) {
                next = Some((point, generation));
            }
        }
    }
    if reachable >= target.micros() {
        return Ok(());
    }

    let mut resumes = remaining.iter().map(Generation::at).find(|begins| *begins > target);
    if let Some((point, generation)) = next.filter(|_| plan.point.is_some())
        && is_restorable(archive, generation, &point)?
    {
        // Archives of earlier releases do not record the end of an idle period.
        let idle = if plan.primary.generation.latest_point().is_some() { Duration::ZERO } else { IDLE_POINT_INTERVAL };
        if Duration::from_micros(target.micros() - reachable) <= GAP_MAX + idle {
            return Ok(());
        }
        resumes = Some(Timestamp::from_micros(point.at));
    }

    let last = time(Timestamp::from_micros(reachable));
    let mut error = format!("recovery target {} is not reachable: the last reachable time is {last}", time(target));
    if let Some(damage) = plan.primary.generation.damage()? {
        error += &format!(" ({damage})");
    }
    Err(Error::Unreachable(match resumes {
        Some(resumes) => {
            format!("{error}. The archive has a gap until {}. Specify a time outside it with --until.", time(resumes))
        }
        None => {
            format!("{error}. Specify that time with --until, or omit --until to restore to the end of the archive.")
        }
    }))
}
