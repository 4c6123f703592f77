//! The backoff between the attempts of a transaction.

use std::time::Duration;

use cairn_sql_types::{SqlError, SqlState};

const ATTEMPTS_MAX: u64 = 200;
const IMMEDIATE_ATTEMPTS: u64 = 3;
const PAUSE_MS_MAX: u64 = 20;

/// Counts the failed attempts of one transaction.
#[derive(Default, Debug)]
pub struct Retry {
    attempts: u64,
}

impl Retry {
    /// Like [`Self::pause`] if the error is a serialization failure or a deadlock. Otherwise returns `false`.
    pub async fn after(&mut self, error: &SqlError) -> bool {
        matches!(error.state(), SqlState::SERIALIZATION_FAILURE | SqlState::DEADLOCK_DETECTED) && self.pause().await
    }

    /// Waits before the next attempt. Returns `false` if there have been too many.
    pub async fn pause(&mut self) -> bool {
        self.attempts += 1;
        if self.attempts > IMMEDIATE_ATTEMPTS {
            let pause = Duration::from_millis(rand::random_range(0..self.attempts.min(PAUSE_MS_MAX)));
            Box::pin(tokio::time::sleep(pause)).await;
        }
        self.attempts < ATTEMPTS_MAX
    }
}
