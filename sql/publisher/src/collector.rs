//! Copies the change logs of the shards into that of the catalog shard, under their commit timestamps. Slots and readers
//! then need only one log, and a slow consumer retains nothing on the shards.
//!
//! ```text
//!   one round:  probe all sources | choose a time above their commits | copy each up to it | move the anchor there
//! ```
//! Readers stop at the anchor. A source that does not answer therefore pauses all slots, and is never skipped.
//!
//! An in-doubt transaction pauses them too. The round then repeats its steps instead of waiting in one, so that the
//! sources' logs are still measured for `max_slot_wal_keep_size`, and trimmed once no slot needs them.

use std::rc::Rc;

use cairn_sql_catalog::CatalogError;
use cairn_sql_catalog::replication_slot::{LogExtent, PartialCopy, Point, Source};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::slots::{self, sources};
use cairn_sql_exec::failure::catalog_error;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_types::SqlError;
use cairn_txn::{LogIndex, Parts, Timestamp, TxnError};
use futures::future::join_all;
use serde::de::DeserializeOwned;

use crate::reader::{self, POLL_INTERVAL};
use crate::source::{Probe, Request, Rows, invalid_message};

/// Returns once the log has the changes of all commits that were acknowledged before this call.
#[inline(never)]
pub fn collect_changes(core: &Rc<Core>) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(collect_through(core, Timestamp::ZERO))
}

/// Like [`collect_changes`], and also completes the log up to `at`.
pub(crate) async fn collect_through(core: &Rc<Core>, at: Timestamp) -> Result<(), SqlError> {
    if !core.slots().sources.exist() {
        return Ok(());
    }
    let (core, begun) = (core.clone(), core.slots().sources.rounds.get());
    // In a task of its own, a round does not depend on a caller that stalls or is cancelled.
    let task = tokio::task::spawn_local(async move {
        let sources = &core.slots().sources;
        let mut error = sources.round.lock().await;
        if sources.exist() && (sources.rounds.get() == begun || at > Timestamp::ZERO) {
            sources.rounds.update(|rounds| rounds + 1);
            *error = Box::pin(round(&core, at)).await.err();
        }
        error.clone().map_or(Ok(()), Err)
    });
    task.await.map_err(|error| SqlError::internal(format!("collecting changes failed: {error}")))?
}

async fn round(core: &Rc<Core>, at: Timestamp) -> Result<(), SqlError> {
    while !attempt(core, at).await? {}
    Ok(())
}

/// Returns `false` if an in-doubt transaction keeps the log from being complete.
async fn attempt(core: &Rc<Core>, at: Timestamp) -> Result<bool, SqlError> {
    let sources = &core.slots().sources;
    let stored = sources.all.borrow().clone();
    slots::save(core)?;
    let mut is_complete = reader::is_complete_soon(core, core.with_shard(|shard| shard.newest())).await?;
    let probes = join_all(stored.iter().map(|(name, own)| ask::<Probe>(core, name, Request::Probe(own.copied)))).await;
    sources.held_bytes.set(probes.iter().flatten().filter_map(|probe| probe.held_bytes).sum());
    let (anchor, has_slots) = (core.slots().log.get().anchor, core.slots().oldest_restart().is_some());
    let mut is_due = at.0 > anchor.at || core.slots().end_of_changes(LogIndex::MAX) != anchor.lsn;
    for (name, probe) in stored.keys().zip(&probes) {
        let (newest, has_rows) = probe.as_ref().map_or((0, has_slots), |probe| (probe.newest, probe.has_rows));
        core.shared_clock().observe(at.max(Timestamp(newest)));
        is_due |= has_rows;
        if !has_rows && sources.leaving.borrow().get(name).is_some_and(|since| *since < sources.rounds.get()) {
            sources.leaving.borrow_mut().remove(name);
            sources.all.borrow_mut().remove(name);
        }
    }
    if !is_due {
        return Ok(is_complete);
    }
    let upto = core.with_shard(|shard| Parts::clock(shard).now());
    if has_slots {
        // The others are copied even if one is not ready, so that `max_slot_wal_keep_size` limits their logs too.
        let ready: Vec<_> = probes.into_iter().map(|probe| probe.map(|probe| probe.held_bytes.is_none())).collect();
        let mut all = sources.all.borrow().clone();
        all.retain(|name, _| stored.keys().zip(&ready).all(|(probed, own)| probed != name || matches!(own, Ok(true))));
        let copies = join_all(all.iter().map(|(name, state)| copy(core, name, *state, upto))).await;
        for outcome in ready.into_iter().chain(copies) {
            is_complete &= outcome?;
        }
    } else {
        // A later slot starts above this time.
        for state in sources.all.borrow_mut().values_mut() {
            (state.copied, state.partial) = (Point::after(upto, 0), PartialCopy::default());
        }
    }
    if !is_complete || !reader::is_complete_soon(core, upto).await? {
        return Ok(false);
    }
    move_anchor(core, upto).await.map(|()| true)
}

async fn ask<T: DeserializeOwned>(core: &Rc<Core>, name: &str, request: Request) -> Result<T, SqlError> {
    let reply = sources::ask(core, name, serde_json::to_string(&request).map_err(invalid_message)?).await?;
    serde_json::from_str(&reply).map_err(invalid_message)
}

/// Returns `false` if the source has a transaction in doubt.
async fn copy(core: &Rc<Core>, name: &str, mut state: Source, upto: Timestamp) -> Result<bool, SqlError> {
    loop {
        let reply: Rows = ask(core, name, Request::Read(state, upto.0)).await?;
        let rows = reply.decode()?;
        state = reply.state;
        while let Err(error) = sources::store(core, name, state, &rows) {
            match error {
                CatalogError::Txn(TxnError::EngineBusy(_)) if !core.has_failed() => core.sleep(POLL_INTERVAL).await,
                error => return Err(catalog_error(error)),
            }
        }
        if reply.is_done || rows.is_empty() {
            return Ok(reply.is_done);
        }
        slots::wait_until_applied(core).await?;
    }
}

async fn move_anchor(core: &Core, upto: Timestamp) -> Result<(), SqlError> {
    let log = &core.slots().log;
    while log.get().anchor.at < upto.0 {
        let before = log.get().anchor;
        let anchor = Point::after(upto, reader::skip(core, before, upto, u64::MAX).await?.lsn);
        // The first slot shifts the positions.
        log.update(|log| if log.anchor == before { LogExtent { anchor, ..log } } else { log });
    }
    Ok(())
}
