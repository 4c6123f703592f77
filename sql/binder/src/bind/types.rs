//! Type name resolution. PostgreSQL's counterpart is `parse_type.c`.

use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use super::{Binder, at};
use crate::syntax::ast::{Expr, ExprKind, TypeName};

/// The supported polymorphic pseudo-types.
const POLYMORPHIC: [TypeId; 8] = [
    TypeId::ANYELEMENT,
    TypeId::ANYARRAY,
    TypeId::ANYNONARRAY,
    TypeId::ANYENUM,
    TypeId::ANYRANGE,
    TypeId::ANYMULTIRANGE,
    TypeId::ANYCOMPATIBLE,
    TypeId::ANYCOMPATIBLEARRAY,
];

impl Binder<'_> {
    /// Resolves a type name with its modifiers, or raises 42704 `type "x" does not exist`.
    pub(crate) fn type_of(&mut self, name: &TypeName) -> Result<Type, SqlError> {
        if name.setof {
            return Err(SqlError::unsupported("SETOF").at(name.pos + 1));
        }
        let id = self.type_id(name)?;
        let mut numbers = Vec::with_capacity(name.modifiers.len());
        for modifier in &name.modifiers {
            numbers.push(modifier_number(modifier)?);
        }
        let mut modifier = modifier_of(id, &numbers).map_err(|error| error.at(name.pos + 1))?;
        if let Some(fields) = name.interval_fields {
            let precision = if modifier < 0 { 0xffff } else { modifier & 0xffff };
            modifier = (fields << 16) | precision;
        }
        let mut ty = Type::new(id, modifier);
        if name.dimensions > 0 && !ty.id.nests() {
            ty.id = ty.id.array().ok_or_else(|| {
                let shown = crate::bind::type_name(id);
                at(SqlState::UNDEFINED_OBJECT, format!("could not find array type for data type {shown}"), name.pos)
            })?;
        }
        Ok(ty)
    }

    /// Resolves the type of a function's parameter or result, which may be polymorphic.
    pub(crate) fn type_of_argument(&mut self, name: &TypeName) -> Result<Type, SqlError> {
        let plain = name.dimensions == 0 && name.modifiers.is_empty();
        let found = POLYMORPHIC.into_iter().find(|ty| ty.internal_name().is_some_and(|own| *own == *name.name.last()));
        let here = match name.name.parts.as_slice() {
            [_] => true,
            [schema, _] => &*schema.text == "pg_catalog",
            _ => false,
        };
        match found.filter(|_| plain && here) {
            Some(ty) => Ok(Type::plain(ty)),
            None => self.type_of(name),
        }
    }

    fn type_id(&mut self, name: &TypeName) -> Result<TypeId, SqlError> {
        if !name.system
            && let Some(ty) = self.find_user_type(&name.name)?
        {
            self.rewrite_type(name, ty);
            return Ok(ty);
        }
        let last = name.name.last();
        let qualified = name.name.parts.len() > 1;
        let in_catalog =
            !qualified || name.name.parts.iter().rev().nth(1).is_some_and(|schema| &*schema.text == "pg_catalog");
        let unknown = || {
            let shown = name.name.display();
            at(SqlState::UNDEFINED_OBJECT, format!("type \"{shown}\" does not exist"), name.pos)
        };
        let lacking = |what: &str| Err(SqlError::unsupported(format!("type {what}")).at(name.pos + 1));
        if !in_catalog {
            let schema = &name.name.parts[name.name.parts.len() - 2].text;
            if self.catalog.schema(schema).is_none() {
                let message = format!("schema \"{schema}\" does not exist");
                return Err(at(SqlState::INVALID_SCHEMA_NAME, message, name.pos));
            }
            return Err(unknown());
        }
        let found = TypeId::by_internal_name(last).filter(|id| {
            cairn_sql_types::info::TypeInfo::of(*id).is_some_and(|info| info.category != 'P')
                || last == "record"
                || last == "void"
        });
        match (found, last) {
            (Some(id), _) => Ok(id),
            (None, "tsvector" | "tsquery" | "gtsvector" | "cstring") => lacking(last),
            // This includes `serial`, which only column definitions accept.
            _ => Err(unknown()),
        }
    }
}

/// Reads a type modifier, which must be an integer constant.
fn modifier_number(expr: &Expr) -> Result<i32, SqlError> {
    let number = match &expr.kind {
        ExprKind::Integer(digits) => digits.parse().ok(),
        ExprKind::Text(text) => text.parse().ok(),
        _ => None,
    };
    number.ok_or_else(|| at(SqlState::SYNTAX_ERROR, "type modifiers must be simple constants or identifiers", expr.pos))
}

/// Encodes the numbers in parentheses as a type modifier.
fn modifier_of(id: TypeId, numbers: &[i32]) -> Result<i32, SqlError> {
    cairn_sql_types::type_name::type_modifier(id, numbers)
}
