//! The brokers of a Kafka cluster: their connections, and which of them leads each partition.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cairn_client::{Error, Result};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{
    BrokerId, FindCoordinatorRequest, GroupId, ListOffsetsRequest, MetadataRequest, OffsetCommitRequest,
    OffsetForLeaderEpochRequest, TopicName,
};
use uuid::Uuid;

use super::address::{Address, Endpoint};
use super::broker::{Broker, Request};
use super::{
    ATTEMPTS, CONNECTION_FAILURE, Interrupt, Offsets, PAUSE, check_code, is_transient, protocol_error, sleep_until,
};

pub(super) const READ_COMMITTED: i8 = 1;
pub(super) const NO_EPOCH: i32 = -1;
/// The SQLSTATE of a topic that does not exist.
pub(super) const UNKNOWN_TOPIC: &str = "42704";

/// An end of a partition, with its code in a ListOffsets request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Edge {
    Earliest = -2,
    Latest = -1,
}

pub(crate) struct Topic {
    pub(crate) name: TopicName,
    /// Distinguishes topics that had the same name. It is nil if the brokers assign none.
    pub(crate) id: Uuid,
    /// The leader of each partition, if it has one. There is at least one partition.
    pub(super) leaders: Vec<Option<Endpoint>>,
    /// The epoch of each partition's leader. It is negative if the brokers report none.
    pub(super) epochs: Vec<i32>,
}

impl Topic {
    pub(crate) fn partitions(&self) -> std::ops::Range<i32> {
        0..self.leaders.len() as i32
    }

    /// Fails if offsets in the topic with the ID `earlier` do not apply to this one.
    pub(crate) fn check_id(&self, earlier: Uuid) -> Result<()> {
        if earlier.is_nil() || earlier == self.id {
            return Ok(());
        }
        Err(Error::new(
            "55000",
            format!("Kafka topic \"{}\" was recreated, or belongs to another cluster", self.name.0),
        )
        .with_hint("The stored offsets do not apply to it. Drop the subscription and create it again."))
    }

    /// Returns whether this metadata lacks a partition or an election that `other` has.
    pub(super) fn is_older_than(&self, other: &Self) -> bool {
        self.epochs.len() < other.epochs.len()
            || self.epochs.iter().zip(&other.epochs).any(|(own, other)| (0..*other).contains(own))
    }

    pub(super) fn epoch(&self, partition: i32) -> i32 {
        self.epochs.get(partition as usize).copied().unwrap_or(NO_EPOCH)
    }

    pub(super) fn leader(&self, partition: i32) -> Result<&Endpoint> {
        self.leaders.get(partition as usize).and_then(Option::as_ref).ok_or_else(|| {
            Error::new(CONNECTION_FAILURE, format!("partition {partition} of topic \"{}\" has no leader", self.name.0))
        })
    }
}

pub(crate) struct Cluster<'a> {
    address: &'a Address,
    interrupt: Interrupt<'a>,
    connections: BTreeMap<Endpoint, Broker<'a>>,
    /// The brokers in the latest metadata.
    brokers: BTreeMap<i32, Endpoint>,
    /// The broker that [`Self::call_any`] asks first.
    preferred: Option<Endpoint>,
    /// The number of calls of [`Self::prefer_next_broker`].
    turns: usize,
    /// The cluster ID, which is empty if the brokers report none.
    pub(crate) id: String,
}

impl<'a> Cluster<'a> {
    /// Connects to the first bootstrap broker that answers.
    pub(crate) fn connect(address: &'a Address, interrupt: Interrupt<'a>) -> Result<Self> {
        let (connections, brokers) = (BTreeMap::new(), BTreeMap::new());
        let mut cluster =
            Self { address, interrupt, connections, brokers, preferred: None, turns: 0, id: String::new() };
        let metadata = cluster.call_any(&MetadataRequest::default().with_topics(Some(Vec::new())))?;
        cluster.id = metadata.cluster_id.map(|id| id.to_string()).unwrap_or_default();
        Ok(cluster)
    }

