//! The instance's copy of the schema.
//!
//! The leader compares the catalog's version before each request. Another instance cannot, so it trusts its copy for
//! [`LEASE`] and then reads a counter of schema changes. CQL's DDL increments the counter and waits for that time before
//! it returns. The leader's background task increments it after SQL's DDL.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_cql_protocol::response::Event;
use cairn_sql_access::Session;

use super::Schema;
use super::load::load;
use crate::{Result, Server, cluster};

const LEASE: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct SchemaCache {
    schema: RefCell<Rc<Schema>>,
    /// The catalog version and the change counter that preceded the last load, where they were available.
    catalog_version: Cell<Option<u64>>,
    change_count: Cell<Option<i64>>,
    checked_at: Cell<Option<Instant>>,
}

impl SchemaCache {
    /// Returns the schema if it is known to be current for a session with this catalog version.
    pub(crate) fn current(&self, catalog_version: Option<u64>) -> Option<Rc<Schema>> {
        let is_current = match catalog_version {
            Some(_) => self.catalog_version.get() == catalog_version,
            None => self.checked_at.get().is_some_and(|at| at.elapsed() < LEASE),
        };
        is_current.then(|| self.schema.borrow().clone())
    }

    /// Returns whether this instance was the leader at the last refresh.
    pub(crate) fn is_on_leader(&self) -> bool {
        self.catalog_version.get().is_some()
    }

    /// Discards what is known about the copy. Catalog versions of different leaders are not comparable.
    pub(crate) fn invalidate(&self) {
        self.catalog_version.set(None);
        self.change_count.set(None);
        self.checked_at.set(None);
    }
}

/// Returns the current schema, and sends events for its changes. `is_forced` disregards the lease.
pub(crate) async fn refresh(server: &Server, is_forced: bool) -> Result<Rc<Schema>> {
    let cache = &server.schema;
    let work = async |admin: &mut Session| -> Result<Rc<Schema>> {
        let (catalog_version, started) = (admin.schema_version(), Instant::now());
        if let Some(schema) = cache.current(catalog_version).filter(|_| !is_forced || catalog_version.is_some()) {
            cache.checked_at.set(catalog_version.map(|_| started).or(cache.checked_at.get()));
            return Ok(schema);
        }
        let is_counted = catalog_version.is_none() && server.options.is_member;
        let change_count = if is_counted { cluster::schema_changes(admin).await? } else { None };
        let mut schema = cache.schema.borrow().clone();
        if is_forced || change_count.is_none() || change_count != cache.change_count.get() {
            schema = load(admin, &schema).await?;
            let older = cache.schema.replace(schema.clone());
            if !older.keyspaces.is_empty() && older.version != schema.version {
                schema.changes_since(&older).into_iter().for_each(|change| server.publish(Event::Schema(change)));
            }
        }
        cache.catalog_version.set(catalog_version);
        cache.change_count.set(change_count);
        cache.checked_at.set(Some(started));
        Ok(schema)
    };
    server.with_admin(work).await
}

/// Waits until every instance would see the DDL that has just committed.
pub(crate) async fn announce_change(server: &Server) -> Result<()> {
    server.schema.invalidate();
    if server.options.is_member {
        cluster::announce(server).await?;
        tokio::time::sleep(LEASE).await;
    }
    Ok(())
}
