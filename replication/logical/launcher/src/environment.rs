//! What the workers of a node share across changes of leader: their way into the node, and their metrics.

use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use cairn_client::{Config, Connector, Error, Host};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::cumulative::{Metric, MetricKind};
use cairn_sql_exec::core::Core;
use cairn_subscriber::{Definition, Status, Worker, sql};

type Open = Box<dyn Fn() -> Result<UnixStream, String> + Send + Sync>;

/// The environment of one node.
#[derive(Default)]
pub struct Environment {
    open: OnceLock<Open>,
    workers: Mutex<Vec<Weak<Worker>>>,
}

impl Environment {
    /// Supplies connections to the node that need no password.
    pub fn attach(&self, open: impl Fn() -> Result<UnixStream, String> + Send + Sync + 'static) {
        self.open.get_or_init(|| Box::new(open));
    }

    /// Returns the settings for sessions of a subscription's owner.
    pub(crate) fn local_config(self: &Arc<Self>, core: &Core, database: Oid, definition: &Definition) -> Config {
        let mut config = sql::with_known_settings(Config::new(Host::Connector(self.clone())));
        let owner = core.shared.borrow().role_by_oid(Oid(definition.owner)).map(|role| role.name.clone());
        config.user = owner.unwrap_or_else(|| core.config.owner.clone());
        config.database = Some(core.database_name(database));
        config.parameters.push(("application_name".to_owned(), format!("subscription {}", definition.name)));
        // The owner is a superuser, and the tables belong to any role.
        config.parameters.push(("cairn.run_as_owner".to_owned(), "on".to_owned()));
        config
    }

    pub(crate) fn register(&self, worker: &Arc<Worker>) {
        let mut workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        workers.retain(|worker| worker.strong_count() > 0);
        workers.push(Arc::downgrade(worker));
    }

    /// Returns the metrics of the running workers, labelled `database.subscription`.
    pub fn metrics(&self) -> Vec<Metric> {
        let workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let labelled = |worker: Arc<Worker>| {
            let database = worker.local_config().database.as_deref().unwrap_or_default();
            (format!("{database}.{}", worker.definition().name), worker.report(|status| status.clone()))
        };
        let running = workers.iter().filter_map(Weak::upgrade).filter(|worker| !worker.should_stop());
        let statuses: Vec<(String, Status)> = running.map(labelled).collect();
        let metric = |name: &'static str, help: &'static str, value: fn(&Status) -> Option<u64>| {
            let values = statuses.iter().filter_map(|(label, status)| Some((label.clone(), value(status)?)));
            let kind = if name.ends_with("_total") { MetricKind::Counter } else { MetricKind::Gauge };
            Metric { kind, ..Metric::labelled_gauge(name, help, "subscription", values) }
        };
        let metrics = [
            metric("cairn_subscription_lag", "Log bytes or Kafka messages not yet applied.", |it| it.lag),
            metric("cairn_subscription_failing", "1 if the last attempt failed.", |it| Some(it.error.is_some().into())),
            metric("cairn_subscription_applied_total", "Changes applied.", |it| Some(it.applied)),
            metric("cairn_subscription_rejected_total", "Changes set aside or without a row.", |it| Some(it.rejected)),
            metric("cairn_subscription_errors_total", "Failed attempts.", |it| Some(it.apply_errors + it.copy_errors)),
        ];
        metrics.into_iter().filter(|metric| !metric.samples.is_empty()).collect()
    }
}

impl Connector for Environment {
    fn open(&self) -> cairn_client::Result<UnixStream> {
        let open = self.open.get().ok_or_else(|| Error::new("57P03", "the database system is starting up"))?;
        open().map_err(|reason| Error::new("57P03", reason))
    }
}
