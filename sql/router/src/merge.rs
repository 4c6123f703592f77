//! Merge plans. Each replica set answers a query for its own rows, and the coordinator appends, sorts or aggregates the
//! results.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_binder::partial_aggregate::{Combine, PartialAggregation};
use cairn_sql_binder::remote::{TableReference, is_preserved};
use cairn_sql_binder::tree::{Body, Distinct, Expr, Grouping, Query, Select, SortKey, Statement};
use cairn_sql_short::eval_constant;
use cairn_sql_types::compare::{compare, compare_ordered};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::key::{KeyColumn, is_indexable};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::sharding::distribution_columns;

/// How the coordinator merges partial results.
pub enum MergePlan {
    /// Concatenates them.
    Append,
    /// Sorts the rows and applies the limit.
    Sort {
        /// The sort keys.
        order: Vec<SortKey>,
        /// The maximum number of rows to return.
        limit: Option<usize>,
    },
    /// Combines equal groups column by column, and sorts them.
    Groups {
        /// The rule that combines each output column.
        columns: Vec<Combine>,
        /// The sort keys.
        order: Vec<SortKey>,
    },
    /// Combines the partial aggregates of a rewritten query, and evaluates the rest of the query on them.
    PartialAggregates(PartialAggregation),
}

/// Returns whether each row of the query's join derives from one row of a driving table, and only from rows on the same
/// replica set.
pub fn is_shard_local(statement: &mut Statement) -> bool {
    let mut mentions = statement.table_references();
    // Every replica set has the global tables.
    mentions.retain(|mention| mention.table.copies.is_empty());
    let Statement::Query(query) = &*statement else { return false };
    let Query { with, body: Body::Select(select), .. } = &**query else { return false };
    let is_first = |mention: &TableReference| select.from.iter().any(|item| is_preserved(item, mention.rel));
    let Some(first) = mentions.iter().position(is_first).filter(|_| with.is_empty()) else { return false };
    mentions.swap(0, first);
    mentions.len() == 1 || are_colocated(statement, &mentions)
}

/// Returns whether the tables have the same placement and are joined on their distribution keys.
fn are_colocated(statement: &mut Statement, mentions: &[TableReference]) -> bool {
    let first = &mentions[0].table;
    let is_alike = |mention: &TableReference| {
        mention.table.spread == first.spread
            && mention.table.clusters == first.clusters
            && mention.table.bucket_hash() == first.bucket_hash()
    };
    let relations: Vec<_> =
        mentions.iter().map(|mention| (mention.rel, distribution_columns(&mention.table).to_vec())).collect();
    first.spread.is_some() && mentions.iter().all(is_alike) && statement.joins_by(&relations)
}

/// Returns how to combine each output column, if the output has all grouping keys and all its aggregates can be
/// combined.
fn combine_rules(select: &Select, grouping: &Grouping) -> Option<Vec<Combine>> {
    let mut keys = vec![false; grouping.keys.len()];
    let column = |target: &cairn_sql_binder::tree::Target| match &target.expr {
        _ if target.hidden => None,
        Expr::Group(at, ty) if is_indexable(ty.id) => {
            keys[*at] = true;
            Some(Combine::Key)
        }
        Expr::Aggregate(at, _) => {
            let call = &grouping.aggregates[*at];
            match call.aggregate.name {
                _ if call.distinct => None,
                "count" => Some(Combine::Sum),
                "sum" if matches!(call.ty.id, TypeId::INT8 | TypeId::NUMERIC | TypeId::FLOAT8) => Some(Combine::Sum),
                "min" | "bool_and" | "every" => Some(Combine::Least),
                "max" | "bool_or" => Some(Combine::Greatest),
                _ => None,
            }
        }
        _ => None,
    };
    let columns: Option<Vec<Combine>> = select.targets.iter().map(column).collect();
    columns.filter(|_| grouping.sets.len() == 1 && keys.iter().all(|seen| *seen))
}

