//! One of the [shards](crate::shards) of a server's cores, from start to end.

use std::path::PathBuf;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::RealDisk;
use cairn_config::{AuthMethod, Config};
use cairn_sql_session::{ClusterNow, LocalFuture, Services};
use cairn_sql_wire::{Reception, Stream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::engines::{Home, Registration};
use crate::node::{Ground, Node, analytics_budget};
use crate::shards::{Call, Reply, Shards, TIER};
use crate::tiers::Tiers;
use crate::{engines, machine};

/// Sessions on a shard for each of the database: its own, its double's, one that still brings news, and one that asks who blocks it.
const SESSIONS_FOR_EACH: usize = 4;
/// Those of the database itself.
const SESSIONS_MORE: usize = 32;
/// What the configuration takes at least for vinyl's cache and write buffer.
const VINYL_BYTES_MIN: u64 = 1 << 20;

/// The configuration of one of so many shards, which together have as much memory as the database's own tables.
pub(crate) fn config(server: &Config, name: &str, directory: PathBuf, shards: usize) -> Config {
    let share = |bytes: u64| bytes.div_ceil(shards as u64);
    Config {
        instance_name: name.to_owned(),
        tier: TIER.to_owned(),
        data_dir: directory,
        own_tiers: Vec::new(),
        tiers: Vec::new(),
        weights: Vec::new(),
        // Sessions bring theirs.
        settings: Vec::new(),
        pg_auth: AuthMethod::Trust,
        pg_tls: None,
        pg_connections_max: (SESSIONS_FOR_EACH * server.pg_connections_max + SESSIONS_MORE)
            .min(machine::connections_max()),
        memtx_memory: engines::memtx_limit(server).map_or(0, share),
        vinyl_cache: share(server.vinyl_cache).max(VINYL_BYTES_MIN),
        vinyl_write_buffer: share(server.vinyl_write_buffer).max(VINYL_BYTES_MIN),
        analytics_budget: share(analytics_budget(server)),
        analytics_copies: share(server.analytics_copies),
        ..server.clone()
    }
}

/// Opens it and answers calls. Ends only when it cannot go on, with the reason.
pub(crate) async fn run(
    config: Config,
    engines: &[Registration],
    calls: &mut mpsc::UnboundedReceiver<Call>,
) -> Result<std::convert::Infallible, String> {
    let (ground, home) = match config.memory {
        true => (
            Ground::Memory { _dir: None },
            Home { disk: Arc::new(RealDisk), directory: config.data_dir.clone(), persistent: false },
        ),
        false => Ground::open(&config)?,
    };
    let tiers = Tiers::of(&config, Shards::default())?;
    let (node, works) = Node::open(config, engines, (&ground, &home), String::new(), tiers)?;
    // Its lock goes with the process, after everything that still has the directory's files open.
    std::mem::forget(ground);
    let mut tasks = JoinSet::new();
    let way = node.way_in(Reception { keeps_readers: true, ..node.reception()? }, &mut tasks);
    let mut failure = pin!(node.work(works, &mut tasks));
    loop {
        let call = tokio::select! {
            biased;
            reason = &mut failure => return Err(reason),
            Some(call) = calls.recv() => call,
        };
        match call {
            Call::Session(pipe) => way(Stream::Inside(Box::new(pipe))),
            Call::Checkpoint(reply) => answer(reply, node.services.checkpoint()),
            Call::Collect(reply) => answer(reply, node.services.collect()),
            Call::Describe(reply) => drop(reply.send(Ok(describe(&node)))),
            Call::Stop(reply) => {
                let node = Rc::clone(&node);
                answer(reply, Box::pin(async move { node.stop().await }));
            }
        }
    }
}

/// Who has asked may have been cancelled meanwhile.
fn answer(reply: Reply<()>, work: LocalFuture<Result<(), String>>) {
    tokio::task::spawn_local(async move { drop(reply.send(work.await)) });
}

fn describe(node: &Node) -> ClusterNow {
    let (name, holdings) = (Some(node.config.instance_name.clone()), Some(node.core.holdings()));
    ClusterNow { name, holdings, ..node.services.cluster() }
}
