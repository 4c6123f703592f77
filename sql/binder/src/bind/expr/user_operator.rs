//! User-defined operators, casts and range constructors in expressions.
//!
//! Each becomes a call of its function. Stored SQL names an operator by its OID, so that one created later cannot
//! change the meaning of an index or a view.

use cairn_sql_catalog::object::{Object, has_own_precedence, marker, parse_marker};
use cairn_sql_catalog::schema::Oid;
use cairn_sql_parser::ast::{Call, Name};
use cairn_sql_parser::grammar::operator_span;
use cairn_sql_parser::lexer::token::{Pos, TokenKind};
use cairn_sql_types::functions::RANGE_CONSTRUCTOR;
use cairn_sql_types::kernel::{Body, CastContext, Function, Volatility};
use cairn_sql_types::resolve::{apply_casts, coercion, select_with_casts, substitute};
use cairn_sql_types::user::marked;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, extension, functions, operators};

use super::bind_expr;
use super::call::{finish_call, reject_aggregate_syntax};
use super::coerce::{LocatedExpr, coerce_explicit, coerce_implicit, try_coerce};
use super::fold::{call_or_constant, length_or_constant};
use crate::bind::access::check_schema;
use crate::bind::namespace::find_schema;
use crate::bind::routine::resolve::call_routine;
use crate::bind::routine::{find_routines, is_builtin_name};
use crate::bind::stored_text::{distinct_insertion, token_end, tokens_from};
use crate::bind::types::{base_type, find_user_type};
use crate::bind::{Binder, error_at, type_name};
use crate::tree::Expr;

/// `(call, operator OID, operand count)`: tells the deparser that a call was written as a user-defined operator.
pub(crate) static OPERATOR_CALL: Function = Function {
    oid: 0,
    name: "operator_call",
    args: &[TypeId::ANY, TypeId::OID, TypeId::INT4],
    optional: 0,
    variadic: false,
    result: TypeId::ANY,
    strict: true,
    volatility: Volatility::Immutable,
    body: Body::Scalar(|_, args| Ok(args[0].clone())),
};

/// Formats an operator with its operand types, such as `integer + text`.
pub(crate) fn signature(symbol: &str, types: &[TypeId]) -> String {
    let mut words: Vec<String> = types.iter().map(|ty| type_name(*ty)).collect();
    words.insert(types.len().saturating_sub(1), symbol.to_owned());
    words.join(" ")
}

/// Returns the source and the target of the user-defined implicit casts from these types.
pub(crate) fn implicit_casts(binder: &Binder<'_>, actual: &[TypeId]) -> Vec<(TypeId, TypeId)> {
    let casts = binder.catalog.objects.casts().filter(|(_, cast)| cast.context == 'i');
    let with_arrays =
        casts.flat_map(|(_, own)| [Some((own.source, own.target)), own.source.array().zip(own.target.array())]);
    with_arrays.flatten().filter(|(source, _)| actual.contains(source)).collect()
}

/// Returns the argument types after the user-defined casts that the best built-in signature needs.
pub(super) fn types_after_casts(
    binder: &Binder<'_>,
    actual: &[TypeId],
    signatures: impl FnOnce() -> Vec<Vec<TypeId>>,
) -> Option<Vec<TypeId>> {
    let casts = Some(implicit_casts(binder, actual)).filter(|casts| !casts.is_empty())?;
    let signatures = signatures();
    if binder.is_stored_text() && select_with_casts("", actual, signatures.clone(), &[]).is_ok() {
        return None;
    }
    let chosen = select_with_casts("", actual, signatures.clone(), &casts).ok()?;
    Some(apply_casts(actual, &signatures[chosen], &casts))
}

/// Returns the operand types of the built-in and installed operators with this symbol and number of operands.
pub(super) fn builtin_operands(binder: &Binder<'_>, symbol: &str, count: usize) -> Vec<Vec<TypeId>> {
    operands_among(binder, symbol, count, |_| true)
}

/// Like [`builtin_operands`], for the extensions that `is_wanted` selects. `None` stands for the built-in operators.
fn operands_among(
    binder: &Binder<'_>,
    symbol: &str,
    count: usize,
    is_wanted: impl Fn(Option<&str>) -> bool,
) -> Vec<Vec<TypeId>> {
    let is_available = |extension: Option<&str>| binder.catalog.has_extension(extension) && is_wanted(extension);
    let installed = operators::by_name(symbol).iter().filter(|own| is_available(extension::of_number(own.oid)));
    installed
        .map(|own| Vec::from_iter(own.left.into_iter().chain([own.right])))
        .filter(|types| types.len() == count)
        .collect()
}

