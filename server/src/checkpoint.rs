//! Checkpoints on a thread of their own.

use std::rc::Rc;

use cairn_sql_analytics::start_detached;
use cairn_storage::{Checkpoint, Log, Registered};
use tokio::sync::oneshot;

use crate::process;
use crate::upkeep::{Seat, ask};

/// One checkpoint of every engine; then the log is truncated. The core goes on meanwhile.
pub(crate) async fn run(seat: &dyn Seat, log: Log, engines: Rc<Vec<Registered>>) -> Result<(), String> {
    let began = std::time::Instant::now();
    // Engines are given only what is synced: let them have, and keep, as much as there is.
    seat.settle().await?;
    let checkpoint = ask(seat, |shard| Checkpoint::begin(&log, shard, &engines));
    let checkpoint = checkpoint.ok_or("the shard is changing its role")?;
    let (sender, receiver) = oneshot::channel();
    let work = move || {
        process::step_back();
        let progress = |engine: &'static str, rows: u64| tracing::debug!(engine, rows, "checkpoint in progress");
        // The caller may have gone; the checkpoint counts all the same.
        let _ = sender.send(checkpoint.write(&progress));
    };
    start_detached(std::thread::Builder::new().name("checkpoint".to_owned()), work)
        .map_err(|error| format!("cannot start the checkpoint thread: {error}"))?;
    let written = receiver.await.map_err(|_| "the checkpoint thread ended".to_owned())?;
    let (covered, bytes) = written.covered().map_err(|error| error.to_string())?;
    let segments = seat.release(covered).await?;
    log.checkpointed(bytes);
    tracing::info!(
        index = covered.0,
        segments_released = segments,
        seconds = began.elapsed().as_secs_f64(),
        "checkpoint written"
    );
    Ok(())
}
