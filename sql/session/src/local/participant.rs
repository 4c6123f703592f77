//! The participant of a local transaction: a backend on the shard, which the coordinator calls directly.
//!
//! Object IDs, user-defined type IDs and column positions differ between shards. The participant therefore binds the
//! statement's text to its own catalog, and values of user-defined types are converted.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::remote::with_named_types;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_binder::utility::{IsolationLevel, TransactionModes};
use cairn_sql_distributed::participant::settings::remote_settings;
use cairn_sql_distributed::transaction::handover::HandedOverParticipant;
use cairn_sql_exec::backend::{Backend, ConnectInfo};
use cairn_sql_exec::client::{Client, Format, NullClient};
use cairn_sql_exec::core::activity::Origin;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::execute::suspended::{self, PendingRows};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepare;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::plan::revalidate::{is_plan_current, params_of};
use cairn_sql_exec::settings::assign;
use cairn_sql_exec::transaction::control;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::user::UserKind;
use cairn_sql_types::{Datum, SqlError, Type, io};
use cairn_txn::SnapshotGuard;
use tokio::io::DuplexStream;

use crate::local::coordinator::ShardCoordinator;
use crate::{dispatch, protocol};

/// A session's backend on the coordinator's own shard. It shares the session's cancel flag.
pub(super) struct LocalParticipant {
    pub(super) backend: Backend,
    settings: Vec<(String, String)>,
    /// The catalog version for which `settings` were computed, or `None` if the session's settings may have changed.
    pub(super) settings_version: Option<u64>,
    enlistment: Option<Enlistment>,
}

/// The participant's part in the open transaction.
struct Enlistment {
    /// The coordinator's catalog at the first statement.
    catalog: SnapshotGuard,
    /// It has changed or locked rows.
    has_work: bool,
    /// It has read rows that the commit must validate.
    has_reads: bool,
}

/// Returns whether a statement writes or locks rows.
pub(super) fn changes_rows(prepared: &Prepared) -> bool {
    prepared.query().is_none() || prepared.locks()
}

/// Returns whether a participant's rows mean the same to the client and to the coordinator's portals. The binary forms
/// of arrays and composite types contain type IDs.
pub(super) fn can_return_rows(prepared: &Prepared, options: ResultOptions<'_>) -> bool {
    let is_portable = |(at, column): (usize, &OutputColumn)| {
        let has_no_ids = || options.formats.of(at) == Format::Text || column.ty.id.user_kind() == Some(UserKind::Enum);
        !column.ty.id.is_user_defined() || options.rows_max.is_none() && has_no_ids()
    };
    prepared.columns().unwrap_or(&[]).iter().enumerate().all(is_portable)
}

impl LocalParticipant {
    /// Opens the participant of `session`, with its own process ID.
    pub(super) fn open(coordinator: &ShardCoordinator, session: &Backend, process: i32) -> Result<Self, SqlError> {
        let info = ConnectInfo {
            user: session.activity.user.clone(),
            database: Some(coordinator.core.remote_database_name(session.database.oid)),
            settings: Vec::new(),
            origin: Origin::default(),
            process,
            cancel: session.cancel.clone(),
        };
        let mut backend = Backend::open(coordinator.shard.clone(), info)?;
        backend.become_participant();
        backend.deny_files();
        Ok(Self { backend, settings: Vec::new(), settings_version: None, enlistment: None })
    }

    pub(super) fn has_work(&self) -> bool {
        self.enlistment.as_ref().is_some_and(|enlistment| enlistment.has_work)
    }

    /// Returns whether the transaction cannot continue without this participant. Even under READ COMMITTED, its commit
    /// must wait until the rows that it has read are durable.
    pub(super) fn is_needed(&self) -> bool {
        let (Some(enlistment), Some(active)) = (&self.enlistment, self.backend.state.active_ref()) else {
            return false;
        };
        enlistment.has_work
            || enlistment.has_reads
            || active.txn.newest_read() > self.backend.core.waits.durable_index()
    }

    /// Returns whether no schema change lies between the participant's first statement and `catalog`.
    pub(super) fn has_seen(&self, catalog: SnapshotGuard) -> bool {
        self.enlistment.as_ref().is_none_or(|enlistment| enlistment.catalog == catalog)
    }

