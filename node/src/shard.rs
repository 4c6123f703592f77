//! The configuration and main loop of one [per-core shard](crate::shards).

use std::path::PathBuf;
use std::pin::pin;

use cairn_config::{AuthMethod, Config};
use cairn_plugin_host::Plugins;
use cairn_sql_session::{LocalFuture, ReplicaSetOverview, Services};
use cairn_sql_wire::Stream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::commit_timer::CommitTimer;
use crate::context::Primary;
use crate::engines::{self, Engines};
use crate::instance::Instance;
use crate::location::Location;
use crate::resources::Resources;
use crate::services::Request;
use crate::settings::analytics_budget;
use crate::shards::{Call, Reply, Shards, TIER};
use crate::{Error, machine};

/// Sessions that one client may need on a shard: one from the primary core, one for local transactions, one for
/// forwarded statements, one that still delivers a commit notification, and one for deadlock detection.
const SESSIONS_FOR_EACH: usize = 5;
/// Additional sessions for the database's background work.
const SESSIONS_MORE: usize = 32;
/// The minimum that the configuration accepts for vinyl's cache and write buffer.
const VINYL_BYTES_MIN: u64 = 1 << 20;

/// Returns the configuration of one of `shards` shards.
pub(crate) fn config(server: &Config, name: &str, directory: PathBuf, shards: usize) -> Config {
    Config {
        instance_name: name.to_owned(),
        tier: TIER.to_owned(),
        data_dir: directory,
        own_tiers: Vec::new(),
        tiers: Vec::new(),
        weights: Vec::new(),
        // Each remote session brings the settings of its client.
        settings: Vec::new(),
        pg_auth: AuthMethod::Trust,
        pg_tls: None,
        pg_connections_max: (SESSIONS_FOR_EACH * server.pg_connections_max + SESSIONS_MORE)
            .min(machine::connections_max()),
        ..with_memory_share(server, shards)
    }
}

/// Divides the memory limits among the shards. Together they get as much as the database's own tables.
pub(crate) fn with_memory_share(server: &Config, shards: usize) -> Config {
    let share = |bytes: u64| bytes.div_ceil(shards as u64);
    Config {
        memtx_memory: engines::memtx_limit(server).map_or(0, share),
        vinyl_cache: share(server.vinyl_cache).max(VINYL_BYTES_MIN),
        vinyl_write_buffer: share(server.vinyl_write_buffer).max(VINYL_BYTES_MIN),
        analytics_budget: share(analytics_budget(server)),
        analytics_copies: share(server.analytics_copies),
        ..server.clone()
    }
}

/// Opens a shard and serves calls until it fails or the database closes the channel.
pub(crate) async fn run(
    config: Config,
    engines: &Engines,
    resources: &Resources,
    calls: &mut mpsc::UnboundedReceiver<Call>,
) -> Result<(), Error> {
    let mut location = if config.memory { Location::Nested(config.data_dir.clone()) } else { Location::open(&config)? };
    let opened =
        Instance::open(config, engines, &mut location, String::new(), Shards::default(), Plugins::default(), resources)
            .await;
    resources.hold_location(location);
    let (instance, mut inputs) = opened?;
    // Each shard sees only its share of the commits, so without a delay their groups are small and their syncs many.
    inputs.commit_timer = Some(CommitTimer::new().map_err(|error| Error::io("cannot create the commit timer", error))?);
    let primary = instance.local_primary().ok_or_else(|| Error::Config("a shard cannot be replicated".to_owned()))?;
    let mut tasks = JoinSet::new();
    let (endpoint, attention) = instance.shard_endpoint(primary, &mut tasks)?;
    let mut failure = pin!(instance.start_background(inputs, &mut tasks));
    loop {
        let call = tokio::select! {
            biased;
            error = &mut failure => return Err(error),
            call = calls.recv() => call,
        };
        let Some(call) = call else { return Ok(()) };
        match call {
            Call::Session(pipe) => endpoint.serve(Stream::Inside(Box::new(pipe))),
            Call::Coordinate(setup) => {
                let coordinator = setup.open(&instance.context, &primary.core, attention.clone());
                tasks.spawn_local(coordinator.map_err(Error::OpenDatabase)?);
            }
            Call::Checkpoint(reply) => answer(reply, primary.services.request(Request::Checkpoint, Call::Checkpoint)),
            Call::Collect(reply) => answer(reply, primary.services.request(Request::Collect, Call::Collect)),
            Call::Describe(reply) => drop(reply.send(Ok(describe(&instance.context.config, primary)))),
            Call::OpenSnapshot(snapshot, reply) => {
                let (backups, core) = (instance.context.backups.clone(), primary.core.clone());
                tokio::task::spawn_local(async move { drop(reply.send(backups.open_snapshot(core, snapshot).await)) });
            }
            Call::Stop(reply) => {
                let instance = instance.clone();
                answer(reply, Box::pin(async move { instance.stop().await }));
            }
        }
    }
}

fn describe(config: &Config, primary: &Primary) -> ReplicaSetOverview {
    let (name, holdings) = (Some(config.instance_name.clone()), Some(primary.core.holdings()));
    ReplicaSetOverview { name, holdings, ..primary.services.cluster() }
}

/// Runs `work` in a task and sends its result. The caller may have been cancelled meanwhile.
fn answer(reply: Reply<()>, work: LocalFuture<Result<(), Error>>) {
    tokio::task::spawn_local(async move { drop(reply.send(work.await)) });
}
