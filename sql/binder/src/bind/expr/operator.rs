//! Operators, row comparisons, IS DISTINCT FROM, BETWEEN, IN lists, and ANY or ALL over arrays.

use cairn_sql_catalog::object::parse_marker;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::resolve::common_type;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::coerce::{LocatedExpr, coerce_implicit};
use super::collation::{check_collation_known, expr_collation, merge_collations, operator_collation_use};
use super::extensions::{has_operator_in, resolve_operator, resolve_operator_in};
use super::fold::{call_or_constant, is_null_constant};
use super::locale::localized_call;
use super::nondeterministic::compare_keys;
use super::once::{with_operand, with_operands};
use super::result_domain::call_result_domain;
use super::row::row_comparison_function;
use super::sublink::{bind_quantified_subquery, bind_row_subquery_comparison};
use super::user_operator::{call_operator, find_user_operator};
use super::{all_of, any_of, bind_expr, leftmost_pos, require_known_type};
use crate::bind::stored_text::rewrite_extension_name;
use crate::bind::{Binder, error_at, type_name};
use crate::tree::Expr;
use cairn_sql_parser::ast::{self, Between, ExprKind, OperatorName, Quantified, QuantifiedRight};
use cairn_sql_parser::lexer::token::Pos;

pub(super) fn bind_prefix_operator(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    arg: &ast::Expr,
) -> Result<Expr, SqlError> {
    check_operator_schema(binder.catalog, op)?;
    let arg = bind_expr(binder, arg)?;
    if let Some(found) = find_user_operator(binder, op.schema.as_ref(), &op.symbol, &[arg.expr.ty()], op.pos)? {
        return call_operator(binder, found, vec![arg], op.pos);
    }
    let resolved = resolve_operator(binder, &op.symbol, None, arg.ty()).map_err(|error| error.at(op.pos + 1))?;
    let arg = coerce_implicit(binder, arg, resolved.right)?;
    rewrite_extension_name(binder, resolved.operator.oid, &op.symbol, op.pos);
    Ok(call_or_constant(binder, resolved.operator.function, vec![arg], Type::plain(resolved.result)))
}

pub(super) fn bind_binary_operator(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    left: &ast::Expr,
    right: &ast::Expr,
) -> Result<Expr, SqlError> {
    // Bind a left-deep chain (`a || b || c || ...`) iteratively, so that its length does not consume stack.
    let (mut chain, mut first) = (vec![(op, right)], left);
    while let ExprKind::Binary(op, left, right) = &first.kind {
        chain.push((op, right));
        first = left;
    }
    let Some((op, right)) = chain.pop() else { return Err(SqlError::internal("operator has no operands")) };
    let pos = leftmost_pos(first);
    let mut value = bind_first_operator(binder, op, first, right)?;
    for (op, right) in chain.into_iter().rev() {
        check_operator_schema(binder.catalog, op)?;
        let right = bind_expr(binder, right)?;
        value = make_written_operator(binder, op, LocatedExpr { expr: value, pos }, right)?;
    }
    Ok(value)
}

fn bind_first_operator(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    left: &ast::Expr,
    right: &ast::Expr,
) -> Result<Expr, SqlError> {
    check_operator_schema(binder.catalog, op)?;
    if let (ExprKind::Row { items: left, .. }, ExprKind::Row { items: right, .. }) = (&left.kind, &right.kind) {
        let left = left.iter().map(|item| bind_expr(binder, item)).collect::<Result<Vec<_>, _>>()?;
        let right = right.iter().map(|item| bind_expr(binder, item)).collect::<Result<Vec<_>, _>>()?;
        return compare_rows(binder, op, left, right);
    }
    if let (ExprKind::Row { items, .. }, ExprKind::Scalar(query)) = (&left.kind, &right.kind) {
        return bind_row_subquery_comparison(binder, op, items, query);
    }
    let mut operands = [bind_expr(binder, left)?, bind_expr(binder, right)?];
    for (at, syntax) in [left, right].into_iter().enumerate() {
        // PostgreSQL drops COLLATE from a literal that the operator gives a type without collations.
        let other = operands[1 - at].ty();
        if let ExprKind::Collate(literal, _) = &syntax.kind
            && matches!(literal.kind, ExprKind::Text(_))
            && other != TypeId::UNKNOWN
            && !super::collation::is_collatable(other)
            && make_written_operator(binder, op, operands[0].clone(), operands[1].clone()).is_err()
        {
            operands[at] = bind_expr(binder, literal)?;
        }
    }
    let [left, right] = operands;
    make_written_operator(binder, op, left, right)
}

