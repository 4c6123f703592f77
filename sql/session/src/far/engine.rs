//! Online `ALTER TABLE ... SET USING` for remote tables.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_types::functions::quote_ident;

use super::join::Joined;
use crate::core::Core;
use crate::failure::Failure;
use crate::session::Session;

/// Marks an engine change in progress. While it exists, the table's replica sets may replace its spaces at any time.
struct ChangesEngine(Rc<Core>);

impl Drop for ChangesEngine {
    fn drop(&mut self) {
        self.0.undertakings.changes_engine.take();
    }
}

impl Session {
    /// Changes a table's engine on each of its replica sets, outside the current transaction. The engine affects only
    /// performance, so an interrupted statement can simply be repeated.
    pub(crate) async fn change_engine_there(
        &mut self,
        table: &Arc<Table>,
        engine: &str,
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        self.core.undertakings.changes_engine.replace(Some(table.clone()));
        let _changes = ChangesEngine(self.core.clone());
        // Wait for transactions that began to use the table before the change was registered.
        self.outlast_users(table, deadline).await?;
        let text = format!("ALTER TABLE {} SET USING {}", self.full_name(table), quote_ident(engine));
        for cluster in &table.clusters {
            let work =
                async |session: &mut Self, joined: &mut Joined| Ok(session.order(joined, &text, deadline).await?);
            self.with_branch(cluster, true, deadline, work).await?;
        }
        Ok(())
    }

    /// Returns the `LOCK TABLE` command that a replica set needs before it holds a statement snapshot during an engine
    /// change. The table's new spaces would not contain that snapshot.
    pub(super) fn words_to_keep_spaces(&mut self, cluster: &Arc<str>) -> Option<String> {
        let table = self.core.undertakings.changes_engine.borrow().clone()?;
        let (objects, key) = (self.database.home.objects, table_lock_key(table.oid));
        let uses_it = self.in_txn(|shard, txn| shard.lock_held(txn, objects, &key)).is_some();
        let matters = uses_it && table.clusters.contains(cluster);
        matters.then(|| format!("LOCK TABLE {} IN ACCESS SHARE MODE", self.full_name(&table)))
    }
}
