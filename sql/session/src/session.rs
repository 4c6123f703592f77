//! Session state: settings, the transaction, prepared statements and portals.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::LogIndex;
use cairn_sql_short::Scratch;
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::SnapshotView;
use rustc_hash::FxHashMap;
use tokio::sync::Notify;

use crate::advisory::{Key, Mode};
use crate::aside::Aside;
use crate::asked::Asked;
use crate::authorize::check_parameter;
use crate::block::{Characteristics, Modes, State};
use crate::cancel::CancelFlag;
use crate::client::Severity;
use crate::core::Core;
use crate::cursor::Cursor;
use crate::database::{Database, begin_with};
use crate::far::Branches;
use crate::guest::Postcard;
use crate::host::SequenceMemory;
use crate::large_object::Descriptors;
use crate::named::Named;
use crate::notify::{Notification, Talk};
use crate::portal::{Portal, Statement};
use crate::procedure::Known;
use crate::role::{IS_SUPERUSER, who};
use crate::sessions::{Origin, Presence};
use crate::set_config::SettingWishes;
use crate::settings::Settings;
use crate::temporary::OwnObjects;
use crate::witness::Witness;

/// The parameters of a new connection.
#[derive(Debug)]
pub struct ConnectInfo {
    /// The user name.
    pub user: String,
    /// The database name. Defaults to the user name.
    pub database: Option<String>,
    /// Initial settings.
    pub settings: Vec<(String, String)>,
    /// The connection's addresses and TLS details.
    pub origin: Origin,
    /// The session's process ID, as `pg_backend_pid()` reports it.
    pub process: i32,
    /// The flag that cancel requests set.
    pub cancel: CancelFlag,
}

/// One client's session.
pub struct Session {
    pub(crate) core: Rc<Core>,
    pub(crate) database: Rc<Database>,
    /// The activity record that other sessions can read.
    pub(crate) presence: Rc<Presence>,
    pub(crate) process: i32,
    pub(crate) cancel: CancelFlag,
    pub(crate) settings: Settings,
    pub(crate) state: State,
    /// The prepared statements.
    pub(crate) statements: Named<Rc<Statement>>,
    pub(crate) portals: Named<Portal>,
    pub(crate) cursors: FxHashMap<String, Cursor>,
    pub(crate) sequences: RefCell<SequenceMemory>,
    /// The arrival time of the first message since the last Sync, which is the timestamp of their shared transaction.
    pub(crate) series_began: Option<i64>,
    /// Whether the next Execute can reuse the recorded statement timestamp. See `note_time_again`.
    pub(crate) time_noted: Cell<bool>,
    /// Settings that a failure or a function has changed and that still need a ParameterStatus message.
    pub(crate) news: Vec<&'static str>,
    /// The transaction has changed the role, so `is_superuser` may differ from the value last reported.
    pub(crate) role_changed: bool,
    pub(crate) set_config: RefCell<SettingWishes>,
    /// The statement's other deferred side effects.
    pub(crate) asked: Asked,
    /// The transaction-level advisory locks, in acquisition order.
    pub(crate) transaction_locks: Vec<(Key, Mode)>,
    /// The transaction's pending LISTEN, UNLISTEN and NOTIFY actions.
    pub(crate) talk: Talk,
    /// Signals that notifications are available. `None` if the session does not listen.
    pub(crate) mail: Option<Rc<Notify>>,
    pub(crate) scratch: Scratch,
    /// The transaction's own writes at the start of a staged statement, which are all that its stages may see.
    pub(crate) before_stages: Option<SnapshotView>,
    pub(crate) aside: Aside,
    /// The session's latest commit. Later reads must see it even if it has not been acknowledged yet.
    pub(crate) last_commit: LogIndex,
    /// The characteristics for AND CHAIN after a failed block's transaction was aborted. `None` means the defaults.
    pub(crate) failed_block: Option<Characteristics>,
    pub(crate) proof: Proof,
    /// Temporary tables, views and sequences.
    pub(crate) own: OwnObjects,
    pub(crate) large_objects: Descriptors,
    /// The access rule denies this client the server's files.
    pub(crate) files_denied: bool,
    /// The cache of parsed PL/pgSQL functions, by OID.
    pub(crate) procedures: FxHashMap<u32, Known>,
    /// The current nesting depth of PL/pgSQL calls.
    pub(crate) calls: usize,
    /// Notices that functions have raised and that are not yet sent.
    pub(crate) told: Vec<(Severity, SqlError)>,
    /// The participant sessions on other replica sets.
    pub(crate) far: Branches,
    pub(crate) witness: Witness,
    /// The number of consecutive short reads.
    pub(crate) reads_in_a_row: u32,
    /// The activity record shared with the primary core, if this is an offloaded session.
    pub(crate) postcard: Option<Arc<Postcard>>,
}

