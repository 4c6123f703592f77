//! An instance's copy of the enabled versions. With it, a core that has only a cached catalog runs functions and
//! triggers without a hand-over.
//!
//! A hand-over repeats the statement, so such a core runs only code whose effects a rollback undoes. It hands over for a
//! linked plugin, and before an HTTP request or a remote procedure call.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use cairn_plugin::Instance;
use cairn_plugin::runtime::Code;
use cairn_sql_exec::core::LocalFuture;
use cairn_sql_exec::core::replica_sets::PeerConnection;
use tokio::sync::Semaphore;

use crate::coordinator::ANSWER_TIMEOUT;
use crate::programs::Program;
use crate::protocol::Assignment;
use crate::runner::{Loaded, Runner};
use crate::usage::lock;
use crate::version::{Deployment, VersionId};
use crate::{Agent, Cluster, Coordinator, Plugins};

/// The state that all cores of an instance share.
#[doc(hidden)]
pub struct SharedPlugins {
    pub(crate) plugins: Plugins,
    pub(crate) instance: Mutex<Instance>,
    /// Bounds the threads on which handlers compute, so that a processor remains for the primary core.
    pub(crate) threads: Semaphore,
    enabled: Mutex<BTreeMap<VersionId, EnabledVersion>>,
}

struct EnabledVersion {
    deployment: Deployment,
    code: CodeState,
    /// The primary leader does not wait longer for this instance when it changes the version.
    expires: Instant,
}

/// An instance compiles a version only after one of its sessions has called it.
enum CodeState {
    Unused,
    Wanted,
    Compiling,
    Ready(Arc<dyn Code>),
}

impl SharedPlugins {
    pub(crate) fn new(plugins: Plugins, instance: Instance) -> Arc<Self> {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let threads = Semaphore::new(processors.div_ceil(2));
        Arc::new(Self { plugins, instance: Mutex::new(instance), threads, enabled: Mutex::default() })
    }

    /// Creates the plugins of a per-core shard's coordinator, on that shard's thread.
    pub fn open_on_shard(self: Arc<Self>) -> Rc<Coordinator> {
        Coordinator::new(Agent::with_runner(Runner::new(self, false)), Rc::new(NoCluster))
    }

    /// Replaces the enabled versions. Returns those that the caller must compile and pass to [`Self::set_program`].
    pub(crate) fn assign(&self, assignment: &Assignment) -> Vec<Deployment> {
        lock(&self.instance).clone_from(&assignment.instance);
        let (mut enabled, expires) = (lock(&self.enabled), Instant::now() + ANSWER_TIMEOUT);
        let (mut previous, mut wanted) = (std::mem::take(&mut *enabled), Vec::new());
        let is_enabled = |own: &&Deployment| assignment.services.contains_key(&(own.id.clone(), String::new()));
        for deployment in assignment.deployments.iter().filter(|own| own.component.is_some()).filter(is_enabled) {
            let mut code = previous.remove(&deployment.id).map_or(CodeState::Unused, |known| known.code);
            if matches!(code, CodeState::Wanted) {
                code = CodeState::Compiling;
                wanted.push(deployment.clone());
            }
            enabled.insert(deployment.id.clone(), EnabledVersion { deployment: deployment.clone(), code, expires });
        }
        wanted
    }

    /// Stores the result of a compilation. After a failure, the next call asks for another.
    pub(crate) fn set_program(&self, id: &VersionId, program: Option<Program>) {
        if let Some(version) = lock(&self.enabled).get_mut(id) {
            version.code =
                if let Some(Program::Sandboxed(code)) = program { CodeState::Ready(code) } else { CodeState::Unused };
        }
    }

    /// Returns the enabled version of a plugin, if it is known and compiled.
    pub(crate) fn find_enabled(&self, database: u32, name: &str) -> Option<Loaded> {
        let mut enabled = lock(&self.enabled);
        let (id, version) = enabled.iter_mut().find(|(id, _)| id.database == database && id.name == name)?;
        if matches!(version.code, CodeState::Unused) {
            version.code = CodeState::Wanted;
        }
        let CodeState::Ready(code) = &version.code else { return None };
        (Instant::now() < version.expires).then(|| Loaded {
            deployment: Rc::new(version.deployment.clone()),
            program: Program::Sandboxed(code.clone()),
            usage: self.plugins.usage.of(id, ""),
        })
    }
}

/// The cluster as a per-core shard's coordinator sees it, which never places services.
struct NoCluster;

impl Cluster for NoCluster {
    fn connect(&self, _: &str) -> LocalFuture<Option<Box<dyn PeerConnection>>> {
        Box::pin(std::future::ready(None))
    }

    fn confirm_lease(&self) -> LocalFuture<bool> {
        Box::pin(std::future::ready(false))
    }
}
