//! Partition pruning. It runs when a scan starts, because the values in conditions are parameters of the plan.
//!
//! Pruning may keep a partition without matching rows, but never removes one that could have any.

use std::sync::Arc;

use cairn_sql_types::comparison::{Comparison, KeyValue};
use cairn_sql_types::{Datum, SqlError};

use super::bound::{MAX_TAG, VALUE_TAG, encode, locale_at};
use super::locks::Reached;
use super::{PartitionKey, Partitions, Strategy};
use crate::schema::{IndexColumn, IndexKey, Table};
use crate::snapshot::Catalog;

/// Identifies a partition key column at any level of a tree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyName {
    /// A column, by its name.
    Column(Arc<str>),
    /// An expression, by its text.
    Expression(Arc<str>),
}

impl KeyName {
    /// Returns the name of a key column of a table.
    pub fn of(table: &Table, column: &IndexColumn) -> Self {
        match &column.key {
            IndexKey::Column(at) => KeyName::Column(table.columns[*at].name.clone()),
            IndexKey::Expression(expression) => KeyName::Expression(expression.text.clone()),
        }
    }

    /// Returns the name under which this key is compared in the order of a locale. The operands remain values.
    #[doc(hidden)]
    #[must_use]
    pub fn in_locale(&self, locale: &str) -> Self {
        KeyName::Expression(format!("{locale}:{self:?}").into())
    }
}

/// A condition on a partition key. Its operands are positions in a list of values.
#[derive(Clone, Debug)]
pub enum Restriction {
    /// `key op operand`
    Compare(KeyName, Comparison, usize),
    /// `key = ANY (operand)`
    InArray(KeyName, usize),
    /// `key IS NULL`
    IsNull(KeyName),
    /// An OR of conjunctions.
    Or(Vec<Vec<Restriction>>),
}

/// The position that denotes the default partition. Other positions are those of spans.
const DEFAULT: usize = usize::MAX;

/// The sorted positions that may have matching rows. `None` means all.
type Selection = Option<Vec<usize>>;

/// Prunes the direct partitions of one table.
struct Level<'a> {
    table: &'a Table,
    key: &'a PartitionKey,
    names: Vec<KeyName>,
    bounds: &'a Partitions,
    operands: &'a [Datum],
}

impl Catalog {
    /// Returns the leaf partitions of a table that may have rows which satisfy all restrictions, in bound order.
    pub fn prune(
        &self,
        table: &Table,
        restrictions: &[Restriction],
        operands: &[Datum],
    ) -> Result<Vec<&Arc<Table>>, SqlError> {
        if table.partitioning.includes_children {
            return Ok(self
                .table(table.oid)
                .into_iter()
                .chain(crate::inheritance::descendants(self, table.oid))
                .collect());
        }
        Ok(Reached::of(self, table, restrictions, operands)?.leaves)
    }
}

pub(super) fn add_reached<'a>(
    catalog: &'a Catalog,
    table: &Table,
    restrictions: &[Restriction],
    operands: &[Datum],
    reached: &mut Reached<'a>,
) -> Result<(), SqlError> {
    let (Some(key), Some(bounds)) = (table.partition_key(), catalog.partition_bounds(table)) else {
        return Ok(());
    };
    let names = key.columns.iter().map(|column| KeyName::of(table, column)).collect();
    let table_at = |at: &usize| bounds.spans.get(*at).map(|(_, table)| *table).or(bounds.default);
    let mut oids = match (Level { table, key, names, bounds, operands }).select(restrictions)? {
        Some(positions) => positions.iter().filter_map(table_at).collect(),
        None => bounds.tables(),
    };
    if key.strategy == Strategy::List && oids.len() > 1 {
        let mut seen = rustc_hash::FxHashSet::default();
        oids.retain(|oid| seen.insert(*oid));
    }
    for partition in oids.into_iter().filter_map(|oid| catalog.table(oid)) {
        if partition.is_partitioned() {
            reached.inner.push(partition);
            add_reached(catalog, partition, restrictions, operands, reached)?;
        } else {
            reached.leaves.push(partition);
        }
    }
    Ok(())
}

fn union(selections: impl Iterator<Item = Result<Selection, SqlError>>) -> Result<Selection, SqlError> {
    let mut all = Vec::new();
    for selection in selections {
        let Some(positions) = selection? else { return Ok(None) };
        all.extend(positions);
    }
    all.sort_unstable();
    all.dedup();
    Ok(Some(all))
}

