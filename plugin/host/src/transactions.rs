//! The coordinator's side of services' transactions. Each is a task with an internal session of the plugin's role.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;

use cairn_plugin::messages::{Reply, Request};
use cairn_sql_catalog::functions::OWNER;
use cairn_sql_exec::auth::role_switch::RoleSwitch;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::cancel::CancelFlag;
use cairn_sql_exec::core::{Core, LocalFuture, to_postgres_micros};
use cairn_sql_exec::transaction::handover::{Mobility, is_move_request, move_request};
use cairn_sql_plpgsql::spi;
use cairn_sql_types::{Datum, SqlError};
use tokio::sync::{mpsc, oneshot};

use crate::call_chains::Depth;
use crate::error::{NEEDS_CATALOG_LEADER, Result, error, link_lost};
use crate::protocol::Claim;
use crate::routines::SessionState;
use crate::subtransactions::{depth_after, is_recoverable};
use crate::version::VersionId;
use crate::{Coordinator, data, store};

type Replier = oneshot::Sender<Result<Reply>>;

/// The open transactions of one link. Dropping them aborts them.
#[derive(Default)]
pub(crate) struct Transactions(RefCell<HashMap<u64, Handle>>);

struct Handle {
    requests: mpsc::UnboundedSender<(Request, Replier)>,
    /// `None` once the commit is requested, which must not be interrupted.
    cancel: Option<CancelFlag>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.cancel.iter().for_each(CancelFlag::end_session);
    }
}

impl Transactions {
    pub(crate) fn begin(
        &self,
        core: &Rc<Core>,
        coordinator: &Coordinator,
        number: u64,
        (version, depth): (VersionId, Depth),
        claim: Option<Claim>,
    ) -> LocalFuture<Result<Reply>> {
        let mut backend = match store::open_as_plugin(core, &version) {
            Ok(backend) => backend,
            Err(error) => return Box::pin(std::future::ready(Err(error))),
        };
        if core.is_coordinator() {
            backend.mobility = Mobility::OnCoordinator;
        }
        let (cluster, member) = (coordinator.cluster.clone(), coordinator.chains.join(&backend, depth));
        backend.plugin_state = Some(Rc::new(SessionState::for_service(version.clone(), member.depth)));
        let ((requests, received), (replier, reply)) = (mpsc::unbounded_channel(), oneshot::channel());
        self.0.borrow_mut().insert(number, Handle { requests, cancel: Some(backend.cancel.clone()) });
        tokio::task::spawn_local(async move {
            let mut replier = Some(replier);
            let mut work = serve(&mut backend, &version, claim, received, &mut replier).await;
            // Without the lease, its reads may be stale and its errors temporary.
            if backend.core.has_failed() || !cluster.confirm_lease().await {
                work = Err(error(b"40001", "the instance is no longer the leader"));
            }
            let outcome = spi::finish(&mut backend, work).await.map_err(|error| match is_move_request(&error) {
                true => SqlError::new(NEEDS_CATALOG_LEADER, "the transaction needs the catalog leader"),
                false => error,
            });
            drop(member);
            replier.map(|replier| replier.send(outcome.map(Reply::from)))
        });
        Box::pin(async { reply.await.map_err(|_| link_lost())? })
    }

    pub(crate) fn request(&self, number: u64, request: Request) -> LocalFuture<Result<Reply>> {
        let ((replier, reply), mut open) = (oneshot::channel(), self.0.borrow_mut());
        let commits = matches!(request, Request::Commit);
        let is_sent = open.get(&number).is_some_and(|handle| handle.requests.send((request, replier)).is_ok());
        if commits && let Some(mut handle) = open.remove(&number) {
            handle.cancel = None;
        }
        let failure =
            move || if is_sent { link_lost() } else { error(b"57P01", "the handler's session was terminated") };
        Box::pin(async move { reply.await.map_err(|_| failure())? })
    }

    pub(crate) fn abort(&self, number: u64) {
        self.0.borrow_mut().remove(&number);
    }
}

/// Serves requests until one fails or asks for the commit. `replier` is then that of the unanswered request.
async fn serve(
    backend: &mut Backend,
    version: &VersionId,
    claim: Option<Claim>,
    mut requests: mpsc::UnboundedReceiver<(Request, Replier)>,
    replier: &mut Option<Replier>,
) -> Result<()> {
    spi::begin(backend).await?;
    let begun = match claim {
        Some(claim) => Reply::from(take_claim(backend, version, claim).await?),
        None => Reply::from(i64::from(SessionState::of(backend).depth.get().0)),
    };
    let (state, role) = (SessionState::of(backend), store::role_of(&backend.core, version)?);
    let _restricted = RoleSwitch::restricted(backend, role);
    state.use_settings(backend, version, role, &[])?;
    let (mut reply, mut subtransactions) = (Ok(begun), 0);
    loop {
        replier.take().map(|replier| replier.send(reply));
        let (request, next) = backend.interruptible(None, requests.recv()).await?.ok_or_else(link_lost)?;
        *replier = Some(next);
        if matches!(request, Request::Commit) {
            return Ok(());
        }
        if !backend.core.wait_for_catalog().await {
            return Err(move_request());
        }
        backend.record_statement_time();
        let depth = depth_after(&request, subtransactions)?;
        reply = data::serve(backend, &state.statements, request, true).await;
        match &reply {
            Ok(_) => subtransactions = depth,
            Err(error) if subtransactions > 0 && is_recoverable(error) => {}
            Err(error) => return Err(error.clone()),
        }
    }
}

/// Records the run of a job in its own transaction. Returns false if it has already run for this scheduled time.
async fn take_claim(backend: &mut Backend, version: &VersionId, claim: Claim) -> Result<bool> {
    let _superuser = RoleSwitch::restricted(backend, OWNER);
    let sql = "INSERT INTO cairn_plugin.jobs VALUES ($1, $2, greatest($3, pg_catalog.now())) ON CONFLICT (plugin, job) \
               DO UPDATE SET last_run = excluded.last_run WHERE jobs.last_run < $3";
    let due = Datum::Timestamptz(to_postgres_micros(claim.due as u64 * 1_000_000));
    Ok(spi::query(backend, sql, &[Datum::text(version.name.as_str()), Datum::text(claim.job), due]).await?.count > 0)
}
