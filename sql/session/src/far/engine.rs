//! ALTER TABLE SET USING of a table that other clusters keep, [while it is used](crate::ddl::in_use).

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

/// As long as this is there, a table's clusters may give it new spaces at any moment.
struct ChangesEngine(Rc<Core>);

impl Drop for ChangesEngine {
    fn drop(&mut self) {
        self.0.undertakings.changes_engine.take();
    }
}

impl Session {
    /// Each cluster moves its rows by itself, beside the transaction here. Nothing but speed depends on their engine, so a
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
            let work =
                async |session: &mut Self, joined: &mut Joined| Ok(session.order(joined, &text, deadline).await?);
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
