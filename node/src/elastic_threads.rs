//! Further threads for a pool whose jobs wait for the disk. A disk is fastest with many requests in flight, but an idle
//! server should have few threads.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread::{Builder, Scope};
use std::time::Duration;

use crossbeam_channel::Receiver;

/// The most threads that one permanent thread adds.
const HELPERS_MAX: usize = 15;
/// An added thread exits after this time without a job.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

struct Pool<'a, J> {
    inbox: &'a Receiver<J>,
    run: fn(J),
    idle: AtomicUsize,
    helpers: AtomicUsize,
}

/// Runs jobs until the channel closes, on this thread and on others that it starts while all are busy.
pub(crate) fn serve<J: Send>(inbox: &Receiver<J>, run: fn(J)) {
    let pool = Pool { inbox, run, idle: AtomicUsize::new(1), helpers: AtomicUsize::new(0) };
    std::thread::scope(|scope| inbox.iter().for_each(|job| pool.work(job, scope)));
}

impl<J: Send> Pool<'_, J> {
    fn work<'s>(&'s self, job: J, scope: &'s Scope<'s, '_>) {
        let add_one = |helpers| (helpers < HELPERS_MAX).then_some(helpers + 1);
        let is_last_idle = self.idle.fetch_sub(1, SeqCst) == 1;
        if is_last_idle && self.helpers.fetch_update(SeqCst, SeqCst, add_one).is_ok() {
            self.idle.fetch_add(1, SeqCst);
            let help = move || {
                while let Ok(job) = self.inbox.recv_timeout(IDLE_TIMEOUT) {
                    self.work(job, scope);
                }
                self.remove_helper();
            };
            let name = std::thread::current().name().unwrap_or_default().to_owned();
            // Without another thread, the jobs only wait longer.
            if Builder::new().name(name).spawn_scoped(scope, help).is_err() {
                self.remove_helper();
            }
        }
        (self.run)(job);
        self.idle.fetch_add(1, SeqCst);
    }

    fn remove_helper(&self) {
        self.idle.fetch_sub(1, SeqCst);
        self.helpers.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Barrier};

    use super::*;

    #[test]
    fn jobs_that_wait_run_at_the_same_time() {
        let ((jobs, inbox), barrier) = (crossbeam_channel::unbounded(), Arc::new(Barrier::new(HELPERS_MAX + 1)));
        (0..=HELPERS_MAX).for_each(|_| jobs.send(barrier.clone()).expect("the channel is open"));
        drop(jobs);
        serve(&inbox, |barrier: Arc<Barrier>| _ = barrier.wait());
        assert!(inbox.is_empty());
    }
}
