//! One page of a result. A page ends only when a further result row is known to exist, and never inside a group.

use std::ops::Range;

use cairn_cql_protocol::request::Paging;
use cairn_cql_protocol::response::Response;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, footprint};

use super::Select;
use super::position::Position;
use super::projection::Projection;
use crate::budget::Budget;
use crate::expr::aggregate::Accumulator;
use crate::expr::{Scope, Term, evaluate_all};
use crate::restrictions::Predicate;
use crate::schema::Origin;
use crate::storage::row::Cell;
use crate::{Result, Value, invalid};

/// A page that reaches this size ends early.
const PAGE_BYTES: usize = 8 << 20;

/// Which row the page needs next.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    NextRow,
    NextPartition,
    Stop,
}

struct Group {
    first_row: Vec<Cell>,
    accumulators: Vec<Accumulator>,
}

pub(super) struct Page<'a> {
    pub(super) select: &'a Select,
    pub(super) scope: Scope<'a>,
    pub(super) budget: &'a Budget<'a>,
    /// Each with its evaluated right side.
    pub(super) filters: Vec<(&'a Predicate, Value)>,
    pub(super) position: Position,
    /// The token of the partition that is being read, in a scan in token order.
    pub(super) token: i64,
    limit: usize,
    partition_limit: usize,
    page_size: Option<usize>,
    group: Option<Group>,
    /// The number of result rows, including the open group's.
    count: usize,
    encoded: Vec<u8>,
    /// For a merged result, the key of each row and its place in `encoded`.
    unsorted: Vec<(Vec<Datum>, Range<usize>)>,
    unsorted_bytes: usize,
    charge: MemoryCharge,
    has_more: bool,
}

fn evaluate_limit(limit: Option<&Term>, scope: &Scope<'_>) -> Result<usize> {
    match limit.map(|limit| limit.evaluate(scope)).transpose()? {
        None | Some(Value::Unset) => Ok(usize::MAX),
        Some(Value::Int(limit @ 1..)) => Ok(limit as usize),
        Some(_) => invalid!("LIMIT must be strictly positive"),
    }
}

impl<'a> Page<'a> {
    pub(super) fn new(
        select: &'a Select,
        scope: Scope<'a>,
        paging: Paging<'_>,
        budget: &'a Budget<'a>,
    ) -> Result<Self> {
        let (table, restrictions) = (&select.table, &select.restrictions);
        let enforced =
            if table.origin == Origin::System { 0 } else { restrictions.prefix.len() + restrictions.slice.len() };
        let filters =
            restrictions.all().skip(enforced).map(|own| own.operand(table, &scope).map(|operand| (own, operand)));
        let limit = evaluate_limit(select.limit.as_ref(), &scope)?;
        let partition_limit =
            if select.is_distinct { 1 } else { evaluate_limit(select.partition_limit.as_ref(), &scope)? };
        Ok(Self {
            filters: filters.collect::<Result<_>>()?,
            position: paging.state.map(|state| Position::decode(state, select)).transpose()?.unwrap_or_default(),
            partition_limit: if select.is_merged && select.group_len != Some(0) {
                partition_limit.min(limit)
            } else {
                partition_limit
            },
            page_size: paging.page_size.filter(|_| !select.is_merged),
            token: 0,
            group: None,
            count: 0,
            encoded: Vec::new(),
            unsorted: Vec::new(),
            unsorted_bytes: 0,
            charge: MemoryCharge::default(),
            has_more: false,
            select,
            scope,
            budget,
            limit,
        })
    }

    pub(super) fn has_partition_limit(&self) -> bool {
        self.partition_limit != usize::MAX
    }

    /// Returns how many more rows of a partition are needed at most, if none is discarded.
    pub(super) fn rows_wanted(&self) -> usize {
        if self.select.group_len.is_some() {
            return usize::MAX;
        }
        let in_page = self.page_size.map_or(usize::MAX, |size| size + 1 - self.count);
        in_page.min(self.remaining()).min(self.partition_limit).max(1)
    }

    fn remaining(&self) -> usize {
        if self.select.is_merged { usize::MAX } else { self.limit.saturating_sub(self.position.returned) }
    }

    /// Returns whether `key` and the last row's key have the same first `length` columns.
    fn continues(&self, key: &[Datum], length: usize) -> bool {
        let prefixes = key.get(..length).zip(self.position.key.get(..length));
        prefixes.is_some_and(|(new, last)| self.select.table.rows.compare_keys(new, last).is_eq())
    }