    /// Takes the next metadata from another broker. One that has lost its controller keeps answering, with old leaders.
    pub(super) fn prefer_next_broker(&mut self) {
        self.turns += 1;
        self.preferred = self.brokers.values().nth(self.turns % self.brokers.len().max(1)).cloned();
    }

    /// Reads a topic's metadata. With `create`, brokers that are configured to do so create a missing topic.
    pub(crate) fn topic(&mut self, name: &str, create: bool) -> Result<Topic> {
        let topic_name = TopicName(name.to_owned().into());
        let wanted = vec![MetadataRequestTopic::default().with_name(Some(topic_name.clone()))];
        let request = MetadataRequest::default().with_topics(Some(wanted)).with_allow_auto_topic_creation(create);
        let response = self.call_any(&request)?;
        self.brokers.clear();
        for broker in &response.brokers {
            self.brokers.insert(broker.node_id.0, endpoint(&broker.host, broker.port)?);
        }
        let topic = response.topics.first().ok_or_else(|| protocol_error("the metadata lacks the topic"))?;
        if topic.error_code == ResponseError::UnknownTopicOrPartition.code() {
            // Brokers give the same answer while they create the topic.
            let state = if create { CONNECTION_FAILURE } else { UNKNOWN_TOPIC };
            return Err(
                Error::new(state, format!("Kafka topic \"{name}\" does not exist")).with_hint("Create the topic.")
            );
        }
        check_code(topic.error_code, format_args!("look up topic \"{name}\"")).map_err(|error| {
            match topic.error_code == ResponseError::InvalidTopicException.code() {
                true => error.with_hint(
                    "A topic's name has at most 249 characters, and must differ from the others in more than dots and \
                     underscores. Create the subscription again with other names.",
                ),
                false => error,
            }
        })?;
        let mut leaders = vec![None; topic.partitions.len().max(1)];
        let mut epochs = vec![NO_EPOCH; leaders.len()];
        for partition in &topic.partitions {
            let leader = leaders.get_mut(partition.partition_index as usize);
            *leader.ok_or_else(|| protocol_error("the metadata lacks a partition"))? =
                self.brokers.get(&partition.leader_id.0).cloned();
            epochs[partition.partition_index as usize] = partition.leader_epoch;
        }
        Ok(Topic { name: topic_name, id: topic.topic_id, leaders, epochs })
    }

