//! Recovery, which distinguishes a torn tail from corruption.
//!
//! Recovery reads from the segment with the first needed record to the first position without the expected batch: a
//! *bad spot*. Every segment ends with one, and the next segment's header then confirms that it follows. Otherwise
//! recovery must determine whether the spot was ever durable:
//!
//! ```text
//!   valid batch   bad spot    later data              result
//!  [ ... to 41 ] [ ??????? ]  nothing valid           torn tail: truncate
//!  [ ... to 41 ] [ ??????? ]  valid, durable = 41     torn tail: truncate (same unsynced write, or no syncs)
//!  [ ... to 41 ] [ ??????? ]  valid, durable >= 42    corruption: fail, because 42 was synced
//! ```
//! Every batch and segment header stores the highest index that was synced when it was written, and so is a *witness*
//! for earlier records. The rule needs no guessing from positions and also holds for a log without syncs: a record
//! without a witness may be lost, together with all later ones.
//!
//! Records without a witness, normally the last batch, may exist only in the page cache. After a failed sync the OS may
//! never write them. Recovery therefore rewrites and syncs them before they are used.

mod inventory;
mod repair;
mod walk;

#[cfg(test)]
mod tests;

use cairn_base::LogIndex;

use crate::OpenError;
use crate::log::{ActiveSegment, Place, Recovery, Resume, SegmentSpan, TornTail};
use crate::segment::{BadSpot, LogId, Remains};
pub(crate) use repair::repair;
pub(crate) use walk::{Walked, walk};

/// A repaired log, ready to be written to.
#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) log: LogId,
    pub(crate) spans: Vec<SegmentSpan>,
    pub(crate) active: ActiveSegment,
    pub(crate) last: LogIndex,
    pub(crate) report: Recovery,
}

/// Summarizes the log scan for the caller. Fails if needed records are missing.
pub(crate) fn report(place: &Place, walked: &Walked, resume: Resume) -> Result<Recovery, OpenError> {
    let last = walked.last();
    let ends_early = last < resume.floor;
    if ends_early && resume.from <= resume.floor {
        let from = resume.from.max(last.next());
        return Err(OpenError::Missing { dir: place.dir.clone(), from, upto: resume.floor });
    }
    let found = walked.found.as_ref();
    let torn = found.filter(|found| found.is_torn()).map(|found| TornTail {
        file: found.end_segment().path.clone(),
        offset: found.end_offset,
        reason: found.spot.to_string(),
    });
    let skipped = (ends_early && found.is_some()).then(|| (last, resume.floor.next()));
    Ok(Recovery { created: found.is_none(), replayed: walked.replayed, last, torn, skipped })
}

/// Returns whether the spot looks like an incomplete write rather than unused space.
fn looks_torn(spot: BadSpot, recycled: bool, remains: Remains) -> bool {
    match spot {
        BadSpot::Torn | BadSpot::Malformed | BadSpot::Gap(_) => true,
        // In a recycled file, unused space contains old frames.
        BadSpot::NoFrame => remains == Remains::Frames || !recycled,
        BadSpot::Empty | BadSpot::EndOfFile => remains == Remains::Frames,
    }
}
