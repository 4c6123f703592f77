//! Analysis of ANY and ALL tests that can be answered by a hash lookup or from the extreme values, without comparing
//! every member. A member is an element of the array or a row of the subquery.

use std::collections::HashMap;
use std::sync::OnceLock;

use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::{Function, Operator, Volatility};
use cairn_sql_types::members::Members;
use cairn_sql_types::{TypeId, operators};

use crate::tree::Expr;

pub use crate::compat::quantified_names::*;

/// Smaller sets are searched linearly.
pub const MEMBERS_MIN: usize = 8;

/// One comparison in a test.
#[derive(Clone, Copy, Debug)]
pub struct Compared<'e> {
    /// The side that does not depend on the member.
    pub operand: &'e Expr,
    /// The side that depends only on the member.
    pub member: &'e Expr,
    function: &'static Function,
}

/// The form of an ANY or ALL test.
#[derive(Clone, Debug)]
pub enum QuantifiedTest<'e> {
    /// `= ANY`, or its negation `<> ALL`: a membership test.
    Among(Vec<Compared<'e>>),
    /// Any other single comparison. The least member, the greatest member and the presence of a NULL determine the
    /// result.
    Beyond(Compared<'e>),
}

impl<'e> QuantifiedTest<'e> {
    /// Classifies a test. Returns `None` if it has neither form.
    pub fn of(test: &'e Expr, all: bool) -> Option<Self> {
        let tests = match (test, all) {
            (Expr::And(tests), false) | (Expr::Or(tests), true) => tests,
            _ => std::slice::from_ref(test),
        };
        let pairs = tests.iter().map(Compared::of).collect::<Option<Vec<_>>>()?;
        let equal = |pair: &Compared<'e>| {
            let function = if all { negator(pair.function)? } else { pair.function };
            (Comparison::of(function) == Some(Comparison::Equal)).then_some(Compared { function, ..*pair })
        };
        if let Some(equalities) = pairs.iter().map(equal).collect() {
            return Some(Self::Among(equalities));
        }
        let [pair] = pairs[..] else { return None };
        let compares = [Some(pair.function), negator(pair.function)]
            .into_iter()
            .flatten()
            .any(|own| Comparison::of(own).is_some());
        (compares && pair.kind().is_some()).then_some(Self::Beyond(pair))
    }
}

impl<'e> Compared<'e> {
    fn of(test: &'e Expr) -> Option<Self> {
        let Expr::Call { function, args, .. } = test else { return None };
        let [operand, member] = args.as_slice() else { return None };
        let is_member_reference = |part: &Expr| matches!(part, Expr::Element(_) | Expr::SubColumn(..));
        let is_member = member.any(is_member_reference)
            && !member.any(|part| !is_member_reference(part) && !is_deterministic(part));
        (function.strict && is_member && !operand.any(is_member_reference)).then_some(Self {
            operand,
            member,
            function,
        })
    }

    /// Returns the common type by which both sides are hashed and ordered, if there is one.
    pub fn kind(&self) -> Option<TypeId> {
        Members::kind(self.operand.ty().id, self.member.ty().id)
    }

    /// Returns the comparison as an expression. For [`QuantifiedTest::Among`] it is an equality.
    pub fn test(&self) -> Expr {
        let args = vec![self.operand.clone(), self.member.clone()];
        Expr::Call { function: self.function, args, ty: cairn_sql_types::Type::plain(TypeId::BOOL) }
    }
}

/// Returns the type by which the list of `operand IN (list)` is hashed, if hashing is possible and worthwhile.
pub fn list_kind(operand: &Expr, list: &[Expr], equal: &'static Function) -> Option<TypeId> {
    let is_hashed =
        list.len() >= MEMBERS_MIN && Comparison::of(equal) == Some(Comparison::Equal) && list.iter().all(is_fixed);
    Members::kind(operand.ty().id, list.first()?.ty().id).filter(|_| is_hashed)
}

/// Returns whether the expression has the same value throughout a statement.
pub fn is_fixed(expr: &Expr) -> bool {
    match expr {
        Expr::Param(..) => true,
        Expr::Scalar(subquery, _) | Expr::ArraySubquery(subquery, _) => subquery.outer.is_empty(),
        Expr::ArrayCast { arg, element, .. } => {
            is_fixed(arg) && !element.any(|part| !matches!(part, Expr::Element(_)) && !is_deterministic(part))
        }
        other => {
            let mut fixed = is_deterministic(other);
            other.for_each_child(&mut |child| fixed = fixed && is_fixed(child));
            fixed
        }
    }
}

/// Returns whether this node's value depends only on its children within one statement.
fn is_deterministic(node: &Expr) -> bool {
    match node {
        Expr::Call { function, .. } => function.volatility != Volatility::Volatile,
        Expr::Const(..) | Expr::Relabel(..) | Expr::ViaText(..) | Expr::Length { .. } | Expr::Array { .. } => true,
        _ => false,
    }
}

/// Returns the function of the operator's negator.
pub fn negator(function: &'static Function) -> Option<&'static Function> {
    static BY_FUNCTION: OnceLock<HashMap<u32, &'static Function>> = OnceLock::new();
    let pair = |operator: &'static Operator| {
        Some((operator.function.oid, operators::exact(operator.negator?, operator.left, operator.right)?.function))
    };
    BY_FUNCTION.get_or_init(|| operators::all().filter_map(pair).collect()).get(&function.oid).copied()
}
