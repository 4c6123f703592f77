//! Actions that run when their thread ends. A terminated worker of Node.js runs no JavaScript that could release handles.

use std::cell::RefCell;
use std::collections::BTreeMap;

pub(crate) type Action = Box<dyn FnOnce() + Send>;

/// The actions by the addresses of their handles.
#[derive(Default)]
struct Actions(BTreeMap<usize, Action>);

thread_local! {
    static ACTIONS: RefCell<Actions> = RefCell::default();
}

/// Sets or removes this thread's action for a handle.
pub(crate) fn set(address: usize, action: Option<Action>) {
    // This fails only while the thread is ending.
    let _ = ACTIONS.try_with(|actions| match action {
        Some(action) => actions.borrow_mut().0.insert(address, action),
        None => actions.borrow_mut().0.remove(&address),
    });
}

impl Drop for Actions {
    fn drop(&mut self) {
        // The actions need thread-local variables, which this thread may already have destroyed.
        for action in std::mem::take(&mut self.0).into_values() {
            let _ = std::thread::Builder::new().spawn(action).map(std::thread::JoinHandle::join);
        }
    }
}