    /// Asks a partition's leader for its newest epoch up to `epoch`, and for the offset after that epoch's last message.
    pub(super) fn end_of_epoch(&mut self, topic: &Topic, partition: i32, epoch: i32) -> Result<(i32, i64)> {
        let wanted = OffsetForLeaderPartition::default()
            .with_partition(partition)
            .with_current_leader_epoch(topic.epoch(partition))
            .with_leader_epoch(epoch);
        let wanted = OffsetForLeaderTopic::default().with_topic(topic.name.clone()).with_partitions(vec![wanted]);
        let request = OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![wanted]);
        let response = self.with_broker(topic.leader(partition)?, |broker| broker.call(&request))?;
        let answer = response.topics.first().and_then(|topic| topic.partitions.first());
        let answer = answer.ok_or_else(|| protocol_error("the list of epochs is empty"))?;
        check_code(answer.error_code, format_args!("look up leader epoch {epoch} of partition {partition}"))?;
        Ok((answer.leader_epoch, answer.end_offset))
    }

    pub(crate) fn offset_at(&mut self, topic: &Topic, partition: i32, edge: Edge) -> Result<i64> {
        let wanted = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(edge as i64);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(READ_COMMITTED)
            .with_topics(vec![ListOffsetsTopic::default().with_name(topic.name.clone()).with_partitions(vec![wanted])]);
        let response = self.with_broker(topic.leader(partition)?, |broker| broker.call(&request))?;
        let answer = response.topics.first().and_then(|topic| topic.partitions.first());
        let answer = answer.ok_or_else(|| protocol_error("the list of offsets is empty"))?;
        check_code(answer.error_code, format_args!("list the offsets of partition {partition}"))?;
        if answer.offset < 0 { Err(protocol_error("an offset is negative")) } else { Ok(answer.offset) }
    }

    /// Stores offsets in the name of a consumer group, without joining it.
    pub(crate) fn commit_offsets(&mut self, group: &str, topic: &str, offsets: &Offsets) -> Result<()> {
        let action = format!("store the offsets of group \"{group}\"");
        let found = self.call_any(&FindCoordinatorRequest::default().with_key(group.to_owned().into()))?;
        check_code(found.error_code, &action)?;
        let partitions = offsets.iter().map(|(partition, offset)| {
            OffsetCommitRequestPartition::default().with_partition_index(*partition).with_committed_offset(*offset)
        });
        let topic = OffsetCommitRequestTopic::default().with_name(TopicName(topic.to_owned().into()));
        let request = OffsetCommitRequest::default()
            .with_group_id(GroupId(group.to_owned().into()))
            .with_topics(vec![topic.with_partitions(partitions.collect())]);
        let response = self.with_broker(&endpoint(&found.host, found.port)?, |broker| broker.call(&request))?;
        let mut answers = response.topics.iter().flat_map(|topic| &topic.partitions);
        answers.try_for_each(|answer| check_code(answer.error_code, &action))
    }

    /// Repeats `attempt` after transient errors.
    pub(super) fn retry<T>(&mut self, mut attempt: impl FnMut(&mut Self) -> Result<T>) -> Result<T> {
        let mut failures = 0;
        loop {
            match attempt(self) {
                Err(error) if is_transient(&error) && failures < ATTEMPTS && !(self.interrupt)() => failures += 1,
                result => return result,
            }
            std::thread::sleep(PAUSE);
        }
    }

    pub(super) fn sleep(&self, time: Duration) -> Result<()> {
        sleep_until(Instant::now() + time, &self.interrupt)
    }

    /// Uses the connection to a broker, which is opened if necessary and closed after an error.
    pub(super) fn with_broker<T>(
        &mut self,
        endpoint: &Endpoint,
        work: impl FnOnce(&mut Broker<'a>) -> Result<T>,
    ) -> Result<T> {
        if self.connections.get(endpoint).is_some_and(Broker::is_closed) {
            self.connections.remove(endpoint);
        }
        let broker = match self.connections.entry(endpoint.clone()) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(entry) => entry.insert(Broker::connect(endpoint, self.address, self.interrupt.clone())?),
        };
        let result = work(broker);
        if result.is_err() {
            self.connections.remove(endpoint);
        }
        result
    }

    /// Sends a request that any broker can answer. After the preferred broker, it tries those with open connections.
    pub(super) fn call_any<R: Request>(&mut self, request: &R) -> Result<R::Response> {
        let known = self.preferred.iter().chain(self.connections.keys()).chain(self.brokers.values());
        let mut seen = BTreeSet::new();
        let candidates: Vec<Endpoint> =
            known.chain(&self.address.bootstrap).filter(|own| seen.insert(*own)).cloned().collect();
        let mut result = Err(Error::new(CONNECTION_FAILURE, "no Kafka broker is known"));
        for endpoint in &candidates {
            result = self.with_broker(endpoint, |broker| broker.call(request));
            if !result.as_ref().is_err_and(is_transient) {
                self.preferred = Some(endpoint.clone());
                break;
            }
        }
        result
    }
}

fn endpoint(host: &str, port: i32) -> Result<Endpoint> {
    Ok(Endpoint { host: host.to_owned(), port: u16::try_from(port).map_err(|_| protocol_error("a port is invalid"))? })
}
