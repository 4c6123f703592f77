//! A session on another cluster that speaks for one here: PostgreSQL's protocol from the client's side.

use std::fmt::Display;
use std::io::ErrorKind;
use std::rc::Rc;

use cairn_sql_protocol::backend::{bare, message, text};
use cairn_sql_types::{SqlError, SqlState, TypeId};
use futures::FutureExt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use crate::failure::try_again;
use crate::witness::NAME;

/// A connection to whoever leads the other cluster.
pub trait Line: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Line for T {}

/// Rows that are asked for at a time.
const ROWS_AT_ONCE: i32 = 1_000;
/// Longest message, as for clients.
const MESSAGE_BYTES_MAX: usize = (1 << 30) - 1;
/// Protocol 3.0.
const VERSION: u32 = 3 << 16;
/// The version that stands in a request to cancel.
const CANCEL: u32 = 80_877_102;

/// A row as it came: values in binary form.
pub(crate) type RawRow = Vec<Option<Vec<u8>>>;

/// Sends a packet on another connection to the same cluster, and waits for nothing.
pub(crate) type Aside = Box<dyn Fn(Vec<u8>)>;

/// Asks that the running statement be cancelled. The request may come late, so the branch is of no use for another statement then.
pub(crate) type Stopper = Rc<dyn Fn()>;

/// How a statement goes on there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Pace {
    /// Rows come when they are asked for, and nothing counts before [`Branch::commit`]: not even a request that was long on its way.
    Asked,
    /// It is a transaction of its own, and runs to its end: one message each way.
    Whole,
}

/// The session there.
pub(crate) struct Branch {
    line: BufReader<Box<dyn Line>>,
    output: Vec<u8>,
    /// A transaction block is open there: between its statements, nothing ends.
    in_block: bool,
    /// That of the statement that runs.
    pace: Pace,
    /// It has more rows, for which nobody has asked.
    has_more: bool,
    /// How many it has given to earlier requests.
    given: usize,
    /// Its process id.
    pub(crate) process: i32,
    /// What a request to cancel its statement has to say.
    key: Vec<u8>,
    /// The last command tag.
    tag: String,
    /// It was told to do something, and has not said how that ended.
    pub(crate) at_work: bool,
    /// What it has told of the rows that it has changed.
    pub(crate) told: Vec<String>,
    stopper: Stopper,
}

impl Drop for Branch {
    /// Nobody listens any more: what it is doing has no use.
    fn drop(&mut self) {
        if self.at_work {
            (self.stopper)();
        }
    }
}

/// Some of a statement's rows.
pub(crate) struct Portion {
    pub(crate) rows: Vec<RawRow>,
    /// The command tag, if these are the last.
    pub(crate) tag: Option<String>,
}

impl Branch {
    /// Begins a session of this user in this database. Whoever has brought the connection has vouched for it.
    pub(crate) async fn open(
        line: Box<dyn Line>,
        user: &str,
        database: &str,
        aside: Option<Aside>,
    ) -> Result<Self, SqlError> {
        let mut packet = vec![0; 4];
        packet.extend_from_slice(&VERSION.to_be_bytes());
        for word in ["user", user, "database", database, "client_encoding", "UTF8"] {
            text(&mut packet, word);
        }
        packet.push(0);
        let length = packet.len() as u32;
        packet[..4].copy_from_slice(&length.to_be_bytes());
        let mut branch = Self {
            line: BufReader::new(line),
            output: packet,
            in_block: false,
            pace: Pace::Asked,
            has_more: false,
            given: 0,
            process: 0,
            key: Vec::new(),
            tag: String::new(),
            at_work: false,
            told: Vec::new(),
            stopper: Rc::new(|| {}),
        };
        branch.until_ready().await?;
        if let Some(aside) = aside {
            let request =
                [&(8 + branch.key.len() as u32).to_be_bytes()[..], &CANCEL.to_be_bytes(), &branch.key].concat();
            branch.stopper = Rc::new(move || aside(request.clone()));
        }
        Ok(branch)
    }

    /// Runs a command without parameters. Answers its rows as text.
    pub(crate) async fn command(&mut self, command: &str) -> Result<Vec<Vec<Option<String>>>, SqlError> {
        message(&mut self.output, b'Q', |out| text(out, command));
        let as_text = |value: Option<Vec<u8>>| value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        let rows = self.until_ready().await?;
        Ok(rows.into_iter().map(|row| row.into_iter().map(as_text).collect()).collect())
    }

