//! The startup and shutdown sequence, which is the same for a local and a replicated log.
//!
//! 1. Lock the data directory and bind the admin socket.
//! 2. Open the database: join the cluster if there is one, open the engines and replay the WAL.
//! 3. Start the other cores, the log driver and maintenance.
//! 4. Serve until the front end returns, a snapshot requires a restart, or a component fails.
//! 5. Only in the first case, terminate the sessions and write a checkpoint.
//! 6. Drop all tasks, join the threads, close the engines and unlock the directory.

use std::os::unix::net::UnixListener;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

use cairn_cluster::hosted::is_expelled;
use cairn_cluster::{BoxError, RestartNeeded};
use cairn_sql_analytics::ThreadGroup;
use cairn_sql_session::LocalFuture;
use tokio::task::{JoinHandle, JoinSet, LocalSet};

use crate::attached::AttachedSessions;
use crate::cores::CORE_STACK_BYTES;
use crate::direct::share_core;
use crate::engines::Engines;
use crate::hosted_members::HostedMembers;
use crate::instance::Instance;
use crate::location::Location;
use crate::nested::{Host, NestedNodes};
use crate::resources::Resources;
use crate::shards::Planned;
use crate::{Clients, Error, Handle, Options, admin_socket, login_services, reception, retention};

/// Why a node stopped, if not because of an [`Error`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Stop {
    /// The caller requested the shutdown, and it is complete.
    Requested,
    /// This cluster member fell behind the leader's log and has received a snapshot. Open the node again to install it.
    Restart,
}

/// Runs a node with its primary core on the calling thread, which must not be inside a tokio runtime.
///
/// When the node is ready, `frontend` is called inside the core's `LocalSet`. It passes accepted connections to
/// [`Clients`], and returns to request a shutdown. If the node stops by itself, the future is dropped.
pub fn run<F>(options: Options, frontend: impl FnOnce(Clients) -> F + 'static) -> Result<Stop, Error>
where
    F: Future<Output = Result<(), BoxError>> + 'static,
{
    run_in(None, options, Box::new(|_, clients| Box::pin(frontend(clients))))
}

/// A type-erased front end, so that the node's code is compiled only in this crate.
pub(crate) type Frontend =
    Box<dyn FnOnce(Rc<Instance>, Clients) -> Pin<Box<dyn Future<Output = Result<(), BoxError>>>>>;

/// Like [`run`], for a node that may be nested in another.
pub(crate) fn run_in(host: Option<&Host>, mut options: Options, frontend: Frontend) -> Result<Stop, Error> {
    // A follower would otherwise find a bad certificate only when it is elected.
    reception::tls_acceptor(&options.config)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| Error::io("cannot start the runtime", error))?;
    let open = if host.is_some() { Location::open_nested } else { Location::open };
    let mut location = open(&options.config)?;
    if options.is_standalone && location.is_replicated(&options.config) {
        return Err(Error::Config("a cluster member cannot be embedded: start it with `cairn run`".to_owned()));
    }
    let (socket, resources) = match host {
        Some(host) => (None, host.resources.for_one_run()),
        None => {
            retention::resolve(&mut options, location.data_dir().map(|dir| dir.path.as_path()))?;
            let socket = admin_socket::bind(&options.config, location.path())?;
            (socket, Resources::new(login_services::open(&options.config)?))
        }
    };
    let ((admin, socket_file), threads) = (socket.unzip(), ThreadGroup::default());
    // The process outlives a nested node that has stopped by itself.
    let leaks = |stopped: &Result<Stop, Error>| {
        options.leak_on_stop && (host.is_none() || matches!(stopped, Ok(Stop::Requested)))
    };
    let primary_core = || {
        let (tasks, mut instance) = (LocalSet::new(), None);
        let stopped = {
            let serving = serve(host, &options, &mut location, &resources, &mut instance, admin, frontend);
            runtime.block_on(share_core(options.is_standalone && host.is_none(), &threads, tasks.run_until(serving)))
        };
        // No task runs after this point, so a failed node acknowledges nothing while it is closed.
        if let Err(error) = &stopped
            && let Some(replica) = instance.as_ref().and_then(|instance| instance.replica()).filter(|_| host.is_none())
        {
            cairn_cluster::report_failure(&replica, &crate::with_real_paths(&error.to_string()));
        }
        if leaks(&stopped) {
            std::mem::forget((instance, tasks, runtime));
        } else {
            // Destructors of sessions may use timers or spawn tasks.
            let entered = runtime.enter();
            let local = tasks.enter();
            instance.into_iter().for_each(|instance| instance.close());
            drop(local);
            drop(tasks);
            drop(entered);
            drop(runtime);
        }
        stopped
    };
    let stopped = stacker::grow(CORE_STACK_BYTES, || match options.leak_on_stop && host.is_none() {
        true => primary_core(),
        false => threads.enter(primary_core),
    });
    let stopped = stopped.map_err(Error::with_real_paths);
    if host.is_none() {
        crate::engine_trace::finish(&resources.recorder());
    }
    if let Some(log) = resources.login_services().audit.filter(|_| host.is_none()) {
        log.close(&stopped.as_ref().map_or_else(Error::to_string, |stop| format!("{stop:?}").to_lowercase()));
    }
    resources.hold_location(location);
    let closed = resources.release(&threads, socket_file, leaks(&stopped));
    stopped.and_then(|stop| closed.map(|()| stop))
}

