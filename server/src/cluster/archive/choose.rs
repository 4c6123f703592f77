//! What of an archive makes a moment of the past.

use std::collections::BTreeMap;
use std::path::Path;

use cairn_base::Timestamp;

use super::chapter::{Chapter, chapters};
use super::{place_of, restore::time};
use crate::cluster::marks::{Mark, Stand};

/// One cluster's part: a chapter, and how far its log counts.
pub(super) struct Share {
    pub(super) chapter: Chapter,
    pub(super) upto: Upto,
}

/// Where a log stops to count.
#[derive(Clone, Copy, Debug)]
pub(super) enum Upto {
    /// Everything that was committed by then; `None`: everything.
    Moment(Option<Timestamp>),
    /// This commit is the last one.
    Stand(Stand),
}

/// Everything that is needed.
pub(super) struct Choice {
    /// The database's own cluster.
    pub(super) home: Share,
    /// Others, by name.
    pub(super) others: BTreeMap<String, Share>,
    /// Where all of them stood. `None`: the database had no others.
    pub(super) mark: Option<Mark>,
}

/// Finds the last state of a database by `until`; `None`: the last one there is. Where several clusters have rows, these are the moments of
/// which the archive has a mark.
pub(super) fn choose(archive: &Path, until: Option<Timestamp>) -> Result<Choice, String> {
    let mut all = chapters(archive)?;
    let Some(first) = all.first().map(Chapter::at) else { return Err(format!("{} is no archive", archive.display())) };
    let is_before = |at: Timestamp| until.is_none_or(|until| at <= until);
    all.retain(|chapter| is_before(chapter.at()));
    if all.is_empty() {
        return Err(format!("the archive begins at {}", time(first)));
    }
    let mut missing = None;
    for chapter in all.into_iter().rev() {
        let mut marks = chapter.marks()?;
        marks.retain(|mark| is_before(Timestamp::from_micros(mark.at)));
        if marks.last().map_or(!chapter.start.is_part, |last| last.others.is_empty()) {
            let home = Share { chapter, upto: Upto::Moment(until) };
            return Ok(Choice { home, others: BTreeMap::new(), mark: None });
        }
        let end = chapter.end()?.index;
        for mark in marks.into_iter().rev().filter(|mark| has(&chapter, end, mark.home)) {
            match others(archive, &mark)? {
                Ok(others) => {
                    let home = Share { chapter, upto: Upto::Stand(mark.home) };
                    return Ok(Choice { home, others, mark: Some(mark) });
                }
                Err(cluster) => missing = missing.or(Some(cluster)),
            }
        }
    }
    let missing = missing.map_or_else(String::new, |cluster| format!(": rows of {cluster} are missing"));
    Err(format!("the archive has no moment of all clusters by then{missing}"))
}

/// Whether the archive has the WAL of every replica set up to `mark`, a backup point of `chapter`.
pub(super) fn is_restorable(archive: &Path, chapter: &Chapter, mark: &Mark) -> Result<bool, String> {
    Ok(has(chapter, chapter.end()?.index, mark.home) && others(archive, mark)?.is_ok())
}

/// Can a chapter, whose log ends there, bring back this state?
fn has(chapter: &Chapter, end: u64, stand: Stand) -> bool {
    let from = chapter.start.index.max(chapter.start.whole);
    chapter.start.at <= stand.at && (from..=end).contains(&stand.index)
}

/// The parts of other clusters. `Err`: whose is not there.
fn others(archive: &Path, mark: &Mark) -> Result<Result<BTreeMap<String, Share>, String>, String> {
    let mut found = BTreeMap::new();
    for (cluster, stand) in &mark.others {
        let place = place_of(cluster, archive);
        let mut share = None;
        for chapter in if place.exists() { chapters(&place)? } else { Vec::new() } {
            if has(&chapter, chapter.end()?.index, *stand) {
                share = Some(Share { chapter, upto: Upto::Stand(*stand) });
            }
        }
        let Some(share) = share else { return Ok(Err(cluster.clone())) };
        found.insert(cluster.clone(), share);
    }
    Ok(Ok(found))
}
