//! Other clusters that keep tiers of this one's tables.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use cairn_config::Config;
use cairn_sql_session::{Core, FarTier, Line, LocalFuture};
use cairn_sql_types::SqlError;

use crate::beat::Beat;
use crate::cluster::{Branches, Sought};
use crate::shards::Shards;

/// The tiers that a configuration names. `hot/1=...`, `hot/2=...`: several clusters keep tier `hot`. Those that join by themselves are not
/// known yet.
pub(crate) fn of(config: &Config) -> Vec<FarTier> {
    let keeps_rows = |name: &str| config.own_tiers.iter().any(|tier| tier.name == name && tier.keeps_rows);
    let own = |(name, _): (&str, u32)| FarTier { keeps_rows: keeps_rows(name), ..FarTier::named(name) };
    let mut tiers: Vec<FarTier> = config.other_tiers().map(own).collect();
    for (set, _) in &config.tiers {
        let name = set.split_once('/').map_or(set.as_str(), |(name, _)| name);
        let set: (Arc<str>, u32) = (set.as_str().into(), config.weight_of(set));
        let tier = FarTier::among(&mut tiers, name);
        if !tier.clusters.contains(&set) {
            tier.clusters.push(set);
        }
    }
    tiers
}

/// Rows that move to other clusters in one transaction, for each table and cluster.
pub(crate) const ROWS_MOVED: usize = 500;

/// How often it is looked whether there is something to do.
const LOOK: Duration = Duration::from_secs(2);

/// Where they are.
pub(crate) struct Tiers {
    /// Names and addresses that the configuration has.
    known: Vec<(String, String)>,
    /// Those of these names that have any weight. The others may have been given up.
    weighty: Vec<String>,
    /// The database, while it is written here.
    core: RefCell<Weak<Core>>,
    way: Option<Rc<Branches>>,
    /// Those of the server's own cores.
    pub(crate) shards: Shards,
}

impl Tiers {
    /// As the configuration says.
    pub(crate) fn of(config: &Config, shards: Shards) -> Result<Rc<Self>, String> {
        Self::new(config, shards, !config.tiers.is_empty() || config.wants_cluster())
    }

    /// For an instance of a cluster, whose catalog may have tiers that its configuration does not name.
    pub(crate) fn of_cluster(config: &Config) -> Result<Rc<Self>, String> {
        Self::new(config, Shards::default(), true)
    }

    fn new(config: &Config, shards: Shards, has_peers: bool) -> Result<Rc<Self>, String> {
        let known = config.tiers.clone();
        let way = if has_peers { Some(Rc::new(Branches::new(config)?)) } else { None };
        let weighty = known.iter().map(|(name, _)| name.clone()).filter(|name| config.weight_of(name) > 0).collect();
        Ok(Rc::new(Self { known, weighty, core: RefCell::default(), way, shards }))
    }

    /// All clusters that keep tiers, and where their instances are.
    pub(crate) fn addresses(&self, core: &Core) -> BTreeMap<String, Vec<String>> {
        let mut all: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (name, address) in &self.known {
            all.entry(name.clone()).or_default().push(address.clone());
        }
        for set in core.replica_sets().iter() {
            all.insert(set.name(), set.addresses());
        }
        all
    }

    /// The way there.
    pub(crate) fn way(&self) -> Option<&Rc<Branches>> {
        self.way.as_ref()
    }

    /// A connection to whoever leads a cluster. Where the configuration does not know it, it has instances at these addresses.
    pub(crate) fn reach(&self, cluster: &str, formed: Vec<String>) -> LocalFuture<Result<Box<dyn Line>, String>> {
        if let Some(line) = self.shards.reach(cluster) {
            return Box::pin(std::future::ready(line));
        }
        let known = self.known.iter().filter(|(name, _)| name == cluster).map(|(_, address)| address.clone());
        let addresses: Vec<String> = known.chain(formed).collect();
        let (way, has_tables) = (self.way.clone(), self.has_tables(cluster));
        let sought = Sought { cluster: cluster.to_owned(), addresses, has_tables: has_tables() };
        Box::pin(async move {
            let way = way.ok_or("nobody knows it")?;
            let line = match way.clone().reach(sought.clone()).await {
                // The last one has just been dropped.
                Err(_) if sought.has_tables && !has_tables() => way.reach(Sought { has_tables: false, ..sought }).await,
                reached => reached,
            };
            Ok(Box::new(line?) as Box<dyn Line>)
        })
    }

    /// Says at any time whether a cluster of the configuration has to have tables. Replica sets are not founded twice in the first place.
    fn has_tables(&self, cluster: &str) -> impl Fn() -> bool + use<> {
        let (core, name) = (self.core.borrow().clone(), self.weighty.iter().find(|name| *name == cluster).cloned());
        move || core.upgrade().zip(name.as_ref()).is_some_and(|(core, name)| core.is_used(name))
    }
}

/// Does what nobody waits for, as long as this core works: tells clusters what they have not heard, and moves rows to where they belong.
pub(crate) fn look_after(tiers: &Tiers, core: &Rc<Core>) -> Result<(), String> {
    tiers.core.replace(Rc::downgrade(core));
    let reported = Rc::new(RefCell::new(BTreeMap::new()));
    let unsettled = "transactions over several tiers are not settled; trying again";
    repeat(core, unsettled, reported.clone(), async |core| core.settle_tiers().await)?;
    let misplaced = "some rows do not get to where they belong; trying again";
    repeat(core, misplaced, reported, async |core| core.balance_tiers().await)
}

/// Runs `work` periodically. `reported` holds each task's current error, so that a common cause is logged once.
fn repeat(
    core: &Rc<Core>,
    trouble: &'static str,
    reported: Rc<RefCell<BTreeMap<&'static str, String>>>,
    work: impl AsyncFn(&Rc<Core>) -> Result<(), SqlError> + 'static,
) -> Result<(), String> {
    let core = Rc::downgrade(core);
    let beat = Beat::start(LOOK, || {}).map_err(|error| format!("cannot start a thread for other tiers: {error}"))?;
    tokio::task::spawn_local(async move {
        loop {
            beat.next().await;
            let Some(core) = core.upgrade().filter(|core| !core.has_failed()) else { return };
            let has_others = core.has_far_tiers() || !core.replica_sets().is_empty();
            let done = if has_others { work(&core).await } else { Ok(()) };
            let reason = done.err().map(|error| error.fields().message.clone()).unwrap_or_default();
            if !reason.is_empty() && !reported.borrow().values().any(|known| *known == reason) {
                tracing::warn!(%reason, "{trouble}");
            }
            reported.borrow_mut().insert(trouble, reason);
        }
    });
    Ok(())
}
