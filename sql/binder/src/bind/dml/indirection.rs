//! Assignment to subscripts and fields: `SET a[2] = 7`, `SET j['k']['l'] = '1'`, `SET address.city = 'x'`, `INSERT INTO
//! t (a[1])`. PostgreSQL's counterpart is `transformAssignmentIndirection`.
//!
//! The column is assigned its old value with one part replaced. Several assignments to one column nest into a single
//! expression.

use cairn_sql_catalog::schema::Table;
use cairn_sql_types::functions::{array, json};
use cairn_sql_types::kernel::{CastContext, Function};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::table_column;
use crate::bind::expr::bind_expr;
use crate::bind::expr::coerce::{LocatedExpr, coerce_for_assignment, try_coerce};
use crate::bind::expr::subscript::{bind_array_subscripts, bind_jsonb_path};
use crate::bind::expr::user_types::{add_domain_check, attribute_type, expand_attributes};
use crate::bind::types::get_user_type;
use crate::bind::{Binder, Clause, error_at, type_name};
use crate::tree::{Expr, OutputColumn, Query, Subquery, Subscript as TreeSubscript, Target};
use cairn_sql_parser::ast::{self, ExprKind, Name, Part, Subscript, TargetColumn};
use cairn_sql_parser::stack::too_deep;

/// The maximum number of nodes in one column's expression. Each assignment contains the earlier ones.
const NODES_MAX: usize = 20_000;

/// The maximum number of assignments to parts of one column in a statement.
const PARTS_MAX: usize = 1000;

/// The values assigned to a row's columns so far.
#[derive(Default)]
pub(crate) struct Assignments {
    pub(crate) values: Vec<(usize, Expr)>,
    /// The columns that are assigned in parts, with the number of assignments to each.
    parts: Vec<(usize, usize)>,
}

impl Assignments {
    /// Assigns a whole column. Returns `false` if it was already assigned.
    pub(crate) fn whole(&mut self, column: usize, value: Expr) -> bool {
        let new = self.values.iter().all(|(own, _)| *own != column);
        self.values.push((column, value));
        new
    }
}

