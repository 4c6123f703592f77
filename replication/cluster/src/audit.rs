//! The audit events of cluster commands and backups. The instance that accepts or refuses a request records it.

use std::sync::Arc;

use cairn_sql_session::{Actor, AuditLog, Event, EventKind};
use cairn_sql_types::SqlState;

use crate::handshake::{Answer, Incoming, Request, TierRequest, Transfer};

/// A request whose event awaits its answer.
pub(crate) struct AuditedCommand {
    log: AuditLog,
    event: Event,
}

impl AuditedCommand {
    /// Returns `None` for a request that is not recorded.
    pub(crate) fn of(log: AuditLog, request: &Request, incoming: &Incoming) -> Option<Self> {
        let (kind, command) = match request {
            Request::Snapshot if incoming.hello.from == 0 => (EventKind::Backup, "backup".to_owned()),
            Request::History(..) => (EventKind::Backup, "archive".to_owned()),
            request => (EventKind::Cluster, cluster_command(request)?),
        };
        Some(Self::new(log, kind, command, incoming))
    }

    /// Describes a cluster command that arrives as a service instead of a request.
    pub(crate) fn named(log: AuditLog, command: String, incoming: &Incoming) -> Self {
        Self::new(log, EventKind::Cluster, command, incoming)
    }

    fn new(log: AuditLog, kind: EventKind, command: String, incoming: &Incoming) -> Self {
        let actor = Actor { client: incoming.stream.tcp().peer_addr().ok(), ..Actor::default() };
        Self { log, event: Event::new(kind, Some(Arc::new(actor))).with_detail(command) }
    }

    pub(crate) fn record(self, answer: &Answer) {
        let Self { log, mut event } = self;
        match answer {
            // The sender repeats the request.
            Answer::Redirect(_) | Answer::Later(_) => return,
            Answer::Refused(reason) => {
                event.state = SqlState::of(b"55000");
                event.detail = event.detail.map(|command| format!("{command}: {reason}"));
            }
            _ => {}
        }
        log.record(event);
    }
}

/// Describes a request that changes the cluster.
fn cluster_command(request: &Request) -> Option<String> {
    Some(match request {
        Request::Join(newcomer) => format!("join {} in tier {}", newcomer.peer, newcomer.tier),
        Request::Expel(name) => format!("expel {name}"),
        Request::ReplicationFactor(factor) => format!("replication-factor {factor}"),
        Request::Weight(set, weight) => format!("weight {set} {weight}"),
        Request::Tier(TierRequest { name, copies, keeps_rows }) => {
            let factor = copies.map(|factor| format!(", replication factor {factor}")).unwrap_or_default();
            let storage = keeps_rows.map(|stores| format!(", stores tables: {stores}")).unwrap_or_default();
            format!("tier {name}{factor}{storage}")
        }
        Request::TransferLeadership(Transfer { instance, replicaset }) => {
            let set = replicaset.as_ref().map(|name| format!(" of {name}")).unwrap_or_default();
            let target = instance.as_ref().map(|name| format!(" to {name}")).unwrap_or_default();
            format!("transfer-leadership{set}{target}")
        }
        _ => return None,
    })
}
