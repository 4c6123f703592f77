//! An idempotent producer that waits for all in-sync replicas.
//!
//! A partition has one batch in flight. After an error the producer sends that batch again, for as long as its
//! [`Supervisor`] allows, because a new producer would repeat messages. A batch that is too large is split. The
//! producer must be dropped after it has returned an error.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cairn_client::{Error, Result};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use kafka_protocol::records::Compression;

use super::address::Endpoint;
use super::cluster::{Cluster, Topic};
use super::queue::{Outgoing, Queue};
use super::{CONNECTION_FAILURE, PAUSE, PRODUCER_REFUSED, TOO_LARGE, check_code, is_transient, protocol_error};

/// A topic's messages are sent before they exceed this size, which is below a broker's default limit for one batch.
const TOPIC_BYTES: usize = 900_000;
/// All topics are sent when together they reach this size.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// Upper bounds for a request without its partitions, and for a partition without its batch.
const REQUEST_OVERHEAD: usize = 300;
const PARTITION_OVERHEAD: usize = 8;
/// The Java producer's `retry.backoff.max.ms`.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// The longest pause after an error that an operator must resolve.
const REFUSED_PAUSE_MAX: Duration = Duration::from_secs(5);
const ALL_REPLICAS: i16 = -1;
const TIMEOUT_MS: i32 = 20_000;
const KEY_CHARACTERS_SHOWN: usize = 200;

/// Decides what a producer does about errors.
pub(crate) trait Supervisor {
    /// Called after each failed attempt, with the time since the first. The producer tries again unless this fails.
    fn failed(&mut self, error: Error, elapsed: Duration) -> Result<()>;

    /// Called when an attempt succeeds after a failure.
    fn recovered(&mut self);

    /// Returns whether [`Self::set_aside`] may be called.
    fn can_set_aside(&self) -> bool;

    /// Stores a message that is too large even alone, so that the producer can drop it.
    fn set_aside(&mut self, topic: &str, partition: i32, message: &Outgoing, cause: &Error) -> Result<()>;
}

#[derive(Clone, Copy)]
pub(crate) struct ProducerSettings {
    pub(crate) compression: Compression,
    /// A broker closes the connection instead of answering a request above its own limit.
    pub(crate) request_bytes_max: usize,
}

pub(crate) struct Producer<'a> {
    sender: Sender<'a>,
    topics: HashMap<String, TopicQueues>,
    queued_bytes: usize,
}

/// The unacknowledged messages of a topic.
struct TopicQueues {
    topic: Topic,
    /// One for each partition. Partitions that are added later stay unused, so keys do not move.
    queues: Vec<Queue>,
    bytes: usize,
    /// The size of a batch before compression. It shrinks until the brokers accept the batches.
    batch_bytes_max: usize,
}

/// Empties queues.
struct Sender<'a> {
    cluster: Cluster<'a>,
    identity: Identity,
    settings: ProducerSettings,
    supervisor: Box<dyn Supervisor + 'a>,
    /// The messages that were set aside since the last call of [`Producer::flush`].
    dropped: u64,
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
        cluster.retry(|cluster| {
            let response = cluster.call_any(&request)?;
            check_code(response.error_code, "obtain a producer ID")?;
            Ok(Self { id: response.producer_id.0, epoch: response.producer_epoch })
        })
    }
}

