//! The method by which one item joins the rows before it.
//!
//! An input either runs again for every outer row, with the join conjuncts as its index condition, or is buffered once
//! and looked up by hash keys. A subquery can start with the first method and switch to the second. All of them
//! preserve the order of the outer rows.

use std::rc::Rc;

use cairn_sql_binder::guards_of;
use cairn_sql_binder::never_null::rejects_matches;
use cairn_sql_binder::tree::{Expr, ExprSort, FromItem, RelId};
use cairn_sql_types::TypeId;

use super::access::LARGE_TABLE_ROWS;
use super::conjunct::{Conjunct, Conjuncts, equality, is_volatile, is_volatile_call};
use super::cost::{BUFFER, Cost, ENTRY, LOOPS};
use super::cte::CteUse;
use super::filtering::OuterLimits;
use super::from::Item;
use super::input::{HashKey, Input, Source, filtered, in_test_order};
use super::join_order::{Goal, ItemSet, JoinPath, JoinSearch};
use super::query::{BodyPath, QueryPath};
use super::range_join::semi_join_micros;
use super::semi_join::SemiJoin;
use super::{Planned, is_repeatable};

/// An estimate of few outer rows is unreliable, and repeating an expensive input for many would be ruinous. The choice
/// of a join method therefore assumes at least this many.
const OUTER_ROWS_MIN: f64 = 5.0;

/// A hash table may replace lookups in an index if there are at least this many, and this many for each row of the table.
/// The lookups would then read nearly all rows too.
const HASHED_LOOKUPS_MIN: f64 = 1000.0;
const HASHED_LOOKUPS_PER_ROW: f64 = 4.0;

/// In a query, a hash table of at most this many rows also replaces the lookups if it takes this share of their time.
const SMALL_HASH_ROWS_MAX: f64 = 10_000.0;
const SMALL_HASH_SHARE_MAX: f64 = 0.4;

/// The least time that an input runs before it switches to a hash table, which would put more rows in the read set.
const SWITCH_MICROS_MIN: f64 = 40.0;

/// The fraction of a hash table's cost after which an input switches to it, if the estimates favour the hash table.
const EARLY_SWITCH: f64 = 0.125;

/// The scans of a whole table after which an input switches to a hash table at the latest.
const WHOLE_SCANS_MAX: f64 = 2.0;

/// The assumed fraction of the outer rows that a semi-join returns at most, and that an anti-join removes at most.
const MATCHING_MAX: f64 = 0.9;

/// One input of a join.
pub(crate) struct Step {
    pub(crate) input: Rc<Input>,
    /// If the input is buffered, its hash keys and the conjuncts that are tested on each match.
    pub(crate) buffer: Option<(Vec<HashKey>, Conjuncts)>,
    /// The buffered step to which it switches after this many microseconds.
    pub(crate) switch: Option<(Box<Step>, f64)>,
    /// Set if it is a hash join that reads its outer rows first.
    pub(crate) outer_first: Option<OuterLimits>,
    /// Whether it is the hash table of a correlated subquery that is built only if that runs several times.
    pub(crate) starts_with_scans: bool,
    pub(crate) kind: StepKind,
    /// The item, if it is not in FROM.
    pub(crate) semi_join: Option<Rc<SemiJoin>>,
    /// For a left join or an anti-join, the conjuncts that an outer row must satisfy before its keys are computed.
    pub(crate) gate: Conjuncts,
    /// The cost for one outer row.
    pub(crate) cost: Cost,
    /// The time of the analytics executor for one outer row, if it would test many more pairs of rows.
    pub(crate) analytics_micros: Option<f64>,
    /// The number of leading keys of the requested order by which it returns its rows.
    pub(super) sorted: usize,
}

/// The rows that a step contributes.
pub(crate) enum StepKind {
    Inner,
    /// A left join, with the conjuncts that are tested after the null extension.
    Left(Conjuncts),
    /// A left join whose conjuncts reject every match, so that it stops at the first one.
    LeftAnti(Conjuncts),
    Semi,
    Anti,
    /// The subquery of a semi-join as the first input: one row for each value of these keys, in their order.
    Unique(Vec<ExprSort>),
}

