//! Transaction control: BEGIN, COMMIT, ROLLBACK, savepoints and transaction modes.

use std::time::Duration;

use cairn_base::{Fate, LogIndex};
use cairn_sql_binder::utility::{IsolationLevel, TransactionModes};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::Deferrals;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Commit, Draft, Isolation, Shard, Txn};

use crate::block::{Active, Characteristics, Savepoint, State, isolation_of};
use crate::client::{Client, Severity};
use crate::core::Core;
use crate::failure::{Failure, catalog_error, try_again, txn_error};
use crate::notify::Talk;
use crate::redact::redact;
use crate::session::{Proof, Session};

impl Session {
    /// Begins an implicit transaction with the session's modes, unless one is running.
    pub(crate) fn ensure_transaction(&mut self, access: Option<Access>) -> Result<(), SqlError> {
        if matches!(self.state, State::Idle) {
            let decoded = self.settings.decoded();
            let active = match access {
                Some(access) => self.begin_active(decoded.isolation, access, access)?,
                None => self.begin_active(decoded.isolation, decoded.access(), self.lasting(decoded.access()))?,
            };
            self.state = State::Implicit(active);
        }
        Ok(())
    }

    /// Returns the newest commit that a client may know of. Even a read-only transaction must see it, though it may not
    /// be durable yet. With other replica sets this is the newest commit of all, because the durable state need not be
    /// consistent with theirs.
    pub(crate) fn newest_answer(&self) -> LogIndex {
        match self.core.has_far_tiers() {
            true => LogIndex::MAX,
            false => self.last_commit.max(self.core.undertakings.decided.get()),
        }
    }

    /// Returns the access mode for the transaction layer. READ ONLY allows writes to temporary tables, so if the
    /// session has any, each statement is checked instead.
    fn lasting(&self, access: Access) -> Access {
        if self.own_objects().is_some() { Access::ReadWrite } else { access }
    }

    /// Returns the local isolation level that implements the SQL level.
    fn level_of(&mut self, isolation: IsolationLevel, access: Access) -> Isolation {
        match isolation == IsolationLevel::RepeatableRead && self.has_concerns() {
            true => stricter(isolation, access),
            false => isolation_of(isolation),
        }
    }

    fn begin_active(&mut self, isolation: IsolationLevel, access: Access, lasting: Access) -> Result<Active, SqlError> {
        let after = self.newest_answer();
        let level = self.level_of(isolation, access);
        self.far.begin(self.core.has_far_tiers());
        let (access, lasting) =
            if self.core.is_copy { (Access::ReadOnly, Access::ReadOnly) } else { (access, lasting) };
        let mut txn = self.core.with_shard(|shard| shard.begin_after(level, lasting, after)).map_err(txn_error)?;
        let timeout = self.settings.decoded().lock_timeout_ms;
        if timeout > 0 {
            txn.set_lock_timeout(Some(Duration::from_millis(timeout)));
        }
        let began = self.series_began;
        let eval = self.settings.eval_mut();
        eval.transaction_start = began.unwrap_or(eval.statement_start);
        self.presence.transaction_began.set(eval.transaction_start);
        self.presence.txn.set(txn.id());
        Ok(Active {
            txn,
            isolation,
            access,
            deferrable: false,
            chained: false,
            only_reads: false,
            begun: false,
            catalog: None,
            shared: None,
            temporary: None,
            sequences: Vec::new(),
            savepoints: Vec::new(),
            read_later: Vec::new(),
            deferrals: Deferrals::default(),
            wait: LogIndex::ZERO,
        })
    }