/// Combines the rows that have equal grouping keys. `columns` has the rule for each column.
pub fn merge_groups(rows: Vec<Vec<Datum>>, columns: &[Combine], types: &[TypeId]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let mut groups: BTreeMap<Vec<u8>, Vec<Datum>> = BTreeMap::new();
    for row in rows {
        let mut key = Vec::new();
        let mut writer = KeyWriter::new(&mut key);
        for ((value, ty), _) in row.iter().zip(types).zip(columns).filter(|(_, column)| **column == Combine::Key) {
            KeyColumn { ty: *ty, order: KeyOrder::ASC, nullable: true }.encode(value, &mut writer)?;
        }
        match groups.entry(key) {
            std::collections::btree_map::Entry::Vacant(free) => drop(free.insert(row)),
            std::collections::btree_map::Entry::Occupied(mut known) => {
                for (at, (known, value)) in known.get_mut().iter_mut().zip(row).enumerate() {
                    *known = combine(columns[at], types[at], known.clone(), value)?;
                }
            }
        }
    }
    Ok(groups.into_values().collect())
}

fn combine(column: Combine, ty: TypeId, one: Datum, other: Datum) -> Result<Datum, SqlError> {
    Ok(match (column, one, other) {
        (Combine::Key, one, _) | (_, one, Datum::Null) => one,
        (_, Datum::Null, other) => other,
        (Combine::Least, one, other) => {
            if compare(ty, &one, &other).is_le() {
                one
            } else {
                other
            }
        }
        (Combine::Greatest, one, other) => {
            if compare(ty, &one, &other).is_ge() {
                one
            } else {
                other
            }
        }
        (Combine::Sum, Datum::Int8(one), Datum::Int8(other)) => {
            let sum = one.checked_add(other);
            Datum::Int8(sum.ok_or_else(|| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "bigint out of range"))?)
        }
        (Combine::Sum, Datum::Numeric(one), Datum::Numeric(other)) => Datum::Numeric(one.checked_add(other)?),
        (Combine::Sum, Datum::Float8(one), Datum::Float8(other)) => Datum::Float8(one + other),
        (Combine::Sum, ..) => return Err(SqlError::internal("partial sums have different types")),
    })
}

/// Compares two result rows by the sort keys of ORDER BY.
pub fn compare_rows(one: &[Datum], other: &[Datum], order: &[SortKey], types: &[TypeId]) -> Ordering {
    let by = |key: &SortKey| {
        let order = KeyOrder { descending: key.descending, nulls_first: key.nulls_first };
        compare_ordered(types[key.target], order, &one[key.target], &other[key.target])
    };
    order.iter().map(by).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// Plans a merge for which the replica sets run the unchanged query.
pub fn plan_merge(context: &EvalContext<'_>, query: &Query, params: &[Datum]) -> Result<Option<MergePlan>, SqlError> {
    let Query { body: Body::Select(select), offset: None, with_ties: false, .. } = query else { return Ok(None) };
    let order = query.order_by.clone();
    let is_seen = order.iter().all(|key| key.target < query.columns.len());
    if !is_seen || !select.windows.is_empty() || select.having.is_some() || select.distinct != Distinct::No {
        return Ok(None);
    }
    let limit = match &query.limit {
        None => None,
        Some(limit) if limit.any(Expr::is_subquery) => return Ok(None),
        Some(limit) => match eval_constant(limit, limit.ty(), params, context)? {
            Datum::Int8(limit) => Some(usize::try_from(limit).unwrap_or(0)),
            _ => None,
        },
    };
    Ok(match &select.grouping {
        None if order.is_empty() && limit.is_none() => Some(MergePlan::Append),
        None => Some(MergePlan::Sort { order, limit }),
        Some(_) if limit.is_some() => None,
        Some(grouping) => combine_rules(select, grouping).map(|columns| MergePlan::Groups { columns, order }),
    })
}
