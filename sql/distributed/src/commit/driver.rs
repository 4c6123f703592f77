//! The coordinator's side of two-phase commit.
//!
//! If the transaction has a part on the catalog shard, the session runs there and that part is the primary. A part that
//! cannot be prepared (notifications, temporary tables) commits after all others have prepared, and is the decision.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::{CommitOutcome, LogIndex, Timestamp};
use cairn_sql_catalog::cumulative::{CallFlag, ShardCounter};
use cairn_sql_catalog::decision_log;
use cairn_sql_catalog::prepared::PARTS;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::catalog_error;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::two_phase::{self, PartFormat};
use cairn_sql_exec::transaction::{control, timestamps};
use cairn_sql_types::{SqlError, SqlState};
use futures::future::join_all;

use crate::commit::messages::{self, CATALOG_SHARD, REQUEST_TIMEOUT, Request};
use crate::commit::rules::{self, Outcome, Status, Vote};
use crate::commit::{resolver, shard};
use crate::participant::pool::{self, Participant};
use crate::state::CoreStateExt;
use crate::transaction::coordinator::CANCEL_GRACE;
use crate::transaction::deadlock;
use crate::transaction::recovery::{self, RunningCommit};

/// How long the client's reply waits for the participants to apply a commit. Until they have, the client's next
/// transaction can fail with 40001 because of it.
const COMMIT_DELIVERY_WAIT: Duration = Duration::from_secs(5);

/// The same for an abort, whose cause is often a silent participant.
const ABORT_DELIVERY_WAIT: Duration = Duration::from_millis(400);

/// Waits until the participants have applied the committed schema changes. A shard logs one above its commit timestamp,
/// and a statement with a snapshot in between fails with 40001.
pub(crate) async fn wait_for_schema_deliveries(core: &Core) {
    let delivered = async {
        while Rc::strong_count(&core.remote_state.get().schema_deliveries) > 1 {
            core.sleep(Duration::from_millis(1)).await;
        }
    };
    let _ = core.timeout(COMMIT_DELIVERY_WAIT, delivered).await;
}

fn changes_schema(transaction: &TransactionState) -> bool {
    transaction.active_ref().is_some_and(|active| active.catalog.is_some())
}

/// A two-phase commit in progress.
pub(crate) struct TwoPhaseCommit {
    core: Rc<Core>,
    running: RunningCommit,
    parts: Vec<Participant>,
    /// The primary, followed by the other participants.
    shards: Vec<String>,
}

/// The participants' responses to a prepare request.
struct Ballot {
    votes: Vec<Vote>,
    /// The reason why some participant has not prepared.
    error: Option<SqlError>,
}

impl Ballot {
    fn into_error(self) -> SqlError {
        self.error.unwrap_or_else(|| SqlError::internal("a distributed transaction was aborted without a reason"))
    }
}

impl TwoPhaseCommit {
    /// Allocates the global transaction id. Unless `has_catalog_part` is set, the primary is the shard on this thread,
    /// or else the first.
    pub(crate) async fn begin(
        core: &Rc<Core>,
        mut parts: Vec<Participant>,
        has_catalog_part: bool,
    ) -> Result<Self, SqlError> {
        let running = recovery::begin_distributed_commit(core).await?;
        let own = core.own_shard().map(|(name, _)| name);
        parts.sort_by_key(|part| (Some(&part.replica_set) != own.as_ref(), part.replica_set.clone()));
        let names = has_catalog_part.then_some(CATALOG_SHARD).into_iter();
        let shards: Vec<String> = names.chain(parts.iter().map(|part| &*part.replica_set)).map(str::to_owned).collect();
        debug_assert!(shards.windows(2).all(|pair| pair[0] != pair[1]), "a shard prepares one part under a global id");
        debug_assert!(parts.iter().all(|part| part.is_enlisted), "a participant without a transaction cannot prepare");
        Ok(Self { core: core.clone(), running, parts, shards })
    }

