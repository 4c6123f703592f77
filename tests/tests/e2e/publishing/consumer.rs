//! A consumer of `pgoutput` that shares no code with the server.

use std::collections::HashMap;

use cairn_tests::Client;
use cairn_tests::client::failure;

/// Turns messages into text without OIDs, positions and times, such as `I public.t N|1|a #d *id:23 name:25`.
#[derive(Default)]
pub(super) struct Messages {
    relations: HashMap<u64, (String, String)>,
    types: HashMap<u64, String>,
}

struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn number(&mut self, bytes: usize) -> u64 {
        self.0.split_off(..bytes).unwrap().iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
    }

    fn letter(&mut self) -> char {
        char::from(self.number(1) as u8)
    }

    fn counted(&mut self) -> String {
        let length = self.number(4) as usize;
        String::from_utf8_lossy(self.0.split_off(..length).unwrap()).into_owned()
    }

    fn string(&mut self) -> String {
        let length = self.0.iter().position(|byte| *byte == 0).unwrap();
        String::from_utf8_lossy(&self.0.split_off(..length + 1).unwrap()[..length]).into_owned()
    }
}

impl Messages {
    /// Returns `None` for a message that only describes later ones.
    pub(super) fn describe(&mut self, message: &[u8]) -> Option<String> {
        let mut fields = Fields(message);
        Some(match fields.letter() {
            'B' => "BEGIN".to_owned(),
            'C' => "COMMIT".to_owned(),
            'O' => format!("origin {}", Fields(&message[9..]).string()),
            'M' => {
                let (flags, _) = (fields.number(1), fields.number(8));
                format!("message: {flags} {} {}", fields.string(), fields.counted())
            }
            'Y' => {
                self.types.insert(fields.number(4), format!("{}.{}", fields.string(), fields.string()));
                return None;
            }
            'R' => {
                let (oid, name) = (fields.number(4), format!("{}.{}", fields.string(), fields.string()));
                let mut columns = fields.letter().to_string();
                for _ in 0..fields.number(2) {
                    let (key, name, ty) = ("*".repeat(fields.number(1) as usize), fields.string(), fields.number(4));
                    let ty = self.types.get(&ty).cloned().unwrap_or(ty.to_string());
                    columns += &format!(" {key}{name}:{ty}({})", fields.number(4) as i32).replace("(-1)", "");
                }
                self.relations.insert(oid, (name, columns));
                return None;
            }
            'T' => {
                let (count, options) = (fields.number(4), fields.number(1));
                let names: Vec<_> = (0..count).map(|_| self.relations[&fields.number(4)].0.as_str()).collect();
                format!("T {} {options}", names.join(","))
            }
            action => {
                let ((name, columns), mut tuples) = (&self.relations[&fields.number(4)], String::new());
                while !fields.0.is_empty() {
                    tuples.extend([' ', fields.letter()]);
                    for _ in 0..fields.number(2) {
                        tuples +=
                            &format!("|{}", if fields.letter() == 'n' { "null".to_owned() } else { fields.counted() });
                    }
                }
                format!("{action} {name}{tuples} #{columns}")
            }
        })
    }
}

/// A streamed transaction: the position and the text of each change, and the position after it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Transaction {
    pub(super) changes: Vec<(u64, String)>,
    pub(super) end: u64,
}

/// Streams the slot `s` with the publication `p`. Errors are SQLSTATEs, or `lost`.
pub(super) struct Consumer {
    pub(super) client: Client,
    messages: Messages,
}

impl Consumer {
    pub(super) fn start(port: u16, from: u64) -> Result<Self, String> {
        let mut client = Client::connect_for_replication(port, "postgres").map_err(|_| "lost")?;
        // This consumer does not answer keepalives.
        client.query("set wal_sender_timeout = 0").map_err(|error| error.code)?;
        Self::start_on(client, from)
    }

    pub(super) fn start_on(mut client: Client, from: u64) -> Result<Self, String> {
        let from = format!("{:X}/{:X}", from >> 32, from as u32);
        let command = format!("START_REPLICATION SLOT s LOGICAL {from} (proto_version '1', publication_names 'p')\0");
        client.send(b'Q', command.as_bytes()).map_err(|_| "lost")?;
        let mut consumer = Self { client, messages: Messages::default() };
        consumer.read(b'W').map(|_| consumer)
    }

    fn read(&mut self, kind: u8) -> Result<Vec<u8>, String> {
        loop {
            let message = self.client.read().map_err(|_| "lost")?;
            match message.kind {
                b'E' => return Err(failure(&message.body).code),
                b'N' => self.client.notices.push(failure(&message.body)),
                found if found == kind => return Ok(message.body),
                _ => {}
            }
        }
    }

    pub(super) fn next(&mut self) -> Result<Transaction, String> {
        self.next_before(u64::MAX).map(Option::unwrap)
    }

    /// Returns the next transaction, or `None` once a keepalive has reached `end`.
    pub(super) fn next_before(&mut self, end: u64) -> Result<Option<Transaction>, String> {
        let mut changes = Vec::new();
        loop {
            let body = self.read(b'd')?;
            let lsn = Fields(&body[1..]).number(8);
            match body[0] {
                b'k' if lsn >= end => return Ok(None),
                b'k' => {}
                _ => match self.messages.describe(&body[25..]).as_deref() {
                    None | Some("BEGIN") => {}
                    Some("COMMIT") => return Ok(Some(Transaction { changes, end: lsn })),
                    Some(change) => changes.push((lsn, change.split(" #").next().unwrap().to_owned())),
                },
            }
        }
    }

    pub(super) fn confirm(&mut self, lsn: u64) {
        // The next read reports a lost connection.
        let _ = self.client.send(b'd', &[&b"r"[..], &lsn.to_be_bytes().repeat(3), &[0; 9]].concat());
    }

    /// Ends the stream, which releases the slot.
    pub(super) fn stop(mut self) -> Client {
        self.client.send(b'c', &[]).unwrap();
        self.read(b'Z').unwrap();
        self.client
    }
}
