//! The handshake of the peer protocol: mutual authentication, one request and its answer.
//!
//! ```text
//!   connecting side                          listening side
//!                    <--- challenge ---      a random nonce
//!   request, proof   ---- hello ------>      checks the secret, the cluster ID and the membership
//!                    <--- answer ------      its own proof, and the answer to the request
//! ```
//!
//! Proofs are HMAC-SHA-256 of the nonces, keyed with the cluster secret. Without a secret they are empty, and an
//! instance without TLS listens only on loopback addresses. The messages are JSON, so their serde names never change.

use std::pin::Pin;
use std::time::Duration;

use cairn_base::seam::SteadyTime;
use cairn_raft::Member;
use cairn_sql_session::AccessPolicy;
use cairn_sql_wire::{ClientAddress, TcpTransport};
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::Error;
use crate::audit::AuditedCommand;
use crate::catalog_lease::LeaseOffer;
use crate::credentials::Credentials;
use crate::directory::BackupPart;
use crate::frames::{self, HANDSHAKE_BYTES_MAX, Kind};
use crate::hosted::{ShardRequest, split_address};
use crate::links::{self, Hop};
use crate::status::Status;
use crate::version::Release;

/// The version of the peer protocol.
const PROTOCOL: u32 = 1;
/// The version of a connection to a hosted member. An earlier release refuses it instead of answering in its place.
const HOSTED_PROTOCOL: u32 = 2;
/// Time limit for each step of the authentication.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// An instance whose clock differs by more is rejected. Replication does not depend on wall clocks, but `now()` does.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(3_600);

/// The first message of the connecting side.
#[derive(Serialize, Deserialize)]
pub(crate) struct Hello {
    protocol: u32,
    /// The ID of the Raft group that the sender expects. `None` accepts any.
    pub(crate) cluster: Option<String>,
    /// The sender's member ID. It is 0 for a command and for an instance that has not joined yet.
    pub(crate) from: u64,
    /// The sender's address for other instances.
    #[serde(default)]
    pub(crate) address: String,
    #[serde(rename = "wish")]
    pub(crate) request: Request,
    /// The sender's restrictions on clients. Absent if the request needs none, or the sender predates the access rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) access: Option<AccessPolicy>,
    /// The client that the sender forwards. Absent if the sender predates this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) client: Option<ClientAddress>,
    #[serde(flatten)]
    pub(crate) release: Release,
    /// The address of the instance that relays the connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    relay: Option<String>,
    /// The part of the receiver's address after the slash, if it runs inside the listening instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) hosted: Option<String>,
    /// The ID of a Raft group, if the connection is for its arbiter that the receiver hosts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) arbiter_of: Option<String>,
    /// Replaces `request`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) service: Option<Service>,
    /// With [`Request::RemoteSession`]: the sender can use the connection as a shared link. The receiver agrees with
    /// [`Answer::Done`]. An earlier release answers [`Answer::Welcome`], and serves one session.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) offers_sharing: bool,
    /// The sender's wall clock, in microseconds since 1970.
    clock: u64,
    nonce: String,
    proof: String,
}

impl Hello {
    /// Returns the link over which the connection arrives, if it comes from a known instance.
    pub(crate) fn last_hop(&self) -> Option<Hop> {
        Hop::to_peer(self.relay.as_ref().unwrap_or(&self.address))
    }

    /// Returns whether the sender is a member, or wants to become one.
    pub(crate) fn is_from_instance(&self) -> bool {
        self.from != 0 || matches!(self.request, Request::Join(_))
    }

    /// Returns an error if the sender is an instance whose clock is too far off. The clocks of commands are not
    /// checked.
    fn clock_skew_error(&self) -> Option<String> {
        let now = SteadyTime::system_micros();
        let skew = Duration::from_micros(now.abs_diff(self.clock));
        let direction = if self.clock > now { "ahead of" } else { "behind" };
        let minutes = skew.as_secs() / 60;
        (self.is_from_instance() && skew > CLOCK_SKEW_MAX).then(|| {
            format!(
                "the clock of the connecting instance is {minutes} minutes {direction} that of its peer: \
                 synchronize the clocks"
            )
        })
    }
}

