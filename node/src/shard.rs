//! The options and the front end of a [standalone server's shard](crate::shards).

use std::rc::Rc;
use std::sync::Arc;

use cairn_cluster::BoxError;
use cairn_config::{AuthMethod, Config};
use cairn_plugin_host::Plugins;
use cairn_sql_session::{LocalFuture, ReplicaSetOverview, RequestReceiver, Services};
use cairn_sql_wire::Stream;
use tokio::sync::Mutex;

use crate::context::Primary;
use crate::instance::Instance;
use crate::lifecycle::Frontend;
use crate::nested::{NestedNode, NestedNodes};
use crate::services::Request;
use crate::shards::{Call, Reply, TIER};
use crate::{Clients, Error, Options, machine};

/// Sessions that one client may need on a shard: one from the primary core, one for local transactions, one for
/// forwarded statements, one that still delivers a commit notification, and one for deadlock detection.
const SESSIONS_FOR_EACH: usize = 5;
/// Additional sessions for the database's background work.
const SESSIONS_MORE: usize = 32;

/// Describes the shard with this number, which is one of `count` and serves `calls`.
pub(crate) fn node(nodes: &NestedNodes, number: usize, count: usize, calls: RequestReceiver<Call>) -> NestedNode {
    let sessions: usize = SESSIONS_FOR_EACH * nodes.options.config.pg_connections_max + SESSIONS_MORE;
    let config = Config {
        instance_name: format!("{TIER}/{number}"),
        weights: Vec::new(),
        // Each remote session brings the settings of its client.
        settings: Vec::new(),
        pg_auth: AuthMethod::Trust,
        pg_tls: None,
        pg_connections_max: sessions.min(machine::connections_max()),
        ..nodes.shard_config(number, TIER, count)
    };
    let options = Options { config, plugins: Plugins::default(), client_address: None, ..nodes.options.clone() };
    let calls = Arc::new(Mutex::new(calls));
    let frontend = Box::new(move || -> Frontend {
        let calls = calls.clone();
        Box::new(|instance, clients| Box::pin(async move { serve(instance, clients, &mut *calls.lock().await).await }))
    });
    NestedNode { name: format!("shard-{number}"), options, resources: nodes.resources.for_local_shard(), frontend }
}

/// Serves calls until the database closes the channel.
async fn serve(instance: Rc<Instance>, clients: Clients, calls: &mut RequestReceiver<Call>) -> Result<(), BoxError> {
    let (Some(primary), Some(endpoint)) = (instance.local_primary(), clients.local_endpoint()) else {
        return Err(Error::Config("the shard of a standalone server cannot be replicated".to_owned()).into());
    };
    while let Some(call) = calls.recv().await {
        match call {
            Call::Session(pipe) => endpoint.serve(Stream::Inside(Box::new(pipe))),
            Call::Coordinate(setup) => {
                let coordinator = setup.open(&instance.context, &primary.core, endpoint.listener().attention.clone());
                tokio::task::spawn_local(coordinator.map_err(Error::OpenDatabase)?);
            }
            Call::Checkpoint(reply) => answer(reply, primary.services.request(Request::Checkpoint, Call::Checkpoint)),
            Call::Collect(reply) => answer(reply, primary.services.request(Request::Collect, Call::Collect)),
            Call::Describe(reply) => drop(reply.send(Ok(describe(&instance.context.config, primary)))),
            Call::OpenSnapshot(snapshot, reply) => {
                let (backups, core) = (instance.context.backups.clone(), primary.core.clone());
                tokio::task::spawn_local(async move { drop(reply.send(backups.open_snapshot(core, snapshot).await)) });
            }
        }
    }
    Ok(())
}

fn describe(config: &Config, primary: &Primary) -> ReplicaSetOverview {
    let (name, holdings) = (Some(config.instance_name.clone()), Some(primary.core.holdings()));
    ReplicaSetOverview { name, holdings, ..primary.services.cluster() }
}

/// Runs `work` in a task and sends its result. The caller may have been cancelled meanwhile.
fn answer(reply: Reply<()>, work: LocalFuture<Result<(), Error>>) {
    tokio::task::spawn_local(async move { drop(reply.send(work.await)) });
}
