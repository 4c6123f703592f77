//! The unacknowledged messages of one partition, and the batch that is in flight.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use cairn_client::{Error, Result};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

use super::compression::compress;
use super::producer::Identity;

/// An upper bound for the encoding of a message, without its key and value.
const MESSAGE_OVERHEAD: usize = 40;

/// A message to send.
pub(crate) struct Outgoing {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(super) timestamp: i64,
}

impl Outgoing {
    /// Returns an upper bound for its size before compression.
    pub(super) fn bytes(&self) -> usize {
        MESSAGE_OVERHEAD + self.key.iter().chain(&self.value).map(Bytes::len).sum::<usize>()
    }
}

/// The first messages of a queue. A retry sends the same bytes, which a broker recognizes by their sequence numbers.
pub(super) struct Batch {
    pub(super) encoded: Bytes,
    pub(super) count: usize,
    /// The size of the messages before compression.
    pub(super) bytes: usize,
    /// The attempts that a broker may have stored without saying so.
    pub(super) unanswered: u32,
    /// Whether [`Queue::restamp`] has encoded it.
    pub(super) is_restamped: bool,
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) messages: VecDeque<Outgoing>,
    /// The sequence number of the first message.
    sequence: i32,
    pub(super) in_flight: Option<Batch>,
}

impl Queue {
    /// Returns the batch in flight, or starts one. It exceeds `bytes_max` only if it has a single message.
    pub(super) fn batch(&mut self, identity: Identity, compression: Compression, bytes_max: usize) -> Result<&Batch> {
        let batch = match self.in_flight.take() {
            Some(batch) => batch,
            None => self.encode(identity, compression, bytes_max)?,
        };
        Ok(self.in_flight.insert(batch))
    }

    /// Gives all messages a new timestamp. The batch in flight keeps its sequence numbers, as a broker may have it.
    pub(super) fn restamp(&mut self, timestamp: i64, identity: Identity, compression: Compression) -> Result<()> {
        self.messages.iter_mut().for_each(|message| message.timestamp = timestamp);
        let Some(old) = &self.in_flight else { return Ok(()) };
        let new = self.encode(identity, compression, old.bytes)?;
        assert_eq!(new.count, old.count);
        self.in_flight = Some(Batch { unanswered: old.unanswered, is_restamped: true, ..new });
        Ok(())
    }

    /// Removes the messages of the batch in flight.
    pub(super) fn acknowledge(&mut self) {
        let count = self.in_flight.take().map_or(0, |batch| batch.count);
        self.messages.drain(..count);
        // Sequence numbers wrap to 0.
        self.sequence = self.sequence.wrapping_add(count as i32) & i32::MAX;
    }

    fn encode(&self, identity: Identity, compression: Compression, bytes_max: usize) -> Result<Batch> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        for (message, index) in self.messages.iter().zip(0..) {
            if index > 0 && bytes + message.bytes() > bytes_max {
                break;
            }
            bytes += message.bytes();
            records.push(Record {
                transactional: false,
                control: false,
                delete_horizon: false,
                partition_leader_epoch: -1,
                producer_id: identity.id,
                producer_epoch: identity.epoch,
                timestamp_type: TimestampType::Creation,
                offset: i64::from(index),
                sequence: self.sequence.wrapping_add(index),
                timestamp: message.timestamp,
                key: message.key.clone(),
                value: message.value.clone(),
                headers: Default::default(),
            });
        }
        let (mut encoded, options) = (BytesMut::new(), RecordEncodeOptions { version: 2, compression });
        let compressor = |input: &mut BytesMut, output: &mut BytesMut, compression: Compression| {
            compress(input, output, compression).map_err(Into::into)
        };
        RecordBatchEncoder::encode_with_custom_compression(&mut encoded, &records, &options, Some(compressor))
            .map_err(|cause| Error::new("54000", format!("could not encode Kafka messages: {cause}")))?;
        Ok(Batch { encoded: encoded.freeze(), count: records.len(), bytes, unanswered: 0, is_restamped: false })
    }
}
