//! WAL sender: streams committed Raft entries to an archiver.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use cairn_raft::HistoryEnd;
use cairn_sql_wire::TcpTransport;
use tokio::time::{Instant, sleep};

use crate::frames::{self, Kind};
use crate::replica::Replica;

/// Approximate size of the entries in one frame.
const PIECE_BYTES: usize = 1 << 20;
/// Interval of polling while nothing is committed.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval at which an idle WAL sender sends an empty frame, so that the archiver can detect a lost leader.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);

/// Sends all committed entries after `end`, including future ones, for as long as this instance leads.
pub(crate) async fn send(replica: &Rc<Replica>, mut end: HistoryEnd, stream: &mut TcpTransport) -> io::Result<()> {
    let mut last_sent = Instant::now();
    loop {
        let piece = match &*replica.group() {
            group if group.is_leader() => group.history_after(end, PIECE_BYTES),
            _ => return Ok(()),
        };
        let Some(piece) = piece else { return frames::write(stream, Kind::Gone, &[]).await };
        if piece.end == end && last_sent.elapsed() < KEEPALIVE_INTERVAL {
            sleep(POLL_INTERVAL).await;
            continue;
        }
        frames::write(stream, Kind::History, &piece.bytes).await?;
        (end, last_sent) = (piece.end, Instant::now());
    }
}
