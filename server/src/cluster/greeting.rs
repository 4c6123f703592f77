//! Who connects, and whether they may.
//!
//! ```text
//!   who connects                              who listens
//!                    <--- challenge ---        a random number
//!   hello, proof     --- hello ------->        knows the secret? this cluster? not expelled?
//!                    <--- answer ------        proof of its own, and what was asked for
//! ```
//! Proofs are HMAC-SHA-256 over both random numbers with the cluster's secret as key. Without a secret they are empty, and instances listen
//! on loopback addresses only.

use std::time::Duration;

use cairn_base::seam::{Clock, SystemClock};
use cairn_raft::Member;
use cairn_sql_session::AccessPolicy;
use cairn_sql_wire::Line;
use serde::{Deserialize, Serialize};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::credentials::Credentials;
use super::frames::{self, GREETING_BYTES_MAX, Kind};
use super::home::Part;
use super::status::Status;

/// Version of what instances say to each other.
const PROTOCOL: u32 = 1;
/// Longest time to reach an instance and to be greeted.
const PATIENCE: Duration = Duration::from_secs(5);
/// Clocks that are further apart are no clocks: whoever is alone with its time is put aside. Nothing here relies on it, but `now()` does.
const CLOCKS_APART: Duration = Duration::from_secs(3_600);

/// The first thing that is said.
#[derive(Serialize, Deserialize)]
pub(super) struct Hello {
    protocol: u32,
    /// The cluster that the other side is supposed to belong to; `None`: whatever it is.
    pub(super) cluster: Option<String>,
    /// Who speaks; 0: no instance yet, or a command.
    pub(super) from: u64,
    /// Where it hears instances, if it is one.
    #[serde(default)]
    pub(super) address: String,
    pub(super) wish: Wish,
    /// The sender's restrictions on clients. Absent if the request needs none, or the sender predates the access rule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) access: Option<AccessPolicy>,
    /// Microseconds since 1970.
    clock: u64,
    nonce: String,
    proof: String,
}

impl Hello {
    /// What is wrong with an instance's clock. Commands may come from anywhere.
    fn strange_time(&self) -> Option<String> {
        let is_instance = self.from != 0 || matches!(self.wish, Wish::Join(_));
        let now = SystemClock::new().wall_micros();
        let apart = Duration::from_micros(now.abs_diff(self.clock));
        let direction = if self.clock > now { "ahead of" } else { "behind" };
        let minutes = apart.as_secs() / 60;
        let strange = is_instance && apart > CLOCKS_APART;
        strange.then(|| format!("your clock is {minutes} minutes {direction} this instance's: set it right"))
    }
}

/// What a connection is for.
#[derive(Serialize, Deserialize)]
pub(super) enum Wish {
    /// Raft messages, one way. The answers go to this address.
    Messages(String),
    /// A PostgreSQL client that came to an instance that does not lead.
    Client,
    /// A session for a client of another cluster, which vouches for it.
    Branch,
    /// The next client of this cluster, which keeps tables for the database of this name.
    Gateway(String),
    /// To enforce the access rule of the database of this name, for which this replica set stores a tier.
    AccessRule(String, AccessPolicy),
    /// To belong to the cluster.
    Join(Newcomer),
    /// To be known by another address.
    Describe(Newcomer),
    /// All rows.
    Image,
    /// What is committed behind this entry (its place, its term), for ever.
    History(u64, u64),
    /// Where all clusters of the database stand, again and again.
    Marks,
    /// This, about the cluster itself: the database that it keeps a tier for has asked.
    Itself(Box<Wish>),
    /// How things are.
    Status,
    /// To send an instance away.
    Expel(String),
    /// To keep so many copies from now on.
    Copies(u32),
    /// To have this tier from now on.
    Tier(TierWish),
    /// That a replica set gets so much of its tier's rows.
    Weight(String, u32),
    /// The Raft state of the receiving instance, whether or not it leads.
    LocalStatus,
    /// To make another instance the leader of its replica set.
    TransferLeadership(Transfer),
}

impl Wish {
    /// For a session on another cluster. `has_tables`: the database has some there, so it is not the right one without any.
    pub(super) fn branch(has_tables: bool) -> Self {
        if has_tables { Self::Itself(Box::new(Self::Branch)) } else { Self::Branch }
    }

    /// Is it that of a database that has tables here?
    pub(super) fn expects_tables(&self) -> bool {
        matches!(self, Self::Itself(wish) if matches!(**wish, Self::Branch))
    }
}

/// A tier as a command describes it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct TierWish {
    pub(crate) name: String,
    /// `None`: as before, or as many as the database's own cluster keeps.
    pub(crate) copies: Option<u32>,
    /// `None`: as before, or yes.
    pub(crate) keeps_rows: Option<bool>,
}

