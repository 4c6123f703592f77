//! Compilation of the binder's expression tree to [`Code`].

use cairn_sql_binder::quantified::{Compared, MEMBERS_MIN, QuantifiedTest, is_fixed, list_kind};
use cairn_sql_binder::tree::{Expr, RelId, Subquery, Subscript as TreeSubscript};
use cairn_sql_types::TypeId;
use cairn_sql_types::comparison::Comparison;
use cairn_sql_types::functions::pure_call;
use cairn_sql_types::kernel::{Body, Function, Volatility};
use cairn_sql_types::members::Members;

use crate::code::{Callee, Code, Subscript};
use crate::extraction::{self, EXTRACTION};
use crate::hashed::HashedIn;

/// Limit on membership tests that are hashed inside each other's operands. Each level compiles its operands twice,
/// so the code would otherwise grow exponentially.
const HASH_NESTING_MAX: usize = 2;

/// The levels of an expression between two checks of the stack. Cached code can run on a thread with a smaller stack
/// than the one that parsed it, such as the caller of an embedded database. Shallow expressions pay for no check.
const LEVELS_PER_STACK_CHECK: usize = 128;

/// A construct that cannot be compiled in the given scope, as a noun phrase such as "window functions".
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Unsupported(pub &'static str);

/// Resolves the parts of an expression that depend on the executor's plan.
pub trait Scope {
    /// Returns the code that reads a column of type `ty`.
    fn column(&self, rel: RelId, column: usize, ty: TypeId) -> Result<Code, Unsupported>;

    /// Returns the code that reads the hidden row id of a relation.
    fn row_id(&self, _rel: RelId) -> Result<Code, Unsupported> {
        Err(Unsupported("a row id"))
    }

    /// Returns the number of group keys, if the expression is evaluated after grouping.
    fn group_keys(&self) -> Option<usize> {
        None
    }

    /// Plans a subquery and returns its position in [`crate::SubqueryResults`].
    fn subquery(&mut self, _subquery: &Subquery, _kind: SubqueryKind) -> Result<usize, Unsupported> {
        Err(Unsupported("a subquery"))
    }

    /// Returns whether the code serves only one execution of a statement, so that parameters and stable functions
    /// never change their values. Such code stores its own hash sets, and all threads share them.
    fn is_single_execution(&self) -> bool {
        false
    }
}

/// The result that an expression needs from a subquery.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SubqueryKind {
    /// A single value.
    Value,
    /// Whether any row exists.
    Exists,
    /// All rows.
    Rows,
    /// The first column as an array of this element type.
    Array(TypeId),
    /// The arrays in the first column as an array of this element type with one more dimension.
    NestedArray(TypeId),
}

/// Compiles an expression, using `scope` to resolve its columns and subqueries.
pub fn compile(expr: &Expr, scope: &mut dyn Scope) -> Result<Code, Unsupported> {
    Compiler { scope, hash_nesting: 0, depth: 0 }.expr(expr)
}

struct Compiler<'a> {
    scope: &'a mut dyn Scope,
    /// The number of enclosing hashed tests whose operands are being compiled.
    hash_nesting: usize,
    /// The number of nodes that are being compiled.
    depth: usize,
}

type Compiled = Result<Code, Unsupported>;