/// The purpose of a connection.
#[derive(Serialize, Deserialize)]
pub enum Request {
    /// A one-way stream of Raft messages. The responses go to this address.
    Messages(String),
    /// A PostgreSQL client that a follower forwards to its leader.
    Client,
    /// A client of a follower's admin socket, which needs no password.
    AdminClient,
    /// A session that a coordinator opens for a client that it has already authenticated.
    #[serde(rename = "Branch")]
    RemoteSession,
    /// The coordinator of the named database waits for the next client of this replica set.
    Gateway(String),
    /// The access rule of the named database, for which this replica set stores a tier.
    AccessRule(String, AccessPolicy),
    /// Adds the sender to the cluster.
    Join(InstanceInfo),
    /// Updates the sender's addresses in the membership.
    Describe(InstanceInfo),
    /// A snapshot of all rows.
    #[serde(rename = "Image")]
    Snapshot,
    /// An endless stream of the committed entries after this index and term.
    History(u64, u64),
    /// An endless stream of backup points.
    #[serde(rename = "Marks")]
    BackupPoints,
    /// The inner request concerns the receiver's replica set, and is not redirected to the primary one.
    #[serde(rename = "Itself")]
    ThisReplicaSet(Box<Request>),
    /// The status of the cluster.
    Status,
    /// Permanently removes the named instance.
    Expel(String),
    /// Sets the replication factor.
    #[serde(rename = "Copies")]
    ReplicationFactor(u32),
    /// Creates or changes a tier.
    Tier(TierRequest),
    /// Sets the rebalancing weight of the named replica set.
    Weight(String, u32),
    /// The Raft state of the receiving instance, whether or not it leads.
    LocalStatus,
    /// Makes another instance the leader of its replica set.
    TransferLeadership(Transfer),
    /// The link from the primary leader to the plugin agent of the receiving instance, whether or not it leads.
    Plugins,
}

impl Request {
    /// Returns the request for a remote session. With `has_tables`, a replica set that stores no tables refuses it.
    pub(crate) fn remote_session(has_tables: bool) -> Self {
        if has_tables { Self::ThisReplicaSet(Box::new(Self::RemoteSession)) } else { Self::RemoteSession }
    }

    /// Returns whether this is a remote session of a database that has placed tables on the receiver.
    pub(crate) fn expects_tables(&self) -> bool {
        matches!(self, Self::ThisReplicaSet(request) if matches!(**request, Self::RemoteSession))
    }
}

/// The purpose of a connection between coordinators. It accompanies [`Request::LocalStatus`], which an earlier release
/// answers instead.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Service {
    /// The catalog leader's link to an instance.
    CatalogLease(LeaseOffer),
    /// An instance's connection to the catalog leader, for the sessions that it has accepted.
    Sessions,
    /// A read-only remote session on a follower of the named replica set.
    FollowerSession(String),
    /// Remote procedure calls from another instance's plugins.
    PluginCalls,
    /// The plans and rows of a distributed query, for the worker with this number.
    QueryWorker(u64),
    /// A change to the placement of arbiters or leaders.
    Balancer(crate::balancer::Order),
    /// Gives a replica set one shard per core.
    CreateShards(ShardRequest),
    /// A follower's load and events.
    LoadReports,
    /// The error with which an instance stops.
    Failure(crate::status::notes::Failure),
    /// A TCP connection to the instance at this address, which the sender cannot reach.
    Relay(String),
    /// `cairn cancel-rebalancing`, for one tier or for all.
    CancelRebalancing(Option<String>),
}

/// The arguments of `cairn tier`.
#[derive(Clone, Serialize, Deserialize)]
pub struct TierRequest {
    /// The name of the tier.
    pub name: String,
    /// The replication factor. `None` keeps it, or gives a new tier that of the primary replica set.
    pub copies: Option<u32>,
    /// Whether the tier may store tables. `None` keeps the setting, which is true for a new tier.
    pub keeps_rows: Option<bool>,
}

