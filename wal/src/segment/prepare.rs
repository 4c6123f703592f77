//! Preallocation and deletion of segments, off the commit path.

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use cairn_base::seam::{Disk, DiskFile, OpenMode};

use super::{SegmentNumber, segment_name};
use crate::Failure;

/// The file name of a segment during preallocation. Recovery deletes this file.
pub(crate) const TEMPORARY_NAME: &str = "prepare.tmp";

/// A new segment is zero-filled and synced in steps of this size, because commits queue behind each sync.
const STEP_BYTES: u64 = 1 << 20;
/// The pause after each step, which leaves the device to commits.
const STEP_PAUSE: Duration = Duration::from_millis(5);
/// The largest last step. A small segment needs no pause.
const LAST_STEP_BYTES: u64 = 8 << 20;

/// A file that is ready to become a segment: its space is allocated and its name is durable, but it has no header yet.
#[derive(Debug)]
pub(crate) struct PreparedSegment {
    pub(crate) number: SegmentNumber,
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) capacity: u64,
    pub(crate) recycled: bool,
}

/// A request to the segment worker.
#[derive(Debug)]
enum Job {
    Prepare(SegmentNumber),
    Retire(Vec<SegmentNumber>),
}

/// A response from the segment worker.
#[derive(Debug)]
enum Done {
    Prepared(io::Result<PreparedSegment>),
    RetireFailed,
}

/// Prepares the next segment in advance and retires old ones. Uses its own thread, except in simulations.
#[derive(Debug)]
pub(crate) struct Preparer {
    place: Place,
    ready: Option<io::Result<PreparedSegment>>,
    /// Set if the last attempt found the disk full and the next one has not completed.
    full: Option<Arc<Failure>>,
    /// Whether the worker may pause, because the requested segment is not needed soon.
    may_pause: Arc<AtomicBool>,
    pub(crate) retire_failures: u64,
}

#[derive(Debug)]
enum Place {
    Here(Workshop),
    Thread { jobs: Option<Sender<Job>>, done: Receiver<Done>, handle: Option<JoinHandle<()>> },
}

