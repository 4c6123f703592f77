//! The participant's side of the commit protocol.
//!
//! A reply that a resolver acts on describes durable state, and the connection sends it only while the shard's lease
//! holds. A transaction that the shard has reported as unknown never prepares there.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::{Duration, Instant};

use cairn_base::{LogIndex, Timestamp, fault};
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_catalog::decision_log::{self, DecisionRow};
use cairn_sql_catalog::{CatalogError, prepared};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Formats, NullClient};
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::activity::SessionActivity;
use cairn_sql_exec::core::slots::sources;
use cairn_sql_exec::core::wait_graph;
use cairn_sql_exec::failure::{catalog_error, serialization_failure, txn_error};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::replay::holds;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::two_phase::{self, PartFormat};
use cairn_sql_exec::transaction::{control, ddl_locks, timestamps};
use cairn_sql_short::RowView;
use cairn_sql_types::{Datum, SqlError, TypeId};
use cairn_txn::{Access, Isolation, Parts, Shard, Txn, TxnId};
use tokio::sync::Notify;

use crate::commit::heartbeat;
use crate::commit::messages::{CATALOG_SHARD, Decision, PREFIX, Request, UndecidedPart, decode, encode};
use crate::commit::rules::{NO_TIMESTAMP, Outcome, Status};
use crate::participant::cursor_rows;
use crate::query::workers;
use crate::schema::index_build;
use crate::state::CoreStateExt;

/// A part that has waited this long for its outcome is given to a resolver.
pub(crate) const OVERDUE: Duration = Duration::from_millis(200);

/// The maximum number of decisions in one reply.
pub(crate) const DECISIONS_MAX: usize = 1_000;

/// How long a commit record waits for other records before the log is flushed for it.
const FLUSH_DELAY: Duration = Duration::from_millis(1);

/// What a shard's leader remembers about distributed transactions, beside their stored rows.
#[derive(Default)]
pub(crate) struct ShardParts {
    /// The parts that this leader prepares or has prepared, by global transaction id.
    origins: RefCell<BTreeMap<String, Origin>>,
    prepare_ended: Notify,
    /// The transactions that must not prepare. Each was already open when it was refused, so its entry is needed only
    /// until the transactions that were open then have ended.
    refused: RefCell<BTreeMap<String, TxnId>>,
    is_flush_scheduled: Cell<bool>,
}

struct Origin {
    session: Weak<SessionActivity>,
    /// `None` until the prepare record has been submitted.
    prepared: Option<Instant>,
}

/// Makes requests about a transaction wait while it is being prepared.
struct Preparing<'a> {
    core: &'a Core,
    gid: &'a str,
}

impl<'a> Preparing<'a> {
    fn begin(core: &'a Core, gid: &'a str, session: &Rc<SessionActivity>) -> Result<Self, SqlError> {
        let parts = &core.remote_state.get().parts;
        if parts.refused.borrow().contains_key(gid) && !fault!(PrepareAfterStatus) {
            return Err(rolled_back_error());
        }
        debug_assert!(prepared_number(core, gid).is_none(), "transaction {gid} prepares twice on one shard");
        parts.origins.borrow_mut().insert(gid.to_owned(), Origin { session: Rc::downgrade(session), prepared: None });
        Ok(Self { core, gid })
    }
}

impl Drop for Preparing<'_> {
    fn drop(&mut self) {
        let parts = &self.core.remote_state.get().parts;
        let mut origins = parts.origins.borrow_mut();
        match origins.get_mut(self.gid).filter(|_| prepared_number(self.core, self.gid).is_some()) {
            Some(origin) => origin.prepared = Some(self.core.instant()),
            None => drop(origins.remove(self.gid)),
        }
        parts.prepare_ended.notify_waiters();
    }
}

/// Returns whether a participant's simple query is a request of the commit protocol.
#[inline]
pub fn is_request(query: &str) -> bool {
    query.starts_with(PREFIX)
}

/// Serves a request, and sends the reply as one row.
pub fn respond<'a>(
    backend: &'a mut Backend,
    query: &'a str,
    mut client: ClientRef<'a>,
) -> BoxFuture<'a, Result<(), SqlError>> {
    crate::platform::needs_shards(async move {
        let tag: Tag = send_reply(backend, query, &mut client).await?;
        client.command_complete(&tag);
        Ok(())
    })
}

