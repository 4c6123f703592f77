//! Deadlock detection across RPC. A handler waits for the transactions of the methods that it calls, which no lock
//! table shows. The handlers that wait for each other form a *chain*.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::cancel::CancelFlag;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::activity::SessionActivity;
use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};

/// The interval between checks, equal to PostgreSQL's default `deadlock_timeout`.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const LEVEL_BITS: u32 = 8;

/// The place of a handler: its level of nesting in the low byte, and above it the number of its chain, or 0. Only the
/// coordinator numbers chains. An agent of an earlier release passes the number on as part of the level.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Depth(pub(crate) u32);

impl Depth {
    /// Returns the number of handlers that wait for this one.
    pub(crate) fn level(self) -> u32 {
        self.0 % (1 << LEVEL_BITS)
    }

    pub(crate) fn nested(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns whether a handler waits for this one with a transaction that the catalog leader knows.
    pub(crate) fn has_caller_in_chain(self) -> bool {
        self.level() > 0 && self.chain() != 0
    }

    fn chain(self) -> u32 {
        self.0 >> LEVEL_BITS
    }

    fn waits_for(self, other: Self) -> bool {
        self.chain() == other.chain() && self.level() < other.level()
    }
}

/// A session in a chain. It leaves the chain when this is dropped.
pub(crate) struct ChainMember {
    pub(crate) depth: Depth,
    process: i32,
    activity: Rc<SessionActivity>,
    cancel: CancelFlag,
}

/// The chains of one coordinator.
#[derive(Default)]
pub(crate) struct CallChains {
    last_number: Cell<u32>,
    members: RefCell<Vec<Weak<ChainMember>>>,
}

impl CallChains {
    /// Starts a chain, unless the handler is in one.
    pub(crate) fn numbered(&self, depth: Depth) -> Depth {
        if depth.chain() != 0 {
            return depth;
        }
        self.last_number.set(self.last_number.get() % (u32::MAX >> LEVEL_BITS) + 1);
        Depth((self.last_number.get() << LEVEL_BITS) | depth.level())
    }

    /// Adds a handler's session to its chain.
    pub(crate) fn join(&self, backend: &Backend, depth: Depth) -> Rc<ChainMember> {
        let (process, activity, cancel) = (backend.process, backend.activity.clone(), backend.cancel.clone());
        let member = Rc::new(ChainMember { depth: self.numbered(depth), process, activity, cancel });
        let mut members = self.members.borrow_mut();
        members.retain(|own| own.strong_count() > 0);
        members.push(Rc::downgrade(&member));
        member
    }

    /// Returns only when the RPC of the handler at `caller` is part of a deadlock. The called transactions are then
    /// aborted, so that they cannot commit once the caller has released its locks.
    pub(crate) async fn deadlock(&self, core: &Core, caller: Depth) -> SqlError {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let members: Vec<_> = self.members.borrow().iter().filter_map(Weak::upgrade).collect();
            if let Some(error) = find_deadlock(core, &members, caller) {
                members.iter().filter(|own| caller.waits_for(own.depth)).for_each(|own| own.cancel.end_session());
                return error
                    .hint("An RPC method has its own transaction, and cannot change rows that its caller has locked.");
            }
        }
    }
}

/// Adds the waits of all chains to the wait-for graph, only for this search. Otherwise a method could find the deadlock
/// itself, and would run again in vain.
fn find_deadlock(core: &Core, members: &[Rc<ChainMember>], caller: Depth) -> Option<SqlError> {
    let waiter = members.iter().find(|own| own.depth.0 == caller.0)?;
    let lengths: Vec<usize> = members.iter().map(|own| own.activity.remote_blockers.borrow().len()).collect();
    for member in members {
        let called = members.iter().filter(|own| member.depth.waits_for(own.depth) && own.process != member.process);
        member.activity.remote_blockers.borrow_mut().extend(called.map(|own| own.process));
    }
    let found = core.detect_deadlock(waiter.process);
    for (member, length) in members.iter().zip(lengths) {
        member.activity.remote_blockers.borrow_mut().truncate(length);
    }
    found
}
