//! Connections to the leaders of remote replica sets. An unresponsive instance delays a connection only briefly, and a
//! connection to an unresponsive leader fails once another leader has been elected.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use cairn_config::Config;
use cairn_sql_session::PeerConnection;
use cairn_sql_wire::TcpTransport;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::Error;
use crate::credentials::Credentials;
use crate::handshake::{Answer, Request, Service, dial};
use crate::leader_lookup::{ask, ask_leader};
use crate::links::Hop;
use crate::remote_sessions;
use crate::shared_link::{Channel, SharedLink};
use crate::watched::Watched;

/// Time after which the next instance is tried in parallel with those that have not answered.
const HEAD_START: Duration = Duration::from_millis(200);
/// A connection is watched after one to two times this time without a response.
const WATCH_DELAY: Duration = Duration::from_millis(40);
/// Time without a response after which the connector checks whether the leader has been replaced.
const FIRST_CHECK: Duration = Duration::from_secs(1);
/// The interval of further checks, and the time within which a running instance answers.
const SILENCE_MAX: Duration = Duration::from_secs(2);
/// The number of checks in a row that may find no leader. A leader that is only busy for longer than they take, at
/// least half a minute if it hangs, would have been replaced.
const LEADERLESS_CHECKS: u32 = 5;
/// Time after which a particular instance counts as silent.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The replica set that a session wants to reach.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) cluster: String,
    /// The addresses of its instances.
    pub(crate) addresses: Vec<String>,
    /// The catalog places tables on it. A replica set without tables has then lost its data, and must refuse the
    /// session.
    pub(crate) has_tables: bool,
    /// The addresses come from the catalog, which has only one for each instance.
    pub(crate) is_formed: bool,
}

/// Connects to remote replica sets, which share this instance's secret or certificate authority.
pub(crate) struct Connector {
    credentials: Credentials,
    /// The last known leader of each replica set, which is tried first.
    leaders: RefCell<HashMap<String, String>>,
    /// The newest shared link to each replica set.
    links: RefCell<HashMap<String, (SharedLink, Rc<Route>)>>,
}

/// Where a connection leads.
struct Route {
    /// What the leader has checked when it accepted the connection.
    target: Target,
    leader: String,
    hop: Hop,
}

/// A new connection to a leader.
struct Found {
    leader: String,
    line: TcpTransport,
    /// Whether the leader expects the frames of a shared link.
    is_shared: bool,
}