/// Performs steps 2 to 5. Stores the instance in `opened`, so that the caller can close it after any failure.
async fn serve(
    host: Option<&Host>,
    options: &Options,
    location: &mut Location,
    resources: &Resources,
    opened: &mut Option<Rc<Instance>>,
    admin: Option<UnixListener>,
    frontend: Frontend,
) -> Result<Stop, Error> {
    let mut engines = Engines::new(options);
    if let Some(host) = host {
        engines.options.clone_from(&host.engine_options);
    }
    let planned = Planned::of(&options.config, location)?;
    // The front end may have chosen another port, which SHOW must report.
    let mut config = options.config.clone();
    config.pg_listen = options.client_address.unwrap_or(config.pg_listen);
    let address = options.client_address.map(|address| address.to_string()).unwrap_or_default();
    let opening =
        Instance::open(config, &engines, location, address, planned.shards.clone(), options.plugins.clone(), resources);
    let (instance, mut inputs) = match host {
        None => opening.await?,
        // A new member may be waiting for its group.
        Some(host) => tokio::select! {
            open = opening => open?,
            () = host.stopped() => return Ok(Stop::Requested),
        },
    };
    *opened = Some(instance.clone());

    let mut tasks = JoinSet::new();
    let shards_default_tier = planned.shards_default_tier && engines.baked.is_none();
    let nodes = Rc::new(NestedNodes::new(options, location.path().to_owned(), resources));
    let (clients, mut shard_failure): (Clients, LocalFuture<Error>) = match instance.local_primary() {
        Some(primary) if host.is_some() => {
            (instance.start_serving_host(primary, &mut inputs, &mut tasks)?, Box::pin(std::future::pending()))
        }
        _ => instance.start_serving(planned, (&engines, &nodes), &mut tasks).await?,
    };
    if let Some(replica) = instance.replica().filter(|_| host.is_none()) {
        shard_failure = Box::pin(HostedMembers::run(nodes.clone(), replica, clients.statistics().clone()));
    }
    let supervisor = inputs.supervisor.take();
    let failure = instance.start_background(inputs, &mut tasks);
    if let Some(primary) = instance.local_primary().filter(|_| shards_default_tier) {
        primary.core.define_tier(cairn_config::DEFAULT_SHARDS, 1, Some(false)).await.map_err(Error::OpenDatabase)?;
        let dirty_bytes = resources.dirty_bytes();
        dirty_bytes.mark_dumped(dirty_bytes.committed());
    }
    let (node, inbox) = Handle::channel();
    resources.subscriptions().attach(move || node.connect_admin().map_err(|error| error.to_string()));
    let attached = AttachedSessions::default();
    let admin = admin_socket::accept(admin, clients.clone(), options.is_standalone.then(|| attached.clone()));
    let (served, host_stop) = (instance.clone(), host.map(Host::stopped));
    let stopped = tokio::task::spawn_local(async move {
        let host_stop = async move {
            match host_stop {
                Some(stopped) => stopped.await,
                None => std::future::pending().await,
            }
        };
        let restart = async move {
            match supervisor {
                Some(supervisor) => supervisor.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            error = failure => Err(error),
            error = shard_failure => Err(error),
            () = host_stop => Ok(Stop::Requested),
            served = inbox.serve_until(clients.clone(), frontend(served, clients)) => {
                served.map(|()| Stop::Requested).map_err(Error::Frontend)
            }
            failed = admin => failed.map(|never| match never {}),
            needed = restart => needed.map(|RestartNeeded| Stop::Restart).map_err(Error::from),
        }
    });
    let stop = join(stopped).await.inspect_err(|reason| match reason {
        // The cluster moves hosted members by expelling them, and their host needs no repair.
        Error::Cluster(refusal) if host.is_some() && is_expelled(refusal) => {}
        _ => tracing::error!(%reason, "stopping after an error"),
    })?;
    match stop {
        Stop::Requested => {
            attached.hand_over().await;
            instance.stop().await?;
            instance.stop_nested(&nodes).await?;
            tracing::info!("stopped");
        }
        Stop::Restart => {
            tracing::info!("restarting to install a snapshot");
            instance.stop_nested(&nodes).await?;
        }
    }
    Ok(stop)
}

/// Awaits a task from the future that `block_on` runs. That future is polled in every iteration of the core's event
/// loop, always with the same waker, so after the first poll it only checks whether the task has finished.
async fn join(mut task: JoinHandle<Result<Stop, Error>>) -> Result<Stop, Error> {
    let mut has_waker = false;
    let joined = std::future::poll_fn(|context| match has_waker && !task.is_finished() {
        true => Poll::Pending,
        false => {
            has_waker = true;
            Pin::new(&mut task).poll(context)
        }
    });
    joined.await?
}