/// The arguments of `cairn transfer-leadership`. Without either, the primary replica set chooses a follower.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Transfer {
    /// The new leader.
    pub(crate) instance: Option<String>,
    /// The replica set whose leader changes.
    pub(crate) replicaset: Option<String>,
}

/// An instance as it describes itself.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Newcomer {
    pub(super) cluster_name: String,
    /// `None`: any name will do.
    pub(super) name: Option<String>,
    pub(super) peer: String,
    pub(super) clients: String,
    pub(super) tier: String,
    pub(super) failure_domain: Vec<(String, String)>,
    /// It has rows of the database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) brings: Option<Part>,
    /// It votes, and has no rows.
    #[serde(default)]
    pub(super) arbiter: bool,
}

impl Newcomer {
    pub(super) fn member(&self, id: u64, name: String) -> Member {
        let Self { peer, clients, tier, failure_domain, arbiter, .. } = self.clone();
        Member { id, name, peer, clients, tier, failure_domain, arbiter }
    }
}

/// Where a new instance belongs: it founds that cluster if nobody is there.
#[derive(Serialize, Deserialize)]
pub(super) struct Sent {
    pub(super) cluster_name: String,
    /// Its own name there.
    pub(super) name: String,
    /// Copies that the cluster is to keep.
    pub(super) copies: u32,
    /// Who is there already.
    pub(super) others: Vec<String>,
}

/// What comes back.
#[derive(Serialize, Deserialize)]
pub(super) enum Answer {
    /// Go on.
    Welcome,
    /// To `Gateway`: a client follows, which must satisfy these. To `AccessRule`: the replica set's own rule.
    Policies(Vec<AccessPolicy>),
    /// A new instance: the cluster, its number, its name, and whether it does without rows.
    Joined {
        cluster: String,
        id: u64,
        name: String,
        #[serde(default)]
        arbiter: bool,
    },
    /// A new instance of another tier belongs elsewhere.
    Placed(Sent),
    /// How things are.
    Status(Box<Status>),
    /// It is done, and this is to be known about it.
    Done(String),
    /// Somebody else leads: ask there. `None`: nobody does.
    Elsewhere(Option<String>),
    /// No, and why.
    Refused(String),
    /// Not now, and why.
    Later(String),
}

#[derive(Serialize, Deserialize)]
struct Reply {
    answer: Answer,
    proof: String,
}

/// Why nobody was greeted.
pub(super) enum NoGreeting {
    /// Nobody answers, or something else does.
    Lost(String),
    /// The other side says no.
    Refused(String),
}

impl NoGreeting {
    pub(super) fn reason(self) -> String {
        let (Self::Lost(reason) | Self::Refused(reason)) = self;
        reason
    }
}

/// What every connection between instances needs. No answer waits for the next one. And one whose other end has lost its power breaks
/// after twenty seconds, with the session and the locks that depend on it.
pub(super) fn tune(tcp: &TcpStream) -> std::io::Result<()> {
    tcp.set_nodelay(true)?;
    let asks = TcpKeepalive::new().with_time(Duration::from_secs(10)).with_interval(Duration::from_secs(2));
    SockRef::from(tcp).set_tcp_keepalive(&asks.with_retries(5))
}

fn not_listening(address: &str) -> String {
    format!("no instance listens at {address}")
}