impl<'a> Producer<'a> {
    /// No other producer may ever have used `identity`.
    pub(crate) fn new(
        cluster: Cluster<'a>,
        identity: Identity,
        settings: ProducerSettings,
        supervisor: Box<dyn Supervisor + 'a>,
    ) -> Self {
        let sender = Sender { cluster, identity, settings, supervisor, dropped: 0 };
        Self { sender, topics: HashMap::new(), queued_bytes: 0 }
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

    /// Waits until every message is acknowledged or set aside. Returns how many were set aside since the last call.
    pub(crate) fn flush(&mut self) -> Result<u64> {
        self.send_all().map(|()| std::mem::take(&mut self.sender.dropped))
    }

    fn send_all(&mut self) -> Result<()> {
        self.queued_bytes = 0;
        self.topics.values_mut().try_for_each(|topic| self.sender.drain(topic))
    }

    fn count_partitions(&mut self, name: &str) -> Result<usize> {
        if let Some(topic) = self.topics.get(name) {
            return Ok(topic.queues.len());
        }
        let topic = self.sender.retry(|sender, has_failed| {
            if has_failed {
                sender.cluster.prefer_next_broker();
            }
            sender.cluster.topic(name, true)
        })?;
        let queues: Vec<Queue> = topic.partitions().map(|_| Queue::default()).collect();
        let count = queues.len();
        self.topics.insert(name.to_owned(), TopicQueues { topic, queues, bytes: 0, batch_bytes_max: TOPIC_BYTES });
        Ok(count)
    }

    fn enqueue(&mut self, topic: &str, partition: usize, key: Option<Bytes>, value: Option<Bytes>) -> Result<()> {
        let topic = self.topics.get_mut(topic).expect("the partitions have been counted");
        let message = Outgoing { key, value, timestamp: chrono::Utc::now().timestamp_millis() };
        let bytes = message.bytes();
        if topic.bytes + bytes > TOPIC_BYTES {
            self.sender.drain(topic)?;
        }
        topic.queues[partition].messages.push_back(message);
        topic.bytes += bytes;
        self.queued_bytes += bytes;
        if self.queued_bytes >= QUEUED_BYTES_MAX { self.send_all() } else { Ok(()) }
    }
}

impl Sender<'_> {
    fn drain(&mut self, topic: &mut TopicQueues) -> Result<()> {
        while topic.queues.iter().any(|queue| !queue.messages.is_empty()) {
            self.retry(|sender, has_failed| {
                if has_failed {
                    sender.cluster.prefer_next_broker();
                    topic.topic = sender.cluster.topic(&topic.topic.name.0, true)?;
                }
                if topic.topic.partitions().len() < topic.queues.len() {
                    let message = format!("topic \"{}\" was recreated with fewer partitions", topic.topic.name.0);
                    return Err(Error::new(PRODUCER_REFUSED, message));
                }
                sender.send_round(topic)
            })?;
        }
        topic.bytes = 0;
        Ok(())
    }