impl Step {
    fn direct(input: Rc<Input>) -> Self {
        let (cost, sorted, kind) = (input.cost, input.sorted, StepKind::Inner);
        Self {
            input,
            buffer: None,
            switch: None,
            outer_first: None,
            starts_with_scans: false,
            kind,
            semi_join: None,
            gate: Vec::new(),
            cost,
            analytics_micros: None,
            sorted,
        }
    }

    /// Returns whether its rows are looked up in a hash table from the start.
    pub(crate) fn is_hashed(&self) -> bool {
        self.buffer.as_ref().is_some_and(|(keys, _)| !keys.is_empty())
    }

    /// Returns the conjuncts that it evaluates, apart from those within a subquery.
    pub(super) fn conjuncts(&self) -> impl Iterator<Item = &Rc<Conjunct>> {
        let used = if let Source::Table(.., used) = &self.input.source { &used[..] } else { &[] };
        let after = if let StepKind::Left(after) | StepKind::LeftAnti(after) = &self.kind { &after[..] } else { &[] };
        let links = self.semi_join.iter().flat_map(|join| &join.links);
        let probed = self.buffer.iter().flat_map(|(keys, rest)| keys.iter().map(|key| &key.conjunct).chain(rest));
        used.iter().chain(&self.input.filter).chain(after).chain(&self.gate).chain(links).chain(probed)
    }

    /// Returns the time that it takes to buffer its input.
    pub(super) fn fill_micros(&self) -> f64 {
        self.input.cost.then(BUFFER, 1.0).per_loop(1.0)
    }

    /// Returns whether running it once is far cheaper than filling the buffer of `buffered`, or both are cheap.
    fn is_worth_trying(&self, buffered: &Step) -> bool {
        let whole = buffered.input.cost.per_loop(1.0);
        whole < SWITCH_MICROS_MIN || 2.0 * self.cost.per_loop(1.0) < whole
    }
}

impl JoinSearch<'_, '_> {
    /// Returns the ways to start the join with an item.
    pub(super) fn first_steps(&mut self, at: usize) -> Planned<Vec<Step>> {
        let conjuncts = self.testable(at, 0);
        if let Some(join) = self.items[at].semi_join {
            return Ok(self.unique_step(at, join, &conjuncts)?.into_iter().collect());
        }
        let inputs = self.planner.inputs(&self.items[at], &conjuncts, self.goal)?;
        // A correlated subquery may do better with a hash table that all of its executions share.
        let is_repeated = self.goal.loops > 1.0 && !is_found_by_key(&inputs[0], &self.items[at]);
        let mut steps: Vec<Step> = inputs.into_iter().map(Step::direct).collect();
        if is_repeated && let Some(mut buffered) = self.buffered_step(at, &conjuncts)?.filter(Step::is_hashed) {
            if steps[0].sorted == 0 && self.can_switch(at) {
                let micros = buffered.fill_micros().max(SWITCH_MICROS_MIN);
                steps[0].switch = self.buffered_step(at, &conjuncts)?.map(|step| (Box::new(step), micros));
            }
            // The number of executions is unknown, and such a hash table begins with scans for single keys anyway.
            if matches!(buffered.input.source, Source::Table(..)) {
                steps.retain(|step| step.sorted > 0 || !is_whole_scan(&step.input));
                buffered.starts_with_scans = buffered.input.cost.rows >= LARGE_TABLE_ROWS as f64;
            }
            steps.push(buffered);
        }
        Ok(steps)
    }

