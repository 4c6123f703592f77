//! Reads the rows of a query in result order, from the page's position.
//!
//! Partitions are stored in key order, whereas a scan returns them in token order. It therefore takes them from the token
//! index. Without that index, it lists all partition keys and sorts them. Only aggregates may read in key order.

use std::cmp::Ordering;

use cairn_cql_protocol::response::Response;
use cairn_cql_protocol::token::token;
use cairn_sql_access::{Rows, Session};
use cairn_sql_types::{Datum, footprint};

use super::position::Position;
use super::{Flow, Page, is_per_row, pushdown};
use crate::Result;
use crate::expr::Scope;
use crate::restrictions::Subject;
use crate::schema::{Kind, Table};
use crate::sql::Conditions;
use crate::storage::distinct_keys::{check_scales, check_zeros, has_decimal_partition_key};
use crate::storage::row::Cell;
use crate::storage::{Bound, Store};

/// The first batch is small, because the size of the rows is unknown.
const FIRST_BATCH_ROWS: usize = 128;
const BATCH_ROWS_MAX: usize = 1024;
const BATCH_BYTES: usize = 4 << 20;
/// The number of partitions that one pass over the keys selects for a scan in token order.
const TOKEN_PASS_PARTITIONS: usize = 8192;

/// A stored partition key with its token.
type Partition = (i64, Vec<Datum>);

/// The order in which partitions are listed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Key,
    Token,
}

impl Order {
    fn compare(self, store: &Store, a: &Partition, b: &Partition) -> Ordering {
        let by_token = if self == Self::Token { a.0.cmp(&b.0) } else { Ordering::Equal };
        by_token.then_with(|| store.compare_keys(&a.1, &b.1))
    }
}