    /// Returns a current statement and its parameters in the shard's terms. After any error, the catalog shard runs it.
    pub(super) fn bind<'v>(
        &mut self,
        session: &mut Backend,
        prepared: &Prepared,
        params: &'v [Datum],
    ) -> Option<(Rc<Prepared>, Cow<'v, [Datum]>)> {
        if self.settings_version != Some(prepared.catalog_version) {
            self.update_settings(session).ok()?;
            self.settings_version = Some(prepared.catalog_version);
        }
        let cached = prepared.shard_plan.borrow().clone();
        let is_current = |plan: &Rc<Prepared>| is_plan_current(&self.backend, plan) && !plan.depends_on_session();
        let plan = cached.filter(is_current).or_else(|| self.prepare(session, prepared))?;
        if !prepared.params().iter().any(|ty| ty.id.is_user_defined()) {
            return Some((plan, params.into()));
        }
        let types = prepared.params().iter().zip(plan.params());
        let converted = params.iter().zip(types).map(|(value, (from, to))| self.convert(session, value, *from, *to));
        let params = converted.collect::<Result<Vec<_>, _>>().ok()?;
        Some((plan, params.into()))
    }

    /// Applies the session's settings. They change only between the participant's transactions.
    #[cold]
    fn update_settings(&mut self, session: &mut Backend) -> Result<(), SqlError> {
        let wanted = remote_settings(session, &self.settings)?;
        let mut changed = wanted.iter().filter(|setting| !self.settings.contains(setting));
        let applied = changed.try_for_each(|(name, value)| {
            assign::set_parameter(&mut self.backend, name, Some(value), false, &mut NullClient)
        });
        self.backend.settings.end_transaction(applied.is_ok());
        applied.map(|()| self.settings = wanted)
    }

    #[cold]
    fn prepare(&mut self, session: &Backend, prepared: &Prepared) -> Option<Rc<Prepared>> {
        // Literals such as 'now' are evaluated when they are bound.
        self.backend.settings.eval_mut().transaction_start = session.settings.decoded().eval.transaction_start;
        let plan = if prepared.is_parameterized() {
            prepare::prepare_again(&mut self.backend, prepared).ok()?
        } else {
            let mut types = params_of(prepared);
            let text = with_named_types(&prepared.text, &mut types, &session.catalog()).ok()?;
            prepare::prepare_one(&mut self.backend, &text, &types).ok()?
        };
        let builtin_types = |statement: &Prepared| {
            let columns = statement.columns().unwrap_or(&[]).iter().map(|column| &column.ty);
            Vec::from_iter(
                statement.params().iter().chain(columns).map(|ty| Some(ty.id).filter(|id| !id.is_user_defined())),
            )
        };
        (builtin_types(&plan) == builtin_types(prepared)).then(|| prepared.shard_plan.borrow_mut().insert(plan).clone())
    }

    /// Converts a parameter through its binary form, as if it were sent to a remote session.
    fn convert(&self, session: &Backend, value: &Datum, from: Type, to: Type) -> Result<Datum, SqlError> {
        if value.is_null() || !from.id.is_user_defined() {
            return Ok(value.clone());
        }
        session.with_eval_context(|context| {
            let mut bytes = Vec::new();
            io::send(context, from.id, value, &mut bytes);
            self.backend.with_eval_context(|context| io::receive(context, to.id, &bytes))
        })
    }

    /// Makes a statement part of the session's transaction, which the first one begins on the shard.
    pub(super) fn enlist(
        &mut self,
        session: &Backend,
        prepared: &Prepared,
        catalog: SnapshotGuard,
    ) -> Result<(), SqlError> {
        let isolation = session.transaction_modes().isolation;
        if self.enlistment.is_none() {
            // A READ ONLY transaction would see only durable commits.
            let modes = TransactionModes { isolation: Some(isolation), read_only: Some(false), deferrable: None };
            control::begin_block(&mut self.backend, &modes, &mut NullClient)?;
        }
        let enlistment = self.enlistment.get_or_insert(Enlistment { catalog, has_work: false, has_reads: false });
        enlistment.has_work |= changes_rows(prepared);
        enlistment.has_reads |= isolation == IsolationLevel::Serializable && !prepared.tables().is_empty();
        Ok(())
    }

    /// Runs a statement and sends its rows to the client. With `options.alone`, it also commits.
    pub(super) async fn execute(
        &mut self,
        plan: Rc<Prepared>,
        params: &[Datum],
        options: ResultOptions<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        if let Some(completed) = protocol::try_point_read(&mut self.backend, &plan, params, options, client) {
            return Ok(completed);
        }
        let completed = match dispatch::run_statement(&mut self.backend, plan, params, options, client).await? {
            Completed::Suspended(pending) => Completed::Suspended(Box::pin(self.fetch_all(pending)).await?),
            completed => completed,
        };
        if options.alone {
            self.commit().await?;
        }
        Ok(completed)
    }

    /// Finishes a suspended query, so that its portal can move with the session.
    async fn fetch_all(&mut self, mut pending: PendingRows) -> Result<PendingRows, Failure> {
        let (mut all, deadline) = (PendingRows::default(), self.backend.statement_deadline());
        while let Some(row) = suspended::next_pending_row(&mut self.backend, &mut pending, deadline).await? {
            all.rows.push_back(row);
        }
        Ok(all)
    }

    pub(super) async fn commit(&mut self) -> Result<(), SqlError> {
        control::commit_transaction(&mut self.backend, &mut NullClient).await
    }

    /// Aborts the open transaction, if any.
    pub(super) fn abort(&mut self) {
        self.enlistment = None;
        if !matches!(self.backend.state, TransactionState::Idle) {
            control::abort_transaction(&mut self.backend, &mut NullClient);
        }
    }

    /// Removes from an error what is valid only on the shard. That includes the mark of its redaction, because the shard
    /// does not know the client's privileges.
    pub(super) fn export_error(&self, error: &SqlError) -> SqlError {
        let mut error = self.backend.with_type_names_in_error(error).into_owned();
        let fields = error.fields_mut();
        (fields.position, fields.routine) = (None, None);
        error
    }

    /// Splits an enlisted participant into the backend that stays on the shard, and the catalog shard's handle to it.
    pub(super) fn split(
        self,
        shard: Arc<str>,
        pipe: DuplexStream,
        secret: [u8; 4],
    ) -> (Backend, HandedOverParticipant) {
        let Self { backend, settings, settings_version: _, enlistment } = self;
        let Enlistment { catalog, has_work, has_reads: _ } = enlistment.expect("the participant is needed");
        let cancel_key = (backend.process, secret);
        (backend, HandedOverParticipant { shard, pipe, cancel_key, settings, joined_at: catalog.at, has_work })
    }
}
