//! The recent load, events, statements and conflicts of each instance, in memory.
//!
//! An instance keeps its own history, and sends the new part to the catalog leader when it answers a heartbeat. On a new
//! link it starts from the beginning. The history therefore survives a change of leader, and the leader still has an
//! instance's history after that instance has restarted.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize};

use super::statements::StatementDetails;
use super::{ConflictCounts, CumulativeStatistics, lock};

/// The intervals at which the load is sampled, in seconds, and the number of samples that are kept.
pub const LOAD_INTERVALS: [(u32, usize); 2] = [(5, 720), (60, 1440)];
/// The number of events of each kind that are kept.
const EVENTS_MAX: usize = 200;
/// The limit on an event's message, and on the text of a reported statement.
const TEXT_BYTES_MAX: usize = 2048;
const REPORTED_ENTRIES_MAX: usize = 500;
const REPORTED_STATEMENTS_MAX: usize = 100;
/// The leader drops the history of an instance that has been silent for this long.
const SILENCE_MICROS_MAX: i64 = 24 * 3600 * 1_000_000;

/// A row of `cairn_metric_history` or `cairn_event`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    /// The time, raised if necessary to exceed that of the instance's previous entry.
    sequence: i64,
    pub(crate) time: i64,
    pub(crate) content: Content,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Content {
    Load { seconds: u32, values: Vec<Option<f32>> },
    Event { kind: String, message: String },
}

/// What an instance sends to the catalog leader.
#[derive(Debug, Serialize, Deserialize)]
pub struct HistoryReport {
    instance: String,
    entries: Vec<Arc<Entry>>,
    statements: Arc<Vec<StatementDetails>>,
    /// It must stay last: an earlier release ends its report before it, and ignores the rest of a longer one.
    #[serde(default, deserialize_with = "empty_if_missing")]
    conflicts: Arc<Vec<ConflictCounts>>,
}

/// `postcard` has no field names, so only an error shows that a report has ended.
fn empty_if_missing<'de, D: Deserializer<'de>>(from: D) -> Result<Arc<Vec<ConflictCounts>>, D::Error> {
    Ok(Arc::new(Vec::deserialize(from).unwrap_or_default()))
}

#[derive(Default)]
struct InstanceHistory {
    /// One queue for each interval and each kind of event, so that frequent entries do not displace rare ones.
    queues: BTreeMap<String, VecDeque<Arc<Entry>>>,
    sequence: i64,
    /// The statements with the most total time, as of the last sample.
    statements: Arc<Vec<StatementDetails>>,
    /// The latest conflicts, as of the last sample.
    conflicts: Arc<Vec<ConflictCounts>>,
}

impl InstanceHistory {
    /// Adds an entry, unless it has been added before.
    fn add(&mut self, entry: Arc<Entry>) {
        if entry.sequence <= self.sequence {
            return;
        }
        self.sequence = entry.sequence;
        let (name, capacity) = match &entry.content {
            Content::Load { seconds, .. } => {
                (seconds.to_string(), LOAD_INTERVALS.iter().find(|it| it.0 == *seconds).map_or(0, |it| it.1))
            }
            Content::Event { kind, .. } => (kind.clone(), EVENTS_MAX),
        };
        let queue = self.queues.entry(name).or_default();
        queue.push_back(entry);
        if queue.len() > capacity {
            queue.pop_front();
        }
    }

    fn record(&mut self, time: i64, content: Content) {
        self.add(Arc::new(Entry { sequence: time.max(self.sequence + 1), time, content }));
    }
}

#[derive(Default)]
pub(super) struct History {
    /// Empty in a process that does not sample its load.
    name: String,
    own: InstanceHistory,
    reported: BTreeMap<String, InstanceHistory>,
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

#[doc(hidden)]
impl CumulativeStatistics {
    /// Sets the name under which this instance's history is shown and reported.
    pub fn set_instance_name(&self, name: String) {
        lock(&self.history).name = name;
    }

