//! Lists of constants, hashed once for all rows: long `IN`, `= ANY (array)`, `<> ALL (array)`, and the ORs that the binder
//! writes for lists of rows.
//!
//! The tree stays as it is, for EXPLAIN and for the choice of an index; a list is found by the place of its node in memory.

use cairn_sql_binder::quantified::{Compared, MEMBERS_MIN, Question, is_fixed, list_kind};
use cairn_sql_binder::tree::Expr;
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::{EvalContext, Function};
use cairn_sql_types::members::Members;
use cairn_sql_types::{Datum, SqlError, TypeId};
use rustc_hash::FxHashMap;

use super::{Frame, eval, eval_all, logic};

/// The lists of one expression.
#[derive(Debug, Default)]
pub(crate) struct Lists(FxHashMap<usize, List>);

/// One list, and what is looked for in it.
#[derive(Debug)]
struct List {
    operands: Vec<Expr>,
    members: Members,
    negated: bool,
}

impl Lists {
    /// Hashes the lists of an expression, which must stay where it is as long as this is used.
    pub(crate) fn of(tree: &Expr, context: &EvalContext<'_>) -> Self {
        let mut lists = Self::default();
        lists.collect(tree, &Frame::new(context, &[]));
        lists
    }

    fn collect(&mut self, tree: &Expr, frame: &Frame<'_>) {
        if let Some(list) = list_of(tree, frame) {
            self.0.insert(std::ptr::from_ref(tree).addr(), list);
        } else {
            tree.for_each_child(&mut |child| self.collect(child, frame));
        }
    }

    /// The value of a node that is a hashed list; `None`: it is none.
    pub(super) fn value(&self, tree: &Expr, frame: &Frame<'_>) -> Result<Option<Datum>, SqlError> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let Some(list) = self.0.get(&std::ptr::from_ref(tree).addr()) else { return Ok(None) };
        let found = list.members.has(eval_all(&list.operands, frame)?);
        Ok(Some(logic(found.map(|found| found != list.negated))))
    }
}

/// A list whose members fail is not hashed: the error is for a row that gets that far.
fn list_of(tree: &Expr, frame: &Frame<'_>) -> Option<List> {
    match tree {
        Expr::InList { arg, list, equal, negated } => {
            let mut members = Members::new(vec![list_kind(arg, list, equal)?]);
            eval_all(list, frame).ok()?.into_iter().for_each(|value| members.insert([value]));
            Some(List { operands: vec![(**arg).clone()], members, negated: *negated })
        }
        Expr::Quantified { array, test, all } if is_fixed(array) => {
            let Question::Among(pairs) = Question::of(test, *all)? else { return None };
            let Datum::Array(array) = eval(array, frame).ok()? else { return None };
            let mut members = Members::new(pairs.iter().map(Compared::kind).collect::<Option<_>>()?);
            let (operands, of_element): (Vec<Expr>, Vec<Expr>) =
                pairs.iter().map(|pair| (pair.operand.clone(), pair.member.clone())).unzip();
            for element in &array.elements {
                members.insert(eval_all(&of_element, &Frame { element: Some(element), ..*frame }).ok()?);
            }
            Some(List { operands, members, negated: *all })
        }
        Expr::Or(arms) if arms.len() >= MEMBERS_MIN => rows(arms),
        _ => None,
    }
}

/// `(a = 1 AND b = 2) OR (a = 3 AND b = 4) OR ...`, with the same operands everywhere.
fn rows(arms: &[Expr]) -> Option<List> {
    let first = equalities(arms.first()?)?;
    let kinds = first.iter().map(|(operand, _, ty)| Members::kind(operand.ty().id, *ty));
    let mut members = Members::new(kinds.collect::<Option<_>>()?);
    for arm in arms {
        let pairs = equalities(arm)?;
        if pairs.len() != first.len() || !pairs.iter().zip(&first).all(|(a, b)| a.0.is_same(b.0) && a.2 == b.2) {
            return None;
        }
        members.insert(pairs.into_iter().map(|(_, value, _)| value.clone()));
    }
    Some(List { operands: first.into_iter().map(|(operand, ..)| operand.clone()).collect(), members, negated: false })
}

/// (operand, constant, the constant's type) of every part of an AND of equalities with constants.
fn equalities(arm: &Expr) -> Option<Vec<(&Expr, &Datum, TypeId)>> {
    match arm {
        Expr::And(parts) => parts.iter().map(equality).collect(),
        part => equality(part).map(|pair| vec![pair]),
    }
}

fn equality(part: &Expr) -> Option<(&Expr, &Datum, TypeId)> {
    let Expr::Call { function, args, .. } = part else { return None };
    if !is_equality(function) {
        return None;
    }
    match args.as_slice() {
        [Expr::Const(..), Expr::Const(..)] => None,
        [operand, Expr::Const(value, ty)] | [Expr::Const(value, ty), operand] => Some((operand, value, ty.id)),
        _ => None,
    }
}

fn is_equality(function: &'static Function) -> bool {
    Comparison::of(function) == Some(Comparison::Equal)
}
