//! Exclusion constraints: searches for another row for which all of the constraint's operators hold.
//!
//! The constraint's index has an entry for every row. Its key consists of the columns compared with `=` (the *group*),
//! then the range compared with `&&` if that is the only other column, then the row key. Candidates for a conflict are
//! therefore adjacent:
//!
//! ```text
//! EXCLUDE USING gist (room WITH =, during WITH &&)      new row: room 7, [10, 12)
//!
//! entries  ..  7 [8,9)   7 [9,11)   |   7 [13,14)   ..  only the two adjacent entries can overlap,
//!                        ^               ^              because existing ranges are disjoint
//! ```
//! With other operators, all rows of the group are compared. A transaction that adds or removes a row locks its group
//! until it ends, so the check still holds at commit, at every isolation level.

use std::ops::Bound;

use cairn_base::key::{KeyWriter, prefix_end};
use cairn_sql_catalog::schema::{Index, Table};
use cairn_sql_types::error_cause::ViolationKind;
use cairn_sql_types::kernel::{Body, EvalContext, Function};
use cairn_sql_types::key::is_indexable;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, resolve};
use cairn_txn::{Direction, KeyRange, Shard, Txn};

use crate::api::Stop;
use crate::eval::Source;
use crate::shape::{IndexShape, KeyPart};
use crate::text::shown;
use crate::write::messages::{ErrorContext, key_value, with_table};

/// SQLSTATE `exclusion_violation`.
pub(crate) const EXCLUSION_VIOLATION: SqlState = SqlState::of(b"23P01");

/// The comparisons of an exclusion constraint.
pub(crate) struct Exclusion {
    /// The key part and operator of each element, in the constraint's order.
    columns: Vec<(KeyPart, &'static Function)>,
    /// The number of leading key parts that are compared with `=`.
    group: usize,
    /// Whether the only other element is one range, so that checking the adjacent entries suffices.
    ordered: bool,
}

/// The values of the constraint's elements for one row.
type Values = Vec<Datum>;

impl Exclusion {
    /// Takes the key parts of all elements, and returns the constraint and the key parts of its index entries. Returns
    /// `None` if the index does not back an exclusion constraint.
    pub(crate) fn new(index: &Index, parts: &[KeyPart]) -> Option<(Self, Vec<KeyPart>)> {
        if !index.is_exclusion() {
            return None;
        }
        let mut columns = Vec::with_capacity(parts.len());
        let (mut entry, mut ranges) = (Vec::new(), Vec::new());
        for (part, operator) in parts.iter().zip(&index.exclusion) {
            let ty = part.encoding.ty;
            // The operator was resolved successfully when the constraint was created.
            let function = resolve::operator(operator, Some(ty), ty).ok()?.operator.function;
            columns.push((*part, function));
            match &**operator {
                "=" if is_indexable(ty) => entry.push(*part),
                "&&" if ty.subtype().is_some() && !ty.is_multirange() => ranges.push(*part),
                _ => {}
            }
        }
        let group = entry.len();
        let ordered = ranges.len() == 1 && group + 1 == columns.len();
        entry.extend(ranges.first().filter(|_| ordered));
        Some((Self { columns, group, ordered }, entry))
    }

    /// Returns whether the constraint compares this column.
    pub(crate) fn compares(&self, column: usize) -> bool {
        self.columns.iter().any(|(part, _)| part.column == column)
    }

    /// Returns the compared values of a row, or `None` if one is NULL, which conflicts with nothing.
    fn values(
        &self,
        index: &IndexShape,
        row: &Source<'_>,
        context: &EvalContext<'_>,
    ) -> Result<Option<Values>, SqlError> {
        let mut values = Vec::with_capacity(self.columns.len());
        for (part, _) in &self.columns {
            let value = match &index.computed {
                Some(computed) => computed.part(part.column, row, context)?,
                None => row.column(part.column)?,
            };
            if value.is_null() {
                return Ok(None);
            }
            values.push(value);
        }
        Ok(Some(values))
    }

