//! LIMIT, OFFSET and FETCH FIRST.
//!
//! Counts that are known while planning go to DataFusion's limit. Otherwise, and with a domain or ties, rows are numbered and compared with
//! the counts. Those are computed once for each tuple of the domain, never for each row: `OFFSET floor(random() * (SELECT count(*) ...))`.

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

/// The limit where there is none.
const ALL: i64 = i64::MAX;

impl Lowerer {
    /// The rows that the query's LIMIT and OFFSET leave.
    pub(super) fn limited(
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
            return Ok(lowered);
        }
        lowered.single = false;
        if limit == 0 {
            // Nothing is computed; and DataFusion's top-k takes no 0.
            let schema = lowered.plan.schema().clone();
            lowered.plan = LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema });
        } else if has_tuples || query.with_ties {
            let condition = self.within(query, &mut lowered, lit(offset), lit(limit))?;
            lowered.plan = filter(lowered.plan, condition)?;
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

    /// The counts are a row of their own, which the query's rows are joined to.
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
        let slots: Vec<Slot> = lowered.columns.iter().chain(&lowered.domain).cloned().collect();
        let volatile = lowered.volatile || counts.volatile;
        Ok(Lowered { plan: select(joined, &slots)?, single: false, volatile, ..lowered })
    }

    /// Numbers the rows; the condition for those that are wanted, if the limit is not 0.
    fn within(&mut self, query: &Query, lowered: &mut Lowered, offset: Expr, limit: Expr) -> Result<Expr, SqlError> {
        let mut plan = bare(lowered);
        let number = self.numbered(&mut plan, &lowered.domain, Vec::new(), lowered.order.clone(), false)?;
        let place = match query.with_ties {
            true => self.numbered(&mut plan, &lowered.domain, Vec::new(), lowered.order.clone(), true)?,
            false => number.clone(),
        };
        lowered.plan = plan.plan;
        // The sum of both counts may be no bigint.
        Ok(number.expr().gt(offset.clone()).and((place.expr() - offset).lt_eq(limit)))
    }

    fn known_count(&mut self, count: &Option<Tree>, is_limit: bool) -> Result<i64, SqlError> {
        match count {
            None => row_count(&Datum::Null, is_limit),
            // Only planned: parameters have no values yet.
            Some(_) if self.run.view.is_none() => Ok(1),
            Some(count) => row_count(&self.run.value_of(count, &[])?, is_limit),
        }
    }
}

/// What the value of LIMIT, or else of OFFSET, means.
fn row_count(value: &Datum, is_limit: bool) -> Result<i64, SqlError> {
    let (clause, state, absent) = match is_limit {
        true => ("LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT, ALL),
        false => ("OFFSET", SqlState::INVALID_ROW_COUNT_IN_OFFSET, 0),
    };
    match value {
        Datum::Null => Ok(absent),
        Datum::Int8(count @ 0..) => Ok(*count),
        Datum::Int8(_) => Err(SqlError::new(state, format!("{clause} must not be negative"))),
        other => Err(SqlError::internal(format!("{clause} {other:?}"))),
    }
}

/// [`row_count`] while the query runs.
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
