//! The services of one instance. The agent outlives changes of leader, and follows the coordinator that connected last.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_plugin::messages::{Event, Reply, Rpc};
use cairn_plugin::{HttpRequest, HttpResponse, Instance, ServiceEvent, Value};
use cairn_sql_exec::core::LocalFuture;
use cairn_sql_exec::core::replica_sets::PeerConnection;
use cairn_sql_types::SqlError;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::call_chains::Depth;
use crate::error::{Result, about, error, link_lost};
use crate::link::{Channel, Link};
use crate::local::LocalCoordinator;
use crate::programs::Program;
use crate::protocol::{Answer, Assignment, Invocation, Message, RemoteError, Report, ServiceReport, unexpected};
use crate::remote_transaction::RemoteTransaction;
use crate::routines::check_depth;
use crate::runner::{Loaded, Runner, timed_out};
use crate::supervision::{Conditions, State, Supervisor};
use crate::usage::{ServiceId, lock};
use crate::version::{Deployment, VersionId};
use crate::{Plugins, SharedPlugins, store};

/// The number of a service's requests and jobs that run at once. Others wait.
const CALLS_MAX: usize = 32;
/// How long a handler waits for a new leader.
const LEADER_WAIT: Duration = Duration::from_secs(10);
/// How long a request waits for the first link. A coordinator that has plugins connects within a second.
const FIRST_LINK_WAIT: Duration = Duration::from_secs(2);
/// How long a shutdown waits for the services' stop handlers.
const STOP_WAIT: Duration = Duration::from_secs(2);

/// Runs the services that the coordinator assigns to this instance.
pub struct Agent {
    pub(crate) runner: Runner,
    link: watch::Sender<Option<Rc<Link>>>,
    /// Whether the link is to this instance itself, as the catalog leader.
    is_on_leader: Cell<bool>,
    pub(crate) local: OnceCell<LocalCoordinator>,
    this: Weak<Self>,
    services: RefCell<BTreeMap<ServiceId, Service>>,
    is_stopping: Cell<bool>,
}

struct Service {
    deployment: Rc<Deployment>,
    supervisor: Supervisor,
    is_enabled: bool,
    is_busy: bool,
    /// Whether its transactions begin on the catalog leader, because one could not be replayed there.
    needs_leader: bool,
    error: Option<SqlError>,
    calls: Rc<Semaphore>,
}

impl Agent {
    /// Creates the agent of an instance. Without `has_network`, plugins cannot send HTTP requests.
    pub fn new(plugins: Plugins, name: String, tier: String, has_network: bool) -> Rc<Self> {
        let shared = SharedPlugins::new(plugins, Instance { name, tier, is_leader: false });
        Self::with_runner(Runner::new(shared, has_network))
    }

    /// Returns what other threads need to run functions and triggers.
    #[doc(hidden)]
    pub fn shared(&self) -> Arc<SharedPlugins> {
        self.runner.shared.clone()
    }

    pub(crate) fn with_runner(runner: Runner) -> Rc<Self> {
        Rc::new_cyclic(|this| Self {
            runner,
            is_on_leader: Cell::new(false),
            local: OnceCell::new(),
            this: this.clone(),
            link: watch::Sender::new(None),
            services: RefCell::default(),
            is_stopping: Cell::new(false),
        })
    }

    /// Serves a coordinator on an authenticated connection.
    pub fn accept(self: &Rc<Self>, stream: Box<dyn PeerConnection>) {
        self.attach(Channel::over(stream), false);
    }

    pub(crate) fn attach(self: &Rc<Self>, channel: Channel, is_on_leader: bool) {
        self.is_on_leader.set(is_on_leader);
        let agent = self.clone();
        let link = Link::start(channel, move |message| {
            let agent = agent.clone();
            Box::pin(async move {
                match message {
                    Message::Assign(assignment) => Ok(Answer::Report(agent.assign(assignment))),
                    Message::Invoke(invocation) => agent.invoke(invocation).await.map(Answer::Reply),
                    _ => unexpected(),
                }
            })
        });
        if let Some(previous) = self.link.send_replace(Some(link)) {
            previous.close();
        }
    }

