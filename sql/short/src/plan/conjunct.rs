//! Conjuncts: the operands of a condition's top-level AND, and further conjuncts that they imply.

use std::rc::Rc;

use cairn_sql_binder::factoring::Factoring;
use cairn_sql_binder::tree::{Expr, RelId, Subquery};
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::members::Members;
use cairn_sql_types::{Datum, Type, TypeId, operators};

use super::assumptions::Subject;
use super::cost::{Cost, EXPRESSION, ROUTINE, TEXT_PARSING, UNKNOWN_ROWS};
use super::{Planned, Planner};

/// The maximum number of comparisons from which others are derived. The work is quadratic in it.
const COMPARISONS_MAX: usize = 24;

/// A list of conjuncts, which alternative plans share.
pub(crate) type Conjuncts = Vec<Rc<Conjunct>>;

/// One condition and its properties.
pub(crate) struct Conjunct {
    pub(crate) expr: Expr,
    /// The relations that it reads.
    pub(super) relations: Vec<RelId>,
    pub(super) is_volatile: bool,
    /// Whether other conjuncts imply it. It then serves only to find rows, and need not be tested.
    pub(super) is_implied: bool,
    /// Its place in the order of tests.
    pub(super) rank: usize,
    /// The cost of one evaluation. `rows` is the size of its largest subquery's result.
    pub(super) cost: Cost,
}

