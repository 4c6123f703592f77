//! The choice of a driver by the connection string.

use cairn_kafka::Kafka;
use cairn_subscriber::{Definition, Driver, Logical};

/// Returns whether the source is a database, and not a Kafka cluster.
pub(crate) fn is_logical(definition: &Definition) -> bool {
    !definition.connection.starts_with("kafka://")
}

pub(crate) fn driver_of(definition: &Definition) -> &'static dyn Driver {
    if is_logical(definition) { &Logical } else { &Kafka }
}
