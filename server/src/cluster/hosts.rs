//! Where other instances come in, and what they get.

use std::rc::Rc;
use std::time::Duration;

use cairn_config::COPIES_MAX;
use cairn_raft::{HistoryEnd, Member};
use cairn_sql_session::Core;
use cairn_sql_wire::{Line, Stream};
use rand::seq::IndexedRandom;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::credentials::Credentials;
use super::frames::{self, Kind};
use super::greeting::{Answer, Guest, Hello, Newcomer, Wish};
use super::home::Identity;
use super::links::{Packet, packet};
use super::operations::would_lose_majority;
use super::replica::Replica;
use super::status::Status;
use super::{access, history, image, marks, tiers};
use crate::listener;

/// How long a change of members may take.
const CHANGE: Duration = Duration::from_secs(20);
/// Pause between two looks at a change.
const LOOK: Duration = Duration::from_millis(10);
/// Longest time between the end of a promise and the tables that it has made.
const TABLES: Duration = Duration::from_secs(1);

/// Who hears other instances.
pub(super) struct Host {
    pub(super) identity: Identity,
    pub(super) credentials: Credentials,
    pub(super) replica: Rc<Replica>,
    /// Instances of the database that this cluster keeps a tier for, where one of them has sent this instance here.
    pub(super) database: Option<Vec<String>>,
    pub(super) packets: mpsc::Sender<Packet>,
    /// Instances of other tiers get their places one after the other.
    pub(super) places: tokio::sync::Mutex<()>,
}

