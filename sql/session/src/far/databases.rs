//! Databases beside the first, on other clusters.
//!
//! Each gets a name of its own for them when it is made, which no other database has and no rename changes. A cluster gets such a database
//! when the first session needs it there, and loses it when it is dropped here.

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

/// What these names begin with. Databases without one were made by hand on each cluster.
const OWN: &str = "cairn_";

/// A database that a transaction drops.
pub(crate) struct Dropped {
    oid: Oid,
    name_there: String,
    /// Those that have it.
    clusters: Vec<Arc<str>>,
}

impl Core {
    /// Other clusters drop a database, if it has gone here. The client hears where it stays.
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

    /// A name on other clusters for a new database.
    pub(crate) fn new_name_there(&self) -> String {
        format!("{OWN}{:016x}", self.next_random())
    }

    /// What other clusters call a database.
    pub(crate) fn name_there(&self, database: Oid) -> String {
        let shared = self.shared.borrow();
        let made = shared.databases.iter().chain(&shared.first).find(|made| made.oid() == database);
        let name = made.map(|made| made.known_as.as_ref().unwrap_or(&made.name)).filter(|name| !name.is_empty());
        name.unwrap_or(&self.config.database).clone()
    }

    /// A session of a user in a database on another cluster, which is made if it is not there.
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
                // Somebody else may have been quicker.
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
    /// A database is being dropped: when that has committed, other clusters drop it, too.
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
                // Until a cluster has heard how the last transaction ended, that one uses the database.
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
    let stays = format!("database {name} stays on replica set \"{cluster}\": {}", reason.fields().message);
    client.notice(Severity::Warning, &SqlError::new(reason.state(), stays));
}

fn is_own(name: &str) -> bool {
    name.strip_prefix(OWN).is_some_and(|digits| digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit()))
}
