//! Readers that run concurrently with the writer.
//!
//! The history is generated in advance and applied to a model without garbage collection. A reader can then check each
//! result by timestamp alone, without a lock that would synchronize it with the writer.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use cairn_engine_api::{Direction, Engine, KeyRange, SpaceId, Timestamp};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::scene::{SPACE, batch, create, key, put, time};
use crate::EngineFactory;
use crate::failure::{Failure, Outcome, ensure};
use crate::model::Store;
use crate::ops::{Batch, Generator, Mix, Shape, Short};
use crate::world::{read_get, read_scan};

const READERS: u64 = 2;
const BATCHES: usize = 1200;
const KEYS: u64 = 50;

/// A pregenerated history and the progress of applying it.
struct Race {
    history: Vec<Batch>,
    model: Store,
    spaces: Vec<(SpaceId, Shape)>,
    /// The number of batches whose `apply` has returned.
    applied: AtomicUsize,
    /// The timestamp that each reader pins.
    pins: Mutex<Vec<Timestamp>>,
    over: AtomicBool,
}

impl Race {
    fn new(seed: u64) -> Outcome<Self> {
        let mut generator = Generator::new(seed, Mix { ddl_percent: 0, keys: KEYS, ..Mix::READS });
        let mut history = Vec::new();
        let crate::ops::Step::Apply(first) = generator.next() else {
            return Err(Failure::new("a history starts with a batch"));
        };
        history.push(first);
        history.extend((0..BATCHES).map(|_| generator.batch()));
        let mut model = Store::default();
        for batch in &history {
            model.apply(&batch.ops(), batch.stamp)?;
        }
        Ok(Self {
            history,
            model,
            spaces: generator.spaces().zip(Shape::ALL).collect(),
            applied: AtomicUsize::new(0),
            pins: Mutex::new(vec![Timestamp::MAX; READERS as usize]),
            over: AtomicBool::new(false),
        })
    }

    /// Returns the timestamp of the last batch whose `apply` has returned.
    fn now(&self) -> Timestamp {
        let applied = self.applied.load(Ordering::Acquire);
        self.history[applied.saturating_sub(1)].stamp.at
    }

    /// Pins the current timestamp for a reader and returns it.
    fn pin(&self, reader: u64) -> Timestamp {
        let mut pins = self.pins.lock().expect("no thread panics with this lock");
        let now = self.now();
        pins[reader as usize] = now;
        now
    }

    /// Returns the oldest timestamp that a reader may still read.
    fn watermark(&self) -> Timestamp {
        let pins = self.pins.lock().expect("no thread panics with this lock");
        pins.iter().copied().min().unwrap_or(Timestamp::MAX).min(self.now())
    }

    /// Waits until `condition` holds, or until another thread has ended the race.
    fn wait_until(&self, condition: impl Fn() -> bool) {
        while !condition() && !self.over.load(Ordering::Acquire) {
            std::thread::yield_now();
        }
    }

    fn readers_are_current(&self) -> bool {
        self.pins.lock().expect("no thread panics with this lock").iter().all(|pin| *pin == self.now())
    }

    /// Applies the history, with periodic garbage collection.
    fn write(&self, engine: &dyn Engine) -> Outcome {
        for (number, batch) in self.history.iter().enumerate().skip(1) {
            // On a busy machine the writer could otherwise finish before any reader runs.
            if number % 100 == 1 {
                self.wait_until(|| self.readers_are_current());
            }
            let mut stamp = batch.stamp;
            stamp.watermark = self.watermark();
            engine.apply(&batch.ops(), stamp)?;
            self.applied.store(number + 1, Ordering::Release);
            if number % 50 == 0 {
                engine.collect(self.watermark())?;
            }
        }
        Ok(())
    }

    /// Runs the writer against `READERS` copies of `read` until the writer is done.
    fn run(&self, factory: &dyn EngineFactory, seed: u64, read: Reader) -> Outcome {
        let engine = factory.open()?;
        self.history[0].apply_to(engine.as_ref())?;
        self.applied.store(1, Ordering::Release);
        std::thread::scope(|scope| {
            let engine = engine.as_ref();
            let readers: Vec<_> = (0..READERS)
                .map(|reader| {
                    scope.spawn(move || -> Outcome {
                        let _stop_others = StopOnDrop(&self.over);
                        let mut rng = StdRng::seed_from_u64(seed ^ reader << 32);
                        while !self.over.load(Ordering::Acquire) {
                            read(self, engine, reader, &mut rng)?;
                        }
                        read(self, engine, reader, &mut rng)
                    })
                })
                .collect();
            let stop_readers = StopOnDrop(&self.over);
            let written = self.write(engine);
            drop(stop_readers);
            let read = readers
                .into_iter()
                .map(|reader| reader.join().unwrap_or_else(|_| Err(Failure::new("a reader panicked"))));
            read.fold(written, |all, one| all.and(one))
        })
    }
}

/// Ends the race when dropped, even if its thread fails or panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// The body of a reader's loop.
type Reader = fn(&Race, &dyn Engine, u64, &mut StdRng) -> Outcome;