/// Like [`respond`], but returns the command tag.
pub(crate) async fn send_reply(
    backend: &mut Backend,
    query: &str,
    client: &mut ClientRef<'_>,
) -> Result<Tag, SqlError> {
    let row = [Datum::text(serve(backend, query).await?.as_str())];
    let columns = [OutputColumn { name: "reply".into(), ty: TypeId::TEXT.into(), source: None }];
    backend.with_eval_context(|context| client.row(context, &columns, &Formats::default(), &RowView::values(&row)))?;
    Ok(Tag::rows("SELECT", 1))
}

/// Serves a request, and returns the reply.
pub(crate) async fn serve(backend: &mut Backend, query: &str) -> Result<String, SqlError> {
    let core = backend.core.clone();
    match decode(query.strip_prefix(PREFIX).unwrap_or_default())? {
        Request::Prepare { gid, participants } => {
            let prepared = prepare(backend, &gid, participants).await;
            prepared.map(|at| encode(&at.0)).inspect_err(|_| control::abort_transaction(backend, &mut NullClient))
        }
        Request::Attach(coordinator) => {
            heartbeat::record_session(&core, coordinator, &backend.activity);
            Ok(encode(&()))
        }
        Request::Heartbeat(coordinator) => Ok(encode(&heartbeat::record_beat(&core, &coordinator, &backend.activity))),
        Request::Worker(request) => Ok(Box::pin(workers::participant::serve(backend, request)).await?),
        Request::Cursor(cursor, request) => Box::pin(cursor_rows::serve(backend, cursor, request)).await,
        Request::IndexBuild(request) => Ok(encode(&Box::pin(index_build::serve(backend, request)).await?)),
        request => answer(&core, &request).await,
    }
}

/// Serves a request that does not depend on its session.
pub(crate) async fn answer(core: &Rc<Core>, request: &Request) -> Result<String, SqlError> {
    match request {
        Request::Decide { gid, outcome, durably } => {
            let status = decide(core, gid, *outcome).await?;
            if *durably {
                flush(core).await?;
            }
            return Ok(encode(&status));
        }
        Request::Status { gid, is_final } => {
            wait_for_prepare(core, gid).await;
            let status = status(core, gid, *is_final)?;
            if !fault!(ReportUnloggedStatus) {
                flush(core).await?;
            }
            return Ok(encode(&status));
        }
        Request::Undecided { cluster } => return Ok(encode(&undecided(core, cluster))),
        Request::Decided { cluster, primary, after } => {
            let decisions = decided(core, cluster, primary, after)?;
            if !decisions.is_empty() {
                flush(core).await?;
            }
            return Ok(encode(&decisions));
        }
        Request::Needed { cluster } => return Ok(encode(&is_needed(core, cluster)?)),
        Request::Changes(request) => return Ok(encode(&sources::answer(core, request).await?)),
        Request::PeekCursor(cursor) => return Ok(encode(&cursor_rows::peek(core, *cursor)?)),
        Request::BuildsConcurrently => return Ok(encode(&cairn_sql_exec::lease::allows_concurrent_ddl(core))),
        Request::Waits => return Ok(encode(&wait_graph::participant_waits(core))),
        Request::CancelWaits(process) => wait_graph::cancel_participant_waits(core, *process),
        Request::Confirm(commits) => {
            for (gid, at) in commits.iter().filter(|(gid, _)| prepared_number(core, gid).is_some()) {
                decide(core, gid, Outcome::Commit(*at)).await?;
            }
            flush(core).await?;
        }
        Request::Forget(gids) => {
            let remove = |shard: &mut Shard, txn: &mut Txn| {
                gids.iter().try_for_each(|gid| decision_log::remove(shard, txn, gid))
            };
            core.in_catalog_transaction(remove).await?;
        }
        Request::Supersede(coordinator) => heartbeat::end_predecessors(core, coordinator),
        Request::Prepare { .. }
        | Request::Attach(_)
        | Request::Heartbeat(_)
        | Request::Worker(_)
        | Request::IndexBuild(_)
        | Request::Cursor(..) => {
            return Err(SqlError::internal("the request needs a session"));
        }
    }
    Ok(encode(&()))
}

