//! The join search. It builds a left-deep tree greedily from each possible first input, and keeps the cheapest.
//!
//! Each further input either runs again for every outer row, with the join conjuncts as its index condition, or is
//! buffered once and looked up by hash keys. Both preserve the order of the first input.

use std::rc::Rc;

use cairn_sql_binder::guards_of;
use cairn_sql_binder::tree::{Expr, ExprSort, FromItem, RelId};
use rustc_hash::FxHashMap;

use super::assumptions::CHEAP_MICROS;
use super::conjunct::{Conjunct, Conjuncts, equality, is_volatile, is_volatile_call};
use super::cost::{BUFFER, Cost, ENTRY, LOOPS};
use super::from::{Flat, Item};
use super::input::{HashKey, Input, Source, filtered, in_test_order};
use super::{NotShort, Planned, Planner};

/// The maximum number of first inputs that are tried. A larger join tries those with the fewest rows.
const STARTS_MAX: usize = 8;

/// An estimate of few outer rows is unreliable, and repeating an expensive input for many would be ruinous. The choice
/// of a join method therefore assumes at least this many.
const OUTER_ROWS_MIN: f64 = 5.0;

/// A hash table may replace lookups in an index if there are at least this many, and this many for each row of the table.
/// The lookups would then read nearly all rows too.
const HASHED_LOOKUPS_MIN: f64 = 1000.0;
const HASHED_LOOKUPS_PER_ROW: f64 = 4.0;

/// A set of items, by position.
type ItemSet = u64;

/// What the consumer of a join wants.
#[derive(Clone, Copy)]
pub(super) struct Goal<'g> {
    /// The order that would save it a sort.
    pub(super) order: &'g [ExprSort],
    /// The rows after which it stops, if they come in that order.
    pub(super) limit: Option<f64>,
    /// The number of times that it runs the join.
    pub(super) loops: f64,
    /// The columns that the query level reads.
    pub(super) columns: &'g [(RelId, usize)],
}

/// The plan of a FROM and its WHERE.
#[derive(Default)]
pub(crate) struct JoinPath {
    /// The conjuncts that read none of the items, which are tested once.
    pub(crate) gate: Conjuncts,
    pub(crate) steps: Vec<Step>,
    /// The volatile conjuncts, which are tested once for each joined row.
    pub(crate) last: Conjuncts,
    pub(super) cost: Cost,
    /// The number of leading keys of the requested order by which it returns its rows.
    pub(crate) sorted: usize,
    /// Whether it has at most one row.
    pub(super) is_single: bool,
    /// The best plan that starts differently, in case the estimates of this one prove wrong.
    pub(super) runner_up: Option<Box<JoinPath>>,
}

/// One input of a join.
pub(crate) struct Step {
    pub(crate) input: Rc<Input>,
    /// If the input is buffered, its hash keys and the conjuncts that are tested on each match.
    pub(crate) buffer: Option<(Vec<HashKey>, Conjuncts)>,
    /// For a left join, the conjuncts that are tested after the null extension.
    pub(crate) left: Option<Conjuncts>,
    /// For a left join, the conjuncts of ON that an outer row must satisfy before its keys are computed.
    pub(crate) gate: Conjuncts,
    /// The cost for one outer row.
    pub(crate) cost: Cost,
}

impl JoinPath {
    /// Returns whether it is one scan of a table without a filter.
    pub(super) fn is_plain_scan(&self) -> bool {
        let [Step { input, buffer: None, .. }] = self.steps.as_slice() else { return false };
        matches!(input.source, Source::Table(..)) && input.filter.is_empty() && self.last.is_empty()
    }
}

impl Goal<'_> {
    /// Returns the goal of an input that is read completely.
    pub(super) fn unordered(&self) -> Self {
        Self { order: &[], limit: None, ..*self }
    }
}

impl Planner<'_> {
    /// Plans the join of `from` under these conjuncts.
    pub(super) fn join(&self, from: &[FromItem], conjuncts: Conjuncts, goal: &Goal<'_>) -> Planned<JoinPath> {
        let _level = self.descend()?;
        let Flat { items, mut conjuncts } = self.flatten(from, conjuncts)?;
        if items.len() > ItemSet::BITS as usize {
            return Err(NotShort("a join of more than 64 relations"));
        }
        self.add_implied(&mut conjuncts)?;
        let mut search = JoinSearch { planner: self, items, conjuncts: Vec::new(), goal, known: FxHashMap::default() };
        let (mut gate, mut last) = (Vec::new(), Vec::new());
        for conjunct in conjuncts {
            match search.items_of(&conjunct.relations) {
                _ if conjunct.is_volatile => last.push(conjunct),
                0 => gate.push(conjunct),
                reads => search.conjuncts.push((conjunct, reads)),
            }
        }
        let mut path = search.best()?;
        if path.cost.per_loop(1.0) > CHEAP_MICROS
            && let Some(test) = self.null_gate(search.conjuncts.iter().map(|(conjunct, _)| &conjunct.expr))?
        {
            gate.push(test);
            self.assumptions.count_alternatives(2);
            (path.cost, path.runner_up) = (Cost::of_rows(1.0), None);
        }
        let finish = |path: &mut JoinPath| {
            path.cost = gate.iter().fold(filtered(path.cost, &last, 1.0), |cost, test| cost.after(test.cost, true));
            (path.gate, path.last) = (in_test_order(&gate), in_test_order(&last));
        };
        finish(&mut path);
        path.runner_up.as_deref_mut().into_iter().for_each(finish);
        Ok(path)
    }
}

