//! Additional databases on remote replica sets.
//!
//! Each database gets a unique remote name when it is created, which a rename does not change. The coordinator creates
//! the database on a replica set when a session first needs it, and drops it after DROP DATABASE has committed.

use std::sync::Arc;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::shared::FIRST_DATABASE;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState};

use super::branch::{Aside, Branch};
use super::join::unreachable;
use super::news::Rows;
use crate::client::{Client, Severity};
use crate::core::Core;
use crate::session::Session;

/// The prefix of generated remote names. Databases without it were created manually on each replica set.
const OWN: &str = "cairn_";

/// A database that the current transaction drops.
pub(crate) struct Dropped {
    oid: Oid,
    name_there: String,
    /// The replica sets that have the database.
    clusters: Vec<Arc<str>>,
}

impl Core {
    /// Drops a database from the other replica sets if it no longer exists on the coordinator. Warns the client about
    /// each replica set on which that fails.
    pub(crate) async fn drop_there(&self, Dropped { oid, name_there, clusters }: Dropped, client: &mut impl Client) {
        if self.databases.borrow().contains_key(&oid) {
            return;
        }
        let command = format!("DROP DATABASE IF EXISTS {name_there} WITH (FORCE)");
        for cluster in clusters {
            let dropped = async { self.speak_to(&cluster, &self.config.database).await?.command(&command).await };
            if let Err(reason) = dropped.await {
                warn_that_it_stays(&name_there, &cluster, &reason, client);
            }
        }
    }

    /// Generates the remote name for a new database.
    pub(crate) fn new_name_there(&self) -> String {
        format!("{OWN}{:016x}", self.next_random())
    }

    /// Returns the name of a database on the other replica sets.
    pub(crate) fn name_there(&self, database: Oid) -> String {
        let shared = self.shared.borrow();
        let made = shared.databases.iter().chain(&shared.first).find(|made| made.oid() == database);
        let name = made.map(|made| made.known_as.as_ref().unwrap_or(&made.name)).filter(|name| !name.is_empty());
        name.unwrap_or(&self.config.database).clone()
    }

    /// Opens a remote session for a user and database. Creates the database on the replica set if it is missing.
    pub(super) async fn open_branch(
        &self,
        cluster: &str,
        user: &str,
        database: Oid,
        aside: impl Fn() -> Aside,
    ) -> Result<Branch, SqlError> {
        let name = self.name_there(database);
        let open = async || {
            let line =
                self.reach(cluster).await.map_err(|reason| SqlError::new(SqlState::CONNECTION_EXCEPTION, reason))?;
            let mut branch = Branch::open(line, user, &name, Some(aside())).await?;
            self.mark_as_own(&mut branch).await?;
            Ok::<_, SqlError>(branch)
        };
        let opened = match open().await {
            Err(error) if error.state() == SqlState::INVALID_CATALOG_NAME && database != FIRST_DATABASE => {
                let mut first = self.speak_to(cluster, &self.config.database).await?;
                // CREATE DATABASE fails if another session has just created it, so the error counts only if connecting
                // fails again.
                let is_ascii = self.databases.borrow().get(&database).is_some_and(|own| own.home.ascii_ctype);
                let ctype = if is_ascii { " LC_CTYPE 'C'" } else { "" };
                let made = first.command(&format!("CREATE DATABASE {}{ctype}", quote_ident(&name))).await;
                open().await.map_err(|error| made.err().unwrap_or(error))
            }
            opened => opened,
        };
        opened.map_err(|error| match error.state() {
            SqlState::SERIALIZATION_FAILURE => error,
            _ => unreachable(cluster, &error.fields().message),
        })
    }
}

impl Session {
    /// Schedules a database to be dropped from the other replica sets after DROP DATABASE has committed.
    pub(crate) async fn drop_database_there(
        &mut self,
        database: Oid,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        let name = self.core.name_there(database);
        if !self.core.has_far_tiers() || !is_own(&name) {
            return Ok(());
        }
        let (mark, tiers) = (self.core.name_for_others().await?, self.core.far_tiers());
        let mut clusters: Vec<Arc<str>> = Vec::new();
        for (cluster, _) in tiers.iter().flat_map(|tier| &tier.clusters) {
            let is_ours = async {
                // A prepared transaction keeps the database in use until the replica set has received its outcome.
                self.core.until_heard(cluster, &Rows::any()).await?;
                self.core.check_marks(cluster, &name, &mark).await
            };
            match is_ours.await {
                Ok(()) => clusters.push(cluster.clone()),
                Err(error) if error.state() == SqlState::INVALID_CATALOG_NAME => {}
                Err(reason) => warn_that_it_stays(&name, cluster, &reason, client),
            }
        }
        self.far.dropped = Some(Dropped { oid: database, name_there: name, clusters });
        Ok(())
    }
}

fn warn_that_it_stays(name: &str, cluster: &str, reason: &SqlError, client: &mut impl Client) {
    let stays = format!("could not drop database {name} on replica set \"{cluster}\": {}", reason.fields().message);
    client.notice(Severity::Warning, &SqlError::new(reason.state(), stays));
}

fn is_own(name: &str) -> bool {
    name.strip_prefix(OWN).is_some_and(|digits| digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit()))
}
