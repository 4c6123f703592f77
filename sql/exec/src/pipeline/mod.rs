//! The statement pipeline. Clients, routines, plugins and the embedded library all run a statement through [`run`].
//!
//! | Stage | Work | Why it comes here |
//! |---|---|---|
//! | admit | Choose the path. On the general path, check the privileges and the [`Site`]. | A refusal must have no effect. |
//! | begin | Begin the transaction, if necessary, and the statement. | Locks belong to a transaction. |
//! | lock | Lock the tables. Bind the statement again if the catalog has changed. | Only the locks keep a plan valid. |
//! | snapshot | With other replica sets, agree on a timestamp. | A lock wait may need a newer snapshot. |
//! | execute | Plan, and run time slices until the plan is done. | |
//! | finish | Store sequence positions, apply side effects, send notices, check quotas. | A restart would repeat them. |
//!
//! `admit::choose_path` selects one of three paths:
//!
//! - A **point read** is a short autocommit query. It has a transaction of its own, and takes no locks.
//! - An **immediate** statement uses only local tables, and gets their locks at once. It passes all stages in one
//!   synchronous call, unless its plan stops. It then continues in the same driver as on the general path.
//! - The **general** path has all stages, and can wait in each. The session crate implements it, because DDL, utility
//!   statements and shards need the higher crates.
//!
//! The first two are the *fast paths*. They may decline a statement until it has read or written a row. On a coordinator,
//! which has no local tables, the `routed` path takes their place for statements that one shard runs unchanged.

pub(crate) mod admit;
pub mod batch;
mod immediate;
pub(crate) mod point_read;
#[doc(hidden)]
pub mod routed;
mod site;

use std::rc::Rc;
use std::time::Instant;

use cairn_sql_types::Datum;

pub(crate) use self::admit::Needs;
use self::admit::{Path, choose_path};
pub use self::immediate::Unfinished;
pub use self::site::Site;
use crate::auth::redact::redact;
use crate::backend::Backend;
use crate::client::{Client, Formats};
use crate::client_ref::ClientRef;
use crate::execute::modify;
use crate::execute::statements::{Completed, ResultOptions, send_deferred_notices};
use crate::execute::typed_rows::RowCollector;
use crate::failure::Failure;
use crate::layers::BoxFuture;
use crate::plan::prepared::Prepared;
use crate::tag::Tag;
use crate::transaction::state::TransactionState;

/// One execution of a statement.
#[derive(Clone, Copy)]
pub struct StatementContext<'a> {
    /// The statement. The lock stage may replace it with one that is bound to a newer catalog.
    pub prepared: &'a Rc<Prepared>,
    /// The parameter values.
    pub params: &'a [Datum],
    /// How the result is returned.
    pub options: ResultOptions<'a>,
    /// The end of `statement_timeout`.
    pub deadline: Option<Instant>,
}

impl<'a> StatementContext<'a> {
    /// Starts the statement's timeout.
    #[inline]
    pub fn new(backend: &Backend, prepared: &'a Rc<Prepared>, params: &'a [Datum], options: ResultOptions<'a>) -> Self {
        Self { prepared, params, options, deadline: backend.statement_deadline() }
    }
}

/// The outcome of [`try_run`].
pub enum Attempt<'a> {
    /// The statement has completed.
    Done(Tag),
    /// It has had no effect, and needs the general path.
    Declined,
    /// It has started and must wait.
    Unfinished(Box<Unfinished<'a>>),
}

/// Runs a statement. The caller reports the result to the client, and calls `statement_failed` on an error.
#[inline]
pub async fn run(
    backend: &mut Backend,
    statement: &StatementContext<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let mut client = ClientRef::new(client);
    match try_run(backend, statement, &mut client)? {
        Attempt::Done(tag) => Ok(Completed::Tag(tag)),
        attempt => attempt.finish(backend, statement, client).await,
    }
}

/// Runs a statement on a fast path, as far as that is possible without waiting.
pub fn try_run<'a>(
    backend: &mut Backend,
    statement: &StatementContext<'a>,
    client: &mut ClientRef<'_>,
) -> Result<Attempt<'a>, Failure> {
    let StatementContext { prepared, params, options, .. } = *statement;
    match choose_path(backend, prepared, params, options) {
        Path::General => Ok(Attempt::Declined),
        Path::PointRead(plan) => {
            Ok(point_read::run(backend, prepared, &plan, params, options, client)
                .map_or(Attempt::Declined, Attempt::Done))
        }
        Path::Immediate => match immediate::start(backend, statement, client) {
            Ok(unfinished @ (Attempt::Declined | Attempt::Unfinished(_))) => Ok(unfinished),
            done => conclude(backend, prepared, done, client),
        },
    }
}

/// Runs a plain read for a caller that cannot wait. Returns `false`, without any effect, if it would wait or fail.
#[inline]
pub fn try_read(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    rows: &mut RowCollector,
) -> Result<bool, Failure> {
    if prepared.needs() != Needs::Snapshot || prepared.has_side_effects() {
        return Ok(false);
    }
    let options =
        ResultOptions { formats: &Formats::default(), rows_max: None, describe: false, alone: !backend.in_block() };
    let (statement, client) = (StatementContext::new(backend, prepared, params, options), &mut ClientRef::new(rows));
    match try_run(backend, &statement, client)? {
        Attempt::Done(_) => Ok(true),
        Attempt::Declined => Ok(false),
        Attempt::Unfinished(unfinished) => Ok(unfinished.abandon(backend, client).map(|()| false)?),
    }
}

impl<'a> Attempt<'a> {
    /// Runs the rest of the statement.
    #[inline(never)]
    pub fn finish<'b>(
        self,
        backend: &'b mut Backend,
        statement: &'b StatementContext<'a>,
        client: ClientRef<'b>,
    ) -> BoxFuture<'b, Result<Completed, Failure>> {
        let StatementContext { prepared, params, options, .. } = *statement;
        match self {
            Self::Done(tag) => Box::pin(std::future::ready(Ok(Completed::Tag(tag)))),
            Self::Declined => backend.dispatcher.run_statement(backend, prepared.clone(), params, options, client),
            Self::Unfinished(unfinished) => Box::pin(unfinished.finish(backend, statement, client)),
        }
    }
}

/// Lets a statement that is alone in its transaction check deferred constraints as it goes. Functions, triggers and
/// data-modifying WITH items write in several steps, and a later step may repair what an earlier one violates.
#[inline]
pub fn check_constraints_early(backend: &mut Backend, statement: &StatementContext<'_>) {
    let prepared = statement.prepared;
    if statement.options.alone
        && matches!(backend.state, TransactionState::Implicit(_))
        && !(prepared.calls_procedures() || prepared.is_staged() || modify::fires_triggers(backend, prepared))
        && let Some(active) = backend.state.active()
    {
        active.deferrals.check_at_statement_end();
    }
}

/// Ends the finish stage, also after an error.
#[inline]
pub fn conclude<T>(
    backend: &mut Backend,
    prepared: &Prepared,
    done: Result<T, Failure>,
    client: &mut impl Client,
) -> Result<T, Failure> {
    // The notices precede the error, and no longer count against the quota once they are sent.
    send_deferred_notices(backend, client);
    match done {
        Ok(done) => backend.check_quotas().map(|()| done).map_err(Failure::from),
        Err(failure) => Err(redact(backend, Some(prepared), failure)),
    }
}