    /// Offers the next row, with its stored key.
    pub(super) async fn push(&mut self, row: Vec<Cell>, key: &[Datum]) -> Result<Flow> {
        self.budget.pause().await?;
        let (select, scope) = (self.select, Scope { row: &row, ..self.scope });
        for (filter, operand) in &self.filters {
            if !filter.holds(operand, &scope)? {
                return Ok(if super::is_per_row(&select.table, filter.columns.start) {
                    Flow::NextRow
                } else {
                    Flow::NextPartition
                });
            }
        }
        let is_new_row = self.group.is_none() || !select.group_len.is_some_and(|length| self.continues(key, length));
        let mut in_partition =
            if self.continues(key, select.table.partition_len) { self.position.returned_in_partition } else { 0 };
        // Without GROUP BY, the partition limit applies to the input of the aggregates.
        in_partition += usize::from(is_new_row || select.group_len == Some(0));
        if in_partition > self.partition_limit {
            return Ok(Flow::NextPartition);
        } else if is_new_row && !self.start_row().await? {
            return Ok(Flow::Stop);
        }
        key.clone_into(&mut self.position.key);
        (self.position.token, self.position.returned_in_partition) = (self.token, in_partition);
        if select.group_len.is_some() {
            let inputs = self.budget.compute(&select.aggregate_operands, &scope, evaluate_all).await?;
            let group = self.group.get_or_insert_with(|| Group::new(select, row.clone()));
            for ((aggregate, state), input) in select.aggregates.iter().zip(&mut group.accumulators).zip(inputs) {
                aggregate.add(state, input)?;
            }
            return Ok(Flow::NextRow);
        }
        self.emit(&scope).await?;
        Ok(match self.remaining() {
            0 => Flow::Stop,
            _ if in_partition == self.partition_limit => Flow::NextPartition,
            _ => Flow::NextRow,
        })
    }

    /// Counts a further result row. Returns false if the limit or the page has no room for it.
    async fn start_row(&mut self) -> Result<bool> {
        self.close_group().await?;
        if self.remaining() == 0 {
            return Ok(false);
        }
        self.has_more = self.page_size.is_some_and(|size| self.count == size || self.encoded.len() >= PAGE_BYTES);
        if !self.has_more {
            self.count += 1;
            self.position.returned += 1;
        }
        Ok(!self.has_more)
    }

    async fn close_group(&mut self) -> Result<()> {
        let Some(group) = self.group.take() else { return Ok(()) };
        let results = self.select.aggregates.iter().zip(group.accumulators).map(|(own, state)| own.finish(state));
        let aggregates = results.collect::<Result<Vec<_>>>()?;
        Box::pin(self.emit(&Scope { row: &group.first_row, aggregates: &aggregates, ..self.scope })).await
    }

    async fn emit(&mut self, scope: &Scope<'_>) -> Result<()> {
        let values = self.budget.compute(&self.select.projection, scope, Projection::evaluate).await?;
        let start = self.encoded.len();
        // A value that many selectors repeat is shared until it is encoded.
        let bytes: usize = values.iter().map(crate::expr::footprint).sum();
        self.budget.hold(&mut self.charge, start + self.unsorted_bytes + bytes)?;
        self.select.result.put_row(&values, &mut self.encoded);
        if self.select.is_merged {
            let mut key = self.position.key.clone();
            // Only the clustering columns take part in the order.
            key.iter_mut().take(self.select.table.partition_len).for_each(|datum| *datum = Datum::Null);
            key.resize(self.select.table.key_len, Datum::Null);
            self.unsorted_bytes += footprint::of_all(&key);
            self.unsorted.push((key, start..self.encoded.len()));
        }
        Ok(())
    }

    pub(super) async fn finish(mut self) -> Result<Response> {
        let select = self.select;
        if select.group_len == Some(0) && self.count == 0 {
            (self.group, self.count) = (Some(Group::new(select, Vec::new())), 1);
        }
        self.close_group().await?;
        if select.is_merged {
            let store = &select.table.rows;
            self.unsorted.sort_by(
                |(a, _), (b, _)| if select.is_backward { store.compare_keys(b, a) } else { store.compare_keys(a, b) },
            );
            self.unsorted.truncate(self.limit);
            self.count = self.unsorted.len();
            self.encoded = self.unsorted.iter().flat_map(|(_, place)| &self.encoded[place.clone()]).copied().collect();
        }
        let state = self.has_more.then(|| self.position.encode(select)).transpose()?;
        Ok(Response::page(&select.result, self.count, &self.encoded, state.as_deref()))
    }
}

impl Group {
    fn new(select: &Select, first_row: Vec<Cell>) -> Self {
        Self { first_row, accumulators: vec![Accumulator::default(); select.aggregates.len()] }
    }
}