/// Assigns a part of a column. `before` supplies the column's old value.
pub(super) fn assign_part(
    binder: &mut Binder<'_>,
    table: &Table,
    target: &TargetColumn,
    value: LocatedExpr,
    before: impl FnOnce(&mut Binder<'_>, usize) -> Result<Expr, SqlError>,
    assigned: &mut Assignments,
) -> Result<(), SqlError> {
    let index = table_column(table, &target.name)?;
    let known = assigned.values.iter().position(|(own, _)| *own == index);
    let before = match (known, assigned.parts.iter_mut().find(|(own, _)| *own == index)) {
        (Some(known), Some((_, count))) => {
            *count += 1;
            if *count > PARTS_MAX {
                return Err(too_deep());
            }
            std::mem::replace(&mut assigned.values[known].1, Expr::Const(Datum::Null, Type::plain(TypeId::UNKNOWN)))
        }
        (Some(_), None) => return Err(assigned_twice(table, index)),
        (None, _) => {
            assigned.parts.push((index, 1));
            before(binder, index)?
        }
    };
    let after = replace_part(binder, before, &target.name, &target.parts, value)?;
    let mut nodes = 0;
    after.any(|_| {
        nodes += 1;
        false
    });
    if nodes > NODES_MAX {
        return Err(too_deep());
    }
    match known {
        Some(known) => assigned.values[known].1 = after,
        None => assigned.values.push((index, after)),
    }
    Ok(())
}

/// Binds the value of an assignment. DEFAULT is rejected, because the caller handles it for whole columns.
pub(super) fn bind_assigned_value(
    binder: &mut Binder<'_>,
    target: &TargetColumn,
    value: &ast::Expr,
    clause: Clause,
) -> Result<LocatedExpr, SqlError> {
    if matches!(value.kind, ExprKind::Default) {
        let what = match target.parts.first() {
            Some(Part::Subscript(_)) => "cannot set an array element to DEFAULT",
            _ => "cannot set a subfield to DEFAULT",
        };
        return Err(error_at(SqlState::FEATURE_NOT_SUPPORTED, what, target.name.pos));
    }
    binder.in_clause(clause, |binder| bind_expr(binder, value))
}

/// Returns a column of the row being updated.
pub(super) fn old_value(binder: &mut Binder<'_>, table: &Table, index: usize) -> Result<Expr, SqlError> {
    let name = &table.columns[index].name;
    let found = binder.level().items.first().and_then(|item| item.columns.iter().find(|own| own.name == *name));
    found.map(|column| column.expr.clone()).ok_or_else(|| SqlError::internal("updated column is not in scope"))
}

/// Returns `whole` with one part replaced. `name` is the column or field that `whole` belongs to.
pub(crate) fn replace_part(
    binder: &mut Binder<'_>,
    whole: Expr,
    name: &Name,
    parts: &[Part],
    value: LocatedExpr,
) -> Result<Expr, SqlError> {
    match parts {
        [Part::Field(field), rest @ ..] => replace_field(binder, whole, name, field, rest, value),
        _ => {
            let is_subscript = |part: &&Part| matches!(part, Part::Subscript(_));
            let (subscripts, rest) = parts.split_at(parts.iter().take_while(is_subscript).count());
            let subscripts: Vec<&Subscript> = subscripts
                .iter()
                .filter_map(|part| match part {
                    Part::Subscript(subscript) => Some(subscript),
                    Part::Field(_) => None,
                })
                .collect();
            match whole.ty().id {
                TypeId::JSONB => replace_jsonb_path(binder, whole, name, &subscripts, rest, value),
                _ => replace_element(binder, whole, name, &subscripts, rest, value),
            }
        }
    }
}

/// Returns the row with one field replaced. If the row is NULL, its other fields become NULL.
fn replace_field(
    binder: &mut Binder<'_>,
    row: Expr,
    name: &Name,
    field: &Name,
    rest: &[Part],
    value: LocatedExpr,
) -> Result<Expr, SqlError> {
    let ty = row.ty();
    let refuse = |state: SqlState, why: &str| {
        let message = format!(
            "cannot assign to field \"{}\" of column \"{}\" because {why} {}",
            field.text,
            name.text,
            type_name(ty.id)
        );
        Err(error_at(state, message, name.pos))
    };
    if !ty.id.is_user_defined() || !ty.id.is_record() {
        let message = format!(
            "cannot assign to field \"{}\" of column \"{}\" because its type {} is not a composite type",
            field.text,
            name.text,
            type_name(ty.id)
        );
        return Err(error_at(SqlState::DATATYPE_MISMATCH, message, name.pos));
    }
    let found = get_user_type(binder, ty.id)?;
    let attributes = found.attributes().unwrap_or_default();
    let Some(place) = attributes.iter().position(|attribute| *attribute.name == *field.text) else {
        return refuse(SqlState::UNDEFINED_COLUMN, "there is no such column in data type");
    };
    crate::bind::references::record_field(binder, field, ty.id);
    let mut values = match row {
        Expr::Row(values, _) => values,
        row => expand_attributes(binder, &row)?.into_iter().flatten().map(|(_, value, _)| value).collect(),
    };
    values[place] = match rest {
        [] => coerce_to_part(binder, value, attribute_type(&attributes[place]), name, |to, from| {
            format!("subfield \"{}\" is of type {to} but expression is of type {from}", field.text)
        })?,
        rest => {
            let inner = std::mem::replace(&mut values[place], Expr::Const(Datum::Null, ty));
            let inner = replace_part(binder, inner, &Name { text: field.text.clone(), pos: name.pos }, rest, value)?;
            match attributes[place].domain {
                Some(domain) => add_domain_check(binder, inner, domain),
                None => inner,
            }
        }
    };
    Ok(Expr::Row(values, ty))
}

/// Returns the `jsonb` value with the member at a path replaced.
fn replace_jsonb_path(
    binder: &mut Binder<'_>,
    whole: Expr,
    name: &Name,
    subscripts: &[&Subscript],
    rest: &[Part],
    value: LocatedExpr,
) -> Result<Expr, SqlError> {
    let ty = Type::plain(TypeId::JSONB);
    let (path, array) = bind_jsonb_path(binder, subscripts.iter().copied(), name.pos)?;
    if !rest.is_empty() {
        // A `jsonb` value has no fields, so this call raises the appropriate error.
        return replace_part(binder, Expr::Const(Datum::Null, ty), name, rest, value);
    }
    let value = coerce_to_part(binder, value, ty, name, subscript_mismatch(name))?;
    let array = Expr::Const(Datum::Bool(array), Type::plain(TypeId::BOOL));
    Ok(make_call(&json::SET_PART, vec![whole, path, value, array], ty))
}

/// Returns the array with an element or a slice replaced.
fn replace_element(
    binder: &mut Binder<'_>,
    whole: Expr,
    name: &Name,
    subscripts: &[&Subscript],
    rest: &[Part],
    value: LocatedExpr,
) -> Result<Expr, SqlError> {
    let ty = whole.ty();
    let Some(element) = ty.id.element() else {
        let shown = type_name(ty.id);
        if matches!(ty.id, TypeId::POINT | TypeId::LINE | TypeId::LSEG | TypeId::BOX) {
            return Err(SqlError::unsupported(format!("assignment to a part of a {shown}")).at(name.pos + 1));
        }
        let message = format!("cannot subscript type {shown} because it does not support subscripting");
        return Err(error_at(SqlState::DATATYPE_MISMATCH, message, name.pos));
    };
    if matches!(ty.id, TypeId::INT2VECTOR | TypeId::OIDVECTOR) {
        let what = format!("assignment to a part of an {}", type_name(ty.id));
        return Err(SqlError::unsupported(what).at(name.pos + 1));
    }
    let element = Type::new(element, ty.modifier);
    let bound = bind_array_subscripts(binder, subscripts.iter().copied())?;
    let slices = bound.iter().any(|subscript| matches!(subscript, TreeSubscript::Slice(..)));
    if slices {
        if !rest.is_empty() {
            let array = Expr::Const(Datum::Null, ty);
            return replace_part(binder, array, name, rest, value);
        }
        let value = coerce_to_part(binder, value, ty, name, subscript_mismatch(name))?;
        return slice_set(whole, bound, value, ty);
    }
    let indexes: Vec<Expr> = bound
        .into_iter()
        .filter_map(|subscript| match subscript {
            TreeSubscript::Index(index) => Some(index),
            TreeSubscript::Slice(..) => None,
        })
        .collect();
    if rest.is_empty() {
        let value = coerce_to_part(binder, value, element, name, subscript_mismatch(name))?;
        return Ok(make_call(&array::SET_ELEMENT, vec![whole, int4_array(indexes)?, value], ty));
    }
    // Merge assignments to fields of the same element.
    let at = int4_array(indexes.clone())?;
    let (whole, inner) = match whole {
        Expr::Call { function, mut args, .. }
            if std::ptr::eq(function, &raw const array::SET_ELEMENT) && args[1].is_same(&at) =>
        {
            let inner = args.pop().ok_or_else(|| SqlError::internal("element assignment has too few arguments"))?;
            (args.swap_remove(0), inner)
        }
        whole => {
            let subscripts = indexes.into_iter().map(TreeSubscript::Index).collect();
            let inner = Expr::Subscript { array: Box::new(whole.clone()), subscripts, ty: element };
            (whole, inner)
        }
    };
    let inner = replace_part(binder, inner, name, rest, value)?;
    Ok(make_call(&array::SET_ELEMENT, vec![whole, at, inner], ty))
}

/// Coerces a value to the type of the part that it is assigned to.
fn coerce_to_part(
    binder: &mut Binder<'_>,
    value: LocatedExpr,
    to: Type,
    name: &Name,
    message: impl FnOnce(String, String) -> String,
) -> Result<Expr, SqlError> {
    let from = value.ty();
    try_coerce(binder, value, to, CastContext::Assignment)?.ok_or_else(|| {
        let message = message(type_name(to.id), type_name(from));
        error_at(SqlState::DATATYPE_MISMATCH, message, name.pos)
            .hint("You will need to rewrite or cast the expression.")
    })
}

/// Binds `INSERT INTO t (a[1], b.x) SELECT ...` by wrapping the query in one that assembles each column.
pub(super) fn insert_parts_of_query(
    binder: &mut Binder<'_>,
    table: &Table,
    targets: &[TargetColumn],
    query: Query,
) -> Result<(Vec<usize>, Query), SqlError> {
    let rel = binder.new_rel();
    let mut assigned = Assignments::default();
    for (at, (target, column)) in targets.iter().zip(&query.columns).enumerate() {
        let value = LocatedExpr { expr: Expr::Column(rel, at, column.ty), pos: target.name.pos };
        insert_part(binder, table, target, value, &mut assigned)?;
    }
    let (indexes, values): (Vec<usize>, Vec<Expr>) = assigned.values.into_iter().unzip();
    let columns = indexes.iter().zip(&values).map(|(index, value)| OutputColumn {
        name: table.columns[*index].name.clone(),
        ty: value.ty(),
        source: None,
    });
    let columns = columns.collect();
    let targets = values.into_iter().map(|expr| Target { expr, hidden: false }).collect();
    Ok((indexes, Query::around(Subquery { query, outer: Vec::new() }, rel, targets, columns)))
}

/// Assigns one value of a new row to a column or to a part of one.
pub(super) fn insert_part(
    binder: &mut Binder<'_>,
    table: &Table,
    target: &TargetColumn,
    value: LocatedExpr,
    assigned: &mut Assignments,
) -> Result<(), SqlError> {
    if target.parts.is_empty() {
        let index = table_column(table, &target.name)?;
        let definition = &table.columns[index];
        let value = coerce_for_assignment(binder, value, definition.ty, &definition.name)?;
        assigned.whole(index, value);
        return Ok(());
    }
    let null = |_: &mut Binder<'_>, index: usize| Ok(Expr::Const(Datum::Null, table.columns[index].ty));
    assign_part(binder, table, target, value, null, assigned)
}

/// Returns the 42601 error for multiple assignments to a column.
pub(super) fn assigned_twice(table: &Table, column: usize) -> SqlError {
    let message = format!("multiple assignments to same column \"{}\"", table.columns[column].name);
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

fn subscript_mismatch(name: &Name) -> impl FnOnce(String, String) -> String + '_ {
    move |to, from| {
        format!("subscripted assignment to \"{}\" requires type {to} but expression is of type {from}", name.text)
    }
}

fn make_call(function: &'static Function, args: Vec<Expr>, ty: Type) -> Expr {
    Expr::Call { function, args, ty }
}

/// Builds an `int4[]` from its elements.
fn int4_array(elements: Vec<Expr>) -> Result<Expr, SqlError> {
    let ty =
        TypeId::INT4.array().ok_or_else(|| SqlError::internal("could not find array type for data type integer"))?;
    Ok(Expr::Array { elements, ty: Type::plain(ty), nested: false })
}

fn slice_set(whole: Expr, bounds: Vec<TreeSubscript>, value: Expr, ty: Type) -> Result<Expr, SqlError> {
    let integer = |value: i32| Expr::Const(Datum::Int4(value), Type::plain(TypeId::INT4));
    let (mut lower, mut upper, mut given) = (Vec::new(), Vec::new(), 0);
    for (at, subscript) in bounds.into_iter().enumerate() {
        let (low, high) = match subscript {
            // Among slices, `[n]` means `[1:n]`.
            TreeSubscript::Index(index) => (Some(integer(1)), Some(index)),
            TreeSubscript::Slice(low, high) => (low, high),
        };
        // Too many dimensions are rejected at execution.
        let bit = |given: bool, bit: usize| i32::from(given).checked_shl(bit as u32).unwrap_or(0);
        given |= bit(low.is_some(), 2 * at) | bit(high.is_some(), 2 * at + 1);
        lower.push(low.unwrap_or_else(|| integer(0)));
        upper.push(high.unwrap_or_else(|| integer(0)));
    }
    let args = vec![whole, int4_array(lower)?, int4_array(upper)?, integer(given), value];
    Ok(make_call(&array::SET_SLICE, args, ty))
}
