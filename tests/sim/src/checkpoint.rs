//! A checkpoint in the server's three stages: started on the core, written on a separate thread, and completed on the
//! core.

use cairn_storage::{Checkpoint, Log, Written};

use crate::stepped_thread::SteppedThread;
use crate::world::World;

/// A running checkpoint.
#[derive(Debug)]
pub struct RunningCheckpoint(SteppedThread<Written>);

impl RunningCheckpoint {
    /// Starts a checkpoint.
    pub fn begin(world: &World) -> Self {
        let (log, engines) = {
            let node = world.node.borrow();
            let node = node.as_ref().expect("a node runs between steps");
            (node.log.clone(), node.engines.clone())
        };
        let checkpoint = world.with_shard(|shard| Checkpoint::begin(&log, shard, &engines));
        world.trace(format_args!("checkpoint begins"));
        Self(SteppedThread::new(move || checkpoint.write(&|_, _| {})))
    }

    /// Runs one step. Returns `None` once the checkpoint has finished.
    pub fn step(mut self, world: &World) -> Option<Self> {
        match self.0.resume() {
            Some(written) => {
                end(world, written);
                None
            }
            None => Some(self),
        }
    }

    /// Runs the thread to completion after its node has crashed.
    pub fn abandon(self) {
        // The node is down, so the result is irrelevant.
        let _ = self.0.finish();
    }
}

fn end(world: &World, written: Written) {
    let log: Log = world.node.borrow().as_ref().expect("a node runs between steps").log.clone();
    match written.end(&log) {
        Ok(done) => {
            world.trace(format_args!("checkpoint covers {}, {} segments go", done.covered.0, done.segments));
            world.oracle.borrow_mut().truncated(done.covered);
        }
        Err(error) => world.trace(format_args!("checkpoint failed: {error}")),
    }
}
