//! The connections that carry a member's Raft packets. Like the server's, one is opened again after its data has been
//! unacknowledged for three seconds.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use crate::machine::{Host, Machine, Route};
use crate::time::{MILLI, SECOND, Time};

const UNACKNOWLEDGED_MAX: u64 = 3 * SECOND;
/// The pause before another attempt to connect.
const RETRY: u64 = 100 * MILLI;

/// The connection to one other member.
pub(super) struct Lane {
    /// `None` while it is being opened.
    route: RefCell<Option<Route>>,
    /// The send time of the first packet that has not been acknowledged.
    failing_since: Cell<Option<u64>>,
}

impl Lane {
    pub(super) fn direct(from: &Rc<Host>, to: &Rc<Host>) -> Rc<Self> {
        let route = Route { from: from.clone(), relay: None, to: to.clone() };
        Rc::new(Self { route: RefCell::new(Some(route)), failing_since: Cell::default() })
    }

    /// Returns whether a packet that is sent now gets through.
    pub(super) fn carries(self: &Rc<Self>, machine: &Machine, time: &Time) -> bool {
        let (Some(route), now) = (self.route.borrow().clone(), time.now()) else { return false };
        self.failing_since.set(route.is_broken(now).then(|| self.failing_since.get().unwrap_or(now)));
        let has_timed_out = self.failing_since.get().is_some_and(|since| now >= since + UNACKNOWLEDGED_MAX);
        if !has_timed_out && route.relay.as_ref().is_none_or(|relay| relay.is_running.get()) {
            return route.drops_until(true) <= now;
        }
        self.route.take();
        self.failing_since.take();
        let (lane, machine, time) = (self.clone(), machine.clone(), time.clone());
        tokio::task::spawn_local(async move {
            while lane.route.borrow().is_none() {
                time.sleep(RETRY).await;
                let found = machine.route_to(&route.to).await.ok();
                lane.route.replace(found);
            }
        });
        false
    }
}
