//! Background sampling. Each core has a queue of tables, which one pool thread works through.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_sql_analytics::Analytics;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_short::SampleSlot;
use cairn_sql_types::guard;
use cairn_txn::Engines;

/// A table to sample.
pub(super) struct SampleJob {
    pub(super) table: Arc<Table>,
    pub(super) catalog: Arc<Catalog>,
    pub(super) engines: Engines,
    pub(super) slot: Arc<SampleSlot>,
    /// The table's running count of changed rows.
    pub(super) changes: u64,
}

/// A core's queue. Dropping it stops the thread, which has then released the engines.
#[derive(Default)]
pub(super) struct Sampler(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// The waiting jobs, each with the version of its slot. `None` if no thread has been started for them.
    queue: Mutex<Option<VecDeque<(SampleJob, u64)>>>,
    /// Locked while the thread has a job.
    running: Mutex<()>,
    is_stopped: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SampleJob {
    pub(super) fn run(&self, is_wanted: &dyn Fn() -> bool) {
        self.slot.refresh(&self.table, &self.catalog, &self.engines, self.changes, is_wanted);
    }
}

impl Sampler {
    /// Queues a job, unless its table is already waiting.
    pub(super) fn submit(&self, job: SampleJob, pool: &Analytics) {
        let (mut queue, version) = (lock(&self.0.queue), job.slot.version());
        let (is_idle, jobs) = (queue.is_none(), queue.get_or_insert_default());
        if !jobs.iter().any(|(waiting, _)| Arc::ptr_eq(&waiting.slot, &job.slot)) {
            jobs.push_back((job, version));
        }
        drop(queue);
        let shared = self.0.clone();
        if is_idle && pool.spawn(move || shared.work()).is_err() {
            *lock(&self.0.queue) = None;
        }
    }
}

impl Shared {
    fn work(&self) {
        let _running = lock(&self.running);
        while let Some((job, version)) = self.next_job() {
            // ANALYZE or another core may deliver the sample first.
            let is_wanted = || !self.is_stopped.load(Ordering::Relaxed) && job.slot.version() == version;
            let sampled = guard::run(guard::Limits::default, || {
                job.run(&is_wanted);
                Ok(())
            });
            if let Err(error) = sampled {
                tracing::warn!("could not sample table \"{}\": {error}", job.table.name);
            }
        }
    }

    fn next_job(&self) -> Option<(SampleJob, u64)> {
        let mut queue = lock(&self.queue);
        queue.take_if(|jobs| jobs.is_empty());
        queue.as_mut()?.pop_front()
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Ordering::Relaxed);
        *lock(&self.0.queue) = None;
        drop(lock(&self.0.running));
    }
}