    /// Repeats `attempt` with growing pauses. Its second argument says whether it has failed before.
    fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Self, bool) -> Result<T>) -> Result<T> {
        let (start, mut pause) = (Instant::now(), Duration::ZERO);
        loop {
            let error = match attempt(self, !pause.is_zero()) {
                Ok(result) if pause.is_zero() => return Ok(result),
                Ok(result) => {
                    self.supervisor.recovered();
                    return Ok(result);
                }
                Err(error) if is_fatal(&error) => return Err(error),
                Err(error) => error,
            };
            pause = (pause * 2).clamp(PAUSE, if is_transient(&error) { PAUSE_MAX } else { REFUSED_PAUSE_MAX });
            self.supervisor.failed(error, start.elapsed())?;
            self.cluster.sleep(pause)?;
        }
    }

    /// Sends one request to each leader. A failed partition does not hold up the others.
    fn send_round(&mut self, topic: &mut TopicQueues) -> Result<()> {
        let mut errors = Vec::new();
        let mut requests = BTreeMap::<Endpoint, (usize, Vec<PartitionProduceData>)>::new();
        let room = self.settings.request_bytes_max.saturating_sub(REQUEST_OVERHEAD);
        for partition in 0..topic.queues.len() as i32 {
            let queue = &mut topic.queues[partition as usize];
            if queue.messages.is_empty() {
                continue;
            }
            let batch = queue.batch(self.identity, self.settings.compression, topic.batch_bytes_max)?.encoded.clone();
            let size = PARTITION_OVERHEAD + batch.len();
            if size > room {
                let cause = "it exceeds the subscription's max_request_size";
                errors.extend(self.shrink(topic, partition, cause, "max_request_size").err());
                continue;
            }
            match topic.topic.leader(partition) {
                Ok(leader) => {
                    let (bytes, partitions) = requests.entry(leader.clone()).or_default();
                    // Otherwise the batch waits for the next round.
                    if *bytes + size <= room {
                        *bytes += size;
                        partitions
                            .push(PartitionProduceData::default().with_index(partition).with_records(Some(batch)));
                    }
                }
                Err(error) => errors.push(error),
            }
        }
        for (leader, (_, partitions)) in requests {
            match self.call(&leader, topic, partitions) {
                Ok(answers) => {
                    let outcomes = answers.into_iter().map(|(partition, code)| self.accept(topic, partition, code));
                    errors.extend(outcomes.filter_map(Result::err));
                }
                Err(error) => errors.push(error),
            }
        }
        errors.into_iter().max_by_key(|error| (is_fatal(error), !is_transient(error))).map_or(Ok(()), Err)
    }

    /// Returns each partition with its error code.
    fn call(
        &mut self,
        leader: &Endpoint,
        topic: &mut TopicQueues,
        partitions: Vec<PartitionProduceData>,
    ) -> Result<Vec<(i32, i16)>> {
        let sent: Vec<i32> = partitions.iter().map(|partition| partition.index).collect();
        let data = TopicProduceData::default().with_name(topic.topic.name.clone()).with_partition_data(partitions);
        let request = ProduceRequest::default().with_transactional_id(None).with_acks(ALL_REPLICAS);
        let request = request.with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![data]);
        let response = self.cluster.with_broker(leader, |broker| {
            for partition in &sent {
                topic.queues[*partition as usize].in_flight.iter_mut().for_each(|batch| batch.unanswered += 1);
            }
            broker.call(&request).map_err(|error| match error.code() {
                CONNECTION_FAILURE => error.with_hint(
                    "If the broker is up, set the subscription's max_request_size to its socket.request.max.bytes.",
                ),
                _ => error,
            })
        })?;
        let answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let codes: HashMap<i32, i16> = answers.map(|answer| (answer.index, answer.error_code)).collect();
        let answers: Option<Vec<_>> = sent.iter().map(|partition| Some((*partition, *codes.get(partition)?))).collect();
        answers.ok_or_else(|| protocol_error("it does not acknowledge every partition"))
    }

    fn accept(&mut self, topic: &mut TopicQueues, partition: i32, code: i16) -> Result<()> {
        let queue = &mut topic.queues[partition as usize];
        let action = format_args!("write to partition {partition} of topic \"{}\"", topic.topic.name.0);
        let error = match check_code(code, action) {
            Err(error) if code != ResponseError::DuplicateSequenceNumber.code() => error,
            _ => {
                queue.acknowledge();
                return Ok(());
            }
        };
        // A broker can give a retriable or unknown error after it has appended the batch.
        if !is_transient(&error) && code != ResponseError::UnknownServerError.code() {
            queue.in_flight.iter_mut().for_each(|batch| batch.unanswered -= 1);
        }
        match ResponseError::try_from_code(code) {
            Some(ResponseError::MessageTooLarge) => {
                self.shrink(topic, partition, "the broker refuses its size", "the topic's max.message.bytes")
            }
            Some(ResponseError::RecordListTooLarge) => {
                self.shrink(topic, partition, "it exceeds a log segment", "the topic's segment.bytes")
            }
            Some(ResponseError::InvalidRecord) => {
                Err(error.with_hint("A compacted topic needs a table with a primary key or a replica identity index."))
            }
            // The messages may have grown too old for the topic while they waited.
            Some(ResponseError::InvalidTimestamp) => {
                let was_restamped = queue.in_flight.as_ref().is_some_and(|batch| batch.is_restamped);
                queue.restamp(chrono::Utc::now().timestamp_millis(), self.identity, self.settings.compression)?;
                let hint = "Check the clocks, and the topic's message.timestamp.before.max.ms and after.max.ms.";
                if was_restamped { Err(error.with_hint(hint)) } else { Ok(()) }
            }
            Some(ResponseError::UnsupportedCompressionType) => {
                Err(error.with_hint("Change the subscription's compression."))
            }
            _ => Err(error),
        }
    }

    /// Splits a batch that is too large, or offers its only message to the supervisor.
    fn shrink(&mut self, topic: &mut TopicQueues, partition: i32, cause: &str, limit: &str) -> Result<()> {
        let (name, queue) = (topic.topic.name.0.as_str(), &mut topic.queues[partition as usize]);
        let batch = queue.in_flight.as_ref().expect("a batch was sent");
        if batch.count > 1 {
            // If an earlier attempt was stored after all, the broker refuses the sequence numbers of the first part.
            topic.batch_bytes_max = topic.batch_bytes_max.min(batch.bytes / 2);
            queue.in_flight = None;
            return Ok(());
        }
        let message = &queue.messages[0];
        let key = String::from_utf8_lossy(message.key.as_deref().unwrap_or(b"null"));
        let text = format!(
            "could not write the message with key {key:.KEY_CHARACTERS_SHOWN$} and {} bytes to topic \"{name}\": {cause}",
            batch.encoded.len()
        );
        let error = Error::new(TOO_LARGE, text).with_hint(format!(
            "Raise {limit}. To set only such messages aside, run ALTER SUBSCRIPTION ... SET (dead_letter = 'table')."
        ));
        if !self.supervisor.can_set_aside() {
            return Err(error);
        }
        // The next message takes over the sequence number. If the broker has stored this one under an earlier limit, it
        // would drop the next as a duplicate.
        if batch.unanswered > 0 {
            return Err(Error::new(PRODUCER_REFUSED, format!("{}; an earlier attempt got no answer", error.message())));
        }
        self.supervisor.set_aside(name, partition, message, &error)?;
        queue.in_flight = None;
        queue.messages.pop_front();
        self.dropped += 1;
        Ok(())
    }
}

/// Returns whether only a new producer can continue.
fn is_fatal(error: &Error) -> bool {
    error.code() == PRODUCER_REFUSED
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
