//! Former names of public items.

use cairn_base::{CommitOutcome, LogIndex, SpaceId};

use crate::{
    BulkLoadBatch, BulkLoadDraft, ChangeSubscription, Commit, Encoded, LargeRecordFile, ReadWatermark, Shard,
    SnapshotGuard, Txn, TxnError, Unfinished,
};

pub use crate::BulkLoadBatch as Going;
pub use crate::BulkLoadDraft as AheadDraft;
pub use crate::ChangeFeed as Feed;
pub use crate::ChangeSubscription as Trail;
pub use crate::ColumnReadSet as Sight;
pub use crate::LargeRecordFile as LaidBy;
pub use crate::ReadWatermark as Tide;
pub use crate::ReplicatedRecord as Foreign;
pub use crate::SnapshotGuard as Look;

impl Encoded {
    /// The former name of [`Self::set_file`].
    #[deprecated(note = "renamed to `set_file`")]
    pub fn lay_by(&mut self, file: LargeRecordFile) {
        self.set_file(file);
    }
}

impl ReadWatermark {
    /// The former name of [`Self::begin_schema_change`].
    #[deprecated(note = "renamed to `begin_schema_change`")]
    pub fn shut(&self) {
        self.begin_schema_change();
    }

    /// The former name of [`Self::end_schema_change`].
    #[deprecated(note = "renamed to `end_schema_change`")]
    pub fn open(&self) {
        self.end_schema_change();
    }

    /// The former name of [`Self::acquire`].
    #[deprecated(note = "renamed to `acquire`")]
    pub fn look(&self, core: usize) -> Option<SnapshotGuard> {
        self.acquire(core)
    }

    /// The former name of [`Self::is_valid`].
    #[deprecated(note = "renamed to `is_valid`")]
    pub fn still(&self, guard: SnapshotGuard) -> bool {
        self.is_valid(guard)
    }

    /// The former name of [`Self::release`].
    #[deprecated(note = "renamed to `release`")]
    pub fn done(&self, core: usize) {
        self.release(core);
    }
}

impl Shard {
    /// The former name of [`Self::subscribe`].
    #[deprecated(note = "renamed to `subscribe`")]
    pub fn trail(&self, spaces: Vec<SpaceId>) -> ChangeSubscription {
        self.subscribe(spaces)
    }

    /// The former name of [`Self::bulk_load_spaces`].
    #[deprecated(note = "renamed to `bulk_load_spaces`")]
    pub fn to_go_ahead(&self, txn: &Txn, bytes_min: usize) -> Option<Vec<SpaceId>> {
        self.bulk_load_spaces(txn, bytes_min)
    }

    /// The former name of [`Self::draft_bulk_load`].
    #[deprecated(note = "renamed to `draft_bulk_load`")]
    pub fn draft_ahead(&self, txn: &mut Txn, note: (SpaceId, Vec<u8>), named: &[u8]) -> Option<BulkLoadDraft> {
        self.draft_bulk_load(txn, note, named)
    }

    /// The former name of [`Self::submit_bulk_load`].
    #[deprecated(note = "renamed to `submit_bulk_load`")]
    pub fn go_ahead(&mut self, txn: &mut Txn, encoded: Encoded, batch: BulkLoadBatch) -> Result<LogIndex, TxnError> {
        self.submit_bulk_load(txn, encoded, batch)
    }

    /// The former name of [`Self::resume_commit`].
    #[deprecated(note = "renamed to `resume_commit`")]
    pub fn go_on(&mut self, unfinished: Unfinished) -> Result<Commit, TxnError> {
        self.resume_commit(unfinished)
    }
}

impl Txn {
    /// The former name of [`Self::is_bulk_loaded`].
    #[deprecated(note = "renamed to `is_bulk_loaded`")]
    pub fn is_ahead(&self, space: SpaceId) -> bool {
        self.is_bulk_loaded(space)
    }

    /// The former name of [`Self::bulk_load_marker`].
    #[deprecated(note = "renamed to `bulk_load_marker`")]
    pub fn ahead_note(&self) -> Option<&[u8]> {
        self.bulk_load_marker()
    }

    /// The former name of [`Self::bulk_load_index`].
    #[deprecated(note = "renamed to `bulk_load_index`")]
    pub fn ahead_index(&self) -> LogIndex {
        self.bulk_load_index()
    }

    /// The former name of [`Self::bulk_loaded_spaces`].
    #[deprecated(note = "renamed to `bulk_loaded_spaces`")]
    pub fn ahead(&self) -> &[SpaceId] {
        self.bulk_loaded_spaces()
    }
}

impl TxnError {
    /// The former name of [`Self::outcome`].
    #[deprecated(note = "renamed to `outcome`")]
    pub fn fate(&self) -> CommitOutcome {
        self.outcome()
    }
}
