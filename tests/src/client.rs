//! A minimal blocking PostgreSQL client that exposes type OIDs, command tags, SQLSTATEs and the transaction status.

use std::fmt;
use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Default read timeout.
const TIMEOUT: Duration = Duration::from_secs(120);

/// One connection.
pub struct Client {
    stream: TcpStream,
    /// Process id and secret of BackendKeyData.
    pub key: (i32, i32),
    /// Transaction status of the last ReadyForQuery: `I`, `T` or `E`.
    pub status: u8,
    /// Notices and warnings received so far. Tests clear the list themselves.
    pub notices: Vec<Failure>,
}

/// One message from the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Its type byte.
    pub kind: u8,
    /// Its body, without the length.
    pub body: Vec<u8>,
}

/// The result of one statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// Names and type OIDs of the columns.
    pub columns: Vec<(String, u32)>,
    /// Rows as text.
    pub rows: Vec<Vec<Option<String>>>,
    /// Lines that COPY TO STDOUT sent.
    pub copied: String,
    /// Command tag.
    pub tag: String,
}

/// The fields of an ErrorResponse or NoticeResponse.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// SQLSTATE; `lost` when the connection broke instead.
    pub code: String,
    /// Primary message.
    pub message: String,
    /// Position in the statement, in characters from 1, or 0 if the server sent none.
    pub position: u32,
    /// Detail line, or empty.
    pub detail: String,
    /// Hint line, or empty.
    pub hint: String,
    /// CONTEXT line, or empty.
    pub context: Box<str>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl Failure {
    fn lost(error: &Error) -> Self {
        Self { code: "lost".to_owned(), message: error.to_string(), ..Self::default() }
    }

    /// Returns whether this is a serialization failure or a deadlock, after which a client retries the transaction.
    pub fn is_retryable(&self) -> bool {
        self.code == "40001" || self.code == "40P01"
    }
}

impl Answer {
    /// Returns the value of a result with one row and one column.
    pub fn value(&self) -> &str {
        assert!(self.rows.len() == 1 && self.rows[0].len() == 1, "not one value: {self:?}");
        self.rows[0][0].as_deref().expect("the value is not null")
    }

    /// Formats the rows, with `,` between values, `;` between rows and `null` for NULL.
    pub fn text(&self) -> String {
        let row = |row: &Vec<Option<String>>| {
            row.iter().map(|value| value.as_deref().unwrap_or("null")).collect::<Vec<_>>().join(",")
        };
        self.rows.iter().map(row).collect::<Vec<_>>().join(";")
    }
}

impl Client {
    /// Connects as `postgres` without a password.
    ///
    /// # Errors
    /// Fails on a socket error or if the server rejects the connection.
    pub fn connect(port: u16) -> Result<Self> {
        Self::connect_to(port, "postgres")
    }

    /// Connects as `postgres` to the given database.
    ///
    /// # Errors
    /// As for [`Self::connect`].
    pub fn connect_to(port: u16, database: &str) -> Result<Self> {
        Self::connect_as(port, "postgres", database)
    }

    /// Connects as the given user, without a password.
    ///
    /// # Errors
    /// As for [`Self::connect`].
    pub fn connect_as(port: u16, user: &str, database: &str) -> Result<Self> {
        Self::start_up(port, &format!("user\0{user}\0database\0{database}"))
    }

    /// Opens a logical replication connection to the database `postgres`.
    ///
    /// # Errors
    /// As for [`Self::connect`].
    pub fn connect_for_replication(port: u16, user: &str) -> Result<Self> {
        Self::start_up(port, &format!("user\0{user}\0database\0postgres\0replication\0database"))
    }

    fn start_up(port: u16, parameters: &str) -> Result<Self> {
        let mut client = Self { stream: open(port)?, key: (0, 0), status: b'?', notices: Vec::new() };
        let mut body = 196_608_i32.to_be_bytes().to_vec();
        body.extend_from_slice(parameters.as_bytes());
        body.extend_from_slice(b"\0application_name\0cairn-tests\0\0");
        let length = i32::try_from(body.len() + 4).expect("short");
        client.write(&[&length.to_be_bytes()[..], &body].concat())?;
        loop {
            let message = client.read()?;
            match message.kind {
                b'Z' => return Ok(client),
                b'K' => client.key = (int(&message.body, 0)?, int(&message.body, 4)?),
                b'E' => return Err(Error::new(ErrorKind::PermissionDenied, failure(&message.body).to_string())),
                _ => {}
            }
        }
    }

    /// Runs a query string that may hold several statements. Returns their results up to the first error.
    pub fn run(&mut self, text: &str) -> (Vec<Answer>, Option<Failure>) {
        self.run_copy(text, None)
    }

    /// Like [`Self::run`], and sends `data` if the server starts COPY FROM STDIN.
    pub fn run_copy(&mut self, text: &str, data: Option<&str>) -> (Vec<Answer>, Option<Failure>) {
        match self.try_run(text, data) {
            Ok(outcome) => outcome,
            Err(error) => (Vec::new(), Some(Failure::lost(&error))),
        }
    }

