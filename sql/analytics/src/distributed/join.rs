//! Distribution of a join: uses co-located or replicated inputs where they are, and otherwise broadcasts one input or
//! shuffles, whichever sends fewer rows.

use datafusion::common::{JoinType, Result};
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};

use super::Plan;
use super::fragment::{Exchange, Fragment, Location, Stages};
use super::partitioning::{ColumnPairs, Key, Scheme, column_name, mapped};

/// Inputs with more estimated rows are shuffled if possible, because a broadcast cannot spill.
const BROADCAST_ROWS_MAX: f64 = 1_000_000.0;

/// The properties of a join that determine its distribution. Arrays have the left side first.
pub(super) struct Join {
    kind: JoinType,
    /// For each side, its key columns with those of the other side.
    equal: [ColumnPairs; 2],
}

/// The exchange that each input of a join needs, if any.
type Exchanges = [Option<Exchange>; 2];

impl Join {
    /// Returns `None` unless the plan is a join that can run on parts of its inputs.
    pub(super) fn of(plan: &Plan) -> Option<Self> {
        if let Some(join) = plan.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware) {
            let (left, right) = (join.left().schema(), join.right().schema());
            let pairs = join.on().iter().filter_map(|(a, b)| column_name(a, &left).zip(column_name(b, &right)));
            let pairs: ColumnPairs = pairs.collect();
            let reversed = pairs.iter().map(|(a, b)| (b.clone(), a.clone())).collect();
            return Some(Self { kind: *join.join_type(), equal: [pairs, reversed] });
        }
        let kind = match plan.downcast_ref::<NestedLoopJoinExec>() {
            Some(join) => *join.join_type(),
            None => plan.is::<CrossJoinExec>().then_some(JoinType::Inner)?,
        };
        (kind != JoinType::Full).then(|| Self { kind, equal: Default::default() })
    }

    /// Returns whether every worker may have all rows of a side. The join must return them only as part of a match.
    fn can_replicate(&self, side: usize) -> bool {
        match self.kind {
            JoinType::Inner => true,
            JoinType::Full => false,
            JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => side == 0,
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => side == 1,
        }
    }

    /// Chooses the exchanges. Returns `None` if the join must run in one place.
    pub(super) fn choose(&self, inputs: [&Fragment; 2], workers: usize, spills: bool) -> Option<Exchanges> {
        let is_colocated = |left: &Key| inputs[1].keys().iter().any(|right| left.is_colocated(right, &self.equal[0]));
        if self.replicated_side(inputs).is_some() || inputs[0].keys().iter().any(is_colocated) {
            return Some([None, None]);
        }
        let only = |side: usize, exchange: Exchange| match side {
            0 => [Some(exchange), None],
            _ => [None, Some(exchange)],
        };
        let (mut choices, has_keys) = (Vec::new(), !self.equal[0].is_empty());
        for (side, input) in inputs.into_iter().enumerate() {
            let shuffled = inputs[1 - side].keys().iter().filter(|key| key.scheme == Scheme::Shuffle);
            for key in shuffled.filter_map(|key| key.mapped(&self.equal[1 - side])) {
                choices.push((input.rows, only(side, Exchange::Shuffle(key.columns))));
            }
            if self.can_replicate(side) && (!has_keys || !spills && input.rows <= BROADCAST_ROWS_MAX) {
                choices.push((input.rows * workers as f64, only(side, Exchange::Broadcast)));
            }
        }
        if has_keys {
            let (left, right): (Vec<String>, Vec<String>) = self.equal[0].iter().cloned().unzip();
            let both = [Some(Exchange::Shuffle(left)), Some(Exchange::Shuffle(right))];
            choices.push((inputs[0].rows + inputs[1].rows, both));
        }
        choices.into_iter().min_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, exchanges)| exchanges)
    }

    fn replicated_side(&self, inputs: [&Fragment; 2]) -> Option<usize> {
        (0..2).find(|side| inputs[*side].is_replicated() && self.can_replicate(*side))
    }

    /// Applies the exchanges. Returns the new inputs and the location of the join's rows.
    pub(super) fn distribute(
        &self,
        inputs: Vec<Fragment>,
        exchanges: Exchanges,
        stages: &mut Stages,
    ) -> Result<(Vec<Fragment>, Location)> {
        let replicated = self.replicated_side([&inputs[0], &inputs[1]]);
        let (mut moved, mut keys) = (Vec::new(), Vec::new());
        for (side, (input, exchange)) in inputs.into_iter().zip(exchanges).enumerate() {
            let input = match exchange {
                Some(exchange) => stages.exchange(input, exchange)?,
                None if replicated == Some(side) => input,
                None => input.partitioned(),
            };
            // The keys of a null-extended side do not hold, because any worker can produce its NULLs.
            let own = if self.can_replicate(1 - side) { input.keys() } else { &[] };
            let equal = if self.kind == JoinType::Inner { mapped(own, &self.equal[side]) } else { Vec::new() };
            for key in own.iter().cloned().chain(equal) {
                if !keys.contains(&key) {
                    keys.push(key);
                }
            }
            moved.push(input);
        }
        Ok((moved, Location::Partitioned(keys)))
    }
}
