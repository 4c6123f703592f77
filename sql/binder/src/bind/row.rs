//! Row values: ROW constructors, whole-row references and field selection.

use cairn_sql_types::functions::{comparison, record};
use cairn_sql_types::kernel::Function;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId};

use super::coerce::Placed;
use super::{Binder, at};
use crate::syntax::ast::{Expr as Syntax, ExprKind, Name};
use crate::syntax::token::Pos;
use crate::tree::Expr;

impl Binder<'_> {
    /// Binds `ROW(a, t.*, b)`.
    pub(crate) fn row(&mut self, items: &[Syntax]) -> Result<Expr, SqlError> {
        let mut fields = Vec::with_capacity(items.len());
        for item in items {
            match &item.kind {
                ExprKind::Star(parts) if !parts.is_empty() => {
                    let columns = self.star_columns(parts, item.pos)?;
                    fields.extend(columns.into_iter().map(|(_, expr, _)| expr));
                }
                _ => {
                    let field = self.expr(item)?;
                    // A literal stays untyped, so that a cast to a composite type can determine its type.
                    let literal = match &field.expr {
                        Expr::Const(_, ty) => ty.id == TypeId::UNKNOWN,
                        Expr::Param(index, ty) => ty.id == TypeId::UNKNOWN && self.params.is_lifted(*index),
                        _ => false,
                    };
                    fields.push(if literal { field.expr } else { self.settle(field)? });
                }
            }
        }
        Ok(Expr::Row(fields, Type::plain(TypeId::RECORD)))
    }

    /// Binds `t.*` as a single row value.
    pub(crate) fn whole_row(&mut self, parts: &[Name], pos: Pos) -> Result<Expr, SqlError> {
        if parts.is_empty() {
            return Err(at(SqlState::SYNTAX_ERROR, "row expansion via \"*\" is not supported here", pos));
        }
        if let Some(variables) = self.variables
            && variables.fields(parts).is_some()
            && let Some((at, ty)) = variables.find(parts)
        {
            variables.note_row(parts, &self.source, at);
            return Ok(Expr::Param(at, ty));
        }
        let (level, item) = self.find_item(parts, pos)?;
        let table = item.table;
        if item.scalar_function
            && let [column] = item.columns.as_slice()
        {
            // The whole row of a scalar function is its value.
            let found = super::scope::Found { level, column: column.clone() };
            self.note_use(&found, pos);
            return Ok(found.column.expr);
        }
        let columns = self.star_columns(parts, pos)?;
        let row = Expr::Row(columns.into_iter().map(|(_, expr, _)| expr).collect(), self.row_type_of(table));
        self.or_missing(parts, row, pos)
    }

    /// Binds a name as a whole-row reference. Returns `None` if no FROM item has this name.
    pub(crate) fn row_of_item(&mut self, name: &Name, pos: Pos) -> Result<Option<Expr>, SqlError> {
        let known = self
            .levels
            .iter()
            .any(|level| level.items.iter().any(|item| item.qualified && item.name.as_deref() == Some(&*name.text)));
        if !known {
            return Ok(None);
        }
        self.whole_row(std::slice::from_ref(name), pos).map(Some)
    }

    /// Binds `(expr).field`.
    pub(crate) fn field(&mut self, arg: &Syntax, name: Option<&Name>, pos: Pos) -> Result<Expr, SqlError> {
        let Some(name) = name else {
            return Err(at(SqlState::SYNTAX_ERROR, "row expansion via \"*\" is not supported here", pos));
        };
        if let ExprKind::Column(parts) = &arg.kind
            && let [item] = parts.as_slice()
            && self.find_unqualified(&item.text, arg.pos)?.is_none()
        {
            return self.column_ref(&[item.clone(), name.clone()], pos);
        }
        if let ExprKind::Star(parts) = &arg.kind {
            let column: Vec<Name> = parts.iter().chain([name]).cloned().collect();
            return self.column_ref(&column, pos);
        }
        let (pos, start) = (arg.pos, super::expr::leftmost(arg));
        let arg = self.value(arg)?;
        if arg.ty().id.is_users() && arg.ty().id.is_record() {
            return self.attribute(arg, &name.text, start);
        }
        if arg.ty().id != TypeId::RECORD {
            let message = format!(
                "column notation .{} applied to type {}, which is not a composite type",
                name.text,
                crate::bind::type_name(arg.ty().id)
            );
            return Err(at(SqlState::WRONG_OBJECT_TYPE, message, pos));
        }
        let fields = record::fields(arg.ty()).unwrap_or_default();
        if let Some(at) = fields.iter().position(|(field, _)| **field == *name.text) {
            let place = Expr::Const(Datum::Int4(at as i32), Type::plain(TypeId::INT4));
            let ty = Type::plain(fields[at].1);
            return Ok(Expr::Call { function: &record::FIELD, args: vec![arg, place], ty });
        }
        if let Expr::Row(mut fields, _) = arg {
            // The fields of `ROW(...)` are named `f1`, `f2` and so on.
            let number: Option<usize> = name.text.strip_prefix('f').and_then(|digits| digits.parse().ok());
            if let Some(at) = number.filter(|number| (1..=fields.len()).contains(number)) {
                return Ok(fields.swap_remove(at - 1));
            }
        }
        let message = format!("could not identify column \"{}\" in record data type", name.text);
        Err(at(SqlState::UNDEFINED_COLUMN, message, pos))
    }

    /// Returns the function that compares two rows, or `None` if the operands are not rows. Such operands are not
    /// coerced to `record`, because their own types describe their columns.
    pub(super) fn compared_rows(
        &self,
        function: &'static Function,
        left: &Placed,
        right: &Placed,
    ) -> Result<Option<&'static Function>, SqlError> {
        if function.args != [TypeId::RECORD; 2] || !left.ty().is_record() || !right.ty().is_record() {
            return Ok(None);
        }
        let dissimilar = match (self.column_types(&left.expr)?, self.column_types(&right.expr)?) {
            (Some(left), Some(right)) => left != right,
            _ => false,
        };
        Ok(Some(if dissimilar { comparison::of_dissimilar(function) } else { function }))
    }

    /// Returns the types of a row's columns, if they are known during binding.
    fn column_types(&self, row: &Expr) -> Result<Option<Vec<TypeId>>, SqlError> {
        match row {
            Expr::Row(fields, ty) if ty.id == TypeId::RECORD => {
                Ok(Some(fields.iter().map(|field| field.ty().id).collect()))
            }
            row if row.ty().id.is_users() => {
                Ok(self.user_type(row.ty().id)?.attributes().map(cairn_sql_types::user::types_of))
            }
            _ => Ok(None),
        }
    }
}
