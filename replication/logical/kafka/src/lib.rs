//! # cairn-kafka: subscriptions that read and write Kafka topics
//!
//! [`Kafka`] is the driver of subscriptions whose connection starts with `kafka://`. One without publications is a
//! *source*, which fills a table from a topic. One with publications is a *sink*, which sends their changes to topics.
//! Both are clients of SQL on threads of their own.
//!
//! ```text
//!   source:  topic --Consumer--> Decoder --batches--> Writer --> rows, dead letters and offsets in one commit
//!   sink:    local slot --SlotReader--> Emitter --Producer--> one topic for each table
//! ```
//!
//! ## Invariants
//!
//! - A source stores each committed message once, in its partition's order. Only the offsets in the database count.
//! - Only a data error rejects a message. Any other error stops the worker before that message.
//! - A sink confirms a position only after all in-sync replicas, or its dead-letter table, have the changes before it.
//! - A sink retries in place, because only a new worker repeats messages.
//! - Responses, decompressed batches and decoded messages have size limits.
//!
//! ## Reading order
//!
//! `options`; `source`, with `reader`, `decoder` and `writer`; `sink`, with `emitter`; `client`, from `consumer` and
//! `producer` down to `broker`.
#![doc(hidden)]

mod client;
mod options;
mod sink;
mod source;

use cairn_client::{Config, Connection, Result};
use cairn_subscriber::{Definition, Driver, Worker};

use crate::client::Address;
use crate::options::{SinkOptions, SourceOptions};

/// The driver of Kafka subscriptions.
pub struct Kafka;

enum Direction {
    Source(SourceOptions),
    Sink(SinkOptions),
}

fn parse(definition: &Definition) -> Result<(Address, Direction)> {
    let address = Address::parse(&definition.connection)?;
    let direction = match definition.publications.is_empty() {
        true => Direction::Source(SourceOptions::parse(&definition.options, &address)?),
        false => Direction::Sink(SinkOptions::parse(&definition.options, &address)?),
    };
    Ok((address, direction))
}

impl Driver for Kafka {
    fn validate(&self, definition: &Definition) -> Result<()> {
        parse(definition).map(drop)
    }

    fn create(&self, definition: &Definition, local: &Config) -> Result<()> {
        let mut connection = Connection::connect(local)?;
        match parse(definition)? {
            (address, Direction::Source(options)) => source::check(&mut connection, &address, &options),
            (address, Direction::Sink(options)) => sink::create(&mut connection, definition, &address, &options),
        }
    }

    fn run(&self, worker: &Worker) -> Result<()> {
        match parse(worker.definition())? {
            (address, Direction::Source(options)) => source::run(worker, &address, &options),
            (address, Direction::Sink(options)) => sink::run(worker, &address, &options),
        }
    }

    fn remove(&self, definition: &Definition, local: &Config) -> Result<()> {
        match parse(definition)?.1 {
            Direction::Source(_) => Ok(()),
            Direction::Sink(options) => sink::remove(local, &options),
        }
    }
}