/// Readers pin a timestamp and repeat point reads and scans at it while the writer advances.
pub(super) fn readers_see_whole_snapshots(factory: &dyn EngineFactory, seed: u64) -> Outcome {
    Race::new(seed)?.run(factory, seed, |race, engine, reader, rng| {
        let at = race.pin(reader);
        for _ in 0..3 {
            let (space, shape) = race.spaces[rng.random_range(0..race.spaces.len())];
            for _ in 0..20 {
                let key = shape.key(rng.random_range(0..KEYS + 5));
                let found = read_get(engine, space, &key, at)?.flatten();
                let expected = race.model.get(space, &key, at)?;
                ensure!(
                    found.as_deref() == expected,
                    "{space:?} {:?} at {} raced to {:?} instead of {:?}",
                    Short(&key),
                    at.0,
                    found.as_deref().map(Short),
                    expected.map(Short)
                );
            }
            let (from, to) = (shape.key(rng.random_range(0..KEYS)), shape.key(rng.random_range(0..KEYS)));
            let range = KeyRange { start: std::ops::Bound::Included(&from), end: std::ops::Bound::Excluded(&to) };
            for range in [KeyRange::ALL, range] {
                check_range(race, engine, space, range, at)?;
            }
            race.wait_until(|| race.now() > at);
        }
        Ok(())
    })
}

fn check_range(race: &Race, engine: &dyn Engine, space: SpaceId, range: KeyRange<'_>, at: Timestamp) -> Outcome {
    let rows = race.model.range(space, range, at)?.map(|(key, value)| (key.to_vec(), value.to_vec()));
    let mut expected: Vec<_> = rows.collect();
    for direction in [Direction::Forward, Direction::Backward] {
        let found = read_scan(engine, space, range, at, direction, usize::MAX)?;
        ensure!(
            found.as_ref() == Some(&expected),
            "a {direction:?} scan of {space:?} at {} raced to {:?} rows instead of {}",
            at.0,
            found.map(|rows| rows.len()),
            expected.len()
        );
        expected.reverse();
    }
    Ok(())
}

/// A read at the maximum timestamp returns the last version applied before it began, or a newer written version.
pub(super) fn newest_read_is_current(factory: &dyn EngineFactory, seed: u64) -> Outcome {
    Race::new(seed)?.run(factory, seed, |race, engine, reader, rng| {
        race.pin(reader);
        let (space, shape) = race.spaces[rng.random_range(0..race.spaces.len())];
        let key = shape.key(rng.random_range(0..KEYS));
        let before = race.now();
        let found = read_get(engine, space, &key, Timestamp::MAX)?.flatten();
        // One batch may be partly applied when the read ends.
        let after = race.history[race.applied.load(Ordering::Acquire).min(race.history.len() - 1)].stamp.at;
        let versions = race.model.versions(space, &key)?;
        let newer = versions.iter().filter(|version| version.at > before && version.at <= after);
        let mut possible =
            newer.map(|version| version.value.as_deref()).chain([race.model.get(space, &key, before)?]);
        ensure!(
            possible.any(|value| value == found.as_deref()),
            "{space:?} {:?} between {} and {} was never {:?}",
            Short(&key),
            before.0,
            after.0,
            found.as_deref().map(Short)
        );
        Ok(())
    })
}

/// An open cursor does not block the writer, garbage collection, a checkpoint or another reader.
pub(super) fn cursor_does_not_block_the_writer(factory: &dyn EngineFactory, _seed: u64) -> Outcome {
    const PATIENCE: Duration = Duration::from_secs(30);
    let engine = factory.open()?;
    let mut changes = vec![create(SPACE)];
    changes.extend((0..300).map(|n| put(&key(n), b"old")));
    batch(1, changes).apply_to(engine.as_ref())?;
    let mut cursor = engine.scan(SPACE, KeyRange::ALL, time(1), Direction::Forward)?;
    cursor.next()?;
    let (done, is_done) = mpsc::channel();
    let writer = engine.clone();
    // Not a scoped thread: if it hangs, the case must still end.
    std::thread::spawn(move || {
        let work = || -> Outcome {
            for n in 2..20 {
                batch(n, [put(&key(n), b"new")]).apply_to(writer.as_ref())?;
            }
            writer.collect(time(1))?;
            writer.checkpoint(writer.persisted(), &|_| {})?;
            read_get(writer.as_ref(), SPACE, &key(3), time(19)).map(drop)
        };
        let outcome = work();
        drop(writer);
        // The receiver is gone if the case has timed out.
        let _ = done.send(outcome);
    });
    is_done.recv_timeout(PATIENCE).map_err(|_| Failure::new("an open cursor blocks another operation"))??;
    let mut left = 0;
    while let Some(entry) = cursor.next()? {
        ensure!(entry.value == b"old", "an open cursor sees later batches");
        left += 1;
    }
    ensure!(left == 299, "an open cursor has {left} rows left instead of 299");
    Ok(())
}