    /// Commits a transaction whose parts are all on data shards.
    pub(crate) async fn commit_on_data_shards(mut self, backend: &Backend) -> Result<(), SqlError> {
        self.check_removals()?;
        let ballot = self.prepare(backend, self.shards.clone(), CANCEL_GRACE).await;
        let outcome = match rules::count_votes(ballot.votes.iter().copied()) {
            Some(outcome) => {
                self.deliver(outcome, LogIndex::ZERO).await;
                Some(outcome)
            }
            None => Box::pin(self.give_up()).await,
        };
        match outcome {
            Some(Outcome::Commit(_)) => Ok(()),
            Some(Outcome::Abort) => Err(ballot.into_error()),
            None => Err(unknown_outcome_error(&ballot.into_error())),
        }
    }

    /// Tries to abort at the primary, and returns the outcome if it is certain.
    async fn give_up(mut self) -> Option<Outcome> {
        let core = self.core.clone();
        // A resolver may find all parts prepared and commit. Only the primary can order the abort before that, so no
        // other participant may receive it first.
        assert_eq!(*self.parts[0].replica_set, *self.shards[0], "the first participant is the primary");
        let abort = Request::Decide { gid: self.running.gid.clone(), outcome: Outcome::Abort, durably: true };
        let reply = send_decision(&self.core, &mut self.parts[0], &abort);
        let primary = self.core.timeout(CANCEL_GRACE, reply).await.ok().flatten();
        let others = match primary.and_then(rules::final_outcome) {
            Some(outcome) => self.deliver(outcome, LogIndex::ZERO).await,
            None => {
                self.shards.iter().for_each(|shard| resolver::schedule_sweep(&core, shard));
                Vec::new()
            }
        };
        let outcome = rules::reported_outcome([primary].into_iter().chain(others));
        if let Some(Outcome::Commit(at)) = outcome {
            timestamps::commit_wait(&core, Timestamp(at)).await;
        }
        outcome
    }

    /// Prepares the session's own transaction on the catalog shard in parallel with the others.
    pub(crate) async fn commit_with_catalog_part(
        mut self,
        backend: &mut Backend,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        let core = self.core.clone();
        assert_eq!(self.shards[0], CATALOG_SHARD, "resolvers ask the first shard for the outcome");
        // Waiting for a lock after any part has prepared could deadlock with a reader of the prepared rows.
        two_phase::check_deferred_constraints(backend).await?;
        // Once the catalog shard has prepared, no participant can be removed.
        self.check_removals()?;
        let format = self.choose_format(&mut backend.state)?;
        let (id, is_ddl) = (backend.with_txn(|_, txn| txn.id()), changes_schema(&backend.state));
        let (own, at) = two_phase::prepare_part(backend, &self.running.gid, &self.shards, format).await?;
        core.services.kick();
        let ballot = self.prepare(backend, Vec::new(), Duration::ZERO).await;
        let votes = ballot.votes.iter().copied().chain([Vote::Prepared(at.0)]);
        let Some(outcome @ Outcome::Commit(_)) = rules::count_votes(votes) else {
            // The abort is durable before it is announced. Otherwise the next leader could find all parts prepared.
            let logged = async { core.wait_until_durable(shard::apply(&core, own.number, Outcome::Abort)?).await };
            logged.await.map_err(|error| unknown_outcome_error(&error))?;
            self.deliver(Outcome::Abort, LogIndex::ZERO).await;
            return Err(ballot.into_error());
        };
        assert!(matches!(outcome, Outcome::Commit(greatest) if greatest >= at.0), "a part commits before it prepared");
        // The commit point needs this record too: a next leader without it would abort the other parts.
        control::wait_durable(backend, own.wait).await?;
        timestamps::commit_wait(&core, at).await;
        let _delivery = is_ddl.then(|| core.remote_state.get().schema_deliveries.clone());
        // The transaction has committed. If the WAL accepts no more records, the next leader resolves it.
        let decided = shard::apply(&core, own.number, outcome).inspect_err(|_| core.in_doubt.add(own.number));
        backend.statistics.count_transaction(true);
        backend.consecutive_reads = 0;
        control::clean_up_transaction(backend, true, client);
        core.release_locks(id).await;
        if let Ok(index) = decided {
            backend.last_commit = backend.last_commit.max(index);
            // A leader of an earlier release would mistake a committed participant for one that never prepared.
            self.deliver(outcome, if format == PartFormat::Timed { LogIndex::ZERO } else { index }).await;
        }
        Ok(())
    }

