//! What other clusters have to do with tables that [move while they are used](crate::ddl::in_use).

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::Trail;

use super::copies::key_values;
use super::join::{Joined, after_loss};
use super::moved::Load;
use crate::core::Core;
use crate::ddl::in_use::WRITES_AT_ONCE;
use crate::failure::Failure;
use crate::session::Session;

/// Rows that a statement names. So few may be left for the time in which others wait.
const ROWS_AT_ONCE: usize = 500;

/// As long as this is there, a table's clusters may give it new spaces at any moment.
struct ChangesEngine(Rc<Core>);

impl Drop for ChangesEngine {
    fn drop(&mut self) {
        self.0.undertakings.changes_engine.take();
    }
}

impl Session {
    /// SET TIER: the rows that are here go where they belong, and then those that have changed meanwhile. When that ends, `others` are this
    /// transaction's alone.
    pub(super) async fn send_all_in_use(
        &mut self,
        (table, others): (&Table, &[Arc<Table>]),
        load: &Load,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let mut trail = self.in_txn(|shard, _| shard.trail(vec![table.space]));
        self.see_now()?;
        self.send_all(table, load, deadline).await?;
        let catch_up = async |session: &mut Self| {
            let mut before = usize::MAX;
            loop {
                let rows = session.send_changed(table, load, &mut trail, deadline).await?;
                // Where others write faster than this, they have to wait.
                if rows <= ROWS_AT_ONCE || rows >= std::mem::replace(&mut before, rows) {
                    return Ok(());
                }
            }
        };
        self.take_over(others, deadline, catch_up).await?;
        Ok(self.see_now()?)
    }

    /// Lets the table be there as it is here now. Answers how many rows had changed.
    async fn send_changed(
        &mut self,
        table: &Table,
        load: &Load,
        trail: &mut Trail,
        deadline: Option<Instant>,
    ) -> Result<usize, Failure> {
        let mut changed = BTreeSet::new();
        let mut note = |key: &[u8]| {
            changed.insert(key.to_vec());
            Ok::<_, SqlError>(())
        };
        while !trail.follow(WRITES_AT_ONCE, |_, key, _| note(key))? {
            self.breathe(deadline).await?;
        }
        self.see_now()?;
        let keys: Vec<Vec<Datum>> = changed.iter().map(|key| key_values(table, key)).collect::<Result<_, _>>()?;
        // First all go, then all come as they are at one moment: rows may have exchanged values that are unique.
        self.delete_on(table, load.clusters(), &keys, deadline).await?;
        self.far.heard.clear();
        for keys in keys.chunks(ROWS_AT_ONCE) {
            let (rows, _) = self.rows_now(table, keys, deadline).await?;
            self.load(load, rows, deadline).await?;
        }
        Ok(keys.len())
    }

    /// SET USING: each cluster moves its rows by itself, beside the transaction here. Nothing but speed depends on their engine, so a
    /// statement that was cut off only has to be said again.
    pub(crate) async fn change_engine_there(
        &mut self,
        table: &Arc<Table>,
        engine: &str,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.core.undertakings.changes_engine.replace(Some(table.clone()));
        let _changes = ChangesEngine(self.core.clone());
        // They do not know of it.
        self.outlast_users(table, deadline).await?;
        let text = format!("ALTER TABLE {} SET USING {}", self.full_name(table), quote_ident(engine));
        for cluster in &table.clusters {
            let work = async |session: &mut Self, joined: &mut Joined| {
                Ok(session.order(joined, &text, deadline).await.map_err(|error| after_loss(error, false))?)
            };
            self.with_branch(cluster, true, deadline, work).await?;
        }
        Ok(())
    }

    /// What a cluster has to be told before it holds a moment for the running statement: a table's new spaces do not have that moment.
    pub(super) fn words_to_keep_spaces(&mut self, cluster: &Arc<str>) -> Option<String> {
        let table = self.core.undertakings.changes_engine.borrow().clone()?;
        let (objects, key) = (self.database.home.objects, table_lock_key(table.oid));
        let uses_it = self.in_txn(|shard, txn| shard.lock_held(txn, objects, &key)).is_some();
        let matters = uses_it && table.clusters.contains(cluster);
        matters.then(|| format!("LOCK TABLE {} IN ACCESS SHARE MODE", self.full_name(&table)))
    }
}