/// Like [`make_operator`], for an operator that may be qualified with a schema.
pub(super) fn make_written_operator(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    left: LocatedExpr,
    right: LocatedExpr,
) -> Result<Expr, SqlError> {
    match find_user_operator(binder, op.schema.as_ref(), &op.symbol, &[left.expr.ty(), right.expr.ty()], op.pos)? {
        Some(found) => call_operator(binder, found, vec![left, right], op.pos),
        None => {
            make_builtin_operator(binder, op.schema.as_ref().map(|own| &*own.text), &op.symbol, left, right, op.pos)
        }
    }
}

/// Builds `left symbol right`: resolves the operator and coerces its operands.
pub(crate) fn make_operator(
    binder: &mut Binder<'_>,
    symbol: &str,
    left: LocatedExpr,
    right: LocatedExpr,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let Some(found) = find_user_operator(binder, None, symbol, &[left.expr.ty(), right.expr.ty()], pos)? else {
        return make_builtin_operator(binder, None, symbol, left, right, pos);
    };
    if binder.view_edits.is_some() {
        let what = format!("an implied use of user-defined operator {symbol} in a stored query");
        return Err(SqlError::unsupported(what).hint("Write the operator explicitly.").at(pos + 1));
    }
    let expr = call_operator(binder, found, vec![left, right], pos)?;
    super::coerce::coerce_to_boolean(binder, LocatedExpr { expr, pos }, symbol)
}

fn make_builtin_operator(
    binder: &mut Binder<'_>,
    schema: Option<&str>,
    symbol: &str,
    left: LocatedExpr,
    right: LocatedExpr,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let resolved =
        resolve_operator_in(binder, schema, symbol, Some(left.ty()), right.ty()).map_err(|error| error.at(pos + 1))?;
    // `OPERATOR(s.=)` binds more tightly than `=`, so it would split a right operand such as `a || b`.
    if binder.view_edits.is_some() && !(is_comparison(symbol) && is_operator_call(&right.expr)) {
        rewrite_extension_name(binder, resolved.operator.oid, symbol, pos);
    }
    let function = resolved.operator.function;
    let types = [left.expr.ty(), right.expr.ty()];
    let domain = call_result_domain(function.args, function.result, &types);
    let (function, left, right) = match row_comparison_function(binder, function, &left, &right)? {
        Some(function) => (function, left.expr, right.expr),
        None => {
            let left = coerce_implicit(binder, left, resolved.left.unwrap_or(resolved.right))?;
            (function, left, coerce_implicit(binder, right, resolved.right)?)
        }
    };
    let order = match operator_collation_use(symbol) {
        Some(purpose) => check_collation_known(binder, purpose, [&left, &right])?,
        None => merge_collations(binder, [&left, &right].map(expr_collation))?,
    };
    let ty = order.note(Type::plain(resolved.result).of_domain(domain));
    let args = vec![left, right];
    Ok(localized_call(binder, function, &args, ty)?.unwrap_or_else(|| call_or_constant(binder, function, args, ty)))
}

