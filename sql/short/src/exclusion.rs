//! Exclusion constraints: searches for another row for which all of the constraint's operators hold.
//!
//! The constraint's index has an entry for every row. Its key consists of the columns compared with `=` (the *group*),
//! then the [token](crate::inverted) of a range, shape or network that is compared with `&&`, then the row key. A check
//! compares the rows of the group whose tokens may overlap, and queries search the entries in the same way.
//!
//! An entry of format 1 has the range itself instead of the token, if that is the only other column. Existing ranges
//! are disjoint, so only the two adjacent entries can overlap. Without a token or range, all rows of the group are
//! compared.
//!
//! A transaction that adds or removes a row locks its group until it ends, so the check still holds at commit, at every
//! isolation level.

use std::ops::Bound;

use cairn_base::key::{KeyWriter, prefix_end};
use cairn_sql_catalog::index_keys::KeyClass;
use cairn_sql_catalog::schema::{Index, Table};
use cairn_sql_types::error_cause::ViolationKind;
use cairn_sql_types::kernel::{Body, EvalContext, Function};
use cairn_sql_types::key::is_indexable;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, resolve};
use cairn_txn::{Direction, KeyRange, Shard, Txn};

use crate::api::Stop;
use crate::eval::Source;
use crate::inverted::{Reading, Region, RegionScan, append_token};
use crate::shape::{IndexShape, KeyPart};
use crate::text::shown;
use crate::write::messages::{ErrorContext, key_value, with_table};

/// SQLSTATE `exclusion_violation`.
pub(crate) const EXCLUSION_VIOLATION: SqlState = SqlState::of(b"23P01");

/// The number of candidates for a conflict that are collected before their rows are compared.
const CANDIDATE_BATCH: usize = 32;

/// The comparisons of an exclusion constraint.
pub(crate) struct Exclusion {
    /// The key part and operator of each element, in the constraint's order.
    columns: Vec<(KeyPart, &'static Function)>,
    /// The number of leading key parts that are compared with `=`.
    group: usize,
    /// Whether the entries end in the only other element, a range, so that checking the adjacent entries suffices.
    ordered: bool,
    /// The position and class of the element whose token follows the group.
    token: Option<(usize, KeyClass)>,
}

/// The values of the constraint's elements for one row.
type Values = Vec<Datum>;

impl Exclusion {
    /// Takes the key parts of all elements, and returns the constraint and the key parts of its index entries. Returns
    /// `None` if the index does not back an exclusion constraint.
    pub(crate) fn new(table: &Table, index: &Index, parts: &[KeyPart]) -> Option<(Self, Vec<KeyPart>)> {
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
        let (group, token) = (entry.len(), index.exclusion_token(table));
        let ordered = token.is_none() && ranges.len() == 1 && group + 1 == columns.len();
        entry.extend(ranges.first().filter(|_| ordered));
        Some((Self { columns, group, ordered, token }, entry))
    }

    /// Returns the column number and class of the token in its entries.
    pub(crate) fn token(&self) -> Option<(usize, KeyClass)> {
        self.token.map(|(at, class)| (self.columns[at].0.column, class))
    }

    /// Returns whether the constraint compares this column.
    pub(crate) fn compares(&self, column: usize) -> bool {
        self.columns.iter().any(|(part, _)| part.column == column)
    }

    /// Returns the compared values of a row, or `None` if one is NULL, which conflicts with nothing.
    pub(crate) fn values(
        &self,
        index: &IndexShape,
        row: &Source<'_>,
        context: &EvalContext<'_>,
    ) -> Result<Option<Values>, SqlError> {
        let mut values = Vec::with_capacity(self.columns.len());
        for (part, _) in &self.columns {
            let value = index.value(part.column, row, context)?;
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
    /// Appends the token that follows the key parts in the entries of an exclusion constraint, if they have one.
    pub(crate) fn append_exclusion_token(
        &self,
        row: &Source<'_>,
        context: &EvalContext<'_>,
        out: &mut Vec<u8>,
    ) -> Result<(), SqlError> {
        let Some((column, class)) = self.exclusion.as_ref().and_then(|own| own.token()) else { return Ok(()) };
        append_token(class, &self.value(column, row, context)?, out)
    }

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
        let mut found = Vec::new();
        self.each_candidate((shard, txn), exclusion, &values, &mut |key| {
            found.clear();
            if key == own || !shard.get_locked(txn, table.space, key, &mut found)? {
                return Ok(false);
            }
            crate::long_values::fetch((shard, txn), &table.layout, (key, &mut found), &|column| self.uses(column))?;
            let other = Source::Row { layout: &table.layout, key, row: &found };
            if let Some(others) = exclusion.values(self, &other, errors.context)?
                && exclusion.conflicts(&values, &others, errors.context)?
            {
                return Err(self.violation(exclusion, errors, table, (&values, &others), existing).into());
            }
            Ok(true)
        })
    }

    /// Calls `compare` with the key of each row that can conflict with these values. It returns whether that is the key
    /// of another row.
    fn each_candidate(
        &self,
        (shard, txn): (&Shard, &Txn),
        exclusion: &Exclusion,
        values: &[Datum],
        compare: &mut dyn FnMut(&[u8]) -> Result<bool, Stop>,
    ) -> Result<(), Stop> {
        let group = exclusion.key(self, values, exclusion.group)?;
        if let Some((at, class)) = exclusion.token {
            let mut scan =
                RegionScan::new(self.index.space, &group, &[], class, Region::overlapping(class, &values[at])?);
            let mut batch: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
            while !scan.is_complete() {
                scan.step(shard, txn, Reading::Locked, &mut |token, key| {
                    batch.push((token[1..].to_vec(), key.to_vec()))
                })?;
                if scan.is_complete() || batch.len() >= CANDIDATE_BATCH {
                    // Without their levels, tokens sort by position, so the error names the earliest range.
                    batch.sort_unstable();
                    batch.drain(..).try_for_each(|(_, key)| compare(&key).map(drop))?;
                }
            }
            return Ok(());
        }
        let end = prefix_end(&group);
        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let start = Bound::Included(group.as_slice());
        let place = if exclusion.ordered { exclusion.key(self, values, self.parts.len())? } else { Vec::new() };
        let ranges = match exclusion.ordered {
            true => vec![
                (KeyRange { start, end: Bound::Excluded(place.as_slice()) }, Direction::Backward),
                (KeyRange { start: Bound::Included(place.as_slice()), end }, Direction::Forward),
            ],
            false => vec![(KeyRange { start, end }, Direction::Forward)],
        };
        for (range, direction) in ranges {
            let mut cursor = shard.scan_locked(txn, self.index.space, range, direction)?;
            while let Some(entry) = cursor.next()? {
                if compare(self.primary_of(entry.key, entry.value)?)? && exclusion.ordered {
                    break;
                }
            }
        }
        Ok(())
    }

    pub(crate) fn violation(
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
