//! The pool of database sessions. A request reuses one only if it comes from the same IP address, and presents the same
//! user, password and database.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cairn_client::{Config, Connection, Error, Host, RemoteClient, Result};
use hyper::HeaderMap;
use hyper::header::AUTHORIZATION;
use sha2::{Digest, Sha256};

use crate::Request;

/// The age at which a session is no longer reused, which bounds how long a changed password keeps working.
const AGE_MAX: Duration = Duration::from_secs(60);
/// An idle session counts towards connection limits and blocks `DROP DATABASE`, so it is closed soon.
const IDLE_TIME_MAX: Duration = Duration::from_secs(2);
const IDLE_SESSIONS_MAX: usize = 16;

/// The user and the password of HTTP Basic authentication.
pub(crate) struct Credentials {
    user: String,
    password: String,
}

impl Credentials {
    /// Returns `None` if the request has no credentials.
    pub(crate) fn of(headers: &HeaderMap) -> Result<Option<Self>> {
        let Some(header) = headers.get(AUTHORIZATION) else { return Ok(None) };
        let parse = || {
            let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
            let decoded = STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
            let (user, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
            Some(Self { user: user.to_owned(), password: password.to_owned() })
        };
        parse().map(Some).ok_or_else(|| Error::new("28000", "the Authorization header must hold Basic credentials"))
    }
}

pub(crate) struct Session {
    pub(crate) connection: Connection,
    /// A digest of the login, so that the time of a comparison reveals nothing about the password.
    key: [u8; 32],
    opened: Instant,
}

pub(crate) struct Sessions {
    /// The settings of a request without credentials.
    anonymous: Config,
    /// The unused sessions and the times of their last use, oldest first.
    idle: Mutex<Vec<(Session, Instant)>>,
}

impl Sessions {
    pub(crate) fn new(anonymous: Config) -> Self {
        Self { anonymous, idle: Mutex::default() }
    }

    /// Returns a pooled session, or logs in.
    pub(crate) fn take(
        &self,
        request: &Request,
        credentials: Option<Credentials>,
        database: Option<String>,
    ) -> Result<Session> {
        let mut config = self.anonymous.clone();
        if let Some(Credentials { user, password }) = credentials {
            (config.user, config.password) = (user, Some(password));
        }
        config.database = database.or(config.database);
        let client = request.extensions().get::<RemoteClient>().copied();
        if let (Host::Connector(connector), Some(client)) = (&self.anonymous.host, client) {
            config.host = connector.on_behalf_of(client).map_or(config.host, Host::Connector);
        }
        let address = client.map(|client| client.address.ip());
        let login = format!("{:?}", (&config.user, &config.password, &config.database, address));
        let key: [u8; 32] = Sha256::digest(login).into();
        while let Some(mut session) = self.take_idle(&key) {
            if session.opened.elapsed() < AGE_MAX && session.connection.is_alive() {
                return Ok(session);
            }
        }
        Ok(Session { connection: Connection::connect(&config)?, key, opened: Instant::now() })
    }

    fn take_idle(&self, key: &[u8; 32]) -> Option<Session> {
        let mut idle = self.idle();
        let position = idle.iter().rposition(|(session, _)| session.key == *key)?;
        Some(idle.remove(position).0)
    }

    /// Resets a session and pools it.
    pub(crate) fn put_back(&self, mut session: Session) {
        session.connection.rollback();
        if session.connection.execute("DISCARD ALL").is_ok() {
            while let Ok(Some(_)) = session.connection.next_notification(Duration::ZERO) {}
            let mut idle = self.idle();
            if idle.len() >= IDLE_SESSIONS_MAX {
                idle.remove(0);
            }
            idle.push((session, Instant::now()));
        }
    }

    /// Closes the sessions that have been idle for too long.
    pub(crate) fn close_unused(&self) {
        self.idle().retain(|(_, used)| used.elapsed() < IDLE_TIME_MAX);
    }

    fn idle(&self) -> MutexGuard<'_, Vec<(Session, Instant)>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