impl Planner<'_> {
    /// Splits conditions into their conjuncts.
    pub(super) fn conjuncts<'e>(&self, conditions: impl IntoIterator<Item = &'e Expr>) -> Planned<Conjuncts> {
        // A shared conjunct is no longer guarded by those that precede it in each arm.
        let can_share = |own: &Expr| !own.can_fail() || equality(own).is_some_and(|sides| sides.iter().all(is_simple));
        let (factoring, mut parts) = (Factoring { can_share: &can_share, is_same: &Expr::is_same }, Vec::new());
        for written in conditions.into_iter().flat_map(Expr::conjuncts) {
            match matches!(written, Expr::Or(_)) && relations(written).len() > 1 && !is_volatile(written) {
                true => factoring.conjuncts(written, &mut parts),
                false => parts.push(written.clone()),
            }
        }
        parts.into_iter().map(|part| self.conjunct(part, false)).collect()
    }

    pub(super) fn conjunct(&self, mut expr: Expr, is_implied: bool) -> Planned<Rc<Conjunct>> {
        if let Expr::Or(arms) = &mut expr {
            put_subqueries_last(arms);
        }
        let (relations, cost) = (relations(&expr), self.expression_cost(&expr)?);
        Ok(Rc::new(Conjunct {
            is_volatile: is_volatile(&expr),
            rank: expr.condition_cost(),
            expr,
            relations,
            is_implied,
            cost,
        }))
    }

    /// Estimates one evaluation of an expression, including its subqueries.
    pub(super) fn expression_cost(&self, expr: &Expr) -> Planned<Cost> {
        let (mut cost, mut subqueries) =
            (Cost { rows: UNKNOWN_ROWS, total: EXPRESSION, ..Cost::default() }, Vec::new());
        expr.walk(&mut |part| match part.subquery() {
            Some(subquery) => subqueries.push((subquery, matches!(part, Expr::Exists { .. }))),
            None if part.needs_query() => cost.total += ROUTINE,
            None if matches!(part, Expr::Call { function, .. } if function.name == "to_tsvector") => {
                cost.total += TEXT_PARSING
            }
            None => {}
        });
        let mut largest: f64 = 0.0;
        for (subquery, is_exists) in subqueries {
            let inner = self.subquery(subquery, is_exists)?.cost;
            largest = largest.max(inner.rows);
            cost = Cost { rows: largest, ..cost.after(inner, !subquery.outer.is_empty()) };
        }
        Ok(cost)
    }

    /// Returns a one-time filter for conjuncts that cannot hold, because one compares with NULL in this execution.
    pub(super) fn null_gate<'e>(&self, conjuncts: impl Iterator<Item = &'e Expr>) -> Planned<Option<Rc<Conjunct>>> {
        let mut operands: Vec<&Expr> = Vec::new();
        for conjunct in conjuncts {
            if let Expr::Call { function, args, .. } = conjunct
                && Comparison::of(function).is_some()
            {
                // IS NOT NULL also tests the fields of a record.
                let scalars = args.iter().filter(|arg| !arg.ty().id.is_record());
                operands.extend(scalars.filter(|arg| matches!(arg, Expr::Param(..) | Expr::Const(Datum::Null, _))));
            }
        }
        let estimate = self.assumptions.estimate(Subject::NotNull, &operands, f64::from(u32::MAX));
        if estimate.is_none_or(|found| found.fraction > 0.0) {
            return Ok(None);
        }
        let tests = operands.into_iter().map(|operand| Expr::IsNull { arg: Box::new(operand.clone()), negated: true });
        self.conjunct(Expr::And(tests.collect()), false).map(Some)
    }

    /// Returns whether a conjunct is an equality of two values that differ in this execution.
    pub(super) fn is_contradiction(&self, conjunct: &Conjunct) -> bool {
        let estimate = || self.assumptions.estimate(Subject::Holds, &[&conjunct.expr], f64::from(u32::MAX));
        equality(&conjunct.expr).is_some_and(|sides| sides.iter().all(is_simple))
            && estimate().is_some_and(|found| found.fraction <= 0.0)
    }

    /// Adds implied conjuncts that give the join search more ways to reach a table by an index.
    pub(super) fn add_implied(&self, conjuncts: &mut Conjuncts) -> Planned<()> {
        let steady = conjuncts.iter().filter(|conjunct| !conjunct.is_volatile).map(|conjunct| &conjunct.expr);
        let (mut implied, bounds) = (transitive_equalities(steady.clone()), tightest_bounds(steady.clone()));
        implied.extend(steady.flat_map(restrictions_of_or));
        for (expr, is_tested) in implied {
            conjuncts.push(self.conjunct(expr, !is_tested)?);
        }
        // An index scan takes the first bound on each side.
        for expr in bounds {
            conjuncts.insert(0, self.conjunct(expr, true)?);
        }
        self.add_datetime_bounds(conjuncts)
    }

    /// Derives `a.k = 5` from the conjuncts `b.k = a.k` and `b.k = 5` of a left join's ON, where `b` is among `inner`.
    pub(super) fn outer_equalities(&self, on: &[Rc<Conjunct>], inner: &[RelId]) -> Planned<Conjuncts> {
        let steady = on.iter().filter(|conjunct| !conjunct.is_volatile).map(|conjunct| &conjunct.expr);
        let is_outer = |expr: &Expr| relations(expr).iter().all(|rel| !inner.contains(rel));
        let derived = transitive_equalities(steady).into_iter().filter(|(expr, _)| is_outer(expr));
        derived.map(|(expr, _)| self.conjunct(expr, false)).collect()
    }

    /// Adds the guards of each OR in an outer join's ON whose key can fail.
    pub(super) fn add_guards_of_or(&self, on: &mut Conjuncts) -> Planned<()> {
        let steady = on.iter().filter(|conjunct| !conjunct.is_volatile).map(|conjunct| &conjunct.expr);
        let guards: Vec<(Expr, bool)> = steady.flat_map(restrictions_of_or).collect();
        for (guard, _) in guards.into_iter().filter(|(_, is_tested)| *is_tested) {
            on.insert(0, self.conjunct(guard, false)?);
        }
        Ok(())
    }

    /// Adds the implied conjuncts with which an index serves comparisons across `date`, `timestamp` and `timestamptz`.
    pub(super) fn add_datetime_bounds(&self, conjuncts: &mut Conjuncts) -> Planned<()> {
        let mut implied = Vec::new();
        for conjunct in conjuncts.iter().filter(|conjunct| !conjunct.is_volatile) {
            implied.extend(conjunct.relations.iter().filter_map(|rel| conjunct.expr.datetime_bounds(*rel)));
        }
        let runs_once = |part: &Expr| part.subquery().is_some_and(|own| own.query.any_expr(&mut is_volatile_call));
        for expr in implied.into_iter().filter(|expr| !expr.any(runs_once)) {
            conjuncts.push(self.conjunct(expr, true)?);
        }
        Ok(())
    }
}

