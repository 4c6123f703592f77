//! Hash joins on `x = ANY (array)`, `x IN (a, b)` and `x = a OR x = b`. The array's side is expanded to one row per
//! distinct element.
//!
//! If that side's rows must not be duplicated, as on the left of an outer join, only their row numbers are expanded and
//! joined to the other side first.

use cairn_sql_binder::quantified::QuantifiedTest;
use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::compare::HashKey;
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::kernel::{Body, EvalContext, Function, Volatility};
use cairn_sql_types::members::Members;
use cairn_sql_types::{Datum, SqlError, Type, TypeId, functions};
use datafusion::common::JoinType;
use rustc_hash::FxHashSet;

use super::Lowerer;
use super::build::rels;
use super::from::relation;
use super::join_keys::guarded;
use super::scope::{Name, Plan, is_volatile};
use super::subquery::BOOL;

/// A condition that tests whether a value equals an element of an array.
pub(super) struct OneOf<'t> {
    pub(super) operand: &'t Tree,
    pub(super) array: Tree,
    equal: &'static Function,
    element: Type,
}

impl<'t> OneOf<'t> {
    /// Returns `None` if the condition has another form, or if the array refers to no table.
    pub(super) fn of(condition: &'t Tree) -> Option<Self> {
        let found = match condition {
            Tree::Quantified { array, test, all: false } if !rels(array).is_empty() => {
                let (QuantifiedTest::Among(pairs), Tree::Call { function, .. }) =
                    (QuantifiedTest::of(test, false)?, &**test)
                else {
                    return None;
                };
                let Tree::Element(element) = pairs[0].member else { return None };
                Self { operand: pairs[0].operand, array: (**array).clone(), equal: function, element: *element }
            }
            Tree::InList { arg, list, equal, negated: false } => {
                Self::listed(arg, equal, &list.iter().collect::<Vec<_>>())?
            }
            Tree::Or(arms) => Self::either(arms)?,
            _ => return None,
        };
        let is_equality = Comparison::of(found.equal) == Some(Comparison::Equal);
        let is_hashed = Members::kind(found.operand.ty().id, found.element.id).is_some();
        (is_equality && is_hashed && !is_volatile(condition)).then_some(found)
    }

    fn listed(operand: &'t Tree, equal: &'static Function, list: &[&Tree]) -> Option<Self> {
        let element = Type::plain(list.first()?.ty().id);
        if element.id.nests()
            || list.iter().any(|item| item.ty().id != element.id)
            || list.iter().all(|item| rels(item).is_empty())
        {
            return None;
        }
        let (elements, ty) = (list.iter().copied().cloned().collect(), Type::plain(element.id.array()?));
        Some(Self { operand, array: Tree::Array { elements, ty, nested: false }, equal, element })
    }

    /// Matches equalities of one type that share an operand.
    fn either(arms: &'t [Tree]) -> Option<Self> {
        let Tree::Call { function: equal, args: first, .. } = arms.first()? else { return None };
        first.iter().find_map(|operand| {
            let other = |arm: &'t Tree| match arm {
                Tree::Call { function, args, .. } if function.oid == equal.oid => match args.as_slice() {
                    [same, other] | [other, same] if same.is_same(operand) && other.ty().id == operand.ty().id => {
                        Some(other)
                    }
                    _ => None,
                },
                _ => None,
            };
            Self::listed(operand, equal, &arms.iter().map(other).collect::<Option<Vec<_>>>()?)
        })
    }

    fn equals(&self, element: Tree) -> Tree {
        Tree::Call { function: self.equal, args: vec![self.operand.clone(), element], ty: BOOL }
    }
}

impl Lowerer {
    /// Rewrites the join's inputs so that an equality can replace the condition, and returns that equality. Returns
    /// `None`, with the inputs unchanged, if this is not possible.
    pub(super) fn as_equality(
        &mut self,
        left: &mut Plan,
        right: &mut Plan,
        kind: JoinType,
        condition: &Tree,
        guards: &[&Tree],
    ) -> Result<Option<Tree>, SqlError> {
        use JoinType::{Inner, Left, LeftAnti, LeftSemi, Right};
        let Some(mut one_of) = OneOf::of(condition) else { return Ok(None) };
        let is_left = left.has(&one_of.array) && right.has(one_of.operand);
        let is_right = right.has(&one_of.array) && left.has(one_of.operand);
        one_of.array = guarded(&one_of.array, if is_left { left } else { right }, guards);
        Ok(Some(match kind {
            Inner | Left | LeftSemi | LeftAnti if is_right => one_of.equals(self.elements(right, &one_of)?),
            Inner | Right if is_left => one_of.equals(self.elements(left, &one_of)?),
            Left | LeftSemi | LeftAnti if is_left => self.through_numbers(left, right, &one_of)?,
            _ => return Ok(None),
        }))
    }

    /// Expands a plan to one row per distinct element, and returns the element column.
    fn elements(&mut self, plan: &mut Plan, one_of: &OneOf<'_>) -> Result<Tree, SqlError> {
        let (rel, ty) = (self.fresh_rel(), one_of.element);
        let call = Tree::SetCall { function: &DIFFERENT_ELEMENTS, args: vec![one_of.array.clone()], ty };
        *plan = self.function(plan.clone(), rel, &[call], &[ty], false)?;
        Ok(Tree::Column(rel, 0, ty))
    }

    /// Joins each right row to the numbers of the left rows that it matches, and returns the equality on these numbers.
    fn through_numbers(&mut self, left: &mut Plan, right: &mut Plan, one_of: &OneOf<'_>) -> Result<Tree, SqlError> {
        let (number, own, rel) = (self.counted(left)?, self.fresh_rel(), self.fresh_rel());
        left.scope.insert(Name::Column(own, 0), number.clone());
        let mut expanded = left.clone();
        let element = self.elements(&mut expanded, one_of)?;
        let element = self.column_of(&mut expanded, &element)?;
        let (numbers, slots) = self.renamed(expanded.plan, &[number.clone(), element])?;
        let on = one_of.equals(Tree::Column(rel, 1, one_of.element));
        *right = self.join(relation(numbers, rel, &slots, false), right.clone(), JoinType::Inner, &[on])?;
        let function =
            functions::by_name("int8eq").first().ok_or_else(|| SqlError::internal("function int8eq does not exist"))?;
        Ok(Tree::Call { function, args: [own, rel].map(|rel| Tree::Column(rel, 0, number.ty)).into(), ty: BOOL })
    }
}

/// Returns the distinct elements of an array as a set.
static DIFFERENT_ELEMENTS: Function = Function {
    oid: 0,
    name: "different_elements",
    args: &[TypeId::ANYARRAY],
    optional: 0,
    variadic: false,
    result: TypeId::ANYELEMENT,
    strict: true,
    volatility: Volatility::Immutable,
    body: Body::Set(different_elements, &[("element", TypeId::ANYELEMENT)]),
};

fn different_elements(_: &EvalContext<'_>, args: &[Datum]) -> Result<Vec<Vec<Datum>>, SqlError> {
    let [Datum::Array(array)] = args else { return Err(SqlError::internal("argument is not an array")) };
    let mut seen = FxHashSet::default();
    let is_new = |element: &&Datum| seen.insert(HashKey { ty: array.element, datum: (*element).clone() });
    Ok(array.elements.iter().filter(is_new).map(|element| vec![element.clone()]).collect())
}
