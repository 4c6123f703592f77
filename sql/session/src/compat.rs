//! Released names of items that have been renamed. New code should use the names that these forward to.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use cairn_base::seam::Clock;
use cairn_base::{CommitOutcome, LogIndex};
use cairn_sql_analytics::Analytics;
use cairn_sql_catalog::replica_sets::{JoiningInstance, SetAssignment};
use cairn_sql_distributed::query::fast_path::FastPathOutcome;
use cairn_sql_exec::core::CoreConfig;
use cairn_sql_exec::core::reader::CatalogSnapshot;
use cairn_sql_exec::core::standby::OpenFollowerError;
use cairn_sql_exec::transaction::notify::Notification;
use cairn_sql_types::{SqlError, TypeId};
use cairn_txn::Shard;
use cairn_txn::SnapshotGuard;

use crate::{BackupPointSession, Core, Services, Session, SessionState};

pub use crate::BackupPoint as Mark;
pub use crate::BackupPointSession as Marker;
pub use crate::CatalogSnapshot as Outlook;
pub use crate::FastPathOutcome as Fared;
pub use crate::InstanceOverview as InstanceNow;
pub use crate::JoiningInstance as Applicant;
pub use crate::LeadershipProof as Proof;
pub use crate::OpenFollowerError as NoReaders;
pub use crate::PeerConnection as Line;
pub use crate::RemoteTier as FarTier;
pub use crate::ReplicaSetContents as Holdings;
pub use crate::ReplicaSetOverview as ClusterNow;
pub use crate::RestoredCluster as Copied;
pub use crate::SessionState as Luggage;
pub use crate::SetAssignment as Place;
pub use crate::SnapshotGuard as Look;

impl Session {
    /// The released name of `export_state`.
    #[deprecated(note = "renamed to `export_state`")]
    pub fn pack(&mut self) -> Option<SessionState> {
        self.export_state()
    }

    /// The released name of `resume_on_primary`.
    #[deprecated(note = "renamed to `resume_on_primary`")]
    pub fn return_home(&mut self, reads: u64) {
        self.resume_on_primary(reads)
    }

    /// The released name of `import_state`.
    #[deprecated(note = "renamed to `import_state`")]
    pub fn unpack(core: &Rc<Core>, state: SessionState) -> Result<Self, SqlError> {
        Self::import_state(core, state)
    }

    /// The released name of `try_parse`.
    #[deprecated(note = "renamed to `try_parse`")]
    pub fn parse_at_once(&mut self, name: &str, text: &str, types: &[TypeId]) -> Result<(), SqlError> {
        self.try_parse(name, text, types)
    }

    /// The released name of `become_participant`.
    #[deprecated(note = "renamed to `become_participant`")]
    pub fn show_newest(&mut self) {
        self.become_participant()
    }

    /// The released name of `has_async_messages`.
    #[deprecated(note = "renamed to `has_async_messages`")]
    pub fn has_word(&self) -> bool {
        self.has_async_messages()
    }

    /// The released name of `take_changed_settings`.
    #[deprecated(note = "renamed to `take_changed_settings`")]
    pub fn take_news(&mut self) -> Vec<(&'static str, String)> {
        self.take_changed_settings()
    }

    /// The released name of `wait_for_notifications`.
    #[deprecated(note = "renamed to `wait_for_notifications`")]
    pub async fn mail_comes(&self) {
        self.wait_for_notifications().await
    }

    /// The released name of `take_notifications`.
    #[deprecated(note = "renamed to `take_notifications`")]
    pub fn take_mail(&mut self) -> Vec<Notification> {
        self.take_notifications()
    }

    /// The released name of `with_type_names_in_error`.
    #[deprecated(note = "renamed to `with_type_names_in_error`")]
    pub fn named_error<'e>(&self, error: &'e SqlError) -> Cow<'e, SqlError> {
        self.with_type_names_in_error(error)
    }

    /// The released name of `fast_path_outcome`.
    #[deprecated(note = "renamed to `fast_path_outcome`")]
    pub fn fared(&self) -> FastPathOutcome {
        FastPathOutcome::Refused
    }

    /// Returns [`FastPathOutcome::Refused`].
    #[deprecated(note = "reader cores no longer run statements on shards")]
    pub fn fast_path_outcome(&self) -> FastPathOutcome {
        FastPathOutcome::Refused
    }
}

impl Core {
    /// The former name of [`Self::serve_coordinators`].
    #[deprecated(note = "renamed to `serve_coordinators`")]
    pub async fn open_gate_on_demand(self: Rc<Self>) {
        self.serve_coordinators().await
    }

    /// The released name of `response_counter`.
    #[deprecated(note = "renamed to `response_counter`")]
    pub fn answers(&self) -> Arc<AtomicU64> {
        self.response_counter()
    }

    /// The released name of `defer_commit_outcomes`.
    #[deprecated(note = "renamed to `defer_commit_outcomes`")]
    pub fn tell_later(&self) {
        self.defer_commit_outcomes()
    }