async fn prepare(backend: &mut Backend, gid: &str, participants: Vec<String>) -> Result<Timestamp, SqlError> {
    if fault!(PrepareBeginsTransaction) {
        control::begin_block(backend, &Default::default(), &mut NullClient)?;
    }
    if !matches!(backend.state, TransactionState::Block(_)) {
        return Err(rolled_back_error());
    }
    two_phase::check_deferred_constraints(backend).await?;
    two_phase::check_preparable(backend, true)?;
    if holds::may_delay_commit(backend) {
        holds::wait(backend).await?;
    }
    let has_ddl = backend.state.active_ref().is_some_and(|active| active.catalog.is_some());
    if has_ddl {
        ddl_locks::store_additive_changes(backend).await?;
    }
    let core = backend.core.clone();
    // From here until the record is submitted, a status request waits. If it answered "unknown" in between, a resolver
    // would abort a transaction that then prepares, and that its coordinator commits.
    let preparing = Preparing::begin(&core, gid, &backend.activity)?;
    let (handle, at) = two_phase::prepare_part(backend, gid, &participants, PartFormat::Timed).await?;
    if has_ddl {
        // The client may use the new schema before this shard receives the outcome.
        core.in_doubt.add(handle.number);
    }
    drop(preparing);
    core.services.kick();
    control::clean_up_transaction(backend, true, &mut NullClient);
    // The last vote is the commit point, so a vote for a record that a crash can lose would tear the transaction.
    control::wait_durable(backend, handle.wait).await?;
    timestamps::commit_wait(&core, at).await;
    Ok(at)
}

/// Applies an outcome in memory if the transaction is prepared, and returns its status.
async fn decide(core: &Rc<Core>, gid: &str, outcome: Outcome) -> Result<Status, SqlError> {
    wait_for_prepare(core, gid).await;
    let Some(number) = prepared_number(core, gid) else { return status(core, gid, outcome == Outcome::Abort) };
    let holder = core.with_shard(|shard| shard.prepared_txn(&prepared::place(number)));
    debug_assert!(
        match (outcome, status(core, gid, false)) {
            (Outcome::Commit(at), Ok(Status::Prepared(prepared))) => at == NO_TIMESTAMP || at >= prepared,
            _ => true,
        },
        "readers below the prepare timestamp of {gid} have not waited for {outcome:?}"
    );
    apply(core, number, outcome)?;
    core.remote_state.get().parts.origins.borrow_mut().remove(gid);
    if let Some(holder) = holder {
        core.release_locks(holder).await;
    }
    Ok(match outcome {
        Outcome::Commit(at) => Status::Committed(at),
        Outcome::Abort => Status::Aborted,
    })
}

/// Logs the outcome of the prepared transaction with this number. The log is flushed shortly, usually together with
/// another commit.
pub(crate) fn apply(core: &Rc<Core>, number: u32, outcome: Outcome) -> Result<LogIndex, SqlError> {
    let index = match outcome {
        Outcome::Commit(NO_TIMESTAMP) => core.resolve_prepared(number, cairn_txn::Decision::Commit),
        Outcome::Commit(at) => two_phase::commit_part(core, number, Timestamp(at)),
        Outcome::Abort => core.resolve_prepared(number, cairn_txn::Decision::Abort),
    };
    if !core.remote_state.get().parts.is_flush_scheduled.replace(true) {
        let core = core.clone();
        tokio::task::spawn_local(async move {
            core.sleep(FLUSH_DELAY).await;
            core.remote_state.get().parts.is_flush_scheduled.set(false);
            core.services.kick();
        });
    }
    index.map_err(txn_error)
}

/// Returns the status in memory. With `is_final`, an unknown transaction can no longer prepare.
fn status(core: &Core, gid: &str, is_final: bool) -> Result<Status, SqlError> {
    if let Some(number) = prepared_number(core, gid) {
        let at = core.with_shard(|shard| Parts::prepared_at(shard, &prepared::place(number)));
        return Ok(Status::Prepared(at.map_or(NO_TIMESTAMP, |at| at.0)));
    }
    let (at, newest) = read(core, |shard, txn| Ok((decision_log::committed_at(shard, txn, gid)?, txn.id())))?;
    if at.is_none() && is_final {
        let oldest = wait_graph::oldest_participant(core).unwrap_or(newest);
        let mut refused = core.remote_state.get().parts.refused.borrow_mut();
        refused.retain(|_, refused_at| refused_at.0 > oldest.0);
        refused.insert(gid.to_owned(), newest);
    }
    Ok(at.map_or(Status::Unknown, |at| Status::Committed(at.0)))
}

