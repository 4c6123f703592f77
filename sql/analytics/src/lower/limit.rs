//! LIMIT, OFFSET and FETCH FIRST.
//!
//! Counts known at planning time use DataFusion's limit operator. With other counts, a domain or WITH TIES, rows are
//! numbered and filtered. A count is evaluated once per domain tuple, never per row, which matters for `OFFSET
//! floor(random() * (SELECT count(*) ...))`.

use cairn_sql_binder::tree::{Expr as Tree, Query};
use cairn_sql_types::kernel::{Body, EvalContext, Function, Volatility};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};
use datafusion::common::JoinType;
use datafusion::logical_expr::{EmptyRelation, Expr, LogicalPlan, LogicalPlanBuilder, lit};

use super::build::{filter, has_subquery, join_plans, select};
use super::query::{NUMBER, bare};
use super::scope::{Slot, is_volatile};
use super::{Domain, Lowered, Lowerer};
use crate::error;
use crate::push_down::security_barrier;

/// The value of LIMIT ALL.
const ALL: i64 = i64::MAX;

impl Lowerer {
    /// Applies the query's LIMIT and OFFSET, and its security barrier.
    pub(super) fn limited(
        &mut self,
        query: &Query,
        mut lowered: Lowered,
        domain: Option<&Domain>,
    ) -> Result<Lowered, SqlError> {
        // A limit that removes no rows disappears from the plan, so it cannot serve as a barrier.
        if query.is_security_barrier() {
            lowered.plan = filter(lowered.plan, security_barrier(query.admits_leakproof_conditions(), &self.run)?)?;
        }
        self.within_counts(query, lowered, domain)
    }

