//! Shows the errors of a producer that keeps trying, and stores the messages that it can never send.

use std::time::Duration;

use cairn_client::{Connection, Error, Result};
use cairn_subscriber::{Worker, describe_error};

use crate::client::{Outgoing, Supervisor, is_transient};
use crate::options::SinkOptions;
use crate::source::{DeadLetter, DeadLetters};

/// A planned change of leader is over within this time, and is not reported.
const QUIET_TIME: Duration = Duration::from_secs(2);

pub(super) struct SinkSupervisor<'a> {
    worker: &'a Worker,
    dead_letters: Option<DeadLetters<'a>>,
}

impl<'a> SinkSupervisor<'a> {
    pub(super) fn start(worker: &'a Worker, options: &'a SinkOptions, connection: &mut Connection) -> Result<Self> {
        let open = |table| DeadLetters::open(connection, table, &worker.definition().name);
        Ok(Self { worker, dead_letters: options.dead_letter.as_deref().map(open).transpose()? })
    }
}

impl Supervisor for SinkSupervisor<'_> {
    fn failed(&mut self, error: Error, elapsed: Duration) -> Result<()> {
        let definition = self.worker.definition();
        if self.worker.should_stop() || (definition.disables_on_error && !is_transient(&error)) {
            return Err(error);
        } else if is_transient(&error) && elapsed < QUIET_TIME {
            return Ok(());
        }
        let text = describe_error(&error);
        let previous = self.worker.report(|status| {
            *(if status.is_copying { &mut status.copy_errors } else { &mut status.apply_errors }) += 1;
            status.error.replace(text.clone())
        });
        if previous.as_ref() != Some(&text) {
            let subscription = definition.name.as_str();
            tracing::warn!(subscription, code = error.code(), error = text.as_str(), "subscription waits for Kafka");
        }
        Ok(())
    }

    fn recovered(&mut self) {
        self.worker.report(|status| status.error = None);
    }

    fn can_set_aside(&self) -> bool {
        self.dead_letters.is_some()
    }

    fn set_aside(&mut self, topic: &str, partition: i32, message: &Outgoing, error: &Error) -> Result<()> {
        let dead_letters = self.dead_letters.as_ref().expect("the producer has asked for it");
        let (key, value) = (message.key.as_deref(), message.value.as_deref());
        let letter = DeadLetter { partition, offset: None, key, value, headers: "{}".to_owned(), error };
        // The worker's own session is busy. This one commits before the position passes the message.
        dead_letters.write(&mut self.worker.connect()?, topic, [letter])?;
        self.worker.report(|status| status.rejected += 1);
        let subscription = self.worker.definition().name.as_str();
        tracing::warn!(subscription, error = error.message(), "subscription has set a message aside");
        Ok(())
    }
}
