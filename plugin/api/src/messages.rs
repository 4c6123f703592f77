//! The messages between the server and a plugin. They mirror `wit/plugin.wit`.

use serde::{Deserialize, Serialize};

/// A SQL value.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Value {
    /// NULL
    Null,
    /// `boolean`
    Boolean(bool),
    /// `smallint`, `integer` or `bigint`
    Integer(i64),
    /// `real` or `double precision`
    Float(f64),
    /// Any other type, in its text format.
    Text(String),
    /// `bytea`
    Bytes(Vec<u8>),
}

/// An error. Any standard error converts to it, with the code 38000.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Error {
    /// The SQLSTATE.
    pub code: String,
    /// The message.
    pub message: String,
}

impl Error {
    /// Creates an error with a five-character SQLSTATE.
    pub fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into() }
    }
}

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Self {
        Self::new("38000", error.to_string())
    }
}

/// One SQL statement.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Statement {
    /// The text.
    pub sql: String,
    /// The values of `$1`, `$2` and so on.
    pub params: Vec<Value>,
}

/// A key or a row of a table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableValues {
    /// The table's name as in SQL, with an optional schema.
    pub table: String,
    /// The values, in the order of the columns.
    pub values: Vec<Value>,
}

/// A read in primary key order.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scan {
    /// The table's name as in SQL, with an optional schema.
    pub table: String,
    /// The key after which to start. Empty for the first row.
    pub after: Vec<Value>,
    /// The maximum number of rows.
    pub limit: u32,
}

/// An incoming or outgoing HTTP request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HttpRequest {
    /// The method, such as `GET`.
    pub method: String,
    /// For an incoming request, the percent-encoded path and query after `/plugin/NAME`.
    pub url: String,
    /// The names and values of the headers. Received names are in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl HttpRequest {
    /// Creates a GET request.
    pub fn get(url: impl Into<String>) -> Self {
        Self { method: "GET".to_owned(), url: url.into(), headers: Vec::new(), body: Vec::new() }
    }

    /// Returns the URL without its query.
    pub fn path(&self) -> &str {
        self.url.split_once('?').map_or(&self.url, |(path, _)| path)
    }
}

/// An HTTP response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HttpResponse {
    /// The status code.
    pub status: u16,
    /// The names and values of the headers.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl HttpResponse {
    /// Creates a response with a JSON body.
    pub fn json(status: u16, body: &impl Serialize) -> crate::Result<Self> {
        let headers = vec![("content-type".to_owned(), "application/json".to_owned())];
        Ok(Self { status, headers, body: serde_json::to_vec(body)? })
    }
}

/// The receiver of a remote procedure call, among the instances that run the service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Target {
    /// Any of them.
    Any,
    /// One that leads its replica set.
    Leader,
    /// The instance with this name.
    Instance(String),
    /// The leader of the replica set that stores the rows with this distribution key.
    Owner(TableValues),
}

/// A remote procedure call within a plugin.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Rpc {
    /// The service that the receiver must run.
    pub service: String,
    /// The name of the handler.
    pub method: String,
    /// The receiver.
    pub target: Target,
    /// The argument.
    pub payload: Vec<u8>,
}

/// The level of a log message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Level {
    /// Hidden by default.
    Debug,
    /// Normal operation.
    Info,
    /// A possible problem.
    Warning,
    /// A failure.
    Error,
}

/// The instance on which a handler runs.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Instance {
    /// Its name.
    pub name: String,
    /// Its tier.
    pub tier: String,
    /// Whether it led its replica set recently. This is no guarantee of exclusion; use a transaction for that.
    pub is_leader: bool,
}

/// The firing of a trigger.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Trigger {
    /// The table's name as in SQL, with its schema.
    pub table: String,
    /// `INSERT`, `UPDATE`, `DELETE` or `TRUNCATE`.
    pub operation: String,
    /// Whether it is a BEFORE or INSTEAD OF trigger.
    pub is_before: bool,
    /// The arguments in CREATE TRIGGER.
    pub args: Vec<String>,
    /// The names of the table's columns.
    pub columns: Vec<String>,
    /// The row before an update or deletion.
    pub old: Option<Vec<Value>>,
    /// The row after an insertion or update.
    pub new: Option<Vec<Value>>,
}

/// What a plugin asks of the server. Each case is the method of [`Host`](crate::Host) with the same name.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the methods of Host document them")]
pub enum Request {
    Query(Statement),
    Execute(Statement),
    Get(TableValues),
    Put(TableValues),
    Delete(TableValues),
    Scan(Scan),
    Commit,
    Config(String),
    Http(HttpRequest),
    Rpc(Rpc),
    Log((Level, String)),
    Count((String, u64)),
    Now,
    Random,
    Instance,
}

/// What the server asks of a plugin. The methods of [`Plugin`](crate::Plugin) register the handlers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the methods of Plugin document them")]
pub enum Event {
    Call(Vec<Value>),
    Trigger(Trigger),
    Check(String),
    Start,
    Stop,
    ConfigChanged,
    LeaderChanged,
    Job,
    Http(HttpRequest),
    Rpc(Vec<u8>),
}

/// The answer to a [`Request`] or an [`Event`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// Success without a result.
    Nothing,
    /// One value.
    Value(Value),
    /// Any number of rows.
    Rows(Vec<Vec<Value>>),
    /// An HTTP response.
    Http(HttpResponse),
    /// The description of an instance.
    Instance(Instance),
}
