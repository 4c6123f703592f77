//! Audit events and their JSON form, which `docs/user/audit.md` specifies.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use cairn_sql_parser::{mentions_password, redact_passwords};
use cairn_sql_types::SqlState;
use chrono::{DateTime, SecondsFormat, Utc};
use serde_json::Value;

/// The value of the field `event`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventKind {
    /// The instance starts.
    Start,
    /// The instance stops.
    Stop,
    /// A client has logged in.
    Login,
    /// A client was refused.
    LoginFailed,
    /// A statement lacked a privilege.
    Denied,
    /// A change of a schema object or a database.
    Ddl,
    /// A change of a role or of its settings.
    Role,
    /// GRANT, REVOKE or a change of default privileges.
    Privilege,
    /// ALTER SYSTEM
    System,
    /// A backup, or a stream of the WAL to an archiver.
    Backup,
    /// A command that changes the cluster.
    Cluster,
    /// Any other statement.
    Statement,
    /// A transaction with a recorded write has committed.
    Commit,
    /// Such a transaction has rolled back.
    Rollback,
    /// Such a transaction has been prepared for two-phase commit.
    Prepare,
    /// Events were dropped.
    Overflow,
}

impl EventKind {
    fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Stop => "stop",
            Self::Login => "login",
            Self::LoginFailed => "login_failed",
            Self::Denied => "denied",
            Self::Ddl => "ddl",
            Self::Role => "role",
            Self::Privilege => "privilege",
            Self::System => "system",
            Self::Backup => "backup",
            Self::Cluster => "cluster",
            Self::Statement => "statement",
            Self::Commit => "commit",
            Self::Rollback => "rollback",
            Self::Prepare => "prepare",
            Self::Overflow => "overflow",
        }
    }
}

/// The client that causes an event. All events of a session share one.
#[derive(Debug, Default)]
pub struct Actor {
    /// The user name of the login.
    pub user: Option<String>,
    /// The OID of the login role.
    pub user_oid: Option<u32>,
    /// The client's address, or `None` for a Unix socket.
    pub client: Option<SocketAddr>,
    /// The database name.
    pub database: Option<String>,
    /// The session's process ID.
    pub process: Option<i32>,
}

/// One line of the audit log.
#[derive(Debug)]
pub struct Event {
    /// The kind.
    pub kind: EventKind,
    /// The time at which the event was created. For a statement, that is its start.
    time: SystemTime,
    actor: Option<Arc<Actor>>,
    /// The current role, if it is not the login role.
    pub role: Option<String>,
    /// The statement's text, with any passwords.
    pub statement: Option<String>,
    /// For EXECUTE, the text of the prepared statement.
    pub prepared: Option<String>,
    /// The statement's parameters, in text format.
    pub parameters: Vec<Option<String>>,
    /// Whether a routine or a DO block ran the statement.
    pub is_nested: bool,
    /// The outcome.
    pub state: SqlState,
    /// A description, which must contain no statement text.
    pub detail: Option<String>,
    is_truncated: bool,
}

impl Event {
    /// Creates a successful event.
    pub fn new(kind: EventKind, actor: Option<Arc<Actor>>) -> Self {
        Self {
            kind,
            time: SystemTime::now(),
            actor,
            role: None,
            statement: None,
            prepared: None,
            parameters: Vec::new(),
            is_nested: false,
            state: SqlState::SUCCESSFUL_COMPLETION,
            detail: None,
            is_truncated: false,
        }
    }

    /// Adds a description.
    pub fn with_detail(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }

    /// Estimates the memory that the event holds.
    pub(crate) fn bytes(&self) -> usize {
        let actor = self.actor.iter().flat_map(|actor| [&actor.user, &actor.database]);
        let texts = [&self.statement, &self.prepared, &self.detail].into_iter().chain(&self.parameters).chain(actor);
        size_of::<Self>() + texts.flatten().map(String::len).sum::<usize>()
    }

    /// Shortens the statement to at most `bytes`.
    pub(crate) fn truncate(&mut self, bytes: usize) {
        if let Some(text) = self.statement.as_mut().filter(|text| text.len() > bytes) {
            *text = text[..text.floor_char_boundary(bytes)].to_owned();
            self.is_truncated = true;
        }
    }

    /// Appends the event as a JSON object and a newline.
    pub(crate) fn write_line(&self, id: &str, out: &mut Vec<u8>) {
        let actor = self.actor.as_deref();
        let text = |text: &Option<String>| Value::from(text.as_deref());
        let sql = |text: &Option<String>| Value::from(text.as_deref().map(redact_passwords));
        let time = DateTime::<Utc>::from(self.time).to_rfc3339_opts(SecondsFormat::Micros, true);
        let required: [(&str, Value); 8] = [
            ("time", time.into()),
            ("id", id.into()),
            ("event", self.kind.name().into()),
            ("user", actor.map_or(Value::Null, |actor| text(&actor.user))),
            ("client", actor.map(|actor| actor.client.map_or("[local]".to_owned(), |it| it.to_string())).into()),
            ("database", actor.map_or(Value::Null, |actor| text(&actor.database))),
            ("statement", sql(&self.statement)),
            ("sqlstate", self.state.as_str().into()),
        ];
        let optional: [(&str, Value); 8] = [
            ("pid", actor.and_then(|actor| actor.process).into()),
            ("user_oid", actor.and_then(|actor| actor.user_oid).into()),
            ("role", text(&self.role)),
            ("prepared", sql(&self.prepared)),
            ("parameters", self.redacted_parameters()),
            ("nested", self.is_nested.then_some(true).into()),
            ("truncated", self.is_truncated.then_some(true).into()),
            ("detail", text(&self.detail)),
        ];
        let fields = required.into_iter().chain(optional.into_iter().filter(|(_, value)| !value.is_null()));
        let object = Value::Object(fields.map(|(name, value)| (name.to_owned(), value)).collect());
        serde_json::to_writer(&mut *out, &object).expect("writing a JSON value to memory cannot fail");
        out.push(b'\n');
    }

    /// Any parameter of a statement that mentions a password may be that password.
    fn redacted_parameters(&self) -> Value {
        if self.parameters.is_empty() {
            return Value::Null;
        }
        let hides_all = [&self.statement, &self.prepared].into_iter().flatten().any(|text| mentions_password(text));
        let redact = |value: &Option<String>| match value {
            None => Value::Null,
            Some(_) if hides_all => "<redacted>".into(),
            Some(value) => redact_passwords(value).into(),
        };
        self.parameters.iter().map(redact).collect()
    }
}
