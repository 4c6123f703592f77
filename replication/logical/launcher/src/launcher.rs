//! Keeps one worker thread running for each enabled subscription, while its core leads.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cairn_sql_binder::tree::Utility;
use cairn_sql_catalog::Oid;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::subscriptions::{Notices, SubscriptionHost};
use cairn_sql_parser::subscription::SubscriptionCommand;
use cairn_subscriber::{Definition, Status, Worker};

use crate::drivers::driver_of;
use crate::{Environment, Result, commands, error, store};

/// How often a status is stored if only its times have changed.
const IDLE_STATUS_INTERVAL: Duration = Duration::from_secs(10);
/// A command has usually committed after this time. Otherwise the next regular round sees it.
const COMMIT_TIME: Duration = Duration::from_millis(30);

/// The launcher of one core.
pub struct Launcher {
    pub(crate) environment: Arc<Environment>,
    /// By database and subscription.
    running: RefCell<BTreeMap<(Oid, u32), Rc<Running>>>,
    /// The subscriptions of each database at the last round.
    known: RefCell<BTreeMap<Oid, Vec<u32>>>,
    suspensions: RefCell<Vec<Weak<Suspension>>>,
    is_leading: Cell<bool>,
    is_in_round: Cell<bool>,
}

/// The database and name of a subscription whose worker a command keeps from running.
pub(crate) type Suspension = (Oid, String);

/// A worker thread.
struct Running {
    worker: Arc<Worker>,
    thread: JoinHandle<()>,
    stored: RefCell<Option<(Status, Instant)>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.worker.stop();
    }
}

impl Running {
    async fn store_status(&self, backend: &mut Backend) -> Result<()> {
        let status = self.worker.report(|status| status.clone());
        let is_stored = self.stored.borrow().as_ref().is_some_and(|(stored, at)| {
            let timeless = Status { sent_at: stored.sent_at, received_at: stored.received_at, ..status.clone() };
            timeless == *stored && at.elapsed() < IDLE_STATUS_INTERVAL
        });
        if !is_stored {
            store::write_status(backend, self.worker.definition(), &status).await?;
            self.stored.replace(Some((status, Instant::now())));
        }
        Ok(())
    }
}

impl Launcher {
    /// Creates a launcher that starts nothing before the first call of `maintain`.
    pub fn new(environment: Arc<Environment>) -> Rc<Self> {
        let (running, known, suspensions, is_leading, is_in_round) = Default::default();
        Rc::new(Self { environment, running, known, suspensions, is_leading, is_in_round })
    }

    /// Stops all workers, without waiting for them.
    pub fn stop(&self) {
        self.is_leading.set(false);
        self.running.borrow_mut().clear();
    }

    /// Ends a subscription's worker. No other starts until the result is dropped.
    pub(crate) async fn suspend(&self, database: Oid, name: &str) -> Rc<Suspension> {
        let suspension = Rc::new((database, name.to_owned()));
        self.suspensions.borrow_mut().retain(|other| other.strong_count() > 0);
        self.suspensions.borrow_mut().push(Rc::downgrade(&suspension));
        for running in self.workers_of(database).into_iter().filter(|it| it.worker.definition().name == name) {
            running.worker.stop();
            while !running.thread.is_finished() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
        suspension
    }

    fn is_suspended(&self, database: Oid, name: &str) -> bool {
        self.suspensions.borrow().iter().filter_map(Weak::upgrade).any(|it| it.0 == database && it.1 == name)
    }

    fn workers_of(&self, database: Oid) -> Vec<Rc<Running>> {
        self.running.borrow().range((database, 0)..=(database, u32::MAX)).map(|(_, running)| running.clone()).collect()
    }

    fn start_round(self: Rc<Self>, core: &Rc<Core>, delay: Duration) {
        let core = Rc::downgrade(core);
        tokio::task::spawn_local(async move {
            tokio::time::sleep(delay).await;
            let Some(core) = core.upgrade() else { return };
            if !self.is_leading.get() || self.is_in_round.replace(true) {
                return;
            }
            let databases = store::databases(&core);
            self.running.borrow_mut().retain(|(database, _), _| databases.contains(database));
            for database in databases {
                let round = async |backend: &mut Backend| self.reconcile(backend).await;
                if let Err(error) = store::in_transaction(&core, database, round).await {
                    tracing::warn!(error = %error.fields().message, "cannot launch subscriptions; retrying");
                }
            }
            self.is_in_round.set(false);
        });
    }

    /// Makes the workers of the backend's database match its subscriptions.
    async fn reconcile(&self, backend: &mut Backend) -> Result<()> {
        let (database, definitions) = (backend.database.oid, store::read_all(backend).await?);
        for running in self.workers_of(database) {
            let is_over = running.thread.is_finished() || !definitions.contains(running.worker.definition());
            running.store_status(backend).await?;
            if is_over {
                self.running.borrow_mut().remove(&(database, running.worker.definition().oid));
            }
        }
        let oids: Vec<u32> = definitions.iter().map(|definition| definition.oid).collect();
        for definition in definitions.into_iter().filter(|definition| definition.is_enabled) {
            if !self.running.borrow().contains_key(&(database, definition.oid)) {
                let status = store::read_status(backend, definition.oid).await?;
                self.start_worker(backend, definition, status)?;
            }
        }
        if self.known.borrow().get(&database) != Some(&oids) {
            store::delete_orphans(backend).await?;
            self.known.borrow_mut().insert(database, oids);
        }
        Ok(())
    }

    fn start_worker(&self, backend: &Backend, definition: Definition, status: Status) -> Result<()> {
        if !self.is_leading.get() || self.is_suspended(backend.database.oid, &definition.name) {
            return Ok(());
        }
        let (key, driver) = ((backend.database.oid, definition.oid), driver_of(&definition));
        let local = self.environment.local_config(&backend.core, key.0, &definition);
        let worker = Arc::new(Worker::new(definition, local, status));
        let own = worker.clone();
        let thread = std::thread::Builder::new().name("subscription".to_owned()).spawn(move || own.run(driver));
        let thread = thread.map_err(|cause| error(b"53000", format!("cannot start a thread: {cause}")))?;
        self.environment.register(&worker);
        self.running.borrow_mut().insert(key, Rc::new(Running { worker, thread, stored: RefCell::default() }));
        Ok(())
    }
}

impl SubscriptionHost for Launcher {
    fn execute<'a>(
        self: Rc<Self>,
        backend: &'a mut Backend,
        command: &'a SubscriptionCommand,
        is_alone: bool,
    ) -> BoxFuture<'a, Result<Notices>> {
        Box::pin(async move {
            let done = commands::execute(&self, backend, command, is_alone).await;
            if is_alone {
                self.start_round(&backend.core, COMMIT_TIME);
            }
            done
        })
    }

    fn check_dependents<'a>(&self, backend: &'a Backend, utility: &'a Utility) -> BoxFuture<'a, Result<()>> {
        Box::pin(commands::check_dependents(backend, utility))
    }

    fn maintain(self: Rc<Self>, core: &Rc<Core>) {
        self.is_leading.set(true);
        if !store::databases(core).is_empty() || !self.running.borrow().is_empty() {
            self.start_round(core, Duration::ZERO);
        }
    }
}
