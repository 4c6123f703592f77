//! An idempotent producer that waits for all in-sync replicas.
//!
//! A partition has one batch in flight, and a retry sends the same bytes, which the broker recognizes by their sequence
//! number. The producer must be dropped after an error.

use std::collections::{BTreeMap, HashMap};

use bytes::{Bytes, BytesMut};
use cairn_client::{Error, Result};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

use super::cluster::{Cluster, Topic};
use super::{check_code, protocol_error};

/// A topic's queue is sent before it exceeds this size, which is below a broker's default limit for one batch.
const TOPIC_BYTES: usize = 900_000;
/// All queues are sent when together they reach this size.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// An upper bound for the encoding of a message, without its key and value.
const MESSAGE_OVERHEAD: usize = 40;
const ALL_REPLICAS: i16 = -1;
const TIMEOUT_MS: i32 = 20_000;

pub(crate) struct Producer<'a> {
    cluster: Cluster<'a>,
    identity: Identity,
    queues: HashMap<String, Queue>,
    queued_bytes: usize,
}

/// The unsent messages of a topic.
struct Queue {
    topic: Topic,
    /// The next sequence number of each partition. Partitions that are added later stay unused, so keys do not move.
    sequences: Vec<i32>,
    messages: BTreeMap<i32, Vec<Record>>,
    bytes: usize,
}

/// A producer ID with its epoch. A partition that has accepted a batch refuses all batches of lower epochs.
#[derive(Clone, Copy)]
pub(crate) struct Identity {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

impl Identity {
    /// Asks the brokers for a new producer ID.
    pub(crate) fn obtain(cluster: &mut Cluster<'_>) -> Result<Self> {
        let request =
            InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(TIMEOUT_MS);
        cluster.retry(|cluster, _| {
            let response = cluster.call_any(&request)?;
            check_code(response.error_code, "obtain a producer ID")?;
            Ok(Self { id: response.producer_id.0, epoch: response.producer_epoch })
        })
    }
}

impl<'a> Producer<'a> {
    /// No other producer may ever have used `identity`.
    pub(crate) fn new(cluster: Cluster<'a>, identity: Identity) -> Self {
        Self { cluster, identity, queues: HashMap::new(), queued_bytes: 0 }
    }

    /// Queues a message for its key's partition. Messages without a key go to partition 0, which keeps them in order.
    pub(crate) fn send(&mut self, topic: &str, key: Option<Bytes>, value: Option<Bytes>) -> Result<()> {
        let partitions = self.count_partitions(topic)?;
        let partition = key.as_ref().map_or(0, |key| (murmur2(key) & 0x7fff_ffff) as usize % partitions);
        self.enqueue(topic, partition, key, value)
    }

    /// Queues a message for every partition.
    pub(crate) fn broadcast(&mut self, topic: &str, key: &Bytes, value: &Bytes) -> Result<()> {
        (0..self.count_partitions(topic)?)
            .try_for_each(|partition| self.enqueue(topic, partition, Some(key.clone()), Some(value.clone())))
    }

    /// Returns when the brokers have acknowledged every message.
    pub(crate) fn flush(&mut self) -> Result<()> {
        self.queued_bytes = 0;
        self.queues.values_mut().try_for_each(|queue| queue.flush(&mut self.cluster))
    }

    fn count_partitions(&mut self, name: &str) -> Result<usize> {
        if let Some(queue) = self.queues.get(name) {
            return Ok(queue.sequences.len());
        }
        let topic = self.cluster.retry(|cluster, _| cluster.topic(name, true))?;
        let count = topic.leaders.len();
        self.queues
            .insert(name.to_owned(), Queue { topic, sequences: vec![0; count], messages: BTreeMap::new(), bytes: 0 });
        Ok(count)
    }

