//! The results of a correlated subquery by its outer values, so that it runs once for each of them.

use cairn_sql_eval::{Code, SubqueryResult};
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::key_table::KeyTable;
use super::register::{RegisterFrame, bytes_of};

/// The results are only a cache, so they have this limit instead of counting towards the statement's memory.
const BYTES_MAX: usize = 1 << 20;

/// A run that takes fewer units of work costs little more than storing and finding its result.
const UNITS_MIN: u64 = 8;

/// The outer columns of a subquery without effects.
pub(crate) struct MemoPlan {
    columns: Box<[Code]>,
    types: Box<[(usize, TypeId)]>,
}

impl MemoPlan {
    /// Returns whether equal values of a type cannot be told apart, as `1.0` and `1.00` can.
    pub(crate) fn supports(ty: TypeId) -> bool {
        use TypeId as T;
        matches!(ty, T::BOOL | T::INT2 | T::INT4 | T::INT8 | T::OID | T::TEXT | T::VARCHAR | T::UUID)
            || matches!(ty, T::DATE | T::TIMESTAMP | T::TIMESTAMPTZ)
    }

    pub(crate) fn new(columns: Vec<(Code, TypeId)>) -> Self {
        let types = columns.iter().map(|(_, ty)| *ty).enumerate().collect();
        Self { columns: columns.into_iter().map(|(code, _)| code).collect(), types }
    }
}

/// The stored results of one subplan in one execution.
#[derive(Default)]
pub(super) struct Memo {
    keys: KeyTable,
    /// One for each key.
    results: Vec<SubqueryResult>,
    bytes: usize,
    key: Vec<Datum>,
}

impl Memo {
    /// Returns the result for the current outer rows, if it is known.
    pub(super) fn find(
        &mut self,
        plan: &MemoPlan,
        frame: &RegisterFrame<'_>,
    ) -> Result<Option<SubqueryResult>, SqlError> {
        if self.results.is_empty() || !self.read_key(plan, frame)? {
            return Ok(None);
        }
        Ok(self.keys.find(&plan.types, &self.key).and_then(|number| copy(&self.results[number])))
    }

    /// Stores the result of a run for the current outer rows, which took this many units of work.
    pub(super) fn store(
        &mut self,
        plan: &MemoPlan,
        frame: &RegisterFrame<'_>,
        result: &SubqueryResult,
        units: u64,
    ) -> Result<(), SqlError> {
        let is_wanted = units >= UNITS_MIN && self.bytes < BYTES_MAX;
        let Some(result) = is_wanted.then(|| copy(result)).flatten() else { return Ok(()) };
        if self.read_key(plan, frame)? && self.keys.find_or_insert(&plan.types, &self.key) == self.results.len() {
            let value = if let SubqueryResult::Value(value) = &result { std::slice::from_ref(value) } else { &[] };
            self.bytes += bytes_of(&self.key) + bytes_of(value);
            self.results.push(result);
        }
        Ok(())
    }

    /// Returns `false` if the key has a long value that has not been fetched.
    fn read_key(&mut self, plan: &MemoPlan, frame: &RegisterFrame<'_>) -> Result<bool, SqlError> {
        self.key.clear();
        for column in &plan.columns {
            match column.eval(frame) {
                Err(error) if crate::long_values::may_lack_value(&error) => return Ok(false),
                value => self.key.push(value?),
            }
        }
        Ok(true)
    }
}

fn copy(result: &SubqueryResult) -> Option<SubqueryResult> {
    match result {
        SubqueryResult::Value(value) => Some(SubqueryResult::Value(value.clone())),
        SubqueryResult::Exists(exists) => Some(SubqueryResult::Exists(*exists)),
        SubqueryResult::Rows(_) => None,
    }
}