/// Resolves an operator if the best candidate is user-defined.
pub(super) fn find_user_operator<'a>(
    binder: &Binder<'a>,
    schema: Option<&Name>,
    symbol: &str,
    given: &[Type],
    pos: Pos,
) -> Result<Option<&'a Object>, SqlError> {
    let catalog = binder.catalog;
    let named = || {
        catalog
            .objects
            .operators()
            .filter(|(own, operator)| own.name == symbol && operator.operands.len() == given.len())
    };
    if catalog.objects.is_empty() || named().next().is_none() {
        return Ok(None);
    }
    let path = match schema {
        Some(schema) if let Some(oid) = parse_marker(&schema.text) => {
            return Ok(named().map(|(own, _)| own).find(|own| own.oid == oid));
        }
        _ if binder.is_stored_text() => return Ok(None),
        Some(schema) => {
            let found = find_schema(binder, &schema.text);
            found.map(|oid| check_schema(binder, oid, cairn_sql_catalog::acl::Privileges::USAGE)).transpose()?;
            found.into_iter().collect()
        }
        None => binder.search_path(),
    };
    let mut candidates: Vec<(Vec<TypeId>, Option<&'a Object>)> = Vec::new();
    for schema in &path {
        // An extension's operators compete in its schema, or another role could capture OPERATOR(public.=).
        let is_here = |own: Option<&str>| {
            *schema == Oid::PG_CATALOG || own.is_some() && catalog.extension_schema(own) == Some(*schema)
        };
        let built_in = operands_among(binder, symbol, given.len(), is_here);
        let defined = named()
            .filter(|(own, _)| own.schema == *schema)
            .map(|(own, operator)| (operator.operands.clone(), Some(own)));
        for candidate in built_in.into_iter().map(|types| (types, None)).chain(defined) {
            if candidates.iter().all(|(types, _)| *types != candidate.0) {
                candidates.push(candidate);
            }
        }
    }
    let actual: Vec<TypeId> = given.iter().map(|ty| ty.id).collect();
    let declared: Vec<TypeId> = given.iter().map(|ty| ty.said.domain.unwrap_or(ty.id)).collect();
    for types in [&declared, &actual] {
        let exact = match types[..] {
            [TypeId::UNKNOWN, known] | [known, TypeId::UNKNOWN] => vec![known; 2],
            _ => types.clone(),
        };
        if let Some((_, found)) = candidates.iter().find(|(own, _)| *own == exact) {
            return Ok(*found);
        }
    }
    let comparable = |(ty, actual): (&TypeId, &TypeId)| match *actual == TypeId::RECORD && ty.is_record() {
        true => TypeId::RECORD,
        false => base_type(binder, Type::plain(*ty)).map_or(*ty, |(base, _)| base.id),
    };
    let signatures: Vec<Vec<TypeId>> =
        candidates.iter().map(|(types, _)| types.iter().zip(&actual).map(comparable).collect()).collect();
    // An operator on a domain yields to the one on its base type.
    let is_hidden =
        |at: &usize| signatures[*at] != candidates[*at].0 && candidates.iter().any(|(own, _)| *own == signatures[*at]);
    let visible: Vec<usize> = (0..candidates.len()).filter(|at| !is_hidden(at)).collect();
    let remaining = visible.iter().map(|at| signatures[*at].clone()).collect();
    match select_with_casts("", &actual, remaining, &implicit_casts(binder, &actual)) {
        Ok(at) => Ok(candidates[visible[at]].1),
        Err(error) if error.state() == SqlState::AMBIGUOUS_FUNCTION => {
            Err(error_at(error.state(), format!("operator is not unique: {}", signature(symbol, &declared)), pos)
                .hint("Could not choose a best candidate operator. You might need to add explicit type casts."))
        }
        Err(_)
            if path
                .iter()
                .any(|own| *own == Oid::PG_CATALOG || super::extensions::has_operator_in(catalog, symbol, *own)) =>
        {
            Ok(None)
        }
        Err(_) => Err(error_at(
            SqlState::UNDEFINED_FUNCTION,
            format!("operator does not exist: {}", signature(symbol, &declared)),
            pos,
        )),
    }
}

