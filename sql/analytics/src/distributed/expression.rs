//! Serialization of bound expressions.
//!
//! A worker has neither the client's session nor the coordinator's catalog. The coordinator therefore evaluates stable
//! calls without columns, such as `now()` and `current_user`, and refuses whatever else depends on either.

use std::sync::LazyLock;

use cairn_sql_binder::tree::{Expr as Tree, Subscript};
use cairn_sql_types::kernel::{Function, Volatility};
use cairn_sql_types::{SqlError, Type, TypeId, casts, collation, functions, operators};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::{invalid_plan, not_distributable};
use crate::context::Run;
use crate::eval::{INPUT, SINGLE_ROW, eval_once};
use crate::lower::{DATETIME_KEY, is_volatile};
use crate::opaque;
use crate::push_down::BARRIER;

/// A serialized expression. Its operands are in the order of [`Tree::for_each_child`].
#[derive(Serialize, Deserialize)]
pub(super) struct Expression {
    kind: Kind,
    ty: Type,
    operands: Vec<Expression>,
}

/// A variant of [`Tree`] without its operands and type.
#[derive(Serialize, Deserialize)]
enum Kind {
    Const(Vec<u8>),
    Column(usize),
    Call(Signature),
    Relabel,
    ViaText,
    Length { explicit: bool },
    ArrayCast,
    Element,
    Once,
    Operand,
    And,
    Or,
    Not,
    IsNull { negated: bool },
    IsBool { value: Option<bool>, negated: bool },
    Distinct { equal: Signature, negated: bool },
    InList { equal: Signature, negated: bool },
    Quantified { all: bool },
    Case,
    Coalesce,
    NullIf,
    Extreme { greatest: bool },
    Array { nested: bool },
    Subscript(Vec<SubscriptKind>),
}

#[derive(Serialize, Deserialize)]
enum SubscriptKind {
    Index,
    Slice { has_low: bool, has_high: bool },
}

/// The OID, name, argument types and result type of a kernel. Internal kernels have no OID of their own.
#[derive(PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Signature(u32, String, Vec<TypeId>, TypeId);

/// The kernels that a worker can call.
static KERNELS: LazyLock<FxHashMap<Signature, &'static Function>> = LazyLock::new(|| {
    let collations = [&collation::SORT_KEY, &collation::LOSSLESS_SORT_KEY, &collation::KEY_VALUE];
    let all = functions::all()
        .chain(operators::all().map(|operator| operator.function))
        .chain(casts::all().filter_map(|cast| cast.function))
        .chain(collations)
        .chain([&BARRIER, &DATETIME_KEY, &SINGLE_ROW]);
    all.map(|function| (Signature::of(function), function)).collect()
});

impl Signature {
    fn of(function: &Function) -> Self {
        Self(function.oid, function.name.to_owned(), function.args.to_vec(), function.result)
    }

    /// Refuses volatile kernels, because every worker evaluates the expressions over a global table.
    fn encode(function: &'static Function) -> Result<Self, SqlError> {
        let signature = Self::of(function);
        let is_repeatable = function.volatility != Volatility::Volatile || std::ptr::eq(function, &raw const BARRIER);
        match is_repeatable && KERNELS.get(&signature).is_some_and(|known| std::ptr::eq(*known, function)) {
            true => Ok(signature),
            false => Err(not_distributable(function.name)),
        }
    }

    fn decode(&self) -> Result<&'static Function, SqlError> {
        KERNELS.get(self).copied().ok_or_else(|| not_distributable(&self.1))
    }
}

/// Fails if values of this type can contain object IDs, which differ between shards.
pub(super) fn check_type(ty: TypeId) -> Result<(), SqlError> {
    let element = ty.element().unwrap_or(ty);
    let names_object = element.is_oid_alias() && element != TypeId::REGCONFIG;
    match ty.is_user_defined() || element == TypeId::RECORD || names_object {
        true => Err(not_distributable("a type that depends on the catalog")),
        false => Ok(()),
    }
}

/// Replaces stable calls without inputs by their values. A call that fails stays, because no row may reach it.
fn fold_stable_calls(tree: Tree, run: &Run) -> Result<Tree, SqlError> {
    let is_input = |part: &Tree| matches!(part, Tree::Column(..) | Tree::Element(_) | Tree::Operand(_));
    if matches!(&tree, Tree::Call { function, .. } if function.volatility == Volatility::Stable)
        && !tree.any(is_input)
        && !is_volatile(&tree)
        && let Ok(value) = eval_once(&tree, &run.eval(), &[])
    {
        return Ok(Tree::Const(value, tree.ty()));
    }
    tree.map_children(&mut |child| fold_stable_calls(child, run))
}

impl Expression {
    /// Serializes an expression without parameters. Raises 0A000 if a worker cannot evaluate it.
    pub(super) fn encode(tree: &Tree, run: &Run) -> Result<Self, SqlError> {
        let tree = fold_stable_calls(tree.clone(), run)?;
        match tree.needs_coordinator() {
            true => Err(not_distributable("an expression that depends on the session")),
            false => Self::of(&tree),
        }
    }

    fn of(tree: &Tree) -> Result<Self, SqlError> {
        check_type(tree.ty().id)?;
        let mut operands = Vec::new();
        tree.for_each_child(&mut |child| operands.push(Self::of(child)));
        Ok(Self { kind: Kind::of(tree)?, ty: tree.ty(), operands: operands.into_iter().collect::<Result<_, _>>()? })
    }