/// Expands `(a, b) op (c, d)` into comparisons of fields, with PostgreSQL's NULL semantics.
pub(super) fn compare_rows(
    binder: &mut Binder<'_>,
    op: &OperatorName,
    left: Vec<LocatedExpr>,
    right: Vec<LocatedExpr>,
) -> Result<Expr, SqlError> {
    if left.len() != right.len() {
        return Err(error_at(SqlState::SYNTAX_ERROR, "unequal number of entries in row expressions", op.pos));
    }
    if left.is_empty() {
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, "cannot compare rows of zero length", op.pos));
    }
    let symbol = &*op.symbol;
    let mut pairs: Vec<(LocatedExpr, LocatedExpr)> = left.into_iter().zip(right).collect();
    match symbol {
        "=" | "<>" => {
            let tests = pairs
                .into_iter()
                .map(|(left, right)| make_operator(binder, symbol, left, right, op.pos))
                .collect::<Result<Vec<_>, _>>()?;
            Ok(if symbol == "=" { all_of(tests) } else { any_of(tests) })
        }
        "<" | "<=" | ">" | ">=" => {
            let strict = &symbol[..1];
            let Some((left, right)) = pairs.pop() else {
                return Err(SqlError::internal("row comparison has no fields"));
            };
            let mut result = make_operator(binder, symbol, left, right, op.pos)?;
            for (left, right) in pairs.into_iter().rev() {
                result = with_operands(binder, [left, right], |binder, [left, right]| {
                    let less = make_operator(binder, strict, left.clone(), right.clone(), op.pos)?;
                    let equal = make_operator(binder, "=", left, right, op.pos)?;
                    Ok(Expr::Or(vec![less, Expr::And(vec![equal, result])]))
                })?;
            }
            Ok(result)
        }
        _ => {
            let message = format!("could not determine interpretation of row comparison operator {symbol}");
            Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, message, op.pos)
                .hint("Row comparison operators must be associated with btree operator families."))
        }
    }
}

/// Resolves `=` and coerces both operands, for constructs that store the comparison function separately.
pub(crate) fn resolve_equality(
    binder: &mut Binder<'_>,
    left: LocatedExpr,
    right: LocatedExpr,
    pos: Pos,
) -> Result<(&'static Function, Expr, Expr), SqlError> {
    if find_user_operator(binder, None, "=", &[left.expr.ty(), right.expr.ty()], pos)?.is_some() {
        return Err(SqlError::unsupported("a user-defined equality operator in this construct").at(pos + 1));
    }
    let resolved = resolve_operator(binder, "=", Some(left.ty()), right.ty()).map_err(|error| error.at(pos + 1))?;
    let function = resolved.operator.function;
    let (function, left, right) = match row_comparison_function(binder, function, &left, &right)? {
        Some(function) => (function, left.expr, right.expr),
        None => {
            let left = coerce_implicit(binder, left, resolved.left.unwrap_or(resolved.right))?;
            (function, left, coerce_implicit(binder, right, resolved.right)?)
        }
    };
    check_collation_known(binder, "string comparison", [&left, &right])?;
    Ok((function, left, right))
}