struct JoinSearch<'s, 'q> {
    planner: &'s Planner<'s>,
    items: Vec<Item<'q>>,
    /// The conjuncts of WHERE and of inner joins, each with the items that it reads.
    conjuncts: Vec<(Rc<Conjunct>, ItemSet)>,
    goal: &'s Goal<'s>,
    /// The cheapest input of each item under each list of conjuncts.
    known: FxHashMap<(usize, Vec<*const Conjunct>), Rc<Input>>,
}

impl JoinSearch<'_, '_> {
    fn items_of(&self, relations: &[RelId]) -> ItemSet {
        let provides = |at: &usize| self.items[*at].provides.iter().any(|rel| relations.contains(rel));
        (0..self.items.len()).filter(provides).map(|at| 1 << at).sum()
    }

    fn best(&mut self) -> Planned<JoinPath> {
        let mut starts = Vec::new();
        for at in (0..self.items.len()).filter(|at| self.is_ready(*at, 0)).collect::<Vec<_>>() {
            starts.extend(self.first_steps(at)?.into_iter().map(|step| (at, step)));
        }
        starts.sort_by(|(_, a), (_, b)| {
            (a.input.sorted == 0).cmp(&(b.input.sorted == 0)).then(a.cost.rows.total_cmp(&b.cost.rows))
        });
        if self.items.is_empty() {
            let (cost, sorted) = (Cost::of_rows(1.0), self.goal.order.len());
            return Ok(JoinPath { cost, sorted, is_single: true, ..JoinPath::default() });
        }
        self.planner.assumptions.count_alternatives(starts.len().max(self.items.len()));
        let mut paths = Vec::new();
        for (at, first) in starts.into_iter().take(STARTS_MAX) {
            paths.push(self.complete(at, first)?);
        }
        paths.retain(|path| path.steps.len() == self.items.len());
        paths.sort_by(|a, b| self.weight(a).total_cmp(&self.weight(b)));
        let mut paths = paths.into_iter();
        let mut best = paths.next().ok_or(NotShort("a join without a valid order"))?;
        best.sorted = if best.is_single { self.goal.order.len() } else { best.sorted };
        if self.goal.loops <= 1.0 && self.planner.wants_fallback() && !self.is_predictable(&best) {
            // A plan of the other kind is fast exactly where the best one is slow.
            let candidates = paths.filter(|path| self.stops_early(path) || is_restricted(&path.steps[0].input));
            best.runner_up =
                candidates.min_by_key(|path| self.stops_early(path) == self.stops_early(&best)).map(Box::new);
        }
        Ok(best)
    }

    /// Returns the time of a path, including the sort and the limit of its consumer. The matching rows may come late,
    /// so it assumes twice the limit.
    fn weight(&self, path: &JoinPath) -> f64 {
        let limit = self.goal.limit.map(|limit| 2.0 * limit);
        path.cost.sorted(self.goal.order.len(), path.sorted).limited(limit).per_loop(self.goal.loops)
    }

    /// Returns whether a path provides the order under a limit.
    fn stops_early(&self, path: &JoinPath) -> bool {
        path.sorted > 0 && self.goal.limit.is_some()
    }

    /// Returns whether the work of a path hardly depends on estimates.
    fn is_predictable(&self, path: &JoinPath) -> bool {
        let first = &path.steps[0].input;
        // One row can have very many partners, of which a page needs few.
        first.is_single() && (path.is_single || self.goal.limit.is_none() || self.goal.order.is_empty())
            || matches!(&first.source, Source::Table(_, _, access, _) if access.is_nearest())
            || path.is_plain_scan() && path.sorted == self.goal.order.len()
    }

    /// Returns whether an item can be joined to those in `placed`.
    fn is_ready(&self, at: usize, placed: ItemSet) -> bool {
        let item = &self.items[at];
        let on = item.on.iter().flatten().map(|conjunct| self.items_of(&conjunct.relations));
        let needs = on.fold(self.items_of(&item.reads), |all, reads| all | reads) & !(1 << at);
        placed & 1 << at == 0 && needs & !placed == 0 && (item.on.is_none() || placed != 0)
    }