impl Compiler<'_> {
    /// Compiles an expression. Operator chains recurse through this function thousands of levels deep, so the other
    /// node types are handled separately to keep its stack frame small.
    fn expr(&mut self, expr: &Expr) -> Compiled {
        self.depth += 1;
        let needs_check = self.depth.is_multiple_of(LEVELS_PER_STACK_CHECK);
        let code = match expr {
            Expr::Const(value, _) => Ok(Code::Const(value.clone())),
            Expr::Column(rel, column, ty) => self.scope.column(*rel, *column, ty.id),
            Expr::Call { function, args, .. } => self.call(function, args),
            Expr::Relabel(arg, _) => self.expr(arg),
            other => self.other(other),
        };
        self.depth -= 1;
        if needs_check { with_stack_check(code) } else { code }
    }

    #[inline(never)]
    fn other(&mut self, expr: &Expr) -> Compiled {
        Ok(match expr {
            Expr::Const(..) | Expr::Column(..) | Expr::Call { .. } | Expr::Relabel(..) => self.expr(expr)?,
            Expr::Param(index, _) => Code::Param(*index),
            Expr::RowId(rel) => self.scope.row_id(*rel)?,
            Expr::Aggregate(index, _) => Code::GroupValue(self.scope.group_keys().unwrap_or(0) + index),
            Expr::Group(index, _) if self.scope.group_keys().is_some() => Code::GroupValue(*index),
            Expr::ViaText(arg, ty) => Code::ViaText { from: arg.ty(), to: *ty, arg: self.boxed(arg)? },
            Expr::Length { arg, ty, explicit } => Code::Length { arg: self.boxed(arg)?, ty: *ty, explicit: *explicit },
            Expr::ArrayCast { arg, element, ty } => {
                Code::ArrayCast { arg: self.boxed(arg)?, element: self.boxed(element)?, to: ty.id }
            }
            Expr::Element(_) => Code::Element,
            Expr::Once { value, body, .. } => Code::Once { value: self.boxed(value)?, body: self.boxed(body)? },
            Expr::Operand(_) => Code::SubColumn(0),
            Expr::And(args) => Code::And(self.all(args)?),
            Expr::Or(args) => self.or(args)?,
            Expr::Not(arg) => Code::Not(self.boxed(arg)?),
            Expr::IsNull { arg, negated } => Code::IsNull { arg: self.boxed(arg)?, negated: *negated },
            Expr::IsBool { arg, value, negated } => {
                Code::IsBool { arg: self.boxed(arg)?, value: *value, negated: *negated }
            }
            Expr::Distinct { equal, left, right, negated } => Code::Distinct {
                equal: callee(equal, [&**left, right])?,
                args: Box::new([self.expr(left)?, self.expr(right)?]),
                negated: *negated,
            },
            Expr::InList { arg, list, equal, negated } => {
                let linear = Code::InList {
                    arg: self.boxed(arg)?,
                    list: self.all(list)?,
                    equal: callee(equal, std::iter::once(&**arg).chain(list.first()))?,
                    negated: *negated,
                };
                match list_kind(arg, list, equal) {
                    Some(kind) => self.hashed(linear, &[arg], &[], vec![kind], *negated)?,
                    None => linear,
                }
            }
            Expr::Quantified { array, test, all } => {
                let linear = Code::Quantified { array: self.boxed(array)?, test: self.boxed(test)?, all: *all };
                if is_fixed(array) { self.hash_quantified(linear, test, *all)? } else { linear }
            }
            Expr::Case { branches, otherwise, .. } => {
                let branch = |(condition, result): &(Expr, Expr)| Ok((self.expr(condition)?, self.expr(result)?));
                let branches = branches.iter().map(branch).collect::<Result<_, Unsupported>>()?;
                Code::Case { branches, otherwise: self.boxed(otherwise)? }
            }
            Expr::Coalesce(args, _) => Code::Coalesce(self.all(args)?),
            Expr::NullIf { value, test } => Code::NullIf { value: self.boxed(value)?, test: self.boxed(test)? },
            Expr::Extreme { greatest, args, ty } => {
                Code::MinMax { greatest: *greatest, args: self.all(args)?, ty: ty.id }
            }
            Expr::Array { elements, ty, nested } => {
                let element = ty.id.element().ok_or(Unsupported("ARRAY of a non-array type"))?;
                Code::Array { elements: self.all(elements)?, element, nested: *nested }
            }
            Expr::Subscript { array, subscripts, .. } => {
                let subscripts =
                    subscripts.iter().map(|subscript| self.subscript(subscript)).collect::<Result<_, _>>()?;
                Code::Subscript { array: self.boxed(array)?, subscripts }
            }
            Expr::Row(args, _) => Code::Row(self.all(args)?, args.iter().map(|arg| arg.ty().id).collect()),
            Expr::Scalar(subquery, _) => Code::SubValue(self.scope.subquery(subquery, SubqueryKind::Value)?),
            Expr::ArraySubquery(subquery, ty) => {
                let element = ty.id.element().ok_or(Unsupported("ARRAY of a non-array type"))?;
                let is_nested = subquery.query.columns.first().is_some_and(|column| column.ty.id == ty.id);
                let kind = if is_nested { SubqueryKind::NestedArray(element) } else { SubqueryKind::Array(element) };
                Code::SubValue(self.scope.subquery(subquery, kind)?)
            }
            Expr::Exists { subquery, negated } => {
                Code::SubExists { sub: self.scope.subquery(subquery, SubqueryKind::Exists)?, negated: *negated }
            }
            Expr::QuantifiedSubquery { subquery, test, all } => {
                let sub = self.scope.subquery(subquery, SubqueryKind::Rows)?;
                let (width, mut operands) = (subquery.query.columns.len(), Vec::new());
                let hoisted = is_volatile(test).then(|| hoist_volatile((**test).clone(), width, &mut operands));
                let each = self.boxed(hoisted.as_ref().unwrap_or(test))?;
                let linear = Code::SubTest { sub, width, operands: self.all(&operands)?, test: each, all: *all };
                if subquery.outer.is_empty() { self.hash_quantified(linear, test, *all)? } else { linear }
            }
            Expr::SubColumn(column, _) => Code::SubColumn(*column),
            Expr::Group(..) | Expr::GroupingId(_) => return Err(Unsupported("GROUP BY")),
            Expr::Window(..) => return Err(Unsupported("window functions")),
            Expr::SetCall { .. } => return Err(Unsupported("a set-returning function")),
        })
    }

    fn all<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) -> Result<Box<[Code]>, Unsupported> {
        let exprs = exprs.into_iter();
        let mut codes = Vec::with_capacity(exprs.size_hint().0);
        for expr in exprs {
            codes.push(self.expr(expr)?);
        }
        Ok(codes.into_boxed_slice())
    }

    fn boxed(&mut self, expr: &Expr) -> Result<Box<Code>, Unsupported> {
        self.expr(expr).map(Box::new)
    }

    fn call(&mut self, function: &'static Function, args: &[Expr]) -> Compiled {
        let codes = self.all(args)?;
        let strict = function.strict;
        let code = match (callee(function, args)?, <Box<[Code; 2]>>::try_from(codes)) {
            (Callee::Scalar(kernel), Ok(args)) => Code::Binary { kernel, strict, args },
            (callee, Ok(args)) => Code::Call { callee, strict, args },
            (callee, Err(args)) => Code::Call { callee, strict, args },
        };
        match extraction::operands(function, args) {
            Some(operands) => self.extraction(code, function, &operands),
            None => Ok(code),
        }
    }

    /// Wraps the code of a chain of `jsonb` operators, if the executor may have its column in stored form.
    #[inline(never)]
    fn extraction(&mut self, code: Code, function: &Function, operands: &[&Expr]) -> Compiled {
        let mut args = self.all(operands.iter().copied())?.into_vec();
        if !matches!(args[0], Code::TextColumn { .. }) {
            return Ok(code);
        }
        args.insert(1, Code::Const(cairn_sql_types::Datum::Oid(function.oid)));
        args.insert(0, code);
        Ok(Code::Call { callee: Callee::Host(&EXTRACTION), strict: false, args: args.into() })
    }

    fn subscript(&mut self, subscript: &TreeSubscript) -> Result<Subscript, Unsupported> {
        let mut bound = |expr: &Option<Expr>| expr.as_ref().map(|expr| self.expr(expr)).transpose();
        Ok(match subscript {
            TreeSubscript::Slice(low, high) => Subscript::Slice(bound(low)?, bound(high)?),
            TreeSubscript::Index(index) => Subscript::Index(self.expr(index)?),
        })
    }

    /// Compiles an OR. A long one of the form `(a = 1 AND b = 2) OR (a = 3 AND b = 4) OR ...` is hashed; the binder
    /// produces this form for IN over a list of rows.
    fn or(&mut self, arms: &[Expr]) -> Compiled {
        let linear = Code::Or(self.all(arms)?);
        match ConstantRows::of(arms) {
            Some(rows) => self.hashed(linear, &rows.operands, &rows.constants, rows.kinds, false),
            None => Ok(linear),
        }
    }

    /// Hashes an ANY or ALL whose members are fixed for the execution, if it is `= ANY` or `<> ALL`.
    fn hash_quantified(&mut self, linear: Code, test: &Expr, all: bool) -> Compiled {
        let Some(QuantifiedTest::Among(pairs)) = QuantifiedTest::of(test, all) else { return Ok(linear) };
        let Some(kinds) = pairs.iter().map(Compared::kind).collect() else { return Ok(linear) };
        let (operands, members): (Vec<_>, Vec<_>) = pairs.iter().map(|pair| (pair.operand, pair.member)).unzip();
        self.hashed(linear, &operands, &members, kinds, all)
    }

    fn hashed(
        &mut self,
        linear: Code,
        operands: &[&Expr],
        members: &[&Expr],
        kinds: Vec<TypeId>,
        negated: bool,
    ) -> Compiled {
        // The operands are compiled a second time below, so a subquery among them would run twice.
        if self.hash_nesting >= HASH_NESTING_MAX || operands.iter().any(|operand| operand.any(Expr::is_subquery)) {
            return Ok(linear);
        }
        self.hash_nesting += 1;
        let operands = self.all(operands.iter().copied());
        self.hash_nesting -= 1;
        let (operands, members) = (operands?, self.all(members.iter().copied())?);
        let shared = self.scope.is_single_execution().then(Default::default);
        Ok(Code::HashedIn(Box::new(HashedIn { linear, operands, members, kinds, negated, shared })))
    }
}