    /// Commits the session's own transaction on the catalog shard after the others have prepared.
    pub(crate) async fn commit_catalog_part_last(
        mut self,
        backend: &mut Backend,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        // Waiting for a lock later could deadlock with a reader of the prepared rows.
        two_phase::check_deferred_constraints(backend).await?;
        self.choose_format(&mut backend.state)?;
        let (key, row) = (decision_log::row_key(&self.running.gid), decision_log::new_row(&self.shards));
        backend.with_txn(|_, txn| cairn_txn::Parts::put_stamped(txn, PARTS, key, &row));
        let ballot = self.prepare(backend, Vec::new(), Duration::ZERO).await;
        let _delivery = changes_schema(&backend.state).then(|| self.core.remote_state.get().schema_deliveries.clone());
        let committed = match rules::count_votes(ballot.votes.iter().copied()) {
            Some(Outcome::Commit(greatest)) => {
                // Otherwise a snapshot could include the commit, and not wait for a part that prepared above it.
                self.core.shared_clock().observe(Timestamp(greatest));
                control::commit_local_boxed(backend, ClientRef::new(client)).await
            }
            _ => Err(ballot.into_error()),
        };
        let outcome = match &committed {
            Ok(()) => Outcome::Commit(control::last_commit_timestamp(&backend.activity).0),
            // The parts stay prepared, because only the next leader's log can decide them.
            Err(error) if error.state() == SqlState::STATEMENT_COMPLETION_UNKNOWN => return committed,
            Err(_) => Outcome::Abort,
        };
        self.deliver(outcome, LogIndex::ZERO).await;
        committed
    }

    fn check_removals(&self) -> Result<(), SqlError> {
        self.parts.iter().try_for_each(|part| part.removal.check(&part.replica_set))
    }

    /// Returns the format that all replicas of the catalog shard can read. If some may run an earlier release, adds its
    /// form of the decision row to the transaction.
    fn choose_format(&self, transaction: &mut TransactionState) -> Result<PartFormat, SqlError> {
        let Some(active) = transaction.active() else { return Err(SqlError::internal("no transaction to commit")) };
        if self.core.every_instance_coordinates() {
            return Ok(PartFormat::Timed);
        }
        let (gid, others) = (&self.running.gid, &self.shards[1..]);
        self.core.with_shard(|shard| decision_log::note(shard, &mut active.txn, gid, others)).map_err(catalog_error)?;
        Ok(PartFormat::Compatible)
    }

    /// Prepares the participants in parallel. After an interruption, it cancels them and waits for up to `grace`.
    async fn prepare(&mut self, backend: &Backend, participants: Vec<String>, grace: Duration) -> Ballot {
        backend.statistics.flag(CallFlag::TwoPhase);
        let query = Request::Prepare { gid: self.running.gid.clone(), participants }.to_query();
        let remotes: Vec<_> = self.parts.iter().map(Participant::remote_id).collect();
        let cancels: Vec<_> = self.parts.iter().map(|part| part.remote.cancel_handle()).collect();
        let (votes, failure) = (vec![Cell::new(Vote::Silent); self.parts.len()], Cell::new(None));
        let mut cancelled = Vec::new();
        let interruption = {
            let all = self.parts.iter_mut().zip(&votes).map(|(part, vote)| ask_for_vote(part, &query, vote, &failure));
            let mut all = pin!(join_all(all));
            let waited = deadlock::await_remote(backend, &remotes, backend.statement_deadline(), &mut all).await;
            if waited.is_err() {
                cancelled.extend((0..votes.len()).filter(|at| votes[*at].get() == Vote::Silent));
                cancelled.iter().for_each(|at| cancels[*at]());
                // The participants that still do not respond count as silent.
                let _ = self.core.timeout(grace, all).await;
            }
            waited.err()
        };
        // A cancel request may arrive late, so its session must not be used again.
        cancelled.into_iter().for_each(|at| self.parts[at].remote.in_flight = true);
        let ballot = Ballot { votes: votes.iter().map(Cell::get).collect(), error: interruption.or(failure.take()) };
        debug_assert!(
            ballot.error.is_some() || ballot.votes.iter().all(|vote| matches!(vote, Vote::Prepared(_))),
            "a missing vote has a reason for the client"
        );
        ballot
    }

