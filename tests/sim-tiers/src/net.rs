//! The simulated network: listeners and open connections.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;
use tokio::sync::mpsc;

use crate::pipe::{Delay, HoldUp, Link, NextHoldUp, Pipe, pipe};
use crate::time::Time;
use crate::world::COORDINATOR;

/// The incoming connections of a process.
pub type Arrivals = mpsc::UnboundedReceiver<Pipe>;

/// The network shared by all clients and replica sets.
pub struct Net {
    time: Time,
    delay: Delay,
    rng: RefCell<SimRng>,
    /// The listeners, by replica set name.
    listeners: RefCell<BTreeMap<String, mpsc::UnboundedSender<Pipe>>>,
    links: RefCell<Vec<Weak<Link>>>,
    hold_up: NextHoldUp,
}

impl Net {
    /// Creates a network without listeners.
    pub fn new(time: Time, delay: Delay, rng: SimRng) -> Rc<Self> {
        let (listeners, links, hold_up) = Default::default();
        Rc::new(Self { time, delay, rng: RefCell::new(rng), listeners, links, hold_up })
    }

    /// Registers a listener.
    pub fn listen(&self, name: &str) -> Arrivals {
        let (listener, arrivals) = mpsc::unbounded_channel();
        self.listeners.borrow_mut().insert(name.to_owned(), listener);
        arrivals
    }

    /// Connects to the named replica set.
    pub async fn connect(&self, name: &str) -> Result<Pipe, String> {
        let delay = self.delay.draw(&mut self.rng.borrow_mut());
        self.time.sleep(delay).await;
        let rng = self.rng.borrow_mut().split();
        let hold_up = if name == COORDINATOR { NextHoldUp::default() } else { self.hold_up.clone() };
        let (own, other) = pipe(&self.time, self.delay, rng, hold_up);
        let link = Rc::downgrade(own.link());
        let listener = self.listeners.borrow().get(name).cloned();
        match listener.map(|listener| listener.send(other)) {
            Some(Ok(())) => {
                self.links.borrow_mut().push(link);
                Ok(own)
            }
            _ => Err(format!("no listener at {name}")),
        }
    }

    /// Sets or clears the next request from the coordinator to a participant that is delayed.
    pub fn hold_up(&self, next: Option<HoldUp>) {
        self.hold_up.set(next);
    }

    /// Breaks a random connection.
    pub fn cut_one(&self) {
        let mut links = self.links.borrow_mut();
        links.retain(|link| link.strong_count() > 0);
        if links.is_empty() {
            return;
        }
        let place = self.rng.borrow_mut().place(links.len());
        let link = links.swap_remove(place).upgrade();
        drop(links);
        if let Some(link) = link {
            link.cut();
        }
    }
}