    fn within_counts(
        &mut self,
        query: &Query,
        mut lowered: Lowered,
        domain: Option<&Domain>,
    ) -> Result<Lowered, SqlError> {
        let has_tuples = !lowered.domain.is_empty();
        let varies =
            |count: &Tree| has_subquery(count) || !count.columns().is_empty() || has_tuples && is_volatile(count);
        if query.limit.iter().chain(&query.offset).any(varies) {
            return self.limited_as_computed(query, lowered, domain);
        }
        let (offset, limit) = (self.known_count(&query.offset, false)?, self.known_count(&query.limit, true)?);
        if (offset, limit) == (0, ALL) {
            // Queries use OFFSET 0 to keep a condition that can fail away from the rows that a subquery removes.
            if query.offset.is_some() && !query.is_security_barrier() {
                lowered.plan = filter(lowered.plan, security_barrier(true, &self.run)?)?;
            }
            return Ok(lowered);
        }
        lowered.single = false;
        if limit == 0 {
            // Nothing needs to be computed, and DataFusion's top-k rejects 0.
            let schema = lowered.plan.schema().clone();
            lowered.plan = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema });
        } else if has_tuples || query.with_ties {
            let condition = self.within(query, &mut lowered, lit(offset), lit(limit))?;
            lowered.plan = filter(lowered.plan, condition)?;
            if limit == 1 && !query.with_ties {
                (lowered.order, lowered.is_ordered) = (Vec::new(), false);
            }
        } else {
            let order = lowered.order.clone();
            lowered = self.sorted(lowered)?;
            let size = |count: i64| usize::try_from(count).unwrap_or(usize::MAX);
            lowered.plan = LogicalPlanBuilder::from(lowered.plan)
                .limit(size(offset), (limit != ALL).then(|| size(limit)))
                .and_then(LogicalPlanBuilder::build)
                .map_err(error::unwrap)?;
            lowered.order = order;
        }
        Ok(lowered)
    }

    /// Computes the counts as a separate row per domain tuple and joins it to the query's rows.
    fn limited_as_computed(
        &mut self,
        query: &Query,
        mut lowered: Lowered,
        domain: Option<&Domain>,
    ) -> Result<Lowered, SqlError> {
        let checked = |count: &Option<Tree>, is_limit: bool| {
            let count = count.clone().unwrap_or(Tree::Const(Datum::Null, NUMBER));
            let args = vec![count, Tree::Const(Datum::Bool(is_limit), Type::plain(TypeId::BOOL))];
            Tree::Call { function: &ROW_COUNT, args, ty: NUMBER }
        };
        let row = vec![checked(&query.offset, false), checked(&query.limit, true)];
        let counts = self.values_as_selects(&[row], domain)?;
        let (offset, limit) = (counts.columns[0].expr(), counts.columns[1].expr());
        let condition = self.within(query, &mut lowered, offset, limit.clone())?.and(limit.gt(lit(0_i64)));
        let tuple = |side: &Lowered| side.domain.iter().map(|slot| slot.column.clone()).collect();
        let keys = (tuple(&counts), tuple(&lowered));
        let joined = join_plans(counts.plan, lowered.plan, JoinType::Inner, keys, Some(condition), true)?;
        let mut slots: Vec<Slot> = lowered.columns.iter().chain(&lowered.domain).cloned().collect();
        for (key, ..) in &lowered.order {
            if slots.iter().all(|slot| slot.column != key.column) {
                slots.push(key.clone());
            }
        }
        let volatile = lowered.volatile || counts.volatile;
        Ok(Lowered { plan: select(joined, &slots)?, single: false, volatile, ..lowered })
    }

    /// Numbers the rows and returns the condition that selects the requested ones. The caller handles a limit of 0.
    fn within(&mut self, query: &Query, lowered: &mut Lowered, offset: Expr, limit: Expr) -> Result<Expr, SqlError> {
        let mut plan = bare(lowered);
        let number = self.numbered(&mut plan, &lowered.domain, Vec::new(), lowered.order.clone(), false)?;
        let place = match query.with_ties {
            true => self.numbered(&mut plan, &lowered.domain, Vec::new(), lowered.order.clone(), true)?,
            false => number.clone(),
        };
        lowered.plan = plan.plan;
        // Subtract instead of adding, because offset + limit may overflow.
        Ok(number.expr().gt(offset.clone()).and((place.expr() - offset).lt_eq(limit)))
    }

    fn known_count(&mut self, count: &Option<Tree>, is_limit: bool) -> Result<i64, SqlError> {
        match count {
            None => row_count(&Datum::Null, is_limit),
            // When only planning, parameters have no values.
            Some(_) if self.run.view.is_none() => Ok(1),
            Some(count) => row_count(&self.run.value_of(count, &[])?, is_limit),
        }
    }
}

/// Validates the value of LIMIT, or of OFFSET if `is_limit` is false, and converts it to a count.
fn row_count(value: &Datum, is_limit: bool) -> Result<i64, SqlError> {
    let (clause, state, absent) = match is_limit {
        true => ("LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT, ALL),
        false => ("OFFSET", SqlState::INVALID_ROW_COUNT_IN_OFFSET, 0),
    };
    match value {
        Datum::Null => Ok(absent),
        Datum::Int8(count @ 0..) => Ok(*count),
        Datum::Int8(_) => Err(SqlError::new(state, format!("{clause} must not be negative"))),
        other => Err(SqlError::internal(format!("unexpected {clause} value {other:?}"))),
    }
}

/// [`row_count`] as a function that plans can call.
static ROW_COUNT: Function = Function {
    oid: 0,
    name: "row_count",
    args: &[TypeId::INT8, TypeId::BOOL],
    optional: 0,
    variadic: false,
    result: TypeId::INT8,
    strict: false,
    volatility: Volatility::Immutable,
    body: Body::Scalar(computed_row_count),
};

fn computed_row_count(_: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    match args {
        [value, Datum::Bool(is_limit)] => row_count(value, *is_limit).map(Datum::Int8),
        _ => Err(SqlError::internal("row_count takes two arguments")),
    }
}
