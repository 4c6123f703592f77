//! Join ordering: greedily picks the table with the best access path, given the tables already joined.

use cairn_sql_binder::tree::{Expr, RelId};

use super::access::{self, Bound, OrderColumn, Request};
use super::join::{Flat, Item};
use super::query::{ExplainInfo, Step, StepKind, TABLES_MAX};
use super::{NotShort, Planner, walk};
use crate::eval::{Code, Compiler};
use crate::shape::{IndexRef, TableShape};

impl Planner<'_> {
    /// Orders the tables and chooses an access path for each.
    pub(crate) fn tables(
        &self,
        flat: &Flat<'_>,
        required: &Requirements<'_>,
        compiler: &mut Compiler<'_>,
    ) -> Result<Tables, NotShort> {
        if flat.items.len() > TABLES_MAX {
            return Err(NotShort("more than three tables"));
        }
        let mut state =
            JoinOrder { planner: self, flat, placed: Vec::new(), tested: vec![false; flat.conjuncts.len()] };
        if let Some((rel, _)) = flat.listed {
            compiler.map_relation(rel, 0);
            state.placed.push(rel);
            let one_time_filters = state.ready_conjuncts(compiler)?.0;
            return Ok(Tables { one_time_filters, steps: Vec::new(), order: Vec::new(), ordered: false });
        }
        let one_time_filters = state.ready_conjuncts(compiler)?.0;
        let mut tables = Tables { one_time_filters, steps: Vec::new(), order: Vec::new(), ordered: true };
        while state.placed.len() < flat.items.len() {
            let first = state.placed.is_empty();
            let next = state.next(required)?;
            let (step, ordered, bound) = state.place(next, required, compiler)?;
            let stops_early = first && required.limited && (ordered || !required.sorts);
            let unbounded = match first {
                true => bound == Bound::Unbounded && !stops_early,
                false => bound < Bound::Prefix,
            };
            if unbounded && !self.options.force {
                self.walk(step.shape.space(IndexRef::Primary))?;
            }
            if first {
                tables.ordered = ordered && required.wanted.is_some();
            }
            tables.order.push(flat.items[next].rel);
            tables.steps.push(step);
        }
        Ok(tables)
    }
}

/// The ordering and limit that a query requires of its scans.
pub(crate) struct Requirements<'w> {
    /// The sort keys as columns, or `None` if one is an expression.
    pub(crate) wanted: Option<&'w [(RelId, OrderColumn)]>,
    /// Whether the query stops after some rows.
    pub(crate) limited: bool,
    /// Whether the query needs sorted rows.
    pub(crate) sorts: bool,
}

/// The planned nested loops.
pub(crate) struct Tables {
    pub(crate) one_time_filters: Box<[Code]>,
    pub(crate) steps: Vec<Step>,
    pub(crate) order: Vec<RelId>,
    /// Whether they return rows in the requested order.
    pub(crate) ordered: bool,
}

/// The state of join ordering.
struct JoinOrder<'p, 'e> {
    planner: &'p Planner<'p>,
    flat: &'p Flat<'e>,
    placed: Vec<RelId>,
    tested: Vec<bool>,
}