impl Connector {
    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self { credentials: Credentials::read(config)?, leaders: RefCell::default(), links: RefCell::default() })
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Sends a request to the leader of the replica set that `address` belongs to.
    pub(crate) async fn ask(
        &self,
        address: &str,
        request: impl Fn() -> Request,
    ) -> Result<(TcpTransport, Answer), Error> {
        ask(address, &self.credentials, request).await
    }

    /// Like [`Self::ask`], and also returns the leader's address.
    pub(crate) async fn ask_leader(
        &self,
        address: &str,
        request: impl Fn() -> Request,
    ) -> Result<(String, TcpTransport, Answer), Error> {
        ask_leader(address, &self.credentials, request).await
    }

    /// Returns whether the instance at `address` answers a request. The caller sets the time limit.
    pub(crate) async fn responds(&self, address: &str) -> bool {
        // Any instance answers this at once, and the session that a leader opens ends with the connection.
        dial(address, &self.credentials, (None, 0), Request::RemoteSession).await.is_ok()
    }

    /// Opens a remote session on the leader of `target`. The connection carries the PostgreSQL protocol, and fails if
    /// its link breaks, or the leader stops responding and is replaced.
    pub(crate) async fn reach(self: Rc<Self>, target: Target) -> Result<Box<dyn PeerConnection>, Error> {
        if let Some((channel, route)) = self.open_channel(&target).await {
            return Ok(self.watch(channel.link().clone().into(), channel, route));
        }
        let Found { leader, line, is_shared } = self.find(&target, true).await?;
        let route = Rc::new(Route { hop: Hop::of(&line), leader, target });
        if !is_shared {
            return Ok(self.watch(None, line, route));
        }
        // Sessions that start together have each made a connection. All but the first move to its link.
        let (channel, route) = self.open_channel(&route.target).await.unwrap_or_else(|| {
            let channel: Channel = remote_sessions::start_link(line);
            self.links.borrow_mut().insert(route.target.cluster.clone(), (channel.link().clone(), route.clone()));
            (channel, route)
        });
        Ok(self.watch(channel.link().clone().into(), channel, route))
    }

    /// Opens a channel on the replica set's link, if that leads to its leader and answers soon.
    async fn open_channel(&self, target: &Target) -> Option<(Channel, Rc<Route>)> {
        let (link, route) = self.links.borrow().get(&target.cluster).cloned()?;
        let is_current = self.leaders.borrow().get(&target.cluster) == Some(&route.leader)
            && route.target.addresses == target.addresses
            && route.target.has_tables >= target.has_tables;
        let channel: Channel = is_current.then(|| link.open())??;
        (timeout(HEAD_START, channel.is_accepted()).await == Ok(true)).then_some((channel, route))
    }

    /// Makes a connection fail if its route does. The other sessions on its `link` then fail too.
    fn watch(
        self: Rc<Self>,
        link: Option<SharedLink>,
        connection: impl PeerConnection + 'static,
        route: Rc<Route>,
    ) -> Box<dyn PeerConnection> {
        let watched = Watched::new(connection, move || {
            let (connector, link, route) = (self.clone(), link.clone(), route.clone());
            Box::pin(async move {
                connector.until_lost(&route).await;
                link.iter().for_each(SharedLink::close);
            })
        });
        Box::new(watched.delayed(WATCH_DELAY))
    }

    async fn until_lost(self: &Rc<Self>, route: &Route) {
        // Its tables may be dropped while the connection lasts.
        let target = Target { has_tables: false, ..route.target.clone() };
        tokio::select! {
            () = self.until_replaced(&target, &route.leader) => {}
            () = route.hop.until_broken() => {}
        }
    }

    /// Asks one instance for a service. The connection fails if that instance stops responding.
    pub(crate) async fn reach_instance(self: Rc<Self>, address: String, service: Service) -> Result<Watched, Error> {
        let credentials = Credentials { service: Some(service), ..self.credentials.clone() };
        let answer = timeout(INSTANCE_TIMEOUT, dial(&address, &credentials, (None, 0), Request::LocalStatus)).await;
        let answer = answer.map_err(|_| Error::Unreachable(format!("the instance at {address} does not respond")))?;
        let (line, Answer::Welcome) = answer? else {
            return Err(Error::Protocol(format!("the instance at {address} runs an earlier release")));
        };
        let hop = Hop::of(&line);
        Ok(Watched::new(line, move || {
            let (connector, address, hop) = (self.clone(), address.clone(), hop.clone());
            Box::pin(async move {
                tokio::select! {
                    () = connector.until_silent(&address) => {}
                    () = hop.until_broken() => {}
                }
            })
        }))
    }

    async fn until_silent(&self, address: &str) {
        loop {
            sleep(SILENCE_MAX).await;
            let status = dial(address, &self.credentials, (None, 0), Request::LocalStatus);
            if !matches!(timeout(INSTANCE_TIMEOUT, status).await, Ok(Ok(_))) {
                return;
            }
        }
    }

    /// Connects to the leader.
    async fn find(self: &Rc<Self>, target: &Target, offers_sharing: bool) -> Result<Found, Error> {
        let &Target { ref cluster, ref addresses, has_tables, .. } = target;
        let mut untried: Vec<&String> = addresses.iter().collect();
        untried.sort_by_key(|address| self.leaders.borrow().get(cluster) != Some(address));
        let mut untried = untried.into_iter();
        let (mut tries, mut refused) = (JoinSet::new(), no_address());
        loop {
            if let Some(address) = untried.next() {
                let (connector, address) = (self.clone(), address.clone());
                tries.spawn_local(async move { connector.find_by(&address, has_tables, offers_sharing).await });
            }
            let Ok(ended) = timeout(HEAD_START, tries.join_next()).await else { continue };
            match ended.ok_or(refused)?? {
                Ok(found) => {
                    self.leaders.borrow_mut().insert(cluster.to_owned(), found.leader.clone());
                    return Ok(found);
                }
                Err(reason) => refused = reason,
            }
        }
    }

    /// Finds the leader through the instance at `address`.
    async fn find_by(&self, address: &str, has_tables: bool, offers_sharing: bool) -> Result<Found, Error> {
        let credentials = &Credentials { offers_sharing, ..self.credentials.clone() };
        let request = || Request::remote_session(has_tables);
        // The instance may name a leader that hangs, and then win the election itself.
        let elected = async {
            loop {
                sleep(FIRST_CHECK / 2).await;
                if let Ok((line, answer @ (Answer::Welcome | Answer::Done(_)))) =
                    dial(address, credentials, (None, 0), request()).await
                {
                    break (address.to_owned(), line, answer);
                }
            }
        };
        let found = tokio::select! {
            found = ask_leader(address, credentials, request) => found?,
            found = elected => found,
        };
        match found {
            (leader, line, Answer::Welcome) => Ok(Found { leader, line, is_shared: false }),
            (leader, line, Answer::Done(_)) => Ok(Found { leader, line, is_shared: true }),
            _ => Err(Error::Protocol(format!("the instance at {address} does not accept remote sessions"))),
        }
    }

    /// Completes when an instance other than `old` leads, or none has for a long time. Until then, `old` may come back.
    async fn until_replaced(self: &Rc<Self>, target: &Target, old: &str) {
        let mut failures = 0;
        for pause in std::iter::once(FIRST_CHECK).chain(std::iter::repeat(SILENCE_MAX)) {
            sleep(HEAD_START).await;
            // Another session may already have found a successor.
            if self.leaders.borrow().get(&target.cluster).is_none_or(|leader| leader == old) {
                sleep(pause - HEAD_START).await;
            }
            let found = self.find(target, false).await;
            failures = if found.is_ok() { 0 } else { failures + 1 };
            if failures == LEADERLESS_CHECKS {
                return;
            }
            let Ok(Found { leader, .. }) = found else { continue };
            // An instance of an external replica set may have two addresses.
            if leader != old && (target.is_formed || !self.leads(old).await) {
                return;
            }
        }
    }

    async fn leads(&self, address: &str) -> bool {
        let answer = timeout(SILENCE_MAX, dial(address, &self.credentials, (None, 0), Request::RemoteSession)).await;
        matches!(answer, Ok(Ok((_, Answer::Welcome))))
    }
}

pub(crate) fn no_address() -> Error {
    Error::Unreachable("no address is known for the replica set".to_owned())
}