impl Level<'_> {
    fn select(&self, restrictions: &[Restriction]) -> Result<Selection, SqlError> {
        let mut selected = self.by_comparisons(restrictions, None)?;
        for restriction in restrictions {
            let other = match restriction {
                _ if selected.as_ref().is_some_and(|positions| positions.len() <= 1) => break,
                Restriction::Or(arms) => union(arms.iter().map(|arm| self.select(arm)))?,
                Restriction::InArray(name, operand) if self.names.contains(name) => match &self.operands[*operand] {
                    Datum::Array(array) => union(
                        array.elements.iter().map(|value| self.by_comparisons(restrictions, Some((name, value)))),
                    )?,
                    _ => None,
                },
                _ => None,
            };
            selected = match (selected, other) {
                (Some(mut one), Some(other)) => {
                    one.retain(|at| other.binary_search(at).is_ok());
                    Some(one)
                }
                (one, other) => one.or(other),
            };
        }
        Ok(selected)
    }

    /// Selects by the comparisons and IS NULL tests among the restrictions, and by one further equality.
    fn by_comparisons(
        &self,
        restrictions: &[Restriction],
        equality: Option<(&KeyName, &Datum)>,
    ) -> Result<Selection, SqlError> {
        let mut fixed = Vec::with_capacity(self.names.len());
        // The encoded keys that the comparisons on the first column allow; `to` is excluded.
        let (mut from, mut to, mut is_bounded) = (vec![VALUE_TAG], vec![MAX_TAG], false);
        for (at, (name, ty)) in self.names.iter().zip(self.key.types(self.table)).enumerate() {
            let locale = locale_at(&self.bounds.locales, at);
            // Equality is the same in every order. Other comparisons must be in the order of the bounds.
            let collated = locale.map(|locale| name.in_locale(locale));
            let ordered = collated.as_ref().unwrap_or(name);
            let comparisons = restrictions.iter().filter_map(|restriction| match restriction {
                Restriction::Compare(own, comparison, operand)
                    if own == if *comparison == Comparison::Equal { name } else { ordered } =>
                {
                    Some((*comparison, &self.operands[*operand]))
                }
                _ => None,
            });
            let further = equality.filter(|(own, _)| *own == name).map(|(_, value)| (Comparison::Equal, value));
            let is_null = restrictions.iter().any(|test| matches!(test, Restriction::IsNull(own) if own == name));
            let mut value = is_null.then_some(Datum::Null);
            for (comparison, operand) in comparisons.chain(further) {
                let operand = match KeyValue::of(operand.clone(), ty) {
                    KeyValue::Exact(operand) => operand,
                    KeyValue::Below | KeyValue::Above if comparison != Comparison::Equal => continue,
                    _ => return Ok(Some(Vec::new())),
                };
                if at == 0 && self.key.strategy != Strategy::Hash {
                    let mut first = Vec::new();
                    encode(&operand, ty, locale, &mut first)?;
                    let after = [&first[..], &[u8::MAX]].concat();
                    (from, to) = match comparison {
                        Comparison::Less => (from, to.min(first)),
                        Comparison::LessEqual => (from, to.min(after)),
                        Comparison::Equal => (from.max(first), to.min(after)),
                        Comparison::GreaterEqual => (from.max(first), to),
                        Comparison::Greater => (from.max(after), to),
                    };
                    is_bounded = true;
                }
                if comparison == Comparison::Equal {
                    value = Some(operand);
                }
            }
            fixed.extend(value);
        }
        if from >= to {
            return Ok(Some(Vec::new()));
        }
        if fixed.len() == self.names.len() {
            let found = self.bounds.find(self.key.strategy, self.key.types(self.table), &fixed)?;
            return Ok(Some(vec![found.unwrap_or(DEFAULT)]));
        }
        Ok(is_bounded.then(|| self.between(&from, &to)))
    }

    /// Selects the range or list partitions that accept a key in this interval.
    fn between(&self, from: &[u8], to: &[u8]) -> Vec<usize> {
        let (spans, is_range) = (&self.bounds.spans, self.key.strategy == Strategy::Range);
        let first = spans.partition_point(|(span, _)| if is_range { *span.end <= *from } else { *span.end < *from });
        let end = spans.partition_point(|(span, _)| *span.start < *to).max(first);
        let selected = &spans[first..end];
        // With several columns, the default partition may have rows whose later columns are NULL.
        let is_covered = is_range
            && self.names.len() == 1
            && selected.first().is_some_and(|(span, _)| *span.start <= *from)
            && selected.last().is_some_and(|(span, _)| *to <= *span.end)
            && selected.windows(2).all(|pair| pair[0].0.end == pair[1].0.start);
        (first..end).chain((!is_covered).then_some(DEFAULT)).collect()
    }
}