/// The arguments of `cairn transfer-leadership`. Without either, the primary replica set chooses a follower.
#[derive(Clone, Serialize, Deserialize)]
pub struct Transfer {
    /// The new leader.
    pub instance: Option<String>,
    /// The replica set whose leader changes.
    pub replicaset: Option<String>,
}

/// The name, addresses and role that an instance reports about itself.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct InstanceInfo {
    pub(crate) cluster_name: String,
    /// `None` lets the leader assign a name.
    pub(crate) name: Option<String>,
    pub(crate) peer: String,
    pub(crate) clients: String,
    pub(crate) tier: String,
    pub(crate) failure_domain: Vec<(String, String)>,
    /// Set if its directory is one replica set of a restored backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) brings: Option<BackupPart>,
    /// Whether it is an arbiter, which votes and stores no rows.
    #[serde(default)]
    pub(crate) arbiter: bool,
}

impl InstanceInfo {
    pub(crate) fn member(&self, id: u64, name: String) -> Member {
        let Self { peer, clients, tier, failure_domain, arbiter, .. } = self.clone();
        Member { id, name, peer, clients, tier, failure_domain, arbiter }
    }
}

/// The replica set to which the primary leader has assigned a new instance.
#[derive(Serialize, Deserialize)]
pub struct Placement {
    pub(crate) cluster_name: String,
    /// The name of the instance.
    pub(crate) name: String,
    /// The replication factor of the replica set.
    pub(crate) copies: u32,
    /// The addresses of the existing members. If there are none, the instance founds the replica set.
    pub(crate) others: Vec<String>,
}

/// The answer to a [`Request`].
#[derive(Serialize, Deserialize)]
pub enum Answer {
    /// The request is accepted. If it asks for a stream, that stream follows.
    Welcome,
    /// To `Gateway`: a client follows, which must satisfy these. To `AccessRule`: the replica set's own rule.
    Policies(Vec<AccessPolicy>),
    /// To `Gateway`: like `Policies`, with the address of the client.
    Client(Vec<AccessPolicy>, ClientAddress),
    /// The sender is now a member.
    Joined {
        /// The ID of the Raft group.
        cluster: String,
        /// The member ID of the new instance.
        id: u64,
        /// The name of the new instance.
        name: String,
        /// Whether the instance is an arbiter.
        #[serde(default)]
        arbiter: bool,
    },
    /// The sender belongs to another tier, and must join this replica set.
    Placed(Placement),
    /// The requested status.
    Status(Box<Status>),
    /// The command succeeded, with this text for the operator.
    Done(String),
    /// The request must go to this address. `None` if no leader is known.
    #[serde(rename = "Elsewhere")]
    Redirect(Option<String>),
    /// The request is refused for this reason.
    Refused(String),
    /// The request cannot be served now, for this reason, and may be repeated.
    Later(String),
}

#[derive(Serialize, Deserialize)]
struct Reply {
    answer: Answer,
    proof: String,
}

/// Why a handshake failed.
pub(crate) enum HandshakeError {
    /// The peer is unreachable, is not a Cairn instance, or asked for a retry.
    Lost(String),
    /// The peer refused the request, or failed to authenticate.
    Refused(String),
}

impl From<HandshakeError> for Error {
    fn from(error: HandshakeError) -> Self {
        match error {
            HandshakeError::Lost(reason) => Self::Unreachable(reason),
            HandshakeError::Refused(reason) => Self::Refused(reason),
        }
    }
}

impl HandshakeError {
    pub(crate) fn reason(self) -> String {
        let (Self::Lost(reason) | Self::Refused(reason)) = self;
        reason
    }
}

fn not_listening(address: &str) -> String {
    format!("no instance listens at {address}")
}

/// Adds a remedy to `error` if it says that the `--peer` given by the operator refuses connections.
pub fn with_peer_hint(error: String, peer: &str) -> String {
    if error != not_listening(peer) {
        return error;
    }
    error
        + ". Start it, or give another instance as --peer. A standalone server accepts this request only if it was \
           started with its own address as --peer"
}