    /// Returns the conjuncts that can first be tested when an item is joined to those in `placed`.
    fn testable(&self, at: usize, placed: ItemSet) -> Conjuncts {
        let is_ready = |(_, reads): &&(Rc<Conjunct>, ItemSet)| reads & !placed == 1 << at;
        self.conjuncts.iter().filter(is_ready).map(|(conjunct, _)| conjunct.clone()).collect()
    }

    fn first_steps(&mut self, at: usize) -> Planned<Vec<Step>> {
        let conjuncts = self.testable(at, 0);
        let inputs = self.planner.inputs(&self.items[at], &conjuncts, self.goal)?;
        // A correlated subquery may do better with a hash table that all of its executions share.
        let is_repeated = self.goal.loops > 1.0 && !is_found_by_key(&inputs[0], &self.items[at]);
        let buffered = if is_repeated { self.buffered_step(at, &conjuncts)? } else { None };
        let direct = inputs.into_iter().map(|input| Step {
            cost: input.cost,
            input,
            buffer: None,
            left: None,
            gate: Vec::new(),
        });
        Ok(direct
            .chain(buffered.filter(|step| step.buffer.as_ref().is_some_and(|(keys, _)| !keys.is_empty())))
            .collect())
    }

    /// Joins the remaining items to a first one, always taking the one that adds the least work.
    fn complete(&mut self, at: usize, first: Step) -> Planned<JoinPath> {
        let (mut placed, cost, sorted, is_single) = (1 << at, first.cost, first.input.sorted, first.input.is_single());
        let mut path = JoinPath { steps: vec![first], cost, sorted, is_single, ..JoinPath::default() };
        loop {
            let mut best: Option<(f64, usize, Step)> = None;
            for at in (0..self.items.len()).filter(|at| self.is_ready(*at, placed)).collect::<Vec<_>>() {
                let step = self.next_step(at, placed, &path)?;
                let weight = path.cost.joined(step.cost).then(1.0, 1.0).per_loop(self.goal.loops);
                if best.as_ref().is_none_or(|(least, ..)| weight < *least) {
                    best = Some((weight, at, step));
                }
            }
            let Some((_, at, step)) = best else { return Ok(path) };
            placed |= 1 << at;
            (path.cost, path.is_single) = (path.cost.joined(step.cost), path.is_single && step.input.is_single());
            path.steps.push(step);
        }
    }

    /// Chooses the join method for one item.
    fn next_step(&mut self, at: usize, placed: ItemSet, outer: &JoinPath) -> Planned<Step> {
        let (testable, on) = (self.testable(at, placed), self.items[at].on.clone());
        let conjuncts = on.as_ref().unwrap_or(&testable);
        let input = self.input(at, conjuncts)?;
        let mut step = Step { cost: input.cost, input, buffer: None, left: None, gate: Vec::new() };
        let rows = if outer.is_single { 1.0 } else { outer.cost.rows.max(OUTER_ROWS_MIN) };
        let loops = self.goal.loops;
        let weight = |step: &Step| step.cost.once / loops + rows * step.cost.total;
        // An index join reads, and conflicts with, only the rows that it needs.
        let needs_few = is_found_by_key(&step.input, &self.items[at]) && !self.looks_up_all(&step.input, outer);
        if !needs_few && (!outer.is_single || loops > 1.0) {
            let must_buffer = has_volatile_rows(self.items[at].from);
            let buffered = self.buffered_step(at, conjuncts)?;
            step = buffered.filter(|buffered| must_buffer || weight(buffered) < weight(&step)).unwrap_or(step);
        }
        if let Some(on) = &on {
            step.gate = self.gate(at, on);
            step.cost = filtered(Cost { rows: step.cost.rows.max(1.0), ..step.cost }, &testable, 1.0);
            step.left = Some(in_test_order(&testable));
        }
        Ok(step)
    }

    /// Returns whether the outer rows are so many that an index join would look up each row of a table several times.
    fn looks_up_all(&self, input: &Input, outer: &JoinPath) -> bool {
        let Source::Table(_, shape, ..) = &input.source else { return false };
        let may_stop = self.goal.limit.is_some() && (self.goal.order.is_empty() || outer.sorted > 0);
        // If the estimate is wrong, the hash table costs about as much as this scan.
        let scans_all = matches!(&outer.steps[0].input.source, Source::Table(.., used) if used.is_empty());
        scans_all
            && !may_stop
            && outer.cost.rows >= HASHED_LOOKUPS_MIN
            && outer.cost.rows >= HASHED_LOOKUPS_PER_ROW * self.planner.statistics(&shape.table).rows()
    }

