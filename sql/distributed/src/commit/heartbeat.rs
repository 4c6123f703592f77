//! Coordinator heartbeats. A coordinator that freezes or loses power closes no connections, so its remote sessions would
//! hold their locks forever.
//!
//! Each remote session names its coordinator, which sends heartbeats to the shard for as long as it has sessions there.
//! The shard ends the sessions when the heartbeats stop. It counts its own ticks instead of reading a clock, so that a
//! pause of the shard does not look like a silent coordinator. Only availability depends on this.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_sql_exec::core::activity::SessionActivity;
use cairn_sql_exec::core::{Core, wait_graph};
use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};

use crate::commit::messages::{self, ControlSessions, REQUEST_TIMEOUT, Request};
use crate::commit::resolver;
use crate::participant::connection::RemoteSession;
use crate::state::CoreStateExt;
use crate::transaction::recovery;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// The interval at which a shard checks a coordinator.
const TICK: Duration = Duration::from_millis(500);

/// A coordinator has gone after this many ticks without a heartbeat.
const SILENT_TICKS_MAX: u32 = 20;

/// Identifies one core for as long as it coordinates.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct CoordinatorId {
    token: u64,
    /// The cluster id, if the core leads the catalog shard.
    leads: Option<String>,
}

/// The heartbeats that a core sends and receives.
#[derive(Default)]
pub(crate) struct Heartbeats {
    token: OnceCell<u64>,
    /// The shards that receive heartbeats, each with whether a session was attached since the last one.
    receivers: RefCell<BTreeMap<String, bool>>,
    senders: RefCell<BTreeMap<CoordinatorId, Sender>>,
}

#[derive(Default)]
struct Sender {
    sessions: Vec<Weak<SessionActivity>>,
    /// The session of the last heartbeat.
    heartbeat_session: Option<Weak<SessionActivity>>,
    silent_ticks: u32,
}

async fn own_id(core: &Core) -> Result<CoordinatorId, SqlError> {
    let token = *core.remote_state.get().heartbeats.token.get_or_init(|| core.next_random());
    let leads = if core.is_coordinator() { None } else { Some(recovery::cluster_id(core).await?) };
    Ok(CoordinatorId { token, leads })
}

/// Makes a new remote session depend on this core's heartbeats. A shard in the same process needs none, and a
/// follower's sessions only read.
pub(crate) async fn attach(core: &Rc<Core>, shard: &str, remote: &mut RemoteSession) -> Result<(), SqlError> {
    if !core.site().can_write() || core.services.has_shard(shard) {
        return Ok(());
    }
    let id = own_id(core).await?;
    messages::send::<()>(remote, shard, &Request::Attach(id.clone()).to_query()).await?;
    if core.remote_state.get().heartbeats.receivers.borrow_mut().insert(shard.to_owned(), true).is_none() {
        tokio::task::spawn_local(send_heartbeats(Rc::downgrade(core), shard.to_owned(), id));
    }
    Ok(())
}

async fn send_heartbeats(core: Weak<Core>, shard: String, id: CoordinatorId) {
    let (session, request) = (ControlSessions::default(), Request::Heartbeat(id));
    while let Some(core) = core.upgrade().filter(|core| !core.has_failed()) {
        let receivers = &core.remote_state.get().heartbeats.receivers;
        receivers.borrow_mut().insert(shard.clone(), false);
        let pause = core.sleep(HEARTBEAT_INTERVAL);
        // After a partition, a new connection recovers sooner than TCP's retransmissions.
        let reply = core.timeout(REQUEST_TIMEOUT, session.send::<bool>(&core, &shard, &request)).await;
        let has_sessions = reply.ok().and_then(Result::ok);
        if !has_sessions.unwrap_or_else(|| resolver::exists(&core, &shard)) && !receivers.borrow()[&shard] {
            receivers.borrow_mut().remove(&shard);
            return;
        }
        drop(core);
        pause.await;
    }
}

/// Ends the sessions that earlier leaders of the catalog shard have left on a shard, without waiting for their silence.
pub(crate) async fn supersede(core: &Rc<Core>, shard: &str) -> Result<(), SqlError> {
    messages::ask(core, shard, &Request::Supersede(own_id(core).await?)).await
}

/// On a shard: serves [`Request::Attach`].
pub(crate) fn record_session(core: &Rc<Core>, id: CoordinatorId, session: &Rc<SessionActivity>) {
    let mut senders = core.remote_state.get().heartbeats.senders.borrow_mut();
    let sender = senders.entry(id.clone()).or_insert_with(|| {
        tokio::task::spawn_local(watch_sender(Rc::downgrade(core), id));
        Sender::default()
    });
    sender.sessions.push(Rc::downgrade(session));
    sender.silent_ticks = 0;
}

/// On a shard: serves [`Request::Heartbeat`].
pub(crate) fn record_beat(core: &Core, id: &CoordinatorId, session: &Rc<SessionActivity>) -> bool {
    let mut senders = core.remote_state.get().heartbeats.senders.borrow_mut();
    let Some(sender) = senders.get_mut(id) else { return false };
    (sender.heartbeat_session, sender.silent_ticks) = (Some(Rc::downgrade(session)), 0);
    true
}

/// On a shard: serves [`Request::Supersede`].
pub(crate) fn end_predecessors(core: &Core, id: &CoordinatorId) {
    let Some(cluster) = &id.leads else { return };
    let senders = core.remote_state.get().heartbeats.senders.borrow();
    let earlier = senders.iter().filter(|(other, _)| other.leads == id.leads && other.token != id.token);
    let attached = earlier.flat_map(|(_, sender)| &sender.sessions).filter_map(Weak::upgrade);
    // The sessions of an earlier release identify their cluster by an advisory lock.
    let marked = wait_graph::participants_with_advisory_lock(core, crc32c::crc32c(cluster.as_bytes()) >> 1);
    for process in attached.map(|session| session.process).chain(marked) {
        core.backends.signal(process, true);
    }
}

async fn watch_sender(core: Weak<Core>, id: CoordinatorId) {
    while let Some(tick) = core.upgrade().filter(|core| check_sender(core, &id)).map(|core| core.sleep(TICK)) {
        tick.await;
    }
}

/// Ends the sessions of a coordinator that has gone. Returns `false` once it has none.
fn check_sender(core: &Core, id: &CoordinatorId) -> bool {
    let mut senders = core.remote_state.get().heartbeats.senders.borrow_mut();
    let Some(sender) = senders.get_mut(id) else { return false };
    sender.silent_ticks += 1;
    sender.sessions.retain(|session| session.strong_count() > 0);
    let is_disconnected = sender.heartbeat_session.as_ref().is_some_and(|session| session.strong_count() == 0);
    for session in sender.sessions.iter().filter_map(Weak::upgrade) {
        // A session that waits does not notice that its own connection has closed.
        if sender.silent_ticks > SILENT_TICKS_MAX || (is_disconnected && session.wait_event.get().is_some()) {
            core.backends.signal(session.process, true);
        }
    }
    if sender.sessions.is_empty() {
        senders.remove(id);
        return false;
    }
    true
}
