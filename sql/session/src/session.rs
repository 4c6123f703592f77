//! A session: its settings, its transaction, its prepared statements and portals.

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

/// What the client said when it connected.
#[derive(Debug)]
pub struct ConnectInfo {
    /// User.
    pub user: String,
    /// Database; the user's name where absent.
    pub database: Option<String>,
    /// Initial settings.
    pub settings: Vec<(String, String)>,
    /// Where it is.
    pub origin: Origin,
    /// The session's "process id".
    pub process: i32,
    /// Raised by cancel requests.
    pub cancel: CancelFlag,
}

/// One client's session.
pub struct Session {
    pub(crate) core: Rc<Core>,
    pub(crate) database: Rc<Database>,
    /// What others see of this session.
    pub(crate) presence: Rc<Presence>,
    pub(crate) process: i32,
    pub(crate) cancel: CancelFlag,
    pub(crate) settings: Settings,
    pub(crate) state: State,
    /// BEGIN's modes are over with the transaction; SET SESSION CHARACTERISTICS lives in the settings.
    pub(crate) statements: Named<Rc<Statement>>,
    pub(crate) portals: Named<Portal>,
    pub(crate) cursors: FxHashMap<String, Cursor>,
    pub(crate) sequences: RefCell<SequenceMemory>,
    /// When the first message of those came that one Sync will end: they share a transaction, and so its time.
    pub(crate) series_began: Option<i64>,
    /// Is the time of the message that came last also that of the next? See [`Session::note_time_again`].
    pub(crate) time_noted: Cell<bool>,
    /// Settings that a failure has taken back, or a function has changed, and the client has not heard of.
    pub(crate) news: Vec<&'static str>,
    /// The transaction has changed the role, so `is_superuser` may differ from the value last reported.
    pub(crate) role_changed: bool,
    pub(crate) set_config: RefCell<SettingWishes>,
    /// What else the statement's functions ask for.
    pub(crate) asked: Asked,
    /// Advisory locks that end with the transaction, in the order they were taken.
    pub(crate) transaction_locks: Vec<(Key, Mode)>,
    /// What the transaction does to channels.
    pub(crate) talk: Talk,
    /// Raised when there are notifications to pass on; `None`: the session does not listen.
    pub(crate) mail: Option<Rc<Notify>>,
    pub(crate) scratch: Scratch,
    /// What the transaction had written when a statement with stages began: see `stages.rs`.
    pub(crate) before_stages: Option<SnapshotView>,
    pub(crate) aside: Aside,
    /// The newest commit of this session: later reads must see it even when it is not answered yet.
    pub(crate) last_commit: LogIndex,
    /// What AND CHAIN hands on from a block that has failed and whose transaction is gone; `None`: the defaults.
    pub(crate) failed_block: Option<Characteristics>,
    pub(crate) proof: Proof,
    /// Temporary tables, views and sequences.
    pub(crate) own: OwnObjects,
    pub(crate) large_objects: Descriptors,
    /// The access rule denies this client the server's files.
    pub(crate) files_denied: bool,
    /// Functions in PL/pgSQL that it has called.
    pub(crate) procedures: FxHashMap<u32, Known>,
    /// How many of them are at work.
    pub(crate) calls: usize,
    /// What they said, for the client.
    pub(crate) told: Vec<(Severity, SqlError)>,
    /// Sessions on other tiers.
    pub(crate) far: Branches,
    pub(crate) witness: Witness,
    /// Statements since the last one that was no short read.
    pub(crate) reads_in_a_row: u32,
    /// What others see of it, where it is the double of a session on another core.
    pub(crate) postcard: Option<Arc<Postcard>>,
}

/// A commit that the log has proves that everything read before it was true. A server that others may have replaced needs that.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Proof {
    /// Commits of this session that wrote something.
    pub commits: u64,
    /// Nothing was read since the last one.
    pub fresh: bool,
}

impl Session {
    /// Opens a session, or says why not.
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

    /// From now on what only reads sees the newest rows, too, and waits for the log where it has to. For sessions by which another cluster
    /// works here: its clients may have seen these rows, together with rows elsewhere.
    pub fn show_newest(&mut self) {
        self.last_commit = LogIndex::MAX;
        self.presence.participant.set(true);
    }

    /// Denies the session the server's files, even if this instance's configuration allows them.
    pub fn deny_files(&mut self) {
        self.files_denied = true;
    }

    /// The settings that clients follow, with their values.
    pub fn reported_settings(&self) -> Vec<(&'static str, String)> {
        self.settings.reported().into_iter().map(|(definition, value)| (definition.name, value)).collect()
    }

    /// What the client speaks.
    pub fn encoding(&self) -> Encoding {
        self.settings.decoded().encoding
    }

    /// `tcp_keepalives_idle`, `_interval` and `_count`; 0: as the system has it.
    pub fn keepalive(&self) -> [u32; 3] {
        self.settings.decoded().keepalive
    }

    /// Is there perhaps anything that the client has not asked for? [`Self::take_news`] and [`Self::take_mail`] have it.
    pub fn has_word(&self) -> bool {
        !self.news.is_empty() || self.mail.is_some() || self.role_changed
    }

    /// Settings that clients follow and that have changed without an answer: told before the client is asked for more.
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

    /// Notices below this are not for the client.
    pub fn min_messages(&self) -> Severity {
        self.settings.decoded().min_messages
    }

    /// How many short reads and errands it has run since anything else.
    pub fn reads_in_a_row(&self) -> u32 {
        // Another core would not know that an answer has to wait.
        if !self.core.undertakings.doubts.are_none() {
            return 0;
        }
        self.reads_in_a_row
    }

    /// What this session's commits prove.
    pub fn proof(&self) -> Proof {
        self.proof
    }

    /// Inside BEGIN ... COMMIT?
    pub fn in_block(&self) -> bool {
        self.state.in_block()
    }

    /// Inside a failed block?
    pub fn is_failed(&self) -> bool {
        matches!(self.state, State::Failed(_))
    }

    /// Waits for a reason to end while the client is silent: shutdown, or too long in a transaction.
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
            // A cancel request that comes between statements has nothing to cancel.
            self.cancel.lower();
        }
    }

    /// Waits for notifications. In a transaction none are passed on.
    pub async fn mail_comes(&self) {
        match &self.mail {
            Some(mail) if matches!(self.state, State::Idle) => mail.notified().await,
            _ => std::future::pending().await,
        }
    }

    /// Notifications to pass on now.
    pub fn take_mail(&mut self) -> Vec<Notification> {
        match self.mail.is_some() && matches!(self.state, State::Idle) {
            true => self.core.hub.borrow_mut().take(self.process),
            false => Vec::new(),
        }
    }

    /// The client has gone or the server ends: gives up the transaction.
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
        // Where the log has failed nobody is told: the next start removes them.
        let _ = self.drop_own_objects();
    }

    /// Does the next statement see a catalog that nobody else sees?
    pub(crate) fn has_private_catalog(&self) -> bool {
        self.state.active_ref().is_some_and(|active| active.catalog.is_some() || active.temporary.is_some())
            || self.snapshot_placement().is_some()
    }

    /// Modes of the running transaction, or of the next.
    pub(crate) fn modes(&self) -> Modes {
        self.state.modes(self.settings.decoded())
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.close();
    }
}