    /// Like [`Self::run_copy`] for one statement, through Parse, Bind, Describe and Execute.
    pub fn run_extended(&mut self, text: &str, data: Option<&str>) -> (Vec<Answer>, Option<Failure>) {
        let no_parameters = [0; 2];
        let parse = frame(b'P', &[&[0], text.as_bytes(), &[0], &no_parameters].concat());
        let bind = frame(b'B', &[0; 8]);
        let execute = frame(b'E', &[0; 5]);
        // COPY data must precede the Sync.
        let last = if data.is_some() { frame(b'H', b"") } else { frame(b'S', b"") };
        let messages = [parse, bind, frame(b'D', b"P\0"), execute, last].concat();
        match self.write(&messages).and_then(|()| self.answers(data, data.is_some())) {
            Ok(outcome) => outcome,
            Err(error) => (Vec::new(), Some(Failure::lost(&error))),
        }
    }

    /// Runs one statement.
    ///
    /// # Errors
    /// Returns the server's error, or the code `lost` if the connection broke.
    pub fn query(&mut self, text: &str) -> std::result::Result<Answer, Failure> {
        let (mut answers, failure) = self.run(text);
        match failure {
            Some(failure) => Err(failure),
            None => Ok(answers.pop().unwrap_or_default()),
        }
    }

    /// Runs one statement that must succeed.
    #[track_caller]
    pub fn ok(&mut self, text: &str) -> Answer {
        self.query(text).unwrap_or_else(|failure| panic!("{text}\n  failed with {failure}"))
    }

    /// Runs one statement that must fail, and returns its SQLSTATE.
    #[track_caller]
    pub fn err(&mut self, text: &str) -> String {
        match self.query(text) {
            Ok(answer) => panic!("{text}\n  should have failed, but returned {answer:?}"),
            Err(failure) => failure.code,
        }
    }

    /// Sends a query without waiting for the response.
    #[track_caller]
    pub fn ask(&mut self, text: &str) {
        self.send(b'Q', &[text.as_bytes(), &[0]].concat()).expect("sent");
    }

    /// Reads the response to [`Self::ask`] and returns its SQLSTATE, or `ok`.
    #[track_caller]
    pub fn outcome(&mut self) -> String {
        let messages = self.read_to_ready().expect("an answer");
        let error = messages.iter().find(|message| message.kind == b'E');
        error.map_or_else(|| "ok".to_owned(), |error| failure(&error.body).code)
    }

    /// Waits up to `seconds` until exactly one session is waiting for a lock.
    #[track_caller]
    pub fn until_one_waits(&mut self, seconds: u64) {
        let waiting = "select count(*) from pg_stat_activity where wait_event_type = 'Lock'";
        crate::eventually(seconds, "one session waits for a lock", || self.ok(waiting).value() == "1");
    }

    /// Waits until the session with this cancel key runs a statement. An earlier cancel request would have no effect.
    #[track_caller]
    pub fn until_active(&mut self, key: (i32, i32)) {
        self.until_session(key, "state = 'active'");
    }

    /// Waits until the session with this cancel key is waiting for a lock.
    #[track_caller]
    pub fn until_blocked(&mut self, key: (i32, i32)) {
        self.until_session(key, "wait_event_type = 'Lock'");
    }

    /// Waits until a session's row in `pg_stat_activity` satisfies the condition.
    #[track_caller]
    pub fn until_session(&mut self, (process, _): (i32, i32), condition: &str) {
        let query = format!("select count(*) from pg_stat_activity where pid = {process} and {condition}");
        crate::eventually(60, condition, || self.ok(&query).value() == "1");
    }

    fn try_run(&mut self, text: &str, data: Option<&str>) -> Result<(Vec<Answer>, Option<Failure>)> {
        self.send(b'Q', &[text.as_bytes(), &[0]].concat())?;
        self.answers(data, false)
    }

    /// Reads up to ReadyForQuery. If `sync` is set, sends the outstanding Sync after the COPY data or an error.
    fn answers(&mut self, data: Option<&str>, mut sync: bool) -> Result<(Vec<Answer>, Option<Failure>)> {
        let (mut answers, mut current, mut failed) = (Vec::new(), Answer::default(), None);
        loop {
            let message = self.read()?;
            match message.kind {
                b'T' => current.columns = columns(&message.body)?,
                b'D' => current.rows.push(values(&message.body)?),
                b'C' => {
                    current.tag = text_at(&message.body, 0)?.0;
                    answers.push(std::mem::take(&mut current));
                }
                b'E' => {
                    failed = Some(failure(&message.body));
                    if std::mem::take(&mut sync) {
                        self.send(b'S', b"")?;
                    }
                }
                b'N' => self.notices.push(failure(&message.body)),
                b'd' => current.copied += &String::from_utf8_lossy(&message.body),
                b'G' => match data {
                    Some(data) => {
                        self.send(b'd', data.as_bytes())?;
                        self.send(b'c', b"")?;
                        if std::mem::take(&mut sync) {
                            self.send(b'S', b"")?;
                        }
                    }
                    None => self.send(b'f', b"this client does not copy\0")?,
                },
                b'Z' => return Ok((answers, failed)),
                _ => {}
            }
        }
    }

