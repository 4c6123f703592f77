//! The layers above the executor: their interfaces, and the state that a backend stores for them.
//!
//! A nested statement can enter any layer again, so the state of every layer must be reachable from the backend. A
//! [`Slot`] stores it without naming its type. Only the crate that owns the type can read it.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;

use crate::dispatcher::Dispatcher;
use crate::remote::Remote;

/// The result of an asynchronous method of [`Dispatcher`] or [`Remote`].
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// The implementations that a core and its backends call.
#[derive(Clone, Copy)]
pub struct Layers {
    /// Runs nested statements and routines.
    pub dispatcher: &'static dyn Dispatcher,
    /// Reaches tables on other replica sets.
    pub remote: &'static dyn Remote,
}

/// State of a higher layer. `Owner` is one of the marker types in this module.
pub struct Slot<Owner>(Box<dyn Any>, PhantomData<Owner>);

impl<Owner> Slot<Owner> {
    /// Stores a value.
    pub fn new(state: impl Any) -> Self {
        Self(Box::new(state), PhantomData)
    }

    /// Returns the value. Panics if the slot was created with another type.
    #[inline]
    pub fn downcast<T: Any>(&self) -> &T {
        self.0.downcast_ref().expect("a slot is read by the layer that created it")
    }

    /// Returns the value for changing. Panics if the slot was created with another type.
    #[inline]
    pub fn downcast_mut<T: Any>(&mut self) -> &mut T {
        self.0.downcast_mut().expect("a slot is read by the layer that created it")
    }
}

/// Marks the slot of a session's prepared statements, portals and cursors.
pub enum SessionSlot {}

/// Marks the slot of a session's parsed PL/pgSQL functions.
pub enum RoutineSlot {}

/// Marks the slot of a session's participants and distributed transaction.
pub enum RemoteSlot {}

/// Marks the slot of the coordinator state that all sessions of a core share.
pub enum CoreSlot {}
