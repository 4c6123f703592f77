//! Ordered release of what a node shares between its threads. A directory is unlocked only after all core threads have
//! finished and all engines are closed, so another node never opens files that are still being written.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn_cluster::hosted::HostedRoutes;
use cairn_engine_api::Engine;
use cairn_engine_trace::Recorder;
use cairn_launcher::Environment;
use cairn_sql_analytics::ThreadGroup;
use cairn_sql_session::DirtyBytes;
use cairn_sql_wire::LoginServices;
use cairn_storage::Registered;
use cairn_txn::SharedClock;

use crate::Error;
use crate::admin_socket::SocketFile;
use crate::location::Location;
use crate::metrics::NodeMetrics;

/// How long a stopped node waits for its other threads, such as that of a cancelled analytical query.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The engines and directory of a node, and what it shares with its nested nodes. Each core thread holds a clone
/// until it has finished.
#[derive(Clone)]
pub(crate) struct Resources(Arc<Mutex<Held>>);

#[derive(Default)]
struct Held {
    engines: Vec<Arc<dyn Engine>>,
    locations: Vec<Location>,
    dirty_bytes: Arc<DirtyBytes>,
    login_services: LoginServices,
    metrics: NodeMetrics,
    recorder: Arc<Recorder>,
    shared_clock: Arc<SharedClock>,
    subscriptions: Arc<Environment>,
    hosted_routes: Arc<HostedRoutes>,
}

impl Resources {
    pub(crate) fn new(login_services: LoginServices) -> Self {
        Self(Arc::new(Mutex::new(Held { login_services, ..Held::default() })))
    }

    /// Returns what a hosted arbiter shares with this node.
    pub(crate) fn for_arbiter(&self) -> Self {
        Self(Arc::new(Mutex::new(Held { hosted_routes: self.hosted_routes(), ..Held::default() })))
    }

    /// Returns what a shard of a cluster member shares with it.
    pub(crate) fn for_replicated_shard(&self) -> Self {
        let (login_services, metrics, hosted_routes) = (self.login_services(), self.metrics(), self.hosted_routes());
        let recorder = self.recorder();
        Self(Arc::new(Mutex::new(Held { login_services, metrics, recorder, hosted_routes, ..Held::default() })))
    }

    /// Returns what a shard of a standalone server shares with it.
    pub(crate) fn for_local_shard(&self) -> Self {
        let (dirty_bytes, shared_clock) = (self.dirty_bytes(), self.shared_clock());
        let (metrics, recorder) = (self.metrics(), self.recorder());
        Self(Arc::new(Mutex::new(Held { dirty_bytes, metrics, recorder, shared_clock, ..Held::default() })))
    }

    /// Returns the resources for one run of a nested node, which it releases on its own.
    pub(crate) fn for_one_run(&self) -> Self {
        let Held { dirty_bytes, login_services, metrics, recorder, shared_clock, hosted_routes, .. } = &*self.held();
        Self(Arc::new(Mutex::new(Held {
            dirty_bytes: dirty_bytes.clone(),
            login_services: login_services.clone(),
            metrics: metrics.clone(),
            recorder: recorder.clone(),
            shared_clock: shared_clock.clone(),
            hosted_routes: hosted_routes.clone(),
            ..Held::default()
        })))
    }

    pub(crate) fn recorder(&self) -> Arc<Recorder> {
        self.held().recorder.clone()
    }

    pub(crate) fn hosted_routes(&self) -> Arc<HostedRoutes> {
        self.held().hosted_routes.clone()
    }

    pub(crate) fn login_services(&self) -> LoginServices {
        self.held().login_services.clone()
    }

    pub(crate) fn hold_engines(&self, engines: &[Registered]) {
        self.held().engines.extend(engines.iter().map(|registered| registered.engine.clone()));
    }

    /// Returns the count of unsaved changes, to which all shards of an in-memory node add.
    pub(crate) fn dirty_bytes(&self) -> Arc<DirtyBytes> {
        self.held().dirty_bytes.clone()
    }

    pub(crate) fn shared_clock(&self) -> Arc<SharedClock> {
        self.held().shared_clock.clone()
    }

    pub(crate) fn metrics(&self) -> NodeMetrics {
        self.held().metrics.clone()
    }

    pub(crate) fn subscriptions(&self) -> Arc<Environment> {
        self.held().subscriptions.clone()
    }

    pub(crate) fn hold_location(&self, location: Location) {
        self.held().locations.push(location);
    }

    /// Joins `threads`, waits until no other thread uses the engines, closes them, and unlocks the directories. With
    /// `leak`, only removes the socket and scratch directories, and leaves the rest to the end of the process.
    pub(crate) fn release(self, threads: &ThreadGroup, socket: Option<SocketFile>, leak: bool) -> Result<(), Error> {
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        if !leak && threads.join(deadline) && self.wait_until_unused(deadline) {
            let mut held = self.held();
            held.engines.clear();
            drop(socket);
            held.locations.clear();
            return Ok(());
        }
        self.held().locations.retain(|location| location.data_dir().is_some());
        std::mem::forget(self);
        if leak { Ok(()) } else { Err(Error::StillInUse) }
    }

    fn wait_until_unused(&self, deadline: Instant) -> bool {
        while Arc::strong_count(&self.0) > 1 || self.held().engines.iter().any(|engine| Arc::strong_count(engine) > 1) {
            if Instant::now() >= deadline {
                return false;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        true
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
