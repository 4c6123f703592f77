//! Where PostgreSQL clients come in. Any instance takes them; the leader serves them, or the database that this cluster keeps a tier for.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use cairn_config::Config;
use cairn_sql_session::AccessPolicy;
use cairn_sql_types::{SqlError, SqlState};
use cairn_sql_wire::{Stream, send_away};
use tokio::time::Instant;

use super::asking::PATIENCE;
use super::credentials::Credentials;
use super::deposed;
use super::forwarded::{ForwardedClient, Forwarders};
use super::gateway::Gateways;
use super::greeting::{Answer, Wish, dial};
use super::home::Identity;
use super::replica::Replica;
use crate::access::{AccessControl, Scope};
use crate::listener::{self, Door};

/// Pause between two looks.
const LOOK: Duration = Duration::from_millis(20);
/// Pause between two looks whether the instance that serves a client still leads.
const WATCH: Duration = Duration::from_secs(1);

/// The way in.
pub(super) struct Front {
    pub(super) credentials: Credentials,
    pub(super) cluster: String,
    pub(super) id: u64,
    /// Decides which clients are admitted.
    pub(super) access: Rc<AccessControl>,
    /// Here, where this instance leads.
    door: RefCell<Option<Rc<Door>>>,
    /// The same for sessions that other clusters vouch for.
    inner: RefCell<Option<Rc<Door>>>,
    /// Elsewhere: the leader's address for instances.
    leader: RefCell<Option<String>>,
    /// Where clients go if this cluster keeps a tier of another database.
    pub(super) gateways: Gateways,
    /// The followers that forward clients to this leader.
    forwarders: Forwarders,
    /// May it? One of the default tier has clients of its own, whatever else it keeps.
    is_tier: bool,
    /// Has a database sent this instance here? Then no client is its own, also before the database has been heard of.
    is_sent: bool,
}

impl Front {
    pub(super) fn new(credentials: Credentials, identity: &Identity, tier: &str) -> Rc<Self> {
        let scope = if identity.sent_to.is_some() { Scope::Tier } else { Scope::Cluster };
        let source = super::access::source(&identity.cluster, identity.id);
        Rc::new(Self {
            access: AccessControl::new(credentials.access.clone(), source, scope),
            credentials,
            cluster: identity.cluster.clone(),
            id: identity.id,
            door: RefCell::default(),
            inner: RefCell::default(),
            leader: RefCell::default(),
            gateways: Gateways::default(),
            forwarders: Forwarders::default(),
            is_tier: tier != Config::defaults().tier,
            is_sent: identity.sent_to.is_some(),
        })
    }

    /// This instance serves clients itself from now on, or no more.
    pub(super) fn open(&self, doors: Option<(Rc<Door>, Rc<Door>)>) {
        let (door, inner) = doors.unzip();
        (*self.door.borrow_mut(), *self.inner.borrow_mut()) = (door, inner);
        self.gateways.clear();
    }

    /// Where whoever comes is known already.
    pub(super) fn inner_door(&self) -> Option<Rc<Door>> {
        self.inner.borrow().clone()
    }

    pub(super) fn door(&self) -> Option<Rc<Door>> {
        self.door.borrow().clone()
    }

    pub(super) fn leader_is(&self, address: Option<String>) {
        if *self.leader.borrow() != address {
            *self.leader.borrow_mut() = address;
        }
    }

    pub(super) fn leader(&self) -> Option<String> {
        self.leader.borrow().clone()
    }

    /// Serves a client, here or by the leader.
    pub(super) fn welcome(self: &Rc<Self>, stream: Stream) {
        let front = self.clone();
        tokio::task::spawn_local(async move { front.lead_in(stream, None, None).await });
    }

