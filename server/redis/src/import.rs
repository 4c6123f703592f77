//! Loads an RDB file through a Redis connection, so that the role's privileges and the memory limit apply.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use bytes::{Bytes, BytesMut};
use cairn_rdb::{FileReader, Record};

use crate::args::text;
use crate::keyspace::KEY_BYTES_MAX;
use crate::reply::Reply;
use crate::request::VALUE_BYTES_MAX;
use crate::schema::DATABASES;
use crate::transaction::unix_time;

/// The limit on the decoded size of one key.
const RECORD_BYTES_MAX: u64 = 4 << 30;
/// A transaction ends after the key with which it reaches this size.
const BATCH_BYTES: usize = 128 << 10;
/// A larger key takes several transactions.
const BATCH_BYTES_MAX: usize = 4 << 20;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The contents of a file.
#[derive(Default)]
pub struct Summary {
    /// The keys that have not expired.
    pub keys: u64,
    /// The keys that are skipped.
    pub expired: u64,
    /// The function libraries.
    pub libraries: u64,
}

/// Encoded commands.
#[derive(Default)]
pub struct Batch {
    /// The commands in Redis's protocol.
    pub bytes: BytesMut,
    count: usize,
}

impl Batch {
    fn push(&mut self, words: Vec<Bytes>) {
        for word in Reply::array(words).encode(false, &mut self.bytes) {
            word.encode(false, &mut self.bytes);
        }
        self.count += 1;
    }

    fn push_in_transaction(&mut self, words: Vec<Bytes>) {
        if self.count == 0 {
            self.push(vec!["multi".into()]);
        }
        self.push(words);
    }

    /// Ends and returns the transaction if it is longer than `bytes`.
    fn take_above(&mut self, bytes: usize) -> Option<Self> {
        (self.bytes.len() > bytes).then(|| {
            self.push(vec!["exec".into()]);
            std::mem::take(self)
        })
    }
}

/// Passes `send` the transactions that replace keys with those of the file. Damage may show only at the end of the
/// file, so the caller should first convert it without sending anything.
pub fn convert(file: impl Read, mut send: impl FnMut(Batch) -> Result<()>) -> Result<Summary> {
    let mut reader = FileReader::new(BufReader::new(file), RECORD_BYTES_MAX)?;
    let (mut summary, mut batch, mut selected) = (Summary::default(), Batch::default(), None);
    while let Some(record) = reader.next_record()? {
        match record {
            Record::Library(source) => {
                batch.push_in_transaction(vec!["function".into(), "load".into(), "replace".into(), source]);
                summary.libraries += 1;
            }
            Record::Key { expires_at: Some(time), .. } if time < unix_time().as_millis() as i64 => summary.expired += 1,
            Record::Key { database, key, value, expires_at } => {
                let mut commands = value.commands(&key);
                if commands.is_empty() {
                    continue;
                }
                check_limits(database, &key, &commands)?;
                if selected.replace(database) != Some(database) {
                    batch.push_in_transaction(vec!["select".into(), database.to_string().into()]);
                }
                batch.push_in_transaction(vec!["del".into(), key.clone()]);
                commands.extend(expires_at.map(|time| vec![Bytes::from("pexpireat"), key, time.to_string().into()]));
                for words in commands {
                    batch.take_above(BATCH_BYTES_MAX).map_or(Ok(()), &mut send)?;
                    batch.push_in_transaction(words);
                }
                summary.keys += 1;
            }
        }
        batch.take_above(BATCH_BYTES).map_or(Ok(()), &mut send)?;
    }
    batch.take_above(0).map_or(Ok(()), send).map(|()| summary)
}

fn check_limits(database: u64, key: &[u8], commands: &[Vec<Bytes>]) -> Result<()> {
    let problem = if database >= u64::from(DATABASES) {
        format!("is in database {database}, but there are only {DATABASES} databases")
    } else if key.len() > KEY_BYTES_MAX {
        format!("is longer than {KEY_BYTES_MAX} bytes")
    } else if commands.iter().flatten().any(|word| word.len() > VALUE_BYTES_MAX) {
        "has a value that is longer than 32 MiB".to_owned()
    } else {
        return Ok(());
    };
    Err(format!("key {:?} {problem}", text(key)).into())
}

/// A blocking connection that checks replies only for errors.
pub struct Sender(BufReader<TcpStream>);

impl Sender {
    /// Logs in if there is a user with a password.
    pub fn new(stream: TcpStream, login: Option<(Vec<u8>, Vec<u8>)>) -> Result<Self> {
        let (mut sender, mut batch) = (Self(BufReader::new(stream)), Batch::default());
        batch.push(match login {
            Some((user, password)) => vec!["auth".into(), user.into(), password.into()],
            None => vec!["ping".into()],
        });
        sender.send(batch).map(|()| sender)
    }

    /// Runs the commands, and fails with the first error reply.
    pub fn send(&mut self, Batch { bytes, mut count }: Batch) -> Result<()> {
        self.0.get_mut().write_all(&bytes)?;
        while count > 0 {
            let mut line = Vec::new();
            self.0.by_ref().take(1 << 16).read_until(b'\n', &mut line)?;
            let rest = String::from_utf8_lossy(line.get(1..).unwrap_or_default().trim_ascii_end());
            match (line.first(), rest.parse::<u32>()) {
                (Some(b'-'), _) => return Err(format!("the server answered: {rest}").into()),
                (Some(b'*'), Ok(elements)) => count += elements as usize,
                (Some(b'$'), Ok(length)) => {
                    _ = std::io::copy(&mut self.0.by_ref().take(u64::from(length) + 2), &mut std::io::sink())?
                }
                (Some(b'+' | b':'), _) => {}
                _ => {
                    return Err(
                        "the server closed the connection, or does not speak Redis's protocol without TLS".into()
                    );
                }
            }
            count -= 1;
        }
        Ok(())
    }
}
