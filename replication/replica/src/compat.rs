//! Former names of public items.

use cairn_raft::Group;
use cairn_txn::record::RecordError;
use cairn_txn::{ReplicatedRecord, Shard};

use crate::{ApplyError, Committed};

impl Committed {
    /// The former name of [`Self::apply_parsed`].
    #[deprecated(note = "renamed to `apply_parsed`")]
    pub fn go_on<E: std::error::Error>(
        &mut self,
        group: &mut Group,
        shard: &mut Shard,
        read: Result<ReplicatedRecord, RecordError>,
    ) -> Result<(), ApplyError<E>> {
        self.apply_parsed(group, shard, read)
    }
}
