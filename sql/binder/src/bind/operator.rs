//! Operators, row comparisons, IS DISTINCT FROM, BETWEEN, IN lists, and ANY or ALL over arrays.

use crate::bind::type_name;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::resolve::common_type;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::coerce::Placed;
use super::collation::order_of;
use super::expr::{all_of, any_of, leftmost};
use super::extensions::has_operator_in;
use super::{Binder, at};
use crate::syntax::ast::{Between, Expr as Syntax, ExprKind, OperatorName, Quantified, QuantifiedRight};
use crate::syntax::token::Pos;
use crate::tree::Expr;

impl Binder<'_> {
    pub(crate) fn prefix(&mut self, op: &OperatorName, arg: &Syntax) -> Result<Expr, SqlError> {
        check_schema(self.catalog, op)?;
        let arg = self.expr(arg)?;
        let resolved = self.operator_for(&op.symbol, None, arg.ty()).map_err(|error| error.at(op.pos + 1))?;
        let arg = self.coerce(arg, resolved.right)?;
        self.rewrite_extension_name(resolved.operator.oid, &op.symbol, op.pos);
        Ok(self.call_or_constant(resolved.operator.function, vec![arg], Type::plain(resolved.result)))
    }

    pub(crate) fn binary(&mut self, op: &OperatorName, left: &Syntax, right: &Syntax) -> Result<Expr, SqlError> {
        // Bind a left-deep chain (`a || b || c || ...`) iteratively, so that its length does not consume stack.
        let (mut chain, mut first) = (vec![(op, right)], left);
        while let ExprKind::Binary(op, left, right) = &first.kind {
            chain.push((op, right));
            first = left;
        }
        let Some((op, right)) = chain.pop() else { return Err(SqlError::internal("an operator has operands")) };
        let pos = leftmost(first);
        let mut value = self.one_binary(op, first, right)?;
        for (op, right) in chain.into_iter().rev() {
            check_schema(self.catalog, op)?;
            let right = self.expr(right)?;
            value = self.operator(&op.symbol, Placed { expr: value, pos }, right, op.pos)?;
        }
        Ok(value)
    }

    fn one_binary(&mut self, op: &OperatorName, left: &Syntax, right: &Syntax) -> Result<Expr, SqlError> {
        check_schema(self.catalog, op)?;
        if let (ExprKind::Row { items: left, .. }, ExprKind::Row { items: right, .. }) = (&left.kind, &right.kind) {
            let left = left.iter().map(|item| self.expr(item)).collect::<Result<Vec<_>, _>>()?;
            let right = right.iter().map(|item| self.expr(item)).collect::<Result<Vec<_>, _>>()?;
            return self.compare_rows(op, left, right);
        }
        if let (ExprKind::Row { items, .. }, ExprKind::Scalar(query)) = (&left.kind, &right.kind) {
            return self.row_and_query(op, items, query);
        }
        let left = self.expr(left)?;
        let right = self.expr(right)?;
        self.operator(&op.symbol, left, right, op.pos)
    }

    /// Builds `left symbol right`: resolves the operator and coerces its operands.
    pub(crate) fn operator(&mut self, symbol: &str, left: Placed, right: Placed, pos: Pos) -> Result<Expr, SqlError> {
        let resolved = self.operator_for(symbol, Some(left.ty()), right.ty()).map_err(|error| error.at(pos + 1))?;
        // `OPERATOR(s.=)` binds more tightly than `=`, so it would split a right operand such as `a || b`.
        if self.rewrites.is_some() && !(is_comparison(symbol) && is_operator_call(&right.expr)) {
            self.rewrite_extension_name(resolved.operator.oid, symbol, pos);
        }
        let function = resolved.operator.function;
        let types = [left.expr.ty(), right.expr.ty()];
        let domain = super::declared::of_result(function.args, function.result, &types);
        let (function, left, right) = match self.compared_rows(function, &left, &right)? {
            Some(function) => (function, left.expr, right.expr),
            None => {
                let left = self.coerce(left, resolved.left.unwrap_or(resolved.right))?;
                (function, left, self.coerce(right, resolved.right)?)
            }
        };
        let order = match super::collation::purpose(symbol) {
            Some(purpose) => self.check_collation_known(purpose, [&left, &right])?,
            None => self.joined_order([&left, &right].map(order_of))?,
        };
        let ty = order.note(Type::plain(resolved.result).of_domain(domain));
        Ok(self.call_or_constant(function, vec![left, right], ty))
    }

    /// Expands `(a, b) op (c, d)` into comparisons of fields, with PostgreSQL's NULL semantics.
    pub(crate) fn compare_rows(
        &mut self,
        op: &OperatorName,
        left: Vec<Placed>,
        right: Vec<Placed>,
    ) -> Result<Expr, SqlError> {
        if left.len() != right.len() {
            return Err(at(SqlState::SYNTAX_ERROR, "unequal number of entries in row expressions", op.pos));
        }
        if left.is_empty() {
            return Err(at(SqlState::FEATURE_NOT_SUPPORTED, "cannot compare rows of zero length", op.pos));
        }
        let symbol = &*op.symbol;
        let mut pairs: Vec<(Placed, Placed)> = left.into_iter().zip(right).collect();
        match symbol {
            "=" | "<>" => {
                let tests = pairs
                    .into_iter()
                    .map(|(left, right)| self.operator(symbol, left, right, op.pos))
                    .collect::<Result<Vec<_>, _>>()?;
                Ok(if symbol == "=" { all_of(tests) } else { any_of(tests) })
            }
            "<" | "<=" | ">" | ">=" => {
                let strict = &symbol[..1];
                let Some((left, right)) = pairs.pop() else { return Err(SqlError::internal("a row has fields")) };
                let mut result = self.operator(symbol, left, right, op.pos)?;
                for (left, right) in pairs.into_iter().rev() {
                    let less = self.operator(strict, left.clone(), right.clone(), op.pos)?;
                    let equal = self.operator("=", left, right, op.pos)?;
                    result = Expr::Or(vec![less, Expr::And(vec![equal, result])]);
                }
                Ok(result)
            }
            _ => {
                let message = format!("could not determine interpretation of row comparison operator {symbol}");
                Err(at(SqlState::FEATURE_NOT_SUPPORTED, message, op.pos)
                    .hint("Row comparison operators must be associated with btree operator families."))
            }
        }
    }

    /// Resolves `=` and coerces both operands, for constructs that store the comparison function separately.
    pub(crate) fn equality(
        &mut self,
        left: Placed,
        right: Placed,
        pos: Pos,
    ) -> Result<(&'static Function, Expr, Expr), SqlError> {
        let resolved = self.operator_for("=", Some(left.ty()), right.ty()).map_err(|error| error.at(pos + 1))?;
        let function = resolved.operator.function;
        let (function, left, right) = match self.compared_rows(function, &left, &right)? {
            Some(function) => (function, left.expr, right.expr),
            None => {
                let left = self.coerce(left, resolved.left.unwrap_or(resolved.right))?;
                (function, left, self.coerce(right, resolved.right)?)
            }
        };
        self.check_collation_known("string comparison", [&left, &right])?;
        Ok((function, left, right))
    }

    pub(crate) fn is_distinct(
        &mut self,
        left: &Syntax,
        right: &Syntax,
        negated: bool,
        pos: Pos,
    ) -> Result<Expr, SqlError> {
        if let (ExprKind::Row { items: a, .. }, ExprKind::Row { items: b, .. }) = (&left.kind, &right.kind) {
            if a.len() != b.len() {
                return Err(at(SqlState::SYNTAX_ERROR, "unequal number of entries in row expressions", pos));
            }
            let tests = a.iter().zip(b).map(|(a, b)| self.is_distinct(a, b, negated, pos));
            let tests = tests.collect::<Result<Vec<_>, _>>()?;
            return Ok(if negated { all_of(tests) } else { any_of(tests) });
        }
        let left = self.expr(left)?;
        let right = self.expr(right)?;
        // With a NULL literal on either side, this is a null test.
        if super::fold::is_null_constant(&right.expr) {
            let arg = self.determined(left)?;
            return Ok(Expr::IsNull { arg: Box::new(arg), negated: !negated });
        }
        if super::fold::is_null_constant(&left.expr) {
            let arg = self.determined(right)?;
            return Ok(Expr::IsNull { arg: Box::new(arg), negated: !negated });
        }
        let (equal, left, right) = self.equality(left, right, pos)?;
        Ok(Expr::Distinct { equal, left: Box::new(left), right: Box::new(right), negated })
    }

    /// Expands BETWEEN to `arg >= low AND arg <= high`, or to its SYMMETRIC or negated form.
    pub(crate) fn between(&mut self, between: &Between, pos: Pos) -> Result<Expr, SqlError> {
        let rows =
            [&between.arg, &between.low, &between.high].iter().any(|expr| matches!(expr.kind, ExprKind::Row { .. }));
        if rows {
            return Err(SqlError::unsupported("BETWEEN over rows").at(pos + 1));
        }
        let arg = self.expr(&between.arg)?;
        let low = self.expr(&between.low)?;
        let high = self.expr(&between.high)?;
        let one = |this: &mut Self, low: Placed, high: Placed| -> Result<Expr, SqlError> {
            let (from, to) = if between.negated { ("<", ">") } else { (">=", "<=") };
            let tests = vec![this.operator(from, arg.clone(), low, pos)?, this.operator(to, arg.clone(), high, pos)?];
            Ok(if between.negated { Expr::Or(tests) } else { Expr::And(tests) })
        };
        let straight = one(self, low.clone(), high.clone())?;
        if !between.symmetric {
            return Ok(straight);
        }
        let swapped = one(self, high, low)?;
        Ok(if between.negated { Expr::And(vec![straight, swapped]) } else { Expr::Or(vec![straight, swapped]) })
    }

    pub(crate) fn in_list(&mut self, arg: &Syntax, list: &[Syntax], negated: bool, pos: Pos) -> Result<Expr, SqlError> {
        let op = OperatorName { schema: None, symbol: if negated { "<>" } else { "=" }.into(), pos };
        if matches!(arg.kind, ExprKind::Row { .. }) {
            let tests = list.iter().map(|item| self.binary(&op, arg, item)).collect::<Result<Vec<_>, _>>()?;
            return Ok(if negated { all_of(tests) } else { any_of(tests) });
        }
        let arg = self.expr(arg)?;
        let mut items = list.iter().map(|item| self.expr(item)).collect::<Result<Vec<_>, _>>()?;
        if items.len() == 1
            && let Some(item) = items.pop()
        {
            return self.operator(&op.symbol, arg, item, pos);
        }
        let types: Vec<TypeId> = std::iter::once(arg.ty()).chain(items.iter().map(Placed::ty)).collect();
        // An IN list is deparsed as an array, and there are no arrays of arrays.
        let Some(common) = common_type("IN", &types).ok().filter(|common| !common.nests()) else {
            let tests = items.into_iter().map(|item| self.operator(&op.symbol, arg.clone(), item, pos));
            let tests = tests.collect::<Result<Vec<_>, _>>()?;
            return Ok(if negated { all_of(tests) } else { any_of(tests) });
        };
        let resolved = self.operator_for("=", Some(arg.ty()), common).map_err(|error| error.at(pos + 1))?;
        let arg = self.coerce(arg, resolved.left.unwrap_or(resolved.right))?;
        let list = items.into_iter().map(|item| {
            let pos = item.pos;
            // In `oid::regclass IN ('t', 'u')`, literals are read as the common type although the operator compares
            // OIDs.
            let item = match item.ty() {
                TypeId::UNKNOWN => Placed { expr: self.coerce(item, common)?, pos },
                _ => item,
            };
            self.coerce(item, resolved.right)
        });
        let list = list.collect::<Result<Vec<_>, SqlError>>()?;
        self.check_collation_known("string comparison", std::iter::once(&arg).chain(&list))?;
        Ok(Expr::InList { arg: Box::new(arg), list, equal: resolved.operator.function, negated })
    }

    /// Binds `left op ANY|ALL (array or subquery)`.
    pub(crate) fn quantified(&mut self, quantified: &Quantified) -> Result<Expr, SqlError> {
        check_schema(self.catalog, &quantified.op)?;
        let array = match &quantified.right {
            QuantifiedRight::Query(query) => return self.quantified_query(quantified, query),
            QuantifiedRight::Array(array) => array,
        };
        self.with_operand(
            |this| this.expr(&quantified.left),
            |this, left| this.quantified_array(quantified, left, array),
        )
    }

    fn quantified_array(&mut self, quantified: &Quantified, left: Placed, array: &Syntax) -> Result<Expr, SqlError> {
        let op = &quantified.op;
        let array = self.expr(array)?;
        let refuse = |message: &str| Err(at(SqlState::WRONG_OBJECT_TYPE, message, op.pos));
        let element = match array.ty() {
            TypeId::UNKNOWN => TypeId::UNKNOWN,
            ty => match ty.element() {
                Some(element) => element,
                None => return refuse("op ANY/ALL (array) requires array on right side"),
            },
        };
        let resolved = self.operator_for(&op.symbol, Some(left.ty()), element).map_err(|error| error.at(op.pos + 1))?;
        if resolved.result != TypeId::BOOL {
            return refuse("op ANY/ALL (array) requires operator to yield boolean");
        }
        let left = self.coerce(left, resolved.left.unwrap_or(resolved.right))?;
        let Some(array_type) = resolved.right.array() else {
            let message = format!("could not find array type for data type {}", type_name(resolved.right));
            return Err(at(SqlState::UNDEFINED_OBJECT, message, op.pos));
        };
        let array = self.coerce(array, array_type)?;
        if let Some(purpose) = super::collation::purpose(&op.symbol) {
            self.check_collation_known(purpose, [&left, &array])?;
        }
        let function = resolved.operator.function;
        self.note_volatility(function.volatility);
        self.rewrite_extension_name(resolved.operator.oid, &op.symbol, op.pos);
        let args = vec![left, Expr::Element(Type::plain(resolved.right))];
        let test = Expr::Call { function, args, ty: Type::plain(TypeId::BOOL) };
        Ok(Expr::Quantified { array: Box::new(array), test: Box::new(test), all: quantified.all })
    }
}

