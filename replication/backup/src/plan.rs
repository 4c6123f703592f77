//! Restore planning: selects a generation of each replica set, and the point at which its replay stops.

use std::collections::BTreeMap;
use std::path::Path;

use cairn_base::Timestamp;
use cairn_cluster::backup_points::{BackupPoint, CommitPosition};

use crate::Error;
use crate::archive::directory_of;
use crate::generation::{Generation, generations};
use crate::restore::time;

/// The plan for one replica set.
pub(crate) struct SetPlan {
    pub(crate) generation: Generation,
    pub(crate) upto: StopAt,
}

/// Where the replay of a WAL stops.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StopAt {
    /// After the last commit at or before this time. `None` replays everything.
    Time(Option<Timestamp>),
    /// After this commit.
    CommitPosition(CommitPosition),
}

/// The plan for a whole database.
pub(crate) struct Plan {
    /// The plan for the primary replica set.
    pub(crate) primary: SetPlan,
    /// The plans for the other replica sets, by name.
    pub(crate) others: BTreeMap<String, SetPlan>,
    /// The backup point to restore. `None` if the database had only one replica set with rows.
    pub(crate) point: Option<BackupPoint>,
}

/// Plans a restore of the newest state at or before `until`, or of the newest state at all. If several replica sets
/// store rows, only backup points are candidates.
pub(crate) fn make_plan(archive: &Path, until: Option<Timestamp>) -> Result<Plan, Error> {
    let mut all = generations(archive)?;
    let Some(first) = all.first().map(Generation::at) else {
        return Err(Error::Archive(format!("{} is not an archive", archive.display())));
    };
    let is_before = |at: Timestamp| until.is_none_or(|until| at <= until);
    all.retain(|generation| is_before(generation.at()));
    if all.is_empty() {
        return Err(Error::Unreachable(format!("the archive begins at {}", time(first))));
    }
    let mut missing = None;
    for generation in all.into_iter().rev() {
        let mut points = generation.points()?;
        points.retain(|point| is_before(Timestamp::from_micros(point.at)));
        if points.last().map_or(!generation.start.has_other_sets, |last| last.others.is_empty()) {
            let primary = SetPlan { generation, upto: StopAt::Time(until) };
            return Ok(Plan { primary, others: BTreeMap::new(), point: None });
        }
        let end = generation.end()?.index;
        for point in points.into_iter().rev().filter(|point| generation.start.can_restore(end, point.primary)) {
            match others(archive, &point)? {
                Ok(others) => {
                    let primary = SetPlan { generation, upto: StopAt::CommitPosition(point.primary) };
                    return Ok(Plan { primary, others, point: Some(point) });
                }
                Err(cluster) => missing = missing.or(Some(cluster)),
            }
        }
    }
    let missing = missing.map_or_else(String::new, |cluster| format!(": the WAL of replica set {cluster} is missing"));
    Err(Error::Unreachable(format!("the archive has no consistent backup point at or before the target{missing}")))
}

/// Returns whether the archive has the WAL of every replica set up to `point`, a backup point of `generation`.
pub(crate) fn is_restorable(archive: &Path, generation: &Generation, point: &BackupPoint) -> Result<bool, Error> {
    Ok(generation.start.can_restore(generation.end()?.index, point.primary) && others(archive, point)?.is_ok())
}

/// Plans the replica sets other than the primary one. The inner error names one that cannot be restored to `point`.
fn others(archive: &Path, point: &BackupPoint) -> Result<Result<BTreeMap<String, SetPlan>, String>, Error> {
    let mut found = BTreeMap::new();
    for (cluster, position) in &point.others {
        let place = directory_of(cluster, archive);
        let mut set_plan = None;
        for generation in if place.exists() { generations(&place)? } else { Vec::new() } {
            if generation.start.can_restore(generation.end()?.index, *position) {
                set_plan = Some(SetPlan { generation, upto: StopAt::CommitPosition(*position) });
            }
        }
        let Some(set_plan) = set_plan else { return Ok(Err(cluster.clone())) };
        found.insert(cluster.clone(), set_plan);
    }
    Ok(Ok(found))
}
