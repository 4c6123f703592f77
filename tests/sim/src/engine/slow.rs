//! A stand-in for vinyl, with asynchronous apply, cache misses and backpressure. It stores its data in the test kit's
//! model engine.
//!
//! RocksDB starts threads and makes system calls, so it cannot run in the simulator. The layers above depend only on
//! its behaviour: batches wait for the applier while the overlay serves them, reads return `NotResident` until a reader
//! thread has fetched the data, and writers are throttled.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::EngineCode;
use cairn_base::seam::sim::SimRng;
use cairn_base::seam::{Disk, Rng};
use cairn_engine_api::{Admit, EngineError, SpaceId};
use cairn_engine_testkit::model::ModelEngine;
use cairn_engine_testkit::on_disk::{Habits, OnDisk, Touched};

use crate::chance::Chance;

/// The code of the slow engine in every [`SpaceId`].
pub const SLOW_CODE: EngineCode = EngineCode(2);

/// Number of reads that are guaranteed to hit the cache after a blocking read.
const WARM_READS: u32 = 4;

/// The engine's miss and throttling rates.
#[derive(Clone, Copy, Debug)]
pub struct SlowHabits {
    /// Percentage of reads of a cold space that miss the cache.
    pub misses_percent: u64,
    /// Percentage of admission requests that are throttled.
    pub later_percent: u64,
}

/// The slow engine.
pub type Slow = OnDisk<RandomBehavior>;

/// Opens the engine in `directory`.
pub fn open(disk: Arc<dyn Disk>, directory: &Path, habits: SlowHabits, seed: u64) -> Result<Slow, EngineError> {
    let mood = RandomState { rng: SimRng::new(seed), warm: BTreeMap::new() };
    Ok(OnDisk {
        data: ModelEngine::open_on(disk, directory)?,
        habits: RandomBehavior { habits, mood: Mutex::new(mood) },
    })
}

/// Draws cache misses and throttling at the configured rates.
#[derive(Debug)]
pub struct RandomBehavior {
    habits: SlowHabits,
    mood: Mutex<RandomState>,
}

#[derive(Debug)]
struct RandomState {
    rng: SimRng,
    /// Remaining guaranteed cache hits per space.
    warm: BTreeMap<SpaceId, u32>,
}

impl RandomBehavior {
    fn mood(&self) -> MutexGuard<'_, RandomState> {
        self.mood.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Habits for RandomBehavior {
    fn fetch(&self, space: SpaceId, touched: Touched<'_>) {
        if !matches!(touched, Touched::Row(_)) {
            self.mood().warm.insert(space, WARM_READS);
        }
    }

    fn is_resident(&self, space: SpaceId, touched: Touched<'_>) -> bool {
        if let Touched::Row(_) = touched {
            return true;
        }
        let mut mood = self.mood();
        let RandomState { rng, warm } = &mut *mood;
        let left = warm.entry(space).or_default();
        if *left > 0 {
            *left -= 1;
            return true;
        }
        !rng.percent(self.habits.misses_percent)
    }

    fn admit(&self, _bytes: u64) -> Admit {
        let mut mood = self.mood();
        if mood.rng.below(100) < self.habits.later_percent { Admit::Later } else { Admit::Yes }
    }
}
