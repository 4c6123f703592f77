//! `typname[0]`: PostgreSQL's `name` is an array of its bytes, counted from 0. pg_dump tells arrays by the first one.

use cairn_sql_types::{Datum, SqlError, Type, TypeId, functions};

use super::Binder;
use crate::syntax::ast::Subscript as Syntax;
use crate::tree::Expr;

impl Binder<'_> {
    /// Binds a subscript of a `name`, which PostgreSQL treats as an array of bytes starting at 0. pg_dump uses
    /// `typname[0]` to recognize array types. Returns `None` for other types and for slices.
    pub(super) fn name_character(&mut self, value: &Expr, subscripts: &[Syntax]) -> Result<Option<Expr>, SqlError> {
        let [Syntax::Index(index)] = subscripts else { return Ok(None) };
        if value.ty().id != TypeId::NAME {
            return Ok(None);
        }
        let index = self.subscript_index(index)?;
        let number = |number| Expr::Const(Datum::Int4(number), Type::plain(TypeId::INT4));
        let call = |oid, args, ty| {
            let function =
                functions::by_oid(oid).ok_or_else(|| SqlError::internal("a function of names is missing"))?;
            Ok::<_, SqlError>(Expr::Call { function, args, ty: Type::plain(ty) })
        };
        // `substr(value, int4pl(index, 1), 1)`, because `substr` counts from 1.
        let place = call(177, vec![index, number(1)], TypeId::INT4)?;
        call(877, vec![value.clone(), place, number(1)], TypeId::CHAR).map(Some)
    }
}
