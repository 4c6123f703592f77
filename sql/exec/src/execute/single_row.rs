//! Single-row fast path for callers inside the server. A statement that reads or writes one local row by its key skips
//! dispatch and the choice of an executor. It runs the same plan under the same locks as on the general path.

use std::rc::Rc;

use cairn_sql_short::ShortPlan;
use cairn_sql_types::Datum;

use crate::auth::redact::redact;
use crate::backend::Backend;
use crate::client::NullClient;
use crate::command_name::command_name;
use crate::execute::driver::Run;
use crate::execute::modify::{self, InputRows};
use crate::execute::statements::{self, Completed};
use crate::execute::typed_rows::Rows;
use crate::failure::Failure;
use crate::plan::prepared::Prepared;
use crate::settings::Executor;
use crate::transaction::{in_doubt, locks};

/// One execution on the fast path.
pub struct SingleRowRun<'a> {
    backend: &'a mut Backend,
    prepared: &'a Prepared,
    plan: Rc<ShortPlan>,
}

impl<'a> SingleRowRun<'a> {
    /// Returns `None` if the statement needs the general path, as it does until that has planned it. The statement must
    /// be bound to the current catalog.
    #[inline]
    pub fn new(backend: &'a mut Backend, prepared: &'a Prepared) -> Option<Self> {
        let plan =
            prepared.short.borrow().as_ref()?.plan.as_ref().ok().filter(|plan| plan.has_single_row_form())?.clone();
        let needs_session = prepared.has_side_effects()
            || prepared.has_nested_calls()
            || prepared.is_staged()
            || prepared.bound.as_ref()?.flags.sessions;
        let is_local = !(backend.core.has_remote_tiers()
            || backend.core.is_reader()
            || in_doubt::has_in_doubt_transactions(backend));
        let is_usual = !backend.is_failed() && backend.settings.decoded().executor == Executor::Auto;
        (is_local && is_usual && !needs_session).then_some(Self { backend, prepared, plan })
    }

    /// Runs the statement. Returns `None` without any effect after a wait for DDL, or if a trigger must fire. The
    /// caller then takes the general path.
    #[inline]
    pub async fn run(self, params: &[Datum]) -> Result<Option<Rows>, Failure> {
        let Self { backend, prepared, plan } = self;
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        in_doubt::check_snapshot_covers_resolved_commits(backend, prepared)?;
        let deadline = backend.statement_deadline();
        if let Some(ticket) = locks::try_lock_statement_tables(backend, prepared)? {
            Box::pin(locks::wait_for_lock(backend, ticket, deadline)).await?;
            backend.restart_statement()?;
            statements::leave_snapshot_open(backend);
            return Ok(None);
        }
        if let Some(statement) = prepared.statement().filter(|_| !plan.is_read_only()) {
            backend.check_tables_writable(command_name(statement), prepared.tables())?;
        }
        let is_write = prepared.query().is_none();
        if is_write && backend.statement.frame.inherited_view.take().is_some() {
            backend.statement.scratch.view = None;
        }
        let (run, mut rows) = (Run { plan: &plan, prepared, params, deadline, can_escalate: false }, Rows::default());
        let done = run.drive(backend, InputRows::default(), |backend, _| {
            rows.truncate(0);
            backend.run_on_core(|exec, _| plan.execute_single_row(exec, &mut rows), params)
        });
        let Some(done) = done.await.map(Option::flatten).transpose() else {
            statements::leave_snapshot_open(backend);
            return Ok(None);
        };
        let count = match done.map(|done| done.rows) {
            written @ (Ok(0) | Err(_)) if is_write => {
                modify::check_constant_errors(backend, prepared, params, written.map(|_| Completed::tag(""))).map(|_| 0)
            }
            count => count,
        };
        let count = count.map_err(|failure| redact(backend, Some(prepared), failure))?;
        if statements::needs_end_statement(backend) {
            Box::pin(backend.end_statement(deadline, &mut NullClient)).await?;
        }
        backend.check_quotas()?;
        Ok(Some(rows.with_count(count)))
    }
}
