//! Reads the committed messages of all partitions of a topic, each in offset order. It joins no consumer group.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use cairn_client::{Error, Result};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::address::Endpoint;
use super::batch::{Batches, Message};
use super::broker::Request;
use super::cluster::{Cluster, Edge, READ_COMMITTED, Topic};
use super::{ATTEMPTS, PAUSE, check_code, is_transient, protocol_error};
use crate::options::skip_hint;

const PARTITION_BYTES: i32 = 1 << 20;
const BROKER_BYTES: i32 = 4 << 20;
/// How long a broker holds a request for which it has no messages.
const IDLE_WAIT_MS: i32 = 100;
/// How often the consumer looks for new partitions.
const METADATA_AGE_MAX: Duration = Duration::from_secs(3);
/// Later versions of Fetch identify a topic by its ID.
const LAST_VERSION_WITH_NAMES: i16 = 12;

/// An offset for each partition.
pub(crate) type Offsets = BTreeMap<i32, i64>;

/// Consecutive messages of a partition.
pub(crate) struct Fetched {
    pub(crate) partition: i32,
    pub(crate) messages: Vec<Message>,
    /// The next offset to read.
    pub(crate) end: i64,
}

pub(crate) struct Consumer<'a> {
    cluster: Cluster<'a>,
    topic: Topic,
    refreshed: Instant,
    /// The next offsets to return.
    positions: Offsets,
    /// The offsets up to which all transactions have ended.
    ends: Offsets,
    received: VecDeque<(i32, Batches)>,
    rounds: usize,
    /// The number of consecutive rounds with a transient error.
    failures: u32,
    is_idle: bool,
}

impl<'a> Consumer<'a> {
    /// Partitions without a position are read from their beginning.
    pub(crate) fn new(cluster: Cluster<'a>, topic: Topic, positions: Offsets) -> Self {
        let (ends, received, refreshed) = (Offsets::new(), VecDeque::new(), Instant::now());
        Self { cluster, topic, refreshed, positions, ends, received, rounds: 0, failures: 0, is_idle: false }
    }

    pub(crate) fn ends(&self) -> &Offsets {
        &self.ends
    }

