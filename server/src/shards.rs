//! A shard for each core: together they keep tier `cores`.
//!
//! ```text
//!   core 1: the database, shard 1        core 2: shard 2        ...       DIR/cores/2/: a data directory like DIR
//! ```
//! A shard is a node with engines and a log of its own, and without a port. The database speaks to it as to a cluster that keeps a tier,
//! through memory. One that has no core any more shares another's, gives its rows away, and goes at a stop.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cairn_base::seam::{Disk, RealDisk};
use cairn_config::{Config, Durability};
use cairn_sql_session::{ClusterNow, Core, FarTier, Line};
use tokio::io::DuplexStream;
use tokio::sync::{mpsc, oneshot};

use crate::cores::Cores;
use crate::engines::Registration;
use crate::{machine, shard};

/// The name of their tier, and of their directory.
pub(crate) const TIER: &str = "cores";
/// What may be under way to a shard, or from it, for one session.
const PIPE_BYTES: usize = 256 << 10;
/// A shard's directory has this name while it is removed.
const LEAVING: &str = "leaving";

/// Where a shard answers.
pub(crate) type Reply<T> = oneshot::Sender<Result<T, String>>;

/// What a shard is asked.
pub(crate) enum Call {
    /// PostgreSQL's protocol follows.
    Session(DuplexStream),
    Checkpoint(Reply<()>),
    Collect(Reply<()>),
    /// It answers as soon as it is open.
    Describe(Reply<ClusterNow>),
    Stop(Reply<()>),
}

/// The way to one.
struct Way {
    /// From 1.
    number: usize,
    name: Arc<str>,
    /// Is it to have rows?
    stays: bool,
    calls: mpsc::UnboundedSender<Call>,
}

/// The ways to all shards of this server, for any thread. By default it has none.
#[derive(Clone, Default)]
pub(crate) struct Shards(Arc<[Way]>);

/// Shards that do not run yet.
pub(crate) struct Planned {
    pub(crate) shards: Shards,
    directory: PathBuf,
    calls: Vec<mpsc::UnboundedReceiver<Call>>,
}

/// The numbers of the shards that a data directory has.
fn found_in(data: &Path) -> Result<BTreeSet<usize>, String> {
    let directory = data.join(TIER);
    let unread = |error: std::io::Error| format!("cannot list {}: {error}", directory.display());
    let entries = match std::fs::read_dir(&directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries.map_err(unread)?,
    };
    let mut numbers = BTreeSet::new();
    for entry in entries {
        let entry = entry.map_err(unread)?;
        let number = entry.file_name().to_str().and_then(|name| name.parse::<usize>().ok());
        numbers.extend(number.filter(|number| *number > 0 && entry.path().join("FORMAT").exists()));
    }
    Ok(numbers)
}

/// An instance of a cluster has none: nobody would have a copy of their rows.
pub(crate) fn refuse_in_cluster(config: &Config, data: &Path) -> Result<(), String> {
    if !found_in(data)?.is_empty() {
        return Err(format!(
            "{} has a shard for each core, which an instance of a cluster cannot have: run it alone with \
             -c instance.shard_per_core=off, move the tables of tier {TIER} with ALTER TABLE ... SET TIER, and stop it",
            data.display()
        ));
    }
    match config.shard_per_core {
        Some(true) => {
            Err("an instance of a cluster has one shard: start an instance with --tier for each core".to_owned())
        }
        _ => Ok(()),
    }
}

impl Planned {
    /// Those that a data directory has, and those that the configuration asks for.
    pub(crate) fn of(config: &Config, data: &Path) -> Result<Self, String> {
        let mut numbers = found_in(data)?;
        let wanted =
            if config.shard_per_core.unwrap_or(!numbers.is_empty()) { machine::cores(config.cores) } else { 0 };
        numbers.extend(1..=wanted);
        if !numbers.is_empty() {
            check(config)?;
        }
        let way = |number: usize| {
            let (calls, heard) = mpsc::unbounded_channel();
            (Way { number, name: format!("{TIER}/{number}").into(), stays: number <= wanted, calls }, heard)
        };
        let (ways, calls): (Vec<Way>, _) = numbers.into_iter().map(way).unzip();
        Ok(Self { shards: Shards(ways.into()), directory: data.join(TIER), calls })
    }

