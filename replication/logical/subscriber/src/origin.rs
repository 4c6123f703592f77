//! Loop detection. The origin of an applied transaction lists the slots that it has passed through, as in
//! `pg_16384 7301/first 4821/second`, where each slot has its server's system identifier. A transaction that has passed
//! through a slot of this database has looped back. PostgreSQL's origins have no such list, so they show only one step.

use cairn_client::{Config, Connection, Error, Result, quote_identifier};

use crate::{Worker, connect_replication, source, sql};

pub(crate) fn system_identifier(server: &Config, worker: &Worker) -> Result<String> {
    sql::value(&mut source::watched(connect_replication(server)?, worker)?, "IDENTIFY_SYSTEM", &[])
}

/// Returns the local origin of a transaction that has arrived through `slot` with the origin `remote`.
pub(crate) fn extend(subscription: u32, remote: &str, slot: &str) -> String {
    let slots: Vec<&str> = slots(remote).filter(|earlier| *earlier != slot).chain([slot]).collect();
    format!("pg_{subscription} {}", slots.join(" "))
}

fn slots(origin: &str) -> impl Iterator<Item = &str> {
    origin.split(' ').skip(1)
}

/// Fails if a transaction with this origin comes from the local database.
pub(crate) fn check(worker: &Worker, source: &mut Connection, local: &mut Connection, origin: &str) -> Result<()> {
    let Some(slot) = local_slot(worker, source, local, origin)? else { return Ok(()) };
    let name = &worker.definition().name;
    let alter = format!("ALTER SUBSCRIPTION {} SET (origin = none)", quote_identifier(name));
    Err(Error::new("42P17", format!("subscription \"{name}\" loops back to this database"))
        .with_detail(format!("This transaction left the database through slot \"{slot}\"."))
        .with_hint(format!("Run {alter} to skip all that the publisher has received by subscription.")))
}

/// Returns the local slot that a transaction has passed through.
fn local_slot(
    worker: &Worker,
    source: &mut Connection,
    local: &mut Connection,
    origin: &str,
) -> Result<Option<String>> {
    // A restored backup has the system identifier and the invalidated slots of its original.
    let ours = "SELECT 1 FROM pg_replication_slots
        WHERE slot_name = $1 AND database = current_database() AND wal_status <> 'lost'";
    for (system, slot) in slots(origin).filter_map(|slot| slot.split_once('/')) {
        if sql::value(local, ours, &[slot])? == "1" && system == system_identifier(worker.local_config(), worker)? {
            return Ok(Some(slot.to_owned()));
        }
    }
    // This finds a subscription only for an origin without a list.
    let theirs = "SELECT subslotname, subpublications[1] FROM pg_subscription WHERE oid::text = split_part($1, '_', 2)";
    let published = "SELECT 1 FROM pg_publication WHERE pubname = $1";
    for [slot, publication] in sql::rows::<2>(source, theirs, &[origin])? {
        if sql::value(local, ours, &[&slot])? == "1" && sql::value(local, published, &[&publication])? == "1" {
            return Ok(Some(slot));
        }
    }
    Ok(None)
}
