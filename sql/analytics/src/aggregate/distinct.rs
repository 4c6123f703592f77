//! `count(DISTINCT x)`, as one hash set of (group, value) pairs for all groups.
//!
//! Values are stored as their [sort keys](crate::sortable). A group's partial state is the concatenation of its keys,
//! so threads count in parallel and the states can spill.

use std::sync::Mutex;

use cairn_sql_types::{SqlError, TypeId};
use datafusion::arrow::array::{ArrayRef, AsArray, BinaryArray};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::EmitTo;
use rustc_hash::FxHashSet;

use super::typed::{Rows, Slots, no_partial_states, stated};
use super::{Call, Kernel};
use crate::columns::{array_of, arrow};
use crate::opaque::damaged;
use crate::sortable::{keys, ordinals};
use crate::value::{arrow_type, is_canonical};

/// The bytes of a group number in a stored pair, and of a key's length in a partial state.
const NUMBER_BYTES: usize = 4;

/// Creates the states of `count(DISTINCT x)`, unless the call is another or `x` has a rare type.
pub(super) fn slots(call: &Call) -> Option<Box<dyn Slots>> {
    let (Kernel::Library(aggregate), &[ty]) = (call.kernel, call.args.as_slice()) else { return None };
    let is_integer = matches!(arrow_type(ty), DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::UInt32);
    let has_bytes = matches!(
        ty,
        TypeId::TEXT | TypeId::VARCHAR | TypeId::NAME | TypeId::BPCHAR | TypeId::NUMERIC | TypeId::UUID | TypeId::BYTEA
    );
    let counts =
        Distinct { ty, is_integer, integers: FxHashSet::default(), bytes: Bytes::default(), counts: Vec::new() };
    (aggregate.name == "count" && (is_integer || has_bytes)).then(|| Box::new(counts) as _)
}

struct Distinct {
    ty: TypeId,
    /// Whether the pairs are in `integers` instead of `bytes`.
    is_integer: bool,
    integers: FxHashSet<(u32, i64)>,
    bytes: Bytes,
    counts: Vec<i64>,
}

/// Pairs that are stored as the group number followed by the key.
#[derive(Default)]
struct Bytes {
    pairs: FxHashSet<Box<[u8]>>,
    /// The memory of the pairs' allocations.
    size: usize,
    buffer: Vec<u8>,
}

impl Bytes {
    /// Returns whether the pair is new.
    fn insert(&mut self, group: usize, key: &[u8]) -> bool {
        self.buffer.clear();
        self.buffer.extend_from_slice(&(group as u32).to_le_bytes());
        self.buffer.extend_from_slice(key);
        let is_new = !self.pairs.contains(self.buffer.as_slice());
        if is_new {
            self.size += self.buffer.len().next_multiple_of(16);
            self.pairs.insert(self.buffer.as_slice().into());
        }
        is_new
    }

    fn iter(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let split = self.pairs.iter().filter_map(|pair| pair.split_first_chunk::<NUMBER_BYTES>());
        split.map(|(group, key)| (u32::from_le_bytes(*group) as usize, key))
    }
}

impl Distinct {
    /// Removes the first groups, and returns their counts and a set that contains at least their pairs.
    fn take(&mut self, emit: EmitTo) -> (Vec<i64>, FxHashSet<(u32, i64)>, Bytes) {
        let counts = emit.take_needed(&mut self.counts);
        let (integers, bytes) = (std::mem::take(&mut self.integers), std::mem::take(&mut self.bytes));
        if !self.counts.is_empty() {
            let left = |group: usize| group.checked_sub(counts.len());
            self.integers
                .extend(integers.iter().filter_map(|(group, key)| Some((left(*group as usize)? as u32, *key))));
            for (group, key) in bytes.iter().filter_map(|(group, key)| Some((left(group)?, key))) {
                self.bytes.insert(group, key);
            }
        }
        (counts, integers, bytes)
    }
}

impl Slots for Distinct {
    fn grow(&mut self, groups: usize) {
        self.counts.resize(groups, 0);
    }

    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        let Self { ty, integers, bytes, counts, .. } = self;
        if self.is_integer {
            let (keys, _) = ordinals(column, *ty).ok_or_else(damaged)?;
            rows.each(|row, group| counts[group] += i64::from(integers.insert((group as u32, keys[row]))));
            return Ok(());
        }
        let keys = if is_canonical(*ty) { column.clone() } else { keys(column, *ty, &Mutex::default())? };
        match (keys.as_string_view_opt(), keys.as_binary_opt::<i32>()) {
            (Some(keys), _) => {
                rows.each(|row, group| counts[group] += i64::from(bytes.insert(group, keys.value(row).as_bytes())))
            }
            (_, Some(keys)) => rows.each(|row, group| counts[group] += i64::from(bytes.insert(group, keys.value(row)))),
            _ => return Err(damaged()),
        }
        Ok(())
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        Ok(array_of(self.take(emit).0.into(), None, 0, TypeId::INT8))
    }

    /// An integer key takes eight bytes. Any other is preceded by its length.
    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        let (counts, integers, bytes) = self.take(emit);
        let pairs = || bytes.iter().filter(|(group, _)| *group < counts.len());
        let fixed = if self.is_integer { size_of::<i64>() } else { NUMBER_BYTES };
        let mut lengths: Vec<usize> = counts.iter().map(|count| *count as usize * fixed).collect();
        pairs().for_each(|(group, key)| lengths[group] += key.len());
        let total = i32::try_from(lengths.iter().sum::<usize>()).map_err(|_| no_partial_states())?;
        let offsets = OffsetBuffer::<i32>::from_lengths(lengths);
        let (mut states, mut ends) = (vec![0_u8; total as usize], offsets.to_vec());
        let mut append = |group: usize, part: &[u8]| {
            states[ends[group] as usize..][..part.len()].copy_from_slice(part);
            ends[group] += part.len() as i32;
        };
        for (group, key) in integers.iter().filter(|(group, _)| (*group as usize) < counts.len()) {
            append(*group as usize, &key.to_le_bytes());
        }
        for (group, key) in pairs() {
            append(group, &(key.len() as u32).to_le_bytes());
            append(group, key);
        }
        Ok(vec![std::sync::Arc::new(arrow(BinaryArray::try_new(offsets, states.into(), None))?)])
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize]) -> Result<(), SqlError> {
        let keys = states[0].as_binary_opt::<i32>().ok_or_else(damaged)?;
        stated(&states[0], groups).try_each(|row, group| {
            let mut state = keys.value(row);
            if self.is_integer {
                let (keys, _) = state.as_chunks();
                // The keys come in hash order, which would cluster in a table that is still growing.
                self.integers.reserve(keys.len());
                let is_new = |key: &&[u8; 8]| self.integers.insert((group as u32, i64::from_le_bytes(**key)));
                let added = keys.iter().filter(is_new).count();
                self.counts[group] += added as i64;
                return Ok(());
            }
            while let Some((length, rest)) = state.split_first_chunk() {
                let (key, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or_else(damaged)?;
                self.counts[group] += i64::from(self.bytes.insert(group, key));
                state = rest;
            }
            Ok(())
        })
    }

    fn bytes(&self) -> usize {
        // An entry of either table has 16 bytes and a control byte, and at most 7/8 of them are used.
        20 * (self.integers.capacity() + self.bytes.pairs.capacity()) + self.bytes.size + 8 * self.counts.capacity()
    }
}
