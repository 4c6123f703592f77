//! The state that the Redis connections of one instance share. It belongs to one thread.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Mutex, watch};

use crate::client::Clients;
use crate::cluster::{self, Cluster};
use crate::commands::Cursors;
use crate::connection::{SharedQueues, Watches};
use crate::error::{Error, Result};
use crate::eviction::Memory;
use crate::lua::Scripts;
use crate::presence::Announced;
use crate::pubsub::{Scope, Subscriptions};
use crate::quota::{Quota, RoleUsage};
use crate::settings::SettingsCache;
use crate::sql::{Session, Source};
use crate::stats::{SlowLog, Stats};
use crate::tracking::Tracking;
use crate::waiters::Waiters;
use crate::{connection, maintenance, notifications, schema};

/// The sessions that Redis clients leave free, unless that is more than a quarter of all.
const RESERVED_SESSIONS: i64 = 10;
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(60);

/// A connection to a Redis client or to the database.
pub trait ByteStream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> ByteStream for T {}

/// Opens connections to the database that speak the PostgreSQL protocol, starting with the startup packet.
pub trait Connector {
    /// Connects on behalf of a Redis client, which has yet to log in.
    fn connect(&self, peer: Peer) -> Box<dyn ByteStream>;
    /// Connects for the server's own work. The login needs no password.
    fn connect_admin(&self) -> Box<dyn ByteStream>;
}

/// The two ends of a Redis client's connection.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// The client's address.
    pub client: SocketAddr,
    /// The address that the client has connected to.
    pub server: SocketAddr,
}

/// The configuration of a [`Server`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The SQL database that holds the schemas.
    pub database: String,
    /// The role that owns the schemas, and that Redis's user `default` stands for.
    pub superuser: String,
}

/// The Redis server of one instance.
pub struct Server {
    pub(crate) options: Options,
    pub(crate) started: Instant,
    pub(crate) clients: Clients,
    pub(crate) cluster: Cluster,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) waiters: Waiters,
    pub(crate) watches: Watches,
    pub(crate) shared_queues: SharedQueues,
    pub(crate) cursors: RefCell<Cursors>,
    pub(crate) scripts: Scripts,
    pub(crate) settings: SettingsCache,
    pub(crate) memory: Memory,
    pub(crate) tracking: Tracking,
    pub(crate) stats: RefCell<Stats>,
    pub(crate) slow_log: RefCell<SlowLog>,
    /// Whether the instance receives published messages.
    pub(crate) is_listening: watch::Sender<bool>,
    /// Which Redis databases are known to have their schema.
    pub(crate) has_schema: [Cell<bool>; schema::DATABASES as usize],
    /// Whether maintenance should pack the edits of SQL in its next round.
    pub(crate) needs_packing: Cell<bool>,
    pub(crate) catalog_answers: schema::Answers,
    pub(crate) authentication_timeout: Cell<Duration>,
    source: Source,
    creating: Mutex<()>,
    usage: RoleUsage,
}

impl Server {
    /// Creates a server. The caller must also poll [`Self::run`].
    pub fn new(options: Options, connector: impl Connector + 'static) -> Rc<Self> {
        Self::with_source(options, Source::Streams(Box::new(connector)))
    }

    /// Creates a server that calls the node directly. `has_tls` tells whether its clients' connections are encrypted.
    #[doc(hidden)]
    pub fn on_node(options: Options, connector: cairn_sql_access::Connector, has_tls: bool) -> Rc<Self> {
        Self::with_source(options, Source::Node { connector, has_tls })
    }

    fn with_source(options: Options, source: Source) -> Rc<Self> {
        Rc::new(Self {
            options,
            started: Instant::now(),
            clients: Clients::default(),
            cluster: Cluster::default(),
            subscriptions: Subscriptions::default(),
            waiters: Waiters::default(),
            watches: Watches::default(),
            shared_queues: SharedQueues::default(),
            cursors: RefCell::default(),
            scripts: Scripts::default(),
            settings: SettingsCache::default(),
            memory: Memory::default(),
            tracking: Tracking::default(),
            stats: RefCell::default(),
            slow_log: RefCell::default(),
            is_listening: watch::Sender::new(false),
            has_schema: Default::default(),
            needs_packing: Cell::new(true),
            catalog_answers: Default::default(),
            authentication_timeout: Cell::new(AUTHENTICATION_TIMEOUT),
            source,
            creating: Mutex::default(),
            usage: RoleUsage::default(),
        })
    }

    /// Sets the instance's name, and the address to which other instances redirect clients. Call it before [`Self::run`].
    #[doc(hidden)]
    pub fn advertise(&self, instance: &str, host: &str, port: u16) {
        self.cluster.listener.get_or_init(|| (format!("{host}:{port}"), instance.to_owned()));
    }

    /// Sets the time that a client has to log in, after it connects or sends `RESET`.
    #[doc(hidden)]
    pub fn set_authentication_timeout(&self, timeout: Duration) {
        self.authentication_timeout.set(timeout);
    }