pub(super) fn bind_is_distinct(
    binder: &mut Binder<'_>,
    left: &ast::Expr,
    right: &ast::Expr,
    negated: bool,
    pos: Pos,
) -> Result<Expr, SqlError> {
    if let (ExprKind::Row { items: a, .. }, ExprKind::Row { items: b, .. }) = (&left.kind, &right.kind) {
        if a.len() != b.len() {
            return Err(error_at(SqlState::SYNTAX_ERROR, "unequal number of entries in row expressions", pos));
        }
        let tests = a.iter().zip(b).map(|(a, b)| bind_is_distinct(binder, a, b, negated, pos));
        let tests = tests.collect::<Result<Vec<_>, _>>()?;
        return Ok(if negated { all_of(tests) } else { any_of(tests) });
    }
    let left = bind_expr(binder, left)?;
    let right = bind_expr(binder, right)?;
    // With a NULL literal on either side, this is a null test.
    if is_null_constant(&right.expr) {
        let arg = require_known_type(binder, left)?;
        return Ok(Expr::IsNull { arg: Box::new(arg), negated: !negated });
    }
    if is_null_constant(&left.expr) {
        let arg = require_known_type(binder, right)?;
        return Ok(Expr::IsNull { arg: Box::new(arg), negated: !negated });
    }
    if find_user_operator(binder, None, "=", &[left.expr.ty(), right.expr.ty()], pos)?.is_some() {
        return with_operands(binder, [left, right], |binder, [left, right]| {
            let nulls = [&left, &right].map(|arg| Expr::IsNull { arg: Box::new(arg.expr.clone()), negated: false });
            let branches = vec![(Expr::Or(nulls.to_vec()), Expr::And(nulls.to_vec()))];
            let otherwise = Box::new(make_operator(binder, "=", left, right, pos)?);
            let is_same = Expr::Case { branches, otherwise, ty: TypeId::BOOL.into() };
            Ok(if negated { is_same } else { Expr::Not(Box::new(is_same)) })
        });
    }
    let (equal, left, right) = resolve_equality(binder, left, right, pos)?;
    let mut operands = [left, right];
    let equal = compare_keys(binder, "=", &mut operands)?.unwrap_or(equal);
    let [left, right] = operands;
    Ok(Expr::Distinct { equal, left: Box::new(left), right: Box::new(right), negated })
}

/// Expands BETWEEN to `arg >= low AND arg <= high`, or to its SYMMETRIC or negated form.
pub(super) fn bind_between(binder: &mut Binder<'_>, between: &Between, pos: Pos) -> Result<Expr, SqlError> {
    let rows = [&between.arg, &between.low, &between.high].iter().any(|expr| matches!(expr.kind, ExprKind::Row { .. }));
    if rows {
        return Err(SqlError::unsupported("BETWEEN over rows").at(pos + 1));
    }
    let arg = bind_expr(binder, &between.arg)?;
    let low = bind_expr(binder, &between.low)?;
    let (from, to) = if between.negated { ("<", ">") } else { (">=", "<=") };
    let join = |tests: Vec<Expr>| if between.negated { Expr::Or(tests) } else { Expr::And(tests) };
    let test_upper = |binder: &mut Binder<'_>, bound: LocatedExpr| {
        make_operator(binder, to, LocatedExpr { expr: separate_copy(arg.expr.clone())?, pos: arg.pos }, bound, pos)
    };
    // The first comparison may infer the type of a parameter that the upper bound uses: `BETWEEN $1 AND $1 + $2`.
    let lower = make_operator(binder, from, arg.clone(), low.clone(), pos)?;
    let high = bind_expr(binder, &between.high)?;
    let straight = join(vec![lower, test_upper(binder, high.clone())?]);
    if !between.symmetric {
        return Ok(straight);
    }
    let swapped = join(vec![make_operator(binder, from, arg.clone(), high, pos)?, test_upper(binder, low)?]);
    Ok(if between.negated { Expr::And(vec![straight, swapped]) } else { Expr::Or(vec![straight, swapped]) })
}

/// Makes a copy evaluate its scalar subqueries again, as the operand of BETWEEN does in PostgreSQL.
fn separate_copy(expr: Expr) -> Result<Expr, SqlError> {
    match expr {
        Expr::Scalar(subquery, ty) => Ok(Expr::Scalar(Box::new(subquery.with_new_identity()), ty)),
        other => other.map_children(&mut separate_copy),
    }
}