    /// Sends a statement with its parameters in binary form. [`Self::next`] has its rows.
    pub(crate) fn start<'v>(
        &mut self,
        statement: &str,
        types: &[TypeId],
        values: impl Iterator<Item = Option<&'v [u8]>>,
        pace: Pace,
    ) {
        (self.pace, self.has_more, self.given) = (pace, false, 0);
        let out = &mut self.output;
        message(out, b'P', |out| {
            out.push(0);
            text(out, statement);
            out.extend_from_slice(&(types.len() as u16).to_be_bytes());
            types.iter().for_each(|ty| out.extend_from_slice(&ty.0.to_be_bytes()));
        });
        message(out, b'B', |out| {
            // The unnamed portal of the unnamed statement; one format for all parameters: binary.
            out.extend_from_slice(&[0, 0, 0, 1, 0, 1]);
            out.extend_from_slice(&(types.len() as u16).to_be_bytes());
            for value in values {
                match value {
                    Some(bytes) => {
                        out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
                        out.extend_from_slice(bytes);
                    }
                    None => out.extend_from_slice(&(-1i32).to_be_bytes()),
                }
            }
            out.extend_from_slice(&[0, 1, 0, 1]);
        });
        self.ask_for_rows();
    }

    /// Commits the block, or the statement that has given all its rows.
    pub(crate) async fn commit(&mut self) -> Result<(), SqlError> {
        match self.in_block {
            true => message(&mut self.output, b'Q', |out| text(out, "COMMIT")),
            false => bare(&mut self.output, b'S'),
        }
        self.until_ready().await.map(drop)
    }

    /// What an error means where a request that commits was sent: without the end of the answer nobody knows whether it has.
    pub(crate) fn after_commit(&self, error: SqlError) -> SqlError {
        if !self.at_work {
            return error;
        }
        let message = format!("{}: the commit there may or may not have happened", error.fields().message);
        SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
    }

    /// For whoever goes on listening while it is cancelled.
    pub(crate) fn stopper(&self) -> Stopper {
        self.stopper.clone()
    }

    /// Runs COPY. Answers whether rows come from there (`false`: they are wanted), how many columns they have, and whether they are binary.
    pub(crate) async fn copy(&mut self, command: &str) -> Result<(bool, usize, bool), SqlError> {
        message(&mut self.output, b'Q', |out| text(out, command));
        self.flush().await?;
        loop {
            let (kind, body) = self.hear().await?;
            match (kind, body.as_slice()) {
                (b'G' | b'H', [binary, one, other, ..]) => {
                    return Ok((kind == b'H', u16::from_be_bytes([*one, *other]).into(), *binary != 0));
                }
                (b'E', _) => {
                    self.until_ready().await?;
                    return Err(error(&body));
                }
                _ => {}
            }
        }
    }

    /// The next piece of COPY TO; `None`: that was all.
    pub(crate) async fn copied(&mut self) -> Result<Option<Vec<u8>>, SqlError> {
        loop {
            let (kind, body) = self.hear().await?;
            match kind {
                b'd' => return Ok(Some(body)),
                b'c' => return Ok(None),
                b'E' => {
                    self.until_ready().await?;
                    return Err(error(&body));
                }
                _ => {}
            }
        }
    }

    /// A piece for COPY FROM.
    pub(crate) async fn copy_more(&mut self, data: &[u8]) -> Result<(), SqlError> {
        message(&mut self.output, b'd', |out| out.extend_from_slice(data));
        self.flush().await
    }

    /// The end of COPY, either way. Answers the command tag.
    pub(crate) async fn copy_done(&mut self, from: bool) -> Result<String, SqlError> {
        if !from {
            bare(&mut self.output, b'c');
        }
        self.until_ready().await?;
        Ok(std::mem::take(&mut self.tag))
    }

    fn ask_for_rows(&mut self) {
        let most = if self.pace == Pace::Whole { 0 } else { ROWS_AT_ONCE };
        message(&mut self.output, b'E', |out| {
            out.push(0);
            out.extend_from_slice(&most.to_be_bytes());
        });
        let then = if self.syncs() { b'S' } else { b'H' };
        bare(&mut self.output, then);
    }

    /// Does Sync follow a request for rows? Outside of a block that commits the statement.
    fn syncs(&self) -> bool {
        self.in_block || self.pace == Pace::Whole
    }

    /// Lets the statement that was started go on, and does not wait.
    pub(crate) async fn go_on(&mut self) -> Result<(), SqlError> {
        if std::mem::take(&mut self.has_more) {
            self.ask_for_rows();
        }
        self.flush().await
    }

    /// The next rows of the statement that was started.
    pub(crate) async fn next(&mut self) -> Result<Portion, SqlError> {
        self.go_on().await?;
        let mut rows = Vec::new();
        loop {
            let (kind, body) = self.hear().await?;
            match kind {
                b'D' if self.pace == Pace::Whole && rows.len() + 1 == ROWS_AT_ONCE as usize => {
                    rows.push(row(&body)?);
                    return Ok(Portion { rows, tag: None });
                }
                b'D' => rows.push(row(&body)?),
                b's' | b'C' => {
                    if self.syncs() {
                        self.until_ready().await?;
                    }
                    if kind == b'C' {
                        return Ok(Portion { tag: Some(self.whole_tag(words(&body), rows.len())), rows });
                    }
                    (self.has_more, self.given) = (true, self.given + rows.len());
                    return Ok(Portion { rows, tag: None });
                }
                b'E' => {
                    if !self.syncs() {
                        bare(&mut self.output, b'S');
                    }
                    self.until_ready().await?;
                    return Err(error(&body));
                }
                _ => {}
            }
        }
    }

    /// A tag counts only the rows of the last request.
    fn whole_tag(&self, tag: String, last: usize) -> String {
        match tag.rsplit_once(' ') {
            Some((words, _)) if self.given > 0 => format!("{words} {}", self.given + last),
            _ => tag,
        }
    }

    /// Sends what is due and listens until the other side waits for the next command.
    async fn until_ready(&mut self) -> Result<Vec<RawRow>, SqlError> {
        self.flush().await?;
        let (mut rows, mut failed) = (Vec::new(), None);
        loop {
            let (kind, body) = self.hear().await?;
            match kind {
                b'D' => rows.push(row(&body)?),
                b'E' => failed = Some(error(&body)),
                b'C' => self.tag = words(&body),
                b'K' => self.keep_key(body),
                b'Z' => return failed.map_or(Ok(rows), Err),
                _ => {}
            }
            // It ends the connection, and says no more. The client's own goes on.
            if let Some(error) = failed.take_if(|error| error.fields().fatal) {
                let (state, message) = (error.state(), error.fields().message.clone());
                let was_let_in = !self.key.is_empty();
                return Err(match state {
                    SqlState::INVALID_CATALOG_NAME => SqlError::new(state, message),
                    _ if was_let_in || state == SqlState::ADMIN_SHUTDOWN => lost(message),
                    _ => SqlError::new(SqlState::CONNECTION_EXCEPTION, message),
                });
            }
        }
    }

    /// Is somebody still there? One that has nothing to do hears nothing but the end.
    pub(crate) fn is_open(&mut self) -> bool {
        self.line.read_u8().now_or_never().is_none()
    }

    fn keep_key(&mut self, key: Vec<u8>) {
        self.process = key.first_chunk().map_or(0, |bytes| i32::from_be_bytes(*bytes));
        self.key = key;
    }

    async fn flush(&mut self) -> Result<(), SqlError> {
        self.at_work |= !self.output.is_empty();
        let sent = async {
            self.line.write_all(&self.output).await?;
            self.line.flush().await
        };
        let sent = sent.await.map_err(lost);
        self.output.clear();
        sent
    }

    async fn hear(&mut self) -> Result<(u8, Vec<u8>), SqlError> {
        let kind = self.line.read_u8().await.map_err(lost)?;
        let length = self.line.read_u32().await.map_err(lost)? as usize;
        if !(4..=MESSAGE_BYTES_MAX).contains(&length) {
            return Err(nonsense());
        }
        let mut body = Vec::new();
        let read = (&mut self.line).take(length as u64 - 4).read_to_end(&mut body).await.map_err(lost)?;
        if kind == b'Z' {
            self.at_work = false;
            self.in_block = body != b"I";
        }
        if kind == b'S'
            && let Some(told) = body.strip_prefix(NAME.as_bytes()).and_then(|rest| rest.strip_prefix(&[0]))
        {
            self.told.push(words(told));
        }
        if read == length - 4 { Ok((kind, body)) } else { Err(lost(ErrorKind::UnexpectedEof)) }
    }
}

