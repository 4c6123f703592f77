//! The settings of remote sessions.
//!
//! A shard parses the statement text that the coordinator sends, so it must read that text as the coordinator did.
//! Roles and privileges exist only on the coordinator. A shard therefore receives `search_path` already resolved: with
//! `"$user"` replaced, and without the schemas that the current role may not use.

use std::collections::BTreeMap;
use std::rc::Rc;

use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::hidden_rows::{BarrierReads, PARTICIPANT_FILTERS_SETTING};
use cairn_sql_exec::auth::current_role::current_user;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::lease::fence::VERSION_SETTING;
use cairn_sql_exec::moved_rows::{BULK_LOAD, MOVED_ROWS, MovingRows};
use cairn_sql_exec::quota::{MEMORY_BUDGET, participant_memory_budget};
use cairn_sql_exec::settings::{FORWARDED, FORWARDED_IF_SET};
use cairn_sql_exec::transaction::table_locks;
use cairn_sql_types::SqlError;

use crate::constraints::capture::CAPTURE_SETTING;
use crate::constraints::cross_shard;
use crate::participant::connection::RemoteSession;
use crate::participant::pool::Participant;
use crate::participant::setup::Step;
use crate::state::{CoreStateExt, RemoteStateExt};

/// The name and the value of a setting.
pub(crate) type Setting = (String, String);

/// The settings that a remote session has received.
#[derive(Default)]
pub(crate) struct SentSettings {
    pub(crate) standard: Rc<[Setting]>,
    pub(crate) variable: Vec<Setting>,
    pub(crate) client: Option<i32>,
    /// Set if `variable` holds nothing but this result of `fence_version`.
    pub(crate) only_fence: Option<Option<u64>>,
}

/// A client's standard settings, with everything that they depend on.
pub(crate) struct StandardSettings {
    /// The hash of the forwarded settings, and the catalog version, which covers `search_path` and the privileges.
    stamps: [u64; 2],
    user: String,
    /// Whether a policy or a security barrier may hide rows that a shard stores.
    hides_remote_rows: bool,
    values: Rc<[Setting]>,
}

/// Gives a remote session the client's settings, with its next request.
pub(crate) fn sync_settings(backend: &mut Backend, participant: &mut Participant) -> Result<(), SqlError> {
    let Participant { replica_set, remote, settings: sent, .. } = participant;
    let (standard, mut internal) = (standard_settings(backend)?, variable_settings(backend, replica_set)?);
    if sent.client.replace(backend.process) != Some(backend.process) {
        remote.defer(Step::Client(backend.process));
    }
    if !Rc::ptr_eq(&sent.standard, &standard) {
        defer_changes(remote, &sent.standard, standard.iter().map(borrowed));
        sent.standard = standard;
    }
    let custom = backend.settings.custom();
    // This comes last, because the client can set a custom parameter of the same name.
    let filters = (!allows_filters(backend)).then_some((PARTICIPANT_FILTERS_SETTING, "off"));
    let fence: Option<u64> = table_locks::fence_version(backend)?;
    let only_fence = (internal.is_empty() && custom.is_empty() && filters.is_none()).then_some(fence);
    if only_fence.is_some() && only_fence == sent.only_fence {
        return Ok(());
    }
    internal.extend(fence.map(|version| (VERSION_SETTING, version.to_string())));
    sent.only_fence = only_fence;
    let variable =
        internal.iter().map(|(name, value)| (*name, value.as_str())).chain(custom.iter().copied()).chain(filters);
    if defer_changes(remote, &sent.variable, variable.clone()) {
        sent.variable = variable.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    }
    Ok(())
}

/// Returns whether shards may validate scans against their filters. A shard knows neither policies nor barriers, so it
/// could test a client's condition on a hidden row, and reveal the result by a conflict.
fn allows_filters(backend: &Backend) -> bool {
    backend.remote_state.get().standard_settings.as_ref().is_some_and(|known| !known.hides_remote_rows)
        && backend.settings.decoded().validates_filters
}

fn borrowed((name, value): &Setting) -> (&str, &str) {
    (name, value)
}

/// Sets the settings that differ, and resets those that are no longer wanted. Returns whether the lists differ.
fn defer_changes<'s>(
    remote: &mut RemoteSession,
    sent: &'s [Setting],
    wanted: impl Iterator<Item = (&'s str, &'s str)> + Clone,
) -> bool {
    if sent.iter().map(borrowed).eq(wanted.clone()) {
        return false;
    }
    let mut old: BTreeMap<&str, &str> = sent.iter().map(borrowed).collect();
    for (name, value) in wanted {
        if old.remove(name) != Some(value) {
            remote.defer(Step::Set(name.to_owned(), Some(value.to_owned())));
        }
    }
    old.into_keys().for_each(|name| remote.defer(Step::Set(name.to_owned(), None)));
    true
}

