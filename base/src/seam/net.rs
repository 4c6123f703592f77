//! Messages between processes.
//!
//! Messages may be lost, duplicated or reordered without the sender's knowledge. Protocols that tolerate this work over
//! any transport.

use std::fmt;

/// The network address of an instance of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Address(pub u64);

/// A message with its sender.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Envelope {
    /// The sender.
    pub from: Address,
    /// The complete message.
    pub message: Vec<u8>,
}

/// One instance's network endpoint. No method blocks.
pub trait Net: Send + fmt::Debug {
    /// Returns this instance's address.
    fn address(&self) -> Address;

    /// Sends a message without a delivery guarantee. An instance may send to itself.
    fn send(&mut self, to: Address, message: Vec<u8>);

    /// Returns the next received message, if any.
    fn receive(&mut self) -> Option<Envelope>;
}
