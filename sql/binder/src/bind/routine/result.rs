//! The results of routines: their types and columns, and the coercion of a SQL body's output to them.
//!
//! A function with several output parameters returns `record`. As for built-in functions, the type modifier is then
//! the function's OID. If the columns depend on the call, it is [`LOCAL_ROW_TYPES`] plus a position in the binder.

use std::sync::Arc;

use cairn_sql_catalog::routine::Routine;
use cairn_sql_catalog::schema::Oid;
use cairn_sql_types::functions::{procedure, record};
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::resolve::cannot_cast;
use cairn_sql_types::user::{Attribute, types_of};
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::types_constant;
use crate::bind::expr::coerce::{LocatedExpr, try_coerce};
use crate::bind::expr::field_names::{with_field_names, without_field_names};
use crate::bind::expr::user_types::{add_domain_check, attribute_type, domain_value_type};
use crate::bind::types::{base_type, get_user_type};
use crate::bind::{Binder, type_name};
use crate::tree::Expr;

/// The type modifier of the first `record` type that only the binder knows. It exceeds all OIDs of routines.
const LOCAL_ROW_TYPES: i32 = 1 << 30;

/// Returns whether a routine's result is a row, or a set of rows.
pub(crate) fn returns_row(routine: &Routine) -> bool {
    TypeId(routine.result).is_record()
}

/// Returns the type of a call's value, or of one element of its set.
pub(super) fn result_type(binder: &mut Binder<'_>, routine: &Routine) -> Result<Type, SqlError> {
    if routine.outputs().len() < 2 {
        let (base, domain) = base_type(binder, Type::plain(TypeId(routine.result)))?;
        return Ok(domain.map_or(base, |domain| domain_value_type(binder, base, domain)));
    }
    if binder.catalog.routine(routine.oid()).is_some_and(|declared| !declared.is_polymorphic()) {
        return Ok(Type::new(TypeId::RECORD, routine.oid as i32));
    }
    let fields = output_fields(binder, routine)?;
    Ok(local_row_type(binder, fields))
}

/// Returns a `record` type with these fields, which only this binder can interpret.
pub(crate) fn local_row_type(binder: &mut Binder<'_>, fields: Vec<Attribute>) -> Type {
    let known = &mut binder.routines.row_types;
    let is_same = |other: &Vec<Attribute>| {
        *other == fields && other.iter().zip(&fields).all(|(left, right)| left.ty.said == right.ty.said)
    };
    let at = known.iter().position(is_same).unwrap_or_else(|| {
        known.push(fields);
        known.len() - 1
    });
    Type::new(TypeId::RECORD, LOCAL_ROW_TYPES + at as i32)
}

/// Returns a routine's output parameters as the fields of a row.
pub(super) fn output_fields(binder: &Binder<'_>, routine: &Routine) -> Result<Vec<Attribute>, SqlError> {
    let mut fields = Vec::new();
    for (at, output) in routine.outputs().into_iter().enumerate() {
        let name = if output.name.is_empty() { format!("column{}", at + 1) } else { output.name.clone() };
        let (ty, domain) = base_type(binder, Type::plain(TypeId(output.ty)))?;
        fields.push(Attribute { name: name.into(), ty, domain });
    }
    Ok(fields)
}

/// Returns the types of a row type's fields at any depth, except for rows and their arrays. Each row type is visited
/// once, because it can be reached along exponentially many paths.
pub(crate) fn scalar_fields(binder: &Binder<'_>, row: Type) -> Vec<Type> {
    let (mut pending, mut seen, mut found) = (vec![row], std::collections::HashSet::new(), Vec::new());
    while let Some(row) = pending.pop() {
        for field in row_fields(binder, row).into_iter().flatten().flatten() {
            match field.ty.id.element().map_or(field.ty, Type::plain) {
                own if own.id.is_record() => pending.extend(seen.insert((own.id, own.modifier)).then_some(own)),
                _ => found.push(field.ty),
            }
        }
    }
    found
}

/// Returns the fields of a row type. Returns `None` for an anonymous record and for other types.
pub(crate) fn row_fields(binder: &Binder<'_>, ty: Type) -> Result<Option<Vec<Attribute>>, SqlError> {
    if ty.id != TypeId::RECORD {
        let composite = ty.id.is_record().then(|| get_user_type(binder, ty.id)).transpose()?;
        return Ok(composite.map(|composite| composite.attributes().unwrap_or_default().to_vec()));
    }
    if ty.modifier >= LOCAL_ROW_TYPES {
        return Ok(binder.routines.row_types.get((ty.modifier - LOCAL_ROW_TYPES) as usize).cloned());
    }
    if let Some(routine) = u32::try_from(ty.modifier).ok().and_then(|oid| binder.catalog.routine(Oid(oid))) {
        return output_fields(binder, routine).map(Some);
    }
    let field = |(name, ty): &(&str, TypeId)| Attribute { name: Arc::from(*name), ty: Type::plain(*ty), domain: None };
    Ok(record::fields(ty).map(|fields| fields.iter().map(field).collect()))
}

/// Returns the columns of a routine's row result. Returns `None` for a scalar, and for `record` without parameters.
pub(crate) fn result_fields(binder: &Binder<'_>, routine: &Routine) -> Result<Option<Vec<Attribute>>, SqlError> {
    match routine.result == TypeId::RECORD.0 && (routine.outputs().len() > 1 || routine.is_procedure()) {
        true => output_fields(binder, routine).map(Some),
        false => row_fields(binder, Type::plain(TypeId(routine.result))),
    }
}

