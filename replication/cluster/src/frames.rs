//! Message framing between instances. It uses the checksummed frame format of Cairn's files.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use cairn_base::frame::{self, FRAME_HEADER_BYTES, FrameSeed};
use cairn_base::limits::{GIB, MIB};
use cairn_sql_wire::TcpTransport;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// With this seed, frames of another protocol or protocol version fail their checksum.
const SEED: FrameSeed = FrameSeed(0xCA1B_0001);
/// Maximum size of a frame: the largest commit record and some overhead.
const FRAME_BYTES_MAX: usize = GIB + MIB;
/// Maximum size of a frame before the peer has authenticated.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = MIB;
/// The buffer grows in steps of this size, because the length in the header is not trusted.
const STEP_BYTES: usize = 4 * MIB;
/// Time limit for each step of reading a frame's payload.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The type of a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The listener's random challenge.
    Challenge = 1,
    /// The connecting side's identity, proof and request (JSON).
    Hello = 2,
    /// The listener's answer and proof (JSON).
    Answer = 3,
    /// Raft messages.
    Messages = 4,
    /// The first index in the leader's log. A receiver that is further behind needs a snapshot.
    Behind = 5,
    /// The start of a snapshot: its timestamp and Raft state.
    Base = 6,
    /// A batch of a snapshot's rows, or a follower's load report (JSON).
    Rows = 7,
    /// The end of a snapshot.
    End = 8,
    /// Committed entries, for an archiver. In a snapshot, the commits since the history horizon.
    History = 9,
    /// The leader's log no longer contains the entries that the archiver asked for.
    Gone = 10,
    /// A [`BackupPointReport`](crate::backup_points::BackupPointReport) (JSON).
    BackupPoint = 11,
    /// For an arbiter: the index up to which all replicas have the log.
    Shared = 12,
}

/// Reads a frame of at most `bytes_max`. Waits without limit for its header.
pub(crate) async fn read_up_to(stream: &mut TcpTransport, bytes_max: usize) -> io::Result<(u8, Bytes)> {
    let mut bytes = vec![0; FRAME_HEADER_BYTES];
    stream.read_exact(&mut bytes).await?;
    let header = frame::decode_header(SEED, &bytes).map_err(invalid_data)?;
    let length = header.payload_bytes as usize;
    if length > bytes_max {
        return Err(invalid_data(format!("frame of {length} bytes exceeds the limit of {bytes_max} bytes")));
    }
    let whole = FRAME_HEADER_BYTES + length;
    while bytes.len() < whole {
        let (from, upto) = (bytes.len(), whole.min(bytes.len() + STEP_BYTES));
        bytes.resize(upto, 0);
        let read = tokio::time::timeout(STALL_TIMEOUT, stream.read_exact(&mut bytes[from..upto]));
        read.await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    }
    frame::decode(SEED, &bytes).map_err(invalid_data)?;
    Ok((header.kind, Bytes::from(bytes).slice(FRAME_HEADER_BYTES..)))
}

/// Reads a frame.
pub async fn read(stream: &mut TcpTransport) -> io::Result<(u8, Bytes)> {
    read_up_to(stream, FRAME_BYTES_MAX).await
}

/// Writes a frame.
pub(crate) async fn write(stream: &mut (impl AsyncWrite + Unpin), kind: Kind, payload: &[u8]) -> io::Result<()> {
    let mut bytes = Vec::with_capacity(FRAME_HEADER_BYTES + payload.len());
    frame::encode(SEED, kind as u8, &[payload], &mut bytes);
    stream.write_all(&bytes).await?;
    // TLS buffers writes.
    stream.flush().await
}

fn invalid_data(reason: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}
