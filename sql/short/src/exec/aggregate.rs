//! Hash aggregation, with or without GROUP BY.

use std::collections::hash_map::Entry;

use cairn_sql_types::compare::HashKey;
use cairn_sql_types::kernel::AggregateState;
use cairn_sql_types::{Datum, SqlError, TypeId};
use rustc_hash::{FxHashMap, FxHashSet};
use smallvec::SmallVec;

use super::run::{RowFn, Run, bytes_of};
use crate::api::{Flow, Stop};
use crate::eval::Frame;
use crate::plan::{AggregatePlan, GroupingPlan};

/// The state of one group.
struct Group<'p> {
    /// The key values of the group's first row.
    keys: Vec<Datum>,
    calls: SmallVec<[Call<'p>; 4]>,
}

/// The state of one aggregate call in one group.
struct Call<'p> {
    plan: &'p AggregatePlan,
    state: Box<dyn AggregateState>,
    /// The arguments seen so far, for DISTINCT.
    seen: Option<FxHashSet<Vec<HashKey>>>,
}

/// Aggregates `rows`. Returns the keys and aggregate results of each group, in order of first appearance.
pub(super) fn run(
    plan: &GroupingPlan,
    run: &Run<'_>,
    rows: impl FnOnce(&mut RowFn<'_>) -> Result<(), Stop>,
) -> Result<Vec<Vec<Datum>>, Stop> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    let mut places: FxHashMap<Vec<HashKey>, usize> = FxHashMap::default();
    if plan.keys.is_empty() {
        groups.push(Group::new(plan, Vec::new()));
    }
    rows(&mut |frame| {
        let place = match plan.keys.is_empty() {
            true => 0,
            false => {
                let keys = plan.keys.iter().map(|key| key.eval(frame)).collect::<Result<Vec<_>, _>>()?;
                match places.entry(hash_keys(&plan.types, &keys)) {
                    Entry::Occupied(known) => *known.get(),
                    Entry::Vacant(new) => {
                        run.hold(2 * bytes_of(&keys))?;
                        groups.push(Group::new(plan, keys));
                        *new.insert(groups.len() - 1)
                    }
                }
            }
        };
        for call in &mut groups[place].calls {
            call.update(frame, run)?;
        }
        Ok(if plan.first_row { Flow::Enough } else { Flow::More })
    })?;
    Ok(groups.into_iter().map(|group| group.finish(run)).collect::<Result<_, _>>()?)
}

/// Wraps values so that they hash and compare by SQL equality.
pub(super) fn hash_keys(types: &[TypeId], values: &[Datum]) -> Vec<HashKey> {
    values.iter().zip(types).map(|(datum, ty)| HashKey { ty: *ty, datum: datum.clone() }).collect()
}

impl<'p> Group<'p> {
    fn new(plan: &'p GroupingPlan, keys: Vec<Datum>) -> Self {
        Self { keys, calls: plan.aggregates.iter().map(Call::new).collect() }
    }

    fn finish(self, run: &Run<'_>) -> Result<Vec<Datum>, SqlError> {
        let mut values = self.keys;
        for call in &self.calls {
            values.push(call.state.finish(run.context)?);
        }
        Ok(values)
    }
}

impl<'p> Call<'p> {
    fn new(plan: &'p AggregatePlan) -> Self {
        Self { plan, state: (plan.aggregate.state)(&plan.types), seen: plan.distinct.then(FxHashSet::default) }
    }

    fn update(&mut self, frame: &Frame<'_>, run: &Run<'_>) -> Result<(), SqlError> {
        if let Some(filter) = &self.plan.filter
            && !filter.test(frame)?
        {
            return Ok(());
        }
        let args = self.plan.args.iter().map(|arg| arg.eval(frame)).collect::<Result<SmallVec<[Datum; 2]>, _>>()?;
        if self.plan.aggregate.strict && args.iter().any(Datum::is_null) {
            return Ok(());
        }
        if let Some(seen) = &mut self.seen {
            if !seen.insert(hash_keys(&self.plan.types, &args)) {
                return Ok(());
            }
            run.hold(bytes_of(&args))?;
        }
        self.state.update(frame.context, &args)
    }
}
