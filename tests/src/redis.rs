//! A minimal Redis client, which keeps the exact type of each reply.

use std::io::{BufRead, BufReader, ErrorKind, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::Server;
use crate::server::free_port;

/// A reply with its RESP type byte.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Resp {
    /// A string, number, error or null. Bytes outside printable ASCII are escaped.
    Scalar(char, String),
    /// An array, set, map or push message.
    Aggregate(char, Vec<Resp>),
}

impl std::fmt::Display for Resp {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Scalar(_, text) => formatter.write_str(text),
            Self::Aggregate(_, items) => {
                write!(formatter, "[{}]", items.iter().map(Self::to_string).collect::<Vec<_>>().join(" "))
            }
        }
    }
}

/// Gives a server a Redis port for its later starts.
pub fn listen(server: &mut Server) -> u16 {
    let port = free_port();
    server.set_parameter("instance.redis.listen", &format!("127.0.0.1:{port}"));
    port
}

/// One connection.
pub struct RedisClient(BufReader<TcpStream>);

impl RedisClient {
    /// Connects to a loopback port.
    pub fn connect(port: u16) -> Result<Self> {
        let stream = TcpStream::connect(("127.0.0.1", port))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends raw bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.get_mut().write_all(bytes)
    }

    /// Sends a command without reading its reply.
    pub fn send(&mut self, words: &[impl AsRef<str>]) -> Result<()> {
        let body: String =
            words.iter().map(|word| format!("${}\r\n{}\r\n", word.as_ref().len(), word.as_ref())).collect();
        self.write(format!("*{}\r\n{body}", words.len()).as_bytes())
    }

    /// Runs a command.
    pub fn call(&mut self, words: &[impl AsRef<str>]) -> Result<Resp> {
        self.send(words).and_then(|()| self.read())
    }

    /// Runs a command whose reply is a binary string.
    pub fn call_for_bytes(&mut self, words: &[&str]) -> Result<Vec<u8>> {
        let mut line = String::new();
        self.send(words).and_then(|()| self.0.read_line(&mut line))?;
        let length: usize =
            line.trim_matches(['$', '\r', '\n']).parse().map_err(|_| std::io::Error::other(line.clone()))?;
        let mut bytes = vec![0; length + 2];
        self.0.read_exact(&mut bytes).map(|()| bytes[..length].to_vec())
    }

    /// Runs commands that are separated by `; `, and returns their replies in the same form.
    pub fn try_run(&mut self, commands: &str) -> Result<String> {
        let replies =
            commands.split("; ").map(|command| Ok(self.call(&command.split(' ').collect::<Vec<_>>())?.to_string()));
        Ok(replies.collect::<Result<Vec<_>>>()?.join("; "))
    }

    /// Like [`Self::try_run`], and panics if the connection fails.
    #[track_caller]
    pub fn run(&mut self, commands: &str) -> String {
        self.try_run(commands).expect(commands)
    }

    /// Reads a reply or a message.
    pub fn read(&mut self) -> Result<Resp> {
        let mut line = Vec::new();
        self.0.read_until(b'\n', &mut line)?;
        let [kind, text @ .., b'\r', b'\n'] = line.as_slice() else { return Err(ErrorKind::UnexpectedEof.into()) };
        let (kind, text) = (char::from(*kind), String::from_utf8_lossy(text).into_owned());
        Ok(match (kind, text.parse::<usize>()) {
            ('$' | '=', Ok(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes)?;
                Resp::Scalar(kind, bytes[..length].escape_ascii().to_string())
            }
            ('*' | '~' | '>' | '%', Ok(length)) => {
                let length = if kind == '%' { 2 * length } else { length };
                Resp::Aggregate(kind, (0..length).map(|_| self.read()).collect::<Result<_>>()?)
            }
            ('$' | '*' | '_', _) => Resp::Scalar(kind, "(nil)".to_owned()),
            _ => Resp::Scalar(kind, text),
        })
    }
}
