//! Peer listener: accepts the connections of other instances and of commands, and dispatches their requests. A request
//! that needs the leader is redirected to it.

use std::rc::Rc;
use std::time::Duration;

use cairn_config::REPLICATION_FACTOR_MAX;
use cairn_raft::{HistoryEnd, Member};
use cairn_sql_session::{ClusterVersion, Core, Feature};
use cairn_sql_wire::{ClientAddress, Stream, TcpTransport};
use rand::seq::IndexedRandom;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::audit::AuditedCommand;
use crate::credentials::Credentials;
use crate::directory::Identity;
use crate::error::{BoxError, Refusal};
use crate::frames::{self, Kind};
use crate::handshake::{Answer, Hello, Incoming, InstanceInfo, Request, Service};
use crate::hosted::MemberKey;
use crate::hosted::arbiters::is_hosted;
use crate::links;
use crate::operations::would_lose_majority;
use crate::replica::Replica;
use crate::status::Status;
use crate::status::machines::MachineReport;
use crate::transport::{Packet, packet};
use crate::version::ReporterRelease;
use crate::{
    accepted, access_sync, backup_points, catalog_lease, follower_reads, placement, remote_sessions, snapshot,
    wal_sender,
};

/// Time limit for a membership change to commit.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval at which a waiting request checks its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Longest delay between the commit of a prepared transaction and the appearance of the tables that it creates.
const TABLES_WAIT: Duration = Duration::from_secs(1);

/// The state that request handlers share.
pub(crate) struct PeerListener {
    pub(crate) identity: Identity,
    pub(crate) credentials: Credentials,
    pub(crate) replica: Rc<Replica>,
    /// Set if this instance was placed in a tier's replica set: the configured addresses of the primary replica set.
    pub(crate) database: Option<Vec<String>>,
    pub(crate) packets: mpsc::Sender<Packet>,
    /// Serializes the placement of new instances in tiers.
    pub(crate) placement_lock: tokio::sync::Mutex<()>,
    pub(crate) failures: crate::status::notes::Failures,
    /// The term for which an operator has made this instance the leader.
    pub(crate) kept_term: std::cell::Cell<Option<u64>>,
    /// Serializes the membership changes of hosted shards.
    pub(crate) hosted_lock: tokio::sync::Mutex<()>,
}