fn is_comparison(symbol: &str) -> bool {
    matches!(symbol, "=" | "<>" | "<" | "<=" | ">" | ">=")
}

fn is_operator_call(expr: &Expr) -> bool {
    let Expr::Call { function, .. } = expr else { return false };
    cairn_sql_types::operators::all().any(|operator| operator.function.oid == function.oid)
}

/// Checks the schema of `OPERATOR(s.op)`. Operators exist only in `pg_catalog` and in the schemas of extensions.
pub(crate) fn check_schema(catalog: &cairn_sql_catalog::Catalog, op: &OperatorName) -> Result<(), SqlError> {
    let in_extension =
        |schema: &str| catalog.schema(schema).is_some_and(|schema| has_operator_in(catalog, &op.symbol, schema.oid));
    let is_in = |schema: &str| schema == "pg_catalog" || in_extension(schema);
    match &op.schema {
        Some(schema) if catalog.schema(&schema.text).is_none() => {
            let message = format!("schema \"{}\" does not exist", schema.text);
            Err(at(SqlState::INVALID_SCHEMA_NAME, message, op.pos))
        }
        Some(schema) if !is_in(&schema.text) => {
            let message = format!("operator does not exist: {}.{}", schema.text, op.symbol);
            Err(at(SqlState::UNDEFINED_FUNCTION, message, op.pos))
        }
        _ => Ok(()),
    }
}