    /// Serves the remote procedure calls of another instance on an authenticated connection.
    #[doc(hidden)]
    pub fn accept_calls(self: &Rc<Self>, stream: Box<dyn PeerConnection>) {
        let agent = self.clone();
        Link::start(Channel::over(stream), move |message| {
            let agent = agent.clone();
            Box::pin(async move {
                let Message::Rpc(caller, rpc, depth) = message else { return unexpected() };
                let reply = agent.call_own_service(&caller, &rpc, depth).await;
                reply.map(|reply| Answer::Reply(reply.unwrap_or(Reply::Nothing)))
            })
        });
    }

    /// Returns the instance's own coordinator, if it can spare a message to the catalog leader.
    pub(crate) fn local_coordinator(&self) -> Option<&LocalCoordinator> {
        self.local.get().filter(|local| !self.is_on_leader.get() && local.is_usable())
    }

    /// Makes a remote procedure call: directly if possible, and otherwise through the catalog leader.
    pub(crate) fn call(self: Rc<Self>, caller: VersionId, rpc: Rpc, depth: Depth) -> LocalFuture<Result<Reply>> {
        // As a task, a nested call adds nothing to its caller's stack.
        let task = tokio::task::spawn_local(async move {
            if let Some(local) = self.local_coordinator().filter(|_| !depth.has_caller_in_chain()) {
                check_depth(&caller, depth)?;
                if let Some(reply) = self.call_own_service(&caller, &rpc, depth).await? {
                    return Ok(reply);
                }
                if let Some(reply) = local.call_peer(&caller, &rpc, depth).await? {
                    return Ok(reply);
                }
            }
            self.open_link().await?.call(Message::Rpc(caller, rpc, depth)).await
        });
        Box::pin(async move { task.await.map_err(|_| link_lost())? })
    }

    /// Runs a remote procedure if this instance is a target and runs the service.
    async fn call_own_service(&self, caller: &VersionId, rpc: &Rpc, depth: Depth) -> Result<Option<Reply>> {
        let serves = |((version, name), service): &(&ServiceId, &Service)| {
            service.is_ready()
                && (version.database, &version.name, name) == (caller.database, &caller.name, &rpc.service)
        };
        let service = self.services.borrow().iter().find(serves).map(|(id, _)| id.clone());
        let Some((service, local)) = service.zip(self.local_coordinator()) else { return Ok(None) };
        if !local.is_target(&lock(&self.runner.shared.instance).name, caller, &rpc.target)? {
            return Ok(None);
        }
        let (handler, event) = (rpc.method.clone(), Event::Rpc(rpc.payload.clone()));
        let reply = self.invoke(Invocation { service, handler, event, depth, claim: None }).await?;
        // An empty reply would offer the call to the next instance.
        Ok(Some(if matches!(reply, Reply::Nothing) { Reply::Value(Value::Null) } else { reply }))
    }

    pub(crate) async fn open_link(&self) -> Result<Rc<Link>> {
        let mut links = self.link.subscribe();
        let wait = if links.borrow().is_some() { LEADER_WAIT } else { FIRST_LINK_WAIT };
        let found = timeout(wait, links.wait_for(|link| link.as_ref().is_some_and(|link| link.is_open()))).await;
        found.ok().and_then(|link| link.ok()?.clone()).ok_or_else(link_lost)
    }

    /// Serves an HTTP request for a plugin, here or on an instance that runs its service. Returns `None` if no enabled
    /// plugin has the route. A cluster member that has had no link cannot know that.
    pub async fn serve_http(
        &self,
        plugin: &str,
        request: HttpRequest,
        is_member: bool,
    ) -> Result<Option<HttpResponse>> {
        self.serve_http_future(plugin, request, is_member).await
    }

