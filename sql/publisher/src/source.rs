//! A shard's side of the collector: serves its change log, and deletes what the catalog shard has stored.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use cairn_sql_catalog::replication_slot::{LogExtent, PartialCopy, Point, Source};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::change_log::{PartKey, Summary};
use cairn_txn::{Engine, Timestamp};
use serde::{Deserialize, Serialize};

use crate::reader::{self, log_engine, off_core};
use crate::retention;
use crate::stream::Stream;

/// The size after which a reply ends.
const REPLY_BYTES: usize = 1 << 20;

/// The bits of a transaction's id that the key of its copy retains.
const TXN_BITS: u32 = 40;

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// Reports a point that the catalog shard has durably stored, and asks for a [`Probe`].
    Probe(Point),
    /// Asks for the next [`Rows`] up to a timestamp. The shard will commit nothing more at or below it.
    Read(Source, u64),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Probe {
    /// Includes every transaction on this shard that had been acknowledged.
    pub(crate) newest: u64,
    /// Whether the log has any rows.
    pub(crate) has_rows: bool,
    /// Set while a transaction is in doubt, to the size of the uncopied changes. `newest` may omit that transaction.
    #[serde(default)]
    pub(crate) held_bytes: Option<u64>,
}

/// Rows for the change log of the catalog shard. While a transaction is in doubt, there are none and more remain.
#[derive(Serialize, Deserialize)]
pub(crate) struct Rows {
    /// The fields of each key, and the value in Base64.
    rows: Vec<(u64, u64, u32, String)>,
    /// The state after these rows.
    pub(crate) state: Source,
    pub(crate) is_done: bool,
}

impl Rows {
    fn read(engine: &dyn Engine, mut state: Source, upto: Timestamp) -> Result<Self, SqlError> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        loop {
            let streams = Stream::open_after(engine, state.copied, upto)?;
            if streams.is_empty() {
                return Ok(Self { rows, state, is_done: true });
            }
            for mut stream in streams {
                (stream.loaded, stream.key.part) = (state.partial.bytes, state.partial.read);
                let (at, txn) = (stream.key.at.0, stream.key.txn);
                let copy = (1 << 63) | (u64::from(state.number) << TXN_BITS) | (txn % (1 << TXN_BITS));
                while let Some(mut row) = stream.next_row(engine)? {
                    let part = state.partial.written;
                    if bytes >= REPLY_BYTES {
                        return Ok(Self { rows, state, is_done: false });
                    } else if part == 0 {
                        row.splice(0..0, Summary { spill_space: None, ..stream.summary }.encode());
                    }
                    bytes += row.len();
                    rows.push((at, copy, part, BASE64_STANDARD.encode(row)));
                    state.partial = PartialCopy { bytes: stream.loaded, read: stream.key.part, written: part + 1 };
                }
                (state.copied, state.partial) = (Point { at, txn, lsn: 0 }, PartialCopy::default());
            }
        }
    }

    pub(crate) fn decode(&self) -> Result<Vec<(PartKey, Vec<u8>)>, SqlError> {
        let mut rows = Vec::new();
        for &(at, txn, part, ref row) in &self.rows {
            rows.push((
                PartKey { at: Timestamp(at), txn, part },
                BASE64_STANDARD.decode(row).map_err(invalid_message)?,
            ));
        }
        Ok(rows)
    }
}

pub(crate) fn invalid_message(cause: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, format!("invalid message about a shard's change log: {cause}"))
}

/// Answers a request of the collector.
#[inline(never)]
pub fn serve_changes<'a>(core: &'a Core, request: &'a str) -> BoxFuture<'a, Result<String, SqlError>> {
    Box::pin(async move {
        crate::slot::check_leader(core)?;
        let reply = match serde_json::from_str(request).map_err(invalid_message)? {
            Request::Probe(stored) => serde_json::to_string(&probe(core, stored).await?),
            Request::Read(state, upto) => serde_json::to_string(&read(core, state, Timestamp(upto)).await?),
        };
        reply.map_err(invalid_message)
    })
}

async fn probe(core: &Core, stored: Point) -> Result<Probe, SqlError> {
    let (sources, newest) = (&core.slots().sources, || core.with_shard(|shard| shard.newest()));
    if !sources.is_source.get() {
        return Ok(Probe { newest: newest().0, has_rows: false, held_bytes: None });
    }
    core.shared_clock().observe(Timestamp(stored.at));
    let is_complete = reader::is_complete_soon(core, newest()).await?;
    let _trimming = sources.round.lock().await;
    let trimmed = core.slots().log.get().trimmed;
    let outcome = retention::trim(core, stored).await;
    if !is_complete {
        // The transaction may still commit within the deleted range.
        core.slots().log.update(|log| LogExtent { trimmed, ..log });
        outcome?;
        return Ok(Probe { newest: newest().0, has_rows: true, held_bytes: Some(measure_after(core, stored).await?) });
    }
    outcome?;
    let (engine, is_trimmed) = (log_engine(core)?, core.slots().log.get().trimmed.key() >= stored.key());
    let is_copied =
        off_core(core, move || Ok(Stream::open_after(&*engine, stored, Timestamp::MAX)?.is_empty())).await?;
    Ok(Probe { newest: newest().0, has_rows: !(is_trimmed && is_copied), held_bytes: None })
}

/// Returns the size of the changes after a point, as far as they are known. Calls for one point continue each other.
async fn measure_after(core: &Core, from: Point) -> Result<u64, SqlError> {
    let (measured, deadline) = (&core.slots().sources.measured, core.instant() + retention::ROUND_TIME);
    let mut end = if measured.get().0 == from { measured.get().1 } else { Point { lsn: 0, ..from } };
    while core.instant() < deadline {
        let engine = log_engine(core)?;
        let streams = off_core(core, move || Stream::open_after(&*engine, end, Timestamp::MAX)).await?;
        let Some(last) = streams.last() else { break };
        end = Point::after(last.key.at, end.lsn + streams.iter().map(|stream| stream.summary.span()).sum::<u64>());
    }
    measured.set((from, end));
    Ok(end.lsn)
}

async fn read(core: &Core, state: Source, upto: Timestamp) -> Result<Rows, SqlError> {
    // The DDL that makes this shard a source may still be on its way.
    let (has_log, engine) = (core.slots().sources.is_source.get(), log_engine(core)?);
    let is_complete = reader::is_complete_soon(core, upto).await?;
    match has_log && is_complete {
        true => off_core(core, move || Rows::read(&*engine, state, upto)).await,
        false => Ok(Rows { rows: Vec::new(), state, is_done: is_complete }),
    }
}
