//! Engines with slow apply, cache misses and memory limits.

use std::collections::HashSet;
use std::sync::Mutex;

use cairn_engine_api::*;
use cairn_engine_testkit::model::ModelEngine;
use cairn_engine_testkit::on_disk::{Habits, OnDisk, Touched};

/// A model engine that collects garbage as eagerly as the contract allows, optionally acting as a disk engine.
pub type DiskEngine = OnDisk<Eager>;

#[derive(Debug)]
pub struct Eager {
    on_disk: bool,
    /// The cached keys. A blocking read adds its keys. `None` means that all keys are cached.
    resident: Option<Mutex<HashSet<Vec<u8>>>>,
    pub admission: Mutex<Admit>,
    /// The admission requests received.
    pub asked: Mutex<Vec<u64>>,
    /// The GC watermark. Older versions may be missing.
    pub floor: Timestamp,
}

/// Creates an engine with a background applier.
pub fn on_disk(all_resident: bool) -> DiskEngine {
    let resident = (!all_resident).then(Mutex::default);
    let (admission, asked) = (Mutex::new(Admit::Yes), Mutex::default());
    OnDisk::in_memory(Eager { on_disk: true, resident, admission, asked, floor: Timestamp::ZERO })
}

/// Creates an in-memory engine that applies records on the core.
pub fn in_memory() -> DiskEngine {
    let mut engine = on_disk(true);
    engine.habits.on_disk = false;
    engine
}

impl Eager {
    /// Empties the cache, and returns the number of its keys.
    pub fn evict_all(&self) -> usize {
        self.resident.as_ref().map_or(0, |resident| std::mem::take(&mut *resident.lock().unwrap()).len())
    }
}

impl Habits for Eager {
    fn fetch(&self, _space: SpaceId, touched: Touched<'_>) {
        if let (Some(resident), Touched::Key(key) | Touched::Row(key)) = (&self.resident, touched) {
            resident.lock().unwrap().insert(key.to_vec());
        }
    }

    fn is_resident(&self, _space: SpaceId, touched: Touched<'_>) -> bool {
        match (&self.resident, touched) {
            (Some(resident), Touched::Key(key) | Touched::Row(key)) => resident.lock().unwrap().contains(key),
            (None, _) | (_, Touched::Range) => true,
        }
    }

    fn admit(&self, bytes: u64) -> Admit {
        self.asked.lock().unwrap().push(bytes);
        *self.admission.lock().unwrap()
    }

    fn applied(&self, data: &ModelEngine, stamp: Stamp) -> Result<(), EngineError> {
        data.collect(stamp.watermark).map(|_| ())
    }

    fn capabilities<'a>(&self, resident: &'a dyn ResidentRead, admission: &'a dyn Admission) -> Capabilities<'a> {
        match self.on_disk {
            true => Capabilities {
                resident: Some(resident),
                admission: Some(admission),
                slow_apply: true,
                floor: self.floor,
            },
            false => Capabilities::default(),
        }
    }
}
