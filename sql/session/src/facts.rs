//! Session information for catalog functions. Few statements need it, so it is built on first use.

use std::cell::OnceCell;
use std::sync::Arc;

use cairn_sql_catalog::functions::{Facts, OWNER};
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_txn::Access;

use crate::block::Modes;
use crate::core::Core;
use crate::role::{IS_SUPERUSER, OwnShared, Who, current_user, is_first, who};
use crate::sessions::Presence;
use crate::settings::{Settings, definition};

/// Lazily built [`Facts`] for one execution step and one catalog.
pub(crate) struct LazyFacts<'a> {
    core: &'a Core,
    catalog: &'a Catalog,
    settings: &'a Settings,
    presence: &'a Presence,
    modes: Modes,
    own: OwnShared,
    made: OnceCell<Arc<Facts>>,
}

impl<'a> LazyFacts<'a> {
    /// The session's settings.
    pub(crate) fn settings(&self) -> &Settings {
        self.settings
    }

    pub(crate) fn new(
        core: &'a Core,
        catalog: &'a Catalog,
        settings: &'a Settings,
        presence: &'a Presence,
        modes: Modes,
        own: OwnShared,
    ) -> Self {
        Self { core, catalog, settings, presence, modes, own, made: OnceCell::new() }
    }

    pub(crate) fn get(&self) -> &Arc<Facts> {
        self.made.get_or_init(|| Arc::new(self.make()))
    }

    /// Returns the current user for privilege checks, or `None` for a superuser.
    pub(crate) fn guarded(&self) -> Option<&Identity> {
        if is_first(self.settings, self.presence) {
            None
        } else {
            Some(&self.get().identity).filter(|identity| !identity.superuser)
        }
    }

    /// Whether the session is a participant in a coordinator's transactions.
    pub(crate) fn is_participant(&self) -> bool {
        self.presence.participant.get()
    }

    /// Returns whether the transaction is READ ONLY.
    pub(crate) fn is_read_only(&self) -> bool {
        self.modes.access == Access::ReadOnly
    }

    /// Resets the database's counters, for `pg_stat_reset`.
    pub(crate) fn forget_counts(&self) {
        let database = &self.presence.database;
        database.visits.set(0);
        database.commits.set(0);
        database.rollbacks.set(0);
    }

    /// Returns the identifier with which other sessions can import the transaction's snapshot.
    pub(crate) fn snapshot(&self) -> Option<String> {
        // Append the process ID if the snapshot spans other replica sets.
        let process = self.presence.process;
        let is_shared = self.core.undertakings.shared.borrow().contains_key(&process);
        self.modes.snapshot.map(|own| if is_shared { format!("{own}-{process}") } else { own.to_string() })
    }

    fn make(&self) -> Facts {
        let Presence { user, process, origin, .. } = self.presence;
        let shared = self.own.clone().unwrap_or_else(|| self.core.shared.borrow().clone());
        let owner = &self.core.config.owner;
        let who = who(self.settings, self.presence, &shared, owner);
        let mut settings = self.settings_now();
        settings.insert(IS_SUPERUSER.to_owned(), who.is_superuser_setting().to_owned());
        let Who { login_name, identity, name, .. } = who;
        let owner = if self.presence.role.get() == OWNER { user } else { owner };
        Facts {
            user: name,
            login: login_name,
            owner: owner.clone(),
            identity,
            database: self.settings.database.clone(),
            process: *process,
            started_at: self.core.config.started_at,
            search_path: search_path(self.settings, self.presence, self.catalog),
            settings,
            engines: self.core.engines.clone(),
            sizes_there: self.presence.database.sizes_there.borrow().clone(),
            positions: rustc_hash::FxHashMap::default(),
            shared,
            databases: self.core.databases_now(),
            addresses: [origin.client, origin.server],
            log: self.core.waits.durable_now().0,
            query: self.presence.whole_query(),
            trigger_depth: self.presence.trigger_depth.get(),
            built_in: Some(|name| definition(name).map(|definition| definition.default)),
        }
    }

    fn settings_now(&self) -> rustc_hash::FxHashMap<String, String> {
        let mut settings = self.settings.all_values();
        let on = |yes| if yes { "on" } else { "off" }.to_owned();
        let Modes { isolation, access, deferrable, .. } = self.modes;
        let level = crate::block::isolation_name(isolation);
        settings.insert("transaction_isolation".to_owned(), level.to_owned());
        settings.insert("transaction_read_only".to_owned(), on(access == Access::ReadOnly));
        settings.insert("transaction_deferrable".to_owned(), on(deferrable));
        settings
    }
}

/// Returns the existing schemas of `search_path`. The temporary schema and then `pg_catalog` come first unless the path
/// lists them.
pub(crate) fn search_path(settings: &Settings, presence: &Presence, catalog: &Catalog) -> Vec<Oid> {
    let (user, temporary) = (current_user(settings, presence), Oid::temporary_schema(presence.process));
    let switched = presence.switched.borrow();
    let user = switched.as_ref().map_or(user, |switched| &switched.name);
    let mut path: Vec<Oid> = Vec::new();
    for name in &settings.decoded().search_path {
        let name = if name == "$user" { user } else { name };
        let schema = if name == "pg_temp" { catalog.schema_by_oid(temporary) } else { catalog.schema(name) };
        path.extend(schema.map(|schema| schema.oid).filter(|oid| !path.contains(oid)));
    }
    if !path.contains(&Oid::PG_CATALOG) {
        path.insert(0, Oid::PG_CATALOG);
    }
    if catalog.schema_by_oid(temporary).is_some() && !path.contains(&temporary) {
        path.insert(0, temporary);
    }
    path
}