/// Moves the `EXISTS` and `IN` subqueries of an OR behind its other arms, if those cannot fail and nothing has an effect.
fn put_subqueries_last(arms: &mut [Expr]) {
    fn sublink(arm: &Expr) -> Option<&Subquery> {
        match arm {
            Expr::Not(arg) => sublink(arg),
            Expr::Exists { .. } | Expr::QuantifiedSubquery { .. } => arm.subquery(),
            _ => None,
        }
    }
    let can_move = |arm: &Expr| match sublink(arm) {
        Some(own) => !is_volatile(arm) && super::is_repeatable(&own.query),
        None => !arm.can_fail() && !arm.any(Expr::is_subquery),
    };
    if arms.iter().any(|arm| sublink(arm).is_some()) && arms.iter().all(can_move) {
        arms.sort_by_key(|arm| sublink(arm).is_some());
    }
}

/// Returns the relations that an expression reads, including the outer references of its subqueries.
pub(super) fn relations(expr: &Expr) -> Vec<RelId> {
    let mut relations = Vec::new();
    expr.walk(&mut |part| match part {
        Expr::Column(rel, ..) | Expr::RowId(rel) => relations.push(*rel),
        _ => relations.extend(part.subquery().into_iter().flat_map(|subquery| &subquery.outer).map(|(rel, ..)| *rel)),
    });
    relations.sort_unstable();
    relations.dedup();
    relations
}

/// Returns whether this node calls a volatile function.
pub(crate) fn is_volatile_call(node: &Expr) -> bool {
    matches!(node, Expr::Call { function, .. } | Expr::SetCall { function, .. }
        if function.volatility == Volatility::Volatile)
}

/// Returns whether two evaluations of an expression for the same row may differ. An uncorrelated subquery runs once.
pub(crate) fn is_volatile(expr: &Expr) -> bool {
    let is_repeated =
        |subquery: &Subquery| !subquery.outer.is_empty() && subquery.query.any_expr(&mut is_volatile_call);
    expr.any(|part| is_volatile_call(part) || part.subquery().is_some_and(is_repeated))
}

/// Returns whether an expression may be copied, and evaluated for other rows than those it was written for.
pub(crate) fn is_movable(expr: &Expr) -> bool {
    !expr.any(|part| is_volatile_call(part) || part.needs_query() || matches!(part, Expr::SetCall { .. }))
}

/// Returns the operands of a comparison with `=`.
pub(crate) fn equality(expr: &Expr) -> Option<[&Expr; 2]> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [left, right] = args.as_slice() else { return None };
    (Comparison::of(function) == Some(Comparison::Equal)).then_some([left, right])
}

pub(super) fn equal(left: &Expr, right: &Expr) -> Option<Expr> {
    let function = operators::exact("=", Some(left.ty().id), right.ty().id)?.function;
    Some(Expr::Call { function, args: vec![left.clone(), right.clone()], ty: Type::plain(TypeId::BOOL) })
}

/// Returns whether an operand is a column, a constant or a parameter.
pub(super) fn is_simple(side: &&Expr) -> bool {
    !side.any(|part| !matches!(part, Expr::Column(..) | Expr::Relabel(..) | Expr::Const(..) | Expr::Param(..)))
}

