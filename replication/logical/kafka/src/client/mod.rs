//! A blocking Kafka client, over the message definitions of `kafka-protocol`.
//!
//! Errors that another attempt may resolve have a SQLSTATE of class 08.

mod address;
mod batch;
mod broker;
mod cluster;
mod compression;
mod consumer;
mod epochs;
mod producer;
mod queue;
mod record;
mod sasl;

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_client::{Error, Result};
use kafka_protocol::ResponseError;

pub(crate) use address::{Address, is_topic_character};
pub(crate) use cluster::{Cluster, Edge, Topic};
pub(crate) use consumer::{Consumer, Fetched, Offsets};
pub(crate) use epochs::Epochs;
pub(crate) use producer::{Identity, Producer, ProducerSettings, Supervisor};
pub(crate) use queue::Outgoing;
pub(crate) use record::Message;

/// Returns whether the caller has lost interest. Every wait for a broker polls it.
pub(crate) type Interrupt<'a> = Arc<dyn Fn() -> bool + Send + Sync + 'a>;

/// How often a request is tried where a new worker would repeat nothing, and the pause between two attempts.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(100);

const CONNECTION_FAILURE: &str = "08006";
const TOO_LARGE: &str = "54000";
/// The SQLSTATE of an error code that has no other.
const OTHER_ERROR: &str = "58000";

/// The SQLSTATE of a write whose producer ID or epoch the broker does not accept.
pub(crate) const PRODUCER_REFUSED: &str = "58K01";

pub(crate) fn is_transient(error: &Error) -> bool {
    error.code() == CONNECTION_FAILURE
}

/// Fails if the wait is interrupted.
fn sleep_until(end: Instant, interrupt: &Interrupt<'_>) -> Result<()> {
    while let Some(left) = end.checked_duration_since(Instant::now()) {
        if interrupt() {
            return Err(Error::new("57014", "the wait for a Kafka broker was ended"));
        }
        std::thread::sleep(left.min(PAUSE));
    }
    Ok(())
}

fn protocol_error(problem: impl Display) -> Error {
    Error::new("08P01", format!("invalid response from the Kafka broker: {problem}"))
}

/// Converts the error code of a response. `action` completes "could not".
fn check_code(code: i16, action: impl Display) -> Result<()> {
    let Some(error) = ResponseError::try_from_code(code) else { return Ok(()) };
    let state = match error {
        ResponseError::TopicAuthorizationFailed
        | ResponseError::GroupAuthorizationFailed
        | ResponseError::ClusterAuthorizationFailed => "42501",
        ResponseError::MessageTooLarge | ResponseError::RecordListTooLarge => TOO_LARGE,
        ResponseError::InvalidProducerEpoch
        | ResponseError::ProducerFenced
        | ResponseError::UnknownProducerId
        | ResponseError::OutOfOrderSequenceNumber => PRODUCER_REFUSED,
        _ if error.is_retriable() => CONNECTION_FAILURE,
        _ => OTHER_ERROR,
    };
    Err(Error::new(state, format!("could not {action}: the Kafka broker answered {error} ({code})")))
}