    /// Sends the outcome to the participants once `after` is durable on this shard, and returns their replies. If they
    /// are late, it returns none and continues in the background.
    async fn deliver(mut self, outcome: Outcome, after: LogIndex) -> Vec<Option<Status>> {
        let core = self.core.clone();
        let wait = match outcome {
            Outcome::Commit(_) => core.services.commit_delivery_wait().unwrap_or(COMMIT_DELIVERY_WAIT),
            Outcome::Abort => ABORT_DELIVERY_WAIT,
        };
        let mut delivery = Box::pin(async move {
            if self.core.waits.durable(after).await != CommitOutcome::Happened {
                return Vec::new();
            }
            // A lost commit is repeated from the primary's decision row, but an abort leaves no trace.
            let request =
                Request::Decide { gid: self.running.gid.clone(), outcome, durably: outcome == Outcome::Abort };
            let replies = join_all(self.parts.iter_mut().map(|part| send_decision(&self.core, part, &request))).await;
            assert!(
                replies.iter().flatten().all(|status| rules::agrees(*status, outcome)),
                "transaction {} has the outcome {outcome:?}, but its participants report {replies:?}",
                self.running.gid
            );
            self.finish(&replies);
            replies
        });
        let replies = core.timeout(wait, &mut delivery).await;
        replies.unwrap_or_else(|_| {
            tokio::task::spawn_local(delivery);
            Vec::new()
        })
    }

    /// Releases the participants, and leaves the silent ones and the decision rows to the resolver.
    fn finish(self, replies: &[Option<Status>]) {
        resolver::schedule_sweep(&self.core, &self.shards[0]);
        for (mut part, reply) in self.parts.into_iter().zip(replies) {
            if reply.is_none() {
                resolver::schedule_sweep(&self.core, &part.replica_set);
            }
            part.is_enlisted = false;
            pool::return_to_core(&self.core, part);
        }
    }
}

/// Prepares one participant. `failure` keeps the first error.
async fn ask_for_vote(part: &mut Participant, query: &str, vote: &Cell<Vote>, failure: &Cell<Option<SqlError>>) {
    part.remote.count(ShardCounter::Prepares);
    match messages::send_to_participant(part, query).await {
        Ok(at) => vote.set(Vote::Prepared(at)),
        Err(error) => {
            if !part.remote.in_flight && error.state() != SqlState::STATEMENT_COMPLETION_UNKNOWN {
                vote.set(Vote::Refused);
            }
            failure.set(failure.take().or(Some(error)));
        }
    }
}

/// Sends an outcome on the participant's session, or else on another one.
async fn send_decision(core: &Rc<Core>, part: &mut Participant, request: &Request) -> Option<Status> {
    if !part.remote.in_flight {
        let query = request.to_query();
        let reply = core.timeout(REQUEST_TIMEOUT, messages::send_to_participant(part, &query)).await;
        if let Ok(Ok(status)) = reply {
            return Some(status);
        }
        part.remote.in_flight = true;
    }
    messages::ask(core, &part.replica_set, request).await.ok()
}

fn unknown_outcome_error(reason: &SqlError) -> SqlError {
    let message = format!("could not determine the outcome of distributed transaction: {}", reason.fields().message);
    SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
        .detail("The transaction may or may not have committed.")
}