impl<'e> JoinOrder<'_, 'e> {
    /// Returns the remaining table with the best access path.
    fn next(&self, required: &Requirements<'_>) -> Result<usize, NotShort> {
        let open = self.flat.items.iter().enumerate().filter(|(_, item)| {
            let ready = item.left.as_ref().is_none_or(|left| left.after.iter().all(|rel| self.placed.contains(rel)));
            !self.placed.contains(&item.rel) && ready
        });
        let merit = |item: &Item<'e>| {
            let shape = self.planner.shape(item.table);
            let wanted = self.wanted(item.rel, required);
            let bound = access::bound(&self.request(item, &shape, &self.conditions(item), wanted.as_deref(), required));
            (bound, wanted.is_some_and(|wanted| !wanted.is_empty()))
        };
        // Ties go to the table that comes first in FROM.
        let best = open.map(|(at, item)| (merit(item), std::cmp::Reverse(at))).max();
        best.map(|(_, at)| at.0).ok_or(NotShort("an outer join that needs a later table"))
    }

    /// Returns the conditions that an access path to the table may use.
    fn conditions(&self, item: &Item<'e>) -> Vec<&'e Expr> {
        match &item.left {
            Some(left) => left.on.clone(),
            None => self.flat.conjuncts.clone(),
        }
    }

    /// Returns the requested order if the table is the outermost one and all sort keys are its columns.
    fn wanted(&self, rel: RelId, required: &Requirements<'_>) -> Option<Vec<OrderColumn>> {
        let wanted = required.wanted?;
        let own = self.placed.is_empty() && wanted.iter().all(|(owner, _)| *owner == rel);
        own.then(|| wanted.iter().map(|(_, wanted)| *wanted).collect())
    }

    fn request<'r>(
        &'r self,
        item: &Item<'e>,
        shape: &'r TableShape,
        conjuncts: &'r [&'e Expr],
        wanted: Option<&'r [OrderColumn]>,
        required: &Requirements<'_>,
    ) -> Request<'r, 'e> {
        Request {
            shape,
            rel: item.rel,
            conjuncts,
            placed: &self.placed,
            wanted: wanted.unwrap_or_default(),
            limited: required.limited && self.placed.is_empty(),
        }
    }

    fn place(
        &mut self,
        next: usize,
        required: &Requirements<'_>,
        compiler: &mut Compiler<'_>,
    ) -> Result<(Step, bool, Bound), NotShort> {
        let item = &self.flat.items[next];
        let shape = self.planner.shape(item.table);
        let conditions = self.conditions(item);
        let wanted = self.wanted(item.rel, required);
        let request = self.request(item, &shape, &conditions, wanted.as_deref(), required);
        let chosen = access::choose(&request, compiler)?;
        let ordered = chosen.ordered && (wanted.is_some() || !required.sorts);
        let mut shown = ExplainInfo { rel: item.rel.0, ..ExplainInfo::default() };
        shown.index.extend(chosen.answered.iter().map(|conjunct| conditions[*conjunct].clone()));
        compiler.map_relation(item.rel, self.placed.len());
        self.placed.push(item.rel);
        let mut rest = |conditions: &[&Expr], answered: &[usize]| {
            let open = conditions.iter().enumerate().filter(|(at, _)| !answered.contains(at)).map(|(_, expr)| *expr);
            let open: Vec<&Expr> = open.collect();
            shown.filter.extend(open.iter().map(|expr| (*expr).clone()));
            compiler.all(open)
        };
        let (kind, matches) = match &item.left {
            Some(left) => (StepKind::Left, rest(&left.on, &chosen.answered)?),
            None => {
                chosen.answered.iter().for_each(|conjunct| self.tested[*conjunct] = true);
                (StepKind::Inner, Box::default())
            }
        };
        let (filter, exprs) = self.ready_conjuncts(compiler)?;
        shown.filter.extend(exprs);
        let (matches, filter) = match kind {
            StepKind::Inner => (filter, Box::default()),
            StepKind::Left => (matches, filter),
        };
        let alias = item.alias.clone();
        let step = Step { shape, alias, access: chosen.access, kind, matches, filter, shown };
        Ok((step, ordered, chosen.bound))
    }

    /// Compiles the conditions that have become evaluable and are not yet assigned to a step.
    fn ready_conjuncts(&mut self, compiler: &mut Compiler<'_>) -> Result<(Box<[Code]>, Vec<Expr>), NotShort> {
        let mut ready = Vec::new();
        let all_placed = self.placed.len() == self.flat.items.len();
        for (at, conjunct) in self.flat.conjuncts.iter().enumerate() {
            let mut bound = true;
            walk::relations(conjunct, &mut |rel| bound = bound && self.placed.contains(&rel));
            // A volatile condition must be evaluated once per joined row, so it goes into the last step.
            let bound = bound && (all_placed || !walk::is_volatile(conjunct));
            if bound && !std::mem::replace(&mut self.tested[at], true) {
                ready.push(*conjunct);
            } else if all_placed && !self.tested[at] {
                return Err(NotShort("a correlated subquery"));
            }
        }
        let codes = compiler.all(ready.iter().copied())?;
        Ok((codes, ready.into_iter().cloned().collect()))
    }
}
