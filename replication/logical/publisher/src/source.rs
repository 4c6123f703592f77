//! A shard's side of the collector: serves its change log, and deletes what the catalog shard has stored.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use cairn_sql_catalog::replication_slot::{PartialCopy, Point, Source};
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
}

/// Rows for the change log of the catalog shard.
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
        return Ok(Probe { newest: newest().0, has_rows: false });
    }
    core.shared_clock().observe(Timestamp(stored.at));
    reader::wait_until_complete(core, newest()).await?;
    let _trimming = sources.round.lock().await;
    retention::trim(core, stored).await?;
    let (engine, is_trimmed) = (log_engine(core)?, core.slots().log.get().trimmed.key() >= stored.key());
    let is_copied =
        off_core(core, move || Ok(Stream::open_after(&*engine, stored, Timestamp::MAX)?.is_empty())).await?;
    Ok(Probe { newest: newest().0, has_rows: !(is_trimmed && is_copied) })
}

async fn read(core: &Core, state: Source, upto: Timestamp) -> Result<Rows, SqlError> {
    // The DDL that makes this shard a source may still be on its way.
    let (has_log, engine) = (core.slots().sources.is_source.get(), log_engine(core)?);
    reader::wait_until_complete(core, upto).await?;
    match has_log {
        true => off_core(core, move || Rows::read(&*engine, state, upto)).await,
        false => Ok(Rows { rows: Vec::new(), state, is_done: true }),
    }
}
