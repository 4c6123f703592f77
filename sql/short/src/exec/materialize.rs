//! The Materialize operator: buffers its input so that it is computed once. With keys, it is the inner side of a hash
//! join, and returns only the rows whose keys equal the current outer values.

use std::sync::Arc;

use cairn_sql_types::compare::HashKey;
use cairn_sql_types::{Datum, TypeId};
use rustc_hash::FxHashMap;

use super::evaluator::{Evaluator, Expressions};
use super::register::{RegisterId, SavedRow, version_of};
use super::sets::RowKey;
use super::{Context, Memory, Node, Operator};
use crate::api::Stop;

/// The plan of a [`Materialize`].
pub(crate) struct MaterializePlan {
    pub(crate) input: Node,
    /// The registers that make up a row.
    pub(crate) registers: Box<[RegisterId]>,
    /// The outer registers that the input reads. The buffer is discarded when one of them changes.
    pub(crate) depends: Box<[RegisterId]>,
    /// The keys of an input row, and the outer values that they must equal.
    pub(crate) keys: Expressions,
    pub(crate) probe: Expressions,
    /// The type by which each key is hashed.
    pub(crate) kinds: Box<[TypeId]>,
}

/// Buffers its input.
pub(crate) struct Materialize {
    plan: Arc<MaterializePlan>,
    input: Box<dyn Operator>,
    keys: Evaluator,
    probe: Evaluator,
    /// The rows, each with the position of the next one that has the same keys.
    rows: Vec<(SavedRow, usize)>,
    /// The first and last row of each key.
    chains: FxHashMap<RowKey, (usize, usize)>,
    /// Whether the input's current row remains to be buffered.
    has_row: bool,
    is_complete: bool,
    /// The version of the outer registers for which the rows were buffered.
    version: u64,
    /// The position of the next row to return, once the scan has started.
    next: Option<usize>,
    /// The position of the last returned row.
    current: usize,
    memory: Memory,
}

/// The position that ends a chain.
const END: usize = usize::MAX;

impl Materialize {
    pub(crate) fn plan(plan: MaterializePlan) -> Node {
        let plan = Arc::new(plan);
        Node::new(move || Self::new(&plan))
    }

    pub(super) fn new(plan: &Arc<MaterializePlan>) -> Self {
        Self {
            plan: plan.clone(),
            input: plan.input.start(),
            keys: Evaluator::new(&plan.keys),
            probe: Evaluator::new(&plan.probe),
            rows: Vec::new(),
            chains: FxHashMap::default(),
            has_row: false,
            is_complete: false,
            version: 0,
            next: None,
            current: 0,
            memory: Memory::default(),
        }
    }

    /// Returns the position of the last returned row.
    pub(super) fn current(&self) -> usize {
        self.current
    }

    /// Buffers the whole input and returns the number of rows.
    pub(super) fn fill(&mut self, cx: &mut Context<'_, '_>) -> Result<usize, Stop> {
        self.validate(cx);
        while self.pull(cx)? {}
        Ok(self.rows.len())
    }

    /// Puts the row at this position into the registers.
    pub(super) fn restore(&self, position: usize, cx: &mut Context<'_, '_>) {
        self.rows[position].0.restore(&mut cx.state.registers, &self.plan.registers);
    }

    /// Discards the buffer if the outer values have changed.
    fn validate(&mut self, cx: &Context<'_, '_>) {
        let version = version_of(&cx.state.registers, &self.plan.depends);
        if std::mem::replace(&mut self.version, version) != version {
            self.input.rewind();
            self.rows.clear();
            self.chains.clear();
            self.memory.release();
            self.is_complete = false;
        }
    }

    /// Buffers one more row. Returns `false` at the end of the input.
    fn pull(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if self.is_complete || !(self.has_row || self.input.next(cx)?) {
            self.is_complete = true;
            return Ok(false);
        }
        self.has_row = true;
        let position = self.rows.len();
        if !self.plan.kinds.is_empty()
            && let Some(key) = hash_key(self.keys.values(cx)?, &self.plan.kinds)
        {
            let (_, last) = self.chains.entry(key).or_insert((position, position));
            if *last != position {
                self.rows[std::mem::replace(last, position)].1 = position;
            }
        }
        self.has_row = false;
        let row = SavedRow::of(&cx.state.registers, &self.plan.registers);
        self.memory.charge(cx, row.bytes() + 64 * self.plan.kinds.len())?;
        self.rows.push((row, END));
        Ok(true)
    }

    /// Returns the position of the first row to return.
    fn first(&mut self, cx: &mut Context<'_, '_>) -> Result<usize, Stop> {
        if self.plan.kinds.is_empty() {
            self.validate(cx);
            return Ok(0);
        }
        if self.fill(cx)? == 0 {
            return Ok(END);
        }
        let key = hash_key(self.probe.values(cx)?, &self.plan.kinds);
        Ok(key.and_then(|key| self.chains.get(&key)).map_or(END, |(first, _)| *first))
    }
}

/// Drains the values into a key. Returns `None` if one is NULL, which equals nothing.
#[inline]
fn hash_key(values: &mut Vec<Datum>, kinds: &[TypeId]) -> Option<RowKey> {
    let key = |(value, ty): (Datum, &TypeId)| {
        let datum = match value {
            Datum::Null => return None,
            Datum::Int2(value) => Datum::Int8(value.into()),
            Datum::Int4(value) => Datum::Int8(value.into()),
            value => value,
        };
        Some(HashKey { ty: *ty, datum })
    };
    match kinds {
        [only] => key((values.pop()?, only)).map(|key| RowKey::from_buf([key])),
        _ => values.drain(..).zip(kinds).map(key).collect(),
    }
}

impl Operator for Materialize {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let position = match self.next {
            Some(position) => position,
            None => self.first(cx)?,
        };
        self.next = Some(position);
        if position < self.rows.len() {
            cx.work.count(1)?;
            self.restore(position, cx);
        // Without keys, rows are buffered on demand. Returning the last of them has restored the input's registers.
        } else if position == END || !self.pull(cx)? {
            return Ok(false);
        }
        self.current = position;
        self.next = Some(if self.plan.kinds.is_empty() { position + 1 } else { self.rows[position].1 });
        Ok(true)
    }

    fn rewind(&mut self) {
        self.next = None;
    }
}
