//! A cluster's log: records in memory, of which a crash leaves those that were written, and perhaps some more.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use cairn_base::Fate;
use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;
use cairn_sql_session::Core;
use cairn_txn::{CommitLog, CommitLogError, LogIndex};
use tokio::sync::Notify;

use crate::pipe::Delay;
use crate::time::Time;

/// What outlives a process.
#[derive(Debug, Default)]
pub struct Disk {
    records: RefCell<Vec<Rc<[u8]>>>,
    written: Cell<usize>,
}

impl Disk {
    /// All records, with their places.
    pub fn records(&self) -> Vec<(LogIndex, Rc<[u8]>)> {
        let places = (1..).map(LogIndex);
        places.zip(self.records.borrow().iter().cloned()).collect()
    }

    /// The process ends: the end of the log was written in part, or not at all where it stood still.
    fn cut(&self, stands: bool, rng: &mut SimRng) {
        let (mut records, written) = (self.records.borrow_mut(), self.written.get());
        let left = if stands { written } else { rng.between(written as u64, records.len() as u64) as usize };
        records.truncate(left);
        self.written.set(left);
    }
}

/// The log of one process.
#[derive(Clone, Debug)]
pub struct Log {
    disk: Rc<Disk>,
    kicked: Rc<Notify>,
    ended: Rc<Cell<bool>>,
    /// Nothing is written before this time; 0 once it writes again.
    stands_until: Rc<Cell<u64>>,
}

impl Log {
    /// Goes on where the last process ended.
    pub fn open(disk: Rc<Disk>) -> Self {
        Self { disk, kicked: Rc::default(), ended: Rc::default(), stands_until: Rc::default() }
    }

    /// Takes records and writes none until then, as a leader does that has lost its quorum.
    pub fn stand_until(&self, time: u64) {
        self.stands_until.set(time);
    }

    /// The process dies.
    pub fn end(&self, rng: &mut SimRng) {
        self.ended.set(true);
        self.disk.cut(self.stands_until.get() > 0, rng);
    }

    /// Writes what has gathered, again and again, and reports it.
    pub async fn drive(self, core: Rc<Core>, time: Time, delay: Delay, mut rng: SimRng) {
        loop {
            let upto = self.disk.records.borrow().len();
            if upto == self.disk.written.get() {
                self.kicked.notified().await;
                continue;
            }
            time.sleep(delay.draw(&mut rng)).await;
            while time.now() < self.stands_until.get() {
                time.until(self.stands_until.get()).await;
            }
            self.stands_until.set(0);
            self.disk.written.set(upto);
            core.with_shard(|shard| shard.durable(LogIndex(upto as u64)));
        }
    }
}

impl CommitLog for Log {
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError> {
        if self.ended.get() {
            return Err(CommitLogError::Failed { reason: "the process has ended".to_owned(), fate: Fate::Unknown });
        }
        let mut records = self.disk.records.borrow_mut();
        records.push(record.into());
        self.kicked.notify_one();
        Ok(LogIndex(records.len() as u64))
    }
}