    /// Returns the conjuncts of ON that read only the outer row, and guard a join condition that can fail.
    fn gate(&self, at: usize, on: &[Rc<Conjunct>]) -> Conjuncts {
        let (item, on) = (&self.items[at], in_test_order(on));
        let is_inner = |rel: &RelId| item.provides.contains(rel);
        let is_join = |own: &Conjunct| own.relations.iter().any(is_inner) && !own.relations.iter().all(is_inner);
        // As in PostgreSQL, a LATERAL item runs before ON is tested.
        let guarded = on.iter().rposition(|own| is_join(own) && own.expr.can_fail());
        let Some(guarded) = guarded.filter(|_| self.items_of(&item.reads) == 0) else { return Vec::new() };
        let exprs: Vec<&Expr> = on.iter().map(|own| &own.expr).collect();
        let guards = guards_of(&exprs, guarded).into_iter().map(|guard| on[guard].clone());
        guards.filter(|guard| !guard.relations.iter().any(is_inner)).collect()
    }

    /// Returns a step that buffers an item, unless the item reads other items of the join.
    fn buffered_step(&mut self, at: usize, conjuncts: &[Rc<Conjunct>]) -> Planned<Option<Step>> {
        let item = &self.items[at];
        if self.items_of(&item.reads) != 0 {
            return Ok(None);
        }
        let (mut own, mut keys, mut rest) = (Vec::new(), Vec::new(), Vec::new());
        for conjunct in conjuncts {
            match HashKey::of(conjunct, &item.provides) {
                _ if !conjunct.is_volatile && conjunct.relations.iter().all(|rel| item.provides.contains(rel)) => {
                    own.push(conjunct.clone());
                }
                Some(key) => keys.push(key),
                None => rest.push(conjunct.clone()),
            }
        }
        let is_correlated = !item.reads.is_empty() || self.planner.reads_working_table(item.from);
        let input = self.input(at, &own)?;
        let rows = match keys.is_empty() {
            true => input.cost.rows,
            false => self.input(at, conjuncts)?.cost.rows.min(input.cost.rows),
        };
        let probe = filtered(Cost { total: (rows + 2.0) * ENTRY, ..Cost::of_rows(rows) }, &rest, rows);
        let fill = input.cost.then(BUFFER, 1.0);
        // A correlated buffer is filled once for each execution of the join.
        let fill = if is_correlated { Cost { total: fill.total * self.goal.loops, ..fill } } else { fill };
        Ok(Some(Step {
            input,
            buffer: Some((keys, in_test_order(&rest))),
            left: None,
            gate: Vec::new(),
            cost: probe.after(fill, false),
        }))
    }

    fn input(&mut self, at: usize, conjuncts: &[Rc<Conjunct>]) -> Planned<Rc<Input>> {
        let (item, key) = (&self.items[at], (at, conjuncts.iter().map(Rc::as_ptr).collect()));
        if let Some(known) = self.known.get(&key) {
            return Ok(known.clone());
        }
        let is_own = |conjunct: &Rc<Conjunct>| conjunct.relations.iter().all(|rel| item.provides.contains(rel));
        let loops = if item.reads.is_empty() && conjuncts.iter().all(is_own) { 1.0 } else { LOOPS };
        let input = self.planner.inputs(item, conjuncts, &Goal { loops, ..self.goal.unordered() })?.swap_remove(0);
        self.known.insert(key, input.clone());
        Ok(input)
    }
}

/// Returns whether conditions reduce the rows of an input.
fn is_restricted(input: &Input) -> bool {
    match &input.source {
        Source::Table(_, _, _, used) => !used.is_empty() || !input.filter.is_empty(),
        Source::Partitions(scan) => !scan.pushed.is_empty(),
        _ => true,
    }
}

/// Returns whether an input looks up its rows in an index by the values of other relations, or has a single row.
fn is_found_by_key(input: &Input, item: &Item<'_>) -> bool {
    let (access, used) = match &input.source {
        Source::Table(_, _, access, used) => (access, used),
        Source::Partitions(scan) => (&scan.sample.1, &scan.sample.2),
        _ => return false,
    };
    let is_join = |conjunct: &Rc<Conjunct>| conjunct.relations.iter().any(|rel| !item.provides.contains(rel));
    access.is_single()
        || !access.is_skip_scan() && used.iter().any(|conjunct| is_join(conjunct) && equality(&conjunct.expr).is_some())
}

/// Returns whether running an item again could return other rows or repeat a side effect.
pub(crate) fn has_volatile_rows(from: &FromItem) -> bool {
    let mut found = false;
    from.walk(&mut |item| {
        found |= item.exprs().iter().any(is_volatile)
            || matches!(item, FromItem::Subquery { subquery, .. } if subquery.query.any_expr(&mut is_volatile_call));
    });
    found
}