    /// BEGIN
    pub(crate) fn begin_block(&mut self, modes: &TransactionModes, client: &mut impl Client) -> Result<(), SqlError> {
        self.core.check_access(modes.read_only)?;
        match std::mem::take(&mut self.state) {
            State::Idle => {
                let decoded = self.settings.decoded();
                let isolation = modes.isolation.unwrap_or(decoded.isolation);
                let access = match modes.read_only {
                    Some(true) => Access::ReadOnly,
                    Some(false) => Access::ReadWrite,
                    None => decoded.access(),
                };
                let mut active = self.begin_active(isolation, access, self.lasting(access))?;
                active.deferrable = modes.deferrable.unwrap_or(false);
                self.state = State::Block(active);
            }
            State::Implicit(active) => {
                self.state = State::Block(active);
                if *modes != TransactionModes::default() {
                    self.set_modes(modes)?;
                }
            }
            state @ (State::Block(_) | State::Failed(_)) => {
                self.state = state;
                let warning = "there is already a transaction in progress";
                client.notice(Severity::Warning, &SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, warning));
                self.set_modes(modes)?;
            }
        }
        Ok(())
    }

    /// SET TRANSACTION
    pub(crate) fn set_modes(&mut self, modes: &TransactionModes) -> Result<(), SqlError> {
        self.core.check_access(modes.read_only)?;
        let core = self.core.clone();
        let has_own = self.own_objects().is_some();
        let has_concerns = self.has_concerns();
        let Some(active) = self.state.active() else { return Ok(()) };
        let isolation = modes.isolation.unwrap_or(active.isolation);
        let access = match modes.read_only {
            Some(true) => Access::ReadOnly,
            Some(false) => Access::ReadWrite,
            None => active.access,
        };
        if active.begun {
            return Self::change_modes_late(active, isolation, access, has_own);
        }
        // A rollback to a savepoint may undo READ ONLY.
        let lasting = if active.savepoints.is_empty() && !has_own { access } else { Access::ReadWrite };
        let level = if has_concerns { stricter(isolation, access) } else { isolation_of(isolation) };
        core.with_shard(|shard| shard.set_mode(&mut active.txn, level, lasting)).map_err(txn_error)?;
        (active.isolation, active.access) = (isolation, access);
        active.deferrable = modes.deferrable.unwrap_or(active.deferrable);
        Ok(())
    }

    /// Changes modes after the first statement, when only a switch to READ ONLY is allowed.
    fn change_modes_late(
        active: &mut Active,
        isolation: IsolationLevel,
        access: Access,
        has_own: bool,
    ) -> Result<(), SqlError> {
        let refused = |message: &str| Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        if isolation != active.isolation {
            return refused("SET TRANSACTION ISOLATION LEVEL must be called before any query");
        }
        match (active.access, access) {
            (Access::ReadOnly, Access::ReadWrite) => {
                refused("cannot set transaction read-write mode inside a read-only transaction")
            }
            (Access::ReadWrite, Access::ReadOnly) => {
                if active.savepoints.is_empty() && !has_own {
                    active.txn.forbid_writes();
                }
                active.access = access;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Executes COMMIT and returns the command tag, which is ROLLBACK for a failed block.
    pub(crate) async fn commit_block(
        &mut self,
        chain: bool,
        client: &mut impl Client,
    ) -> Result<&'static str, SqlError> {
        match &self.state {
            State::Block(active) => {
                let next = chain.then(|| active.characteristics());
                self.commit(client).await?;
                self.chain(next)?;
                Ok("COMMIT")
            }
            State::Failed(_) => self.rollback_block(chain, client),
            State::Idle | State::Implicit(_) => {
                if chain {
                    return Err(chain_outside("COMMIT"));
                }
                self.no_block(client);
                self.commit(client).await?;
                Ok("COMMIT")
            }
        }
    }

    /// ROLLBACK
    pub(crate) fn rollback_block(&mut self, chain: bool, client: &mut impl Client) -> Result<&'static str, SqlError> {
        let next = match &self.state {
            State::Block(active) | State::Failed(Some(active)) => Some(active.characteristics()),
            State::Failed(None) => {
                let (isolation, access) = (self.settings.decoded().isolation, Access::ReadWrite);
                self.failed_block.or(Some(Characteristics { isolation, access, deferrable: false }))
            }
            State::Idle | State::Implicit(_) => {
                if chain {
                    return Err(chain_outside("ROLLBACK"));
                }
                self.no_block(client);
                None
            }
        };
        self.abort(client);
        self.chain(next.filter(|_| chain))?;
        Ok("ROLLBACK")
    }

    fn chain(&mut self, next: Option<Characteristics>) -> Result<(), SqlError> {
        if let Some(next) = next {
            let mut active = self.begin_active(next.isolation, next.access, self.lasting(next.access))?;
            (active.deferrable, active.chained) = (next.deferrable, true);
            self.state = State::Block(active);
        }
        Ok(())
    }

    fn no_block(&self, client: &mut impl Client) {
        let warning = SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, "there is no transaction in progress");
        client.notice(Severity::Warning, &warning);
    }

    /// Runs the pre-commit work: deferred constraint checks and ON COMMIT actions.
    async fn finish_work(&mut self) -> Result<(), Failure> {
        if self.state.active_ref().is_some_and(|active| active.deferrals.next_due(true).is_some()) {
            self.settle_constraints(true, self.deadline()).await?;
        }
        match self.own_objects() {
            Some(_) => self.clear_on_commit(self.deadline()).await,
            None => Ok(()),
        }
    }

    /// Runs `work` with the shard and the running transaction.
    pub(crate) fn in_txn<T>(&mut self, work: impl FnOnce(&mut Shard, &mut Txn) -> T) -> T {
        let active = self.state.active().expect("a transaction is running");
        self.core.with_shard(|shard| work(shard, &mut active.txn))
    }

    /// Commits the running transaction, if any, and waits until it is durable.
    pub(crate) async fn commit(&mut self, client: &mut impl Client) -> Result<(), SqlError> {
        match self.core.has_far_tiers() {
            true => Box::pin(self.commit_everywhere(client)).await,
            false => self.commit_here(client).await,
        }
    }

    /// Commits a transaction that may have participants on other replica sets.
    async fn commit_everywhere(&mut self, client: &mut impl Client) -> Result<(), SqlError> {
        let settled = match self.settle_due_apart(true, self.deadline()).await {
            Ok(()) => self.refresh_copies(self.deadline()).await,
            failed => failed,
        };
        if let Err(failure) = settled {
            let failure = redact(self, None, failure);
            self.abort(client);
            return Err(failure.into());
        }
        self.far.end_constraints();
        let before = self.reads_in_a_row;
        let done = match self.far.take_part() {
            true => self.commit_over_tiers(client).await,
            false => self.commit_here(client).await,
        };
        self.far.end();
        done?;
        if self.far.is_errand {
            self.reads_in_a_row = before.saturating_add(1);
        }
        if let Some(dropped) = self.far.dropped.take() {
            self.core.drop_there(dropped, client).await;
        }
        Ok(())
    }

    /// Commits the local transaction.
    pub(crate) async fn commit_here(&mut self, client: &mut impl Client) -> Result<(), SqlError> {
        if let Err(failure) = self.finish_work().await {
            let failure = redact(self, None, failure);
            self.abort(client);
            return Err(failure.into());
        }
        if !self.talk.is_empty() {
            let room = self.core.hub.borrow().check_room(&self.talk);
            if let Err(error) = room {
                self.abort(client);
                return Err(error);
            }
        }
        self.reads_in_a_row = 0;
        let Some(active) = self.state.take() else { return Ok(()) };
        self.close_transaction_portals();
        let Active { mut txn, catalog, shared, temporary, sequences, wait, read_later, .. } = active;
        for reads in &read_later {
            self.core.with_shard(|shard| shard.absorb(&mut txn, reads));
        }
        let reshapes = catalog.is_some() || shared.is_some();
        let reshaping = if reshapes { self.core.reshape() } else { None };
        let id = txn.id();
        let result = match self.core.with_shard(|shard| shard.take_writes(&mut txn)) {
            None => match self.core.with_shard(|shard| shard.commit(txn)) {
                Ok(commit) => Ok(commit),
                Err(error) => self.not_committed(error, self.deadline()).await,
            },
            Some(draft) => self.commit_large(txn, draft).await,
        };
        self.database.count(result.is_ok());
        if let Ok(commit) = &result {
            if let Some(shared) = shared {
                self.core.publish_shared(shared);
            }
            if let Some(catalog) = catalog {
                self.publish(catalog, commit);
            }
            if let Some(own) = temporary {
                self.own.committed = own;
            }
            self.core.settle_sequences(&self.catalog(), &sequences);
        }
        let talk = (!self.talk.is_empty()).then(|| std::mem::take(&mut self.talk));
        self.report(result.is_ok(), client);
        self.core.release(id).await;
        let commit = match result {
            Ok(commit) => commit,
            Err(error) => {
                self.core.reshaped(reshaping);
                return Err(error);
            }
        };
        let wait = commit.wait.unwrap_or(LogIndex::ZERO).max(wait);
        match talk {
            None => self.wait_durable(wait).await?,
            Some(talk) => {
                self.talk_out(talk, wait);
                self.wait_durable(wait).await?;
                self.core.hub.borrow_mut().release(wait);
            }
        }
        self.core.reshaped(reshaping);
        if commit.wrote {
            self.proof = Proof { commits: self.proof.commits + 1, fresh: true };
        }
        Ok(())
    }

    /// Commits the transaction of a plain read, which has nothing to publish, report or release.
    pub(crate) async fn end_read(&mut self) -> Result<(), SqlError> {
        let Some(active) = self.state.take() else { return Ok(()) };
        self.close_transaction_portals();
        let result = match self.core.with_shard(|shard| shard.commit(active.txn)) {
            Ok(commit) => Ok(commit),
            Err(error) => self.not_committed(error, self.deadline()).await,
        };
        self.database.count(result.is_ok());
        self.reads_in_a_row += 1;
        match result?.wait {
            None => Ok(()),
            Some(wait) => self.wait_durable(wait).await,
        }
    }

    /// Commits a large transaction. Other sessions can use the core and the log while its record is encoded and written
    /// and its locks are released. If it changed the catalog it holds the catalog lock, so catalogs are still published
    /// in order.
    async fn commit_large(&mut self, txn: Txn, draft: Draft) -> Result<Commit, SqlError> {
        let encoded = tokio::task::spawn_blocking(move || draft.encode()).await;
        let encoded = encoded.map_err(|error| SqlError::internal(format!("encoding a commit failed: {error}")))?;
        let encoded = self.core.services.lay_by(encoded).await.map_err(SqlError::internal)?;
        match self.core.with_shard(|shard| shard.commit_encoded(txn, encoded)) {
            Ok(commit) => Ok(commit),
            Err(error) => self.not_committed(error, self.deadline()).await,
        }
    }

    /// Cleans up after a transaction: closes cursors, releases advisory locks, and restores and reports settings.
    pub(crate) fn report(&mut self, committed: bool, client: &mut impl Client) {
        self.close_transaction_cursors(committed);
        self.end_requests();
        for (name, value) in self.settings.end_transaction(committed) {
            self.tell(name, &value, client);
        }
    }

    /// Discards pending notifications and releases transaction-level advisory locks.
    fn end_requests(&mut self) {
        if !self.talk.is_empty() {
            self.talk = Talk::default();
        }
        if !self.transaction_locks.is_empty() {
            self.release_transaction_locks(0);
        }
    }

    /// Publishes the catalog of a committed transaction to all sessions.
    fn publish(&mut self, catalog: std::sync::Arc<cairn_sql_catalog::Catalog>, commit: &Commit) {
        let mut catalog = std::sync::Arc::unwrap_or_clone(catalog);
        catalog.stamp_rewrites(commit.at);
        catalog.settle_labels();
        self.database.publish(catalog);
        self.core.note_defined(commit);
    }

    /// Waits until `index` is durable, after which the commit can be acknowledged.
    pub(crate) async fn wait_durable(&mut self, index: LogIndex) -> Result<(), SqlError> {
        if index == LogIndex::ZERO {
            return Ok(());
        }
        self.last_commit = self.last_commit.max(index);
        match self.core.waits.durable(index).await {
            Fate::Happened => Ok(()),
            Fate::DidNotHappen => {
                let message = "could not commit because the leader changed before the transaction was replicated";
                Err(try_again(message))
            }
            Fate::Unknown => {
                let mut error = SqlError::new(
                    SqlState::STATEMENT_COMPLETION_UNKNOWN,
                    "transaction outcome is unknown because the log failed during commit",
                );
                error.fields_mut().fatal = true;
                Err(error)
            }
        }
    }

    /// Aborts the running transaction.
    pub(crate) fn abort(&mut self, client: &mut impl Client) {
        self.far.give_up();
        if let Some(active) = self.state.take() {
            self.core.with_shard(|shard| shard.abort(active.txn));
            self.database.count(false);
        }
        self.close_transaction_portals();
        self.report(false, client);
    }

    /// Fails the transaction after a statement's error. Must be called for every error that is sent to the client.
    pub fn statement_failed(&mut self) {
        self.set_config.take();
        self.asked.forget_requests();
        let goes_back = match &self.state {
            State::Block(active) | State::Failed(Some(active)) => !active.savepoints.is_empty(),
            State::Failed(None) | State::Implicit(_) | State::Idle => false,
        };
        if !goes_back {
            self.far.give_up();
        }
        match std::mem::take(&mut self.state) {
            State::Block(active) if active.savepoints.is_empty() => {
                // No savepoint can recover the transaction, so release its locks now.
                self.failed_block = active.chained.then(|| active.characteristics());
                self.core.with_shard(|shard| shard.abort(active.txn));
                self.release_transaction_locks(0);
                self.state = State::Failed(None);
            }
            State::Block(active) => self.state = State::Failed(Some(active)),
            State::Implicit(active) => {
                self.core.with_shard(|shard| shard.abort(active.txn));
                self.database.count(false);
                let taken_back = self.settings.end_transaction(false);
                self.news.extend(taken_back.into_iter().map(|(name, _)| name));
                self.end_requests();
                self.close_transaction_portals();
            }
            state @ (State::Idle | State::Failed(_)) => self.state = state,
        }
    }

    /// SAVEPOINT
    pub(crate) fn savepoint(&mut self, name: String) -> Result<(), SqlError> {
        let (settings, talk, locks) = (self.settings.mark(), self.talk.mark(), self.transaction_locks.len());
        let (core, due, constraints) = (self.core.clone(), self.far.count_due(), self.far.count_constraints());
        let active = self.block("SAVEPOINT")?;
        let id = core.with_shard(|shard| shard.savepoint(&mut active.txn));
        active.savepoints.push(Savepoint {
            due,
            constraints,
            name,
            id,
            settings,
            catalog: active.catalog.clone(),
            shared: active.shared.clone(),
            access: active.access,
            temporary: active.temporary.clone(),
            deferrals: active.deferrals.clone(),
            talk,
            locks,
        });
        Ok(())
    }

    /// RELEASE
    pub(crate) fn release(&mut self, name: &str) -> Result<(), SqlError> {
        let core = self.core.clone();
        let active = self.block("RELEASE SAVEPOINT")?;
        let at = active.savepoint(name)?;
        let id = active.savepoints[at].id;
        // READ ONLY ends with the subtransaction that set it.
        active.access = active.savepoints[at].access;
        active.savepoints.truncate(at);
        let released = core.with_shard(|shard| shard.release(&mut active.txn, id)).map_err(txn_error);
        self.cursors.values_mut().for_each(|cursor| cursor.depth = cursor.depth.min(at));
        self.large_objects.release(at);
        released
    }

    /// Executes ROLLBACK TO, which also recovers a failed block. The caller then awaits `roll_back_participants`.
    pub(crate) fn rollback_to(&mut self, name: &str, client: &mut impl Client) -> Result<(), SqlError> {
        let mut active = match std::mem::take(&mut self.state) {
            State::Block(active) | State::Failed(Some(active)) => active,
            other => {
                let failed = matches!(other, State::Failed(_));
                self.state = other;
                return Err(if failed {
                    SqlError::new(SqlState::INVALID_SAVEPOINT, format!("savepoint \"{name}\" does not exist"))
                } else {
                    outside("ROLLBACK TO SAVEPOINT")
                });
            }
        };
        let at = match active.savepoint(name) {
            Ok(at) => at,
            Err(error) => {
                self.state = State::Failed(Some(active));
                return Err(error);
            }
        };
        active.savepoints.truncate(at + 1);
        let savepoint = &active.savepoints[at];
        let (id, settings, catalog) = (savepoint.id, savepoint.settings, savepoint.catalog.clone());
        let temporary = savepoint.temporary.clone();
        (active.shared, active.access) = (savepoint.shared.clone(), savepoint.access);
        let (talk, locks) = (savepoint.talk, savepoint.locks);
        self.far.roll_back_to(at, savepoint);
        let result = self.core.with_shard(|shard| shard.rollback_to(&mut active.txn, id)).map_err(txn_error);
        (active.catalog, active.temporary) = (catalog, temporary);
        active.deferrals = active.savepoints[at].deferrals.clone();
        self.state = State::Block(active);
        self.large_objects.roll_back(at);
        self.cursors.retain(|_, cursor| !cursor.fresh || cursor.depth <= at);
        self.talk.rollback_to(talk);
        self.release_transaction_locks(locks);
        for (name, value) in self.settings.rollback_to(settings) {
            self.tell(name, &value, client);
        }
        result
    }

    /// Returns the transaction of an open block that has not failed.
    fn block(&mut self, what: &str) -> Result<&mut Active, SqlError> {
        match &mut self.state {
            State::Block(active) => Ok(active),
            State::Failed(_) => Err(crate::block::aborted()),
            State::Idle | State::Implicit(_) => Err(outside(what)),
        }
    }

    /// Stores the sequence positions that this statement advanced. They must be durable before the commit is
    /// acknowledged.
    pub(crate) fn flush_sequences(&mut self) -> Result<(), SqlError> {
        let core = self.core.clone();
        let flushed = core.with_shard(|shard| core.sequences.borrow_mut().flush(shard)).map_err(catalog_error)?;
        let Some(commit) = flushed else { return Ok(()) };
        core.note_defined(&commit);
        if let (Some(index), Some(active)) = (commit.wait, self.state.active()) {
            active.wait = active.wait.max(index);
        }
        Ok(())
    }
}

