//! Temporary objects of a session, as committed and as changed by the running transaction.
//!
//! They exist only in this session's catalog, so creating one neither takes the catalog lock nor invalidates other
//! sessions' plans. See `cairn_sql_catalog::temporary`.

use std::cell::RefCell;
use std::sync::Arc;

use cairn_sql_catalog::schema::Relation;
use cairn_sql_catalog::{Catalog, Oid, Temporary, temporary};
use cairn_sql_types::SqlError;
use cairn_txn::{Access, Isolation};

use crate::backend::Backend;
use crate::failure::txn_error;
use crate::plan::prepare;
use crate::transaction::state::ActiveTransaction;

/// Temporary objects, if there are any.
pub type TemporarySet = Option<Arc<Temporary>>;

/// The session's committed temporary objects.
#[derive(Default)]
pub(crate) struct TemporaryObjects {
    pub(crate) committed: TemporarySet,
    /// The cached result of merging them into a catalog.
    merged: RefCell<Option<Merged>>,
}

struct Merged {
    base: Arc<Catalog>,
    stamp: u64,
    catalog: Arc<Catalog>,
}

impl TemporaryObjects {
    /// Returns `base` with the temporary objects added.
    fn merge(&self, base: Arc<Catalog>, objects: &Temporary) -> Arc<Catalog> {
        let mut merged = self.merged.borrow_mut();
        if let Some(known) = &*merged
            && known.stamp == objects.stamp
            && Arc::ptr_eq(&known.base, &base)
        {
            return known.catalog.clone();
        }
        let catalog = Arc::new(base.with_temporary(objects));
        *merged = Some(Merged { base, stamp: objects.stamp, catalog: catalog.clone() });
        catalog
    }
}

impl Backend {
    /// Returns the OID of this session's temporary schema.
    pub fn temporary_schema(&self) -> Oid {
        Oid::temporary_schema(self.process)
    }

    /// Returns the temporary objects that the next statement sees.
    #[inline]
    pub fn temporary_objects(&self) -> Option<&Arc<Temporary>> {
        let changed = self.state.active_ref().and_then(|active| active.temporary.as_ref());
        changed.unwrap_or(&self.connection.temporary.committed).as_ref()
    }

    /// Returns the catalog for the next statement, including the session's temporary objects. It is the transaction's
    /// private catalog if there is one.
    #[inline]
    pub fn catalog(&self) -> Arc<Catalog> {
        let base = match self.state.active_ref() {
            // Temporary tables have no history.
            Some(ActiveTransaction { past: Some(past), .. }) => return past.clone(),
            Some(active @ ActiveTransaction { catalog: Some(private), .. }) => active.merged(private, &self.database),
            _ => self.snapshot_placement().map_or_else(|| self.database.catalog(), |old| old.catalog.clone()),
        };
        match self.temporary_objects() {
            None => base,
            Some(objects) => self.connection.temporary.merge(base, objects),
        }
    }

    /// The version of `catalog`, combined with the session state that binding depends on.
    #[inline]
    pub fn catalog_version(&self) -> u64 {
        match self.has_private_catalog() || self.connection.temporary.committed.is_some() {
            true => private_version(self),
            false => self.database.version() ^ prepare::binding_stamp(self),
        }
    }
}

#[cold]
fn private_version(backend: &Backend) -> u64 {
    prepare::binding_version(backend, &backend.catalog())
}

/// Drops all temporary objects in a separate transaction.
pub fn drop_temporary_objects(backend: &mut Backend) -> Result<(), SqlError> {
    let Some(objects) = backend.connection.temporary.committed.take() else { return Ok(()) };
    let core = backend.core.clone();
    core.with_shard(|shard| {
        let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
        shard.begin_statement(&mut txn)?;
        temporary::remove(shard, &mut txn, &objects)?;
        shard.commit(txn)
    })
    .map_err(txn_error)?;
    let mut sequences = core.sequences.borrow_mut();
    for relation in &objects.relations {
        if let Relation::Sequence(sequence) = relation {
            sequences.forget(sequence.place);
        }
    }
    core.services.kick();
    Ok(())
}