/// Derives `a = c` from `a = b` and `b = c`. Also returns whether each equality is worth testing: if it gives a column
/// its only constant, or compares two constants of one column.
fn transitive_equalities<'e>(conjuncts: impl Iterator<Item = &'e Expr>) -> Vec<(Expr, bool)> {
    let is_usable =
        |[a, b]: &[&Expr; 2]| Members::kind(a.ty().id, b.ty().id).is_some() && [*a, *b].iter().all(is_simple);
    let known: Vec<[&Expr; 2]> = conjuncts.filter_map(equality).filter(is_usable).take(COMPARISONS_MAX).collect();
    let mut classes: Vec<Vec<&Expr>> = Vec::new();
    for pair in &known {
        let has = |class: &[&Expr], side: &Expr| class.iter().any(|member| member.is_same(side));
        let mut class =
            classes.extract_if(.., |class| pair.iter().any(|side| has(class, side))).collect::<Vec<_>>().concat();
        class.extend(pair.iter().filter(|side| !has(&class, side)).collect::<Vec<_>>());
        classes.push(class);
    }
    let is_known =
        |a: &Expr, b: &Expr| known.iter().any(|[x, y]| x.is_same(a) && y.is_same(b) || x.is_same(b) && y.is_same(a));
    let mut derived = Vec::new();
    for class in classes.iter().filter(|class| class.len() > 2) {
        let constants: Vec<&Expr> = class.iter().copied().filter(|own| relations(own).is_empty()).collect();
        let restricts = |constant: &Expr, column: &Expr| {
            constants.first().is_some_and(|first| first.is_same(constant))
                && !constants.iter().any(|own| is_known(own, column))
        };
        for (at, &a) in class.iter().enumerate() {
            for &b in class[at + 1..].iter().filter(|b| !is_known(a, b)) {
                if relations(a) != relations(b) {
                    derived.extend(equal(a, b).map(|expr| (expr, restricts(a, b) || restricts(b, a))));
                } else if relations(a).is_empty() && class.iter().any(|own| is_known(own, a) && is_known(own, b)) {
                    derived.extend(equal(a, b).map(|expr| (expr, true)));
                }
            }
        }
    }
    derived
}

/// Derives `x >= GREATEST(a, b)` from `x >= a` and `x > b`, and likewise for upper bounds.
fn tightest_bounds<'e>(conjuncts: impl Iterator<Item = &'e Expr>) -> Vec<Expr> {
    let bound = |conjunct: &'e Expr| {
        let Expr::Call { function, args, .. } = conjunct else { return None };
        let [column @ Expr::Column(..), value] = args.as_slice() else { return None };
        let comparison = Comparison::of(function).filter(|own| *own != Comparison::Equal)?;
        let is_lower = matches!(comparison, Comparison::Greater | Comparison::GreaterEqual);
        let is_strict = matches!(comparison, Comparison::Greater | Comparison::Less);
        (is_movable(value) && relations(value).is_empty()).then_some((column, is_lower, is_strict, *function, value))
    };
    let (mut bounds, mut derived): (Vec<_>, _) =
        (conjuncts.filter_map(bound).take(COMPARISONS_MAX).collect(), Vec::new());
    while let Some(&(column, greatest, _, _, value)) = bounds.first() {
        let ty = Type::plain(value.ty().id);
        let same = bounds.extract_if(.., |own| own.0.is_same(column) && own.1 == greatest && own.4.ty().id == ty.id);
        let same: Vec<_> = same.collect();
        if let (Some(&(.., function, _)), true) = (same.iter().min_by_key(|own| own.2), same.len() > 1) {
            let extreme = Expr::Extreme { greatest, args: same.iter().map(|own| own.4.clone()).collect(), ty };
            derived.push(Expr::Call { function, args: vec![column.clone(), extreme], ty: Type::plain(TypeId::BOOL) });
        }
    }
    derived
}

/// Derives `a.x = 1 OR a.x = 2` from `(a.x = 1 AND b.y = 3) OR (a.x = 2 AND b.y = 4)`, and likewise for `b`. Also returns
/// whether each must be tested: an index computes the keys of all arms, so only that test guards one that can fail.
fn restrictions_of_or(expr: &Expr) -> Vec<(Expr, bool)> {
    let (Expr::Or(arms), all @ [_, _, ..]) = (expr, &relations(expr)[..]) else { return Vec::new() };
    let restriction = |arm: &Expr, rel: RelId| {
        let own = arm.conjuncts().into_iter().filter(|conjunct| relations(conjunct) == [rel] && is_movable(conjunct));
        own.cloned().reduce(|all, next| Expr::And(vec![all, next]))
    };
    let needs_guard = arms.iter().flat_map(Expr::conjuncts).any(|own| relations(own).len() > 1 && own.can_fail());
    let restrictions = all.iter().filter_map(|rel| arms.iter().map(|arm| restriction(arm, *rel)).collect());
    let with_test = |restriction: Expr| {
        let is_tested = needs_guard && !restriction.can_fail();
        (restriction, is_tested)
    };
    restrictions.map(Expr::Or).map(with_test).collect()
}