async fn wait_for_prepare(core: &Core, gid: &str) {
    let parts = &core.remote_state.get().parts;
    while parts.origins.borrow().get(gid).is_some_and(|origin| origin.prepared.is_none()) {
        parts.prepare_ended.notified().await;
    }
}

/// Waits until all records in flight are durable.
async fn flush(core: &Core) -> Result<(), SqlError> {
    core.services.kick();
    core.wait_until_durable(core.with_shard(|shard| shard.newest_index())).await
}

fn prepared_number(core: &Core, gid: &str) -> Option<u32> {
    core.prepared.table().iter().find(|(_, part)| part.promised && part.gid == gid).map(|(number, _)| *number)
}

/// Returns a cluster's prepared parts, except recent ones whose coordinator is still connected.
pub(crate) fn undecided(core: &Core, cluster: &str) -> Vec<UndecidedPart> {
    let (origins, table) = (core.remote_state.get().parts.origins.borrow(), core.prepared.table());
    let own = table.iter().filter(|(_, part)| part.promised && part.gid.starts_with(cluster));
    let described = own.filter_map(|(number, part)| {
        let since = origins.get(&part.gid).filter(|origin| origin.session.strong_count() > 0);
        let since = since.and_then(|origin| origin.prepared);
        let is_recent = since.is_some_and(|since| core.instant() < since + OVERDUE);
        (!is_recent || part.clusters.is_empty()).then(|| UndecidedPart {
            gid: part.gid.clone(),
            participants: part.clusters.clone(),
            is_abandoned: since.is_none(),
            blocks_readers: *number >= prepared::FIRST_PART_NUMBER,
        })
    });
    described.collect()
}

fn decided(core: &Core, cluster: &str, primary: &str, after: &str) -> Result<Vec<Decision>, SqlError> {
    read(core, |shard, txn| {
        let is_wanted = |first: Option<&str>| first == Some(primary);
        let rows = decision_log::list(shard, txn, (cluster, after), is_wanted, DECISIONS_MAX)?;
        let decision =
            |DecisionRow { gid, at, mut participants }| Decision { gid, at: at.0, others: participants.split_off(1) };
        let mut decisions: Vec<Decision> = rows.into_iter().map(decision).collect();
        if primary == CATALOG_SHARD {
            for (gid, others) in decision_log::all(shard, txn)? {
                // An earlier release has written this row, and the oldest ones did not name the participants.
                if *gid > *after && decision_log::committed_at(shard, txn, &gid)? == Some(Timestamp(NO_TIMESTAMP)) {
                    let others = if others.is_empty() { super::resolver::all_shards(core) } else { others };
                    decisions.push(Decision { gid, at: NO_TIMESTAMP, others });
                }
            }
            decisions.sort_by(|one, other| one.gid.cmp(&other.gid));
            decisions.truncate(DECISIONS_MAX);
        }
        Ok(decisions)
    })
}

/// Returns whether the shard has a prepared part, or a decision row that another data shard may ask for.
fn is_needed(core: &Core, cluster: &str) -> Result<bool, SqlError> {
    let rows = read(core, |shard, txn| decision_log::list(shard, txn, (cluster, ""), |first| first.is_some(), 1))?;
    Ok(!rows.is_empty() || core.prepared.table().values().any(|part| part.gid.starts_with(cluster)))
}

/// Returns whether the shard has committed a transaction that its primary may still have to resolve.
#[doc(hidden)]
pub fn has_decisions(core: &Core) -> bool {
    read(core, |shard, txn| decision_log::list(shard, txn, ("", ""), |_| true, 1)).is_ok_and(|rows| !rows.is_empty())
}

/// Reads the newest rows, which may not be durable.
pub(crate) fn read<T>(core: &Core, work: impl FnOnce(&Shard, &Txn) -> Result<T, CatalogError>) -> Result<T, SqlError> {
    core.with_shard(|shard| {
        let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite).map_err(txn_error)?;
        shard.begin_statement(&mut txn).map_err(txn_error)?;
        let found = work(shard, &txn);
        shard.abort(txn);
        found.map_err(catalog_error)
    })
}

fn rolled_back_error() -> SqlError {
    serialization_failure("could not commit distributed transaction").detail("A participant has already rolled back.")
}