fn is_disconnect(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}

type Dialing<'a> = Pin<Box<dyn Future<Output = Result<(TcpTransport, Answer), HandshakeError>> + Send + 'a>>;

/// Connects to an instance, authenticates, sends `request` and returns the connection with the answer.
#[inline(never)]
pub(crate) fn dial<'a>(
    address: &'a str,
    credentials: &'a Credentials,
    (cluster, from): (Option<&'a str>, u64),
    request: Request,
) -> Dialing<'a> {
    Box::pin(async move {
        let (address, arbiter_of) = crate::hosted::arbiters::split_address(address);
        let lost = |reason: std::io::Error| {
            HandshakeError::Lost(match reason.kind() {
                std::io::ErrorKind::ConnectionRefused => not_listening(address),
                _ if is_disconnect(&reason) => format!("the instance at {address} closed the connection"),
                _ => format!("{address}: {reason}"),
            })
        };
        let invalid = || {
            HandshakeError::Lost(format!(
                "invalid handshake from {address}: it requires TLS, or is not a Cairn instance of this version"
            ))
        };
        let silent = || {
            HandshakeError::Lost(format!(
                "handshake with {address} timed out: it hangs, requires TLS, or is not a Cairn instance"
            ))
        };
        let (host, hosted) = split_address(address);
        let (tcp, relay) = links::connect(host, credentials).await.map_err(lost)?;
        links::tune(&tcp).map_err(lost)?;
        let mut stream = match &credentials.tls {
            None => TcpTransport::Open(tcp),
            Some(tls) => {
                let encrypted = timeout(HANDSHAKE_TIMEOUT, tls.connect(tcp, host)).await.map_err(|_| silent())?;
                encrypted
                    .map_err(|error| HandshakeError::Lost(format!("TLS handshake with {address} failed: {error}")))?
            }
        };
        let began = Instant::now();
        let received = timeout(HANDSHAKE_TIMEOUT, frames::read_up_to(&mut stream, HANDSHAKE_BYTES_MAX))
            .await
            .map_err(|_| silent())?;
        let (kind, challenge) = received.map_err(|error| match is_disconnect(&error) {
            // An instance that requires TLS waits for the client's first message before it closes the connection.
            true if began.elapsed() > HANDSHAKE_TIMEOUT / 2 => silent(),
            true => lost(error),
            false => invalid(),
        })?;
        if kind != Kind::Challenge as u8 {
            return Err(invalid());
        }
        let nonce = random();
        let proof = credentials.secret.prove("connects", &[challenge.as_ref(), nonce.as_bytes()]);
        let cluster = cluster.map(str::to_owned);
        let clock = SteadyTime::system_micros();
        let hello = Hello {
            protocol: if hosted.is_some() { HOSTED_PROTOCOL } else { PROTOCOL },
            hosted: hosted.map(str::to_owned),
            cluster,
            from,
            address: credentials.address.clone(),
            access: matches!(
                request,
                Request::Messages(_) | Request::Client | Request::AdminClient | Request::Gateway(_)
            )
            .then(|| credentials.access.clone()),
            client: credentials.client,
            release: Release::CURRENT,
            relay,
            arbiter_of: arbiter_of.map(str::to_owned),
            service: credentials.service.clone(),
            offers_sharing: credentials.offers_sharing,
            request,
            clock,
            nonce: nonce.clone(),
            proof,
        };
        let hello = serde_json::to_vec(&hello).map_err(|error| HandshakeError::Lost(error.to_string()))?;
        frames::write(&mut stream, Kind::Hello, &hello).await.map_err(lost)?;
        // Some requests take long, so only a broken link ends this wait.
        let hop = Hop::of(&stream);
        let (_, reply) = tokio::select! {
            biased;
            reply = frames::read_up_to(&mut stream, HANDSHAKE_BYTES_MAX) => reply.map_err(lost)?,
            () = hop.until_broken() => return Err(lost(std::io::ErrorKind::TimedOut.into())),
        };
        let Reply { answer, proof } = serde_json::from_slice(&reply).map_err(|_| invalid())?;
        match answer {
            Answer::Refused(reason) => return Err(HandshakeError::Refused(reason)),
            Answer::Later(reason) => return Err(HandshakeError::Lost(format!("{address} refuses: {reason}"))),
            _ => {}
        }
        if proof != credentials.secret.prove("listens", &[nonce.as_bytes()]) {
            return Err(HandshakeError::Refused(format!("the instance at {address} has a different cluster secret")));
        }
        Ok((stream, answer))
    })
}