    /// Serves a client that `member` has forwarded, for as long as that member responds to heartbeats.
    pub(super) fn welcome_from_member(
        self: &Rc<Self>,
        replica: &Rc<Replica>,
        member: u64,
        policy: Option<AccessPolicy>,
        stream: Stream,
    ) {
        let (front, replica) = (self.clone(), replica.clone());
        let name = replica.name_of(member);
        let client = self.forwarders.register(name, async move || {
            let group = replica.group();
            !group.is_leader() || group.progress(member).is_some_and(|progress| progress.active)
        });
        tokio::task::spawn_local(async move {
            tokio::select! {
                () = front.lead_in(stream, Some(client.clone()), policy) => {}
                () = client.forwarder_lost() => {}
            }
        });
    }

    /// Serves a client that only reads: from this instance's own data.
    pub(super) fn welcome_reader(replica: &Rc<Replica>, stream: Stream) {
        let replica = replica.clone();
        tokio::task::spawn_local(async move {
            let deadline = Instant::now() + PATIENCE;
            while Instant::now() < deadline {
                // A leader's own data is the newest.
                if let Some(door) = replica.reading_room.door(&replica).or_else(|| replica.front.door())
                    && replica.front.access.knows_rule(door.core())
                {
                    return listener::welcome(stream, &door);
                }
                tokio::time::sleep(LOOK).await;
            }
            let nothing = SqlError::new(SqlState::CANNOT_CONNECT_NOW, "this instance has nothing to read yet").hint(
                "It is joining, catching up, or waiting for the access rule of its database: see `cairn status`.",
            );
            send_away(stream, nothing).await;
        });
    }

    /// Ends when somebody else has led for so long that a former leader has told its clients all, if it lives.
    async fn long_after(&self, old: &str) {
        while self.door().is_none() && self.leader().is_none_or(|leader| leader == old) {
            tokio::time::sleep(WATCH).await;
        }
        tokio::time::sleep(deposed::PATIENCE).await;
    }

    /// `policy` is that of the member that forwarded the client.
    async fn lead_in(&self, mut stream: Stream, forwarded: Option<Rc<ForwardedClient>>, policy: Option<AccessPolicy>) {
        let deadline = Instant::now() + PATIENCE;
        let mut belongs_elsewhere = false;
        while Instant::now() < deadline {
            if let Some(door) = self.door() {
                let database = self.gateways.owner(door.core()).filter(|_| self.is_tier || self.is_sent);
                if database.is_none() && !self.is_sent {
                    return listener::welcome_forwarded(stream, &door, forwarded, policy.as_slice());
                }
                if let Some(database) = database
                    && let Ok(policies) = self.access.policies(door.core(), policy.as_slice())
                    && let Some(mut server) = self.gateways.next(&database, &policies).await
                {
                    tokio::select! {
                        _ = tokio::io::copy_bidirectional(&mut stream, &mut server.stream) => return,
                        () = self.gateways.until_replaced(&database, &server.hello.address) => return,
                    }
                }
                belongs_elsewhere = true;
            }
            if let Some(leader) = self.leader() {
                let identity = (Some(self.cluster.as_str()), self.id);
                let access = policy.clone().unwrap_or_else(|| self.credentials.access.clone());
                let credentials = Credentials { access, ..self.credentials.clone() };
                // Nothing of the client's was read yet: another try is as good as the first.
                if let Ok((mut onward, Answer::Welcome)) = dial(&leader, &credentials, identity, Wish::Client).await {
                    // Either side may end it at any time.
                    tokio::select! {
                        _ = tokio::io::copy_bidirectional(&mut stream, &mut onward) => return,
                        () = self.long_after(&leader) => return,
                    }
                }
            }
            tokio::time::sleep(LOOK).await;
        }
        let (message, hint) = match belongs_elsewhere {
            true => (
                "the database that this cluster keeps a tier for does not answer",
                "Its server must run and reach this cluster. What is here can be seen at instance.pg.read_listen.",
            ),
            false => (
                "no leader elected: a majority of voters must be running and connected",
                "Run `cairn status` to see which instances are down. If they are lost for good, see `cairn recover`.",
            ),
        };
        send_away(stream, SqlError::new(SqlState::CANNOT_CONNECT_NOW, message).hint(hint)).await;
    }
}
