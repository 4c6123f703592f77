//! The connections to one address. General pools hide the half of a connection that receives ParameterStatus.

use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, Row};

use crate::{Error, Tls, lock};

struct Session {
    client: Client,
    /// The last value of `cairn.shard_map`.
    status: Arc<Mutex<Option<String>>>,
}

pub(crate) struct Pool {
    config: Config,
    idle: Mutex<Vec<Session>>,
    permits: Arc<Semaphore>,
}

impl Pool {
    pub(crate) fn new(mut config: Config, addresses: &[&str], size: usize) -> Result<Arc<Self>, Error> {
        for address in addresses {
            let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
            let (host, port) = parts.ok_or_else(|| Error::Config(format!("\"{address}\" is not HOST:PORT")))?;
            config.host(host.trim_matches(['[', ']'])).port(port);
        }
        Ok(Arc::new(Self { config, idle: Mutex::default(), permits: Arc::new(Semaphore::new(size)) }))
    }

    pub(crate) async fn get(self: &Arc<Self>, tls: &impl Tls) -> Result<Connection, Error> {
        let permit = self.permits.clone().acquire_owned().await.expect("the semaphore is never closed");
        let idle = std::iter::from_fn(|| lock(&self.idle).pop()).find(|session| !session.client.is_closed());
        let session = match idle {
            Some(session) => session,
            None => self.connect(tls).await?,
        };
        Ok(Connection { session: Some(session), pool: self.clone(), _permit: permit })
    }

    async fn connect(&self, tls: &impl Tls) -> Result<Session, Error> {
        let (client, mut connection) = self.config.connect(tls.clone()).await?;
        let session = Session { client, status: Arc::default() };
        let status = session.status.clone();
        tokio::spawn(std::future::poll_fn(move |context| {
            let poll = Pin::new(&mut connection).poll(context);
            *lock(&status) = connection.parameter("cairn.shard_map").map(str::to_owned);
            poll
        }));
        Ok(session)
    }
}

/// A client that returns to its pool when dropped. Begin blocks with [`Client::transaction`], which rolls back on drop.
pub struct Connection {
    session: Option<Session>,
    pool: Arc<Pool>,
    _permit: OwnedSemaphorePermit,
}

impl Connection {
    /// Runs one query. If the caller stops waiting, the session does not return to its pool.
    pub(crate) async fn query_and_release(
        mut self,
        query: &str,
        values: &[&(dyn ToSql + Sync)],
    ) -> Result<Vec<Row>, Error> {
        let session = self.session.take().ok_or(Error::Unavailable)?;
        let rows = session.client.query(query, values).await;
        self.session = Some(session);
        Ok(rows?)
    }

    pub(crate) fn contradicts(&self, version: &str) -> bool {
        self.session.iter().any(|session| lock(&session.status).as_ref().is_some_and(|seen| seen != version))
    }
}

impl Deref for Connection {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.session.as_ref().expect("a lent connection has its session").client
    }
}

impl DerefMut for Connection {
    fn deref_mut(&mut self) -> &mut Client {
        &mut self.session.as_mut().expect("a lent connection has its session").client
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        lock(&self.pool.idle).extend(self.session.take());
    }
}
