//! Queries that run on the coordinator: each remote table is replaced by its fetched rows.

use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::TableUse;
use cairn_sql_binder::elsewhere::Mention;
use cairn_sql_binder::tree::{Cte, Query, Statement};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, SqlState};

use super::refused;
use super::seat::Seat;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::session::Session;
use crate::stages::part;

/// Maximum number of remote rows that one operation holds in memory.
pub(super) const ROWS_MAX: usize = 1_000_000;

impl Session {
    /// Returns the quoted, schema-qualified name of a table.
    pub(crate) fn full_name(&self, table: &Table) -> String {
        self.name_in(table.schema, &table.name)
    }

    pub(super) fn name_in(&self, schema: Oid, name: &str) -> String {
        format!("{}.{}", self.schema_name(schema), quote_ident(name))
    }

    pub(super) fn schema_name(&self, schema: Oid) -> String {
        quote_ident(self.catalog().schema_by_oid(schema).map_or("", |schema| &schema.name))
    }

    /// Returns the statement with its remote tables replaced by their rows.
    pub(crate) async fn gather(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        let Some(mut statement) = prepared.statement().cloned() else { return Ok(prepared) };
        if prepared.calls_on_core() {
            self.inline_sequence_values(&mut statement, params)?;
        }
        self.bring_into(&mut statement, |_| true, params, deadline).await?;
        let rest = self.left_here(part(&prepared, statement)?);
        // Only the analytics executor can read fetched rows, and only the session's core can make these calls.
        if let Some(query) = rest.query().filter(|query| query.calls_apart().is_some_and(|apart| apart.has_calls()))
            && let Some(answer) = Box::pin(self.answer_found(&rest, params, deadline)).await?
        {
            self.aside.forget();
            let answer = Query::of_rows(query.columns.clone(), answer.rows.into());
            return Ok(Rc::new(part(&rest, Statement::Query(Box::new(answer)))?));
        }
        Ok(rest)
    }

    /// Runs a query that is part of another statement, on local and remote tables, and returns its rows.
    pub(crate) async fn rows_wherever(
        &mut self,
        query: Query,
        whole: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let mut query = Rc::new(part(whole, Statement::Query(Box::new(query)))?);
        if self.reaches_out(&query) {
            query = Box::pin(self.gather(query, params, deadline)).await?;
        }
        let rows = self.collect_query(&query, params, deadline).await?.rows.into();
        self.aside.forget();
        Ok(rows)
    }

    /// Replaces the remote tables that satisfy `wanted` by their rows.
    async fn bring_into(
        &mut self,
        statement: &mut Statement,
        wanted: impl Fn(&Mention) -> bool,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let found = self.fetch_tables(statement, wanted, params, deadline).await?;
        if statement.locked_relations().iter().any(|rel| found.contains_key(rel)) {
            return Err(refused("FOR UPDATE/SHARE on a remote table in this subquery").into());
        }
        statement.put_rows(&found);
        Ok(())
    }

    /// Fetches, before a data-modifying CTE runs, the rows that the rest of the statement reads from the remote tables
    /// that the CTE changes. The rest of the statement must not see those changes.
    pub(crate) async fn bring_before(
        &mut self,
        stage: &Statement,
        items: impl Iterator<Item = &mut Cte>,
        rest: &mut Statement,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let Some(target) = stage.target().filter(|table| !table.clusters.is_empty()) else { return Ok(()) };
        for item in items {
            match &mut item.write {
                Some(write) => self.bring_changed(write, target, params, deadline).await?,
                None => {
                    let mut query = Statement::Query(item.query.clone());
                    self.bring_changed(&mut query, target, params, deadline).await?;
                    if let Statement::Query(query) = query {
                        item.query = query;
                    }
                }
            }
        }
        self.bring_changed(rest, target, params, deadline).await
    }

    async fn bring_changed(
        &mut self,
        statement: &mut Statement,
        changed: &Table,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<(), Failure> {
        let target = statement.target().filter(|_| !matches!(statement, Statement::Insert(_))).map(|table| table.oid);
        if target == Some(changed.oid) {
            return Err(refused("modifying the same remote table twice in a statement with WITH").into());
        }
        // Referential actions may also change the referencing tables.
        let follows =
            |table: Oid| Some(table) != target && changed.referenced_by.iter().any(|(other, _)| *other == table);
        let is_changed = |mention: &Mention| mention.table.oid == changed.oid || follows(mention.table.oid);
        self.bring_into(statement, is_changed, params, deadline).await
    }

    /// Removes the remote tables from the table list of a statement that no longer accesses them.
    pub(super) fn left_here(&self, mut rest: Prepared) -> Rc<Prepared> {
        let catalog = self.catalog();
        if let Some(bound) = &mut rest.bound {
            let near = |used: &TableUse| catalog.table(used.table).is_none_or(|table| Seat::of_table(table).is_none());
            bound.tables.retain(near);
        }
        Rc::new(rest)
    }

    /// Fetches the remote rows of a query inside another command, such as DECLARE. Returns `None` if it reads no remote
    /// table.
    pub(crate) async fn brought_here(
        &mut self,
        query: &Query,
        prepared: &Prepared,
        params: &[Datum],
        deadline: Option<Instant>,
    ) -> Result<Option<Rc<Prepared>>, Failure> {
        if !self.reaches_out(prepared) {
            return Ok(None);
        }
        if let Some(rows) = self.settled_query(query, prepared, params, deadline).await? {
            return Ok(Some(self.left_here(rows)));
        }
        let inner = part(prepared, Statement::Query(Box::new(query.clone())))?;
        self.gather(Rc::new(inner), params, deadline).await.map(Some)
    }
}

pub(super) fn too_many() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("cannot hold more than {ROWS_MAX} remote rows in memory"))
}