    fn enqueue(&mut self, topic: &str, partition: usize, key: Option<Bytes>, value: Option<Bytes>) -> Result<()> {
        let queue = self.queues.get_mut(topic).expect("the partitions have been counted");
        let bytes = MESSAGE_OVERHEAD + key.iter().chain(&value).map(Bytes::len).sum::<usize>();
        if queue.bytes + bytes > TOPIC_BYTES {
            queue.flush(&mut self.cluster)?;
        }
        let messages = queue.messages.entry(partition as i32).or_default();
        messages.push(Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: -1,
            producer_id: self.identity.id,
            producer_epoch: self.identity.epoch,
            timestamp_type: TimestampType::Creation,
            offset: messages.len() as i64,
            sequence: queue.sequences[partition].wrapping_add(messages.len() as i32),
            timestamp: chrono::Utc::now().timestamp_millis(),
            key,
            value,
            headers: Default::default(),
        });
        queue.bytes += bytes;
        self.queued_bytes += bytes;
        if self.queued_bytes >= QUEUED_BYTES_MAX { self.flush() } else { Ok(()) }
    }
}

impl Queue {
    fn flush(&mut self, cluster: &mut Cluster<'_>) -> Result<()> {
        let mut batches = BTreeMap::new();
        for (partition, messages) in std::mem::take(&mut self.messages) {
            let (mut batch, options) =
                (BytesMut::new(), RecordEncodeOptions { version: 2, compression: Compression::None });
            RecordBatchEncoder::encode(&mut batch, &messages, &options)
                .map_err(|cause| Error::new("54000", format!("could not encode Kafka messages: {cause}")))?;
            batches.insert(partition, batch.freeze());
            // Sequence numbers wrap to 0.
            let sequence = &mut self.sequences[partition as usize];
            *sequence = sequence.wrapping_add(messages.len() as i32) & i32::MAX;
        }
        self.bytes = 0;
        cluster.retry(|cluster, has_failed| {
            if has_failed {
                self.topic = cluster.topic(&self.topic.name.0, true)?;
            }
            produce(cluster, &self.topic, &mut batches)
        })
    }
}

/// Sends one request to each leader, and removes the batches that were acknowledged.
fn produce(cluster: &mut Cluster<'_>, topic: &Topic, batches: &mut BTreeMap<i32, Bytes>) -> Result<()> {
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for (partition, batch) in &*batches {
        let data = PartitionProduceData::default().with_index(*partition).with_records(Some(batch.clone()));
        by_leader.entry(topic.leader(*partition)?).or_default().push(data);
    }
    let mut result = Ok(());
    for (leader, partitions) in by_leader {
        let data = TopicProduceData::default().with_name(topic.name.clone()).with_partition_data(partitions);
        let request = ProduceRequest::default().with_transactional_id(None).with_acks(ALL_REPLICAS);
        let request = request.with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![data]);
        let response = cluster.with_broker(leader, |broker| broker.call(&request))?;
        for answer in response.responses.iter().flat_map(|topic| &topic.partition_responses) {
            if [0, ResponseError::DuplicateSequenceNumber.code()].contains(&answer.error_code) {
                batches.remove(&answer.index);
            } else {
                result = check_code(answer.error_code, format_args!("write to topic \"{}\"", topic.name.0));
            }
        }
    }
    match result {
        Err(error) if error.code() == "54000" => Err(error.with_hint("Raise the topic's max.message.bytes.")),
        Ok(()) if !batches.is_empty() => Err(protocol_error("it does not acknowledge every partition")),
        result => result,
    }
}

/// MurmurHash2 with the seed of Kafka's Java producer, so that both choose the same partition for a key.
fn murmur2(key: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const MULTIPLIER: u32 = 0x5bd1_e995;
    let (words, tail) = key.as_chunks::<4>();
    let mut hash = words.iter().fold(SEED ^ key.len() as u32, |hash, word| {
        let word = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        hash.wrapping_mul(MULTIPLIER) ^ (word ^ (word >> 24)).wrapping_mul(MULTIPLIER)
    });
    if !tail.is_empty() {
        hash = (hash ^ tail.iter().rfold(0_u32, |word, byte| (word << 8) | u32::from(*byte))).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ (hash >> 13)).wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}