impl Host {
    /// Hears instances for ever.
    pub(super) async fn listen(self: Rc<Self>, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    let host = self.clone();
                    tokio::task::spawn_local(async move { host.hear(stream).await });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept another instance");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            }
        }
    }

    async fn hear(&self, stream: TcpStream) {
        // It fails for a connection that has ended already, which the greeting finds out.
        let _ = super::greeting::tune(&stream);
        let Some(mut guest) = Guest::hear(stream, &self.credentials).await else { return };
        let from = guest.hello.from;
        if let Some(reason) = self.objection(&guest) {
            let answer = match self.database.as_ref().filter(|_| self.is_foreign(&guest.hello)) {
                None => Answer::Refused(reason),
                // It may be a copy of the database that has joined by way of this instance.
                Some(known) if matches!(guest.hello.wish, Wish::Image) => self.towards_database(known),
                Some(_) => Answer::Later(reason),
            };
            return guest.answer(answer).await;
        }
        if guest.hello.wish.expects_tables() && self.keeps_nothing().await {
            let reason = "it has none of the database's tables: start it with its own directory. \
                          If they are lost for good, give it 0 in cluster.weights, and then drop them";
            return guest.answer(Answer::Refused(reason.to_owned())).await;
        }
        let knows = self.knows(&guest.hello);
        let is_forwarded = matches!(guest.hello.wish, Wish::Itself(_));
        let wish = match (std::mem::replace(&mut guest.hello.wish, Wish::Status), &self.database) {
            (Wish::Itself(wish), _) => *wish,
            // Whoever asks an instance means the whole database.
            (
                Wish::Join(_)
                | Wish::Status
                | Wish::Expel(_)
                | Wish::Marks
                | Wish::Tier(_)
                | Wish::Weight(..)
                | Wish::TransferLeadership(_),
                Some(database),
            ) if !knows => {
                return guest.answer(self.towards_database(database)).await;
            }
            (wish, _) => wish,
        };
        match wish {
            Wish::Messages(address) => {
                let source = access::source(&self.identity.cluster, from);
                let _declared =
                    guest.hello.access.take().map(|policy| self.replica.front.access.declare(source, policy));
                guest.answer(Answer::Welcome).await;
                self.replica.links.hear(from, address);
                if let Err(error) = self.take_messages(from, &mut guest.stream).await {
                    tracing::debug!(member = from, %error, "a link from another instance has ended");
                }
            }
            Wish::Client if self.replica.front.door().is_some() => {
                guest.answer(Answer::Welcome).await;
                self.replica.front.welcome_from_member(
                    &self.replica,
                    from,
                    guest.hello.access,
                    Stream::Tcp(guest.stream),
                );
            }
            Wish::Gateway(database) if self.replica.front.door().is_some() => {
                self.replica.front.gateways.add(database, guest);
            }
            Wish::Client | Wish::Gateway(_) => guest.answer(self.elsewhere()).await,
            Wish::AccessRule(database, rule) => {
                guest.answer(access::inherit(&self.replica, database, rule).await).await
            }
            Wish::Branch => match self.replica.front.inner_door() {
                Some(door) => {
                    guest.answer(Answer::Welcome).await;
                    listener::welcome(Stream::Tcp(guest.stream), &door);
                }
                None => guest.answer(self.elsewhere()).await,
            },
            // A leader that cannot serve clients yet may need others to have what it has.
            Wish::Image if self.replica.leads() => {
                guest.answer(Answer::Welcome).await;
                if let Err(reason) = image::send(&self.replica, from, &mut guest.stream).await {
                    tracing::warn!(member = from, %reason, "an image was not sent whole; the instance will ask again");
                }
            }
            Wish::Image => guest.answer(self.elsewhere()).await,
            Wish::Itself(_) => guest.answer(Answer::Refused("this makes no sense".to_owned())).await,
            Wish::LocalStatus => guest.answer(Answer::Status(Box::new(self.local_status()))).await,
            wish if !self.replica.leads() && !self.can_tell(&wish) => {
                drop(wish);
                guest.answer(self.elsewhere()).await;
            }
            Wish::History(index, term) => {
                guest.answer(Answer::Welcome).await;
                if let Err(error) = history::send(&self.replica, HistoryEnd { index, term }, &mut guest.stream).await {
                    tracing::debug!(%error, "an archive has gone");
                }
            }
            Wish::Marks if self.replica.core().is_none() => guest.answer(self.elsewhere()).await,
            Wish::Marks => {
                guest.answer(Answer::Welcome).await;
                if let Err(reason) = marks::send(&self.replica, &mut guest.stream).await {
                    tracing::debug!(%reason, "nobody hears of marks any more");
                }
            }
            Wish::Join(newcomer) => {
                let answer = self.admit(newcomer).await;
                let answer = answer.unwrap_or_else(Answer::Refused);
                guest.answer(answer).await;
            }
            Wish::Describe(newcomer) => {
                let known = self.replica.group().members().get(from).cloned();
                if let Some(Member { name, arbiter, .. }) = known {
                    // If another leader has come in between, the instance asks again.
                    let _ = self.replica.group_mut().describe(&Member { arbiter, ..newcomer.member(from, name) });
                }
                guest.answer(Answer::Welcome).await;
            }
            Wish::Status => guest.answer(Answer::Status(Box::new(self.status(!is_forwarded).await))).await,
            Wish::TransferLeadership(transfer) => {
                guest.answer(self.transfer_leadership(transfer).await.unwrap_or_else(Answer::Refused)).await;
            }
            Wish::Expel(name) => {
                let answer = self.send_away(&name).await;
                guest.answer(answer.unwrap_or_else(Answer::Refused)).await;
            }
            Wish::Tier(tier) => guest.answer(self.describe_tier(tier).await.unwrap_or_else(Answer::Refused)).await,
            Wish::Weight(set, weight) => {
                guest.answer(self.weigh(&set, weight).await.unwrap_or_else(Answer::Refused)).await;
            }
            Wish::Copies(copies) => {
                let answer = self.want(copies).await;
                guest.answer(answer.map_or_else(Answer::Refused, |()| Answer::Welcome)).await;
            }
        }
    }

    /// Has this cluster no tables of other databases, and none on their way? Only a leader says so.
    async fn keeps_nothing(&self) -> bool {
        let is_empty = |core: Rc<Core>| core.keeps_for().is_empty() && core.holdings().prepared.is_empty();
        !holds_within(TABLES, || !self.replica.core().is_some_and(is_empty)).await
    }

    /// Is it an instance of this cluster, or one that was told to become one?
    fn knows(&self, hello: &Hello) -> bool {
        match &hello.wish {
            Wish::Join(newcomer) => newcomer.cluster_name == self.identity.cluster_name,
            _ => hello.from != 0,
        }
    }

    fn is_foreign(&self, hello: &Hello) -> bool {
        hello.cluster.as_ref().is_some_and(|theirs| *theirs != self.identity.cluster)
    }

    /// Who knows more of the database that has sent this instance here. Its server comes to this cluster's leader again and again; those
    /// that were `known` at the start may be long gone.
    fn towards_database(&self, known: &[String]) -> Answer {
        let front = &self.replica.front;
        let nearer = match front.door() {
            Some(door) => front.gateways.owner(door.core()).and_then(|owner| front.gateways.address_of(&owner)),
            None => front.leader().filter(|_| !self.replica.leads()),
        };
        Answer::Elsewhere(nearer.or_else(|| known.choose(&mut rand::rng()).cloned()))
    }

    /// Why this guest gets nothing.
    fn objection(&self, guest: &Guest) -> Option<String> {
        let Identity { cluster_name, name, .. } = &self.identity;
        if self.is_foreign(&guest.hello) {
            return Some(format!("{name} belongs to another cluster, which is also called {cluster_name}"));
        }
        let expelled = self.replica.group().members().is_expelled(guest.hello.from);
        expelled.then(|| "this instance was expelled: start it with an empty directory to join again".to_owned())
    }

    fn elsewhere(&self) -> Answer {
        Answer::Elsewhere(self.replica.front.leader())
    }

    async fn take_messages(&self, from: u64, stream: &mut Line) -> Result<(), String> {
        loop {
            let (kind, payload) = frames::read(stream).await.map_err(|error| error.to_string())?;
            if kind == Kind::Messages as u8 {
                let packet = packet(from, payload).map_err(|error| error.to_string())?;
                self.packets.send(packet).await.map_err(|error| error.to_string())?;
            } else if kind == Kind::Behind as u8
                && let Some(first) = payload.first_chunk()
            {
                self.replica.told_behind(u64::from_le_bytes(*first));
            } else if kind == Kind::Shared as u8
                && let Some(index) = payload.first_chunk()
            {
                self.replica.group_mut().forget_shared(u64::from_le_bytes(*index));
            }
        }
    }

    pub(super) fn check_name(&self, newcomer: &Newcomer) -> Result<(), String> {
        let cluster_name = &self.identity.cluster_name;
        if newcomer.cluster_name != *cluster_name {
            return Err(format!("this cluster is called {cluster_name}, not {}", newcomer.cluster_name));
        }
        Ok(())
    }

    /// An arbiter that leads can say how things are, and nothing else.
    fn can_tell(&self, wish: &Wish) -> bool {
        matches!(wish, Wish::Status) && self.replica.group().is_leader()
    }

    /// This instance's own Raft state. It needs no leader and contacts no other instance.
    pub(super) fn local_status(&self) -> Status {
        let mut status = Status::of(&self.replica.group(), &self.identity.cluster_name);
        status.number.clone_from(&self.identity.cluster);
        status.reporter.clone_from(&self.identity.name);
        status.is_closed = self.replica.core().is_none();
        status.join_addresses = self.database.as_ref().map(|known| {
            let coordinators = self.replica.front.gateways.addresses();
            coordinators.into_iter().chain(known.iter().cloned()).collect()
        });
        status
    }

    /// The leader's status. `with_tiers` is false when another cluster asks, because clusters may name each other in
    /// `cluster.tiers`.
    async fn status(&self, with_tiers: bool) -> Status {
        let mut status = self.local_status();
        if let Some(core) = self.replica.core() {
            status.notes.extend(core.notes_on_tiers());
            status.rebalancing = core.rebalancing();
            status.holdings = Some(core.holdings());
            if with_tiers {
                let is_retired = |set: &Status| {
                    set.is_external && set.holds_no_rows && self.replica.config.weight_of(&set.cluster) == 0
                };
                status.sets = tiers::statuses(&self.replica.tiers, &core).await;
                status.sets.retain(|set| !is_retired(set));
            }
        }
        status
    }

    /// A new instance gets a number, a name, and everything from now on.
    pub(super) async fn join(&self, newcomer: Newcomer) -> Result<Answer, String> {
        self.check_name(&newcomer)?;
        if newcomer.arbiter && self.database.is_some() {
            return Err("arbiters vote in the database's own cluster, not in those of other tiers".to_owned());
        }
        // Whoever was at this address and comes back with an empty directory has lost its data.
        let before = self.replica.group().members().present().find(|member| member.peer == newcomer.peer).cloned();
        if let Some(before) = before {
            if before.id == self.identity.id {
                return Err(format!("{} is this instance's own address", newcomer.peer));
            }
            self.expel(&before.name).await?;
        }
        let member = self.change(|group| {
            let id = group.members().next_id();
            let name = newcomer.name.clone().unwrap_or_else(|| format!("{}_1_{id}", newcomer.tier));
            if group.members().named(&name).is_some() {
                return Err(format!("there is an instance called {name} already"));
            }
            let member = newcomer.member(id, name);
            group.add(&member).map(|()| member).map_err(|error| error.to_string())
        });
        let member = member.await?;
        self.until(|| self.replica.group().members().get(member.id) == Some(&member)).await?;
        tracing::info!(instance = %member.name, "a new instance has joined the cluster");
        let Member { id, name, arbiter, .. } = member;
        Ok(Answer::Joined { cluster: self.identity.cluster.clone(), id, name, arbiter })
    }

    pub(super) async fn expel(&self, name: &str) -> Result<(), String> {
        let member = self.change(|group| {
            let member = group.members().named(name).cloned();
            let member = member.ok_or_else(|| format!("there is no instance called {name}"))?;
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
        tracing::info!(instance = %member.name, "an instance was expelled");
        Ok(())
    }

    /// The cluster keeps so many copies from now on. Members get or lose their votes one by one: see [`Replica::govern`].
    pub(super) async fn want(&self, copies: u32) -> Result<(), String> {
        if !(1..=COPIES_MAX).contains(&copies) {
            return Err(format!("a cluster keeps 1 to {COPIES_MAX} copies"));
        }
        self.replica.group_mut().want(copies).map_err(|error| error.to_string())?;
        self.until(|| self.replica.group().members().copies() == copies as usize).await?;
        tracing::info!(copies, "the cluster keeps another number of copies from now on");
        Ok(())
    }

    /// Changes members as soon as no other change is under way.
    async fn change<T>(&self, change: impl FnOnce(&mut cairn_raft::Group) -> Result<T, String>) -> Result<T, String> {
        self.until(|| !self.replica.group().is_changing()).await?;
        change(&mut self.replica.group_mut())
    }

    pub(super) async fn until(&self, done: impl Fn() -> bool) -> Result<(), String> {
        match holds_within(CHANGE, done).await {
            true => Ok(()),
            false => Err("the cluster did not agree in time: are more than half of its instances there?".to_owned()),
        }
    }
}

pub(super) async fn holds_within(patience: Duration, holds: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + patience;
    while !holds() {
        if Instant::now() > deadline {
            return false;
        }
        tokio::time::sleep(LOOK).await;
    }
    true
}