    /// Rebuilds the expression. `column` translates the position of an input column.
    pub(super) fn decode(self, column: &dyn Fn(usize) -> Result<usize, SqlError>) -> Result<Tree, SqlError> {
        let Self { kind, ty, operands } = self;
        let count = operands.len();
        let operands: Result<Vec<Tree>, SqlError> = operands.into_iter().map(|own| own.decode(column)).collect();
        let mut rest = operands?.into_iter();
        let mut next = || rest.next().map(Box::new).ok_or_else(invalid_plan);
        Ok(match kind {
            Kind::Const(bytes) => Tree::Const(opaque::decode_tagged(&bytes)?, ty),
            Kind::Column(position) => Tree::Column(INPUT, column(position)?, ty),
            Kind::Call(function) => Tree::Call { function: function.decode()?, args: rest.collect(), ty },
            Kind::Relabel => Tree::Relabel(next()?, ty),
            Kind::ViaText => Tree::ViaText(next()?, ty),
            Kind::Length { explicit } => Tree::Length { arg: next()?, ty, explicit },
            Kind::ArrayCast => Tree::ArrayCast { arg: next()?, element: next()?, ty },
            Kind::Element => Tree::Element(ty),
            Kind::Once => Tree::Once { value: next()?, body: next()?, ty },
            Kind::Operand => Tree::Operand(ty),
            Kind::And => Tree::And(rest.collect()),
            Kind::Or => Tree::Or(rest.collect()),
            Kind::Not => Tree::Not(next()?),
            Kind::IsNull { negated } => Tree::IsNull { arg: next()?, negated },
            Kind::IsBool { value, negated } => Tree::IsBool { arg: next()?, value, negated },
            Kind::Distinct { equal, negated } => {
                Tree::Distinct { equal: equal.decode()?, left: next()?, right: next()?, negated }
            }
            Kind::InList { equal, negated } => {
                Tree::InList { arg: next()?, list: rest.collect(), equal: equal.decode()?, negated }
            }
            Kind::Quantified { all } => Tree::Quantified { array: next()?, test: next()?, all },
            Kind::Case => {
                let branches: Result<_, SqlError> = (0..count / 2).map(|_| Ok((*next()?, *next()?))).collect();
                Tree::Case { branches: branches?, otherwise: next()?, ty }
            }
            Kind::Coalesce => Tree::Coalesce(rest.collect(), ty),
            Kind::NullIf => Tree::NullIf { value: next()?, test: next()? },
            Kind::Extreme { greatest } => Tree::Extreme { greatest, args: rest.collect(), ty },
            Kind::Array { nested } => Tree::Array { elements: rest.collect(), ty, nested },
            Kind::Subscript(kinds) => {
                let array = next()?;
                let mut bound = |is_given: bool| if is_given { rest.next() } else { None };
                let subscripts = kinds.into_iter().map(|kind| match kind {
                    SubscriptKind::Index => bound(true).map(Subscript::Index),
                    SubscriptKind::Slice { has_low, has_high } => {
                        Some(Subscript::Slice(bound(has_low), bound(has_high)))
                    }
                });
                Tree::Subscript { array, subscripts: subscripts.collect::<Option<_>>().ok_or_else(invalid_plan)?, ty }
            }
        })
    }
}

impl Kind {
    fn of(tree: &Tree) -> Result<Self, SqlError> {
        Ok(match *tree {
            Tree::Const(ref value, _) => {
                let mut bytes = Vec::new();
                opaque::encode(value, &mut bytes)?;
                Self::Const(bytes)
            }
            Tree::Column(_, position, _) => Self::Column(position),
            Tree::Call { function, .. } => Self::Call(Signature::encode(function)?),
            Tree::Relabel(..) => Self::Relabel,
            Tree::ViaText(..) => Self::ViaText,
            Tree::Length { explicit, .. } => Self::Length { explicit },
            Tree::ArrayCast { .. } => Self::ArrayCast,
            Tree::Element(_) => Self::Element,
            Tree::Once { .. } => Self::Once,
            Tree::Operand(_) => Self::Operand,
            Tree::And(_) => Self::And,
            Tree::Or(_) => Self::Or,
            Tree::Not(_) => Self::Not,
            Tree::IsNull { negated, .. } => Self::IsNull { negated },
            Tree::IsBool { value, negated, .. } => Self::IsBool { value, negated },
            Tree::Distinct { equal, negated, .. } => Self::Distinct { equal: Signature::encode(equal)?, negated },
            Tree::InList { equal, negated, .. } => Self::InList { equal: Signature::encode(equal)?, negated },
            Tree::Quantified { all, .. } => Self::Quantified { all },
            Tree::Case { .. } => Self::Case,
            Tree::Coalesce(..) => Self::Coalesce,
            Tree::NullIf { .. } => Self::NullIf,
            Tree::Extreme { greatest, .. } => Self::Extreme { greatest },
            Tree::Array { nested, .. } => Self::Array { nested },
            Tree::Subscript { ref subscripts, .. } => {
                let kind = |subscript: &Subscript| match subscript {
                    Subscript::Index(_) => SubscriptKind::Index,
                    Subscript::Slice(low, high) => {
                        SubscriptKind::Slice { has_low: low.is_some(), has_high: high.is_some() }
                    }
                };
                Self::Subscript(subscripts.iter().map(kind).collect())
            }
            _ => return Err(not_distributable("this expression")),
        })
    }
}
