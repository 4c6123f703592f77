//! Temporary objects of a session, as committed and as changed by the running transaction.
//!
//! They exist only in this session's catalog, so creating one neither takes the catalog lock nor invalidates other
//! sessions' plans. See `cairn_sql_catalog::temporary`.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::schema::{OnCommit, Relation, TableKind};
use cairn_sql_catalog::{Catalog, Oid, Temporary, temporary};
use cairn_sql_types::SqlError;
use cairn_txn::{Access, Isolation};

use crate::client::Client;
use crate::ddl::Work;
use crate::failure::{Failure, txn_error};
use crate::session::Session;

/// Temporary objects, if there are any.
pub(crate) type Own = Option<Arc<Temporary>>;

/// The session's committed temporary objects.
#[derive(Default)]
pub(crate) struct OwnObjects {
    pub(crate) committed: Own,
    /// The cached result of merging them into a catalog.
    merged: RefCell<Option<Merged>>,
}

struct Merged {
    base: Arc<Catalog>,
    stamp: u64,
    catalog: Arc<Catalog>,
}

impl OwnObjects {
    /// Returns `base` with the temporary objects added.
    fn merge(&self, base: Arc<Catalog>, own: &Temporary) -> Arc<Catalog> {
        let mut merged = self.merged.borrow_mut();
        if let Some(known) = &*merged
            && known.stamp == own.stamp
            && Arc::ptr_eq(&known.base, &base)
        {
            return known.catalog.clone();
        }
        let catalog = Arc::new(base.with_temporary(own));
        *merged = Some(Merged { base, stamp: own.stamp, catalog: catalog.clone() });
        catalog
    }
}

impl Session {
    /// Returns the OID of this session's temporary schema.
    pub(crate) fn temporary_schema(&self) -> Oid {
        Oid::temporary_schema(self.process)
    }

    /// Returns the temporary objects that the next statement sees.
    pub(crate) fn own_objects(&self) -> Option<&Arc<Temporary>> {
        let changed = self.state.active_ref().and_then(|active| active.temporary.as_ref());
        changed.unwrap_or(&self.own.committed).as_ref()
    }

    /// Returns the catalog for the next statement, including the session's temporary objects. It is the transaction's
    /// private catalog if there is one.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        let base = match self.state.active_ref().and_then(|active| active.catalog.clone()) {
            Some(private) => private,
            None => self.snapshot_placement().map_or_else(|| self.database.catalog(), |old| old.catalog.clone()),
        };
        match self.own_objects() {
            None => base,
            Some(own) => self.own.merge(base, own),
        }
    }

    /// The version of [`Self::catalog`], combined with the session state that binding depends on.
    pub(crate) fn catalog_version(&self) -> u64 {
        if self.has_private_catalog() { self.version_of(&self.catalog()) } else { self.shared_version() }
    }

    /// The version of the catalog that statements outside a transaction with DDL see.
    pub(crate) fn shared_version(&self) -> u64 {
        match &self.own.committed {
            None => self.database.version() ^ self.binding_stamp(),
            Some(_) => self.version_of(&self.catalog()),
        }
    }

    /// Runs the ON COMMIT actions, just before the commit.
    pub(crate) async fn clear_on_commit(&mut self, deadline: Option<Instant>) -> Result<(), Failure> {
        let Some(own) = self.own_objects() else { return Ok(()) };
        let with = |wanted: OnCommit| {
            let due = own.tables().filter(|table| table.kind == TableKind::Temporary(wanted));
            due.cloned().collect::<Vec<_>>()
        };
        let (emptied, dropped) = (with(OnCommit::DeleteRows), with(OnCommit::Drop));
        let writes = self.state.active_ref().is_some_and(|active| active.txn.access() == Access::ReadWrite);
        if !writes || (emptied.is_empty() && dropped.is_empty()) {
            return Ok(());
        }
        self.begin_statement()?;
        let dropped: Vec<Oid> = dropped.iter().map(|table| table.oid).collect();
        loop {
            let changed = self.try_change(true, |work| {
                work.drop_quietly(&dropped)?;
                for table in &emptied {
                    work.empty_if_filled(table)?;
                }
                Ok(String::new())
            });
            match changed {
                Ok(_) => return Ok(()),
                Err(stop) => self.pause(stop, deadline).await?,
            }
        }
    }

    /// Executes DISCARD TEMP, which drops all temporary objects in the running transaction.
    pub(crate) async fn discard_temporary(
        &mut self,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        let Some(own) = self.own_objects().cloned() else { return Ok(()) };
        self.ensure_transaction(None)?;
        self.begin_statement()?;
        let all: Vec<Oid> = own.relations.iter().map(|relation| relation.identity().2).collect();
        let change = |work: &mut Work<'_>| work.drop_quietly(&all).map(|()| String::new());
        self.change_catalog(deadline, client, true, &[change]).await?;
        Ok(())
    }

    /// Drops all temporary objects in a separate transaction.
    pub(crate) fn drop_own_objects(&mut self) -> Result<(), SqlError> {
        let Some(own) = self.own.committed.take() else { return Ok(()) };
        let core = self.core.clone();
        core.with_shard(|shard| {
            let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
            shard.begin_statement(&mut txn)?;
            temporary::remove(shard, &mut txn, &own)?;
            shard.commit(txn)
        })
        .map_err(txn_error)?;
        let mut sequences = core.sequences.borrow_mut();
        for relation in &own.relations {
            if let Relation::Sequence(sequence) = relation {
                sequences.forget(sequence.place);
            }
        }
        core.services.kick();
        Ok(())
    }
}