    /// Opens them, all at the same time. A reason comes through the answer when one cannot go on.
    pub(crate) async fn start(
        self,
        config: &Config,
        engines: &[Registration],
        (database, cores): (&Core, &Cores),
    ) -> Result<mpsc::UnboundedReceiver<String>, String> {
        let Self { shards, directory, calls } = self;
        let (fails, mut failures) = mpsc::unbounded_channel();
        let staying = shards.0.iter().filter(|way| way.stays).count();
        for (way, calls) in shards.0.iter().zip(calls) {
            let own = directory.join(way.number.to_string());
            if !own.join("FORMAT").exists() {
                if database.is_used(&way.name) {
                    return Err(format!("{} is gone, and had rows of tables: put it back", own.display()));
                }
                RealDisk.create_dir_all(&own).map_err(|error| format!("cannot create {}: {error}", own.display()))?;
            }
            let config = shard::config(config, &way.name, own, if way.stays { staying } else { shards.0.len() });
            let (engines, name, fails) = (engines.to_vec(), way.name.clone(), fails.clone());
            cores.give(way.number - 1, move || async move {
                let mut calls = calls;
                let Err(reason) = shard::run(config, &engines, &mut calls).await;
                // Before its calls are dropped, so that whoever misses an answer finds the reason.
                let _ = fails.send(format!("shard {name}: {reason}"));
            });
        }
        match shards.ask_all(Call::Describe).await {
            Ok(_) => Ok(failures),
            Err(silent) => Err(failures.try_recv().unwrap_or(silent)),
        }
    }
}

fn check(config: &Config) -> Result<(), String> {
    if !config.memory && config.durability != Durability::Sync {
        return Err(
            "a shard must not forget what it has promised to others: instance.durability must be sync".to_owned()
        );
    }
    let mut tiers = config.tiers.iter().filter_map(|(set, _)| set.split('/').next());
    if config.tier == TIER || tiers.any(|tier| tier == TIER) {
        return Err(format!("the shards of this server's cores keep tier {TIER}: no other can have that name"));
    }
    Ok(())
}

impl Shards {
    /// Their tier, if there are any.
    pub(crate) fn tier(&self, config: &Config) -> Option<FarTier> {
        let weight = |way: &Way| if way.stays { config.weight_of(&way.name) } else { 0 };
        let clusters = self.0.iter().map(|way| (way.name.clone(), weight(way))).collect();
        let keeps_rows = self.0.iter().any(|way| way.stays);
        (!self.0.is_empty()).then(|| FarTier { clusters, keeps_rows, ..FarTier::named(TIER) })
    }

    fn way(&self, name: &str) -> Option<&Way> {
        self.0.iter().find(|way| *way.name == *name)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.way(name).is_some()
    }

    /// A connection to one. `None`: there is none of this name.
    pub(crate) fn reach(&self, name: &str) -> Option<Result<Box<dyn Line>, String>> {
        let (way, (own, other)) = (self.way(name)?, tokio::io::duplex(PIPE_BYTES));
        let sent = way.calls.send(Call::Session(other));
        Some(sent.map(|()| Box::new(own) as Box<dyn Line>).map_err(|_| "it has ended".to_owned()))
    }

    /// Asks all at the same time. The first error comes back when all have answered.
    pub(crate) async fn ask_all<T>(&self, call: impl Fn(Reply<T>) -> Call) -> Result<Vec<T>, String> {
        let ask = |way: &Way| {
            let (reply, answer) = oneshot::channel();
            // One that has ended drops the question.
            let _ = way.calls.send(call(reply));
            answer
        };
        let asked: Vec<_> = self.0.iter().map(ask).collect();
        let mut answers = Vec::new();
        for (way, answer) in self.0.iter().zip(asked) {
            let answer = answer.await.unwrap_or_else(|_| Err("it has ended".to_owned()));
            answers.push(answer.map_err(|reason| format!("shard {}: {reason}", way.name)));
        }
        answers.into_iter().collect()
    }

    /// Those that are not to have rows, and of which the database needs nothing now.
    pub(crate) fn spare(&self, database: &Core) -> Vec<usize> {
        self.0.iter().filter(|way| !way.stays && database.can_do_without(&way.name)).map(|way| way.number).collect()
    }
}

/// Removes a shard that has stopped from a data directory: whole, wherever that is cut off.
pub(crate) fn remove(data: &Path, number: usize) -> std::io::Result<()> {
    let (directory, leaving) = (data.join(TIER), data.join(TIER).join(LEAVING));
    if leaving.exists() {
        std::fs::remove_dir_all(&leaving)?;
    }
    RealDisk.rename(&directory.join(number.to_string()), &leaving)?;
    RealDisk.sync_dir(&directory)?;
    std::fs::remove_dir_all(&leaving)
}