/// Builds the call of a user-defined operator's function.
pub(super) fn call_operator(
    binder: &mut Binder<'_>,
    operator: &Object,
    args: Vec<LocatedExpr>,
    pos: Pos,
) -> Result<Expr, SqlError> {
    if binder.view_edits.is_some() {
        rewrite_operator(binder, operator, pos).ok_or_else(|| {
            SqlError::unsupported(format!(
                "an implied use of user-defined operator {} in a stored query",
                operator.name
            ))
            .hint("Write the operator explicitly.")
            .at(pos + 1)
        })?;
    }
    let count = Expr::Const(Datum::Int4(args.len() as i32), TypeId::INT4.into());
    let call = call_function(binder, operator.operator().map_or(Oid(0), |own| own.function), args, pos)?;
    if binder.folding {
        return Ok(call);
    }
    let oid = Expr::Const(Datum::Oid(operator.oid.0), TypeId::OID.into());
    Ok(Expr::Call { function: &OPERATOR_CALL, ty: call.ty(), args: vec![call, oid, count] })
}

/// In the text of a view, replaces an operator with its stored form. Returns `None` if it is not written at `pos`.
fn rewrite_operator(binder: &mut Binder<'_>, operator: &Object, pos: Pos) -> Option<()> {
    let (source, stored) = (binder.source.clone(), operator.stored_operator(binder.catalog));
    let mut tokens = tokens_from(&source, pos);
    let first = tokens.next()?;
    match &first.kind {
        TokenKind::Word(word) if &**word == "operator" => {
            binder.edit(pos, tokens.find(|token| token.kind == TokenKind::Punct(')'))?.end, stored)
        }
        TokenKind::Operator(symbol) if **symbol != *operator.name => return None,
        TokenKind::Operator(symbol) if !has_own_precedence(symbol) => binder.edit(pos, first.end, stored),
        TokenKind::Operator(_) => {
            let (start, end) = operator_span(&source, pos)?;
            let is_quantified =
                matches!(&tokens.next()?.kind, TokenKind::Word(word) if matches!(&**word, "any" | "some" | "all"));
            let (open, before) = if start == pos { ("(", "") } else { ("((", ") ") };
            let (after, close) = if is_quantified { ("", ")") } else { (" (", "))") };
            binder.edit(start, start, distinct_insertion(pos, open));
            binder.edit(pos, first.end, format!("{before}{stored}{after}"));
            binder.edit(end, end, distinct_insertion(pos, close));
        }
        _ => return None,
    }
    Some(())
}

fn call_function(binder: &mut Binder<'_>, oid: Oid, args: Vec<LocatedExpr>, pos: Pos) -> Result<Expr, SqlError> {
    binder.stack.check()?;
    binder.flags.has_user_operators = true;
    if let Some(routine) = binder.catalog.routine(oid).cloned() {
        return call_routine(binder, routine, args);
    }
    let function = functions::by_oid(oid.0)
        .ok_or_else(|| SqlError::internal(format!("cache lookup failed for function {}", oid.0)))?;
    let (wanted, result) =
        substitute(&Vec::from_iter(args.iter().map(LocatedExpr::ty)), function.args, function.result)?;
    let args =
        args.into_iter().zip(wanted).map(|(arg, ty)| coerce_implicit(binder, arg, ty)).collect::<Result<_, _>>()?;
    finish_call(binder, function, args, result.into(), pos)
}