impl Core {
    /// Records the log index of a commit that changed the catalog or reserved sequence values.
    fn note_defined(&self, commit: &Commit) {
        let defined = &self.undertakings.defined;
        defined.set(defined.get().max(commit.wait.unwrap_or(LogIndex::ZERO)));
    }

    /// Applies committed sequence changes. Altered sequences reserve values under their new definitions, and obsolete
    /// counters are removed.
    pub(crate) fn settle_sequences(&self, catalog: &Catalog, changed: &[(Oid, Oid)]) {
        if changed.is_empty() {
            return;
        }
        let mut sequences = self.sequences.borrow_mut();
        for (sequence, place) in changed {
            match catalog.sequence(*sequence).is_some_and(|now| now.place == *place) {
                true => sequences.reserve_anew(*place),
                false => sequences.forget(*place),
            }
        }
    }
}

/// Upgrades a read-write REPEATABLE READ transaction to SERIALIZABLE, because cross-shard constraint checks must not
/// miss newer rows.
fn stricter(isolation: IsolationLevel, access: Access) -> Isolation {
    match (isolation, access) {
        (IsolationLevel::RepeatableRead, Access::ReadWrite) => Isolation::Serializable,
        _ => isolation_of(isolation),
    }
}

fn outside(what: &str) -> SqlError {
    SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, format!("{what} can only be used in transaction blocks"))
}

fn chain_outside(what: &str) -> SqlError {
    outside(&format!("{what} AND CHAIN"))
}
