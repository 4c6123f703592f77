//! The driver for publications of PostgreSQL and Cairn.

use cairn_client::{Config, Connection, Error, Result, quote_identifier};

use crate::apply::Applier;
use crate::dead_letter::DeadLetters;
use crate::options::Options;
use crate::slot::connect_replication;
use crate::table_copy::{self, Snapshot};
use crate::worker::is_transient;
use crate::{Definition, Driver, Progress, Worker, source};

/// The driver.
#[derive(Debug)]
pub struct Logical;

impl Logical {
    /// Returns the quoted names of the published tables.
    pub fn tables(definition: &Definition, local: &Config) -> Result<Vec<String>> {
        let options = Options::of(definition, local)?;
        if options.pushes_to.is_some() {
            return Err(Error::new("0A000", "copying tables with push = true is not supported")
                .with_hint("Create the subscription with connect = false."));
        }
        let (mut source, mut local) = (source::connect(&options.source)?, Connection::connect(local)?);
        source::check_distinct(&mut source, &mut local)?;
        Ok(source::published_tables(&mut source, &definition.publications)?.into_keys().collect())
    }
}

/// Opens a local session that fires no ordinary triggers, and whose commits carry the subscription as their origin.
pub(crate) fn connect_as_replica(worker: &Worker) -> Result<Connection> {
    let (mut connection, oid) = (worker.connect()?, worker.definition().oid);
    connection.execute(&format!(
        "SET cairn.read_only = off; SET session_replication_role = replica; SET cairn.replication_origin = 'pg_{oid}'"
    ))?;
    // The source of a live copy has checked the rows, and sends what its checks and triggers have written.
    if Options::of(worker.definition(), worker.local_config())?.replays_ddl {
        connection.execute("SET cairn.restoring = on")?;
    }
    Ok(connection)
}

/// Copies the pending tables, and applies the source's changes to this database.
fn pull(worker: &Worker, options: &Options) -> Result<()> {
    let mut local = connect_as_replica(worker)?;
    let mut progress = Progress::claim(worker, &mut local)?;
    let mut source = source::watched(source::connect(&options.source)?, worker)?;
    source::check_distinct(&mut source, &mut local)?;
    let dead_letters = DeadLetters::open(&mut local, worker, options)?;
    if let Some(snapshot) = Snapshot::for_pending_tables(worker, options, &progress, &mut local)? {
        Applier::run(worker, options, &mut progress, &mut source, &mut local, Some(snapshot.goal))?;
        table_copy::copy_pending_tables(worker, snapshot, &progress, &mut local, dead_letters)?;
    }
    Applier::run(worker, options, &mut progress, &mut source, &mut local, None)
}

/// Applies the changes of this database to `target`, in an ordinary session that fires the triggers there.
fn push(worker: &Worker, options: &Options, target: &Config) -> Result<()> {
    let mut target = source::watched(Connection::connect(target)?, worker)?;
    let mut source = worker.connect()?;
    source::check_distinct(&mut source, &mut target)?;
    let mut progress = Progress::claim_pushed(worker, &mut source, &mut target)?;
    DeadLetters::open(&mut target, worker, options)?;
    Applier::run(worker, options, &mut progress, &mut source, &mut target, None)
}

impl Driver for Logical {
    fn validate(&self, definition: &Definition) -> Result<()> {
        let options = Options::of(definition, &Config::default())?;
        if definition.publications.is_empty() {
            return Err(Error::new("42P17", "a subscription to a database needs at least one publication"));
        }
        if definition.is_enabled { options.slot().map(|_| ()) } else { Ok(()) }
    }

    fn create(&self, definition: &Definition, local: &Config) -> Result<()> {
        let options = Options::of(definition, local)?;
        let slot = quote_identifier(options.slot()?);
        let create = format!("CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput NOEXPORT_SNAPSHOT");
        let failed =
            |error: Error| Error::new(error.code(), format!("could not create replication slot {slot}: {error}"));
        connect_replication(&options.source).and_then(|mut source| source.execute(&create)).map(drop).map_err(failed)
    }

    fn run(&self, worker: &Worker) -> Result<()> {
        let options = Options::of(worker.definition(), worker.local_config())?;
        let done = match &options.pushes_to {
            Some(target) => push(worker, &options, target),
            None => pull(worker, &options),
        };
        if done.as_ref().is_err_and(|error| !is_transient(error))
            && let Err(error) = source::limit_retained_wal(worker, &options)
        {
            tracing::warn!(subscription = %worker.definition().name, %error, "cannot apply max_retained_wal");
        }
        done
    }

    fn remove(&self, definition: &Definition, local: &Config) -> Result<()> {
        let (options, name) = (Options::of(definition, local)?, quote_identifier(&definition.name));
        let slot = quote_identifier(options.slot()?);
        let command = format!("DROP_REPLICATION_SLOT {slot} WAIT");
        match connect_replication(&options.source).and_then(|mut source| source.execute(&command)) {
            Err(error) if error.code() != "42704" => {
                let hint =
                    format!("To leave the slot, run ALTER SUBSCRIPTION {name} DISABLE, then SET (slot_name = NONE).");
                let message = format!("could not drop replication slot {slot} on publisher: {error}");
                Err(Error::new("08006", message).with_hint(hint))
            }
            _ => Ok(()),
        }
    }
}