/// Applies the user-defined cast of a value or of its elements. Returns `None` if `context` allows none.
pub(super) fn apply_user_cast(
    binder: &mut Binder<'_>,
    arg: &LocatedExpr,
    to: Type,
    context: CastContext,
) -> Result<Option<Expr>, SqlError> {
    let (catalog, from, pos) = (binder.catalog, arg.ty(), arg.pos);
    let Some((oid, cast)) = catalog.objects.cast(from, to.id) else {
        let Some((source, target)) = from.element().zip(to.id.element()) else { return Ok(None) };
        let element = LocatedExpr { expr: Expr::Element(source.into()), pos };
        let Some(element) = apply_user_cast(binder, &element, Type::new(target, to.modifier), context)? else {
            return Ok(None);
        };
        if !binder.folding {
            return Err(SqlError::unsupported("a user-defined cast of array elements in a stored expression"));
        }
        return Ok(Some(Expr::ArrayCast { arg: Box::new(arg.expr.clone()), element: Box::new(element), ty: to }));
    };
    let is_explicit = context == CastContext::Explicit;
    let is_allowed = is_explicit || cast.context == 'i' || cast.context == 'a' && context == CastContext::Assignment;
    // A stored query marks the casts that it was defined with. Its other conversions stay built in.
    let is_marked = binder.source.contains(&marker(oid));
    if !is_allowed || binder.is_stored_text() && !is_marked && coercion(from, to.id, context).is_some() {
        return Ok(None);
    }
    if !is_marked {
        binder.edit(pos, pos, distinct_insertion(pos, &format!("/*{}*/", marker(oid))));
    }
    binder.flags.has_user_operators = true;
    let mut args = vec![arg.clone()];
    if cast.method != 'f' {
        binder.check_input_calls(to.id)?;
        // Two conversions can be deparsed for a shard, which lacks the cast.
        let via_text = |value: Expr, ty: TypeId| {
            if value.ty().id == ty { value } else { Expr::ViaText(Box::new(value), ty.into()) }
        };
        let value = via_text(via_text(arg.expr.clone(), TypeId::TEXT), to.id);
        return Ok(Some(if to.modifier < 0 { value } else { length_or_constant(binder, value, to, is_explicit) }));
    }
    let count = catalog.routine(cast.function).map(|own| own.inputs().count());
    let extra = [(Datum::Int4(to.modifier), TypeId::INT4), (Datum::Bool(is_explicit), TypeId::BOOL)];
    args.extend(extra.map(|(value, ty)| LocatedExpr { expr: Expr::Const(value, ty.into()), pos }));
    args.truncate(count.or_else(|| Some(functions::by_oid(cast.function.0)?.args.len())).unwrap_or(1));
    let expr = call_function(binder, cast.function, args, pos)?;
    try_coerce(binder, LocatedExpr { expr, pos }, to, context)
}

/// Binds a call of the name of a user-defined range or multirange type. Returns `None` for any other call.
pub(super) fn bind_range_constructor(binder: &mut Binder<'_>, call: &Call, pos: Pos) -> Result<Option<Expr>, SqlError> {
    let name = call.name.last();
    if binder.catalog.user_types().next().is_none() || call.name.parts.len() == 1 && is_builtin_name(name) {
        return Ok(None);
    }
    let Some((ty, subtype)) =
        find_user_type(binder, &call.name).ok().flatten().and_then(|ty| Some((ty, ty.subtype()?)))
    else {
        return Ok(None);
    };
    let is_overloaded = find_routines(binder, &call.name).iter().any(|own| own.inputs().count() == call.args.len());
    if is_overloaded || call.over.is_some() || call.args.iter().any(|arg| arg.name.is_some()) {
        return Ok(None);
    }
    reject_aggregate_syntax(call, name, pos)?;
    let mut given = call.args.iter().map(|arg| bind_expr(binder, &arg.value)).collect::<Result<Vec<_>, _>>()?;
    let end = call.name.parts.last().map_or(pos, |last| token_end(&binder.source, last.pos));
    binder.edit(call.name.pos(), end, marked(ty));
    let actual: Vec<TypeId> = given.iter().map(LocatedExpr::ty).collect();
    if actual == [TypeId::UNKNOWN] || actual == [ty] {
        return coerce_explicit(binder, given.swap_remove(0), ty.into(), pos).map(Some);
    }
    let array = ty.range().and_then(TypeId::array);
    let mut signatures = match ty.range() {
        Some(_) if call.variadic => vec![Vec::from_iter(array)],
        Some(range) => vec![vec![range; actual.len()]],
        None => vec![vec![subtype; 2], vec![subtype, subtype, TypeId::TEXT]],
    };
    signatures.retain(|types| types.len() == actual.len());
    let chosen = select_with_casts(name, &actual, signatures.clone(), &implicit_casts(binder, &actual))
        .map_err(|error| error.at(pos + 1))?;
    let coerced = given.into_iter().zip(&signatures[chosen]).map(|(arg, ty)| coerce_implicit(binder, arg, *ty));
    let mut args = coerced.collect::<Result<Vec<_>, _>>()?;
    if let Some(array) = array.filter(|_| args.len() > 1) {
        args = vec![Expr::Array { elements: args, ty: array.into(), nested: false }];
    }
    args.insert(0, Expr::Const(Datum::Null, ty.into()));
    Ok(Some(call_or_constant(binder, &RANGE_CONSTRUCTOR, args, ty.into())))
}