    #[inline(never)]
    fn serve_http_future<'a>(
        &'a self,
        plugin: &'a str,
        request: HttpRequest,
        is_member: bool,
    ) -> Pin<Box<dyn Future<Output = Result<Option<HttpResponse>>> + 'a>> {
        Box::pin(async move {
            let serves = |((version, name), service): &(&ServiceId, &Service)| {
                service.is_ready() && version.name == plugin && service.deployment.route(request.path()) == Some(name)
            };
            let local = self.services.borrow().iter().find(serves).map(|(id, _)| id.clone());
            let reply = match local {
                Some(service) => self.invoke(Invocation::of(service, Event::Http(request))).await?,
                None => {
                    let link = match self.open_link().await {
                        Err(_) if !is_member => return Ok(None),
                        Err(_) if self.link.borrow().is_none() => {
                            return Err(error(
                                b"57P03",
                                "the cluster has no plugins, or its leader has not reached this instance",
                            ));
                        }
                        link => link?,
                    };
                    link.call(Message::Http(plugin.to_owned(), request)).await?
                }
            };
            Ok(if let Reply::Http(response) = reply { Some(response) } else { None })
        })
    }

    /// Stops the services, and closes the link so that their transactions end.
    pub async fn stop(self: &Rc<Self>) {
        self.is_stopping.set(true);
        let deadline = Instant::now() + STOP_WAIT;
        while !self.services.borrow().is_empty() && Instant::now() < deadline {
            self.supervise(&Assignment::default());
            sleep(Duration::from_millis(2)).await;
        }
        self.link.borrow().iter().for_each(|link| link.close());
        self.local.get().iter().for_each(|local| local.link.close());
    }

    fn assign(self: &Rc<Self>, assignment: Assignment) -> Report {
        if self.is_stopping.get() {
            return Report::default();
        }
        for deployment in self.runner.shared.assign(&assignment) {
            let agent = self.clone();
            tokio::task::spawn_local(async move {
                agent.runner.shared.set_program(&deployment.id, agent.compile(&deployment).await.ok());
            });
        }
        self.supervise(&assignment);
        let services = self.services.borrow();
        let exists =
            |id: &_| assignment.deployments.iter().any(|own| own.id == *id) || services.keys().any(|own| own.0 == *id);
        self.runner.programs.retain(exists);
        self.runner.usage.retain(exists);
        let report = |own: &Service| ServiceReport {
            state: own.supervisor.state(),
            is_busy: own.is_busy,
            error: own.error.clone().map(RemoteError::from),
        };
        Report {
            services: services.iter().map(|(id, own)| (id.clone(), report(own))).collect(),
            usage: self.runner.usage.snapshot(),
        }
    }

    /// Starts the next life cycle handler of each service that differs from the assignment.
    fn supervise(self: &Rc<Self>, assignment: &Assignment) {
        let mut services = self.services.borrow_mut();
        for id in assignment.services.keys().filter(|id| !id.1.is_empty()) {
            if let Some(deployment) = assignment.deployments.iter().find(|own| own.id == id.0).cloned().map(Rc::new) {
                services
                    .entry(id.clone())
                    .and_modify(|own| own.deployment = deployment.clone())
                    .or_insert_with(|| Service::new(deployment));
            }
        }
        services.retain(|id, service| {
            service.is_enabled = assignment.services.get(id) == Some(&true);
            if assignment.restart.as_ref() == Some(&id.0) {
                service.supervisor.forget_failures();
            }
            let config = service.deployment.config.get(&id.1).filter(|_| assignment.services.contains_key(id));
            let wanted =
                config.map(|config| Conditions { config: config.clone(), leaders: assignment.leaders.clone() });
            if let Some(event) =
                service.supervisor.next_event(wanted.as_ref(), Instant::now()).filter(|_| !service.is_busy)
            {
                service.is_busy = true;
                tokio::task::spawn_local(self.clone().notify(id.clone(), event, wanted.clone()));
            }
            service.is_busy || wanted.is_some()
        });
    }

    async fn notify(self: Rc<Self>, id: ServiceId, event: ServiceEvent, wanted: Option<Conditions>) {
        let Some((deployment, calls)) = self.find(&id) else { return };
        let message = match event {
            ServiceEvent::Start => Event::Start,
            ServiceEvent::ConfigChanged => Event::ConfigChanged,
            ServiceEvent::LeaderChanged => Event::LeaderChanged,
            ServiceEvent::Stop => {
                // Let the running calls end first.
                drop(calls.acquire_many(CALLS_MAX as u32).await);
                Event::Stop
            }
        };
        let result = self.run(deployment, Invocation::of(id.clone(), message)).await;
        let mut services = self.services.borrow_mut();
        let Some(service) = services.get_mut(&id) else { return };
        match &result {
            Ok(_) => service.supervisor.succeed(event, wanted),
            Err(error) => {
                tracing::warn!(service = id.1, ?event, error = error.fields().message, "a plugin's service has failed");
                service.supervisor.fail(Instant::now());
            }
        }
        (service.is_busy, service.error) = (false, result.err());
    }

    fn find(&self, id: &ServiceId) -> Option<(Rc<Deployment>, Rc<Semaphore>)> {
        self.services.borrow().get(id).map(|service| (service.deployment.clone(), service.calls.clone()))
    }

    /// Runs a request, a job or a remote procedure.
    async fn invoke(&self, invocation: Invocation) -> Result<Reply> {
        let (deployment, calls) = self.find(&invocation.service).ok_or_else(|| not_running(&invocation.service))?;
        // The caller of a remote procedure may hold the last permit.
        let permits = u32::from(invocation.depth.level() == 0);
        let _permit =
            timeout(deployment.timeout, calls.acquire_many(permits)).await.map_err(|_| timed_out(&deployment))?;
        self.run(deployment, invocation).await
    }

    /// Returns the code of a version, which it first reads from the primary leader.
    async fn compile(self: &Rc<Self>, deployment: &Deployment) -> Result<Program> {
        let (reader, id) = (self.clone(), deployment.id.clone());
        let read_piece = async move |path: &String, piece| match reader
            .open_link()
            .await?
            .call(Message::ReadPiece(id.clone(), path.clone(), piece))
            .await?
        {
            Reply::Value(Value::Bytes(bytes)) => Ok(bytes),
            _ => unexpected(),
        };
        let read = |path| async move { store::join_pieces(async |piece| read_piece(&path, piece).await).await };
        self.runner.programs.of_plugin(deployment, read).await
    }

    /// Runs a handler in a transaction of its own, and again after a conflict or a change of leader.
    async fn run(&self, deployment: Rc<Deployment>, invocation: Invocation) -> Result<Reply> {
        let usage = self.runner.usage.of(&deployment.id, &invocation.service.1);
        if self.local_coordinator().is_none() {
            // An instance without a catalog lease or a link could not learn that its service was disabled.
            self.open_link().await?;
        }
        let agent = self.this.upgrade().expect("the agent is running");
        let plugin = Loaded { program: agent.compile(&deployment).await?, deployment, usage };
        let (deadline, mut pause) = (Instant::now() + plugin.deployment.timeout, Duration::from_millis(1));
        let error = loop {
            let may_run_locally = !invocation.depth.has_caller_in_chain()
                && self.services.borrow().get(&invocation.service).is_some_and(|own| !own.needs_leader);
            let mut transaction = RemoteTransaction::new(
                &agent,
                &plugin.deployment,
                invocation.depth.nested(),
                deadline,
                may_run_locally,
            );
            let done = transaction.run(&plugin, &invocation).await;
            if let Some(service) = self.services.borrow_mut().get_mut(&invocation.service) {
                service.needs_leader |= transaction.needs_leader;
            }
            match done {
                Ok(reply) => return Ok(reply),
                Err(_) if transaction.may_repeat() && Instant::now() + pause < deadline => drop(transaction),
                Err(error) => break about(&plugin.deployment.id, error),
            }
            sleep(pause.mul_f64(rand::random())).await;
            pause = (pause * 2).min(Duration::from_millis(200));
        };
        lock(&plugin.usage).last_error = Some(error.fields().message.clone());
        Err(error)
    }
}

impl Service {
    fn new(deployment: Rc<Deployment>) -> Self {
        let calls = Rc::new(Semaphore::new(CALLS_MAX));
        Self {
            deployment,
            supervisor: Supervisor::default(),
            is_enabled: false,
            is_busy: false,
            needs_leader: false,
            error: None,
            calls,
        }
    }

    fn is_ready(&self) -> bool {
        self.is_enabled && self.supervisor.state() == State::Running
    }
}

/// Returns 57P03. The handler has not run.
pub(crate) fn not_running((version, service): &ServiceId) -> SqlError {
    error(b"57P03", format!("service \"{service}\" of {version} is not running on a suitable instance"))
        .hint("Add the service to a tier, and check cairn_plugin.status.")
}
