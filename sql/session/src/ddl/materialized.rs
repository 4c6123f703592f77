//! REFRESH MATERIALIZED VIEW.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::schema::{Index, Materialized, Table, TableKind};
use cairn_sql_short::Stop;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::SqlError;

use super::{Work, stop};
use crate::client::Client;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::role_switch::RoleSwitch;
use crate::run::Completed;
use crate::session::Session;

impl Session {
    /// Runs the refresh as the view's owner, because the query can call that role's functions. Any parameters that
    /// those functions change are restored afterwards.
    pub(super) async fn refresh(
        &mut self,
        prepared: &Prepared,
        table: &Table,
        query: Option<&Query>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let _switch = RoleSwitch::restricted(self, self.catalog().owner(class::RELATION, table.oid));
        let mark = self.settings.mark();
        let completed = Box::pin(self.replace_rows(prepared, table, query, deadline, client)).await?;
        self.grant_requests(deadline, client).await?;
        for (name, value) in self.settings.rollback_to(mark) {
            self.tell(name, &value, client);
        }
        Ok(completed)
    }

    async fn replace_rows(
        &mut self,
        prepared: &Prepared,
        table: &Table,
        query: Option<&Query>,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let settled = match query {
            Some(query) => Box::pin(self.settled_query(query, prepared, &[], deadline)).await?,
            None => None,
        };
        let query = settled.as_ref().and_then(Prepared::query).or(query);
        let empty = |work: &mut Work<'_>| work.refill(table.oid, query.is_some()).map(|()| String::new());
        self.change_catalog(deadline, client, false, &[empty]).await?;
        if let Some(query) = query {
            let table = self.catalog().table(table.oid).cloned();
            let table = table.ok_or_else(|| SqlError::internal("locked table is missing from the catalog"))?;
            self.fill(&table, query, settled.as_ref().unwrap_or(prepared), &[], deadline).await?;
            let index = |work: &mut Work<'_>| {
                let fill = |index: &Arc<Index>| Task::FillIndex { table: table.clone(), index: index.clone() };
                work.tasks.extend(table.indexes.iter().map(fill));
                Ok(String::new())
            };
            self.change_catalog(deadline, client, false, &[index]).await?;
        }
        Ok(Completed::tag("REFRESH MATERIALIZED VIEW"))
    }
}

impl Work<'_> {
    /// Empties the materialized view and sets its `populated` flag.
    fn refill(&mut self, oid: Oid, populated: bool) -> Result<(), Stop> {
        self.empty_table(oid)?;
        let mut changed = (*self.table(oid)?).clone();
        let query = changed.materialized().ok_or_else(|| SqlError::internal("materialized view has no query"))?;
        changed.kind = TableKind::Materialized(Arc::new(Materialized { view: query.view.clone(), populated }));
        self.edit.put_table(changed).map_err(stop)?;
        Ok(())
    }
}