pub(super) fn bind_in_list(
    binder: &mut Binder<'_>,
    arg: &ast::Expr,
    list: &[ast::Expr],
    negated: bool,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let op = OperatorName { schema: None, symbol: if negated { "<>" } else { "=" }.into(), pos };
    if matches!(arg.kind, ExprKind::Row { .. }) {
        let tests =
            list.iter().map(|item| bind_binary_operator(binder, &op, arg, item)).collect::<Result<Vec<_>, _>>()?;
        return Ok(if negated { all_of(tests) } else { any_of(tests) });
    }
    let arg = bind_expr(binder, arg)?;
    let mut items = list.iter().map(|item| bind_expr(binder, item)).collect::<Result<Vec<_>, _>>()?;
    if items.len() == 1
        && let Some(item) = items.pop()
    {
        return make_operator(binder, &op.symbol, arg, item, pos);
    }
    let types: Vec<TypeId> = std::iter::once(arg.ty()).chain(items.iter().map(LocatedExpr::ty)).collect();
    let is_built_in = |common: TypeId| {
        matches!(find_user_operator(binder, None, &op.symbol, &[arg.expr.ty(), common.into()], pos), Ok(None))
    };
    // An IN list is deparsed as an array, and there are no arrays of arrays.
    let Some(common) = common_type("IN", &types).ok().filter(|common| !common.nests() && is_built_in(*common)) else {
        let tests = items.into_iter().map(|item| make_operator(binder, &op.symbol, arg.clone(), item, pos));
        let tests = tests.collect::<Result<Vec<_>, _>>()?;
        return Ok(if negated { all_of(tests) } else { any_of(tests) });
    };
    let resolved = resolve_operator(binder, "=", Some(arg.ty()), common).map_err(|error| error.at(pos + 1))?;
    let arg = coerce_implicit(binder, arg, resolved.left.unwrap_or(resolved.right))?;
    let list = items.into_iter().map(|item| {
        let pos = item.pos;
        // In `oid::regclass IN ('t', 'u')`, literals are read as the common type although the operator compares
        // OIDs.
        let item = match item.ty() {
            TypeId::UNKNOWN => LocatedExpr { expr: coerce_implicit(binder, item, common)?, pos },
            _ => item,
        };
        coerce_implicit(binder, item, resolved.right)
    });
    let list = list.collect::<Result<Vec<_>, SqlError>>()?;
    check_collation_known(binder, "string comparison", std::iter::once(&arg).chain(&list))?;
    let mut list = Vec::from_iter(std::iter::once(arg).chain(list));
    let equal = compare_keys(binder, "=", &mut list)?.unwrap_or(resolved.operator.function);
    Ok(Expr::InList { arg: Box::new(list.remove(0)), list, equal, negated })
}

/// Binds `left op ANY|ALL (array or subquery)`.
pub(super) fn bind_quantified(binder: &mut Binder<'_>, quantified: &Quantified) -> Result<Expr, SqlError> {
    check_operator_schema(binder.catalog, &quantified.op)?;
    let array = match &quantified.right {
        QuantifiedRight::Query(query) => return bind_quantified_subquery(binder, quantified, query),
        QuantifiedRight::Array(array) => array,
    };
    with_operand(
        binder,
        |binder| bind_expr(binder, &quantified.left),
        |binder, left| bind_quantified_array(binder, quantified, left, array),
    )
}

