//! Decides when a session leaves the catalog shard: at the first statement of a transaction, if one shard can run it.

use std::sync::Arc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::Utility;
use cairn_sql_distributed::query::fast_path_gate::will_open_soon;
use cairn_sql_distributed::query::local_route::{Target, local_route, local_target};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::statements::ResultOptions;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::handover::{Mobility, can_leave_catalog_shard};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::Datum;

use crate::local::objects;
use crate::local::statements::{AUTOCOMMITS_BEFORE_MOVE, is_autocommit, modes_allow};
use crate::long_messages::LONG_BYTES;
use crate::state::SessionStateExt;

/// The most transactions that a session runs on the catalog shard between two unsuccessful departures.
const BACKOFF_MAX: u32 = 64;

/// The recent history of a session on the catalog shard.
#[derive(Default)]
pub(super) struct DeparturePolicy {
    /// The open block has run nothing but BEGIN and SET TRANSACTION.
    is_block_empty: bool,
    /// The next statement was handed over, so it must run here.
    is_handed_over: bool,
    /// The number of consecutive autocommit statements that one shard could have run.
    autocommits: u32,
    /// The shard of the last such statement, for transactions that start with a global table.
    pub(super) last_shard: Option<Arc<str>>,
    /// The number of chances to leave that the session still skips, and the number after the next failure.
    skips: u32,
    backoff: u32,
}

impl DeparturePolicy {
    /// Records a hand-over. `was_useful` means that a transaction has committed since the session left.
    pub(super) fn record_handover(&mut self, was_useful: bool) {
        (self.is_handed_over, self.is_block_empty, self.autocommits) = (true, false, 0);
        (self.skips, self.backoff) = match was_useful {
            true => (0, 0),
            false => (self.backoff, (2 * self.backoff).clamp(1, BACKOFF_MAX)),
        };
    }
}

fn policy(backend: &mut Backend) -> &mut DeparturePolicy {
    &mut backend.session_state.get_mut().movement.policy
}

/// Returns whether the session must move before a client's statement, and if so records the destination.
pub(crate) fn should_leave(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
) -> bool {
    let (is_first, is_autocommit) = (record_statement(backend, prepared), is_autocommit(backend, options));
    let is_routed = route(backend, prepared, params);
    let is_eligible = is_first && is_routed && modes_allow(backend, prepared, is_autocommit);
    let is_forced = is_first && backend.settings.decoded().handover_position > 0;
    let policy = policy(backend);
    policy.autocommits = if is_eligible && is_autocommit { policy.autocommits.saturating_add(1) } else { 0 };
    if !is_forced {
        if !is_eligible || is_autocommit && policy.autocommits < AUTOCOMMITS_BEFORE_MOVE {
            return false;
        }
        if policy.skips > 0 {
            policy.skips -= 1;
            return false;
        }
    }
    let destination = policy.last_shard.clone();
    let leaves = can_leave_catalog_shard(backend) && objects::can_move(backend) && will_open_soon(&backend.core);
    backend.session_state.get_mut().movement.destination = destination;
    leaves
}

/// Returns whether the statement is the first that does any work in its transaction.
fn record_statement(backend: &mut Backend, prepared: &Prepared) -> bool {
    let (is_idle, is_block) =
        (matches!(backend.state, TransactionState::Idle), matches!(backend.state, TransactionState::Block(_)));
    let policy = policy(backend);
    let is_empty_block = is_block && policy.is_block_empty;
    policy.is_block_empty = match prepared.statement() {
        Some(Statement::Utility(utility)) => match **utility {
            Utility::Begin { .. } => is_idle,
            Utility::SetTransaction(_) => is_empty_block,
            _ => false,
        },
        _ => false,
    };
    !std::mem::take(&mut policy.is_handed_over) && (is_idle || is_empty_block)
}

/// Returns whether the statement uses tables and one shard can run it. That shard becomes the policy's `last_shard`.
fn route(backend: &mut Backend, prepared: &Prepared, params: &[Datum]) -> bool {
    if prepared.tables().is_empty() || prepared.text.len() > LONG_BYTES {
        return false;
    }
    let Some(route) = local_route(backend, prepared) else { return false };
    let Some(target) = local_target(backend, route, params) else { return false };
    let last_shard = &mut policy(backend).last_shard;
    if let Target::Shard(shard) = target {
        *last_shard = Some(shard.clone());
    }
    last_shard.as_ref().is_some_and(|shard| route.has_replicas_on(shard))
}

/// Keeps the session on the catalog shard until the caller restores its mobility.
pub(crate) fn pin(backend: &mut Backend) {
    if backend.mobility == Mobility::OnCatalogShard {
        let policy = policy(backend);
        (policy.is_block_empty, policy.is_handed_over) = (false, false);
        backend.mobility = Mobility::Fixed;
    }
}

/// Pins the session for the rest of a Query message unless that has only begun a block. The next core would parse the
/// message again, and other statements can change the settings that parsing depends on.
pub(crate) fn pin_after_work(backend: &mut Backend) {
    if !policy(backend).is_block_empty {
        pin(backend);
    }
}
