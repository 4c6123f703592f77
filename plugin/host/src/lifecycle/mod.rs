//! CREATE, ALTER and DROP PLUGIN. They run in internal sessions, and return once the reachable instances have followed.

mod create;
mod handlers;
mod migrate;

use std::rc::Rc;
use std::time::Instant;

use cairn_plugin::messages::Event;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_parser::plugin::{PluginAction, PluginCommand};
use cairn_sql_plpgsql::spi;
use cairn_sql_types::SqlError;

use crate::coordinator::{Placement, databases_with_plugins};
use crate::dispatch::POLL_INTERVAL;
use crate::error::{Result, about, error};
use crate::routines::Isolated;
use crate::version::{Version, VersionId};
use crate::{Coordinator, store};

/// A statement in progress.
struct Lifecycle<'a> {
    coordinator: &'a Rc<Coordinator>,
    core: &'a Rc<Core>,
    /// Its cancel flag interrupts all work of the statement.
    admin: Box<Backend>,
    /// The plugin's other version.
    others: Vec<Version>,
    notices: Vec<SqlError>,
}

/// Executes a statement for a client, and returns its notices.
pub(crate) async fn execute(
    coordinator: &Rc<Coordinator>,
    client: &Backend,
    command: &PluginCommand,
) -> Result<Vec<SqlError>> {
    let deadline =
        command.timeout.map(|timeout| Instant::now() + timeout).into_iter().chain(client.statement_deadline()).min();
    let _lock = client.interruptible(deadline, coordinator.statement_lock.lock()).await?;
    let admin = store::open_admin(&client.core, client.database.oid)?;
    let id = VersionId {
        database: client.database.oid.0,
        name: command.name.clone(),
        version: command.version.clone(),
        digest: String::new(),
    };
    let cancel = admin.cancel.clone();
    let mut lifecycle = Lifecycle { coordinator, core: &client.core, admin, others: Vec::new(), notices: Vec::new() };
    let mut work = Box::pin(lifecycle.run(&id, &command.action));
    // The work is never dropped, because it may be committing.
    let result = match client.interruptible(deadline, &mut work).await {
        Ok(result) => result,
        Err(interrupt) => {
            cancel.end_session();
            (&mut work).await.map_err(|_| interrupt)
        }
    };
    drop(work);
    result.map(|()| lifecycle.notices).map_err(|error| about(&id, error))
}

