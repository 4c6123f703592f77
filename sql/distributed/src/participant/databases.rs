//! Additional databases on remote replica sets.
//!
//! Each database gets a unique remote name when it is created, which a rename does not change. The coordinator creates
//! the database on a replica set when a session first needs it, and drops it after DROP DATABASE has committed.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::shared::FIRST_DATABASE;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::is_generated_name;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState};

use crate::commit::heartbeat;
use crate::participant::connection::{OutOfBandSender, RemoteSession};
use crate::participant::pool::{DistributedState, unreachable_error};
use crate::transaction::recovery;

/// A database that the current transaction drops.
pub(crate) struct DroppedDatabase {
    oid: Oid,
    remote_name: String,
    /// The replica sets that have the database.
    replica_sets: Vec<Arc<str>>,
}

/// Drops a database from the other replica sets if it no longer exists on the coordinator. Warns the client about
/// each replica set on which that fails.
pub(crate) async fn drop_remote_database(
    core: &Core,
    DroppedDatabase { oid, remote_name, replica_sets }: DroppedDatabase,
    client: &mut impl Client,
) {
    if core.databases.borrow().contains_key(&oid) {
        return;
    }
    let command = format!("DROP DATABASE IF EXISTS {remote_name} WITH (FORCE)");
    for replica_set in replica_sets {
        let dropped = async {
            recovery::open_admin_session(core, &replica_set, &core.config.database).await?.command(&command).await
        };
        if let Err(reason) = dropped.await {
            warn_not_dropped(&remote_name, &replica_set, &reason, client);
        }
    }
}

/// Opens a remote session for a user and database. Creates the database on the replica set if it is missing.
pub(crate) async fn open_remote_session(
    core: &Rc<Core>,
    replica_set: &str,
    user: &str,
    database: Oid,
    out_of_band: impl Fn() -> OutOfBandSender,
) -> Result<RemoteSession, SqlError> {
    let name = core.remote_database_name(database);
    let open = async || {
        let line = core
            .connect_to_set(replica_set)
            .await
            .map_err(|reason| SqlError::new(SqlState::CONNECTION_EXCEPTION, reason))?;
        let mut remote = RemoteSession::open(line, user, &name, Some(out_of_band())).await?;
        remote.count_for(core, replica_set);
        heartbeat::attach(core, replica_set, &mut remote).await?;
        Ok::<_, SqlError>(remote)
    };
    let opened = match open().await {
        Err(error) if error.state() == SqlState::INVALID_CATALOG_NAME && database != FIRST_DATABASE => {
            let mut first = recovery::open_admin_session(core, replica_set, &core.config.database).await?;
            // CREATE DATABASE fails if another session has just created it, so the error counts only if connecting
            // fails again.
            let is_ascii = core.databases.borrow().get(&database).is_some_and(|own| own.catalog_spaces.ascii_ctype);
            let ctype = if is_ascii { " LC_CTYPE 'C'" } else { "" };
            let made = first.command(&format!("CREATE DATABASE {}{ctype}", quote_ident(&name))).await;
            open().await.map_err(|error| made.err().unwrap_or(error))
        }
        opened => opened,
    };
    opened.map_err(|error| match error.state() {
        SqlState::SERIALIZATION_FAILURE => error,
        _ => unreachable_error(replica_set, &error.fields().message),
    })
}

/// Schedules a database to be dropped from the other replica sets after DROP DATABASE has committed.
pub(crate) async fn schedule_remote_database_drop(
    core: &Rc<Core>,
    state: &mut DistributedState,
    database: Oid,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    let name = core.remote_database_name(database);
    if !core.has_remote_tiers() || !is_generated_name(&name) {
        return Ok(());
    }
    let (mark, tiers) = (recovery::cluster_id(core).await?, core.remote_tiers());
    let mut replica_sets: Vec<Arc<str>> = Vec::new();
    for (replica_set, _) in tiers.iter().flat_map(|tier| &tier.clusters) {
        let is_ours = async {
            recovery::verify_replica_set(core, replica_set).await?;
            recovery::check_database_ownership(core, replica_set, &name, &mark).await
        };
        match is_ours.await {
            Ok(()) => replica_sets.push(replica_set.clone()),
            Err(error) if error.state() == SqlState::INVALID_CATALOG_NAME => {}
            Err(reason) => warn_not_dropped(&name, replica_set, &reason, client),
        }
    }
    state.dropped_database = Some(DroppedDatabase { oid: database, remote_name: name, replica_sets });
    Ok(())
}

fn warn_not_dropped(name: &str, replica_set: &str, reason: &SqlError, client: &mut impl Client) {
    let stays = format!("could not drop database {name} on replica set \"{replica_set}\": {}", reason.fields().message);
    client.notice(Severity::Warning, &SqlError::new(reason.state(), stays));
}
