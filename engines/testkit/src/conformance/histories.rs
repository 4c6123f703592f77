//! Random histories, compared with the model after each step.

use cairn_engine_api::Timestamp;

use crate::EngineFactory;
use crate::failure::Outcome;
use crate::ops::{Change, Generator, Mix, Step};
use crate::world::World;

const STEPS: usize = 800;

/// Checks point reads and scans at old and new timestamps, interleaved with writes.
pub(super) fn reads_equal_the_model(factory: &dyn EngineFactory, seed: u64) -> Outcome {
    history(factory, seed, Mix::READS)
}

/// Checks reads as above, with garbage collection.
pub(super) fn reads_while_collecting_equal_the_model(factory: &dyn EngineFactory, seed: u64) -> Outcome {
    history(factory, seed, Mix::COLLECTING)
}

/// Checks reads as above, with replayed batches, checkpoints, shutdowns and crashes.
pub(super) fn whole_life_equals_the_model(factory: &dyn EngineFactory, seed: u64) -> Outcome {
    history(factory, seed, Mix::LIFE)
}

/// Checks a whole life in which all rows are empty, as in an index. An engine may store such entries differently.
pub(super) fn index_entries_equal_the_model(factory: &dyn EngineFactory, seed: u64) -> Outcome {
    edited_history(factory, seed, Mix::LIFE, |change| {
        if let Change::Put { value, .. } = change {
            value.clear();
        }
    })
}

fn history(factory: &dyn EngineFactory, seed: u64, mix: Mix) -> Outcome {
    edited_history(factory, seed, mix, |_| {})
}

fn edited_history(factory: &dyn EngineFactory, seed: u64, mix: Mix, edit: fn(&mut Change)) -> Outcome {
    let mut generator = Generator::new(seed, mix);
    let mut world = World::new(factory)?;
    for number in 0..STEPS {
        let mut step = generator.next();
        if let Step::Apply(batch) = &mut step {
            batch.changes.iter_mut().for_each(edit);
        }
        world.run(&step).map_err(|failure| failure.during(format_args!("step {number}")))?;
    }
    world.check_all(Timestamp::MAX)
}

/// Writes a history, then reads all of it at the timestamp of every batch, just before it and just after it.
pub(super) fn every_snapshot_of_a_history(factory: &dyn EngineFactory, seed: u64) -> Outcome {
    let mut generator = Generator::new(seed, Mix { keys: 12, ..Mix::READS });
    let mut world = World::new(factory)?;
    world.run(&generator.next())?;
    for _ in 0..60 {
        world.run(&Step::Apply(generator.batch()))?;
    }
    let times: Vec<_> = world.log().iter().map(|batch| batch.stamp.at.0).collect();
    for time in times {
        for at in time - 1..=time + 1 {
            world.check_all(Timestamp(at))?;
        }
    }
    world.check_all(Timestamp::ZERO)
}