/// Evidence of leadership. A durable commit proves that the reads before it were not stale, which matters on a leader
/// that may have been replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Proof {
    /// The number of this session's commits that wrote something.
    pub commits: u64,
    /// Whether nothing has been read since the last of them.
    pub fresh: bool,
}

impl Session {
    /// Opens a session, after checking the role, the database and the startup settings.
    pub fn open(core: Rc<Core>, info: ConnectInfo) -> Result<Self, SqlError> {
        let database_name = info.database.clone().unwrap_or_else(|| info.user.clone());
        let role = core.role_of_client(&info.user)?;
        let database = core.find_database(&database_name, &info.user)?;
        core.check_connects(role, &database, &database_name)?;
        let mut settings = core.settings.clone();
        settings.database.clone_from(&database_name);
        settings.use_ctype(database.home.ascii_ctype);
        begin_with(&mut settings, &core.shared.borrow(), database.oid, role);
        settings.fix("session_authorization", &info.user);
        for (name, value) in &info.settings {
            check_parameter(name, false, || core.shared.borrow().is_superuser(role))?;
            settings.set_default(name, value)?;
        }
        let presence = Rc::new(Presence {
            process: info.process,
            user: info.user.clone(),
            role: Cell::new(role),
            switched: RefCell::default(),
            participant: Cell::default(),
            database: database.clone(),
            database_name,
            origin: info.origin,
            began: core.now(),
            application: RefCell::new(settings.get("application_name")?),
            doing: Cell::default(),
            changed: Cell::new(core.now()),
            statement_began: Cell::default(),
            transaction_began: Cell::default(),
            txn: Cell::default(),
            query: RefCell::default(),
            waits_there_for: RefCell::default(),
            waits_for: Cell::default(),
            trigger_depth: Cell::default(),
            elsewhere: RefCell::default(),
        });
        let who = who(&settings, &presence, &core.shared.borrow(), &core.config.owner);
        settings.fix(IS_SUPERUSER, who.is_superuser_setting());
        core.sessions.enter(presence.clone());
        core.backends.enter(info.process, info.cancel.clone(), core.shared.borrow().identity(role, database.oid));
        let asked = Asked::new(info.process, database.oid, core.advisory.clone(), core.backends.clone());
        Ok(Self {
            database,
            presence,
            core,
            process: info.process,
            cancel: info.cancel,
            settings,
            state: State::Idle,
            statements: Named::default(),
            portals: Named::default(),
            cursors: FxHashMap::default(),
            series_began: None,
            time_noted: Cell::new(false),
            sequences: RefCell::default(),
            news: Vec::new(),
            role_changed: false,
            set_config: RefCell::default(),
            asked,
            transaction_locks: Vec::new(),
            talk: Talk::default(),
            mail: None,
            scratch: Scratch::default(),
            before_stages: None,
            aside: Aside::default(),
            last_commit: LogIndex::ZERO,
            failed_block: None,
            proof: Proof::default(),
            own: OwnObjects::default(),
            large_objects: Descriptors::default(),
            files_denied: false,
            procedures: FxHashMap::default(),
            calls: 0,
            told: Vec::new(),
            far: Branches::default(),
            witness: Witness::default(),
            reads_in_a_row: 0,
            postcard: None,
        })
    }

    /// Makes this a participant session. Its read-only transactions see the newest commits and wait for the log if
    /// necessary, because the coordinator's clients may already have seen those commits on other replica sets.
    pub fn show_newest(&mut self) {
        self.last_commit = LogIndex::MAX;
        self.presence.participant.set(true);
    }

    /// Denies the session the server's files, even if this instance's configuration allows them.
    pub fn deny_files(&mut self) {
        self.files_denied = true;
    }

    /// Returns the settings that are reported by ParameterStatus, with their values.
    pub fn reported_settings(&self) -> Vec<(&'static str, String)> {
        self.settings.reported().into_iter().map(|(definition, value)| (definition.name, value)).collect()
    }

    /// Returns the client encoding.
    pub fn encoding(&self) -> Encoding {
        self.settings.decoded().encoding
    }

    /// Returns `tcp_keepalives_idle`, `_interval` and `_count`. 0 means the system default.
    pub fn keepalive(&self) -> [u32; 3] {
        self.settings.decoded().keepalive
    }

