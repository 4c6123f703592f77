//! A PostgreSQL client for the simulated network. It runs one command at a time.

use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;

use cairn_sql_protocol::backend::{message, text};
use cairn_sql_session::PeerConnection;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};

use crate::net::Net;
use crate::server::OWNER;
use crate::swarm::QueryProtocol;
use crate::world::Count;

/// Rows as text; `None`: NULL.
pub type Rows = Vec<Vec<Option<String>>>;

/// The reason why a command failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ClientError {
    /// The connection was lost.
    Lost,
    /// The server returned an error.
    Refused {
        /// SQLSTATE.
        state: String,
        /// The primary message.
        message: String,
    },
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost => f.write_str("connection lost"),
            Self::Refused { state, message } => write!(f, "{state} {message}"),
        }
    }
}

impl ClientError {
    /// Returns the SQLSTATE, or an empty string if the connection was lost.
    pub fn state(&self) -> &str {
        match self {
            Self::Lost => "",
            Self::Refused { state, .. } => state,
        }
    }
}

/// The error of a prepared statement whose result columns have changed.
pub const OUTDATED: &str = "cached plan must not change result type";

/// A connection with a session.
pub struct Client {
    pipe: BufReader<Box<dyn PeerConnection>>,
    /// The name of each prepared statement, by its text.
    prepared: BTreeMap<String, String>,
    names: Count,
    /// The last command tag.
    pub tag: String,
    /// The messages of the last command's notices.
    pub notices: String,
}

impl Client {
    /// Connects to the default database of a replica set.
    pub async fn connect(net: &Rc<Net>, name: &str) -> Result<Self, ClientError> {
        Self::connect_to(net, name, OWNER).await
    }

    /// Connects to the given database of a replica set.
    pub async fn connect_to(net: &Rc<Net>, name: &str, database: &str) -> Result<Self, ClientError> {
        Self::open(net, name, database, None).await
    }

    /// Like [`Self::connect_to`]. See [`Net::connect`] for `patience`.
    pub async fn open(net: &Rc<Net>, name: &str, database: &str, patience: Option<u64>) -> Result<Self, ClientError> {
        let pipe = net.connect(None, name, patience).await.map_err(|_| ClientError::Lost)?;
        let (prepared, names, tag, notices) = Default::default();
        let mut client = Self { pipe: BufReader::new(pipe), prepared, names, tag, notices };
        let mut packet = vec![0; 4];
        packet.extend_from_slice(&(3u32 << 16).to_be_bytes());
        ["user", OWNER, "database", database].iter().for_each(|word| text(&mut packet, word));
        packet.push(0);
        let length = packet.len() as u32;
        packet[..4].copy_from_slice(&length.to_be_bytes());
        client.send(&packet).await?;
        client.answer().await?;
        Ok(client)
    }

    /// Runs one or more statements with the simple protocol.
    pub async fn ask(&mut self, command: &str) -> Result<Rows, ClientError> {
        let mut packet = Vec::new();
        message(&mut packet, b'Q', |out| text(out, command));
        self.send(&packet).await?;
        self.answer().await
    }

    /// Runs a command with this protocol. Several statements always use the simple one.
    pub(crate) async fn ask_with(&mut self, protocol: QueryProtocol, command: &str) -> Result<Rows, ClientError> {
        match protocol {
            _ if command.contains(';') => self.ask(command).await,
            QueryProtocol::Simple => self.ask(command).await,
            QueryProtocol::Unnamed => self.ask_extended(command).await,
            QueryProtocol::Named => self.ask_prepared(command).await,
        }
    }

    /// Runs one statement with the extended protocol.
    pub async fn ask_extended(&mut self, statement: &str) -> Result<Rows, ClientError> {
        self.execute("", Some(statement)).await
    }

    /// Runs a named prepared statement, as drivers do. It is prepared on first use, and again after its result type
    /// changes.
    pub async fn ask_prepared(&mut self, statement: &str) -> Result<Rows, ClientError> {
        let Some(name) = self.prepared.get(statement).cloned() else {
            let name = format!("s{}", self.names.next());
            let rows = self.execute(&name, Some(statement)).await?;
            self.prepared.insert(statement.to_owned(), name);
            return Ok(rows);
        };
        let answer = self.execute(&name, None).await;
        if matches!(&answer, Err(ClientError::Refused { message, .. }) if message == OUTDATED) {
            self.prepared.remove(statement);
        }
        answer
    }

    /// Runs the statement of this name, which is prepared first if its text is given.
    async fn execute(&mut self, name: &str, statement: Option<&str>) -> Result<Rows, ClientError> {
        let mut packet = Vec::new();
        // No parameters, no formats and no limit.
        if let Some(statement) = statement {
            message(&mut packet, b'P', |out| {
                out.extend([name.as_bytes(), &[0], statement.as_bytes(), &[0; 3]].concat())
            });
        }
        message(&mut packet, b'B', |out| out.extend([&[0], name.as_bytes(), &[0; 7]].concat()));
        message(&mut packet, b'E', |out| out.extend([0; 5]));
        message(&mut packet, b'S', |_| ());
        self.send(&packet).await?;
        self.answer().await
    }

    async fn send(&mut self, packet: &[u8]) -> Result<(), ClientError> {
        self.pipe.write_all(packet).await.map_err(|_| ClientError::Lost)
    }

    /// Reads messages up to ReadyForQuery.
    async fn answer(&mut self) -> Result<Rows, ClientError> {
        let (mut rows, mut refused) = (Rows::new(), None);
        self.notices.clear();
        loop {
            let kind = self.pipe.read_u8().await.map_err(|_| ClientError::Lost)?;
            let length = self.pipe.read_u32().await.map_err(|_| ClientError::Lost)?;
            let mut body = vec![0; length as usize - 4];
            self.pipe.read_exact(&mut body).await.map_err(|_| ClientError::Lost)?;
            match kind {
                b'D' => rows.push(row(&body)),
                b'd' => rows.push(copied(&String::from_utf8_lossy(&body))),
                b'C' => self.tag = String::from_utf8_lossy(&body).trim_end_matches('\0').to_owned(),
                b'N' => self.notices += &field(&body, b'M'),
                b'E' => refused = Some(ClientError::Refused { state: field(&body, b'C'), message: field(&body, b'M') }),
                b'Z' => return refused.map_or(Ok(rows), Err),
                _ => {}
            }
        }
    }
}

fn row(body: &[u8]) -> Vec<Option<String>> {
    let mut rest = &body[2..];
    let count = u16::from_be_bytes([body[0], body[1]]);
    let value = |_| {
        let (length, behind) = rest.split_first_chunk().expect("a length");
        let length = i32::from_be_bytes(*length);
        let (value, behind) = behind.split_at(usize::try_from(length).unwrap_or(0));
        rest = behind;
        (length >= 0).then(|| String::from_utf8_lossy(value).into_owned())
    };
    (0..count).map(value).collect()
}

/// Parses a line of COPY text that contains no escapes.
fn copied(line: &str) -> Vec<Option<String>> {
    line.trim_end_matches('\n').split('\t').map(|value| Some(value.to_owned())).collect()
}

/// Returns a field of an error or a notice.
fn field(body: &[u8], wanted: u8) -> String {
    let mut fields = body.split(|byte| *byte == 0);
    let found = fields.find_map(|field| field.split_first().filter(|(code, _)| **code == wanted));
    found.map_or_else(String::new, |(_, value)| String::from_utf8_lossy(value).into_owned())
}