impl Preparer {
    /// Creates a preparer for the log in `dir`, with its own thread if `background` is set.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        segment_bytes: u64,
        spares_max: usize,
        background: bool,
    ) -> io::Result<Self> {
        let may_pause = Arc::new(AtomicBool::new(false));
        let workshop =
            Workshop { disk, dir, segment_bytes, spares_max, spares: VecDeque::new(), may_pause: may_pause.clone() };
        let place = if background { Self::thread(workshop)? } else { Place::Here(workshop) };
        Ok(Self { place, ready: None, full: None, may_pause, retire_failures: 0 })
    }

    fn thread(mut workshop: Workshop) -> io::Result<Place> {
        let (jobs, inbox) = channel();
        let (outbox, done) = channel();
        let handle = std::thread::Builder::new().name("log-segments".to_owned()).spawn(move || {
            for job in inbox {
                if let Some(answer) = workshop.run(job)
                    && outbox.send(answer).is_err()
                {
                    return;
                }
            }
        })?;
        Ok(Place::Thread { jobs: Some(jobs), done, handle: Some(handle) })
    }

    /// Requests segment `number`. Call [`Self::take`] before the next request.
    pub(crate) fn request(&mut self, number: SegmentNumber) {
        self.may_pause.store(matches!(self.place, Place::Thread { .. }) && self.full.is_none(), Ordering::Relaxed);
        self.send(Job::Prepare(number));
    }

    /// Makes the worker finish the requested segment without further pauses.
    pub(crate) fn expedite(&self) {
        self.may_pause.store(false, Ordering::Relaxed);
    }

    /// Deletes or recycles segments whose records are no longer needed.
    pub(crate) fn retire(&mut self, numbers: Vec<SegmentNumber>) {
        self.send(Job::Retire(numbers));
    }

    /// Returns whether the requested segment is ready or has failed.
    pub(crate) fn is_ready(&mut self) -> bool {
        while let (None, Place::Thread { done, .. }) = (&self.ready, &self.place) {
            match done.try_recv() {
                Ok(answer) => self.receive(answer),
                Err(TryRecvError::Empty | TryRecvError::Disconnected) => return false,
            }
        }
        self.ready.is_some()
    }

    /// Returns whether the requested segment is ready.
    pub(crate) fn has_segment(&mut self) -> bool {
        self.is_ready() && matches!(self.ready, Some(Ok(_)))
    }

    /// Fails if the disk was too full for segment `number`. Each such call starts another attempt in the background.
    pub(crate) fn check_space(&mut self, number: SegmentNumber) -> Result<(), Arc<Failure>> {
        if self.is_ready() && self.full.is_some() {
            self.ready = None;
            self.request(number);
            self.is_ready();
        }
        self.full.clone().map_or(Ok(()), Err)
    }

    /// Waits for the requested segment and returns it.
    pub(crate) fn take(&mut self) -> io::Result<PreparedSegment> {
        self.expedite();
        loop {
            if let Some(ready) = self.ready.take() {
                return ready;
            }
            let answer = match &self.place {
                Place::Thread { done, .. } => done.recv().ok(),
                Place::Here(_) => None,
            };
            match answer {
                Some(answer) => self.receive(answer),
                None => return Err(io::Error::other("the thread that prepares log segments has exited")),
            }
        }
    }

    fn send(&mut self, job: Job) {
        let answer = match &mut self.place {
            Place::Here(workshop) => workshop.run(job),
            // `take` detects a thread that has exited.
            Place::Thread { jobs, .. } => jobs.as_ref().and_then(|jobs| jobs.send(job).err()).and(None),
        };
        if let Some(answer) = answer {
            self.receive(answer);
        }
    }

    fn receive(&mut self, answer: Done) {
        match answer {
            Done::Prepared(result) => {
                self.full = result.as_ref().err().filter(|error| is_full(error)).map(|error| {
                    let source = io::Error::new(error.kind(), error.to_string());
                    Arc::new(Failure { context: "allocate a log segment".to_owned(), source })
                });
                self.ready = Some(result);
            }
            Done::RetireFailed => self.retire_failures += 1,
        }
    }
}

impl Drop for Preparer {
    fn drop(&mut self) {
        self.expedite();
        if let Place::Thread { jobs, handle, .. } = &mut self.place {
            *jobs = None;
            // A panic of the thread has already been printed, and `drop` cannot report it.
            let _ = handle.take().map(JoinHandle::join);
        }
    }
}

/// Performs the file operations, on the helper thread or inline.
#[derive(Debug)]
struct Workshop {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    segment_bytes: u64,
    spares_max: usize,
    spares: VecDeque<SegmentNumber>,
    may_pause: Arc<AtomicBool>,
}

impl Workshop {
    fn run(&mut self, job: Job) -> Option<Done> {
        match job {
            Job::Prepare(number) => Some(Done::Prepared(self.prepare(number))),
            Job::Retire(numbers) => self.retire(numbers).err().map(|_| Done::RetireFailed),
        }
    }

    fn prepare(&mut self, number: SegmentNumber) -> io::Result<PreparedSegment> {
        let prepared = self.prepare_once(number);
        match &prepared {
            Err(error) if is_full(error) && !self.spares.is_empty() => {
                self.drop_spares()?;
                self.prepare_once(number)
            }
            _ => prepared,
        }
    }

    fn prepare_once(&mut self, number: SegmentNumber) -> io::Result<PreparedSegment> {
        let spare = self.spares.pop_front();
        let source = match spare {
            Some(spare) => self.path(spare),
            None => self.fresh_file().map_err(|error| naming("create", &self.dir.join(TEMPORARY_NAME), &error))?,
        };
        self.make(number, &source, spare.is_some()).map_err(|error| {
            // Remove the partial file so that it does not fill the disk. Only the original error is reported.
            let _ = self.disk.remove(&source);
            naming(&format!("prepare segment {} from", segment_name(number)), &source, &error)
        })
    }