    /// Returns whether asynchronous messages may be pending. [`Self::take_news`] and [`Self::take_mail`] return them.
    pub fn has_word(&self) -> bool {
        !self.news.is_empty() || self.mail.is_some() || self.role_changed
    }

    /// Returns the reported settings that have changed without a ParameterStatus. The caller sends them before
    /// ReadyForQuery.
    pub fn take_news(&mut self) -> Vec<(&'static str, String)> {
        if self.role_changed {
            // The end of the transaction can restore the previous role.
            self.role_changed = !matches!(self.state, State::Idle);
            let value = self.who().is_superuser_setting();
            if !self.settings.get(IS_SUPERUSER).is_ok_and(|reported| reported == value) {
                self.settings.fix(IS_SUPERUSER, value);
                self.news.push(IS_SUPERUSER);
            }
        }
        let news: Vec<_> = self.news.drain(..).filter_map(|name| Some((name, self.settings.get(name).ok()?))).collect();
        for (name, value) in &news {
            if *name == "application_name" {
                value.clone_into(&mut self.presence.application.borrow_mut());
            }
        }
        news
    }

    /// Returns `client_min_messages`.
    pub fn min_messages(&self) -> Severity {
        self.settings.decoded().min_messages
    }

    /// Returns the number of consecutive short reads and single-shard fast-path statements.
    pub fn reads_in_a_row(&self) -> u32 {
        // A reader core would not know that it must wait for in-doubt transactions.
        if !self.core.undertakings.doubts.are_none() {
            return 0;
        }
        self.reads_in_a_row
    }

    /// Returns the evidence of leadership that this session's commits provide.
    pub fn proof(&self) -> Proof {
        self.proof
    }

    /// Returns whether a transaction block is open.
    pub fn in_block(&self) -> bool {
        self.state.in_block()
    }

    /// Returns whether the transaction block has failed.
    pub fn is_failed(&self) -> bool {
        matches!(self.state, State::Failed(_))
    }

    /// Waits, while the client is idle, for termination or an idle timeout. Returns the FATAL error.
    pub async fn idle(&self) -> SqlError {
        self.rest();
        let decoded = self.settings.decoded();
        let (timeout, state, message) = match self.state {
            State::Idle => (decoded.idle_session_timeout_ms, b"57P05", "idle-session timeout"),
            _ => (decoded.idle_in_transaction_timeout_ms, b"25P03", "idle-in-transaction timeout"),
        };
        loop {
            let ended = self.cancel.raised();
            if timeout > 0 {
                let limit = std::time::Duration::from_millis(timeout);
                if self.core.within(limit, ended).await.is_err() {
                    let message = format!("terminating connection due to {message}");
                    let mut error = SqlError::new(SqlState::of(state), message);
                    error.fields_mut().fatal = true;
                    return error;
                }
            } else {
                ended.await;
            }
            if self.cancel.is_ended() {
                return self.cancel.error();
            }
            // Ignore a cancel request that arrives between statements.
            self.cancel.lower();
        }
    }

    /// Waits for notifications. They are not delivered inside a transaction.
    pub async fn mail_comes(&self) {
        match &self.mail {
            Some(mail) if matches!(self.state, State::Idle) => mail.notified().await,
            _ => std::future::pending().await,
        }
    }

    /// Returns the notifications that can be delivered now.
    pub fn take_mail(&mut self) -> Vec<Notification> {
        match self.mail.is_some() && matches!(self.state, State::Idle) {
            true => self.core.hub.borrow_mut().take(self.process),
            false => Vec::new(),
        }
    }

    /// Closes the session: aborts its transaction, releases its locks and drops its temporary objects.
    pub fn close(&mut self) {
        if let Some(active) = self.state.take() {
            self.core.with_shard(|shard| shard.abort(active.txn));
        }
        self.core.sessions.leave(self.process);
        self.core.backends.leave(self.process);
        self.core.advisory.unlock_all(self.process, true);
        if self.mail.take().is_some() {
            self.core.hub.borrow_mut().leave(self.process);
        }
        // If the log has failed, the next startup removes them.
        let _ = self.drop_own_objects();
    }

    /// Returns whether the next statement sees a catalog that other sessions do not share.
    pub(crate) fn has_private_catalog(&self) -> bool {
        self.state.active_ref().is_some_and(|active| active.catalog.is_some() || active.temporary.is_some())
            || self.snapshot_placement().is_some()
    }

    /// Returns the modes of the running transaction, or of the next one.
    pub(crate) fn modes(&self) -> Modes {
        self.state.modes(self.settings.decoded())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
    }
}