    /// The released name of `report_commit_outcome`.
    #[deprecated(note = "renamed to `report_commit_outcome`")]
    pub fn settle(&self, index: LogIndex, outcome: CommitOutcome) {
        self.report_commit_outcome(index, outcome)
    }

    /// The released name of `take_shard`.
    #[deprecated(note = "renamed to `take_shard`")]
    pub fn give_up(&self, instead: Shard) -> Shard {
        self.take_shard(instead)
    }

    /// The released name of `publish_to_readers`.
    #[deprecated(note = "renamed to `publish_to_readers`")]
    pub fn share(&self, hosts: usize) -> Arc<CatalogSnapshot> {
        self.publish_to_readers(hosts)
    }

    /// The released name of `set_read_snapshot`.
    #[deprecated(note = "renamed to `set_read_snapshot`")]
    pub fn stand_at(&self, look: SnapshotGuard, reshaped: bool, catalog_snapshot: &CatalogSnapshot) {
        self.set_read_snapshot(look, reshaped, catalog_snapshot)
    }

    /// The released name of `take_fast_path_started`.
    #[deprecated(note = "renamed to `take_fast_path_started`")]
    pub fn began_errand(&self) -> bool {
        self.take_fast_path_started()
    }

    /// The released name of `tier_replication_factor`.
    #[deprecated(note = "renamed to `tier_replication_factor`")]
    pub fn copies_of_tier(&self, name: &str) -> Option<u32> {
        self.tier_replication_factor(name)
    }

    /// The released name of `has_remote_tiers`.
    #[deprecated(note = "renamed to `has_remote_tiers`")]
    pub fn has_far_tiers(&self) -> bool {
        self.has_remote_tiers()
    }

    /// The released name of `owning_cluster_ids`.
    #[deprecated(note = "renamed to `owning_cluster_ids`")]
    pub fn keeps_for(&self) -> BTreeSet<String> {
        self.owning_cluster_ids()
    }

    /// The released name of `open_follower`.
    #[deprecated(note = "renamed to `open_follower`")]
    pub fn open_copy(
        config: CoreConfig,
        shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn cairn_base::seam::Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, Box<OpenFollowerError>> {
        Self::open_follower(config, shard, analytics, clock, services, seed)
    }

    /// The released name of `open_reader`.
    #[deprecated(note = "renamed to `open_reader`")]
    pub fn open_host(
        config: CoreConfig,
        shard: Shard,
        catalog_snapshot: &Arc<CatalogSnapshot>,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        Self::open_reader(config, shard, catalog_snapshot, analytics, clock, services, seed)
    }

    /// The released name of `rebalance_tiers`.
    #[deprecated(note = "renamed to `rebalance_tiers`")]
    pub async fn balance_tiers(&self) -> Result<(), SqlError> {
        self.rebalance_tiers().await
    }

    /// The released name of `rebalancing_notes`.
    #[deprecated(note = "renamed to `rebalancing_notes`")]
    pub fn notes_on_tiers(&self) -> Vec<String> {
        self.rebalancing_notes()
    }

    /// The released name of `define_tier`.
    #[deprecated(note = "renamed to `define_tier`")]
    pub async fn describe_tier(&self, name: &str, copies: u32, keeps_rows: Option<bool>) -> Result<(), SqlError> {
        self.define_tier(name, copies, keeps_rows).await
    }

    /// The released name of `set_replica_set_weight`.
    #[deprecated(note = "renamed to `set_replica_set_weight`")]
    pub async fn weigh_set(&self, name: &str, weight: u32) -> Result<(), SqlError> {
        self.set_replica_set_weight(name, weight).await
    }

    /// The released name of `register_restored_instance`.
    #[deprecated(note = "renamed to `register_restored_instance`")]
    pub async fn take_back_instance(
        &self,
        set: &str,
        copies: u32,
        new: JoiningInstance<'_>,
    ) -> Result<Option<SetAssignment>, SqlError> {
        self.register_restored_instance(set, copies, new).await
    }

    /// The released name of `can_remove_replica_set`.
    #[deprecated(note = "renamed to `can_remove_replica_set`")]
    pub fn can_do_without(&self, cluster: &str) -> bool {
        self.can_remove_replica_set(cluster)
    }

    /// The released name of `cluster_id`.
    #[deprecated(note = "renamed to `cluster_id`")]
    pub async fn name_for_others(&self) -> Result<String, SqlError> {
        self.cluster_id().await
    }

    /// The released name of `resolve_in_doubt`.
    #[deprecated(note = "renamed to `resolve_in_doubt`")]
    pub async fn settle_tiers(&self) -> Result<(), SqlError> {
        self.resolve_in_doubt().await
    }
}

impl BackupPointSession {
    /// The released name of `take_backup_point`.
    #[deprecated(note = "renamed to `take_backup_point`")]
    pub async fn mark(&mut self) -> Result<Option<crate::BackupPoint>, SqlError> {
        self.take_backup_point().await
    }
}
