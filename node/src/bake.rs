//! Writes the spaces of an idle node as a baked file.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use cairn_baked::Writer;
use cairn_engine_api::{EngineError, SpaceId, Timestamp};
use cairn_sql_session::Core;
use cairn_sql_session::baked_rows::BakedRows;
use cairn_sql_types::row::RowLayout;
use cairn_txn::{Engines, Shard};

use crate::{Error, Handle};

/// The number of entries between two progress reports.
const PROGRESS_EVERY: u64 = 4096;

/// The spaces of a node, and the timestamp up to which its engines have all commits.
struct Contents {
    spaces: BTreeMap<SpaceId, Option<Arc<RowLayout>>>,
    engines: Engines,
    at: Timestamp,
}

impl Contents {
    /// Waits until the engines have applied every commit.
    async fn of(core: &Core) -> Self {
        let is_applied = |shard: &mut Shard| {
            shard.durable_point().index >= shard.newest_index() && shard.is_applied(shard.newest_index())
        };
        while !core.with_shard(is_applied) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let (engines, at) = core.with_shard(|shard| (shard.engines().clone(), shard.newest()));
        Self { spaces: core.spaces(), engines, at }
    }
}

impl Handle {
    /// Writes everything that a standalone node stores, including its roles, as a baked file. `progress` receives the
    /// number of rows and index entries written, and their total.
    ///
    /// The call blocks. It takes no snapshot, so no session may write until it returns.
    pub fn write_baked(&self, output: &mut dyn Write, progress: &dyn Fn(u64, u64)) -> Result<(), Error> {
        let (sender, receiver) = std::sync::mpsc::channel();
        self.spawn(move |clients| async move {
            let contents = match clients.local_core() {
                Some(core) => Ok(Contents::of(core).await),
                None => Err(Error::Config("a cluster member can only be baked through a dump".to_owned())),
            };
            // The caller holds the receiver until this message arrives.
            let _ = sender.send(contents);
        })?;
        let Contents { spaces, engines, at } = receiver.recv().map_err(|_| Error::Stopped)??;
        let engine = |space: SpaceId| engines.get(space.engine()).ok_or(EngineError::NoSuchSpace(space));
        let rows = |space: &SpaceId| engine(*space).map_or(0, |engine| engine.stats(Some(*space)).rows);
        let (total, mut done) = (spaces.keys().map(rows).sum::<u64>(), 0_u64);
        let mut count = || {
            done += 1;
            if done.is_multiple_of(PROGRESS_EVERY) {
                progress(done, total.max(done));
            }
        };
        let mut writer = Writer::new(output)?;
        for (space, layout) in spaces {
            let mut entries = BakedRows::open(&**engine(space)?, (space, layout.as_deref()), at)?;
            writer.add_space(space, entries.widths().as_deref(), &mut entries, &mut count)?;
        }
        writer.finish()?;
        Ok(())
    }
}
