//! The cores of a standalone server. Each may have a per-core shard with a coordinator, and the first is also the
//! primary core.

use std::rc::Rc;

use cairn_cluster::BoxError;
use cairn_sql_session::{Core, ShardCoordinator};
use cairn_sql_wire::{Coordinators, ReaderCores, serve_coordinator};

use crate::log::Log;
use crate::server::Server;
use crate::thread::Thread;

/// Opens the database from the first log and the per-core shards from the others. Returns the primary core.
pub fn start(server: &Server, threads: &[Thread], logs: &[Log]) -> Result<Rc<Core>, BoxError> {
    let primary = threads[0].enter(|| server.open_standalone(&logs[0]))?;
    let mut listener = server.listener(&primary, None);
    if !server.environment.shards.is_empty() {
        let coordinators = start_shards(server, &primary, threads, &logs[1..])?;
        listener.hosts = Some(Rc::new(ReaderCores::new(Vec::new()).with_coordinators(coordinators)));
        threads[0].spawn(primary.clone().serve_coordinators());
    }
    threads[0].enter(|| crate::cluster::lead(server, &listener, None))?;
    threads[0].enter(|| server.listen(listener));
    Ok(primary)
}

fn start_shards(server: &Server, primary: &Core, threads: &[Thread], logs: &[Log]) -> Result<Coordinators, BoxError> {
    let names = &server.environment.shards;
    let catalog = primary.publish_to_readers(names.len());
    let (coordinators, inboxes) = Coordinators::new(names.iter().map(|name| name.as_str().into()));
    for (number, inbox) in inboxes.into_iter().enumerate() {
        let (name, thread) = (names[number].as_str(), &threads[number]);
        let shard = Server::new(name, &server.environment)?;
        let core = thread.enter(|| shard.open_standalone(&logs[number]))?;
        let reader = thread.enter(|| server.open_reader(&catalog))?;
        let listener = shard.listener(&core, None);
        let coordinator = ShardCoordinator::new(name.into(), &core, &reader, number);
        thread.spawn(coordinator.watch_own_shard());
        thread.spawn(serve_coordinator(coordinator, listener.cancels.clone(), listener.attention.clone(), inbox));
        thread.enter(|| shard.listen(listener));
        server.environment.world.shard_counters.borrow_mut().push(server.statistics.shard(name));
    }
    Ok(coordinators)
}
