//! The immutability check for index expressions, index predicates and generated columns.

use cairn_sql_types::TypeId;
use cairn_sql_types::kernel::Volatility;

use crate::tree::Expr;

/// Returns whether an expression without subqueries is IMMUTABLE in PostgreSQL's sense.
pub(crate) fn is_immutable(expr: &Expr) -> bool {
    !expr.any(|part| match part {
        // PostgreSQL inlines these functions, which leaves a cast to text.
        Expr::Call { function, args, .. } if matches!(function.name, "textanycat" | "anytextcat") => {
            !args.iter().all(|arg| has_immutable_io(arg.ty().id))
        }
        Expr::Call { function, .. } | Expr::SetCall { function, .. } => function.volatility != Volatility::Immutable,
        Expr::ViaText(arg, to) => !has_immutable_io(arg.ty().id) || !has_immutable_io(to.id),
        _ => false,
    })
}

/// Returns whether a type's text form is the same in every session. That of date and time types depends on settings,
/// and that of `reg*` types on the catalog.
fn has_immutable_io(ty: TypeId) -> bool {
    match ty {
        TypeId::DATE | TypeId::TIME | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ | TypeId::INTERVAL => false,
        TypeId::REGPROC | TypeId::REGCLASS | TypeId::REGTYPE | TypeId::REGNAMESPACE | TypeId::REGROLE => false,
        TypeId::REGCONFIG | TypeId::REGDICTIONARY => false,
        // PostgreSQL marks the I/O functions of arrays and rows STABLE, regardless of their contents.
        TypeId::RECORD => false,
        ty => ty.element().is_none(),
    }
}
