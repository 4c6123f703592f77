//! Session information for catalog functions. Few statements need it, so it is built on first use.

use std::cell::OnceCell;
use std::sync::Arc;

use cairn_sql_catalog::functions::{Facts, OWNER};
use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_txn::Access;

use crate::auth::current_role::{
    IS_SUPERUSER, SessionIdentity, UncommittedShared, compute_identity, current_user, is_bootstrap_superuser,
};
use crate::core::Core;
use crate::core::activity::SessionActivity;
use crate::settings::Settings;
use crate::settings::table::definition;
use crate::transaction::state::{self, Modes};

/// Lazily built [`Facts`] for one execution step and one catalog.
pub struct LazyFacts<'a> {
    core: &'a Core,
    catalog: &'a Catalog,
    settings: &'a Settings,
    pub(crate) activity: &'a SessionActivity,
    pub(super) modes: Modes,
    uncommitted_shared: UncommittedShared,
    facts: OnceCell<Arc<Facts>>,
}

impl<'a> LazyFacts<'a> {
    /// The session's settings.
    pub(crate) fn settings(&self) -> &Settings {
        self.settings
    }

    /// Captures the session's state without building the facts.
    #[inline]
    pub(crate) fn new(
        core: &'a Core,
        catalog: &'a Catalog,
        settings: &'a Settings,
        activity: &'a SessionActivity,
        modes: Modes,
        uncommitted_shared: UncommittedShared,
    ) -> Self {
        Self { core, catalog, settings, activity, modes, uncommitted_shared, facts: OnceCell::new() }
    }

    /// Returns a copy that has not built its facts yet.
    pub(super) fn afresh(&self) -> Self {
        Self { uncommitted_shared: self.uncommitted_shared.clone(), facts: OnceCell::new(), ..*self }
    }

    /// Returns the facts, building them on first use.
    pub fn get(&self) -> &Arc<Facts> {
        self.facts.get_or_init(|| Arc::new(self.make()))
    }

    /// Returns the current user for privilege checks, or `None` for a superuser.
    pub(crate) fn non_superuser(&self) -> Option<&Identity> {
        if is_bootstrap_superuser(self.settings, self.activity) {
            None
        } else {
            Some(&self.get().identity).filter(|identity| !identity.superuser)
        }
    }

    /// Whether the session is a participant in a coordinator's transactions.
    pub(crate) fn is_participant(&self) -> bool {
        self.activity.participant.get()
    }

    /// Returns whether the transaction is READ ONLY.
    pub(crate) fn is_read_only(&self) -> bool {
        self.modes.access == Access::ReadOnly
    }

    /// Returns the identifier with which other sessions can import the transaction's snapshot.
    #[doc(hidden)]
    pub fn snapshot(&self) -> Option<String> {
        // Append the process ID if the snapshot spans other replica sets.
        let process = self.activity.process;
        let is_shared = self.core.layers.remote.has_exported_snapshot(self.core, process);
        self.modes
            .snapshot
            .map(|snapshot| if is_shared { format!("{snapshot}-{process}") } else { snapshot.to_string() })
    }

    fn make(&self) -> Facts {
        let SessionActivity { user, process, origin, .. } = self.activity;
        let shared = self.uncommitted_shared.clone().unwrap_or_else(|| self.core.shared.borrow().clone());
        let owner = &self.core.config.owner;
        let who = compute_identity(self.settings, self.activity, &shared, owner);
        let mut settings = self.current_settings();
        settings.insert(IS_SUPERUSER.to_owned(), who.is_superuser_setting().to_owned());
        let SessionIdentity { login_name, identity, name, .. } = who;
        let owner = if self.activity.role.get() == OWNER { user } else { owner };
        Facts {
            user: name,
            login: login_name,
            owner: owner.clone(),
            identity,
            database: self.settings.database.clone(),
            process: *process,
            started_at: self.core.config.started_at,
            search_path: search_path(self.settings, self.activity, self.catalog),
            settings,
            setting_sources: self.settings.source_names(),
            engines: self.core.engines.clone(),
            sizes_there: self.activity.database.remote_sizes.borrow().clone(),
            positions: rustc_hash::FxHashMap::default(),
            shared,
            databases: self.core.database_stats(),
            statistics: self.core.cumulative.instance().clone(),
            addresses: [origin.client, origin.server],
            log: crate::core::slots::current_lsn(self.core),
            query: self.activity.whole_query(),
            trigger_depth: self.activity.trigger_depth.get(),
            built_in: Some(|name| definition(name).map(|definition| definition.default)),
        }
    }

    /// Returns the value of `transaction_read_only`. Autocommit reads are read-only internally, but show the session's
    /// mode. A follower always shows `on`, like a hot standby.
    fn shows_read_only(&self) -> bool {
        if self.core.site().forces_read_only() {
            return true;
        }
        match self.modes.has_forced_access {
            true => self.settings.decoded().read_only,
            false => self.is_read_only(),
        }
    }

    fn current_settings(&self) -> rustc_hash::FxHashMap<String, String> {
        let mut settings = self.settings.all_values();
        let on = |yes| if yes { "on" } else { "off" }.to_owned();
        let Modes { isolation, deferrable, .. } = self.modes;
        let level = state::isolation_name(isolation);
        settings.insert("transaction_isolation".to_owned(), level.to_owned());
        settings.insert("transaction_read_only".to_owned(), on(self.shows_read_only()));
        settings.insert("transaction_deferrable".to_owned(), on(deferrable));
        settings
    }
}

/// Returns the existing schemas of `search_path`. The temporary schema and then `pg_catalog` come first unless the path
/// lists them.
pub(crate) fn search_path(settings: &Settings, activity: &SessionActivity, catalog: &Catalog) -> Vec<Oid> {
    let (user, temporary) = (current_user(settings, activity), Oid::temporary_schema(activity.process));
    let switched = activity.switched.borrow();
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