/// Gives a call that returns anonymous records the columns of a column definition list.
pub(crate) fn with_defined_columns(
    binder: &mut Binder<'_>,
    call: Expr,
    fields: Vec<Attribute>,
) -> Result<Expr, SqlError> {
    let types = types_constant(types_of(&fields))?;
    let ty = local_row_type(binder, fields);
    Ok(match call {
        Expr::SetCall { function, mut args, .. } => {
            args.push(types);
            Expr::SetCall { function, args, ty }
        }
        call => Expr::Call { function: &procedure::CHECK_ROW, args: vec![call, types], ty },
    })
}

/// Casts a `record` to a composite type. Unless it is a ROW constructor, its fields are checked at execution.
pub(super) fn cast_record(binder: &mut Binder<'_>, row: LocatedExpr, to: Type) -> Result<Expr, SqlError> {
    if matches!(without_field_names(&row.expr), Expr::Row(..)) {
        let cast = try_coerce(binder, row, to, CastContext::Assignment)?;
        return cast.ok_or_else(|| cannot_cast(TypeId::RECORD, to.id));
    }
    let types = types_constant(types_of(&row_fields(binder, to)?.unwrap_or_default()))?;
    Ok(Expr::Call { function: &procedure::CHECK_ROW, args: vec![row.expr, types], ty: to })
}

/// Returns whether a SQL body with these columns returns its row as one value.
pub(super) fn is_whole_row(routine: &Routine, fields: Option<&[Attribute]>, columns: &[Expr]) -> bool {
    let [column] = columns else { return false };
    let is_only_field = matches!(fields, Some([field]) if field.ty.id == column.ty().id);
    let is_result_type = [TypeId::RECORD, TypeId(routine.result)].contains(&column.ty().id);
    returns_row(routine) && is_result_type && !is_only_field && !routine.is_procedure()
}

/// Builds a routine's result from the output columns of its SQL body. Raises 42P13 if they do not match.
pub(super) fn result_value(
    binder: &mut Binder<'_>,
    routine: &Routine,
    mut columns: Vec<Expr>,
) -> Result<Expr, SqlError> {
    let (ty, fields) = (Type::plain(TypeId(routine.result)), result_fields(binder, routine)?);
    if is_whole_row(routine, fields.as_deref(), &columns) {
        let row = if fields.is_some() { without_field_names(&columns[0]).clone() } else { columns.swap_remove(0) };
        return match (fields, row) {
            (Some(fields), Expr::Row(columns, _)) => {
                Ok(Expr::Row(coerce_fields(binder, routine, &fields, columns)?, ty))
            }
            (Some(fields), row) if row.ty().id == TypeId::RECORD => {
                let args = vec![row, types_constant(types_of(&fields))?];
                Ok(Expr::Call { function: &procedure::CHECK_ROW, args, ty })
            }
            (_, row) => Ok(row),
        };
    }
    match fields {
        Some(fields) => Ok(Expr::Row(coerce_fields(binder, routine, &fields, columns)?, ty)),
        None if ty.id == TypeId::RECORD && columns.len() == 1 && columns[0].ty().id.is_record() => {
            with_field_names(binder, columns.remove(0))
        }
        None if ty.id == TypeId::RECORD => Ok(Expr::Row(columns, ty)),
        None if columns.len() != 1 => Err(type_mismatch(routine, "Final statement must return exactly one column.")),
        None => {
            let detail = format!("Actual return type is {}.", type_name(columns[0].ty().id));
            coerce_column(binder, columns.remove(0), ty)?.ok_or_else(|| type_mismatch(routine, &detail))
        }
    }
}

/// Coerces the output columns of a SQL body to the fields of the result.
pub(super) fn coerce_fields(
    binder: &mut Binder<'_>,
    routine: &Routine,
    fields: &[Attribute],
    columns: Vec<Expr>,
) -> Result<Vec<Expr>, SqlError> {
    if columns.len() != fields.len() {
        let few = if columns.len() < fields.len() { "few" } else { "many" };
        return Err(type_mismatch(routine, &format!("Final statement returns too {few} columns.")));
    }
    let mut values = Vec::with_capacity(columns.len());
    for (at, (column, field)) in columns.into_iter().zip(fields).enumerate() {
        let (from, to) = (column.ty().id, attribute_type(field));
        values.push(coerce_column(binder, column, to)?.ok_or_else(|| {
            let (from, to) = (type_name(from), type_name(to.id));
            type_mismatch(routine, &format!("Final statement returns {from} instead of {to} at column {}.", at + 1))
        })?);
    }
    Ok(values)
}

fn coerce_column(binder: &mut Binder<'_>, expr: Expr, to: Type) -> Result<Option<Expr>, SqlError> {
    let (base, domain) = base_type(binder, to)?;
    let value = match expr.ty().id == TypeId::RECORD && base.id.is_record() && base.id != TypeId::RECORD {
        true => Some(cast_record(binder, LocatedExpr { expr, pos: 0 }, base)?),
        false => try_coerce(binder, LocatedExpr { expr, pos: 0 }, base, CastContext::Assignment)?,
    };
    domain.map(|domain| binder.check_domain_calls(domain)).transpose()?;
    Ok(value.map(|value| match domain {
        Some(domain) => add_domain_check(binder, value, domain),
        None => value,
    }))
}

/// Returns 42P13 `return type mismatch in function declared to return integer`.
pub(super) fn type_mismatch(routine: &Routine, detail: &str) -> SqlError {
    let message = format!("return type mismatch in function declared to return {}", type_name(TypeId(routine.result)));
    SqlError::new(SqlState::of(b"42P13"), message).detail(detail)
}