/// An authenticated incoming connection whose request has not been answered yet.
pub(crate) struct Incoming {
    pub(crate) stream: TcpTransport,
    pub(crate) hello: Hello,
    /// Set if the audit log records the request with its answer.
    pub(crate) audit: Option<AuditedCommand>,
    proof: String,
}

impl Incoming {
    /// Authenticates an incoming connection. Returns `None` on failure, after sending the reason if possible.
    pub(crate) async fn accept(tcp: TcpStream, credentials: &Credentials) -> Option<Self> {
        let mut stream = match &credentials.tls {
            None => TcpTransport::Open(tcp),
            Some(tls) => match timeout(HANDSHAKE_TIMEOUT, tls.accept(tcp)).await.ok()? {
                Ok(stream) => stream,
                // A probe of the link sends nothing.
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return None,
                Err(error) => {
                    tracing::warn!(%error, "rejected a peer connection without a certificate of this cluster");
                    return None;
                }
            },
        };
        let challenge = random();
        let received = timeout(HANDSHAKE_TIMEOUT, async {
            frames::write(&mut stream, Kind::Challenge, challenge.as_bytes()).await.ok()?;
            let (_, hello) = frames::read_up_to(&mut stream, HANDSHAKE_BYTES_MAX).await.ok()?;
            serde_json::from_slice::<Hello>(&hello).ok()
        });
        let hello = received.await.ok().flatten()?;
        let expected = credentials.secret.prove("connects", &[challenge.as_bytes(), hello.nonce.as_bytes()]);
        let rejection = match () {
            () if hello.protocol != hello.hosted.as_ref().map_or(PROTOCOL, |_| HOSTED_PROTOCOL) => {
                let reason = format!("the instance supports peer protocol version {PROTOCOL}, not {}", hello.protocol);
                Some(Answer::Refused(reason))
            }
            () if !constant_time_eq(&hello.proof, &expected) => {
                Some(Answer::Refused("the cluster secret does not match: check cluster.secret_file".to_owned()))
            }
            () => hello.clock_skew_error().map(Answer::Later),
        };
        let proof = credentials.secret.prove("listens", &[hello.nonce.as_bytes()]);
        let mut incoming = Self { stream, hello, audit: None, proof };
        match rejection {
            None => Some(incoming),
            Some(refusal) => {
                incoming.answer(refusal).await;
                None
            }
        }
    }

    /// Sends the answer. A write error is ignored: the peer has gone.
    pub(crate) async fn answer(&mut self, answer: Answer) {
        if let Some(command) = self.audit.take() {
            command.record(&answer);
        }
        let reply = Reply { answer, proof: self.proof.clone() };
        if let Ok(reply) = serde_json::to_vec(&reply) {
            let _ = frames::write(&mut self.stream, Kind::Answer, &reply).await;
        }
    }
}

/// Compares two strings in a time that does not depend on the position of the first difference.
fn constant_time_eq(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().zip(other.bytes()).fold(0, |sum, (one, other)| sum | (one ^ other)) == 0
}

/// Returns 128 random bits in hexadecimal, for a nonce or an ID.
pub fn random() -> String {
    format!("{:032x}", rand::random::<u128>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variants_keep_their_names_on_the_wire() {
        let requests =
            [Request::remote_session(true), Request::Snapshot, Request::BackupPoints, Request::ReplicationFactor(3)];
        let json = serde_json::to_string(&requests).expect("requests are serializable");
        assert_eq!(json, r#"[{"Itself":"Branch"},"Image","Marks",{"Copies":3}]"#);
    }
}
