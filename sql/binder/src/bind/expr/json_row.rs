//! Rows as JSON objects, as in `row_to_json(t)`, `json_agg(t)` and `to_jsonb(ROW(1, 2))`. An anonymous row value has no
//! field names, so the binder builds the object while it still knows them.

use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, functions};

use super::call::bind_system_call;
use super::coerce::LocatedExpr;
use super::user_types::expand_attributes;
use super::{bind_expr, bind_value};
use crate::bind::from::nullable_rows::null_if_unmatched;
use crate::bind::query::target::expand_star;
use crate::bind::scope::{ScopeItem, find_item, find_unqualified};
use crate::bind::{Binder, error_at};
use crate::tree::Expr;
use cairn_sql_parser::ast::{self, Body, Call, ExprKind, Name, Query, TableRef, TableRefKind};

/// The names and values of a row's fields.
pub(crate) type Fields = Vec<(String, Expr)>;

/// Returns whether a function converts its arguments to JSON.
pub(super) fn writes_json(function: &str) -> bool {
    matches!(
        function,
        "row_to_json"
            | "to_json"
            | "to_jsonb"
            | "json_agg"
            | "jsonb_agg"
            | "json_object_agg"
            | "jsonb_object_agg"
            | "json_build_object"
            | "jsonb_build_object"
            | "json_build_array"
            | "jsonb_build_array"
            | "array_to_json"
    )
}

/// Binds an argument of a JSON function, converting a row to an object. Also returns whether it was a row.
pub(super) fn bind_json_argument(binder: &mut Binder<'_>, syntax: &ast::Expr) -> Result<(LocatedExpr, bool), SqlError> {
    let Some(fields) = named_fields(binder, syntax)? else {
        return match rewrite_nested_rows(binder, syntax)? {
            Some((objects, is_row)) => Ok((bind_expr(binder, &objects)?, is_row)),
            None => {
                let value = bind_expr(binder, syntax)?;
                function_row_as_object(binder, value)
            }
        };
    };
    let object = json_object(fields)?;
    let expr = match &syntax.kind {
        ExprKind::Star(parts) | ExprKind::Column(parts) => null_if_unmatched(binder, parts, object, syntax.pos)?,
        _ => object,
    };
    Ok((LocatedExpr { expr, pos: syntax.pos }, true))
}

/// Converts the `record` of a function with output parameters to an object. Also returns whether it was such a record.
fn function_row_as_object(binder: &Binder<'_>, arg: LocatedExpr) -> Result<(LocatedExpr, bool), SqlError> {
    let row = Expr::Operand(arg.expr.ty());
    let is_convertible = arg.ty() == TypeId::RECORD && binder.folding && !arg.expr.returns_set();
    let columns = if is_convertible { expand_attributes(binder, &row)? } else { None };
    let Some(columns) = columns else { return Ok((arg, false)) };
    let object = json_object(columns.into_iter().map(|(name, field, _)| (name.to_string(), field)).collect())?;
    let ty = object.ty();
    let text = Expr::ViaText(Box::new(row), Type::plain(TypeId::TEXT));
    let branches = vec![(Expr::IsNull { arg: Box::new(text), negated: false }, Expr::Const(Datum::Null, ty))];
    let body = Box::new(Expr::Case { branches, otherwise: Box::new(object), ty });
    Ok((LocatedExpr { expr: Expr::Once { value: Box::new(arg.expr), body, ty }, pos: arg.pos }, true))
}

/// Converts rows inside an array or a subquery to objects, at the point where their field names are known. Also
/// returns whether the result represents a row.
///
/// ```text
/// array_agg(row)                              array_agg(row_to_json(row))
/// (SELECT x FROM (SELECT a, b) x)             (SELECT row_to_json(x) FROM (SELECT a, b) x)
/// ```
fn rewrite_nested_rows(binder: &mut Binder<'_>, syntax: &ast::Expr) -> Result<Option<(ast::Expr, bool)>, SqlError> {
    let (kind, is_row) = match &syntax.kind {
        ExprKind::Call(call) if call.name.last() == "array_agg" && !call.distinct => {
            let [row] = call.args.as_slice() else { return Ok(None) };
            let is_row = match &row.value.kind {
                ExprKind::Row { .. } => true,
                ExprKind::Star(parts) => !parts.is_empty(),
                ExprKind::Column(parts) => names_from_item(binder, parts, &row.value)?,
                _ => false,
            };
            if !is_row {
                return Ok(None);
            }
            let mut gathered = call.clone();
            gathered.args[0].value = wrap_in_row_to_json(&row.value);
            (ExprKind::Call(gathered), false)
        }
        ExprKind::Scalar(query) => match query_returning_objects(query) {
            Some(query) => (ExprKind::Scalar(Box::new(query)), true),
            None => return Ok(None),
        },
        ExprKind::ArrayQuery(query) => match query_returning_objects(query) {
            Some(query) => (ExprKind::ArrayQuery(Box::new(query)), false),
            None => return Ok(None),
        },
        _ => return Ok(None),
    };
    Ok(Some((ast::Expr { kind, ..syntax.clone() }, is_row)))
}

/// Returns the fields of a ROW constructor or a whole-row reference, and `None` for other expressions.
pub(super) fn named_fields(binder: &mut Binder<'_>, syntax: &ast::Expr) -> Result<Option<Fields>, SqlError> {
    Ok(match &syntax.kind {
        ExprKind::Row { items, .. } => Some(row_fields(binder, items)?),
        // The value of a record variable carries its field names.
        ExprKind::Star(parts) if binder.variables.is_some_and(|variables| variables.fields(parts).is_some()) => None,
        ExprKind::Star(parts) if find_item(binder, parts, syntax.pos).is_ok_and(|(_, item)| !item.scalar_function) => {
            Some(item_fields(binder, parts, syntax)?)
        }
        ExprKind::Column(parts) if names_from_item(binder, parts, syntax)? => Some(item_fields(binder, parts, syntax)?),
        _ => None,
    })
}