/// Returns the internal settings for the next request to a replica set.
fn variable_settings(backend: &mut Backend, replica_set: &str) -> Result<Vec<(&'static str, String)>, SqlError> {
    let capture = if backend.remote_state.get().is_bulk_load {
        BULK_LOAD.to_owned()
    } else if MovingRows::is_active(&backend.activity) {
        MOVED_ROWS.to_owned()
    } else if backend.remote_state.get().skips_capture {
        String::new()
    } else {
        cross_shard::capture_setting_for(backend, replica_set)
    };
    let mut settings = Vec::from_iter((!capture.is_empty()).then_some((CAPTURE_SETTING, capture)));
    settings.extend(participant_memory_budget(backend).map(|value| (MEMORY_BUDGET, value)));
    let delegated = &backend.remote_state.get().delegated_keys;
    settings.extend((!delegated.is_empty()).then(|| ("cairn.delegated_keys", delegated.clone())));
    settings.extend(backend.remote_views.participant_setting().map(|(_, value)| ("cairn.views", value)));
    Ok(settings)
}

/// Returns PostgreSQL's settings that remote sessions need. They rarely change.
fn standard_settings(backend: &mut Backend) -> Result<Rc<[Setting]>, SqlError> {
    let stamps = [backend.settings.forwarded_stamp(), backend.catalog_version()];
    let user = current_user(&backend.settings, &backend.activity);
    if let Some(known) = &backend.remote_state.get().standard_settings
        && (known.stamps, &*known.user) == (stamps, user)
    {
        return Ok(known.values.clone());
    }
    let changed = FORWARDED_IF_SET.iter().filter(|name| backend.settings.explicit_value(name).is_some());
    let forwarded = FORWARDED.iter().chain(changed).map(|name| Ok(((*name).to_owned(), backend.settings.get(name)?)));
    let mut values = forwarded.collect::<Result<Vec<_>, SqlError>>()?;
    // Only superusers may set this, even to its current value.
    values.retain(|(name, value)| name != "session_replication_role" || value != "origin");
    values.push(("search_path".to_owned(), resolved_search_path(backend)?));
    // The coordinator has already rewritten string literals that were read with this setting off.
    values.push(("standard_conforming_strings".to_owned(), "on".to_owned()));
    let catalog = backend.catalog();
    let barriers = BarrierReads::of(&catalog);
    let hides_remote_rows = catalog.tables().any(|own| own.is_distributed() && barriers.may_hide_rows(&catalog, own));
    // Remote sessions pass from client to client, which then need not compare equal settings.
    let mut last = backend.core.remote_state.get().last_standard_settings.borrow_mut();
    if **last != values[..] {
        *last = values.into();
    }
    let known = StandardSettings { stamps, user: user.to_owned(), hides_remote_rows, values: last.clone() };
    drop(last);
    Ok(backend.remote_state.get_mut().standard_settings.insert(known).values.clone())
}

fn resolved_search_path(backend: &Backend) -> Result<String, SqlError> {
    // Use the client's own identity, even while the session binds an internal statement as the owner.
    let settings = BindSettings { identity: backend.session_identity().identity, ..backend.bind_settings() };
    let catalog = backend.catalog();
    let path = backend
        .with_fold_context(|context| Ok(Binder::new(&catalog, &settings, context, Vec::new()).remote_search_path()))?;
    let hides_intarray = !backend.core.config.far_tiers.is_empty() && catalog.extension("intarray").is_none();
    let has_masks = catalog.tables().any(|table| table.columns.iter().any(|column| column.may_have_failed()));
    let flags = [(hides_intarray, BindSettings::WITHOUT_INTARRAY), (has_masks, BindSettings::STORED_VALUES)];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| format!("\"{flag}\""));
    Ok(Vec::from_iter(Some(path).filter(|path| !path.is_empty()).into_iter().chain(flags)).join(", "))
}

/// Returns the settings for a remote session that has received `sent` so far.
pub fn remote_settings(backend: &mut Backend, sent: &[(String, String)]) -> Result<Vec<(String, String)>, SqlError> {
    let mut settings = standard_settings(backend)?.to_vec();
    settings.extend(participant_memory_budget(backend).map(|value| (MEMORY_BUDGET.to_owned(), value)));
    settings.extend(backend.settings.custom().into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
    for (name, _) in sent {
        if settings.iter().all(|(own, _)| own != name) {
            settings.push((name.clone(), backend.settings.get(name).unwrap_or_default()));
        }
    }
    Ok(settings)
}