    /// Sends one message.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub fn send(&mut self, kind: u8, body: &[u8]) -> Result<()> {
        self.write(&frame(kind, body))
    }

    /// Sends raw bytes.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.write_all(bytes)
    }

    /// Reads one message.
    ///
    /// # Errors
    /// Fails on a socket error, which is `TimedOut` or `WouldBlock` after the read timeout (120 s by default).
    pub fn read(&mut self) -> Result<Message> {
        let mut head = [0; 5];
        self.stream.read_exact(&mut head)?;
        let length = usize::try_from(int(&head, 1)?).ok().and_then(|length| length.checked_sub(4)).ok_or_else(cut)?;
        let mut body = vec![0; length];
        self.stream.read_exact(&mut body)?;
        if head[0] == b'Z' {
            self.status = *body.first().ok_or_else(cut)?;
        }
        Ok(Message { kind: head[0], body })
    }

    /// Reads messages up to and including ReadyForQuery.
    ///
    /// # Errors
    /// As for [`Self::read`].
    pub fn read_to_ready(&mut self) -> Result<Vec<Message>> {
        let mut messages = Vec::new();
        loop {
            let message = self.read()?;
            let last = message.kind == b'Z';
            messages.push(message);
            if last {
                return Ok(messages);
            }
        }
    }

    /// Returns whether an instance other than the catalog leader owns the session, which its process ID shows.
    pub fn is_accepted(&self) -> bool {
        self.key.0 < 1 << 30
    }

    /// Sets the read timeout.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.stream.set_read_timeout(Some(timeout)).expect("a positive duration");
    }
}

/// Encodes a message with its type byte and length.
pub fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    let length = i32::try_from(body.len() + 4).expect("a message under 2 GiB");
    [&[kind][..], &length.to_be_bytes(), body].concat()
}

/// Sends a CancelRequest for the connection with this key.
///
/// # Errors
/// Fails on a socket error.
pub fn cancel(port: u16, key: (i32, i32)) -> Result<()> {
    let mut stream = open(port)?;
    for number in [16, 80_877_102, key.0, key.1] {
        stream.write_all(&number.to_be_bytes())?;
    }
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).map(|_| ())
}

/// Parses the body of an ErrorResponse or NoticeResponse.
pub fn failure(body: &[u8]) -> Failure {
    let mut failure = Failure::default();
    for field in body.split(|&byte| byte == 0).filter(|field| !field.is_empty()) {
        let text = String::from_utf8_lossy(&field[1..]).into_owned();
        match field[0] {
            b'C' => failure.code = text,
            b'M' => failure.message = text,
            b'P' => failure.position = text.parse().unwrap_or(0),
            b'D' => failure.detail = text,
            b'H' => failure.hint = text,
            b'W' => failure.context = text.into(),
            _ => {}
        }
    }
    failure
}

fn open(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

fn cut() -> Error {
    Error::new(ErrorKind::InvalidData, "truncated message from the server")
}

fn int(bytes: &[u8], at: usize) -> Result<i32> {
    let four = bytes.get(at..at + 4).ok_or_else(cut)?;
    Ok(i32::from_be_bytes(four.try_into().expect("four bytes")))
}

fn count(bytes: &[u8]) -> Result<usize> {
    let two = bytes.get(..2).ok_or_else(cut)?;
    Ok(usize::from(u16::from_be_bytes(two.try_into().expect("two bytes"))))
}

/// Returns the zero-terminated string at `at` and the offset of the next field.
fn text_at(bytes: &[u8], at: usize) -> Result<(String, usize)> {
    let rest = bytes.get(at..).ok_or_else(cut)?;
    let end = rest.iter().position(|&byte| byte == 0).ok_or_else(cut)?;
    Ok((String::from_utf8_lossy(&rest[..end]).into_owned(), at + end + 1))
}

fn columns(body: &[u8]) -> Result<Vec<(String, u32)>> {
    let (mut columns, mut at) = (Vec::new(), 2);
    for _ in 0..count(body)? {
        let (name, next) = text_at(body, at)?;
        columns.push((name, int(body, next + 6)?.cast_unsigned()));
        at = next + 18;
    }
    Ok(columns)
}

fn values(body: &[u8]) -> Result<Vec<Option<String>>> {
    let (mut values, mut at) = (Vec::new(), 2);
    for _ in 0..count(body)? {
        let length = int(body, at)?;
        at += 4;
        let Ok(length) = usize::try_from(length) else {
            values.push(None);
            continue;
        };
        let bytes = body.get(at..at + length).ok_or_else(cut)?;
        values.push(Some(String::from_utf8_lossy(bytes).into_owned()));
        at += length;
    }
    Ok(values)
}