/// The connection is gone, and the session there with it. A new one may find a new leader.
fn lost(reason: impl Display) -> SqlError {
    try_again(format!("the connection to a replica set was lost: {reason}"))
}

fn nonsense() -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, "invalid protocol message from a replica set")
}

fn row(body: &[u8]) -> Result<RawRow, SqlError> {
    let (count, mut rest) = body.split_first_chunk().ok_or_else(nonsense)?;
    let mut row = Vec::new();
    for _ in 0..u16::from_be_bytes(*count) {
        let (length, behind) = rest.split_first_chunk().ok_or_else(nonsense)?;
        rest = behind;
        row.push(match usize::try_from(i32::from_be_bytes(*length)) {
            Ok(length) => {
                let (value, behind) = rest.split_at_checked(length).ok_or_else(nonsense)?;
                rest = behind;
                Some(value.to_vec())
            }
            Err(_) => None,
        });
    }
    Ok(row)
}

fn words(body: &[u8]) -> String {
    String::from_utf8_lossy(body.strip_suffix(&[0]).unwrap_or(body)).into_owned()
}

/// An ErrorResponse.
fn error(body: &[u8]) -> SqlError {
    let mut error = SqlError::new(SqlState::INTERNAL_ERROR, "");
    for field in body.split(|byte| *byte == 0) {
        let Some((code, value)) = field.split_first() else { continue };
        let value = String::from_utf8_lossy(value).into_owned();
        let fields = error.fields_mut();
        match code {
            b'S' => fields.fatal = value == "FATAL",
            b'C' => fields.state = value.as_bytes().try_into().map_or(fields.state, SqlState),
            b'M' => fields.message = value,
            b'D' => fields.detail = Some(value),
            b'H' => fields.hint = Some(value),
            b's' => fields.schema = Some(value),
            b't' => fields.table = Some(value),
            b'c' => fields.column = Some(value),
            b'n' => fields.constraint = Some(value),
            _ => {}
        }
    }
    error
}
