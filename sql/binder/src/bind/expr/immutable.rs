//! The immutability check for index expressions, index predicates and generated columns.

use cairn_sql_types::TypeId;
use cairn_sql_types::functions::pure_call::is_pure_call;
use cairn_sql_types::kernel::Volatility;

use crate::tree::Expr;

/// Returns whether an expression without subqueries is IMMUTABLE in PostgreSQL's sense.
pub(crate) fn is_immutable(expr: &Expr) -> bool {
    !expr.any(is_mutable_node)
}

/// Marks the inlined body of a function that is declared IMMUTABLE, if it is not. An index on the function holds values
/// that were computed under other settings, so only calls of the function may match it, and not the same expression
/// written out. The mark is a COALESCE with one argument.
pub(crate) fn mark_mislabelled(body: Expr, args: &[Expr]) -> Expr {
    fn is_mutable(expr: &Expr, args: &[Expr]) -> bool {
        let mut found = is_mutable_node(expr);
        expr.for_each_child(&mut |child| found = found || is_mutable(child, args));
        found && !args.iter().any(|arg| arg.is_same(expr))
    }
    let ty = body.ty();
    if !ty.id.is_record() && is_mutable(&body, args) { Expr::Coalesce(vec![body], ty) } else { body }
}

impl Expr {
    /// Returns whether the expression can have another value for the same row later, even if its functions are declared
    /// IMMUTABLE.
    #[doc(hidden)]
    pub fn may_drift(&self) -> bool {
        self.any(|part| match part {
            // Its dictionary cannot be changed.
            Expr::Call { function, .. } if function.name == "unaccent" => false,
            Expr::Call { function, .. } if is_pure_call(function) || function.name == "quote_ident" => true,
            _ => is_mutable_node(part),
        })
    }
}

pub(crate) fn is_mutable_node(node: &Expr) -> bool {
    match node {
        // PostgreSQL inlines these functions, which leaves a cast to text.
        Expr::Call { function, args, .. } if matches!(function.name, "textanycat" | "anytextcat") => {
            !args.iter().all(|arg| has_immutable_io(arg.ty().id))
        }
        Expr::Call { function, .. } | Expr::SetCall { function, .. } => function.volatility != Volatility::Immutable,
        Expr::ViaText(arg, to) => !has_immutable_io(arg.ty().id) || !has_immutable_io(to.id),
        _ => false,
    }
}

/// Returns whether a type's text form is the same in every session. That of date and time types depends on settings,
/// and that of `reg*` types on the catalog.
pub(super) fn has_immutable_io(ty: TypeId) -> bool {
    match ty {
        TypeId::DATE | TypeId::TIME | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ | TypeId::INTERVAL => false,
        TypeId::REGPROC | TypeId::REGCLASS | TypeId::REGTYPE | TypeId::REGNAMESPACE | TypeId::REGROLE => false,
        TypeId::REGCONFIG | TypeId::REGDICTIONARY => false,
        // PostgreSQL marks the I/O functions of arrays and rows STABLE, regardless of their contents.
        TypeId::RECORD => false,
        ty => ty.element().is_none(),
    }
}