/// Wraps code in a [`Code::Once`] that returns its operand.
#[cold]
#[inline(never)]
fn with_stack_check(code: Compiled) -> Compiled {
    Ok(Code::Once { value: Box::new(code?), body: Box::new(Code::SubColumn(0)) })
}

/// The arms of an OR that all compare the same operands with constants.
struct ConstantRows<'e> {
    operands: Vec<&'e Expr>,
    /// The constants of all arms, in order.
    constants: Vec<&'e Expr>,
    kinds: Vec<TypeId>,
}

impl<'e> ConstantRows<'e> {
    /// Returns `None` if the arms have another form, are too few to hash, or have a volatile operand, which must be
    /// evaluated anew for each arm.
    fn of(arms: &'e [Expr]) -> Option<Self> {
        if arms.len() < MEMBERS_MIN {
            return None;
        }
        let first = equalities(&arms[0]).filter(|_| !is_volatile(&arms[0]))?;
        let kinds = first.iter().map(|(operand, constant)| Members::kind(operand.ty().id, constant.ty().id));
        let kinds = kinds.collect::<Option<_>>()?;
        let mut constants = Vec::new();
        for arm in arms {
            let pairs = equalities(arm)?;
            let same_operands = pairs.len() == first.len()
                && pairs.iter().zip(&first).all(|(a, b)| a.0.is_same(b.0) && a.1.ty().id == b.1.ty().id);
            if !same_operands {
                return None;
            }
            constants.extend(pairs.into_iter().map(|(_, constant)| constant));
        }
        Some(Self { operands: first.into_iter().map(|(operand, _)| operand).collect(), constants, kinds })
    }
}

