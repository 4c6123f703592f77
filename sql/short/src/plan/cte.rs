//! Planning of WITH. As in PostgreSQL, a CTE without side effects that has one reference is inlined.

use std::rc::Rc;

use cairn_sql_binder::tree::{Body, Cte, CteId, FromItem, Query};

use super::conjunct::is_volatile_call;
use super::cost::{BUFFER, Cost, LOOPS, UNKNOWN_ROWS};
use super::query::{Demand, QueryPath};
use super::{NotShort, Planned, Planner};

/// How the references to a CTE get its rows.
#[derive(Clone)]
pub(crate) enum CteUse {
    /// Each runs this query.
    Inlined(Rc<Query>),
    /// They share a buffer with about this many rows.
    Buffered(f64),
    /// The recursive term is being planned, and reads the rows of the previous round.
    Working(f64),
}

/// Returns whether the references to a CTE run its query themselves.
pub(crate) fn is_inlined(cte: &Cte) -> bool {
    cte.materialized.map_or(cte.references == 1, |materialized| !materialized)
        && !cte.recursive
        && !cte.is_stage()
        && !cte.query.any_expr(&mut is_volatile_call)
}

impl Planner<'_> {
    pub(crate) fn cte(&self, id: CteId) -> Planned<CteUse> {
        self.ctes.borrow().get(&id).cloned().ok_or(NotShort("a reference to a WITH item in this clause"))
    }

    pub(super) fn reads_working_table(&self, item: &FromItem) -> bool {
        let ctes = self.ctes.borrow();
        matches!(item, FromItem::Cte { cte, .. } if matches!(ctes.get(cte), Some(CteUse::Working(_))))
    }

    /// Declares the CTEs of a WITH clause, and returns the cost of filling their buffers.
    pub(super) fn declare_ctes(&self, with: &[Cte]) -> Planned<Cost> {
        let mut all = Cost::default();
        for cte in with {
            if is_inlined(cte) {
                self.ctes.borrow_mut().entry(cte.id).or_insert_with(|| CteUse::Inlined(Rc::new((*cte.query).clone())));
                continue;
            }
            let cost = match cte.recursive {
                _ if cte.write.is_some() || cte.references == 0 => Cost::of_rows(UNKNOWN_ROWS),
                true => {
                    let (with, [first, rest]) = self.recursive_terms(cte)?;
                    with.followed_by(first.cost).followed_by(Cost::of_rows(LOOPS).joined(rest.cost))
                }
                false => self.query(&cte.query, &Demand::all(!cte.outer.is_empty()))?.cost,
            };
            self.ctes.borrow_mut().insert(cte.id, CteUse::Buffered(cost.rows));
            all = all.after(cost.then(BUFFER, 1.0), !cte.outer.is_empty());
        }
        Ok(all)
    }

    /// Plans the two terms of a recursive CTE. Also returns the cost of its own WITH clause.
    pub(crate) fn recursive_terms(&self, cte: &Cte) -> Planned<(Cost, [QueryPath; 2])> {
        let Body::SetOperation { left, right, .. } = &cte.query.body else {
            return Err(NotShort("a recursive query without UNION"));
        };
        let with = self.declare_ctes(&cte.query.with)?;
        let first = self.query(left, &Demand::all(!cte.outer.is_empty()))?;
        let before = self.ctes.borrow_mut().insert(cte.id, CteUse::Working(first.cost.rows));
        let rest = self.query(right, &Demand::all(true))?;
        self.ctes.borrow_mut().extend(before.map(|before| (cte.id, before)));
        Ok((with, [first, rest]))
    }
}
