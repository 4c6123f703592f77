//! Compiles an expression tree to [`Step`]s.

use cairn_sql_binder::tree::{Expr as Tree, Subscript};
use cairn_sql_types::kernel::{Body, Function};
use cairn_sql_types::{Datum, Type, TypeId, functions, operators};
use datafusion::arrow::datatypes::DataType;

use super::elements::ArrayOperands;
use super::forms::{Form, symbol};
use super::inputs_of;
use super::members::Members;
use super::operation::{Operation, is_integer};
use super::quotient::RoundedQuotient;
use super::rows::ByRow;
use super::step::{Call, Step};
use super::via_text::{self, is_text};
use crate::eval::RowExpr;
use crate::lower::is_volatile;
use crate::opaque::has_plain_elements;
use crate::value::arrow_type;

/// Deeper subexpressions use the row evaluator, which needs less stack per level.
const DEPTH_MAX: usize = 64;

/// Longer IN lists and ORs are hashed.
const LIST_MAX: usize = 7;

/// The OID of `numeric(numeric, integer)`, which applies a type modifier.
const NUMERIC_WITH_MODIFIER: u32 = 1703;

/// The position of a subexpression in its tree.
#[derive(Clone, Copy, Default)]
pub(super) struct Compiler {
    depth: usize,
    /// Whether an enclosing expression reads only one column, and so decides whether to look for its repetitions.
    is_of_one_column: bool,
}

impl Compiler {
    /// Compiles an expression.
    pub(super) fn step(self, tree: &Tree) -> Step {
        if let (false, &[input]) = (self.is_of_one_column, inputs_of(tree).as_slice())
            && !is_volatile(tree)
        {
            let step = Self { is_of_one_column: true, ..self }.step(tree);
            return if step.is_costly() {
                Step::PerValue { input, step: Box::new(step), ty: tree.ty().id }
            } else {
                step
            };
        }
        let below = Self { depth: self.depth + 1, ..self };
        let columnar = if self.depth > DEPTH_MAX { None } else { below.columnar(tree) };
        columnar.unwrap_or_else(|| Step::Rows(Box::new(ByRow::new(tree))))
    }

    fn boxed(self, tree: &Tree) -> Box<Step> {
        Box::new(self.step(tree))
    }

    fn all(self, trees: &[Tree]) -> Vec<Step> {
        trees.iter().map(|tree| self.step(tree)).collect()
    }

    /// Returns `None` if the row evaluator must compute the expression.
    fn columnar(self, tree: &Tree) -> Option<Step> {
        Some(match tree {
            Tree::Column(_, input, _) => Step::Input(*input),
            Tree::Const(value, _) => Step::Literal(value.clone()),
            Tree::Relabel(arg, _) => self.step(arg),
            _ if tree.columns().is_empty() => {
                let varies = is_volatile(tree) || tree.any(|part| matches!(part, Tree::Element(_)));
                return (!varies).then(|| Step::Constant(RowExpr::new(tree)));
            }
            Tree::And(parts) => Step::And(self.all(parts)),
            // The row evaluator hashes long ORs of equalities.
            Tree::Or(parts) if parts.len() <= LIST_MAX => Step::Or(self.all(parts)),
            Tree::Not(arg) => Step::Not(self.boxed(arg)),
            Tree::IsNull { arg, negated }
                if !matches!(arg.ty().id, TypeId::RECORD) && arg.ty().id.user_kind().is_none() =>
            {
                Step::IsNull(self.boxed(arg), *negated)
            }
            Tree::IsBool { arg, value: Some(value), negated } => {
                Step::IsBool { arg: self.boxed(arg), value: *value, negated: *negated }
            }
            Tree::Case { branches, otherwise, ty } => Step::Case {
                branches: branches
                    .iter()
                    .map(|(condition, result)| (self.step(condition), self.step(result)))
                    .collect(),
                otherwise: self.boxed(otherwise),
                ty: ty.id,
            },
            Tree::Call { function, args, .. } if matches!(function.name, "concat" | "textanycat" | "anytextcat") => {
                self.concatenation(args, function.strict)?
            }
            Tree::Call { function, args, ty } => self.call(function, args, ty.id, is_volatile(tree))?,
            Tree::InList { arg, list, equal, negated } => self.among(arg, list, equal, *negated)?,
            _ if is_volatile(tree) => return None,
            Tree::Quantified { array, test, all } => self.quantified(array, test, *all)?,
            Tree::Subscript { array, subscripts, ty } => match subscripts.as_slice() {
                [Subscript::Index(index)] if array.ty().id.element().is_some() && !array.columns().is_empty() => {
                    Step::Subscript(self.array_operands(array, index), ty.id)
                }
                _ => return None,
            },
            Tree::Coalesce(args, ty) if is_plain(ty.id) || ty.id == TypeId::INTERVAL => {
                Step::Coalesce(self.all(args), ty.id)
            }
            Tree::NullIf { value, test } if is_plain(value.ty().id) => Step::Case {
                branches: vec![(self.step(test), Step::Literal(Datum::Null))],
                otherwise: self.boxed(value),
                ty: value.ty().id,
            },
            Tree::Extreme { greatest, args, ty } if is_plain(ty.id) => {
                Step::Extreme { greatest: *greatest, args: self.all(args), ty: ty.id }
            }
            Tree::Distinct { equal, left, right, negated } if is_plain(left.ty().id) => {
                let args = [Tree::clone(left), Tree::clone(right)];
                let Step::Call(equal) = self.call(equal, &args, TypeId::BOOL, false)? else { return None };
                if *negated { Step::Not(Box::new(Step::Distinct(equal))) } else { Step::Distinct(equal) }
            }
            Tree::ViaText(arg, ty) if via_text::is_supported(arg.ty().id, *ty) => {
                Step::ViaText(self.boxed(arg), arg.ty().id, *ty)
            }
            Tree::Length { arg, ty, .. } if ty.id == TypeId::NUMERIC => {
                let args = [Tree::clone(arg), Tree::Const(Datum::Int4(ty.modifier), Type::plain(TypeId::INT4))];
                self.call(functions::by_oid(NUMERIC_WITH_MODIFIER)?, &args, ty.id, false)?
            }
            _ => return None,
        })
    }

