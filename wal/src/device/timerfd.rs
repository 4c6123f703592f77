//! A timerfd wrapper, which ends a group commit delay. Async runtimes round their timers up to milliseconds, which is
//! longer than most writes.

use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::time::Duration;

/// A one-shot monotonic timer whose descriptor becomes readable when it expires. See timerfd_create(2).
#[derive(Debug)]
pub struct TimerFd(OwnedFd);

impl TimerFd {
    /// Creates a timer that is not running.
    pub fn new() -> io::Result<Self> {
        // SAFETY: timerfd_create takes two integers and touches no memory of ours.
        let fd = unsafe { libc::timerfd_create(libc::CLOCK_MONOTONIC, libc::TFD_CLOEXEC | libc::TFD_NONBLOCK) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: the descriptor was just created, is valid, and has no other owner.
        Ok(Self(unsafe { OwnedFd::from_raw_fd(fd) }))
    }

    /// Restarts the timer, and discards an earlier expiry.
    pub fn start(&self, duration: Duration) -> io::Result<()> {
        // Zero would stop the timer.
        let duration = duration.max(Duration::from_nanos(1));
        let tv_sec = duration.as_secs().try_into().unwrap_or(libc::time_t::MAX);
        let setting = libc::itimerspec {
            it_interval: libc::timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: libc::timespec { tv_sec, tv_nsec: duration.subsec_nanos().into() },
        };
        // SAFETY: the descriptor is open, `setting` outlives the call, and the pointer to the old setting may be null.
        match unsafe { libc::timerfd_settime(self.as_raw_fd(), 0, &raw const setting, std::ptr::null_mut()) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

impl AsRawFd for TimerFd {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::device::eventfd::is_readable;

    #[test]
    fn readable_from_expiry_to_restart() {
        let timer = TimerFd::new().expect("timerfd");
        for duration in [Duration::ZERO, Duration::from_micros(100)] {
            assert!(!is_readable(timer.as_raw_fd()));
            timer.start(duration).expect("start");
            while !is_readable(timer.as_raw_fd()) {
                std::thread::yield_now();
            }
            timer.start(Duration::MAX).expect("start");
        }
    }
}
