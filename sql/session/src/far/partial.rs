//! Scatter-gather queries on one sharded table, or on co-located tables. Each replica set evaluates the query on its
//! own rows, and the coordinator merges the partial results.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_binder::elsewhere::{Mention, decides};
use cairn_sql_binder::groups_apart::{Combine, GroupsApart};
use cairn_sql_binder::tree::{Body, Distinct, Expr, Grouping, Query, Select, SortKey, Statement};
use cairn_sql_short::eval_constant;
use cairn_sql_types::compare::{compare, compare_ordered};
use cairn_sql_types::key::{KeyColumn, is_indexable};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::answer::Value;
use super::gather::{ROWS_MAX, too_many};
use super::join::Joined;
use super::spread::columns;
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::session::Session;
use crate::stages::part;

/// How the coordinator merges partial results.
pub(super) enum Merge {
    /// Concatenates them.
    Append,
    /// Sorts the rows and applies the limit.
    Sort { order: Vec<SortKey>, limit: Option<usize> },
    /// Combines equal groups column by column, and sorts them.
    Groups { columns: Vec<Combine>, order: Vec<SortKey> },
    /// Combines the partial aggregates of a rewritten query, and evaluates the rest of the query on them.
    Parts(GroupsApart),
}

impl Session {
    /// Returns how to merge the results of several replica sets for a statement, or `None` if they cannot be merged.
    pub(super) fn merge_of(
        &mut self,
        statement: &mut Statement,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Result<Option<Merge>, SqlError> {
        if prepared.is_staged() || !is_local(statement) {
            return Ok(None);
        }
        let Statement::Query(query) = &*statement else { return Ok(None) };
        match self.merge_of_answers(query, params)? {
            None => self.merge_of_parts(query, prepared),
            merge => Ok(merge),
        }
    }

    /// Plans a merge for which the replica sets run the unchanged query.
    fn merge_of_answers(&self, query: &Query, params: &[Datum]) -> Result<Option<Merge>, SqlError> {
        let Query { body: Body::Select(select), offset: None, with_ties: false, .. } = query else { return Ok(None) };
        let order = query.order_by.clone();
        let is_seen = order.iter().all(|key| key.target < query.columns.len());
        if !is_seen || !select.windows.is_empty() || select.having.is_some() || select.distinct != Distinct::No {
            return Ok(None);
        }
        let limit = match &query.limit {
            None => None,
            Some(limit) if limit.any(Expr::is_subquery) => return Ok(None),
            Some(limit) => match self.with_eval(|context| eval_constant(limit, limit.ty(), params, context))? {
                Datum::Int8(limit) => Some(usize::try_from(limit).unwrap_or(0)),
                _ => None,
            },
        };
        Ok(match &select.grouping {
            None if order.is_empty() && limit.is_none() => Some(Merge::Append),
            None => Some(Merge::Sort { order, limit }),
            Some(_) if limit.is_some() => None,
            Some(grouping) => combined(select, grouping).map(|columns| Merge::Groups { columns, order }),
        })
    }

    /// Plans a merge for which the replica sets compute partial aggregates.
    fn merge_of_parts(&mut self, query: &Query, prepared: &Prepared) -> Result<Option<Merge>, SqlError> {
        let text = prepared.text_as_bound();
        let (catalog, settings) = (self.catalog(), self.bind_settings());
        let apart = self.with_eval(|context| Ok(query.groups_apart(text, (&catalog, &settings, context))))?;
        let has_keys = |apart: &GroupsApart| {
            apart.columns.iter().all(|(ty, combine)| *combine != Combine::Key || is_indexable(*ty))
        };
        let Some(apart) = apart.filter(has_keys) else { return Ok(None) };
        let types: Vec<TypeId> = prepared.params().iter().map(|ty| ty.id).collect();
        // Bind the rewritten text to verify that it computes the intended partial aggregates.
        let asks = self.prepare_one(&apart.text, &types);
        let is_right = asks.is_ok_and(|asks| asks.query().is_some_and(|other| query.has_parts_in(other)));
        Ok((is_right && apart.rest(query, Vec::new())?.is_some()).then_some(Merge::Parts(apart)))
    }

    /// Fetches and combines partial aggregates. Returns the rest of the query, which reads the combined groups.
    pub(super) async fn rest_over_parts(
        &mut self,
        prepared: &Prepared,
        apart: &GroupsApart,
        sets: &[Arc<str>],
        values: &[Value],
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        let types: Vec<TypeId> = apart.columns.iter().map(|(ty, _)| *ty).collect();
        let combine: Vec<Combine> = apart.columns.iter().map(|(_, combine)| *combine).collect();
        let answers = self.answers_of_all(sets, (&apart.text, values), &types, ROWS_MAX, deadline).await?;
        let groups = groups(answers, &combine, &types)?;
        let rest = match prepared.query() {
            Some(query) => apart.rest(query, groups)?,
            None => None,
        };
        let rest = rest.ok_or_else(|| SqlError::internal("partial aggregates have no query"))?;
        Ok(self.left_here(part(prepared, Statement::Query(Box::new(rest)))?))
    }

    /// Runs a query on these replica sets and merges the results.
    pub(super) async fn merged(
        &mut self,
        sets: &[Arc<str>],
        (text, values): (&str, &[Value]),
        types: &[TypeId],
        merge: &Merge,
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        let answers = self.answers_of_all(sets, (text, values), types, ROWS_MAX, deadline).await?;
        let (mut rows, order, limit) = match merge {
            Merge::Append => (answers, &[][..], None),
            Merge::Sort { order, limit } => (answers, order.as_slice(), *limit),
            Merge::Groups { columns, order } => (groups(answers, columns, types)?, order.as_slice(), None),
            Merge::Parts(_) => {
                return Err(SqlError::internal("partial aggregates cannot be returned as a result").into());
            }
        };
        rows.sort_by(|one, other| in_order(one, other, order, types));
        rows.truncate(limit.unwrap_or(usize::MAX));
        Ok(rows)
    }

    /// Collects the rows that one replica set returns for a statement. Fails if there are more than `most`.
    pub(super) async fn answers_of(
        &mut self,
        set: &Arc<str>,
        (text, values): (&str, &[Value]),
        types: &[TypeId],
        most: usize,
        deadline: Option<Instant>,
    ) -> Result<Vec<Vec<Datum>>, Failure> {
        self.with_branch(set, false, deadline, async |session, joined: &mut Joined| {
            session.start(joined, (text, values))?;
            let mut rows = Vec::new();
            loop {
                let portion = session.hear(joined, deadline).await?;
                rows.extend(session.values(&portion.rows, types.iter().copied())?);
                if rows.len() > most {
                    return Err(too_many().into());
                }
                if portion.tag.is_some() {
                    return Ok(rows);
                }
            }
        })
        .await
    }
}

/// Returns whether each row of the query's join derives from one row of a driving table, and only from rows on the same
/// replica set.
fn is_local(statement: &mut Statement) -> bool {
    let mut mentions = statement.mentions();
    // Every replica set has the global tables.
    mentions.retain(|mention| mention.table.copies.is_empty());
    let Statement::Query(query) = &*statement else { return false };
    let Query { with, body: Body::Select(select), .. } = &**query else { return false };
    let is_first = |mention: &Mention| select.from.iter().any(|item| decides(item, mention.rel));
    let Some(first) = mentions.iter().position(is_first).filter(|_| with.is_empty()) else { return false };
    mentions.swap(0, first);
    mentions.len() == 1 || are_together(statement, &mentions)
}

/// Returns whether the tables have the same placement and are joined on their distribution keys.
fn are_together(statement: &mut Statement, mentions: &[Mention]) -> bool {
    let first = &mentions[0].table;
    let is_alike = |mention: &Mention| mention.table.spread == first.spread && mention.table.clusters == first.clusters;
    let relations: Vec<_> = mentions.iter().map(|mention| (mention.rel, columns(&mention.table).to_vec())).collect();
    first.spread.is_some() && mentions.iter().all(is_alike) && statement.joins_by(&relations)
}

/// Returns how to combine each output column, if the output has all grouping keys and all its aggregates can be
/// combined.
fn combined(select: &Select, grouping: &Grouping) -> Option<Vec<Combine>> {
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

fn groups(answers: Vec<Vec<Datum>>, columns: &[Combine], types: &[TypeId]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let mut groups: BTreeMap<Vec<u8>, Vec<Datum>> = BTreeMap::new();
    for row in answers {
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

fn in_order(one: &[Datum], other: &[Datum], order: &[SortKey], types: &[TypeId]) -> Ordering {
    let by = |key: &SortKey| {
        let order = KeyOrder { descending: key.descending, nulls_first: key.nulls_first };
        compare_ordered(types[key.target], order, &one[key.target], &other[key.target])
    };
    order.iter().map(by).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}
