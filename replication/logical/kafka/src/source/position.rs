//! The stored position of a source: its topic, and the next offset and recent epochs of each partition, as JSON.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use cairn_client::{Error, Result};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::client::{Cluster, Edge, Epochs, Offsets, Topic};
use crate::options::SourceOptions;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) topic: String,
    topic_id: Uuid,
    pub(super) offsets: Offsets,
    /// The leader epochs of the batches before each offset, where they are known.
    #[serde(default, rename = "epoch_starts")]
    pub(super) epochs: Epochs,
    /// An earlier format has only the last epoch of each partition.
    #[serde(default, rename = "epochs", skip_serializing)]
    last_epochs: BTreeMap<i32, i32>,
}

impl Position {
    /// Returns where to continue after `stored`, which is empty for a new subscription.
    pub(super) fn resume(
        stored: &str,
        cluster: &mut Cluster<'_>,
        topic: &Topic,
        options: &SourceOptions,
    ) -> Result<Self> {
        let ((mut offsets, mut epochs), start) = match stored {
            "" => (Default::default(), options.start),
            _ => (Self::stored_offsets(stored, topic)?, Edge::Earliest),
        };
        for partition in topic.partitions() {
            if let Entry::Vacant(offset) = offsets.entry(partition) {
                offset.insert(cluster.offset_at(topic, partition, start)?);
            }
        }
        for (&partition, &target) in &options.skip_to {
            let invalid = |problem: &str| Error::new("22023", format!("skip_to '{partition}:{target}' {problem}"));
            let offset = offsets.get_mut(&partition).ok_or_else(|| invalid("names a partition that does not exist"))?;
            if target > *offset && target > cluster.offset_at(topic, partition, Edge::Latest)? {
                return Err(invalid("is beyond the end of the partition"));
            }
            if target > *offset {
                *offset = target;
                epochs.remove(&partition);
            }
        }
        Ok(Self { topic: topic.name.0.to_string(), topic_id: topic.id, offsets, epochs, last_epochs: BTreeMap::new() })
    }

    fn stored_offsets(text: &str, topic: &Topic) -> Result<(Offsets, Epochs)> {
        let mut stored: Self = serde_json::from_str(text)
            .map_err(|cause| Error::new("XX001", format!("invalid stored Kafka offsets: {cause}")))?;
        if stored.topic != topic.name.0.as_str() {
            return Err(Error::new("55000", format!("the stored offsets belong to Kafka topic \"{}\"", stored.topic))
                .with_hint("Restore the connection URL, and create another subscription for the other topic."));
        }
        for (partition, epoch) in stored.last_epochs {
            let offset = stored.offsets.get(&partition).copied().unwrap_or_default();
            stored.epochs.entry(partition).or_default().record(epoch, offset);
        }
        topic.check_id(stored.topic_id).map(|()| (stored.offsets, stored.epochs))
    }

    pub(super) fn text(&self) -> String {
        serde_json::json!(self).to_string()
    }

    /// Returns the number of offsets that remain, if the end of every partition is known.
    pub(super) fn lag(&self, ends: &Offsets) -> Option<u64> {
        self.offsets.iter().try_fold(0_u64, |sum, (partition, offset)| {
            Some(sum.saturating_add(ends.get(partition)?.saturating_sub(*offset).max(0).cast_unsigned()))
        })
    }
}
