//! Scheduled jobs. A run starts only after the previous one has ended, and missed times are merged into one run.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use cairn_plugin::messages::Event;
use cairn_sql_catalog::Oid;
use cairn_sql_exec::core::Core;
use cairn_sql_plpgsql::spi;
use cairn_sql_types::Datum;
use rand::seq::IteratorRandom;

use crate::call_chains::{CallChains, Depth};
use crate::coordinator::Placement;
use crate::error::Result;
use crate::link::Link;
use crate::manifest::{Job, Scope};
use crate::protocol::{Claim, Invocation, Message};
use crate::store;
use crate::usage::ServiceId;

/// The next time of a job, in seconds since 1970. It is `None` while the job runs.
type Timer = Rc<Cell<Option<i64>>>;

#[derive(Default)]
pub(crate) struct Scheduler {
    /// By plugin, job, schedule and instance. The instance is empty for a cluster-wide job.
    timers: RefCell<BTreeMap<[String; 4], Timer>>,
}

impl Scheduler {
    pub(crate) async fn start_due_jobs(
        &self,
        core: &Rc<Core>,
        chains: &CallChains,
        placement: &Placement,
    ) -> Result<()> {
        let (now, mut timers) = (chrono::Utc::now().timestamp(), BTreeMap::new());
        for version in &placement.enabled {
            for (service, job) in
                version.manifest.services.iter().flat_map(|own| own.jobs.iter().map(move |job| (own, job)))
            {
                let service = (version.id.clone(), service.name.clone());
                let links =
                    placement.members.iter().map(|member| (member.instance.name.as_str(), member.running(&service)));
                let targets = match job.scope {
                    Scope::Cluster => vec![("", links.filter_map(|(_, link)| link).choose(&mut rand::rng()))],
                    Scope::Instance => links.collect(),
                };
                for (instance, link) in targets {
                    let key = [&version.id.name, &job.name, &job.schedule, instance].map(str::to_owned);
                    let known = self.timers.borrow().get(&key).cloned();
                    let timer = match known {
                        Some(timer) => timer,
                        None => Rc::new(Cell::new(Some(
                            job.next_after(last_run(core, &service, job).await?.unwrap_or(now))?,
                        ))),
                    };
                    if let Some((link, due)) = link.zip(timer.get().filter(|due| *due <= now)) {
                        timer.set(None);
                        let depth = chains.numbered(Depth::default());
                        tokio::task::spawn_local(run(
                            link.clone(),
                            service.clone(),
                            job.clone(),
                            due,
                            depth,
                            timer.clone(),
                        ));
                    }
                    timers.insert(key, timer);
                }
            }
        }
        self.timers.replace(timers);
        Ok(())
    }
}

async fn last_run(core: &Rc<Core>, (version, _): &ServiceId, job: &Job) -> Result<Option<i64>> {
    let sql =
        "SELECT floor(extract(epoch FROM last_run))::bigint FROM cairn_plugin.jobs WHERE plugin = $1 AND job = $2";
    let params = [version.name.as_str(), &job.name].map(Datum::text);
    let rows = spi::autocommit(&mut *store::open_admin(core, Oid(version.database))?, sql, &params).await?.rows;
    Ok(if let Some([Datum::Int8(time)]) = rows.first().map(Vec::as_slice) { Some(*time) } else { None })
}

async fn run(link: Rc<Link>, service: ServiceId, job: Job, due: i64, depth: Depth, timer: Timer) {
    let claim = (job.scope == Scope::Cluster).then(|| Claim { job: job.name.clone(), due });
    let result = link
        .call(Message::Invoke(Invocation { service, handler: job.name.clone(), event: Event::Job, depth, claim }))
        .await;
    timer.set(job.next_after(due.max(chrono::Utc::now().timestamp())).ok());
    let Err(error) = result else { return };
    tracing::warn!(job = job.name, error = error.fields().message, "a plugin's job has failed");
    // The instance or the service has stopped. The claim keeps the job from committing twice.
    if job.scope == Scope::Cluster && matches!(error.state().as_str(), "08006" | "40003" | "57P03") {
        timer.set(Some(due));
    }
}