/// Splits a conjunction of equalities with constants into (operand, constant) pairs.
fn equalities(arm: &Expr) -> Option<Vec<(&Expr, &Expr)>> {
    match arm {
        Expr::And(parts) => parts.iter().map(equality).collect(),
        part => equality(part).map(|pair| vec![pair]),
    }
}

fn equality(part: &Expr) -> Option<(&Expr, &Expr)> {
    let Expr::Call { function, args, .. } = part else { return None };
    if Comparison::of(function) != Some(Comparison::Equal) {
        return None;
    }
    match args.as_slice() {
        [Expr::Const(..), Expr::Const(..)] => None,
        [operand, constant @ Expr::Const(..)] | [constant @ Expr::Const(..), operand] => Some((operand, constant)),
        _ => None,
    }
}

fn is_volatile(expr: &Expr) -> bool {
    expr.any(|part| match part {
        Expr::Call { function, .. } | Expr::SetCall { function, .. } => function.volatility == Volatility::Volatile,
        _ => false,
    })
}

/// Moves the volatile operands of a subquery's test to `operands`, so that they are evaluated once for all rows of
/// the subquery. The returned test reads them as extra columns after the subquery's `width` columns.
fn hoist_volatile(test: Expr, width: usize, operands: &mut Vec<Expr>) -> Expr {
    if !is_volatile(&test) {
        return test;
    }
    let has_own_row = matches!(test, Expr::QuantifiedSubquery { .. } | Expr::Once { .. });
    if has_own_row || !test.any(|part| matches!(part, Expr::SubColumn(..))) {
        let column = Expr::SubColumn(width + operands.len(), test.ty());
        operands.push(test);
        return column;
    }
    test.map_children(&mut |child| Ok(hoist_volatile(child, width, operands))).expect("the closure never fails")
}

/// Resolves the calling convention of a function for these arguments.
fn callee<'e>(function: &'static Function, args: impl IntoIterator<Item = &'e Expr>) -> Result<Callee, Unsupported> {
    match function.body {
        Body::Scalar(kernel) if function.volatility == Volatility::Volatile => {
            Ok(Callee::Volatile(function.name, kernel))
        }
        Body::Scalar(kernel) => Ok(Callee::Scalar(kernel)),
        Body::Typed(kernel) => Ok(Callee::Typed(kernel, args.into_iter().map(|arg| arg.ty().id).collect())),
        Body::Host if pure_call::is_pure_call(function) => Ok(Callee::Routine),
        Body::Host => Ok(Callee::Host(function)),
        Body::Set(..) => Err(Unsupported("a set-returning function")),
        Body::Window => Err(Unsupported("window functions")),
    }
}