    fn make(&self, number: SegmentNumber, source: &Path, recycled: bool) -> io::Result<PreparedSegment> {
        let path = self.path(number);
        let file = self.disk.open(source, OpenMode::Write)?;
        while self.may_pause.load(Ordering::Relaxed) && file.len()? + LAST_STEP_BYTES < self.segment_bytes {
            file.allocate(file.len()? + STEP_BYTES)?;
            file.sync_data()?;
            std::thread::sleep(STEP_PAUSE);
        }
        file.allocate(self.segment_bytes)?;
        file.sync_data()?;
        self.disk.rename(source, &path)?;
        self.disk.sync_dir(&self.dir)?;
        Ok(PreparedSegment { number, capacity: file.len()?, file, recycled })
    }

    fn fresh_file(&self) -> io::Result<PathBuf> {
        let path = self.dir.join(TEMPORARY_NAME);
        remove_if_present(&*self.disk, &path)?;
        self.disk.open(&path, OpenMode::CreateNew)?;
        Ok(path)
    }

    /// Retains some segments for recycling and deletes the others, oldest first.
    fn retire(&mut self, numbers: Vec<SegmentNumber>) -> io::Result<()> {
        for number in numbers {
            let fits = self.length(number)? == self.segment_bytes;
            if fits && self.spares.len() < self.spares_max {
                self.spares.push_back(number);
            } else {
                self.disk.remove(&self.path(number))?;
            }
        }
        self.disk.sync_dir(&self.dir)
    }

    fn drop_spares(&mut self) -> io::Result<()> {
        for spare in std::mem::take(&mut self.spares) {
            let path = self.path(spare);
            self.disk.remove(&path).map_err(|error| naming("remove", &path, &error))?;
        }
        self.disk.sync_dir(&self.dir).map_err(|error| naming("sync", &self.dir, &error))
    }

    fn length(&self, number: SegmentNumber) -> io::Result<u64> {
        self.disk.open(&self.path(number), OpenMode::Read)?.len()
    }

    fn path(&self, number: SegmentNumber) -> PathBuf {
        self.dir.join(segment_name(number))
    }
}

/// Removes a file that may be absent.
pub(crate) fn remove_if_present(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    match disk.remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Adds the failed operation and its file to an error, which the log reports only when it needs the segment.
fn naming(operation: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(kind(error), format!("{operation} {}: {error}", path.display()))
}

/// Returns the error's kind. A shortage of descriptors or memory counts as a full disk, because it is also transient
/// and the segment should be retried.
fn kind(error: &io::Error) -> io::ErrorKind {
    match error.raw_os_error() {
        Some(libc::EMFILE | libc::ENFILE | libc::ENOMEM) => io::ErrorKind::StorageFull,
        _ => error.kind(),
    }
}

/// Returns whether the disk or the quota is full.
pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use cairn_base::seam::sim::SimDisk;

    use super::*;

    #[test]
    fn only_the_background_thread_fills_a_segment_in_steps() {
        for (background, syncs) in [(true, 4), (false, 1)] {
            let (disk, bytes) = (Arc::new(SimDisk::new()), LAST_STEP_BYTES + 3 * STEP_BYTES);
            let mut preparer = Preparer::new(disk.clone(), "/".into(), bytes, 0, background).expect("a worker");
            preparer.request(SegmentNumber(1));
            while !preparer.is_ready() {
                std::thread::sleep(STEP_PAUSE);
            }
            assert_eq!(preparer.take().expect("a segment").capacity, bytes);
            assert_eq!(disk.data_syncs(), syncs);
        }
    }
}