    /// Records the load in the interval that ends at `time`. It reads all statements, so it must not run on a core.
    pub fn record_load(&self, time: i64, seconds: u32, values: Vec<Option<f32>>) {
        let mut statements = self.statement_details(REPORTED_STATEMENTS_MAX);
        statements.iter_mut().for_each(|statement| statement.query = truncate(&statement.query).into());
        let mut conflicts = self.conflict_counts(REPORTED_STATEMENTS_MAX);
        conflicts.iter_mut().for_each(|entry| entry.query = truncate(&entry.query).into());
        let mut history = lock(&self.history);
        (history.own.statements, history.own.conflicts) = (Arc::new(statements), Arc::new(conflicts));
        history.own.record(time, Content::Load { seconds, values });
        history.reported.retain(|_, other| other.sequence > time - SILENCE_MICROS_MAX);
    }

    /// Records an event.
    pub fn record_event(&self, time: i64, kind: &'static str, message: &str) {
        let event = Content::Event { kind: kind.to_owned(), message: truncate(message).to_owned() };
        lock(&self.history).own.record(time, event);
    }

    /// Returns the next part of this instance's history after the position `sent`, and advances that position.
    pub fn history_report(&self, sent: &mut i64) -> Option<HistoryReport> {
        let (history, after) = (lock(&self.history), *sent);
        if history.name.is_empty() {
            return None;
        }
        let queues = history.own.queues.values();
        let new = queues.flat_map(|queue| queue.iter().rev().take_while(move |entry| entry.sequence > after));
        let mut entries: Vec<Arc<Entry>> = new.cloned().collect();
        entries.sort_by_key(|entry| entry.sequence);
        entries.truncate(REPORTED_ENTRIES_MAX);
        *sent = entries.last()?.sequence;
        let (statements, conflicts) = (history.own.statements.clone(), history.own.conflicts.clone());
        Some(HistoryReport { instance: history.name.clone(), entries, statements, conflicts })
    }

    /// Adds another instance's report.
    pub fn add_history_report(&self, report: HistoryReport) {
        let mut history = lock(&self.history);
        if report.instance != history.name {
            let other = history.reported.entry(report.instance).or_default();
            (other.statements, other.conflicts) = (report.statements, report.conflicts);
            report.entries.into_iter().for_each(|entry| other.add(entry));
        }
    }

    /// Returns the entries of each instance.
    pub(crate) fn history_in_cluster(&self) -> Vec<(String, Vec<Arc<Entry>>)> {
        let history = lock(&self.history);
        let all = history.reported.iter().chain([(&history.name, &history.own)]);
        all.map(|(name, own)| (name.clone(), own.queues.values().flatten().cloned().collect())).collect()
    }

    /// Returns this instance's statements, and those that the others have reported.
    pub(crate) fn statements_in_cluster(&self) -> Vec<(String, Arc<Vec<StatementDetails>>)> {
        let own = Arc::new(self.statement_details(usize::MAX));
        let history = lock(&self.history);
        let others = history.reported.iter().map(|(name, other)| (name.clone(), other.statements.clone()));
        others.chain([(history.name.clone(), own)]).collect()
    }

    /// Returns this instance's conflicts, and those that the others have reported.
    pub(crate) fn conflicts_in_cluster(&self) -> Vec<(String, Arc<Vec<ConflictCounts>>)> {
        let own = Arc::new(self.conflict_counts(usize::MAX));
        let history = lock(&self.history);
        let others = history.reported.iter().map(|(name, other)| (name.clone(), other.conflicts.clone()));
        others.chain([(history.name.clone(), own)]).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_without_conflicts_is_accepted_in_both_encodings() {
        let json = r#"{"instance": "i2", "entries": [], "statements": []}"#;
        let from_json: HistoryReport = serde_json::from_str(json).expect("a report");
        let from_bytes: HistoryReport = postcard::from_bytes(&[2, b'i', b'2', 0, 0]).expect("a report");
        for report in [from_json, from_bytes] {
            assert_eq!((report.instance.as_str(), report.conflicts.len()), ("i2", 0));
        }
    }
}