/// Binds `row_to_json(row)`. Raises 42883 for an argument that is not a row.
pub(super) fn bind_row_to_json(binder: &mut Binder<'_>, args: &[ast::Expr], pos: u32) -> Result<Expr, SqlError> {
    let mut types = Vec::with_capacity(args.len());
    for (index, arg) in args.iter().enumerate() {
        let (placed, is_row) = bind_json_argument(binder, arg)?;
        match (is_row, index, args.len()) {
            (true, 0, 1) => return Ok(placed.expr),
            (true, ..) => return Err(SqlError::unsupported("row_to_json() with pretty-printing").at(pos + 1)),
            // A value of a composite type carries its field names.
            (false, 0, 1)
                if placed.ty().is_record() && (placed.ty().is_user_defined() || binder.variables.is_some()) =>
            {
                return bind_system_call(binder, "to_json", &[arg], pos);
            }
            _ => types.push(placed.ty()),
        }
    }
    let signature = cairn_sql_types::resolve::call_signature("row_to_json", &types);
    Err(error_at(SqlState::UNDEFINED_FUNCTION, format!("function {signature} does not exist"), pos)
        .hint("No function matches the given name and argument types. You might need to add explicit type casts."))
}

/// Returns whether a name refers to the row of a FROM item rather than to a column.
fn names_from_item(binder: &Binder<'_>, parts: &[Name], syntax: &ast::Expr) -> Result<bool, SqlError> {
    let [name] = parts else { return Ok(false) };
    if find_unqualified(binder, &name.text, syntax.pos)?.is_some() {
        return Ok(false);
    }
    let named = |item: &&ScopeItem| item.qualified && item.name.as_deref() == Some(&*name.text);
    let found = binder.levels.iter().rev().find_map(|level| level.items.iter().find(named));
    Ok(found.is_some_and(|item| !item.scalar_function))
}

fn item_fields(binder: &mut Binder<'_>, parts: &[Name], syntax: &ast::Expr) -> Result<Fields, SqlError> {
    // A table's row uses the attribute names of its row type, regardless of column aliases.
    let table = find_item(binder, parts, syntax.pos)?.1.table.and_then(|oid| binder.catalog.table(oid)).cloned();
    let own = |source: Option<(Oid, i16)>| Some(&table.as_ref()?.columns.get(source?.1 as usize - 1)?.name);
    let columns = expand_star(binder, parts, syntax.pos)?;
    let named = |(name, expr, source)| (own(source).unwrap_or(&name).to_string(), expr);
    Ok(columns.into_iter().map(named).collect())
}

/// Returns the fields of `ROW(...)`, which are named `f1`, `f2` and so on.
fn row_fields(binder: &mut Binder<'_>, items: &[ast::Expr]) -> Result<Fields, SqlError> {
    let mut fields = Fields::with_capacity(items.len());
    for item in items {
        let values = match &item.kind {
            ExprKind::Star(parts) if !parts.is_empty() => {
                expand_star(binder, parts, item.pos)?.into_iter().map(|(_, expr, _)| expr).collect()
            }
            _ => vec![bind_value(binder, item)?],
        };
        for value in values {
            fields.push((format!("f{}", fields.len() + 1), value));
        }
    }
    Ok(fields)
}

/// Builds the syntax `row_to_json(row)`.
fn wrap_in_row_to_json(row: &ast::Expr) -> ast::Expr {
    let call = Call::plain("row_to_json", [row.clone()], row.pos);
    ast::Expr { kind: ExprKind::Call(Box::new(call)), ..row.clone() }
}

/// If a query returns only the whole row of a subquery in its FROM, returns it with that row converted to an object.
fn query_returning_objects(query: &Query) -> Option<Query> {
    let Body::Select(select) = &query.body else { return None };
    let [target] = select.targets.as_slice() else { return None };
    let (ExprKind::Column(parts) | ExprKind::Star(parts)) = &target.expr.kind else { return None };
    let [name] = parts.as_slice() else { return None };
    if !select.from.iter().any(|item| is_subquery_named(item, &name.text)) {
        return None;
    }
    let mut select = select.clone();
    select.targets[0].expr = wrap_in_row_to_json(&target.expr);
    Some(Query { body: Body::Select(select), ..query.clone() })
}

fn is_subquery_named(item: &TableRef, name: &str) -> bool {
    match &item.kind {
        TableRefKind::Join(join) => is_subquery_named(&join.left, name) || is_subquery_named(&join.right, name),
        TableRefKind::Query(query) => {
            // A column of the same name takes precedence over the alias.
            let hidden = match &query.body {
                Body::Select(select) => select.targets.iter().any(|target| match (&target.alias, &target.expr.kind) {
                    (Some(alias), _) => *alias.text == *name,
                    (None, ExprKind::Column(parts)) => parts.last().is_some_and(|column| *column.text == *name),
                    _ => false,
                }),
                _ => false,
            };
            !hidden && item.alias.as_ref().is_some_and(|alias| *alias.name.text == *name)
        }
        _ => false,
    }
}

fn json_object(fields: Fields) -> Result<Expr, SqlError> {
    let function = functions::by_name("cairn_row_to_json")
        .first()
        .ok_or_else(|| SqlError::internal("could not find function cairn_row_to_json"))?;
    let name = |name: String| Expr::Const(Datum::text(name), Type::plain(TypeId::TEXT));
    let args = fields.into_iter().flat_map(|(field, value)| [name(field), value]).collect();
    Ok(Expr::Call { function, args, ty: Type::plain(TypeId::JSON) })
}