    fn conflicts(&self, a: &[Datum], b: &[Datum], context: &EvalContext<'_>) -> Result<bool, SqlError> {
        for ((part, function), (a, b)) in self.columns.iter().zip(a.iter().zip(b)) {
            let ty = part.encoding.ty;
            let pair = [a.clone(), b.clone()];
            let holds = match function.body {
                Body::Scalar(kernel) => kernel(context, &pair)?,
                Body::Typed(kernel) => kernel(context, &[ty, ty], &pair)?,
                _ => return Err(SqlError::internal("exclusion operator is not a scalar function")),
            };
            if !matches!(holds, Datum::Bool(true)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn key(&self, index: &IndexShape, values: &[Datum], upto: usize) -> Result<Vec<u8>, SqlError> {
        let mut key = Vec::new();
        for part in &index.parts[..upto] {
            let at = self.columns.iter().position(|(own, _)| own.column == part.column);
            let value = at.and_then(|at| values.get(at)).unwrap_or(&Datum::Null);
            part.encoding.encode(value, &mut KeyWriter::new(&mut key))?;
        }
        Ok(key)
    }
}

impl IndexShape {
    /// Returns the key to lock before the row is added to or removed from the index, or `None` if the row cannot
    /// conflict.
    pub(crate) fn group_of(&self, row: &Source<'_>, context: &EvalContext<'_>) -> Result<Option<Vec<u8>>, SqlError> {
        let Some(exclusion) = &self.exclusion else { return Ok(None) };
        let Some(values) = exclusion.values(self, row, context)? else { return Ok(None) };
        let mut key = exclusion.key(self, &values, exclusion.group)?;
        // Without `=` columns, the table is one group. No index entry has this one-byte key.
        if key.is_empty() {
            key.push(0);
        }
        Ok(Some(key))
    }

    /// Raises 23P01 if the row conflicts with a row whose key is not `own`. The caller holds the group's lock.
    /// `existing` selects the message for the creation of the constraint.
    pub(crate) fn check_excluded(
        &self,
        (shard, txn): (&Shard, &Txn),
        (errors, table): (ErrorContext<'_>, &Table),
        row: &Source<'_>,
        own: &[u8],
        existing: bool,
    ) -> Result<(), Stop> {
        let Some(exclusion) = &self.exclusion else { return Ok(()) };
        let Some(values) = exclusion.values(self, row, errors.context)? else { return Ok(()) };
        let group = exclusion.key(self, &values, exclusion.group)?;
        let end = prefix_end(&group);
        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let start = Bound::Included(group.as_slice());
        let place = if exclusion.ordered { exclusion.key(self, &values, self.parts.len())? } else { Vec::new() };
        let ranges = match exclusion.ordered {
            true => vec![
                (KeyRange { start, end: Bound::Excluded(place.as_slice()) }, Direction::Backward),
                (KeyRange { start: Bound::Included(place.as_slice()), end }, Direction::Forward),
            ],
            false => vec![(KeyRange { start, end }, Direction::Forward)],
        };
        let mut found = Vec::new();
        for (range, direction) in ranges {
            let mut cursor = shard.scan_locked(txn, self.index.space, range, direction)?;
            while let Some(entry) = cursor.next()? {
                let key = self.primary_of(entry.key, entry.value)?;
                if key == own {
                    continue;
                }
                found.clear();
                if !shard.get_locked(txn, table.space, key, &mut found)? {
                    continue;
                }
                let other = Source::Row { layout: &table.layout, key, row: &found };
                if let Some(others) = exclusion.values(self, &other, errors.context)?
                    && exclusion.conflicts(&values, &others, errors.context)?
                {
                    return Err(self.violation(exclusion, errors, table, (&values, &others), existing).into());
                }
                if exclusion.ordered {
                    break;
                }
            }
        }
        Ok(())
    }

    fn violation(
        &self,
        exclusion: &Exclusion,
        errors: ErrorContext<'_>,
        table: &Table,
        (new, old): (&[Datum], &[Datum]),
        existing: bool,
    ) -> SqlError {
        let texts = |values: &[Datum]| -> Vec<String> {
            let types = exclusion.columns.iter().map(|(part, _)| part.encoding.ty);
            let value = |(value, ty): (&Datum, TypeId)| shown(value, ty, errors.context);
            values.iter().zip(types).map(value).collect()
        };
        let name = &self.index.name;
        let (problem, first, kind) = match existing {
            // PostgreSQL names the older row first.
            true => ("could not create", old, ViolationKind::ExclusionInBuild(texts(new))),
            false => ("conflicting key value violates", new, ViolationKind::Exclusion(texts(old))),
        };
        let key = self.index.columns.iter().zip(texts(first)).map(|(part, text)| key_value(table, part, text));
        let error = SqlError::new(EXCLUSION_VIOLATION, format!("{problem} exclusion constraint \"{name}\""));
        with_table(errors, error.with_violation(kind, key.collect()), table, Some(name))
    }
}
