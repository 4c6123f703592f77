//! A write-ahead log, in memory. A crash keeps the durable records and a random prefix of the others.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use cairn_base::CommitOutcome;
use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;
use cairn_txn::{CommitLog, CommitLogError, LogIndex};
use tokio::sync::Notify;

use crate::pipe::Delay;
use crate::server::Environment;
use crate::time::Time;

/// The records that survive a process.
#[derive(Debug, Default)]
pub struct Disk {
    records: RefCell<Vec<Rc<[u8]>>>,
    written: Cell<usize>,
}

impl Disk {
    /// Creates a disk with one durable record.
    pub fn with_record(record: &[u8]) -> Self {
        Self { records: RefCell::new(vec![record.into()]), written: Cell::new(1) }
    }

    /// Returns a disk with the records up to `last`.
    pub fn copy_up_to(&self, last: LogIndex) -> Self {
        let records = self.records.borrow()[..last.0 as usize].to_vec();
        Self { written: Cell::new(records.len()), records: RefCell::new(records) }
    }

    /// Returns the number of records.
    pub fn count(&self) -> usize {
        self.records.borrow().len()
    }

    /// Simulates a crash. Keeps a random prefix of the unwritten records, or none if the log was stalled.
    fn cut(&self, stalled: bool, rng: &mut SimRng) {
        let (mut records, written) = (self.records.borrow_mut(), self.written.get());
        let left = if stalled { written } else { rng.between(written as u64, records.len() as u64) as usize };
        records.truncate(left);
        self.written.set(left);
    }
}

/// The log of one shard, for the lifetime of a process.
#[derive(Clone, Debug)]
pub struct Log {
    disk: Rc<Disk>,
    kicked: Rc<Notify>,
    ended: Rc<Cell<bool>>,
    /// Nothing is written before this time. 0 if the log is not stalled.
    stalled_until: Rc<Cell<u64>>,
}

impl Log {
    /// Opens the log that the previous process left.
    pub fn open(disk: Rc<Disk>) -> Self {
        Self { disk, kicked: Rc::default(), ended: Rc::default(), stalled_until: Rc::default() }
    }

    /// Returns all records with their log indexes.
    pub fn records(&self) -> Vec<(LogIndex, Rc<[u8]>)> {
        (1..).map(LogIndex).zip(self.disk.records.borrow().iter().cloned()).collect()
    }

    /// Accepts records but writes none until `time`.
    pub fn stall_until(&self, time: u64) {
        self.stalled_until.set(time);
    }

    /// Simulates a crash of the process.
    pub fn end(&self, rng: &mut SimRng) {
        self.ended.set(true);
        self.disk.cut(self.stalled_until.get() > 0, rng);
    }

    /// Spawns a task that writes the pending records in groups, and calls `durable` after each group.
    pub fn spawn_writer(&self, environment: &Environment, durable: impl Fn(LogIndex) + 'static) {
        let (world, rng) = (&environment.world, SimRng::new(environment.seed()));
        tokio::task::spawn_local(self.clone().write(world.time.clone(), world.swarm.writes, rng, durable));
    }

    async fn write(self, time: Time, delay: Delay, mut rng: SimRng, durable: impl Fn(LogIndex)) {
        loop {
            let upto = self.disk.records.borrow().len();
            if upto == self.disk.written.get() {
                self.kicked.notified().await;
                continue;
            }
            time.sleep(delay.draw(&mut rng)).await;
            while time.now() < self.stalled_until.get() {
                time.until(self.stalled_until.get()).await;
            }
            self.stalled_until.set(0);
            self.disk.written.set(upto);
            durable(LogIndex(upto as u64));
        }
    }
}

impl CommitLog for Log {
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError> {
        if self.ended.get() {
            return Err(CommitLogError::Failed {
                reason: "the process has ended".to_owned(),
                fate: CommitOutcome::Unknown,
            });
        }
        let mut records = self.disk.records.borrow_mut();
        records.push(record.into());
        self.kicked.notify_one();
        Ok(LogIndex(records.len() as u64))
    }
}

/// The log of a reader core, which must never commit.
#[derive(Debug)]
pub struct NoLog;

impl CommitLog for NoLog {
    fn submit(&mut self, _: &[u8]) -> Result<LogIndex, CommitLogError> {
        panic!("a reader core has submitted a commit record")
    }
}