    /// Delivers messages, removes expired keys and enforces the memory limit, until the future is dropped.
    pub async fn run(self: Rc<Self>) {
        self.run_future().await
    }

    #[inline(never)]
    fn run_future(self: Rc<Self>) -> Pin<Box<dyn Future<Output = ()> + 'static>> {
        Box::pin(async move {
            let _announced = self
                .cluster
                .listener
                .get()
                .map(|(address, name)| Announced::new(&self, Scope::Listener, &format!("{address} {name}")));
            tokio::join!(
                repeat("receive Redis messages", async || notifications::listen(&self).await),
                repeat("remove expired Redis keys", async || maintenance::run(&self).await),
                repeat("map Redis hash slots", async || cluster::maintain(&self).await),
            );
        })
    }

    /// Serves a client until its connection ends.
    pub async fn serve(self: Rc<Self>, stream: Box<dyn ByteStream>, peer: Peer) {
        if let Err(Error::Io(error)) = connection::serve(self, stream, peer).await {
            tracing::debug!(%error, client = %peer.client, "a Redis connection has ended");
        }
    }

    pub(crate) async fn open_admin(&self) -> Result<Session> {
        let Options { database, superuser } = &self.options;
        let mut session = self.source.open(None, database, superuser, None).await?;
        session.script("SET statement_timeout = 0; SET idle_session_timeout = 0").await?;
        // Another role may own a table of the keyspace. A leader of an earlier release lacks the setting.
        let as_owner = "SELECT pg_catalog.set_config('cairn.run_as_owner', 'on', false) \
            WHERE pg_catalog.current_setting('cairn.run_as_owner', true) IS NOT NULL";
        session.script(as_owner).await?;
        Ok(session)
    }

    /// Opens the session of a client. Fails unless the role has the privileges of `redis_user`.
    pub(crate) async fn log_in(&self, peer: Peer, user: &str, password: Option<&[u8]>) -> Result<Session> {
        let role = if user == "default" { &self.options.superuser } else { user };
        let mut session = self.source.open(Some(peer), &self.options.database, role, password).await?;
        self.check_free_sessions(&mut session).await?;
        if !self.has_schema[0].get() {
            if schema::is_taken(&mut session, 0).await? {
                self.create_database(0).await?;
            } else if !schema::has_role(&mut session).await? {
                let _creating = self.creating.lock().await;
                schema::create_role(&mut self.open_admin().await?).await?;
            }
        }
        let is_member = "SELECT 1 WHERE pg_has_role(to_regrole('redis_user')::oid, 'USAGE') OR current_setting('is_superuser')::bool";
        if session.first(is_member, &[]).await?.is_none() {
            return Err(Error::Command(format!(
                "NOPERM role \"{role}\" may not use Redis: grant it the role redis_user"
            )));
        }
        if self.has_schema[0].get() {
            self.settings.load(&mut session).await?;
        }
        session.quota = Quota::read(&mut session, role, &self.usage).await?;
        Ok(session)
    }

    /// Refuses a client that would take one of the leader's last sessions, which remain for SQL. Only a session over a
    /// connection counts towards that limit.
    async fn check_free_sessions(&self, session: &mut Session) -> Result<()> {
        let limit = session.integer("SELECT current_setting('max_connections')::bigint", &[]).await?;
        self.clients.capacity.set(Some(limit as usize));
        if session.inner.is_direct() {
            return Ok(());
        }
        let used = session.integer("SELECT sum(numbackends)::bigint FROM pg_stat_database", &[]).await?;
        if used > limit - RESERVED_SESSIONS.min(limit / 4) { Err(self.refuse_client()) } else { Ok(()) }
    }

    pub(crate) fn refuse_client(&self) -> Error {
        self.stats.borrow_mut().rejected_connections += 1;
        Error::general("max number of clients reached")
    }

    /// Prepares a schema that exists. Returns false while it is being restored.
    pub(crate) async fn open_database(&self, database: u8) -> Result<bool> {
        match self.create_database(database).await {
            Err(Error::Command(_)) => Ok(false),
            result => result.map(|()| true),
        }
    }

    /// Creates the schema of a Redis database unless it exists.
    pub(crate) async fn create_database(&self, database: u8) -> Result<()> {
        let has_schema = &self.has_schema[usize::from(database)];
        if !has_schema.get() {
            let _creating = self.creating.lock().await;
            if !has_schema.get() {
                schema::create(&mut self.open_admin().await?, database).await?;
                self.catalog_answers[usize::from(database)].iter().for_each(|answer| answer.set(None));
                has_schema.set(true);
            }
        }
        Ok(())
    }
}

/// Restarts a background task whenever it fails, as it does when the leader changes. A repeated error is logged once.
async fn repeat(action: &str, task: impl AsyncFn() -> Result<()>) {
    let mut logged = String::new();
    loop {
        if let Err(Error::Sql { message, .. }) = task().await
            && message != logged
        {
            tracing::warn!("cannot {action}: {message}");
            logged = message;
        }
        tokio::time::sleep(maintenance::INTERVAL).await;
    }
}
