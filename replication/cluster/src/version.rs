//! What an instance knows of the [cluster versions](ClusterVersion) of the others, and how releases without a number
//! get one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use cairn_raft::Group;
use cairn_sql_session::{ClusterVersion, Feature, KEY_FORMAT};
use serde::{Deserialize, Serialize};

/// The fields of a handshake that describe the sender's release. Releases up to version 9 send and read only flags, so
/// the flags stay. New features add none.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Release {
    cluster_version: Option<ClusterVersion>,
    reads_client: bool,
    coordinates: bool,
    reads_key_format_2: bool,
    reads_history: bool,
    enforces_constraints: bool,
    hosts_shards: bool,
    reads_placement_format_2: bool,
    key_format: Option<u32>,
    reads_copy_records: bool,
}

impl Release {
    pub(crate) const CURRENT: Self = Self {
        cluster_version: Some(ClusterVersion::CURRENT),
        reads_client: true,
        coordinates: true,
        reads_key_format_2: true,
        reads_history: true,
        enforces_constraints: true,
        hosts_shards: true,
        reads_placement_format_2: true,
        key_format: Some(KEY_FORMAT),
        reads_copy_records: true,
    };

    /// Returns the reported version, or else the highest one whose features all have their flags.
    pub(crate) fn version(&self) -> ClusterVersion {
        let flags = [
            (self.reads_client, Feature::CLIENT_ADDRESSES),
            (self.coordinates, Feature::COORDINATORS),
            (self.reads_key_format_2, Feature::KEY_FORMAT_2),
            (self.reads_history, Feature::SNAPSHOT_HISTORY),
            (self.enforces_constraints, Feature::COORDINATOR_CONSTRAINTS),
            (self.hosts_shards, Feature::HOSTED_SHARDS),
            (self.reads_placement_format_2, Feature::PLACEMENT_FORMAT_2),
            (self.key_format >= Some(4), Feature::DIGEST_KEYS),
            (self.reads_copy_records, Feature::UNUSED_COPIES),
        ];
        let flagged = flags.into_iter().take_while(|(is_set, _)| *is_set).map(|(_, feature)| feature.since).max();
        self.cluster_version.or(flagged).unwrap_or_default()
    }
}

/// The fields of a status that describe the reporter's release. A catalog leader of version 6 to 9 reads the flag.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReporterRelease {
    reporter_version: Option<ClusterVersion>,
    hosts_shards: bool,
}

impl ReporterRelease {
    pub(crate) const CURRENT: Self = Self { reporter_version: Some(ClusterVersion::CURRENT), hosts_shards: true };

    /// Returns the reported version, or else the lowest one that the flag allows.
    pub(crate) fn version(&self) -> ClusterVersion {
        self.reporter_version.or(self.hosts_shards.then_some(Feature::HOSTED_SHARDS.since)).unwrap_or_default()
    }
}

/// The versions of a replica set's members, and the version that the cluster requires.
#[derive(Default)]
pub(crate) struct Versions {
    /// The last report of each member, and a token that lives while that process has a Raft connection to this one.
    members: RefCell<BTreeMap<u64, (ClusterVersion, Weak<()>)>>,
    required: Cell<ClusterVersion>,
}

impl Versions {
    /// Records the version of a member. It counts as connected until the result is dropped.
    pub(crate) fn connect(&self, member: u64, version: ClusterVersion) -> Rc<()> {
        let mut members = self.members.borrow_mut();
        let same = members.get(&member).filter(|(known, _)| *known == version);
        let token = same.and_then(|(_, token)| token.upgrade()).unwrap_or_default();
        members.insert(member, (version, Rc::downgrade(&token)));
        token
    }

    /// Returns the version that a member has last reported.
    pub(crate) fn of(&self, member: u64) -> Option<ClusterVersion> {
        self.members.borrow().get(&member).map(|(version, _)| *version)
    }

    /// Returns the lowest version that a replica has reported, with its address.
    pub(crate) fn oldest_replica(&self, group: &Group) -> Option<(ClusterVersion, String)> {
        let replicas = group.members().present().filter(|member| !member.arbiter);
        let (version, address) = replicas.filter_map(|member| Some((self.of(member.id)?, &member.peer))).min()?;
        Some((version, address.clone()))
    }

    /// Returns the lowest version in the replica set, if all members are connected. One that is not may return with an
    /// earlier release.
    pub(crate) fn common(&self, group: &Group) -> Option<ClusterVersion> {
        let members = self.members.borrow();
        let mut others = group.members().present().filter(|member| member.id != group.id());
        others.try_fold(ClusterVersion::CURRENT, |lowest, member| {
            let (version, token) = members.get(&member.id)?;
            (token.strong_count() > 0).then(|| lowest.min(*version))
        })
    }

    /// Returns the version below which instances are refused.
    pub(crate) fn required(&self) -> ClusterVersion {
        self.required.get()
    }

    pub(crate) fn require(&self, version: ClusterVersion) {
        self.required.set(self.required.get().max(version));
    }

    /// Returns why an instance of this version is refused.
    pub(crate) fn refusal(&self, version: ClusterVersion) -> Option<String> {
        let required = self.required();
        (version < required).then(|| {
            format!(
                "the cluster has version {required}, and this release supports only {version}: upgrade this instance"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version_of(hello: &str) -> u32 {
        serde_json::from_str::<Release>(hello).expect("a handshake").version().0
    }

    #[test]
    fn releases_without_a_number_get_it_from_their_flags() {
        let current = serde_json::to_string(&Release::CURRENT).expect("serializable");
        let flags = current.replace("cluster_version", "unknown");
        assert_eq!(version_of(&current), ClusterVersion::CURRENT.0);
        assert_eq!(version_of(&flags), 9);
        assert_eq!(version_of(&flags.replace("hosts_shards", "absent")), 5);
        assert_eq!([r#"{"reads_client": true}"#, "{}", r#"{"cluster_version": 99}"#].map(version_of), [1, 0, 99]);
    }

    #[test]
    fn a_status_without_a_number_gets_it_from_its_flag() {
        let current = serde_json::to_string(&ReporterRelease::CURRENT).expect("serializable");
        let version_of = |status: &str| serde_json::from_str::<ReporterRelease>(status).expect("a status").version().0;
        assert_eq!(version_of(&current), ClusterVersion::CURRENT.0);
        assert_eq!([&current.replace("reporter_version", "unknown"), "{}"].map(version_of), [6, 0]);
    }
}