/// Adds a remedy to `error` if it says that the `--peer` given by the operator refuses connections.
pub(crate) fn with_peer_hint(error: String, peer: &str) -> String {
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

/// Connects to an instance and says what for.
pub(super) async fn dial(
    address: &str,
    credentials: &Credentials,
    (cluster, from): (Option<&str>, u64),
    wish: Wish,
) -> Result<(Line, Answer), NoGreeting> {
    let lost = |reason: std::io::Error| {
        NoGreeting::Lost(match reason.kind() {
            std::io::ErrorKind::ConnectionRefused => not_listening(address),
            _ if is_disconnect(&reason) => format!("the instance at {address} closed the connection"),
            _ => format!("{address}: {reason}"),
        })
    };
    let strange =
        || NoGreeting::Lost(format!("{address} answers, but is no cairn instance of this version, or wants TLS"));
    let silent = || NoGreeting::Lost(format!("{address} says nothing: it hangs, wants TLS, or is no cairn instance"));
    let connected = timeout(PATIENCE, TcpStream::connect(address)).await;
    let tcp = connected.map_err(|_| lost(std::io::ErrorKind::TimedOut.into()))?.map_err(lost)?;
    tune(&tcp).map_err(lost)?;
    let mut stream = match &credentials.tls {
        None => Line::Open(tcp),
        Some(tls) => {
            let sealed = timeout(PATIENCE, tls.connect(tcp, address)).await.map_err(|_| silent())?;
            sealed.map_err(|error| {
                NoGreeting::Lost(format!("{address} and this instance do not agree on TLS: {error}"))
            })?
        }
    };
    let began = Instant::now();
    let heard = timeout(PATIENCE, frames::read_up_to(&mut stream, GREETING_BYTES_MAX)).await.map_err(|_| silent())?;
    let (kind, challenge) = heard.map_err(|error| match is_disconnect(&error) {
        // An instance that requires TLS waits for the client's first message before it closes the connection.
        true if began.elapsed() > PATIENCE / 2 => silent(),
        true => lost(error),
        false => strange(),
    })?;
    if kind != Kind::Challenge as u8 {
        return Err(strange());
    }
    let nonce = random();
    let proof = credentials.secret.prove("connects", &[challenge.as_ref(), nonce.as_bytes()]);
    let cluster = cluster.map(str::to_owned);
    let clock = SystemClock::new().wall_micros();
    let hello = Hello {
        protocol: PROTOCOL,
        cluster,
        from,
        address: credentials.address.clone(),
        access: matches!(wish, Wish::Messages(_) | Wish::Client | Wish::Gateway(_)).then(|| credentials.access.clone()),
        wish,
        clock,
        nonce: nonce.clone(),
        proof,
    };
    let hello = serde_json::to_vec(&hello).map_err(|error| NoGreeting::Lost(error.to_string()))?;
    frames::write(&mut stream, Kind::Hello, &hello).await.map_err(lost)?;
    // Some wishes take their time.
    let (_, reply) = frames::read_up_to(&mut stream, GREETING_BYTES_MAX).await.map_err(lost)?;
    let Reply { answer, proof } = serde_json::from_slice(&reply).map_err(|_| strange())?;
    match answer {
        Answer::Refused(reason) => return Err(NoGreeting::Refused(reason)),
        Answer::Later(reason) => return Err(NoGreeting::Lost(format!("{address} refuses: {reason}"))),
        _ => {}
    }
    if proof != credentials.secret.prove("listens", &[nonce.as_bytes()]) {
        return Err(NoGreeting::Refused(format!("{address} does not know the cluster's secret")));
    }
    Ok((stream, answer))
}

/// Somebody who has connected and proved to know the secret.
pub(super) struct Guest {
    pub(super) stream: Line,
    pub(super) hello: Hello,
    proof: String,
}

impl Guest {
    /// Hears who connects. `None`: nobody of ours; they were told why.
    pub(super) async fn hear(tcp: TcpStream, credentials: &Credentials) -> Option<Self> {
        let mut stream = match &credentials.tls {
            None => Line::Open(tcp),
            Some(tls) => match timeout(PATIENCE, tls.accept(tcp)).await.ok()? {
                Ok(stream) => stream,
                Err(error) => {
                    tracing::warn!(%error, "somebody connected without a certificate of this cluster");
                    return None;
                }
            },
        };
        let challenge = random();
        let heard = timeout(PATIENCE, async {
            frames::write(&mut stream, Kind::Challenge, challenge.as_bytes()).await.ok()?;
            let (_, hello) = frames::read_up_to(&mut stream, GREETING_BYTES_MAX).await.ok()?;
            serde_json::from_slice::<Hello>(&hello).ok()
        });
        let hello = heard.await.ok().flatten()?;
        let expected = credentials.secret.prove("connects", &[challenge.as_bytes(), hello.nonce.as_bytes()]);
        let wrong = match () {
            () if hello.protocol != PROTOCOL => {
                let reason = format!("this instance speaks version {PROTOCOL} of the protocol, not {}", hello.protocol);
                Some(Answer::Refused(reason))
            }
            () if !same(&hello.proof, &expected) => {
                Some(Answer::Refused("the cluster's secret is another one: see cluster.secret_file".to_owned()))
            }
            () => hello.strange_time().map(Answer::Later),
        };
        let proof = credentials.secret.prove("listens", &[hello.nonce.as_bytes()]);
        let mut guest = Self { stream, hello, proof };
        match wrong {
            None => Some(guest),
            Some(refusal) => {
                guest.answer(refusal).await;
                None
            }
        }
    }

    /// Answers. Whoever asked may have gone; then there is nobody to tell.
    pub(super) async fn answer(&mut self, answer: Answer) {
        let reply = Reply { answer, proof: self.proof.clone() };
        if let Ok(reply) = serde_json::to_vec(&reply) {
            let _ = frames::write(&mut self.stream, Kind::Answer, &reply).await;
        }
    }
}

/// Compares without telling by the time it takes where the difference is.
fn same(one: &str, other: &str) -> bool {
    one.len() == other.len() && one.bytes().zip(other.bytes()).fold(0, |sum, (one, other)| sum | (one ^ other)) == 0
}

pub(super) fn random() -> String {
    format!("{:032x}", rand::random::<u128>())
}
