//! The state machine of one service on one instance. It does no I/O and gets the time from its caller.

use std::time::{Duration, Instant};

use cairn_plugin::ServiceEvent;
use serde::{Deserialize, Serialize};

/// The number of consecutive failures after which a service is no longer restarted.
const FAILURES_MAX: u32 = 6;
/// The pause after the first failure. Each further one doubles it.
const FIRST_PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum State {
    Starting,
    Running,
    Restarting,
    Failed,
}

/// What a service is told about.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Conditions {
    pub(crate) config: String,
    pub(crate) leaders: String,
}

#[derive(Default)]
pub(crate) struct Supervisor {
    /// What the service last heard. `None` unless it is running.
    running: Option<Conditions>,
    failures: u32,
    next_attempt: Option<Instant>,
}

impl Supervisor {
    pub(crate) fn state(&self) -> State {
        match self.failures {
            _ if self.running.is_some() => State::Running,
            0 => State::Starting,
            FAILURES_MAX.. => State::Failed,
            _ => State::Restarting,
        }
    }

    /// Returns the event that brings the service closer to `wanted`, which is `None` if it must not run.
    pub(crate) fn next_event(&self, wanted: Option<&Conditions>, now: Instant) -> Option<ServiceEvent> {
        let may_start = self.failures < FAILURES_MAX && self.next_attempt.is_none_or(|time| time <= now);
        match (&self.running, wanted) {
            (None, Some(_)) if may_start => Some(ServiceEvent::Start),
            (Some(_), None) => Some(ServiceEvent::Stop),
            (Some(old), Some(new)) if old.config != new.config => Some(ServiceEvent::ConfigChanged),
            (Some(old), Some(new)) if old.leaders != new.leaders => Some(ServiceEvent::LeaderChanged),
            _ => None,
        }
    }

    /// Records that the service has handled the event for `wanted`.
    pub(crate) fn succeed(&mut self, event: ServiceEvent, wanted: Option<Conditions>) {
        match (event, &mut self.running, wanted) {
            (ServiceEvent::ConfigChanged, Some(running), Some(wanted)) => running.config = wanted.config,
            (_, _, running) => *self = Self { running, ..Self::default() },
        }
    }

    pub(crate) fn fail(&mut self, now: Instant) {
        *self = Self {
            running: None,
            failures: self.failures + 1,
            next_attempt: Some(now + FIRST_PAUSE * (1 << self.failures)),
        };
    }

    /// Allows a failed service to start at once.
    pub(crate) fn forget_failures(&mut self) {
        (self.failures, self.next_attempt) = (0, None);
    }
}

#[cfg(test)]
mod tests {
    use ServiceEvent::{ConfigChanged, LeaderChanged, Start, Stop};

    use super::*;

    fn conditions(config: &str, leaders: &str) -> Option<Conditions> {
        Some(Conditions { config: config.to_owned(), leaders: leaders.to_owned() })
    }

    #[test]
    fn a_service_hears_of_each_change_once() {
        let (mut supervisor, mut events) = (Supervisor::default(), Vec::new());
        for wanted in [conditions("1", "a"), conditions("1", "a"), conditions("2", "b"), None] {
            while let Some(event) = supervisor.next_event(wanted.as_ref(), Instant::now()) {
                supervisor.succeed(event, wanted.clone());
                events.push(event);
            }
        }
        assert_eq!(events, [Start, ConfigChanged, LeaderChanged, Stop]);
    }

    #[test]
    fn pauses_double_until_the_service_has_failed() {
        let (mut supervisor, wanted, began) = (Supervisor::default(), conditions("", ""), Instant::now());
        let mut attempts = Vec::new();
        for second in 0..500 {
            let now = began + Duration::from_secs(second);
            if supervisor.next_event(wanted.as_ref(), now).is_some() {
                supervisor.fail(now);
                attempts.push(second);
            }
        }
        assert_eq!((attempts, supervisor.state()), (vec![0, 1, 3, 7, 15, 31], State::Failed));
        supervisor.forget_failures();
        assert_eq!(supervisor.next_event(wanted.as_ref(), began), Some(Start));
    }
}
