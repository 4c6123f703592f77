//! Factors out the conjuncts that all arms of an OR share, as PostgreSQL does:
//!
//! ```text
//! (a AND x) OR (a AND y)   =   a AND (x OR y)
//! a OR (a AND y)           =   a
//! ```
//! Both identities hold in three-valued logic. A join key that is repeated in every arm then serves a hash join or an
//! index, and the estimates count it once.

use crate::tree::Expr;

/// The most conjuncts of the first arm that are looked for in the others. Each search reads the whole condition.
const CANDIDATES_MAX: usize = 24;

/// The rules of one planner.
pub struct Factoring<'a> {
    /// Returns whether a conjunct may be evaluated once for all arms, and before those that precede it in its arm.
    pub can_share: &'a dyn Fn(&Expr) -> bool,
    /// Returns whether two conjuncts always have the same value.
    pub is_same: &'a dyn Fn(&Expr, &Expr) -> bool,
}

impl Factoring<'_> {
    /// Appends the conjuncts of a condition, including those factored out of its ORs.
    pub fn conjuncts(&self, condition: &Expr, out: &mut Vec<Expr>) {
        match condition {
            Expr::And(args) => args.iter().for_each(|arg| self.conjuncts(arg, out)),
            Expr::Or(_) => self.factor(condition, out),
            other => out.push(other.clone()),
        }
    }

    /// Returns the arms of an OR, each as a list of conjuncts.
    pub fn arms(&self, condition: &Expr) -> Vec<Vec<Expr>> {
        if let Expr::Or(args) = condition {
            return args.iter().flat_map(|arg| self.arms(arg)).collect();
        }
        let mut conjuncts: Vec<Expr> = Vec::new();
        self.conjuncts(condition, &mut conjuncts);
        vec![conjuncts]
    }

    fn factor(&self, condition: &Expr, out: &mut Vec<Expr>) {
        let mut arms: Vec<Vec<Expr>> = self.arms(condition);
        let (first, others) = arms.split_first().expect("an OR has operands");
        let has = |conjuncts: &[Expr], wanted: &Expr| conjuncts.iter().any(|own| (self.is_same)(own, wanted));
        let candidates = first.iter().filter(|own| (self.can_share)(own)).take(CANDIDATES_MAX);
        let shared: Vec<Expr> = candidates.filter(|own| others.iter().all(|arm| has(arm, own))).cloned().collect();
        if shared.is_empty() {
            return out.push(condition.clone());
        }
        arms.iter_mut().for_each(|arm| arm.retain(|own| !has(&shared, own)));
        out.extend(shared);
        // An arm with nothing else holds whenever the shared conjuncts do, so the other arms do not matter.
        out.extend(arms.into_iter().map(conjunction).collect::<Option<_>>().map(Expr::Or));
    }
}

/// Returns the AND of conjuncts, or `None` if there are none.
pub fn conjunction(mut conjuncts: Vec<Expr>) -> Option<Expr> {
    if conjuncts.len() > 1 { Some(Expr::And(conjuncts)) } else { conjuncts.pop() }
}
