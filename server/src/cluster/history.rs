//! What is committed, for archives, as it comes.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use cairn_raft::HistoryEnd;
use cairn_sql_wire::Line;
use tokio::time::{Instant, sleep};

use super::frames::{self, Kind};
use super::replica::Replica;

/// About as much in one frame.
const PIECE_BYTES: usize = 1 << 20;
/// Pause between two looks at a history that does not grow.
const LOOK: Duration = Duration::from_millis(20);
/// Longest silence: the other side must know that somebody is there.
pub(super) const BEAT: Duration = Duration::from_secs(1);

/// Sends everything behind `end`, and what follows, as long as this instance leads.
pub(super) async fn send(replica: &Rc<Replica>, mut end: HistoryEnd, stream: &mut Line) -> io::Result<()> {
    let mut spoke = Instant::now();
    loop {
        let piece = match &*replica.group() {
            group if group.is_leader() => group.history_behind(end, PIECE_BYTES),
            _ => return Ok(()),
        };
        let Some(piece) = piece else { return frames::write(stream, Kind::Gone, &[]).await };
        if piece.end == end && spoke.elapsed() < BEAT {
            sleep(LOOK).await;
            continue;
        }
        frames::write(stream, Kind::History, &piece.bytes).await?;
        (end, spoke) = (piece.end, Instant::now());
    }
}
