//! User-defined casts to `json`. The functions that build JSON apply them to a value, its elements and its fields.

use cairn_sql_parser::lexer::token::Pos;
use cairn_sql_parser::stack::too_complex;
use cairn_sql_types::kernel::CastContext;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};

use super::coerce::LocatedExpr;
use super::field_names::{NAMED_ROW, named_row, reads_field_names, without_field_names};
use super::once::{RECORD, field_of};
use super::user_operator::apply_user_cast;
use crate::bind::Binder;
use crate::bind::routine::result::row_fields;
use crate::tree::Expr;

/// Bounds the work for one value, because nested composite types can multiply its fields.
const PARTS_MAX: usize = 10_000;

/// Returns whether a built-in function converts its arguments to JSON.
pub(super) fn builds_json(function: &str) -> bool {
    function == "array_to_json" || function != "hstore" && reads_field_names(function)
}

/// Returns the value with these casts applied, or `None` if none applies.
pub(crate) fn with_json_casts(binder: &mut Binder<'_>, value: &Expr, pos: Pos) -> Result<Option<Expr>, SqlError> {
    let casts = binder.catalog.objects.casts().filter(|(_, cast)| cast.target == TypeId::JSON && cast.method == 'f');
    // As in PostgreSQL, arrays and rows keep their structure.
    let has_cast = |ty: &TypeId| ty.is_user_defined() && !ty.is_record() && ty.element().is_none();
    let sources: Vec<TypeId> = casts.map(|(_, cast)| cast.source).filter(has_cast).collect();
    // A definition is bound again before it runs.
    if sources.is_empty() || !binder.folding || binder.view_edits.is_some() {
        return Ok(None);
    }
    Conversion { sources, pos, parts: 0 }.value(binder, value)
}

struct Conversion {
    /// The types that have a cast.
    sources: Vec<TypeId>,
    pos: Pos,
    parts: usize,
}

impl Conversion {
    fn value(&mut self, binder: &mut Binder<'_>, value: &Expr) -> Result<Option<Expr>, SqlError> {
        binder.stack.check()?;
        self.parts += 1;
        if self.parts > PARTS_MAX {
            return Err(too_complex());
        }
        let ty = value.ty().id;
        if self.sources.contains(&ty) {
            let pos = self.pos;
            return unless_null(value, |expr| {
                apply_user_cast(binder, &LocatedExpr { expr, pos }, TypeId::JSON.into(), CastContext::Explicit)
            });
        }
        if let Some(element) = ty.element() {
            let Some(element) = self.value(binder, &Expr::Element(element.into()))? else { return Ok(None) };
            let array =
                element.ty().id.array().ok_or_else(|| SqlError::internal("converted type has no array type"))?;
            return Ok(Some(Expr::ArrayCast {
                arg: Box::new(value.clone()),
                element: Box::new(element),
                ty: array.into(),
            }));
        }
        match value {
            Expr::Call { function, args, .. } if function.name == NAMED_ROW => {
                let Some(row) = self.value(binder, &args[0])? else { return Ok(None) };
                let args = vec![without_field_names(&row).clone(), args[1].clone()];
                Ok(Some(Expr::Call { function, args, ty: RECORD }))
            }
            Expr::Row(fields, ty) => self.row(binder, fields.clone(), *ty),
            _ if ty.is_record() => self.composite(binder, value),
            _ => Ok(None),
        }
    }

    /// Converts a row that is not written as a constructor, and so may be NULL.
    fn composite(&mut self, binder: &mut Binder<'_>, value: &Expr) -> Result<Option<Expr>, SqlError> {
        let ty = value.ty();
        let Some(attributes) = row_fields(binder, ty)? else { return Ok(None) };
        unless_null(value, |row| {
            let fields = attributes.iter().enumerate().map(|(at, own)| field_of(row.clone(), at, own.ty)).collect();
            self.row(binder, fields, ty)
        })
    }

    fn row(&mut self, binder: &mut Binder<'_>, mut fields: Vec<Expr>, ty: Type) -> Result<Option<Expr>, SqlError> {
        let mut is_changed = false;
        for field in &mut fields {
            if let Some(converted) = self.value(binder, field)? {
                (*field, is_changed) = (converted, true);
            }
        }
        if !is_changed {
            return Ok(None);
        }
        let row = Expr::Row(fields, RECORD);
        match row_fields(binder, ty)? {
            Some(attributes) => named_row(row, attributes.into_iter().map(|own| own.name)).map(Some),
            None => Ok(Some(row)),
        }
    }
}

/// Converts a value, which is evaluated once. NULL stays NULL, even if the cast's function is not strict.
fn unless_null(
    value: &Expr,
    convert: impl FnOnce(Expr) -> Result<Option<Expr>, SqlError>,
) -> Result<Option<Expr>, SqlError> {
    let is_shared = value.is_volatile() || value.any(Expr::needs_query);
    let operand = if is_shared { Expr::Operand(value.ty()) } else { value.clone() };
    let Some(converted) = convert(operand.clone())? else { return Ok(None) };
    // IS NULL of a row is also true if all its fields are NULL.
    let (ty, text) = (converted.ty(), Expr::ViaText(Box::new(operand), TypeId::TEXT.into()));
    let if_null = (Expr::IsNull { arg: Box::new(text), negated: false }, Expr::Const(Datum::Null, ty));
    let body = Expr::Case { ty, branches: vec![if_null], otherwise: Box::new(converted) };
    Ok(Some(if is_shared { Expr::Once { ty, value: Box::new(value.clone()), body: Box::new(body) } } else { body }))
}