    /// Returns whether the last fetch has brought messages, and the brokers have more.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.is_idle && self.failures == 0 && self.ends.iter().any(|(partition, end)| self.positions[partition] < *end)
    }

    /// Asks every leader once. Call it when [`Self::next_batch`] has returned `None`.
    pub(crate) fn fetch(&mut self) -> Result<()> {
        if self.failures > 0 {
            std::thread::sleep(PAUSE);
        }
        let errors = match self.refresh() {
            Ok(()) => self.fetch_from_leaders(),
            Err(error) => vec![error],
        };
        self.rounds += 1;
        self.is_idle = self.received.is_empty();
        self.failures = if errors.is_empty() { 0 } else { self.failures + 1 };
        errors.into_iter().find(|error| !is_transient(error) || self.failures > ATTEMPTS).map_or(Ok(()), Err)
    }

    /// Decodes the next batch that has been received.
    pub(crate) fn next_batch(&mut self) -> Result<Option<Fetched>> {
        while let Some((partition, batches)) = self.received.front_mut() {
            let (partition, position) = (*partition, self.positions[&*partition]);
            let Some(batch) = batches.find(|batch| batch.end > position) else {
                self.received.pop_front();
                continue;
            };
            let mut messages = batch.messages.map_err(|problem| {
                let message =
                    format!("could not read the batch at offset {position} of partition {partition}: {problem}");
                Error::new("XX001", message).with_hint(skip_hint(partition, batch.end))
            })?;
            messages.retain(|message| message.offset >= position);
            self.positions.insert(partition, batch.end);
            return Ok(Some(Fetched { partition, messages, end: batch.end }));
        }
        Ok(None)
    }

    fn refresh(&mut self) -> Result<()> {
        if self.failures > 0 || self.refreshed.elapsed() > METADATA_AGE_MAX {
            let topic = self.cluster.topic(&self.topic.name.0, false)?;
            topic.check_id(self.topic.id)?;
            (self.topic, self.refreshed) = (topic, Instant::now());
        }
        for partition in self.topic.partitions() {
            if let Entry::Vacant(position) = self.positions.entry(partition) {
                position.insert(self.cluster.offset_at(&self.topic, partition, Edge::Earliest)?);
            }
        }
        Ok(())
    }

    /// Sends all requests before it reads a response. One broker's failure does not discard the others' messages.
    fn fetch_from_leaders(&mut self) -> Vec<Error> {
        let mut errors = Vec::new();
        let mut wanted: BTreeMap<Endpoint, Vec<FetchPartition>> = BTreeMap::new();
        for (partition, offset) in &self.positions {
            let part = FetchPartition::default().with_partition(*partition).with_fetch_offset(*offset);
            match self.topic.leader(*partition) {
                Ok(leader) => {
                    wanted.entry(leader.clone()).or_default().push(part.with_partition_max_bytes(PARTITION_BYTES))
                }
                Err(error) => errors.push(error),
            }
        }
        let newest = if self.topic.id.is_nil() { LAST_VERSION_WITH_NAMES } else { FetchRequest::NEWEST };
        let mut asked = Vec::new();
        for (leader, partitions) in wanted {
            let request = self.request(partitions);
            match self.cluster.with_broker(&leader, |broker| broker.send(&request, newest)) {
                Ok(()) => asked.push(leader),
                Err(error) => errors.push(error),
            }
        }
        let mut responses = Vec::new();
        for leader in &asked {
            responses.push(self.cluster.with_broker(leader, |broker| broker.receive::<FetchRequest>()));
        }
        for response in responses {
            match response {
                Ok(response) => self.accept(response, &mut errors),
                Err(error) => errors.push(error),
            }
        }
        errors
    }

    fn request(&self, mut partitions: Vec<FetchPartition>) -> FetchRequest {
        // A broker fills its response in this order, and only the first partition may exceed the size limits.
        let first = self.rounds % partitions.len();
        partitions.rotate_left(first);
        let topic = FetchTopic::default().with_topic(self.topic.name.clone()).with_topic_id(self.topic.id);
        FetchRequest::default()
            .with_isolation_level(READ_COMMITTED)
            .with_max_wait_ms(if self.is_idle { IDLE_WAIT_MS } else { 0 })
            .with_min_bytes(1)
            .with_max_bytes(BROKER_BYTES)
            .with_topics(vec![topic.with_partitions(partitions)])
    }

    fn accept(&mut self, response: FetchResponse, errors: &mut Vec<Error>) {
        errors.extend(check_code(response.error_code, "fetch messages").err());
        for data in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            let partition = data.partition_index;
            if let Err(error) = self.check_partition(partition, data.error_code) {
                errors.push(error);
                continue;
            }
            self.ends.insert(partition, data.last_stable_offset);
            if let Some(records) = data.records.filter(|records| !records.is_empty()) {
                self.received
                    .push_back((partition, Batches::new(records, data.aborted_transactions.unwrap_or_default())));
            }
        }
    }

    fn check_partition(&mut self, partition: i32, code: i16) -> Result<()> {
        let position = *self.positions.get(&partition).ok_or_else(|| protocol_error("it has an unknown partition"))?;
        let place = format!("partition {partition} of topic \"{}\"", self.topic.name.0);
        if code != ResponseError::OffsetOutOfRange.code() {
            return check_code(code, format_args!("read {place}"));
        }
        let earliest = self.cluster.offset_at(&self.topic, partition, Edge::Earliest)?;
        if position < earliest {
            let message =
                format!("offsets {position} to {} of {place} were deleted before they were read", earliest - 1);
            return Err(Error::new("55000", message).with_hint(skip_hint(partition, earliest)));
        }
        Err(Error::new("55000", format!("offset {position} is beyond the end of {place}"))
            .with_hint("If the topic was truncated or recreated, drop the subscription and create it again."))
    }
}
