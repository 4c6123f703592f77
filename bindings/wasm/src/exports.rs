//! The functions that JavaScript calls. One that returns `false` has reported its error to the host.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use cairn_sql_session::{CancelFlag, Termination};
use cairn_sql_types::{SqlError, guard};
use cairn_sql_wire::{Admission, Auth, Stream, serve_and_report};
use tokio::sync::mpsc::UnboundedSender;

use crate::database::{Database, OWNER};
use crate::pipe::HostPipe;
use crate::scheduler::Scheduler;
use crate::{allocator, host};

/// The connection number under which the host receives a baked file.
const BAKED_OUTPUT: u32 = 0;

struct Module {
    scheduler: Scheduler,
    database: Database,
    connections: BTreeMap<u32, Connection>,
}

struct Connection {
    input: UnboundedSender<Vec<u8>>,
    /// Set once the client has a session.
    cancel: Rc<OnceCell<CancelFlag>>,
}

thread_local! {
    static MODULE: RefCell<Option<Module>> = const { RefCell::new(None) };
    static INPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

fn with_module<T>(work: impl FnOnce(&mut Module) -> T) -> T {
    MODULE.with_borrow_mut(|module| work(module.as_mut().expect("the database is open")))
}

fn reported(result: Result<(), SqlError>) -> bool {
    result.inspect_err(|error| host::report(error.state().as_str(), &error.fields().message)).is_ok()
}

/// Allocates the input of the next `open` or `send`, which the host then fills.
#[unsafe(no_mangle)]
extern "C" fn cairn_input(length: usize) -> *mut u8 {
    INPUT.set(vec![0; length]);
    INPUT.with_borrow_mut(|input| input.as_mut_ptr())
}

/// Opens the baked file in the input, or else recovers the database in the host's files.
#[unsafe(no_mangle)]
extern "C" fn cairn_open(is_baked: bool, memory_bytes: usize, stack_bytes: usize) -> bool {
    std::panic::set_hook(Box::new(|panic| host::report("XX000", &panic.to_string())));
    allocator::set_limit(memory_bytes);
    guard::limit_stack(stack_bytes);
    let scheduler = Scheduler::new();
    let _tasks = scheduler.tasks.enter();
    let opened = Database::open(is_baked.then(|| INPUT.take()), memory_bytes as u64);
    reported(opened.map(|database| MODULE.set(Some(Module { scheduler, database, connections: BTreeMap::new() }))))
}

/// Accepts a connection, whose number the host chooses.
#[unsafe(no_mangle)]
extern "C" fn cairn_connect(connection: u32) {
    with_module(|module| {
        let ((pipe, input), cancel) = (HostPipe::new(connection), Rc::new(OnceCell::new()));
        module.connections.insert(connection, Connection { input, cancel: cancel.clone() });
        let listener = module.database.listener.clone();
        module.scheduler.tasks.spawn_local(async move {
            let admission = Admission { auth: Auth::Trust, first_role_names: vec![OWNER.to_owned()], files: true };
            let report = |flag: &CancelFlag| drop(cancel.set(flag.clone()));
            // The client has received the error, or has disconnected.
            let _ = serve_and_report(Stream::Inside(Box::new(pipe)), &listener, Some(&admission), &report).await;
            host::hang_up(connection);
        });
    });
}

/// Passes the input to a connection, unless that has ended.
#[unsafe(no_mangle)]
extern "C" fn cairn_send(connection: u32) {
    let bytes = INPUT.take();
    with_module(|module| drop(module.connections.get(&connection).map(|own| own.input.send(bytes))));
}

/// Closes a connection, and stops its statement.
#[unsafe(no_mangle)]
extern "C" fn cairn_disconnect(connection: u32) {
    let closed = with_module(|module| module.connections.remove(&connection));
    if let Some(flag) = closed.as_ref().and_then(|own| own.cancel.get()) {
        flag.terminate(Termination::Administrator);
    }
}

/// Runs the ready tasks, and returns the milliseconds until the next call is due.
#[unsafe(no_mangle)]
extern "C" fn cairn_poll() -> f64 {
    with_module(|module| module.scheduler.poll().as_secs_f64() * 1e3)
}

/// Stores the exact positions of the sequences, so that the files, or a copy of them, continue without a gap.
#[unsafe(no_mangle)]
extern "C" fn cairn_release_sequences() {
    with_module(|module| {
        let _tasks = module.scheduler.tasks.enter();
        module.database.release_sequences();
    });
}

/// Delivers the committed state as a baked file. The last `poll` must have left no task ready.
#[unsafe(no_mangle)]
extern "C" fn cairn_bake() -> bool {
    reported(with_module(|module| module.database.bake()).map(|file| host::deliver(BAKED_OUTPUT, &file)))
}
