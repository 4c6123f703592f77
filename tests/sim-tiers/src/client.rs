//! A client: PostgreSQL's protocol, one command after the other.

use std::collections::BTreeMap;
use std::fmt;

use cairn_sql_protocol::backend::{message, text};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};

use crate::net::Net;
use crate::node::{Count, OWNER};
use crate::pipe::Pipe;

/// Rows as text; `None`: NULL.
pub type Rows = Vec<Vec<Option<String>>>;

/// Why a command did not end well.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// The connection is gone.
    Lost,
    /// The server says so.
    Refused {
        /// SQLSTATE.
        state: String,
        /// Its words.
        message: String,
    },
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost => f.write_str("connection lost"),
            Self::Refused { state, message } => write!(f, "{state} {message}"),
        }
    }
}

impl Trouble {
    /// The SQLSTATE; empty where the connection is gone.
    pub fn state(&self) -> &str {
        match self {
            Self::Lost => "",
            Self::Refused { state, .. } => state,
        }
    }
}

/// What a prepared statement is told when its columns have changed.
pub const OUTDATED: &str = "cached plan must not change result type";

/// A connection with a session.
pub struct Client {
    pipe: BufReader<Pipe>,
    /// Statements that were prepared, and their names.
    prepared: BTreeMap<String, String>,
    names: Count,
}

impl Client {
    /// Begins a session at a cluster.
    pub async fn connect(net: &Net, name: &str) -> Result<Self, Trouble> {
        Self::connect_to(net, name, OWNER).await
    }

    /// The same in any of its databases.
    pub async fn connect_to(net: &Net, name: &str, database: &str) -> Result<Self, Trouble> {
        let pipe = net.connect(name).await.map_err(|_| Trouble::Lost)?;
        let mut client = Self { pipe: BufReader::new(pipe), prepared: BTreeMap::new(), names: Count::default() };
        let mut packet = vec![0; 4];
        packet.extend_from_slice(&(3u32 << 16).to_be_bytes());
        ["user", OWNER, "database", database].iter().for_each(|word| text(&mut packet, word));
        packet.push(0);
        let length = packet.len() as u32;
        packet[..4].copy_from_slice(&length.to_be_bytes());
        client.say(&packet).await?;
        client.answer().await?;
        Ok(client)
    }

    /// Runs a command, or several.
    pub async fn ask(&mut self, command: &str) -> Result<Rows, Trouble> {
        let mut packet = Vec::new();
        message(&mut packet, b'Q', |out| text(out, command));
        self.say(&packet).await?;
        self.answer().await
    }

    /// Runs one statement by the extended protocol.
    pub async fn ask_in_parts(&mut self, statement: &str) -> Result<Rows, Trouble> {
        self.execute("", Some(statement)).await
    }

    /// The same as drivers do it: it is prepared only the first time, and again when it is outdated.
    pub async fn ask_by_name(&mut self, statement: &str) -> Result<Rows, Trouble> {
        let Some(name) = self.prepared.get(statement).cloned() else {
            let name = format!("s{}", self.names.next());
            let rows = self.execute(&name, Some(statement)).await?;
            self.prepared.insert(statement.to_owned(), name);
            return Ok(rows);
        };
        let answer = self.execute(&name, None).await;
        if matches!(&answer, Err(Trouble::Refused { message, .. }) if message == OUTDATED) {
            self.prepared.remove(statement);
        }
        answer
    }

    /// Runs the statement of this name, which is prepared first if its text is given.
    async fn execute(&mut self, name: &str, statement: Option<&str>) -> Result<Rows, Trouble> {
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
        self.say(&packet).await?;
        self.answer().await
    }

    async fn say(&mut self, packet: &[u8]) -> Result<(), Trouble> {
        self.pipe.write_all(packet).await.map_err(|_| Trouble::Lost)
    }

    /// Listens until the server waits for the next command.
    async fn answer(&mut self) -> Result<Rows, Trouble> {
        let (mut rows, mut refused) = (Rows::new(), None);
        loop {
            let kind = self.pipe.read_u8().await.map_err(|_| Trouble::Lost)?;
            let length = self.pipe.read_u32().await.map_err(|_| Trouble::Lost)?;
            let mut body = vec![0; length as usize - 4];
            self.pipe.read_exact(&mut body).await.map_err(|_| Trouble::Lost)?;
            match kind {
                b'D' => rows.push(row(&body)),
                b'd' => rows.push(copied(&String::from_utf8_lossy(&body))),
                b'E' => refused = Some(refusal(&body)),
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

/// A line of COPY that has nothing to escape.
fn copied(line: &str) -> Vec<Option<String>> {
    line.trim_end_matches('\n').split('\t').map(|value| Some(value.to_owned())).collect()
}

fn refusal(body: &[u8]) -> Trouble {
    let field = |wanted: u8| {
        let mut fields = body.split(|byte| *byte == 0);
        let found = fields.find_map(|field| field.split_first().filter(|(code, _)| **code == wanted));
        found.map_or_else(String::new, |(_, value)| String::from_utf8_lossy(value).into_owned())
    };
    Trouble::Refused { state: field(b'C'), message: field(b'M') }
}
