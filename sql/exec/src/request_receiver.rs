//! The receiving end of a channel whose senders are on other threads and wait for a reply.
//!
//! A sender learns that no reply will come when its request is dropped. Tokio's `send` first checks that the channel is
//! open, and then adds the message. If a plain receiver is dropped between the two steps, the request stays in the channel
//! for as long as any sender exists, and its own sender waits for ever.

use std::fmt;
use std::ops::{Deref, DerefMut};

use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

/// A receiver that drops every accepted request when it is dropped itself.
pub struct RequestReceiver<T>(UnboundedReceiver<T>);

impl<T> RequestReceiver<T> {
    /// Creates an unbounded channel.
    pub fn channel() -> (UnboundedSender<T>, Self) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (sender, Self(receiver))
    }
}

impl<T> From<UnboundedReceiver<T>> for RequestReceiver<T> {
    fn from(receiver: UnboundedReceiver<T>) -> Self {
        Self(receiver)
    }
}

impl<T> Deref for RequestReceiver<T> {
    type Target = UnboundedReceiver<T>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<T> DerefMut for RequestReceiver<T> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl<T> fmt::Debug for RequestReceiver<T> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl<T> Drop for RequestReceiver<T> {
    fn drop(&mut self) {
        self.0.close();
        loop {
            match self.0.try_recv() {
                Ok(request) => drop(request),
                // A closed channel is empty but connected only while a sender is between its two steps.
                Err(TryRecvError::Empty) => std::thread::yield_now(),
                Err(TryRecvError::Disconnected) => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn no_request_outlives_the_receiver() {
        for _ in 0..2_000 {
            let ((sender, mut receiver), request) = (RequestReceiver::channel(), Arc::new(()));
            std::thread::scope(|scope| {
                scope.spawn(|| (0..1_000).take_while(|_| sender.send(request.clone()).is_ok()).count());
                // The race needs a receiver that has caught up with its sender.
                receiver.blocking_recv();
                while receiver.try_recv().is_ok() {}
                drop(receiver);
            });
            assert_eq!(Arc::strong_count(&request), 1);
        }
    }
}
