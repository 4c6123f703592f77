//! Recovery target check for `cairn restore --until`. A restore succeeds only if the archive shows that no commit up
//! to the target is missing.

use std::path::Path;
use std::time::Duration;

use cairn_base::Timestamp;

use super::chapter::{Chapter, chapters};
use super::choose::{Choice, is_restorable};
use super::follow::DULL;
use super::restore::time;
use crate::cluster::marks::Mark;

/// With several replica sets, the restored backup point may precede the target by this much. Backup points are normally
/// one second apart.
const GAP_MAX: Duration = Duration::from_secs(10);

/// The state that a restore has produced.
pub(super) struct Reached {
    /// The last commit on the primary replica set.
    pub(super) at: Timestamp,
    /// The WAL of the primary replica set continues after that commit.
    pub(super) has_later_commit: bool,
}

/// Fails, naming the last reachable time, unless the restored state is the state at `target`.
pub(super) fn check(archive: &Path, choice: &Choice, reached: &Reached, target: Timestamp) -> Result<(), String> {
    if choice.mark.is_none() && reached.has_later_commit {
        return Ok(());
    }
    let is_restored_state = |mark: &Mark| match &choice.mark {
        Some(restored) => mark.has_same_state(restored),
        None => mark.home.at == reached.at.0 && mark.others.is_empty(),
    };
    let mut remaining = chapters(archive)?;
    remaining.retain(|chapter| chapter.at() >= choice.home.chapter.at());

    // An idle database commits nothing, but its backup points show that the archiver was running.
    let mut reachable = choice.mark.as_ref().map_or(reached.at.micros(), |mark| mark.at);
    let mut next: Option<(Mark, &Chapter)> = None;
    for chapter in &remaining {
        for mark in chapter.marks()?.into_iter().chain(chapter.latest_mark()) {
            if is_restored_state(&mark) {
                reachable = reachable.max(mark.at);
            } else if mark.at >= target.micros() && next.as_ref().is_none_or(|(first, _)| mark.at < first.at) {
                next = Some((mark, chapter));
            }
        }
    }
    if reachable >= target.micros() {
        return Ok(());
    }

    let mut resumes = remaining.iter().map(Chapter::at).find(|begins| *begins > target);
    if let Some((mark, chapter)) = next.filter(|_| choice.mark.is_some())
        && is_restorable(archive, chapter, &mark)?
    {
        // Archives of earlier releases do not record the end of an idle period.
        let idle = if choice.home.chapter.latest_mark().is_some() { Duration::ZERO } else { DULL };
        if Duration::from_micros(target.micros() - reachable) <= GAP_MAX + idle {
            return Ok(());
        }
        resumes = Some(Timestamp::from_micros(mark.at));
    }

    let last = time(Timestamp::from_micros(reachable));
    let mut error = format!("recovery target {} is not reachable: the last reachable time is {last}", time(target));
    if let Some(damage) = choice.home.chapter.damage()? {
        error += &format!(" ({damage})");
    }
    Err(match resumes {
        Some(resumes) => {
            format!("{error}. The archive has a gap until {}. Specify a time outside it with --until.", time(resumes))
        }
        None => {
            format!("{error}. Specify that time with --until, or omit --until to restore to the end of the archive.")
        }
    })
}
