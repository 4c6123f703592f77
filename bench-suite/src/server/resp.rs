//! A minimal synchronous client for RESP, the Redis protocol.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use crate::error::BenchError;

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// `+OK`, or a string of bytes.
    Text(Vec<u8>),
    /// A number.
    Number(i64),
    /// An array header. This many replies follow.
    Several(i64),
    /// A null value.
    Nil,
    /// An error reply.
    Error(String),
}

/// Commands sent together by [`Resp::set_all`].
const CHUNK: u64 = 10_000;

impl Reply {
    /// Converts an error reply into an error.
    ///
    /// # Errors
    /// If the reply is an error.
    pub fn accepted(self) -> Result<(), BenchError> {
        match self {
            Self::Error(message) => Err(BenchError::Program { program: "redis".to_owned(), output: message }),
            _ => Ok(()),
        }
    }
}

/// A connection.
#[derive(Debug)]
pub struct Resp {
    stream: BufReader<TcpStream>,
    /// The buffered commands.
    request: Vec<u8>,
}

impl Resp {
    /// Connects to a server on this machine.
    ///
    /// # Errors
    /// If the connection fails.
    pub fn connect(port: u16) -> Result<Self, BenchError> {
        let stream = TcpStream::connect(("127.0.0.1", port)).map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        Ok(Self { stream: BufReader::new(stream), request: Vec::new() })
    }

    /// Sends one command and returns its reply.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn call(&mut self, words: &[&[u8]]) -> Result<Reply, BenchError> {
        self.push(words);
        match self.send(1)?.pop() {
            Some(Reply::Error(message)) => Err(BenchError::Program { program: "redis".to_owned(), output: message }),
            Some(reply) => Ok(reply),
            None => Err(BenchError::parse("a reply from redis", "")),
        }
    }

    /// Adds a command to those that [`Self::send`] sends.
    pub fn push(&mut self, words: &[&[u8]]) {
        let request = &mut self.request;
        request.extend_from_slice(format!("*{}\r\n", words.len()).as_bytes());
        for word in words {
            request.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            request.extend_from_slice(word);
            request.extend_from_slice(b"\r\n");
        }
    }

    /// Sends the buffered commands in one write and reads `answers` replies.
    ///
    /// # Errors
    /// If the connection breaks.
    pub fn send(&mut self, answers: usize) -> Result<Vec<Reply>, BenchError> {
        self.stream.get_mut().write_all(&self.request).map_err(failed)?;
        self.request.clear();
        (0..answers).map(|_| self.reply()).collect()
    }

    /// Sets `rows` keys in pipelined batches. `row` returns the key and value for a row number.
    ///
    /// # Errors
    /// If the connection breaks, or the server refuses.
    pub fn set_all(&mut self, rows: u64, mut row: impl FnMut(u64) -> (String, String)) -> Result<(), BenchError> {
        for first in (0..rows).step_by(CHUNK as usize) {
            let chunk = first..rows.min(first + CHUNK);
            let answers = chunk.clone().count();
            for (key, value) in chunk.map(&mut row) {
                self.push(&[b"SET", key.as_bytes(), value.as_bytes()]);
            }
            self.send(answers)?.into_iter().try_for_each(Reply::accepted)?;
        }
        Ok(())
    }

    fn reply(&mut self) -> Result<Reply, BenchError> {
        let mut line = String::new();
        self.stream.read_line(&mut line).map_err(failed)?;
        let wrong = || BenchError::parse("a reply from redis", &line);
        let line = line.trim_end();
        let kind = line.chars().next().ok_or_else(wrong)?;
        let rest = line.get(1..).ok_or_else(wrong)?;
        let number = || rest.parse::<i64>().map_err(|_| wrong());
        match kind {
            '+' => Ok(Reply::Text(rest.as_bytes().to_vec())),
            '-' => Ok(Reply::Error(rest.to_owned())),
            ':' => Ok(Reply::Number(number()?)),
            '*' => Ok(Reply::Several(number()?)),
            '$' => match usize::try_from(number()?) {
                Err(_) => Ok(Reply::Nil),
                Ok(length) => {
                    // The payload is followed by CRLF.
                    let mut bytes = vec![0; length + 2];
                    self.stream.read_exact(&mut bytes).map_err(failed)?;
                    bytes.truncate(length);
                    Ok(Reply::Text(bytes))
                }
            },
            _ => Err(wrong()),
        }
    }
}

fn failed(source: io::Error) -> BenchError {
    BenchError::Io { context: "communicate with redis".to_owned(), source }
}
