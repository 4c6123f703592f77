//! Fills `cairn_metric_history` and `cairn_event`: a thread samples the metrics, and collects events from the log.

use std::fmt::Debug;
use std::path::Path;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant, SystemTime};
use std::{io, thread};

use cairn_config::Config;
use cairn_node::Clients;
use cairn_sql_session::{CumulativeStatistics, LOAD_INTERVALS, Metric, load_between};
use tracing::field::Field;
use tracing::{Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

const POSTGRES_EPOCH: Duration = Duration::from_secs(946_684_800);
/// Further events are dropped until the thread has caught up.
const PENDING_EVENTS_MAX: usize = 256;
/// The unit of the times in `/proc/self/stat`.
const TICKS_PER_SECOND: f64 = 100.0;
/// The modules whose log messages are events, with the kind of event. The first match applies.
const SOURCES: [(&str, &str); 4] = [
    ("cairn_node::backup", "backup"),
    ("cairn_cluster", "cluster"),
    ("cairn_node", "instance"),
    ("cairn::run", "instance"),
];

pub(crate) struct Event {
    time: i64,
    kind: &'static str,
    message: String,
}

/// Passes log messages to the thread.
pub(crate) struct EventLayer(SyncSender<Event>);

pub(crate) fn event_channel() -> (EventLayer, Receiver<Event>) {
    let (sender, receiver) = sync_channel(PENDING_EVENTS_MAX);
    (EventLayer(sender), receiver)
}

impl<S: Subscriber> Layer<S> for EventLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let source = SOURCES.iter().find(|(module, _)| event.metadata().target().starts_with(module));
        let kind = match (source, *event.metadata().level()) {
            (Some((_, kind)), Level::INFO) => *kind,
            (Some(_), Level::WARN | Level::ERROR) => "warning",
            _ => return,
        };
        let mut parts = Vec::new();
        event.record(&mut |field: &Field, value: &dyn Debug| match field.name() {
            "message" => parts.insert(0, format!("{value:?}")),
            name => parts.push(format!("{name}={value:?}")),
        });
        let _ = self.0.try_send(Event { time: now(), kind, message: parts.join(" ") });
    }
}

/// Returns the time as a `timestamptz`.
fn now() -> i64 {
    (SystemTime::UNIX_EPOCH + POSTGRES_EPOCH).elapsed().map_or(0, |time| time.as_micros() as i64)
}

/// Starts the thread, which ends with the node.
pub(crate) fn start(config: &Config, clients: &Clients, events: Receiver<Event>) -> io::Result<()> {
    let name = clients.member().map_or(&config.instance_name, |member| &member.instance);
    clients.statistics().set_instance_name(name.clone());
    let (statistics, directory) = (Arc::downgrade(clients.statistics()), config.data_dir.clone());
    thread::Builder::new().name("history".to_owned()).spawn(move || run(&statistics, &directory, &events)).map(drop)
}

fn run(statistics: &Weak<CumulativeStatistics>, directory: &Path, events: &Receiver<Event>) -> Option<()> {
    let read = || Some((now(), Instant::now(), [statistics.upgrade()?.metrics(), process_metrics(directory)].concat()));
    let micros = |seconds: u32| i64::from(seconds) * 1_000_000;
    let (mut starts, step) = (vec![read()?; LOAD_INTERVALS.len()], micros(LOAD_INTERVALS[0].0));
    loop {
        // Intervals end at multiples of their length, so that the samples of all instances line up.
        if let Ok(event) = events.recv_timeout(Duration::from_micros((step - now() % step).unsigned_abs())) {
            statistics.upgrade()?.record_event(event.time, event.kind, &cairn_node::with_real_paths(&event.message));
        }
        for (start, (seconds, _)) in starts.iter_mut().zip(LOAD_INTERVALS) {
            let length = micros(seconds);
            if now() / length != start.0 / length {
                let end = read()?;
                let load = load_between(&start.2, &end.2, (end.1 - start.1).as_secs_f64());
                statistics.upgrade()?.record_load(end.0 - end.0 % length, seconds, load);
                *start = end;
            }
        }
    }
}

fn process_metrics(directory: &Path) -> Vec<Metric> {
    let free = rustix::fs::statvfs(directory).ok().map(|disk| disk.f_bavail as f64 * disk.f_frsize as f64);
    let free = free.map(|bytes| Metric::gauge("cairn_disk_free_bytes", "Free space for the data directory.", bytes));
    let cpu = cpu_seconds().map(|time| Metric::gauge("cairn_cpu_seconds_total", "CPU time of the process.", time));
    free.into_iter().chain(cpu).collect()
}

/// Returns the sum of `utime` and `stime`.
fn cpu_seconds() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    times.map(|ticks| Some(ticks.parse::<f64>().ok()? / TICKS_PER_SECOND)).sum()
}