impl Lifecycle<'_> {
    async fn run(&mut self, id: &VersionId, action: &PluginAction) -> Result<()> {
        // `cairn plugin dev` writes the tables itself.
        self.coordinator.versions.invalidate();
        self.others = store::read_versions(self.core, self.admin.database.oid).await?;
        self.others.retain(|version| version.id.name == id.name);
        let found = self.others.extract_if(.., |version| version.id.version == id.version).next();
        let mut version = match (found, action) {
            (None, PluginAction::Create { .. }) => return Box::pin(self.create(id)).await,
            (None, PluginAction::Drop { if_exists: true, .. }) => {
                return self.notice(format!("{id} does not exist, skipping"));
            }
            (None, _) => return Err(error(b"42704", format!("{id} does not exist")).hint("Run CREATE PLUGIN first.")),
            (Some(version), _) => version,
        };
        match action {
            PluginAction::Create { if_not_exists: true } => {
                return self.notice(format!("{id} already exists, skipping"));
            }
            PluginAction::Create { .. } => return Err(error(b"42710", format!("{id} already exists"))),
            PluginAction::Drop { with_data, .. } => return Box::pin(self.drop_version(&version, *with_data)).await,
            PluginAction::Migrate => return Box::pin(self.migrate(&version)).await,
            PluginAction::Enable => return Box::pin(self.enable(version)).await,
            PluginAction::Disable => version.is_enabled = false,
            PluginAction::Place { service, tier, is_added } => {
                self.place(&mut version, service, tier, *is_added).await?
            }
            PluginAction::Set(settings) => {
                settings.iter().try_for_each(|own| version.set(&own.section, &own.key, &own.value))?;
                let services = version.manifest.services.iter().map(|service| &service.name);
                for service in services.filter(|name| settings.iter().any(|own| own.section == **name)) {
                    self.check_config(&version, service).await?;
                }
            }
        }
        self.store(&version).await?;
        self.apply(&version.id).await;
        Ok(())
    }

    fn notice(&mut self, message: String) -> Result<()> {
        self.notices.push(error(b"00000", message));
        Ok(())
    }

    async fn place(&mut self, version: &mut Version, service: &str, tier: &str, is_added: bool) -> Result<()> {
        version.service(service)?;
        let mut known = self.core.tier_names();
        known.push(self.core.config.tier.clone());
        let tiers = version.tiers.entry(service.to_owned()).or_default();
        if !is_added {
            return if tiers.remove(tier) {
                Ok(())
            } else {
                self.notice(format!("service \"{service}\" is not in tier \"{tier}\""))
            };
        } else if !known.iter().any(|name| name == tier) {
            return Err(
                error(b"42704", format!("tier \"{tier}\" does not exist")).hint(format!("The tiers are {known:?}."))
            );
        }
        tiers.insert(tier.to_owned());
        self.check_only_database(version).await
    }

    /// Starts the version's services beside those of the enabled one, and switches only if all of them have started.
    async fn enable(&mut self, mut version: Version) -> Result<()> {
        if let Some((_, path, _)) = self.pending_migrations(&version).await?.first() {
            let hint = format!("Run ALTER PLUGIN {} MIGRATE TO {} first.", version.id.name, version.id.version);
            return Err(error(b"55000", format!("migration {path} has not been applied")).hint(hint));
        }
        version.is_enabled = true;
        store::role_of(self.core, &version.id)?;
        self.check_only_database(&version).await?;
        // Without a service, the check still shows that the code starts.
        let services = &version.manifest.services;
        for service in services.iter().map(|own| own.name.as_str()).chain(services.is_empty().then_some("")) {
            self.check_config(&version, service).await?;
            if !service.is_empty() && version.tiers.get(service).is_none_or(|tiers| tiers.is_empty()) {
                self.notice(format!("service \"{service}\" will not run until it is added to a tier"))?;
            }
        }
        Box::pin(self.check_handlers(&version)).await?;
        self.coordinator.candidate.replace(Some(version.id.clone()));
        let switch = async {
            let placement = self.settle(&version.id).await?;
            failures(&placement, &version.id).into_iter().next().map_or(Ok(()), Err)?;
            self.store(&version).await
        };
        let result = switch.await;
        self.coordinator.candidate.take();
        self.apply(&version.id).await;
        result
    }

    /// Routes and jobs are named by the plugin alone.
    async fn check_only_database(&self, version: &Version) -> Result<()> {
        let runs = |own: &Version| own.id.name == version.id.name && own.is_enabled && own.is_placed();
        for database in
            databases_with_plugins(self.core).into_iter().filter(|oid| oid.0 != version.id.database && runs(version))
        {
            if store::read_versions(self.core, database).await?.iter().any(runs) {
                let message =
                    format!("its services already run for database \"{}\"", self.core.database_name(database));
                return Err(
                    error(b"55006", message).hint("Disable the plugin there, or remove its services from their tiers.")
                );
            }
        }
        Ok(())
    }

    async fn check_config(&self, version: &Version, service: &str) -> Result<()> {
        let plugin = self.admin.interruptible(None, self.coordinator.load(self.core, version)).await??;
        let event = Event::Check(plugin.deployment.config.get(service).cloned().unwrap_or_default());
        Box::pin(self.coordinator.agent.runner.run(
            &plugin,
            service,
            event,
            &mut Isolated { backend: &self.admin, deadline: None },
        ))
        .await
        .map(drop)
    }

    async fn store(&mut self, version: &Version) -> Result<()> {
        self.transaction(async |admin| store::write_version(admin, version).await).await
    }

    async fn transaction(&mut self, work: impl AsyncFnOnce(&mut Backend) -> Result<()>) -> Result<()> {
        spi::begin(&mut self.admin).await?;
        let done = Box::pin(work(&mut self.admin)).await;
        let result = spi::finish(&mut self.admin, done).await;
        self.coordinator.versions.invalidate();
        result
    }

    /// Runs rounds until no life cycle handler of the plugin is running.
    async fn settle(&self, id: &VersionId) -> Result<Rc<Placement>> {
        let rounds = async {
            let mut restart = Some(id.clone());
            loop {
                let placement = self.coordinator.round(self.core, restart.take()).await?;
                let mut services = placement.members.iter().flat_map(|member| &member.report.services);
                if !services.any(|((version, _), report)| version.name == id.name && report.is_busy) {
                    return Ok(placement);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        self.admin.interruptible(None, rounds).await?
    }

    /// Waits for the instances to follow a committed change. Its problems are notices, because later rounds go on.
    async fn apply(&mut self, id: &VersionId) {
        let Ok(placement) = self.settle(id).await else { return };
        self.notices.extend(failures(&placement, id));
        for member in &placement.members {
            if member.link.is_none() && member.assigned.keys().any(|(version, _)| version == id) {
                let message =
                    format!("instance \"{}\" is unreachable, and will follow when it returns", member.instance.name);
                self.notices.push(error(b"00000", message));
            }
        }
    }
}

/// Returns the errors of a version's services that are not running.
fn failures(placement: &Placement, id: &VersionId) -> Vec<SqlError> {
    let mut errors = Vec::new();
    for member in &placement.members {
        for ((_, service), report) in member.report.services.iter().filter(|((version, _), _)| version == id) {
            let place = format!("service \"{service}\" failed on instance \"{}\"", member.instance.name);
            errors.extend(report.error.clone().map(|error| about(&place, error.into())));
        }
    }
    errors
}
