//! Leader lookup: follows redirects from any instance to the leader.

use std::time::Duration;

use cairn_sql_wire::TcpTransport;
use tokio::time::{Instant, sleep};

use crate::Error;
use crate::credentials::Credentials;
use crate::handshake::{Answer, HandshakeError, Request, dial};

/// How long a client or command waits for a leader. This is longer than an election with the default timeout.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(10);
/// Pause before the lookup starts again.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The longest chain: a follower of a tier, its leader, a follower of the primary replica set, its leader.
const REDIRECTS_MAX: usize = 4;

/// Sends a request to the leader that is responsible for `peer`, and returns the connection with the answer.
pub async fn ask(
    peer: &str,
    credentials: &Credentials,
    request: impl Fn() -> Request,
) -> Result<(TcpTransport, Answer), Error> {
    ask_leader(peer, credentials, request).await.map(|(_, line, answer)| (line, answer))
}

/// Like [`ask`], and also returns the leader's address. Waits for an election as long as `peer` responds, because
/// `peer` may still name a leader that has failed.
pub(crate) async fn ask_leader(
    peer: &str,
    credentials: &Credentials,
    request: impl Fn() -> Request,
) -> Result<(String, TcpTransport, Answer), Error> {
    let deadline = Instant::now() + LEADER_WAIT;
    loop {
        let (mut asked, mut failure) = (peer.to_owned(), Error::NoLeader);
        for step in 0..REDIRECTS_MAX {
            match dial(&asked, credentials, (None, 0), request()).await {
                Ok((_, Answer::Redirect(Some(next)))) => asked = next,
                Ok((_, Answer::Redirect(None))) => break,
                Ok((line, answer)) => return Ok((asked, line, answer)),
                Err(HandshakeError::Lost(reason)) if step > 0 => {
                    failure = Error::Unreachable(reason);
                    break;
                }
                Err(error) => return Err(error.into()),
            }
        }
        if Instant::now() >= deadline {
            return Err(failure);
        }
        sleep(POLL_INTERVAL).await;
    }
}