pub(super) struct Reader<'a> {
    session: &'a mut Session,
    table: &'a Table,
    page: Page<'a>,
    /// Where the previous page has ended.
    start: Position,
    bounds: Vec<Bound>,
    pushed_filters: Conditions,
    /// The static cells of the current partition.
    statics: Vec<Cell>,
    partition_has_rows: bool,
    /// `None` after the reader has needed more statements than it may run.
    statements_left: Option<usize>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(session: &'a mut Session, page: Page<'a>, statements_max: usize) -> Result<Self> {
        let select = page.select;
        Ok(Self {
            session,
            table: &select.table,
            start: page.position.clone(),
            bounds: select.restrictions.bounds(&select.table, &page.scope)?,
            pushed_filters: pushdown::conditions(&page, &[Kind::PartitionKey, Kind::Clustering, Kind::Regular])?,
            statics: Vec::new(),
            partition_has_rows: false,
            statements_left: Some(statements_max),
            page,
        })
    }

    /// Returns the page, or `None` if it needs more statements.
    pub(super) async fn read(mut self) -> Result<Option<Response>> {
        let (table, select) = (self.table, self.page.select);
        let has_token_range = select.restrictions.all().any(|own| own.subject == Subject::Token);
        let uses_token_index = table.has_token_index && (has_token_range || !select.ignores_order());
        if select.restrictions.prefix_len > 0 {
            self.read_named_partitions().await?;
        } else if uses_token_index && table.statics.is_none() {
            Box::pin(self.read_rows_by_token()).await?;
        } else if uses_token_index {
            Box::pin(self.read_in_order(Order::Token)).await?;
        } else if !select.ignores_order() {
            Box::pin(self.read_sorted_by_token()).await?;
        } else if self.table.statics.is_some() || self.page.has_partition_limit() {
            Box::pin(self.read_in_order(Order::Key)).await?;
        } else {
            let after = self.start.key.clone();
            self.read_range(&[], after).await?;
        }
        match self.statements_left {
            Some(_) => self.page.finish().await.map(Some),
            None => Ok(None),
        }
    }

    fn may_run_statement(&mut self) -> bool {
        self.statements_left = self.statements_left.and_then(|left| left.checked_sub(1));
        self.statements_left.is_some()
    }

    /// Compares keys of one partition in the order in which they are read.
    fn compare_rows(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let order = self.table.rows.compare_keys(a, b);
        if self.page.select.is_backward { order.reverse() } else { order }
    }

    async fn read_named_partitions(&mut self) -> Result<()> {
        let (table, length) = (self.table, self.table.partition_len);
        let keys = self.page.select.restrictions.keys(table, &self.page.scope)?;
        check_zeros(table, &keys)?;
        if has_decimal_partition_key(table) {
            for key in &keys {
                Box::pin(check_scales(self.session, table, key)).await?;
            }
        }
        let mut keys = keys.iter().map(|key| table.rows.encode_key(0, key)).collect::<Result<Vec<_>>>()?;
        let compare_partitions = |a: &[Datum], b: &[Datum]| table.rows.compare_keys(&a[..length], b);
        keys.retain(|key| compare_partitions(key, &self.start.key).is_ge());
        keys.sort_by(|a, b| compare_partitions(a, b).then_with(|| self.compare_rows(a, b)));
        for prefixes in keys.chunk_by(|a, b| compare_partitions(a, b).is_eq()) {
            if self.read_partition(prefixes).await? == Flow::Stop {
                break;
            }
        }
        Ok(())
    }

    /// Returns the partition in which the previous page has ended.
    fn first_partition(&self) -> Option<Partition> {
        Some((self.start.token, self.start.key.get(..self.table.partition_len)?.to_vec()))
    }

    async fn read_in_order(&mut self, order: Order) -> Result<()> {
        let mut partitions = Vec::from_iter(self.first_partition());
        let mut after = Some(self.first_partition().unwrap_or((i64::MIN, Vec::new())));
        let mut limit = self.page.rows_wanted().min(BATCH_ROWS_MAX);
        while self.read_partitions(&partitions).await? != Flow::Stop
            && let Some(key) = after
        {
            (partitions, after) = self.list_partitions(order, &key, limit).await?;
            limit = (2 * limit).min(BATCH_ROWS_MAX);
        }
        Ok(())
    }

    /// Scans a table without static cells. It reads many small partitions with one statement.
    async fn read_rows_by_token(&mut self) -> Result<()> {
        let (store, length, tokens) = (&self.table.rows, self.table.partition_len, pushdown::token_range(&self.page));
        let has_clustering = self.table.key_len > length;
        if has_clustering && self.read_partitions(self.first_partition().as_slice()).await? == Flow::Stop {
            return Ok(());
        }
        let mut after = self.first_partition().unwrap_or((*tokens.start(), Vec::new()));
        let mut limit = self.page.rows_wanted().min(FIRST_BATCH_ROWS);
        while self.may_run_statement() {
            let (conditions, rest) = (self.pushed_filters.clone(), after.0..=*tokens.end());
            let batch = store.scan_tokens(self.session, &store.fields, conditions, rest, &after.1, limit).await?;
            let (mut rows, mut seen): (Vec<&[Datum]>, usize) = (batch.iter().collect(), 0);
            for partition in rows.chunk_by_mut(|a, b| store.compare_keys(&a[..length], b).is_eq()) {
                (after, _) = self.partition_of(store, partition[0])?;
                (self.page.token, seen) = (after.0, seen + partition.len());
                // The index does not order the rows of a partition, so the batch may lack any row of its last one.
                let flow = if has_clustering && seen == limit {
                    self.read_partition(std::slice::from_ref(&after.1)).await?
                } else {
                    partition.sort_by(|a, b| self.compare_rows(&a[..self.table.key_len], b));
                    self.push_rows(partition.iter().copied(), true).await?
                };
                if flow == Flow::Stop {
                    return Ok(());
                }
            }
            if batch.len() < limit {
                break;
            }
            limit = next_batch_size(&batch);
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    async fn read_sorted_by_token(&mut self) -> Result<()> {
        let table = self.table;
        let compare = |a: &Partition, b: &Partition| Order::Token.compare(&table.rows, a, b);
        let (mut partitions, mut has_more) = (Vec::from_iter(self.first_partition()), true);
        while self.read_partitions(&partitions).await? != Flow::Stop && has_more {
            let (last, mut after) = (std::mem::take(&mut partitions).pop(), Some(Partition::default()));
            while let Some(key) = after {
                let listed;
                (listed, after) = self.list_partitions(Order::Key, &key, BATCH_ROWS_MAX).await?;
                partitions.extend(
                    listed.into_iter().filter(|own| last.as_ref().is_none_or(|last| compare(own, last).is_gt())),
                );
                partitions.sort_by(compare);
                partitions.truncate(TOKEN_PASS_PARTITIONS);
            }
            has_more = partitions.len() == TOKEN_PASS_PARTITIONS;
        }
        Ok(())
    }

    /// Lists the candidate partitions of up to `limit` rows that follow `after`. Also returns the one to continue from.
    async fn list_partitions(
        &mut self,
        order: Order,
        after: &Partition,
        limit: usize,
    ) -> Result<(Vec<Partition>, Option<Partition>)> {
        let (table, tokens) = (self.table, pushdown::token_range(&self.page));
        let compare = |a: &Partition, b: &Partition| order.compare(&table.rows, a, b);
        let (mut partitions, mut ends) = (Vec::<Partition>::new(), Vec::<Partition>::new());
        for (store, mut conditions) in self.partition_sources()? {
            if !self.may_run_statement() {
                return Ok((Vec::new(), None));
            } else if !after.1.is_empty() {
                tokio::task::yield_now().await;
            }
            let rows = if order == Order::Token {
                let first = if after.1.is_empty() { *tokens.start() } else { after.0 };
                let (fields, rest) = (store.identifying_fields(), first..=*tokens.end());
                store.scan_tokens(self.session, fields, conditions, rest, &after.1, limit).await?
            } else {
                if !after.1.is_empty() {
                    store.restrict_after(&mut conditions, 0, &after.1, false);
                }
                store.scan_keys(self.session, &conditions, limit).await?
            };
            for (at, row) in rows.iter().enumerate() {
                self.page.budget.pause().await?;
                let (partition, is_candidate) = self.partition_of(store, row)?;
                ends.extend((at + 1 == limit).then(|| partition.clone()));
                partitions.extend(is_candidate.then_some(partition));
            }
        }
        // Beyond the first end, the list would lack the partitions of one store.
        let end = ends.into_iter().min_by(compare);
        if table.statics.is_some() {
            partitions.retain(|own| end.as_ref().is_none_or(|end| compare(own, end).is_le()));
            partitions.sort_by(compare);
        }
        partitions.dedup_by(|a, b| compare(a, b).is_eq());
        Ok((partitions, end))
    }

    /// Returns the stores that together contain every partition of the result, each with its conditions.
    fn partition_sources(&self) -> Result<Vec<(&'a Store, Conditions)>> {
        let table = self.table;
        let rows = (&table.rows, self.pushed_filters.clone());
        let Some(statics) = table.statics.as_ref().filter(|_| !self.restricts_rows()) else { return Ok(vec![rows]) };
        let needs_statics = self.page.filters.iter().any(|(own, _)| statics.positions.contains(&own.columns.start));
        let statics = (statics, pushdown::conditions(&self.page, &[Kind::PartitionKey, Kind::Static])?);
        Ok(if needs_statics { vec![statics] } else { vec![rows, statics] })
    }

    /// Returns a row's partition, and whether it passes the filters on the partition key.
    fn partition_of(&self, store: &Store, row: &[Datum]) -> Result<(Partition, bool)> {
        let columns = &self.table.columns[..self.table.partition_len];
        let key: Vec<Cell> = store.decode_key(row)?.into_iter().map(Cell::from).collect();
        let values = key.iter().zip(columns).map(|(cell, column)| (&cell.value, &column.ty));
        let partition = (token(values), row[..columns.len()].to_vec());
        for (filter, operand) in self.page.filters.iter().filter(|(own, _)| own.columns.end <= columns.len()) {
            if !filter.holds(operand, &Scope { row: &key, ..self.page.scope })? {
                return Ok((partition, false));
            }
        }
        Ok((partition, true))
    }

    fn restricts_rows(&self) -> bool {
        self.page.select.restrictions.all().any(|own| is_per_row(self.table, own.columns.start))
    }

    async fn read_partitions(&mut self, partitions: &[Partition]) -> Result<Flow> {
        for (token, key) in partitions {
            self.page.token = *token;
            if self.read_partition(std::slice::from_ref(key)).await? == Flow::Stop {
                return Ok(Flow::Stop);
            }
        }
        Ok(Flow::NextPartition)
    }

    /// Reads the rows under some key prefixes of one partition.
    async fn read_partition(&mut self, prefixes: &[Vec<Datum>]) -> Result<Flow> {
        let (table, partition) = (self.table, &prefixes[0][..self.table.partition_len]);
        let is_resumed = !self.start.key.is_empty() && table.rows.compare_keys(partition, &self.start.key).is_eq();
        let mut static_key = None;
        if let Some(store) = &table.statics {
            if !self.may_run_statement() {
                return Ok(Flow::Stop);
            }
            self.statics = vec![Cell::default(); store.columns.len()];
            if let Some(datums) = store.get(self.session, partition).await?.first() {
                let row = store.decode(datums, self.page.scope.now)?;
                static_key = row.exists().then(|| store.decode_key(datums)).transpose()?;
                self.statics = row.cells;
            }
        }
        self.partition_has_rows = is_resumed;
        for prefix in prefixes {
            let after = match if is_resumed { self.compare_rows(prefix, &self.start.key) } else { Ordering::Greater } {
                Ordering::Greater => Vec::new(),
                Ordering::Equal if prefix.len() < self.start.key.len() => self.start.key.clone(),
                _ => continue,
            };
            match self.read_range(prefix, after).await? {
                Flow::NextRow => tokio::task::coop::consume_budget().await,
                flow => return Ok(flow),
            }
        }
        // A partition that has only static cells appears as one row.
        let Some(key) = static_key.filter(|_| !self.partition_has_rows && !self.restricts_rows()) else {
            return Ok(Flow::NextPartition);
        };
        let mut row: Vec<Cell> = key.into_iter().map(Cell::from).collect();
        row.resize(table.key_len, Cell::default());
        row.append(&mut self.statics);
        self.page.push(row, partition).await
    }

    /// Reads the rows that have a key prefix, are within the bounds, and follow the key `after` unless it is empty.
    async fn read_range(&mut self, prefix: &[Datum], mut after: Vec<Datum>) -> Result<Flow> {
        let (table, is_backward) = (self.table, self.page.select.is_backward);
        let mut limit = self.page.rows_wanted().min(FIRST_BATCH_ROWS);
        while self.may_run_statement() {
            if prefix.len() == table.key_len {
                let rows = table.rows.get(self.session, prefix).await?;
                return self.push_rows(rows.iter(), true).await;
            }
            let conditions = self.range_conditions(prefix, &after)?;
            let rows = table.rows.scan(self.session, conditions, is_backward, limit).await?;
            let flow = self.push_rows(rows.iter(), !prefix.is_empty()).await?;
            let Some(last) = rows.get(limit - 1).filter(|_| flow == Flow::NextRow) else { return Ok(flow) };
            after = last[..table.key_len].to_vec();
            limit = next_batch_size(&rows);
            tokio::task::yield_now().await;
        }
        Ok(Flow::Stop)
    }

    fn range_conditions(&self, prefix: &[Datum], after: &[Datum]) -> Result<Conditions> {
        let (store, is_backward) = (&self.table.rows, self.page.select.is_backward);
        let mut conditions = self.pushed_filters.clone();
        store.restrict_prefix(&mut conditions, prefix);
        if !after.is_empty() {
            store.restrict_after(&mut conditions, prefix.len(), after, is_backward);
        }
        for bound in &self.bounds {
            let condition = store.bound_condition(&mut conditions.parameters, prefix.len(), bound)?;
            // The index scan must start at `after`, so the original start becomes a filter.
            let is_passed = !after.is_empty() && store.is_stored_lower(prefix.len(), bound) != is_backward;
            conditions.terms.push(if is_passed { format!("COALESCE({condition}, false)") } else { condition });
        }
        Ok(conditions)
    }

    async fn push_rows(&mut self, rows: impl Iterator<Item = &[Datum]>, is_one_partition: bool) -> Result<Flow> {
        let table = self.table;
        for datums in rows {
            let row = table.rows.decode(datums, self.page.scope.now)?;
            if row.exists() {
                self.partition_has_rows = true;
                let key = table.rows.decode_key(datums)?.into_iter().map(Cell::from);
                let cells = key.chain(self.statics.iter().cloned()).chain(row.cells).collect();
                let flow = self.page.push(cells, &datums[..table.key_len]).await?;
                if flow == Flow::Stop || flow == Flow::NextPartition && is_one_partition {
                    return Ok(flow);
                }
            }
        }
        Ok(Flow::NextRow)
    }
}

/// Returns how many rows to read after a full batch.
fn next_batch_size(rows: &Rows) -> usize {
    let row_bytes = 1 + rows.iter().map(footprint::of_all).sum::<usize>() / rows.len();
    (4 * rows.len()).min(BATCH_BYTES / row_bytes).clamp(1, BATCH_ROWS_MAX)
}
