//! The rows of `cairn_plugin.status`.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Instant;

use cairn_plugin::Value;
use cairn_plugin::messages::Reply;
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::SqlError;

use crate::Coordinator;
use crate::coordinator::Member;
use crate::error::Result;
use crate::store::to_json;
use crate::supervision::State;
use crate::usage::ServiceId;

/// Asks all instances. Errors may quote data, so only a superuser sees them.
pub(crate) async fn read(coordinator: &Rc<Coordinator>, backend: &Backend, deadline: Option<Instant>) -> Result<Reply> {
    if !backend.core.site().can_write() {
        return Err(SqlError::unsupported("reading the status of plugins on a read-only server"));
    }
    let placement = backend.interruptible(deadline, coordinator.round(&backend.core, None)).await??;
    let (shows_errors, mut rows) = (backend.session_identity().identity.superuser, Vec::new());
    for member in &placement.members {
        let services: BTreeSet<&ServiceId> = member.assigned.keys().chain(member.report.usage.keys()).collect();
        let own = services.into_iter().filter(|(version, _)| version.database == backend.database.oid.0);
        rows.extend(own.map(|service| row(member, service, shows_errors)));
    }
    Ok(Reply::Rows(rows))
}

fn row(member: &Member, id: &ServiceId, shows_errors: bool) -> Vec<Value> {
    let (report, usage) = (member.report.services.get(id), member.report.usage.get(id).cloned().unwrap_or_default());
    let state = match report.map(|report| report.state) {
        None if member.link.is_none() => "unreachable",
        None => "stopped",
        Some(_) if !member.assigned.contains_key(id) => "stopping",
        Some(State::Starting) => "starting",
        Some(State::Running) => "running",
        Some(State::Restarting) => "restarting",
        Some(State::Failed) => "failed",
    };
    let failure =
        report.and_then(|report| report.error.clone()).map(|error| SqlError::from(error).fields().message.clone());
    let (version, service) = (&id.0, Some(id.1.as_str()).filter(|name| !name.is_empty()));
    vec![
        version.name.as_str().into(),
        version.version.as_str().into(),
        service.into(),
        member.instance.name.as_str().into(),
        member.instance.tier.as_str().into(),
        service.and(Some(state)).into(),
        (usage.calls as i64).into(),
        (usage.failures as i64).into(),
        usage.run_time.as_secs_f64().into(),
        (usage.peak_memory_bytes as i64).into(),
        to_json(&usage.counters).into(),
        failure.or(usage.last_error).filter(|_| shows_errors).into(),
    ]
}
