//! ANY and ALL over subqueries. For an uncorrelated subquery, only these pairs are compared instead of the cross
//! product:
//!
//! ```text
//!   x IN (y), x NOT IN (y)     equal pairs, by hash join, and pairs with a NULL, which may give NULL
//!   x > ALL (y) and similar    the least y, the greatest y, and one NULL
//! ```

use cairn_sql_binder::quantified::{Compared, QuantifiedTest};
use cairn_sql_binder::tree::{Expr as Tree, RelId, Subquery};
use cairn_sql_types::{Datum, SqlError};
use datafusion::common::JoinType;
use datafusion::logical_expr::LogicalPlan;

use super::build::{aggregate, append_all, first_row, rels, select, sort};
use super::from::relation;
use super::scope::{Plan, Slot};
use super::subquery::{BOOL, with_columns};
use super::{Lowered, Lowerer};

/// A subquery's rows as a relation.
struct Rows {
    plan: Plan,
    rel: RelId,
    columns: Vec<Slot>,
}

impl Rows {
    /// Rewrites a part of the test to refer to this relation.
    fn bind(&self, part: &Tree) -> Tree {
        with_columns(part.clone(), self.rel)
    }

    fn equalities(&self, pairs: &[Compared<'_>]) -> Vec<Tree> {
        pairs.iter().map(|pair| self.bind(&pair.test())).collect()
    }
}

impl Lowerer {
    /// Plans `op ANY` or `op ALL` as a boolean value.
    pub(super) fn quantified(
        &mut self,
        plan: &mut Plan,
        subquery: &Subquery,
        test: Tree,
        all: bool,
    ) -> Result<Tree, SqlError> {
        let test = self.own_operands(plan, test)?;
        let rows = subquery.outer.is_empty().then(|| self.rows_of(subquery)).transpose()?;
        self.truth(plan, subquery, rows, &test, all)
    }

    /// Keeps the rows for which `op ANY` or `op ALL` over an uncorrelated subquery equals `wanted`.
    pub(super) fn filter_quantified(
        &mut self,
        plan: &mut Plan,
        subquery: &Subquery,
        (test, all): (Tree, bool),
        wanted: bool,
    ) -> Result<(), SqlError> {
        let test = self.own_operands(plan, test)?;
        let rows = self.rows_of(subquery)?;
        if let Some(QuantifiedTest::Among(pairs)) = QuantifiedTest::of(&test, all) {
            let is_in = wanted != all;
            let is_key = |pair: &Compared<'_>| {
                let may_be_null = plan.is_nullable(pair.operand) || rows.plan.is_nullable(&rows.bind(pair.member));
                !rels(pair.operand).is_empty() && (is_in || !may_be_null)
            };
            if pairs.iter().all(is_key) {
                let (kind, on) = (if is_in { JoinType::LeftSemi } else { JoinType::LeftAnti }, rows.equalities(&pairs));
                *plan = self.join(plan.clone(), rows.plan, kind, &on)?;
                return Ok(());
            }
        }
        let truth = Box::new(self.truth(plan, subquery, Some(rows), &test, all)?);
        self.filter(plan, &Tree::IsBool { arg: truth, value: Some(wanted), negated: false })
    }

    fn rows_of(&mut self, subquery: &Subquery) -> Result<Rows, SqlError> {
        let lowered = self.query(&subquery.query, None)?;
        let (plan, columns) = self.renamed(lowered.plan, &lowered.columns[..subquery.query.columns.len()])?;
        let rel = self.fresh_rel();
        Ok(Rows { plan: relation(plan, rel, &columns, lowered.volatile), rel, columns })
    }

