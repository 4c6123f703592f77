//! The messages between an accepting instance and the catalog leader.
//!
//! They are framed like PostgreSQL's messages, with a type byte that no client may send, and encoded with `postcard`.

use std::io;

use cairn_sql_protocol::backend;
use cairn_sql_session::{HistoryReport, InstanceReport, SessionReport, Signal};
use serde::{Deserialize, Serialize};

use crate::buffer::Buffered;
use crate::connection::ConnectionImage;

/// The type byte of a [`Control`] message.
pub(crate) const CONTROL: u8 = b'~';
/// The size of a message's type and length.
pub(crate) const HEADER_BYTES: usize = 5;
/// Must change with the encoding of any message or session state. An instance whose version is not the catalog leader's
/// relays its clients.
pub(crate) const VERSION: u32 = 1;

/// A message about sessions. A connection begins with `Join`, `OpenDelegate` or `Participant`.
#[derive(Serialize, Deserialize)]
pub(crate) enum Control {
    /// Opens an instance's link, and asks for the number in its process IDs. `token` identifies the running instance.
    Join {
        version: u32,
        name: String,
        token: u64,
        number: u16,
    },
    /// Opens the delegate of a session.
    OpenDelegate {
        version: u32,
        session: Box<SessionReport>,
        options: DelegateOptions,
    },
    /// The connection continues as the next participant of the session with this process ID.
    Participant(i32),
    /// The catalog leader with this ID has accepted `OpenDelegate`, `Participant` or `Move`.
    Accepted(u64),
    /// It has refused, with this SQLSTATE and message.
    Refused([u8; 5], String),
    /// The receiver continues the session. Its replay log follows, which earlier releases ignore.
    Move(Box<ConnectionImage>),
    /// Follows the last message that was relayed to a delegate whose session has returned.
    Reclaim,
    /// Answers `Reclaim` with the client's messages that the delegate has not processed.
    Input(Vec<u8>),
    /// The catalog leader's heartbeat.
    Heartbeat(LeaderInfo),
    /// Answers `Heartbeat`.
    Alive,
    /// Asks for the instance's sessions, with the number of the request.
    List(u64),
    /// Answers `List`.
    Sessions(u64, InstanceReport),
    Signal(Signal),
    /// Answers `Heartbeat` like `Alive`. It is encoded as `Alive` followed by the report, which earlier releases ignore.
    History(HistoryReport),
}

/// How the catalog leader opens a delegate.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct DelegateOptions {
    /// The access rule lets the client use the server's files.
    pub(crate) files: bool,
    /// The session is a replication connection, which stays on the catalog shard.
    pub(crate) is_replication: bool,
    /// The client is logging in, so the connection limits apply.
    pub(crate) is_login: bool,
}

/// What an instance must know about the catalog leader to admit clients.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LeaderInfo {
    /// Differs for each term of each leader.
    pub(crate) id: u64,
    /// The receiver's number.
    pub(crate) number: u16,
    /// The secret of fake SCRAM verifiers. If instances had their own, comparing them would reveal which roles exist.
    pub(crate) secret: [u8; 32],
    /// The conditions of logins, which the cluster layer encodes.
    pub(crate) login_rules: Vec<u8>,
}

pub(crate) fn unexpected_message() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "unexpected message from another instance")
}

/// Returns the first message of `input` with its header, if it is complete.
pub(crate) fn first_message(input: &[u8]) -> io::Result<Option<&[u8]>> {
    let Some([_, length @ ..]) = input.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    match u32::from_be_bytes(*length) as usize + 1 {
        ..HEADER_BYTES => Err(unexpected_message()),
        length => Ok(input.get(..length)),
    }
}

impl Control {
    /// Appends the message to a connection's output.
    pub(crate) fn queue(&self, peer: &mut Buffered) -> io::Result<()> {
        let body = match self {
            Self::History(report) => postcard::to_stdvec(&(Self::Alive, report)),
            Self::Move(image) => postcard::to_stdvec(&(self, &image.session.replay_log)),
            _ => postcard::to_stdvec(self),
        };
        let body = body.map_err(io::Error::other)?;
        u32::try_from(body.len() + HEADER_BYTES).map_err(|_| io::Error::other("the session's state is too large"))?;
        backend::message(&mut peer.output, CONTROL, |out| out.extend_from_slice(&body));
        Ok(())
    }

    fn decode(body: &[u8]) -> io::Result<Self> {
        Ok(match postcard::take_from_bytes::<Self>(body).map_err(io::Error::other)? {
            (Self::Alive, rest) => postcard::from_bytes(rest).map_or(Self::Alive, Self::History),
            (Self::Move(mut image), rest) => {
                image.session.replay_log = postcard::from_bytes(rest).ok().flatten();
                Self::Move(image)
            }
            (message, _) => message,
        })
    }

    pub(crate) async fn send(&self, peer: &mut Buffered) -> io::Result<()> {
        self.queue(peer)?;
        peer.flush().await
    }

    /// Waits for the next message, which must be a control message. Cancellation-safe.
    pub(crate) async fn receive(peer: &mut Buffered) -> io::Result<Self> {
        Self::receive_after(peer, None).await
    }

    /// Like [`Self::receive`], but moves the PostgreSQL messages before it to `skipped`.
    pub(crate) async fn receive_after(peer: &mut Buffered, mut skipped: Option<&mut Vec<u8>>) -> io::Result<Self> {
        loop {
            while let Some(message) = first_message(peer.pending())? {
                let length = message.len();
                if message[0] == CONTROL {
                    let decoded = Self::decode(&message[HEADER_BYTES..]);
                    peer.consume(length);
                    return decoded;
                }
                skipped.as_mut().ok_or_else(unexpected_message)?.extend_from_slice(message);
                peer.consume(length);
            }
            if !peer.read().await? {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}
