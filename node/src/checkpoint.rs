//! Checkpoints. They are written on a background thread, and the WAL is truncated only after all engines have
//! succeeded.

use std::rc::Rc;
use std::time::Duration;

use cairn_cluster::os::lower_thread_priority;
use cairn_sql_analytics::start_detached;
use cairn_storage::{Checkpoint, Log, Registered};
use tokio::sync::oneshot;

use crate::Error;
use crate::applier::Appliers;
use crate::maintenance::{ShardOwner, with_shard};

/// How long a checkpoint waits for deferred records. If their engine is stalled, it covers the records before them.
const DEFERRED_WAIT: Duration = Duration::from_secs(2);

/// Checkpoints every engine and truncates the WAL. The core continues to serve clients meanwhile.
pub(crate) async fn run(
    owner: &dyn ShardOwner,
    appliers: &Appliers,
    log: Log,
    engines: Rc<Vec<Registered>>,
) -> Result<(), Error> {
    let began = std::time::Instant::now();
    // Engines receive only synced commits, so a sync lets the checkpoint cover as much as possible.
    owner.sync().await?;
    if let Some(index) = appliers.newest_deferred() {
        let since = std::time::Instant::now();
        while with_shard(owner, |shard| shard.is_applied(index)) == Some(false) && since.elapsed() < DEFERRED_WAIT {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    let checkpoint = with_shard(owner, |shard| Checkpoint::begin(&log, shard, &engines));
    let checkpoint = checkpoint.ok_or(cairn_cluster::Error::RoleChanged)?;
    let (sender, receiver) = oneshot::channel();
    let work = move || {
        lower_thread_priority();
        let progress = |engine: &'static str, rows: u64| tracing::debug!(engine, rows, "checkpoint in progress");
        // The checkpoint is valid even if the caller has been cancelled.
        let _ = sender.send(checkpoint.write(&progress));
    };
    start_detached(std::thread::Builder::new().name("checkpoint".to_owned()), work)
        .map_err(|error| Error::io("cannot start the checkpoint thread", error))?;
    let written = receiver.await.map_err(|_| Error::ThreadExited("checkpoint"))?;
    let (covered, bytes) = written.covered()?;
    let segments = owner.release(covered).await?;
    log.checkpointed(bytes);
    tracing::info!(
        index = covered.0,
        segments_released = segments,
        seconds = began.elapsed().as_secs_f64(),
        "checkpoint written"
    );
    Ok(())
}