impl PeerListener {
    /// Accepts connections until the node stops.
    pub(crate) async fn listen(self: Rc<Self>, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    let peers = self.clone();
                    tokio::task::spawn_local(async move { peers.handle(stream).await });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    async fn handle(&self, stream: TcpStream) {
        // This fails only if the connection is already closed, which the handshake detects.
        let _ = links::tune(&stream);
        let Some(mut incoming) = Incoming::accept(stream, &self.credentials).await else { return };
        match (incoming.hello.arbiter_of.take(), incoming.hello.hosted.take()) {
            (Some(group), _) => self.route_to_hosted(Some(MemberKey::Arbiter(group)), incoming).await,
            (None, Some(name)) => self.route_to_hosted(name.parse().ok().map(MemberKey::Shard), incoming).await,
            (None, None) => self.dispatch(incoming).await,
        }
    }

    /// Serves an authenticated connection to this member.
    pub(crate) async fn dispatch(&self, mut incoming: Incoming) {
        let from = incoming.hello.from;
        if let Some(reason) = self.refusal(&incoming) {
            let answer = match self.database.as_ref().filter(|_| self.is_foreign(&incoming.hello)) {
                None => Answer::Refused(reason),
                // The sender may be a new member of the primary replica set that joined through this instance.
                Some(known) if matches!(incoming.hello.request, Request::Snapshot) => self.towards_database(known),
                Some(_) => Answer::Later(reason),
            };
            return incoming.answer(answer).await;
        }
        if let Some(service) = incoming.hello.service.take() {
            return match service {
                Service::LoadReports => crate::load_reports::receive(&self.replica, incoming).await,
                Service::Sessions => accepted::serve_instance(&self.replica, incoming).await,
                Service::FollowerSession(set) => follower_reads::serve_participant(&self.replica, &set, incoming).await,
                Service::QueryWorker(worker) => {
                    incoming.answer(Answer::Welcome).await;
                    self.replica.node.serve_query_worker(worker, incoming.stream);
                }
                Service::CreateShards(request) => {
                    let answer = match &self.database {
                        Some(known) => self.towards_database(known),
                        None if !self.replica.leads() => self.redirect(),
                        None => self.create_shards(request).await.unwrap_or_else(Answer::Refused),
                    };
                    incoming.answer(answer).await;
                }
                Service::CancelRebalancing(tier) => {
                    let answer = match &self.database {
                        Some(known) => self.towards_database(known),
                        None if !self.replica.leads() => self.redirect(),
                        None => self.cancel_rebalancing(tier.as_deref()).await.unwrap_or_else(Answer::Refused),
                    };
                    let command = format!("cancel-rebalancing {}", tier.unwrap_or_default()).trim_end().to_owned();
                    incoming.audit = self.replica.audit_log().map(|log| AuditedCommand::named(log, command, &incoming));
                    incoming.answer(answer).await;
                }
                Service::Relay(target) => links::relay(&target, incoming).await,
                Service::Balancer(order) => incoming.answer(self.obey(order).await).await,
                Service::Failure(failure) => {
                    self.failures.record(failure);
                    incoming.answer(Answer::Welcome).await;
                }
                Service::PluginCalls => {
                    incoming.answer(Answer::Welcome).await;
                    self.replica.node.serve_plugin_calls(Box::new(incoming.stream));
                }
                Service::CatalogLease(offer) => {
                    catalog_lease::hold(&self.replica, &self.identity, offer, incoming).await
                }
            };
        }
        if incoming.hello.request.expects_tables() && self.stores_no_tables().await {
            let reason = "the replica set has none of the database's tables: start it with its original data \
                          directory. If the data is permanently lost, set its weight to 0 in cluster.weights and \
                          drop its tables";
            return incoming.answer(Answer::Refused(reason.to_owned())).await;
        }
        let knows = self.knows(&incoming.hello);
        let is_forwarded = matches!(incoming.hello.request, Request::ThisReplicaSet(_));
        let request = match (std::mem::replace(&mut incoming.hello.request, Request::Status), &self.database) {
            (Request::ThisReplicaSet(request), _) => *request,
            // A request from outside this replica set concerns the whole database.
            (
                Request::Join(_)
                | Request::Status
                | Request::Expel(_)
                | Request::BackupPoints
                | Request::Tier(_)
                | Request::Weight(..)
                | Request::TransferLeadership(_),
                Some(database),
            ) if !knows => {
                return incoming.answer(self.towards_database(database)).await;
            }
            (request, _) => request,
        };
        incoming.audit = self.replica.audit_log().and_then(|log| AuditedCommand::of(log, &request, &incoming));
        match request {
            Request::Messages(address) => {
                let version = incoming.hello.release.version();
                let _connected = self.replica.versions.connect(from, version);
                let source = access_sync::source(&self.identity.cluster, from);
                let _declared =
                    incoming.hello.access.take().map(|policy| self.replica.router.access.declare(source, policy));
                incoming.answer(Answer::Welcome).await;
                self.replica.transport.learn_address(from, address);
                if let Err(error) = self.take_messages(from, version, &mut incoming.stream).await {
                    tracing::debug!(member = from, %error, "incoming Raft connection closed");
                }
            }
            Request::Client | Request::AdminClient if self.replica.router.endpoint().is_some() => {
                incoming.answer(Answer::Welcome).await;
                let address = ClientAddress::forwarded(incoming.hello.client, &incoming.stream);
                self.replica.router.serve_from_member(
                    &self.replica,
                    (from, incoming.hello.last_hop()),
                    incoming.hello.access,
                    Stream::Tcp(incoming.stream),
                    address,
                    matches!(request, Request::AdminClient),
                );
            }
            Request::Gateway(database) if self.replica.router.endpoint().is_some() => {
                self.replica.router.gateways.add(database, incoming);
            }
            Request::Client | Request::AdminClient | Request::Gateway(_) => incoming.answer(self.redirect()).await,
            Request::AccessRule(database, rule) => {
                incoming.answer(access_sync::inherit(&self.replica, database, rule).await).await
            }
            Request::RemoteSession => match self.replica.router.participant_endpoint() {
                Some(_) => remote_sessions::serve(&self.replica.router, incoming).await,
                None => incoming.answer(self.redirect()).await,
            },
            // A leader that cannot serve clients yet may need this member to catch up before it can commit.
            Request::Snapshot if self.replica.leads() => {
                incoming.answer(Answer::Welcome).await;
                let with_history = from != 0 && incoming.hello.release.version().has(Feature::SNAPSHOT_HISTORY);
                if let Err(reason) = snapshot::send(&self.replica, from, with_history, &mut incoming.stream).await {
                    tracing::warn!(member = from, %reason, "cannot send a snapshot; the receiver will retry");
                }
            }
            Request::Snapshot => incoming.answer(self.redirect()).await,
            Request::ThisReplicaSet(_) => incoming.answer(Answer::Refused("invalid nested request".to_owned())).await,
            Request::Plugins => {
                incoming.answer(Answer::Welcome).await;
                self.replica.node.serve_plugins(Box::new(incoming.stream));
            }
            Request::LocalStatus => incoming.answer(Answer::Status(Box::new(self.local_status()))).await,
            request if !self.replica.leads() && !self.can_report(&request) => {
                drop(request);
                incoming.answer(self.redirect()).await;
            }
            Request::History(index, term) => {
                incoming.answer(Answer::Welcome).await;
                if let Err(error) =
                    wal_sender::send(&self.replica, HistoryEnd { index, term }, &mut incoming.stream).await
                {
                    tracing::debug!(%error, "stopped streaming the WAL to an archiver");
                }
            }
            Request::BackupPoints if self.replica.core().is_none() => incoming.answer(self.redirect()).await,
            Request::BackupPoints => {
                incoming.answer(Answer::Welcome).await;
                if let Err(reason) = backup_points::send(&self.replica, &mut incoming.stream).await {
                    tracing::debug!(%reason, "stopped sending backup points");
                }
            }
            Request::Join(newcomer) if newcomer.arbiter && is_hosted(&newcomer.peer) => {
                incoming.answer(self.join(newcomer).await.unwrap_or_else(Answer::Refused)).await;
            }
            Request::Join(newcomer) => {
                let answer = self.admit(newcomer).await;
                let answer = answer.unwrap_or_else(Answer::Refused);
                incoming.answer(answer).await;
            }
            Request::Describe(newcomer) => {
                let known = self.replica.group().members().get(from).cloned();
                if let Some(Member { name, arbiter, .. }) = known {
                    // If the leader has changed meanwhile, the instance sends the request again.
                    let _ = self.replica.group_mut().describe(&Member { arbiter, ..newcomer.member(from, name) });
                }
                incoming.answer(Answer::Welcome).await;
            }
            Request::Status => {
                let mut status = self.status(!is_forwarded).await;
                let notes = self.core_count_notes(&status).await;
                status.notes.extend(notes);
                if !is_forwarded && from == 0 {
                    status.collect_machines(&self.credentials).await;
                }
                incoming.answer(Answer::Status(Box::new(status))).await;
            }
            Request::TransferLeadership(transfer) => {
                incoming.answer(self.transfer_leadership(transfer).await.unwrap_or_else(Answer::Refused)).await;
            }
            Request::Expel(name) => {
                let answer = self.expel_with_shards(&name).await;
                incoming.answer(answer.unwrap_or_else(Answer::Refused)).await;
            }
            Request::Tier(tier) => {
                incoming.answer(self.describe_tier(tier).await.unwrap_or_else(Answer::Refused)).await
            }
            Request::Weight(set, weight) => {
                incoming.answer(self.set_weight(&set, weight).await.unwrap_or_else(Answer::Refused)).await;
            }
            Request::ReplicationFactor(copies) => {
                let answer = self.set_replication_factor(copies).await;
                incoming.answer(answer.map_or_else(Answer::Refused, |()| Answer::Welcome)).await;
            }
        }
    }

    /// Returns whether this leader stores no tables of other databases and has no prepared transaction that might
    /// create some. Returns false on a follower.
    async fn stores_no_tables(&self) -> bool {
        // A coordinator for which the drop of the last table is in doubt needs a session to learn the outcome.
        let is_empty = |core: Rc<Core>| {
            core.owning_cluster_ids().is_empty() && core.holdings().prepared.is_empty() && !core.has_decisions()
        };
        !holds_within(TABLES_WAIT, || !self.replica.core().is_some_and(is_empty)).await
    }

    /// Returns whether the sender is a member of this replica set, or has been placed in it.
    fn knows(&self, hello: &Hello) -> bool {
        match &hello.request {
            Request::Join(newcomer) => newcomer.cluster_name == self.identity.cluster_name,
            _ => hello.from != 0,
        }
    }

    fn is_foreign(&self, hello: &Hello) -> bool {
        hello.cluster.as_ref().is_some_and(|theirs| *theirs != self.identity.cluster)
    }

    /// Redirects towards the primary replica set. The coordinator connects to this replica set's leader regularly, so
    /// the leader has a current address. The `known` addresses from the configuration are a fallback, and may be
    /// obsolete.
    fn towards_database(&self, known: &[String]) -> Answer {
        let router = &self.replica.router;
        let nearer = match router.endpoint() {
            Some(endpoint) => {
                router.gateways.owner(endpoint.core()).and_then(|owner| router.gateways.address_of(&owner))
            }
            None => router.leader().filter(|_| !self.replica.leads()),
        };
        Answer::Redirect(nearer.or_else(|| known.choose(&mut rand::rng()).cloned()))
    }

    /// Returns why the sender is refused: it belongs to another Raft group, runs an earlier release, or was expelled.
    fn refusal(&self, incoming: &Incoming) -> Option<String> {
        let Identity { cluster_name, name, .. } = &self.identity;
        if self.is_foreign(&incoming.hello) {
            return Some(format!("{name} belongs to a different cluster that is also named {cluster_name}"));
        }
        if incoming.hello.is_from_instance()
            && let Some(reason) = self.replica.versions.refusal(incoming.hello.release.version())
        {
            return Some(reason);
        }
        if self.is_too_old_for_shards(&incoming.hello) {
            return Some("this cluster's shards need a later release of Cairn: upgrade this instance".to_owned());
        }
        let expelled = self.replica.group().members().is_expelled(incoming.hello.from);
        expelled.then(|| crate::hosted::EXPELLED.to_owned())
    }

    fn redirect(&self) -> Answer {
        Answer::Redirect(self.replica.router.leader())
    }

    async fn take_messages(
        &self,
        from: u64,
        version: ClusterVersion,
        stream: &mut TcpTransport,
    ) -> Result<(), BoxError> {
        loop {
            let (kind, payload) = frames::read(stream).await?;
            // This instance may have learned the cluster version after it accepted the connection.
            if let Some(reason) = self.replica.versions.refusal(version) {
                return Err(reason.into());
            }
            if kind == Kind::Messages as u8 {
                let packet = packet(from, payload)?;
                self.packets.send(packet).await?;
            } else if kind == Kind::Behind as u8
                && let Some(first) = payload.first_chunk()
            {
                self.replica.note_leader_log_start(u64::from_le_bytes(*first));
            } else if kind == Kind::Shared as u8
                && let Some(index) = payload.first_chunk()
            {
                self.replica.group_mut().forget_shared(u64::from_le_bytes(*index));
            }
        }
    }

    pub(crate) fn check_name(&self, newcomer: &InstanceInfo) -> Result<(), Refusal> {
        let cluster_name = &self.identity.cluster_name;
        if newcomer.cluster_name != *cluster_name {
            return Err(format!("the name of this cluster is {cluster_name}, not {}", newcomer.cluster_name));
        }
        Ok(())
    }

    /// Returns whether an arbiter that leads can answer the request. It answers only status requests.
    fn can_report(&self, request: &Request) -> bool {
        matches!(request, Request::Status) && self.replica.group().is_leader()
    }

    /// Returns this instance's own Raft state. This needs no leader and contacts no other instance.
    pub(crate) fn local_status(&self) -> Status {
        let mut status = Status::of(&self.replica.group(), &self.identity.cluster_name);
        status.number.clone_from(&self.identity.cluster);
        status.reporter.clone_from(&self.identity.name);
        status.release = ReporterRelease::CURRENT;
        status.machine = Some(MachineReport::of(&self.replica));
        status.cores = self.replica.node.hosted_routes().and_then(|routes| routes.cores.get().copied());
        status.is_closed = self.replica.core().is_none();
        status.keeps_leader = self.kept_term.get() == Some(status.term);
        status.join_addresses = self.database.as_ref().map(|known| {
            let coordinators = self.replica.router.gateways.addresses();
            coordinators.into_iter().chain(known.iter().cloned()).collect()
        });
        status
    }

    /// Returns the leader's status. `with_tiers` is false when another replica set asks, because two databases may name
    /// each other in `cluster.tiers`.
    pub(crate) async fn status(&self, with_tiers: bool) -> Status {
        let mut status = self.local_status();
        status.machine = None;
        if let Some(core) = self.replica.core() {
            status.cluster_version = Some(self.replica.versions.required());
            status.notes.extend(core.rebalancing_notes());
            status.rebalancing = core.rebalancing();
            status.holdings = Some(core.holdings());
            if with_tiers {
                let is_retired = |set: &Status| {
                    set.is_external && set.holds_no_rows && self.replica.config.weight_of(&set.cluster) == 0
                };
                status.sets = placement::statuses(&self.replica.tiers, &core).await;
                status.sets.retain(|set| !is_retired(set));
                status.notes.extend(self.failures.notes(&status));
                if self.balances() {
                    status.notes.extend(status.layout_notes());
                    status.awaits_arbiter = status.awaiting_arbiters();
                }
            }
        }
        status
    }

    /// Adds a new member to the Raft group, and assigns its ID and name.
    pub(crate) async fn join(&self, newcomer: InstanceInfo) -> Result<Answer, Refusal> {
        self.check_name(&newcomer)?;
        if newcomer.arbiter && !is_hosted(&newcomer.peer) && self.database.is_some() {
            return Err("an arbiter can join only the primary replica set".to_owned());
        }
        // A member that rejoins from the same address with an empty directory has lost its data.
        let before = self.replica.group().members().present().find(|member| member.peer == newcomer.peer).cloned();
        if let Some(before) = before {
            if before.id == self.identity.id {
                return Err(format!("{} is the leader's own address", newcomer.peer));
            }
            self.expel(&before.name).await?;
        }
        let member = self.change(|group| {
            let id = group.members().next_id();
            let name = newcomer.name.clone().unwrap_or_else(|| format!("{}_1_{id}", newcomer.tier));
            if group.members().named(&name).is_some() {
                return Err(format!("instance {name} already exists"));
            }
            let member = newcomer.member(id, name);
            group.add(&member).map(|()| member).map_err(|error| error.to_string())
        });
        let member = member.await?;
        self.until(|| self.replica.group().members().get(member.id) == Some(&member)).await?;
        tracing::info!(instance = %member.name, "instance joined the cluster");
        let Member { id, name, arbiter, .. } = member;
        Ok(Answer::Joined { cluster: self.identity.cluster.clone(), id, name, arbiter })
    }

    pub(crate) async fn expel(&self, name: &str) -> Result<(), Refusal> {
        let member = self.change(|group| {
            let member = group.members().named(name).cloned();
            let member = member.ok_or_else(|| format!("instance {name} does not exist"))?;
            if member.id == group.id() {
                return Err(format!("{name} is the leader and cannot expel itself"));
            }
            if !group.can_spare(member.id) {
                return Err(would_lose_majority(name));
            }
            group.expel(&member).map(|()| member).map_err(|error| error.to_string())
        });
        let member: Member = member.await?;
        self.until(|| self.replica.group().members().is_expelled(member.id)).await?;
        tracing::info!(instance = %member.name, "instance expelled");
        Ok(())
    }

    /// Sets the replication factor. Members then gain or lose their votes one at a time: see [`Replica::govern`].
    pub(crate) async fn set_replication_factor(&self, copies: u32) -> Result<(), Refusal> {
        if !(1..=REPLICATION_FACTOR_MAX).contains(&copies) {
            return Err(format!("the replication factor must be between 1 and {REPLICATION_FACTOR_MAX}"));
        }
        self.replica.group_mut().set_replication_factor(copies).map_err(|error| error.to_string())?;
        self.until(|| self.replica.group().members().replication_factor() == copies as usize).await?;
        tracing::info!(replication_factor = copies, "replication factor changed");
        Ok(())
    }

    /// Proposes a membership change as soon as no other one is in progress.
    async fn change<T>(&self, change: impl FnOnce(&mut cairn_raft::Group) -> Result<T, Refusal>) -> Result<T, Refusal> {
        self.until(|| !self.replica.group().is_changing()).await?;
        change(&mut self.replica.group_mut())
    }

    pub(crate) async fn until(&self, done: impl Fn() -> bool) -> Result<(), Refusal> {
        match holds_within(CHANGE_TIMEOUT, done).await {
            true => Ok(()),
            false => Err("timed out waiting for a Raft quorum: check that a majority of voters is running".to_owned()),
        }
    }
}

pub(crate) async fn holds_within(timeout: Duration, holds: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + timeout;
    while !holds() {
        if Instant::now() > deadline {
            return false;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    true
}
