//! The way to whoever leads, from any instance.

use std::time::Duration;

use cairn_sql_wire::Line;
use tokio::time::{Instant, sleep};

use super::credentials::Credentials;
use super::greeting::{Answer, NoGreeting, Wish, dial};

/// How long anybody waits for a leader: longer than any election.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);
/// Pause before an instance is asked again who leads.
const LOOK: Duration = Duration::from_millis(100);
/// The longest way: a follower of a tier, its leader, a follower of the database, its leader.
const STEPS_MAX: usize = 4;
pub(crate) const NO_LEADER: &str = "no leader elected: a majority of voters must be running and connected";

/// Asks the cluster that `peer` belongs to, wherever its leader is.
pub(super) async fn ask(
    peer: &str,
    credentials: &Credentials,
    wish: impl Fn() -> Wish,
) -> Result<(Line, Answer), String> {
    ask_leader(peer, credentials, wish).await.map(|(_, line, answer)| (line, answer))
}

/// The same, with the leader's address. While `peer` answers, an election is waited for: until then it may name a leader that has died.
pub(super) async fn ask_leader(
    peer: &str,
    credentials: &Credentials,
    wish: impl Fn() -> Wish,
) -> Result<(String, Line, Answer), String> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (mut asked, mut trouble) = (peer.to_owned(), NO_LEADER.to_owned());
        for step in 0..STEPS_MAX {
            match dial(&asked, credentials, (None, 0), wish()).await {
                Ok((_, Answer::Elsewhere(Some(next)))) => asked = next,
                Ok((_, Answer::Elsewhere(None))) => break,
                Ok((line, answer)) => return Ok((asked, line, answer)),
                Err(NoGreeting::Lost(reason)) if step > 0 => {
                    trouble = reason;
                    break;
                }
                Err(error) => return Err(error.reason()),
            }
        }
        if Instant::now() >= deadline {
            return Err(trouble);
        }
        sleep(LOOK).await;
    }
}
