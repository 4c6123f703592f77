//! The idle remote sessions of one core. A client holds a remote session only during a transaction.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::Oid;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::RemovalFlag;

use crate::participant::connection::RemoteSession;
use crate::participant::settings::SentSettings;

/// The interval at which closed and expired sessions are removed.
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);

/// A session is closed after this many sweeps without use.
const SWEEPS_MAX: u32 = 20;

/// The most idle sessions for one replica set, on which they count against the session limit.
const SESSIONS_MAX: usize = 64;

/// The user and the database for which a remote session was opened.
pub(super) struct Login {
    pub(super) user: String,
    pub(super) database: Oid,
    /// The replica set, or one of its followers.
    pub(super) replica: Arc<str>,
}

/// A remote session outside any transaction.
pub(super) struct IdleSession {
    pub(super) login: Box<Login>,
    pub(super) remote: Box<RemoteSession>,
    pub(super) removal: RemovalFlag,
    pub(super) settings: Box<SentSettings>,
    pub(super) sweeps: u32,
}

impl IdleSession {
    fn is_usable(&mut self) -> bool {
        !self.removal.is_set() && self.remote.is_open()
    }
}

/// The sessions of each replica set, with the most recently used one last.
type Sessions = RefCell<BTreeMap<Arc<str>, Vec<IdleSession>>>;

/// The pool. Its sweeping task owns the sessions, because they may refer to the core.
#[derive(Default)]
pub(crate) struct IdleSessions(RefCell<Weak<Sessions>>);

impl IdleSessions {
    /// Takes an open session of this user and database.
    pub(super) fn take(&self, replica_set: &str, user: &str, database: Oid) -> Option<IdleSession> {
        let all = self.0.borrow().upgrade()?;
        let mut all = all.borrow_mut();
        let sessions = all.get_mut(replica_set)?;
        loop {
            let at = sessions.iter().rposition(|idle| idle.login.database == database && idle.login.user == user)?;
            let mut session = sessions.remove(at);
            if session.is_usable() {
                return Some(session);
            }
        }
    }

    pub(super) fn put(&self, core: &Rc<Core>, replica_set: Arc<str>, session: IdleSession) {
        let running = self.0.borrow().upgrade();
        let all = running.unwrap_or_else(|| {
            let all = Rc::<Sessions>::default();
            self.0.replace(Rc::downgrade(&all));
            tokio::task::spawn_local(sweep(Rc::downgrade(core), all.clone()));
            all
        });
        let mut all = all.borrow_mut();
        let sessions = all.entry(replica_set).or_default();
        if sessions.len() == SESSIONS_MAX {
            sessions.remove(0);
        }
        sessions.push(session);
    }
}

/// Removes closed and expired sessions, until none is left or the core has closed.
async fn sweep(core: Weak<Core>, all: Rc<Sessions>) {
    while let Some(interval) = core.upgrade().map(|core| core.sleep(SWEEP_INTERVAL)) {
        interval.await;
        all.borrow_mut().retain(|_, sessions| {
            sessions.iter_mut().for_each(|session| session.sweeps += 1);
            sessions.retain_mut(|session| session.sweeps <= SWEEPS_MAX && session.is_usable());
            !sessions.is_empty()
        });
        if all.borrow().is_empty() {
            return;
        }
    }
}