fn bind_quantified_array(
    binder: &mut Binder<'_>,
    quantified: &Quantified,
    left: LocatedExpr,
    array: &ast::Expr,
) -> Result<Expr, SqlError> {
    let op = &quantified.op;
    let array = bind_expr(binder, array)?;
    let refuse = |message: &str| Err(error_at(SqlState::WRONG_OBJECT_TYPE, message, op.pos));
    let element = match array.ty() {
        TypeId::UNKNOWN => TypeId::UNKNOWN,
        ty => match ty.element() {
            Some(element) => element,
            None => return refuse("op ANY/ALL (array) requires array on right side"),
        },
    };
    if let Some(found) =
        find_user_operator(binder, op.schema.as_ref(), &op.symbol, &[left.expr.ty(), element.into()], op.pos)?
    {
        let declared = found.operator().map_or(element, |own| own.operands[1]);
        let element = if declared.array().is_some() && !declared.is_domain() { declared } else { element };
        let Some(array_type) = element.array() else {
            return refuse("op ANY/ALL (array) requires array on right side");
        };
        let array = Box::new(coerce_implicit(binder, array, array_type)?);
        let right = LocatedExpr { expr: Expr::Element(element.into()), pos: op.pos };
        let test = Box::new(call_operator(binder, found, vec![left, right], op.pos)?);
        if test.ty().id != TypeId::BOOL {
            return refuse("op ANY/ALL (array) requires operator to yield boolean");
        }
        return Ok(Expr::Quantified { array, test, all: quantified.all });
    }
    let resolved =
        resolve_operator(binder, &op.symbol, Some(left.ty()), element).map_err(|error| error.at(op.pos + 1))?;
    if resolved.result != TypeId::BOOL {
        return refuse("op ANY/ALL (array) requires operator to yield boolean");
    }
    let left = coerce_implicit(binder, left, resolved.left.unwrap_or(resolved.right))?;
    let Some(array_type) = resolved.right.array() else {
        let message = format!("could not find array type for data type {}", type_name(resolved.right));
        return Err(error_at(SqlState::UNDEFINED_OBJECT, message, op.pos));
    };
    let array = coerce_implicit(binder, array, array_type)?;
    if let Some(purpose) = operator_collation_use(&op.symbol) {
        check_collation_known(binder, purpose, [&left, &array])?;
    }
    let function = resolved.operator.function;
    binder.record_volatility(function.volatility);
    rewrite_extension_name(binder, resolved.operator.oid, &op.symbol, op.pos);
    let mut operands = [left, array];
    let on_keys = matches!(&*op.symbol, "=" | "<>")
        .then(|| compare_keys(binder, &op.symbol, &mut operands))
        .transpose()?
        .flatten();
    let ([left, array], function) = (operands, on_keys.unwrap_or(function));
    let element = on_keys.map_or(resolved.right, |_| TypeId::TEXT);
    let (element, ty) = (expr_collation(&array).note(Type::plain(element)), Type::plain(TypeId::BOOL));
    let args = vec![left, Expr::Element(element)];
    let test = localized_call(binder, function, &args, ty)?.unwrap_or(Expr::Call { function, args, ty });
    Ok(Expr::Quantified { array: Box::new(array), test: Box::new(test), all: quantified.all })
}

fn is_comparison(symbol: &str) -> bool {
    matches!(symbol, "=" | "<>" | "<" | "<=" | ">" | ">=")
}

fn is_operator_call(expr: &Expr) -> bool {
    let Expr::Call { function, .. } = expr else { return false };
    cairn_sql_types::operators::all().any(|operator| operator.function.oid == function.oid)
}

/// Checks that the schema of `OPERATOR(s.op)` has an operator with this symbol.
fn check_operator_schema(catalog: &cairn_sql_catalog::Catalog, op: &OperatorName) -> Result<(), SqlError> {
    let in_extension =
        |schema: &str| catalog.schema(schema).is_some_and(|schema| has_operator_in(catalog, &op.symbol, schema.oid));
    let is_in = |schema: &str| {
        schema == "pg_catalog"
            || in_extension(schema)
            || catalog
                .schema(schema)
                .is_some_and(|own| catalog.objects.named("operator", own.oid, &op.symbol).is_some())
    };
    match &op.schema {
        Some(schema) if parse_marker(&schema.text).is_some_and(|oid| catalog.objects.get(oid).is_some()) => Ok(()),
        Some(schema) if catalog.schema(&schema.text).is_none() => {
            let message = format!("schema \"{}\" does not exist", schema.text);
            Err(error_at(SqlState::INVALID_SCHEMA_NAME, message, op.pos))
        }
        Some(schema) if !is_in(&schema.text) => {
            let message = format!("operator does not exist: {}.{}", schema.text, op.symbol);
            Err(error_at(SqlState::UNDEFINED_FUNCTION, message, op.pos))
        }
        _ => Ok(()),
    }
}
