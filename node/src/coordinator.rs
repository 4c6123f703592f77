//! The coordinator of a cluster member. It runs on the primary core's thread whatever the member's Raft role is, with
//! the catalog that the member has leased.

use std::rc::Rc;
use std::sync::Arc;

use cairn_cluster::{Replica, accept_clients};
use cairn_engine_api::Persisted;
use cairn_sql_session::{CatalogSnapshot, Core, Profile, ShardCoordinator};
use cairn_txn::{Engines, NoApplier, Shard, ShardConfig};

use crate::context::{Context, view_of};
use crate::log_driver::NoLog;
use crate::{Error, reception};

/// Opens the coordinator. `replica_set` is the member's own, unless that is the primary one.
pub(crate) fn open(
    context: &Context,
    replica: &Rc<Replica>,
    replica_set: Option<&str>,
    catalog: &Arc<CatalogSnapshot>,
    profile: &Profile,
) -> Result<(), Error> {
    let (config, clock) = (profile.apply_to(context.core_config()), Rc::new(context.storage.clock));
    // The catalog shard's space numbers mean something else in this member's engines.
    let (engines, log) = (Engines::new([]), Box::new(NoLog("a coordinator has no rows to write")));
    let shard =
        Shard::new(ShardConfig::default(), engines, log, Box::new(NoApplier), clock.clone(), Persisted::default());
    let services = context.services(view_of(replica), None);
    let reader = Core::open_reader(config, shard, catalog, context.analytics.clone(), clock, services, rand::random());
    let reader = reader.map_err(Error::OpenDatabase)?;
    let (leading, leased) = (Rc::downgrade(replica), Rc::downgrade(replica));
    let coordinator = ShardCoordinator::of_instance(
        &reader,
        replica_set,
        move || leading.upgrade()?.core(),
        move || leased.upgrade().is_some_and(|replica| replica.has_lease()),
    );
    tokio::task::spawn_local(coordinator.watch_own_shard());
    if let Some(name) = replica_set {
        context.metrics.count_wal_records_in(context.statistics.shard(name));
    }
    let listener = reception::new(&context.config, coordinator.core(), context.accepted.clone(), None)?;
    let endpoint = reception::endpoint(&context.config, listener, None, context.resources.login_services());
    coordinator.core().maintain_plugins();
    accept_clients(replica, endpoint, coordinator);
    Ok(())
}