    fn call(self, function: &'static Function, args: &[Tree], ty: TypeId, is_volatile: bool) -> Option<Step> {
        let types: Box<[TypeId]> = args.iter().map(|arg| arg.ty().id).collect();
        let operation = Operation::of(function);
        let is_kernel = function.strict && matches!(function.body, Body::Scalar(_));
        let form = Form::of(function);
        let has_columns = form.is_some() || args.iter().all(is_plain_or_constant);
        if operation.is_none() && (is_volatile || !is_kernel || !has_columns) {
            return None;
        }
        let args = self.all(args);
        // Without a columnar part, the row evaluator saves the arrays between the calls.
        let is_columnar = |arg: &Step| !matches!(arg, Step::Input(_) | Step::Literal(_) | Step::Rows(_));
        let gains = operation.is_some() || form.is_some() || args.iter().any(is_columnar);
        gains.then(|| RoundedQuotient::or_call(Call { operation, form, function, args, types, ty }))
    }

    fn among(self, arg: &Tree, list: &[Tree], equal: &'static Function, negated: bool) -> Option<Step> {
        let constant = |value: &Tree| match value {
            Tree::Const(value, _) => Some(value.clone()),
            _ => None,
        };
        let values = list.iter().map(constant).collect::<Option<Vec<_>>>()?;
        let found = match values.len() <= LIST_MAX {
            true => {
                let types = [arg.ty().id, list.first()?.ty().id].into();
                let (operation, form) = (Some(Operation::of(equal)?), Form::of(equal));
                let equal =
                    Call { operation, form, function: equal, args: vec![self.step(arg)], types, ty: TypeId::BOOL };
                Step::Among(Box::new(equal), values)
            }
            false => Step::Member(Members::new(equal, &values)?, self.boxed(arg), arg.ty().id),
        };
        Some(if negated { Step::Not(Box::new(found)) } else { found })
    }

    /// Compiles `value = ANY (array)`, or its negation `value <> ALL (array)`.
    fn quantified(self, array: &Tree, test: &Tree, all: bool) -> Option<Step> {
        let Tree::Call { function, args, .. } = test else { return None };
        let ([value, element], &[left, right]) = (args.as_slice(), function.args) else { return None };
        let is_element = |part: &Tree| matches!(part, Tree::Element(_));
        let is_bare = is_element(element) || matches!(element, Tree::Relabel(inner, _) if is_element(inner));
        if !is_bare || value.any(is_element) || symbol(function)? != if all { "<>" } else { "=" } {
            return None;
        }
        let is_alike = left == right || is_integer(left) && is_integer(right);
        let found = match array {
            Tree::Const(Datum::Array(array), _) => {
                let members = Members::new(operators::exact("=", Some(left), right)?.function, &array.elements)?;
                Step::Member(members, self.boxed(value), value.ty().id)
            }
            // The row evaluator hashes an array that is the same for all rows.
            _ if array.columns().is_empty() || !has_plain_elements(array.ty().id) => return None,
            _ if is_alike && right.array().is_some_and(has_plain_elements) => {
                Step::Any(self.array_operands(array, value))
            }
            _ => return None,
        };
        Some(if all { Step::Not(Box::new(found)) } else { found })
    }

    fn array_operands(self, array: &Tree, other: &Tree) -> Box<ArrayOperands> {
        let typed = |tree: &Tree| (self.step(tree), tree.ty().id);
        Box::new(ArrayOperands { array: typed(array), other: typed(other) })
    }

    /// Compiles `concat`, or the strict `||` of a string and another type, to casts and the `||` of strings.
    fn concatenation(self, args: &[Tree], is_strict: bool) -> Option<Step> {
        let (text, join) = (Type::plain(TypeId::TEXT), operators::exact("||", Some(TypeId::TEXT), TypeId::TEXT)?);
        let part = |arg: &Tree| {
            let cast = match arg.ty().id {
                _ if is_volatile(arg) || args.len() > LIST_MAX => return None,
                ty if is_text(ty) || ty == TypeId::UNKNOWN => Tree::Relabel(Box::new(arg.clone()), text),
                // `||` casts a boolean to `true`, but its output function writes `t`.
                ty if ty != TypeId::BOOL && via_text::is_supported(ty, text) => {
                    Tree::ViaText(Box::new(arg.clone()), text)
                }
                _ => return None,
            };
            Some(if is_strict { cast } else { Tree::Coalesce(vec![cast, Tree::Const(Datum::text(""), text)], text) })
        };
        let joined = |a, b| Tree::Call { function: join.function, args: vec![a, b], ty: text };
        Some(self.step(&args.iter().map(part).collect::<Option<Vec<_>>>()?.into_iter().reduce(joined)?))
    }
}

/// Returns whether Arrow stores values of the type natively.
fn is_plain(ty: TypeId) -> bool {
    arrow_type(ty) != DataType::Binary
}

fn is_plain_or_constant(arg: &Tree) -> bool {
    is_plain(arg.ty().id) || arg.columns().is_empty()
}