    /// Returns the step that starts with the distinct keys of a semi-join, so that the other items join them as they
    /// would join a table. Sorted keys are looked up, and their rows locked, in index order.
    fn unique_step(&mut self, at: usize, join: &Rc<SemiJoin>, own: &[Rc<Conjunct>]) -> Planned<Option<Step>> {
        let links = join.links.iter().filter(|link| !own.iter().any(|own| Rc::ptr_eq(own, link)));
        let key = |link| HashKey::of(link, &self.items[at].provides);
        let is_ordered = |key: &HashKey| !matches!(key.kind, TypeId::XID | TypeId::CID);
        let Some(mut keys) = links.map(|link| key(link).filter(is_ordered)).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };
        let provided = |wanted: &ExprSort| {
            let key = keys.remove(keys.iter().position(|key| key.sides().1.is_same(&wanted.expr))?);
            Some(ExprSort { expr: key.sides().0.clone(), ..*wanted })
        };
        let mut order: Vec<ExprSort> = self.goal.order.iter().map_while(provided).collect();
        let ascending = |key: &HashKey| ExprSort { expr: key.sides().0.clone(), descending: false, nulls_first: false };
        let sorted = order.len();
        order.extend(keys.iter().map(ascending));
        let (input, matches) = (self.input(at, own)?, self.input(at, &join.links)?.cost.rows);
        let mut cost = input.cost.then(BUFFER, 1.0 / matches.max(1.0)).sorted(1, 0);
        let is_buffered = join.runs_once || self.goal.loops > 1.0;
        if is_buffered {
            cost = Cost::of_rows(cost.rows).after(cost, !self.items[at].reads.is_empty());
        }
        let (buffer, kind) = (is_buffered.then(Default::default), StepKind::Unique(order));
        Ok(Some(Step { buffer, kind, semi_join: Some(join.clone()), cost, sorted, ..Step::direct(input) }))
    }

    /// Chooses the join method for an item that follows those in `placed`.
    pub(super) fn next_step(&mut self, at: usize, placed: ItemSet, outer: &JoinPath) -> Planned<Step> {
        if let Some(join) = self.items[at].semi_join {
            return self.semi_step(at, join, outer);
        }
        let (testable, on) = (self.testable(at, placed), self.items[at].on.clone());
        let conjuncts = on.as_ref().unwrap_or(&testable);
        let mut step = Step::direct(self.input(at, conjuncts)?);
        // An index join reads, and conflicts with, only the rows that it needs.
        let needs_few = is_found_by_key(&step.input, &self.items[at]) && !self.looks_up_all(&step.input, outer);
        if needs_few {
            step = self.small_hash_step(at, conjuncts, &step, outer)?.unwrap_or(step);
        } else if (!outer.is_single || self.goal.loops > 1.0)
            && let Some(buffered) = self.buffered_step(at, conjuncts)?
        {
            let buffered = self.with_outer_first(at, buffered, outer);
            step =
                if has_volatile_rows(self.items[at].from) { buffered } else { self.choose(at, step, buffered, outer) };
        }
        if let Some(on) = &on {
            step.gate = self.gate(at, on);
            if !step.is_hashed() && self.items_of(&self.items[at].reads) == 0 {
                step.gate.extend(self.planner.outer_equalities(on, &self.items[at].provides)?);
            }
            let is_anti = testable
                .iter()
                .any(|own| rejects_matches(&own.expr, self.items[at].from, on.iter().map(|it| &it.expr)));
            let cost = step.cost.limited(is_anti.then_some(1.0));
            step.cost = filtered(Cost { rows: cost.rows.max(1.0), ..cost }, &testable, 1.0);
            step.kind = if is_anti { StepKind::LeftAnti } else { StepKind::Left }(in_test_order(&testable));
        } else if step.cost.rows > 1.0 && self.needs_one_match(at, placed) {
            (step.kind, step.cost) = (StepKind::Semi, step.cost.limited(Some(1.0)));
        }
        Ok(step)
    }

    /// Returns a step that hashes a table, if that is far cheaper than the many lookups of `direct`.
    fn small_hash_step(
        &mut self,
        at: usize,
        conjuncts: &[Rc<Conjunct>],
        direct: &Step,
        outer: &JoinPath,
    ) -> Planned<Option<Step>> {
        let limit = self.goal.limit.filter(|_| self.may_stop(outer));
        let lookups = limit.map_or(outer.cost.rows, |limit| limit.min(outer.cost.rows));
        // The hash table tests rows that no lookup would read.
        let Source::Table(_, _, access, _) = &direct.input.source else { return Ok(None) };
        if lookups * access.cost.rows.max(1.0) < HASHED_LOOKUPS_MIN
            || !self.planner.is_repeatable
            || conjuncts.iter().any(|own| own.expr.can_fail())
        {
            return Ok(None);
        }
        Ok(self.buffered_step(at, conjuncts)?.filter(|buffered| {
            buffered.is_hashed()
                && buffered.input.cost.rows <= SMALL_HASH_ROWS_MAX
                && buffered.fill_micros() <= SMALL_HASH_SHARE_MAX * lookups * direct.cost.total
        }))
    }

    /// Chooses the method of a semi-join or an anti-join, which stop at the first match.
    fn semi_step(&mut self, at: usize, join: &Rc<SemiJoin>, outer: &JoinPath) -> Planned<Step> {
        let mut step = Step::direct(self.input(at, &join.links)?);
        let (matches, all) = (step.cost.rows, self.input(at, &[])?.cost.rows);
        let outer_values = |link: &Rc<Conjunct>| {
            let key = HashKey::of(link, &self.items[at].provides)?;
            self.items
                .iter()
                .find_map(|item| self.planner.distinct_values(std::slice::from_ref(item.from), key.sides().1))
        };
        let outer_values = join.links.iter().filter_map(outer_values).fold(1.0, f64::max);
        let matching = (all / matches.max(1.0) / outer_values).min(matches).min(MATCHING_MAX);
        step.cost = step.cost.limited(Some(1.0));
        if let Some(buffered) = self.buffered_step(at, &join.links)? {
            let mut buffered = self.with_outer_first(at, buffered, outer);
            buffered.cost = buffered.cost.limited(Some(1.0));
            // A hash table inside the subquery costs as much as that of the join, and cannot filter the outer rows.
            let gains_nothing = !step.is_worth_trying(&buffered) || buffered.is_hashed() && is_hash_table(&step.input);
            if join.runs_once || gains_nothing && !outer.is_single {
                step = buffered;
            } else if !outer.is_single || self.goal.loops > 1.0 {
                step = self.choose(at, step, buffered, outer);
            }
        }
        let (kind, rows) = if join.is_anti { (StepKind::Anti, 1.0 - matching) } else { (StepKind::Semi, matching) };
        let (gate, cost) = (in_test_order(&join.gate), Cost { rows, ..step.cost });
        let is_key = |link: &&Rc<Conjunct>| HashKey::of(link, &self.items[at].provides).is_some();
        let keys: Conjuncts = join.links.iter().filter(is_key).cloned().collect();
        let has_residual = keys.len() < join.links.len();
        let analytics_micros = if has_residual { semi_join_micros(self.input(at, &keys)?.cost.rows) } else { None };
        Ok(Step { kind, semi_join: Some(join.clone()), gate, cost, analytics_micros, ..step })
    }

    /// Chooses between two steps for an item, or leaves the choice to the execution.
    fn choose(&self, at: usize, direct: Step, buffered: Step, outer: &JoinPath) -> Step {
        let can_switch = buffered.is_hashed() && direct.is_worth_trying(&buffered) && self.can_switch(at);
        let rows = match self.goal.limit {
            _ if outer.is_single => 1.0,
            Some(limit) if can_switch && self.may_stop(outer) => outer.cost.rows.min(2.0 * limit / direct.cost.rows),
            _ => outer.cost.rows.max(OUTER_ROWS_MIN),
        };
        let weight = |step: &Step| step.cost.once / self.goal.loops + rows * step.cost.total;
        let prefers_buffer = weight(&buffered) < weight(&direct);
        // With few outer rows, such a hash table costs little more than one run of the input.
        let is_cheap_anyway = buffered.outer_first.is_some() && prefers_buffer && is_whole_scan(&direct.input);
        if !can_switch || is_cheap_anyway {
            return if prefers_buffer { buffered } else { direct };
        }
        let (cost, fraction) = if prefers_buffer { (buffered.cost, EARLY_SWITCH) } else { (direct.cost, 1.0) };
        // A run that finds no match reads the whole table, whatever the estimate says about the first one.
        let most = if is_whole_scan(&direct.input) { WHOLE_SCANS_MAX * direct.input.cost.total } else { f64::MAX };
        let micros = (fraction * buffered.fill_micros()).min(most).max(SWITCH_MICROS_MIN) + 2.0 * direct.cost.once;
        Step { switch: Some((Box::new(buffered), micros)), cost, ..direct }
    }

    /// Returns whether an item is a subquery or a CTE of which two plans may run.
    fn can_switch(&self, at: usize) -> bool {
        self.planner.can_plan_twice()
            && match self.items[at].from {
                FromItem::Subquery { subquery, .. } => is_repeatable(&subquery.query),
                FromItem::Cte { cte, .. } => match self.planner.cte(*cte) {
                    Ok(CteUse::Inlined(query)) => is_repeatable(&query),
                    other => other.is_ok(),
                },
                _ => false,
            }
    }

    /// Returns whether the consumer's limit ends the join early.
    pub(super) fn may_stop(&self, outer: &JoinPath) -> bool {
        self.goal.limit.is_some() && (self.goal.order.is_empty() || outer.sorted > 0)
    }

    /// Returns whether the outer rows are so many that an index join would look up each row of a table several times.
    fn looks_up_all(&self, input: &Input, outer: &JoinPath) -> bool {
        let Source::Table(_, shape, ..) = &input.source else { return false };
        // If the estimate is wrong, the hash table costs about as much as this scan.
        let scans_all = matches!(&outer.steps[0].input.source, Source::Table(.., used) if used.is_empty());
        scans_all
            && !self.may_stop(outer)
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
        let (buffer, cost) = (Some((keys, in_test_order(&rest))), probe.after(fill, false));
        Ok(Some(Step { buffer, cost, ..Step::direct(input) }))
    }

    fn input(&mut self, at: usize, conjuncts: &[Rc<Conjunct>]) -> Planned<Rc<Input>> {
        let (item, key) = (&self.items[at], (at, conjuncts.iter().map(Rc::as_ptr).collect()));
        if let Some(known) = self.known.get(&key) {
            return Ok(known.clone());
        }
        let is_own = |conjunct: &Rc<Conjunct>| conjunct.relations.iter().all(|rel| item.provides.contains(rel));
        let loops = if item.reads.is_empty() && conjuncts.iter().all(is_own) { 1.0 } else { LOOPS };
        let mut goal = Goal { loops, ..self.goal.unordered() };
        if let Some(join) = item.semi_join {
            (goal.columns, goal.limit) = (&join.columns, (conjuncts.len() == join.links.len()).then_some(1.0));
        }
        let input = self.planner.inputs(item, conjuncts, &goal)?.swap_remove(0);
        self.known.insert(key, input.clone());
        Ok(input)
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

/// Returns whether an input starts with a scan of a whole table.
fn is_whole_scan(input: &Input) -> bool {
    match &input.source {
        Source::Table(.., used) => used.is_empty(),
        Source::Query(_, QueryPath { body: BodyPath::Select(select), .. }) => {
            select.join.steps.first().is_some_and(|first| first.buffer.is_none() && is_whole_scan(&first.input))
        }
        _ => false,
    }
}

/// Returns whether an input is a subquery that only probes a hash table, which its first run builds.
fn is_hash_table(input: &Input) -> bool {
    let Source::Query(_, QueryPath { body: BodyPath::Select(select), .. }) = &input.source else { return false };
    matches!(&select.join.steps[..], [only] if only.is_hashed() && !only.starts_with_scans)
}

/// Returns whether running an item again could return other rows or repeat a side effect.
fn has_volatile_rows(from: &FromItem) -> bool {
    let mut found = false;
    from.walk(&mut |item| {
        found |= item.exprs().iter().any(is_volatile)
            || matches!(item, FromItem::Subquery { subquery, .. } if subquery.query.any_expr(&mut is_volatile_call));
    });
    found
}