    /// Builds the three-valued result from whether any row's test is decisive and whether any is NULL. `rows` is set
    /// for an uncorrelated subquery.
    fn truth(
        &mut self,
        plan: &mut Plan,
        subquery: &Subquery,
        rows: Option<Rows>,
        test: &Tree,
        all: bool,
    ) -> Result<Tree, SqlError> {
        let domain = self.domain(plan, subquery, Some(test))?;
        let lowered = match rows {
            Some(rows) => {
                let (tuples, slots) = self.domain_plan(&domain)?;
                let (columns, volatile) = (rows.columns.clone(), rows.plan.volatile);
                let pairs = match QuantifiedTest::of(test, all) {
                    Some(QuantifiedTest::Among(pairs)) => self.equal_or_open(tuples, rows, &pairs)?,
                    Some(QuantifiedTest::Beyond(pair)) => {
                        let extremes = self.extremes(rows, pair.member)?;
                        vec![self.join(tuples, extremes, JoinType::Inner, &[])?]
                    }
                    None => vec![self.join(tuples, rows.plan, JoinType::Inner, &[])?],
                };
                let plan = together(pairs.into_iter().map(|pairs| pairs.plan), &[&slots[..], &columns].concat())?;
                Lowered { plan, columns, domain: slots, order: Vec::new(), is_ordered: false, single: false, volatile }
            }
            None => self.query(&subquery.query, Some(&domain))?,
        };
        let decides = Tree::IsBool { arg: Box::new(test.clone()), value: Some(!all), negated: false };
        let found = self.found(plan, lowered, &domain, vec![Some(decides), Some(is_null(test.clone(), false))])?;
        let answers = [Datum::Bool(!all), Datum::Null].map(|answer| Tree::Const(answer, BOOL));
        let branches = found.into_iter().map(|found| is_null(found, true)).zip(answers).collect();
        Ok(Tree::Case { branches, otherwise: Box::new(Tree::Const(Datum::Bool(all), BOOL)), ty: BOOL })
    }

    /// Returns plans for the equal pairs and for the pairs with a NULL on either side.
    fn equal_or_open(
        &mut self,
        mut tuples: Plan,
        mut rows: Rows,
        pairs: &[Compared<'_>],
    ) -> Result<Vec<Plan>, SqlError> {
        let open_tuple = any_null(&tuples, pairs.iter().map(|pair| pair.operand.clone()));
        let open_row = any_null(&rows.plan, pairs.iter().map(|pair| rows.bind(pair.member)));
        if open_tuple.is_some() || open_row.is_some() {
            // Remove duplicates, because every NULL is joined to all rows of the other side.
            rows.plan.plan = aggregate(rows.plan.plan, rows.columns.iter().map(Slot::expr).collect(), Vec::new())?;
            self.materialize(&mut rows.plan)?;
            if !tuples.scope.is_empty() {
                self.materialize(&mut tuples)?;
            }
        }
        let mut found = vec![self.join(tuples.clone(), rows.plan.clone(), JoinType::Inner, &rows.equalities(pairs))?];
        if let Some(open) = open_tuple {
            let mut few = tuples.clone();
            self.filter(&mut few, &open)?;
            found.push(self.join(few, rows.plan.clone(), JoinType::Inner, &[])?);
        }
        if let Some(open) = open_row {
            self.filter(&mut rows.plan, &open)?;
            found.push(self.join(rows.plan, tuples, JoinType::Inner, &[])?);
        }
        Ok(found)
    }

    /// Returns the rows with the least value, the greatest value and, if there is one, a NULL.
    fn extremes(&mut self, mut rows: Rows, member: &Tree) -> Result<Plan, SqlError> {
        let member = rows.bind(member);
        let value = self.column_of(&mut rows.plan, &member)?;
        self.materialize(&mut rows.plan)?;
        let first = |(descending, nulls_first)| {
            first_row(sort(rows.plan.plan.clone(), &[(value.clone(), descending, nulls_first)])?)
        };
        let firsts =
            [(false, false), (true, false), (false, true)].into_iter().map(first).collect::<Result<Vec<_>, _>>()?;
        Ok(Plan { plan: together(firsts, &rows.columns)?, ..rows.plan })
    }
}

/// Concatenates these columns of all plans.
fn together(plans: impl IntoIterator<Item = LogicalPlan>, columns: &[Slot]) -> Result<LogicalPlan, SqlError> {
    let mut plans = plans.into_iter().map(|plan| select(plan, columns)).collect::<Result<Vec<_>, _>>()?;
    Ok(if plans.len() == 1 { plans.remove(0) } else { append_all(plans) })
}

/// Builds the condition that one of the values is NULL, or returns `None` if none is nullable.
fn any_null(plan: &Plan, values: impl Iterator<Item = Tree>) -> Option<Tree> {
    let tests: Vec<Tree> = values.filter(|value| plan.is_nullable(value)).map(|value| is_null(value, false)).collect();
    (!tests.is_empty()).then_some(Tree::Or(tests))
}

fn is_null(value: Tree, negated: bool) -> Tree {
    Tree::IsNull { arg: Box::new(value), negated }
}
