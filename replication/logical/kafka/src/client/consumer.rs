//! Reads the committed messages of all partitions of a topic, each in offset order. It joins no consumer group.
//!
//! After an unclean election, the new leader may lack messages that have been read, and reuse their offsets. Each position
//! therefore has the leader epochs of its batches, and goes back to where a new leader's epochs differ (KIP-279, KIP-320).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use cairn_client::{Error, Result};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};

use super::address::Endpoint;
use super::batch::Batches;
use super::broker::Request;
use super::cluster::{Cluster, Edge, READ_COMMITTED, Topic, UNKNOWN_TOPIC};
use super::epochs::Epochs;
use super::record::Message;
use super::{ATTEMPTS, CONNECTION_FAILURE, OTHER_ERROR, PAUSE, check_code, is_transient, protocol_error};
use crate::options::skip_hint;

const PARTITION_BYTES: i32 = 1 << 20;
const BROKER_BYTES: i32 = 4 << 20;
/// How long a broker holds a request for which it has no messages.
const IDLE_WAIT_MS: i32 = 100;
/// How often the consumer looks for new partitions.
const METADATA_AGE_MAX: Duration = Duration::from_secs(3);
/// How long it takes its metadata from one broker.
const BROKER_TURN: Duration = Duration::from_secs(10);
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
    /// The leader epoch of the last batch before `end`.
    pub(crate) epoch: i32,
}

pub(crate) struct Consumer<'a> {
    cluster: Cluster<'a>,
    topic: Topic,
    refreshed: Instant,
    /// When the consumer last turned to another broker for metadata.
    turned: Instant,
    /// The next offsets to return.
    positions: Offsets,
    /// The epochs of the batches before those offsets, where known.
    epochs: Epochs,
    /// The epochs of the leaders whose logs are known to contain those batches.
    validated: BTreeMap<i32, i32>,
    /// The positions that a validation has changed, until they are returned.
    rewound: Vec<Fetched>,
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
    pub(crate) fn new(cluster: Cluster<'a>, topic: Topic, positions: Offsets, epochs: Epochs) -> Self {
        let (validated, rewound) = (BTreeMap::new(), Vec::new());
        let (ends, received, refreshed) = (Offsets::new(), VecDeque::new(), Instant::now());
        Self {
            cluster,
            topic,
            refreshed,
            turned: refreshed,
            positions,
            epochs,
            validated,
            rewound,
            ends,
            received,
            rounds: 0,
            failures: 0,
            is_idle: false,
        }
    }

    pub(crate) fn count_partitions(&self) -> usize {
        self.positions.len()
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
        // A broker that has just started may not know the topic yet. The Java consumer retries unknown errors too.
        let may_pass = |error: &Error| is_transient(error) || matches!(error.code(), UNKNOWN_TOPIC | OTHER_ERROR);
        errors.into_iter().find(|error| !may_pass(error) || self.failures > ATTEMPTS).map_or(Ok(()), Err)
    }

    /// Decodes the next batch that has been received.
    pub(crate) fn next_batch(&mut self) -> Result<Option<Fetched>> {
        if let Some(rewound) = self.rewound.pop() {
            return Ok(Some(rewound));
        }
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
            self.epochs.entry(partition).or_default().record(batch.epoch, position);
            return Ok(Some(Fetched { partition, messages, end: batch.end, epoch: batch.epoch }));
        }
        Ok(None)
    }

    fn refresh(&mut self) -> Result<()> {
        if self.failures > 0 || self.refreshed.elapsed() > METADATA_AGE_MAX {
            // A deposed leader without a controller answers every fetch, with neither messages nor an error.
            if self.failures > 0 || self.turned.elapsed() > BROKER_TURN {
                self.cluster.prefer_next_broker();
                self.turned = Instant::now();
            }
            let topic = self.cluster.topic(&self.topic.name.0, false)?;
            topic.check_id(self.topic.id)?;
            self.refreshed = Instant::now();
            if !topic.is_older_than(&self.topic) {
                self.topic = topic;
            }
        }
        for partition in self.topic.partitions() {
            if let Entry::Vacant(position) = self.positions.entry(partition) {
                position.insert(self.cluster.offset_at(&self.topic, partition, Edge::Earliest)?);
            }
        }
        Ok(())
    }

    /// Moves a position back if the partition has a new leader that lacks messages before it.
    fn validate(&mut self, partition: i32) -> Result<()> {
        let (leader_epoch, position) = (self.topic.epoch(partition), self.positions[&partition]);
        if leader_epoch < 0 || self.validated.get(&partition) == Some(&leader_epoch) {
            return Ok(());
        }
        // A failed request must leave the history as it was.
        let (mut history, mut end) = (self.epochs.get(&partition).cloned().unwrap_or_default(), position);
        while let Some((read_epoch, start)) = history.last() {
            let (known_epoch, known_end) = self.cluster.end_of_epoch(&self.topic, partition, read_epoch)?;
            // A leader need not know a past epoch that has no batch.
            if known_end < 0 && start >= end && read_epoch <= leader_epoch {
                history.remove_after(read_epoch - 1);
                continue;
            }
            if known_end < 0 {
                // The leader has not learnt of the newest epoch yet, or the topic has been restored from an older copy.
                let message = format!("the leader of partition {partition} does not know epoch {read_epoch}");
                return Err(Error::new(CONNECTION_FAILURE, message).with_hint(skip_hint(partition, position + 1)));
            }
            end = end.min(known_end);
            // The leader lacks the later epochs. It may have other messages at their offsets, even of an earlier epoch.
            let Some(lost_from) = (known_epoch >= 0).then(|| history.remove_after(known_epoch)).flatten() else {
                break;
            };
            end = end.min(lost_from);
        }
        if end < position {
            let topic = self.topic.name.0.as_str();
            tracing::warn!(
                topic,
                partition,
                from = position,
                to = end,
                "Kafka has lost messages that were read; rewinding"
            );
        }
        // Before the first batch, the position needs an epoch too, or the next election could move it unnoticed.
        let epoch = history.last().map_or(leader_epoch, |(epoch, _)| epoch);
        history.record(epoch, end);
        self.positions.insert(partition, end);
        self.epochs.insert(partition, history);
        self.rewound.push(Fetched { partition, messages: Vec::new(), end, epoch });
        self.validated.insert(partition, leader_epoch);
        Ok(())
    }

    /// Sends all requests before it reads a response. One broker's failure does not discard the others' messages.
    fn fetch_from_leaders(&mut self) -> Vec<Error> {
        let mut errors = Vec::new();
        let mut wanted: BTreeMap<Endpoint, Vec<FetchPartition>> = BTreeMap::new();
        for partition in Vec::from_iter(self.positions.keys().copied()) {
            let validated = self.validate(partition);
            // A leader of another epoch refuses the request, so every change of leader leads to a validation.
            let part = FetchPartition::default()
                .with_partition(partition)
                .with_current_leader_epoch(self.topic.epoch(partition))
                .with_fetch_offset(self.positions[&partition]);
            match validated.and_then(|()| self.topic.leader(partition)) {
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
                let batches = Batches::new(records, data.aborted_transactions.unwrap_or_default());
                if batches.next_length().is_some() {
                    self.received.push_back((partition, batches));
                    continue;
                }
                // The size limits of a request never cut off the first batch (KIP-74).
                let position = self.positions[&partition];
                let message =
                    format!("the broker sent an incomplete batch at offset {position} of partition {partition}");
                errors.push(Error::new(CONNECTION_FAILURE, message).with_hint("Check the broker's log segments."));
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
