//! The state that the CQL connections of one instance share. It belongs to one thread.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use cairn_cql_protocol::response::Event;
use cairn_sql_access::{ClientAddress, Connector, Login, Session};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Mutex, broadcast};

use crate::budget::RoleUsage;
use crate::cluster::Monitor;
use crate::plan::PreparedCache;
use crate::purge::Purger;
use crate::ring::Ring;
use crate::schema::cache::SchemaCache;
use crate::{Error, Result, connection};

const BACKGROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How often a background task repeats a login that was refused or relayed.
pub(crate) const LOGIN_INTERVAL: Duration = Duration::from_secs(60);
const UNSENT_EVENTS_MAX: usize = 1024;
const SETTINGS: [(&str, &str); 2] = [("application_name", "cql"), ("default_transaction_isolation", "serializable")];
/// The server's own sessions must not resolve names in a schema that a user controls.
const ADMIN_SETTINGS: [(&str, &str); 3] =
    [("search_path", "pg_catalog"), ("statement_timeout", "0"), ("idle_session_timeout", "0")];

/// A connection to a client.
pub trait ByteStream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> ByteStream for T {}

/// The configuration of a [`Server`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The database whose schemas are the keyspaces.
    pub database: String,
    /// The role of the server's own sessions, and of clients that need no password.
    pub superuser: String,
    /// Whether this instance asks every client to log in.
    pub requires_password: bool,
    /// The time that a client has to log in.
    pub authentication_timeout: Duration,
    /// Whether the instance belongs to a cluster.
    pub is_member: bool,
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the instance.
    pub instance: String,
    /// The address that other instances report to their clients.
    pub advertised: SocketAddr,
}

/// The CQL server of one instance.
pub struct Server {
    pub(crate) options: Options,
    pub(crate) schema: SchemaCache,
    pub(crate) prepared: PreparedCache,
    pub(crate) ring: Ring,
    pub(crate) usage: RoleUsage,
    pub(crate) events: broadcast::Sender<Event>,
    connector: Connector,
    admin: Mutex<Option<Session>>,
}

impl Server {
    /// Creates a server. The caller must also poll [`Self::run`].
    pub fn new(options: Options, connector: Connector) -> Rc<Self> {
        let (schema, prepared, admin) = Default::default();
        Rc::new(Self {
            options,
            ring: Ring::default(),
            usage: RoleUsage::default(),
            schema,
            prepared,
            events: broadcast::Sender::new(UNSENT_EVENTS_MAX),
            connector,
            admin,
        })
    }

    /// Announces changes to clients and removes expired cells, until the future is dropped.
    pub fn run(self: Rc<Self>) -> futures::future::LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            let (mut monitor, mut purger) = (Monitor::default(), Purger::default());
            tokio::join!(
                repeat("refresh the CQL schema and topology", async || monitor.check(&self).await),
                repeat("remove expired CQL cells", async || purger.run(&self).await),
                async {
                    loop {
                        tokio::time::sleep(LOGIN_INTERVAL).await;
                        self.close_relayed_admin().await;
                    }
                },
            );
        })
    }

    /// Serves a client until its connection ends.
    pub fn serve(
        self: Rc<Self>,
        stream: Box<dyn ByteStream>,
        address: ClientAddress,
    ) -> futures::future::LocalBoxFuture<'static, ()> {
        Box::pin(async move {
            if let Err(error) = connection::serve(self, stream, address).await {
                tracing::debug!(%error, client = ?address.client, "a CQL connection has ended");
            }
        })
    }

    pub(crate) fn publish(&self, event: Event) {
        // Sending fails if no client has registered.
        let _ = self.events.send(event);
    }

    pub(crate) async fn log_in(&self, address: ClientAddress, user: &str, password: Option<&[u8]>) -> Result<Session> {
        let login = Login { user, password, database: &self.options.database, settings: &SETTINGS };
        let session = self.connector.log_in(address, login).await.map_err(login_error)?;
        if session.is_direct() {
            self.close_relayed_admin().await;
        }
        Ok(session)
    }

    /// Makes the next use of the shared session log in again. A relayed session can outlast this instance's election.
    async fn close_relayed_admin(&self) {
        self.admin.lock().await.take_if(|admin| !admin.is_direct());
    }

    /// Opens a session for the server's own work.
    pub(crate) async fn log_in_as(&self, user: &str) -> Result<Session> {
        let settings = [&SETTINGS[..], &ADMIN_SETTINGS[..]].concat();
        let login = Login { user, password: None, database: &self.options.database, settings: &settings };
        self.connector.log_in_admin(login).await.map_err(login_error)
    }

    /// Runs idempotent work in the superuser's shared session. If the future is dropped, so is the session.
    pub(crate) async fn with_admin<T>(&self, work: impl AsyncFn(&mut Session) -> Result<T>) -> Result<T> {
        let mut slot = self.admin.lock().await;
        loop {
            let (mut admin, is_new) = match slot.take().filter(|admin| !admin.is_closed()) {
                Some(admin) => (admin, false),
                None => {
                    self.schema.invalidate();
                    (self.log_in_as(&self.options.superuser).await?, true)
                }
            };
            let outcome = work(&mut admin).await;
            if is_new || !admin.is_closed() {
                *slot = Some(admin);
                return outcome;
            }
        }
    }
}

fn login_error(error: cairn_sql_types::SqlError) -> Error {
    let error = Error::Sql(error);
    if matches!(&error.state()[..2], "28" | "3D" | "42") { error } else { Error::Unavailable(error.to_string()) }
}

/// Runs a background task periodically. It fails while there is no leader, so a repeated error is logged once.
async fn repeat(action: &str, mut task: impl AsyncFnMut() -> Result<()>) {
    let mut logged = String::new();
    loop {
        if let Err(message) = task().await.map_err(|error| error.to_string())
            && message != logged
        {
            tracing::warn!("cannot {action}: {message}");
            logged = message;
        }
        tokio::time::sleep(BACKGROUND_INTERVAL).await;
    }
}
